//! The names that callers may not use.

use super::{Error, NextState};
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::table::Destination;

const OPERATOR: &str = "operator:ownership-log";

/// Returns the author name for entries that are written on behalf of no broker. It is an operator's
/// name, because brokers that start on the log would wait for any other former author to return.
pub(super) fn operator() -> BrokerId {
    BrokerId::new(OPERATOR).expect("the name is valid")
}

pub(super) fn check_transition(bundle: &BundleId, next: NextState<'_>) -> Result<(), Error> {
    check_namespace(bundle.namespace())?;
    next.destination().map_or(Ok(()), check_broker)
}

pub(super) fn check_namespace(namespace: &Namespace) -> Result<(), Error> {
    if namespace.is_signal() {
        let name = namespace.to_string();
        return Err(Error::ReservedName { name });
    }
    Ok(())
}

pub(super) fn check_broker(broker: &BrokerId) -> Result<(), Error> {
    if Destination::from_name(broker).broker().is_none() || broker.as_str() == OPERATOR {
        let name = broker.to_string();
        return Err(Error::ReservedName { name });
    }
    Ok(())
}
