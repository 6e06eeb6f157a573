//! A strategy of your own: it unloads one bundle from each broker whose CPU usage is too high.
//! `Balancer::new` takes it in place of a built-in one.

use deedbook::planner::{BrokerVerdict, ClusterLoad, Plan, Resource, Shedder, StopReason, Unload};
use deedbook::{BrokerLoad, Constraints};

#[derive(Clone, Debug)]
struct CpuShedder {
    limit: f64, // percent
}

impl Shedder for CpuShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        let mut plan = Plan::default();
        let limit = self.limit;
        for (from, broker) in &load.brokers {
            let points = broker.cpu.and_then(Resource::ratio).unwrap_or(0.0) * 100.0;
            let mut movable = broker.bundles.iter().filter(|(bundle, _)| {
                constraints.keep(bundle).is_none() && !load.recently_moved.contains(*bundle)
            });
            let mut verdict = BrokerVerdict::default();
            match movable.next() {
                _ if points <= limit => {
                    verdict.stopped = Some(StopReason::WithinLimit { points, limit });
                }
                None => verdict.stopped = Some(StopReason::NoBundleMayMove),
                Some((bundle, known)) => plan.unloads.push(Unload {
                    bundle: bundle.clone(),
                    from: from.clone(),
                    load: known.unwrap_or_default().short_term,
                }),
            }
            plan.brokers.insert(from.clone(), verdict);
        }
        plan
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut load = ClusterLoad::default();
    for (name, percent, bundle) in [
        ("broker-1:8080", 95.0, "acme/orders/0x00000000_0xffffffff"),
        ("broker-2:8080", 30.0, "acme/returns/0x00000000_0xffffffff"),
    ] {
        let broker = BrokerLoad {
            cpu: Some(Resource::new(percent, 100.0)),
            bundles: [(bundle.parse()?, None)].into(),
            ..BrokerLoad::default()
        };
        load.brokers.insert(name.parse()?, broker);
    }
    let plan = CpuShedder { limit: 80.0 }.plan(&load, &Constraints::default());
    for (broker, verdict) in &plan.brokers {
        match &verdict.stopped {
            Some(reason) => println!("nothing leaves {broker}: {reason}"),
            None => println!("a bundle leaves {broker}"),
        }
    }
    Ok(())
}
