//! Load reports: one row for each broker.

use crate::link::{Database, Lane, Link};
use crate::sql::{self, Row};
use deedbook::balance::remote_loads::{Fetched, Transport};
use deedbook::ids::BrokerId;
use deedbook::pending::Pending;
use deedbook::planner::{BrokerLoad, LoadReport, Profile};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A report as MessagePack with field names. Stored; keep stable.
#[derive(Serialize, Deserialize)]
struct Stored {
    load: BrokerLoad,
    profile: Profile,
}

impl Transport for Link {
    fn send(&self, reports: BTreeMap<BrokerId, LoadReport>) -> Pending<()> {
        let database = Arc::clone(&self.database);
        self.thread.run(async move {
            for (broker, report) in reports {
                let written = write_report(&database, &broker, report).await;
                database
                    .failures
                    .record_attempt("publish load reports", &written);
            }
        })
    }

    fn fetch(&self, known: &BTreeMap<BrokerId, u64>) -> Option<Vec<Fetched>> {
        let stamps: Vec<_> = known.values().map(u64::to_string).collect();
        let schema = self.database.schema();
        let stamps = stamps.join(",");
        let rows = self.run(
            Lane::Quick,
            format!("select * from {schema}.get_loads('{{{stamps}}}')"),
        );
        self.database
            .failures
            .record_attempt("read load reports", &rows);
        let fetched = |row: &Row| Some((row.text(0)?.parse().ok()?, report_of(row)));
        Some(rows.ok()?.iter().filter_map(fetched).collect())
    }
}

async fn write_report(
    database: &Database,
    broker: &BrokerId,
    report: LoadReport,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let LoadReport { load, profile, .. } = report;
    let body = sql::bytes(&rmp_serde::to_vec_named(&Stored { load, profile })?);
    let name = sql::text(broker.as_str());
    let function = format!("put_load({name}, {}, {body})", sql::unique());
    database.call(Lane::Quick, &function).await?;
    Ok(())
}

fn report_of(row: &Row) -> Option<(u64, LoadReport)> {
    let Stored { load, profile } = rmp_serde::from_slice(&row.bytes(2)?).ok()?;
    let mut report = LoadReport::from(load);
    report.profile = profile;
    Some((row.number(1)?, report))
}
