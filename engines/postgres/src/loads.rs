//! Load reports: one row for each broker, written in the background.

use crate::link::{Database, Link};
use crate::sql::{self, Row};
use deedbook::balance::{LoadStore, Reported};
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::BrokerId;
use deedbook::planner::{BrokerLoad, LoadReport, Profile, Profiles};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// A report as MessagePack with field names. Stored; keep stable.
#[derive(Serialize, Deserialize)]
struct Stored {
    load: BrokerLoad,
    profile: Profile,
}

/// The load store of a cluster on PostgreSQL. During an outage, readers keep the last reports.
#[derive(Debug)]
pub(crate) struct PostgresLoads {
    link: Link,
    outbox: Arc<Outbox>,
    /// Guards the reports that were read last. Never held during a call.
    known: Mutex<BTreeMap<BrokerId, Known>>,
}

#[derive(Debug, Default)]
struct Outbox {
    /// Guards the newest unsent report of each broker.
    reports: Mutex<BTreeMap<BrokerId, LoadReport>>,
    filled: Notify,
}

#[derive(Clone, Debug)]
struct Known {
    stamp: u64,
    reported: Reported,
    profile: Arc<Profile>,
}

impl PostgresLoads {
    pub(crate) fn new(link: Link) -> Self {
        let outbox = Arc::new(Outbox::default());
        let sender = send(Arc::clone(&link.database), Arc::clone(&outbox));
        link.thread.handle.spawn(sender);
        let known = Mutex::default();
        Self {
            link,
            outbox,
            known,
        }
    }
}

async fn send(database: Arc<Database>, outbox: Arc<Outbox>) {
    loop {
        outbox.filled.notified().await;
        let reports = std::mem::take(&mut *outbox.reports.lock());
        for (broker, LoadReport { load, profile, .. }) in reports {
            if let Ok(body) = rmp_serde::to_vec_named(&Stored { load, profile }) {
                let (name, body) = (sql::text(broker.as_str()), sql::bytes(&body));
                // If this fails, the next report replaces it.
                let function = format!("put_load({name}, {}, {body})", sql::unique());
                let _ = database.call(&function).await;
            }
        }
    }
}

/// The report of a row. It arrived when this process first saw its stamp.
fn read(row: &Row, known: &BTreeMap<BrokerId, Known>) -> Option<(BrokerId, Known)> {
    let (broker, stamp): (BrokerId, _) = (row.text(0)?.parse().ok()?, row.number(1)?);
    let Some(body) = row.bytes(2) else {
        return known.get(&broker).map(|same| (broker, same.clone()));
    };
    let Stored { load, profile } = rmp_serde::from_slice(&body).ok()?;
    let reported = Reported {
        broker: broker.clone(),
        load,
        at: BootClock.now(),
    };
    let profile = Arc::new(profile);
    let report = Known {
        stamp,
        reported,
        profile,
    };
    Some((broker, report))
}

impl LoadStore for PostgresLoads {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.publish_report(broker, load.into());
    }

    fn publish_report(&self, broker: &BrokerId, report: LoadReport) {
        self.outbox.reports.lock().insert(broker.clone(), report);
        self.outbox.filled.notify_one();
    }

    fn profiles(&self) -> Profiles {
        let known = self.known.lock();
        let profile = |of: &Known| (of.reported.broker.clone(), Arc::clone(&of.profile));
        known.values().map(profile).collect()
    }

    fn collect(&self) -> Vec<Reported> {
        let mut known = self.known.lock().clone();
        let stamps: Vec<_> = known.values().map(|of| of.stamp.to_string()).collect();
        let (schema, stamps) = (self.link.database.schema(), stamps.join(","));
        let query = format!("select * from {schema}.get_loads('{{{stamps}}}')");
        if let Ok(rows) = self.link.run(query) {
            known = rows.iter().filter_map(|row| read(row, &known)).collect();
            self.known.lock().clone_from(&known);
        }
        known.into_values().map(|of| of.reported).collect()
    }
}
