//! The plan for a service that reports one number of its own: the sessions of each bundle.

use deedbook::planner::{Constraints, Context, LoadReport, Shedder, payback::PaybackPlanner};
use deedbook::{BundleId, Cuts, KeyRange};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let whole = BundleId::new("acme/chat".parse()?, KeyRange::FULL);
    let cuts = Cuts::bundles(3).ok_or("too few keys")?;
    let sessions = whole.children(&cuts).zip([7.0, 4.0, 3.0]);
    let busy = LoadReport::new().amounts("sessions", sessions);
    let reports = [("a".parse()?, busy), ("b".parse()?, LoadReport::new())];
    let (load, context) = Context::split(reports);
    let plan = PaybackPlanner::default().plan_with(&load, &Constraints::default(), &context);
    for planned in &plan.moves {
        println!(
            "{} {}",
            planned.bundle,
            plan.outcome(&planned.bundle, &load)
        );
    }
    Ok(())
}
