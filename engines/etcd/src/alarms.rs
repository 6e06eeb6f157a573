//! etcd's alarms. While one is raised, all servers refuse writes.

use crate::cluster::{Error, EtcdCluster};
use crate::fault::Fault;
use etcd_client::{AlarmAction, AlarmType, Client};
use std::sync::Arc;

/// An etcd alarm, which makes the servers refuse writes. The variants are in order of increasing
/// severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Alarm {
    /// A server has reached its storage quota.
    NoSpace,
    /// etcd has detected that its servers' data is inconsistent.
    Corrupt,
}

/// Returns the most severe active alarm, or `None` if there is none or this user may not list
/// alarms. Blocks the thread.
pub fn alarm(cluster: &EtcdCluster) -> Result<Option<Alarm>, Error> {
    let connection = Arc::clone(&cluster.connection);
    let list = |mut client: Client| async move {
        client.alarm(AlarmAction::Get, AlarmType::None, None).await
    };
    let request = async move { connection.request(list).await };
    match cluster.connection.run(request).wait()? {
        Ok(response) => {
            let raised = response.alarms().iter();
            let alarms = raised.filter_map(|member| match member.alarm() {
                AlarmType::None => None,
                AlarmType::Nospace => Some(Alarm::NoSpace),
                AlarmType::Corrupt => Some(Alarm::Corrupt),
            });
            Ok(alarms.max())
        }
        // etcd 3.5.28 lists alarms only for `root`, and a proxy may not implement the call.
        Err(Fault::Denied | Fault::InvalidRequest) => Ok(None),
        Err(fault) => Err(Error::Unreachable {
            address: fault.place(cluster.connection.address()),
            kind: fault.kind(),
        }),
    }
}
