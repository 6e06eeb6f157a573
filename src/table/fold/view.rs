//! The table's implementation of [`View`], for the rules.

use super::Table;
use crate::ids::{BrokerId, BundleId, Epoch, Namespace, Position, SessionToken};
use crate::state::{COVERING_MAX, Phase, Row, View};

impl View for Table {
    fn row(&self, bundle: &BundleId) -> Option<&Row> {
        self.get(bundle)
    }

    fn namespace(&self, namespace: &Namespace) -> Option<Phase> {
        self.rows.phase(namespace)
    }

    fn covering(&self, bundle: &BundleId) -> Vec<BundleId> {
        let mut found = Vec::new();
        let mut key = bundle.range().lower();
        while found.len() < COVERING_MAX && bundle.range().contains(key) {
            let Some((covering, _)) = self.at_key(bundle.namespace(), key) else {
                break;
            };
            found.push(covering.clone());
            // Upper bounds are exclusive, except for the last one, which would be found again.
            if covering.range().upper() == u32::MAX {
                break;
            }
            key = covering.range().upper();
        }
        found
    }

    fn rows_of<'a>(
        &'a self,
        namespace: &Namespace,
    ) -> Box<dyn Iterator<Item = (&'a BundleId, &'a Row)> + 'a> {
        Box::new(self.rows.in_namespace(namespace, None))
    }

    fn session_of(&self, broker: &BrokerId) -> Option<SessionToken> {
        self.sessions.get(broker).copied()
    }

    fn epoch(&self) -> Epoch {
        self.facts.epoch
    }

    fn floor(&self) -> Position {
        self.facts.floor
    }

    fn rules_version(&self) -> u32 {
        self.facts.rules_version
    }
}
