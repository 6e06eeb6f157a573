//! Runs the leader's balancing loop on a simulated cluster.

use crate::scene::{answer, broker, leader, outcome};
use deedbook::balance::{LeaderBalancer, MergeStep, Reported, RoundInput};
use deedbook::protocol::Protocol;
use deedbook::sim::SimulatedCluster;

pub(crate) struct Input<'a>(pub(crate) &'a Protocol, pub(crate) Vec<Reported>);

impl RoundInput for Input<'_> {
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T {
        read(self.0)
    }

    fn reports(&self) -> Vec<Reported> {
        self.1.clone()
    }
}

/// Runs the loop once at the leader, with fresh reports. Returns the number of commands.
pub(crate) fn round(
    cluster: &mut SimulatedCluster,
    balancer: &mut LeaderBalancer,
    mut reports: Vec<Reported>,
) -> usize {
    let leader = broker(&leader(cluster).unwrap());
    let now = cluster.clock_of(&leader).unwrap();
    reports.iter_mut().for_each(|report| report.at = now);
    balancer.run(now, &Input(cluster.protocol(&leader).unwrap(), reports));
    for step in balancer.due_merges() {
        let ticket = match step {
            MergeStep::Move(transfer) => cluster.ask(&leader, transfer.request()),
            MergeStep::Merge(merge) => cluster.ask_merge(&leader, merge),
            other => panic!("{other:?}"),
        };
        assert_eq!(outcome(cluster, ticket), "done");
    }
    let due = balancer.due();
    for command in &due {
        let answer = answer(cluster, leader.as_str(), command.request());
        balancer.on_answer(now, command.bundle(), answer);
    }
    due.len()
}
