//! Load reports: one row for each broker.

use crate::link::{Database, Lane, Link};
use crate::sql::{self, Row};
use deedbook::balance::remote_loads::{Fetched, Transport};
use deedbook::ids::{BrokerId, BundleId};
use deedbook::pending::Pending;
use deedbook::planner::{BrokerLoad, BundleLoad, LoadReport, Profile, Traffic};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A load report as it is stored: in MessagePack, with field names. The format must stay readable
/// by all releases.
#[derive(Serialize, Deserialize)]
struct Stored<Load = BrokerLoad> {
    load: Load,
    profile: Profile,
}

/// Serialises a value without the fields that have their default, which every release fills in.
/// Field names are most of a report, and earlier releases could not read a compressed one.
struct Sparse<'a, T>(&'a T);

/// Implements `Serialize` for [`Sparse`] of a struct. List all its fields: first those to write as
/// they are, and after the semicolon those whose own default fields are omitted too.
macro_rules! serialize_sparse {
    ($name:ident: $($field:ident),*; $($nested:ident),*) => {
        impl Serialize for Sparse<'_, $name> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let $name { $($field,)* $($nested,)* } = self.0;
                let default = $name::default();
                let mut map = serializer.serialize_map(None)?;
                $(if *$field != default.$field {
                    map.serialize_entry(stringify!($field), $field)?;
                })*
                $(if *$nested != default.$nested {
                    map.serialize_entry(stringify!($nested), &Sparse($nested))?;
                })*
                map.end()
            }
        }
    };
}

serialize_sparse!(Traffic: message_rate_in, message_rate_out, throughput_in, throughput_out;);
serialize_sparse!(BundleLoad: long_term, topics, producers, consumers; short_term);
serialize_sparse!(
    BrokerLoad: cpu, memory, direct_memory, bandwidth_in, bandwidth_out, long_term, preallocated,
    smoothed, age, since_unload; traffic, bundles
);

impl Serialize for Sparse<'_, BTreeMap<BundleId, Option<BundleLoad>>> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let loads = self.0.iter();
        serializer.collect_map(loads.map(|(bundle, load)| (bundle, load.as_ref().map(Sparse))))
    }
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
    let body = sql::bytes(&encode(report)?);
    let name = sql::text(broker.as_str());
    let function = format!("put_load({name}, {}, {body})", sql::unique());
    database.call(Lane::Quick, &function).await?;
    Ok(())
}

fn encode(report: LoadReport) -> Result<Vec<u8>, rmp_serde::encode::Error> {
    rmp_serde::to_vec_named(&Stored {
        load: Sparse(&report.load),
        profile: report.profile,
    })
}

fn report_of(row: &Row) -> Option<(u64, LoadReport)> {
    let Stored { load, profile }: Stored = rmp_serde::from_slice(&row.bytes(2)?).ok()?;
    let mut report = LoadReport::from(load);
    report.profile = profile;
    Some((row.number(1)?, report))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_omits_unused_fields_and_is_read_back_whole() {
        let short_term = Traffic {
            message_rate_in: 7.0,
            ..Traffic::default()
        };
        let busy = BundleLoad {
            short_term,
            topics: 2,
            ..BundleLoad::default()
        };
        let mut report = LoadReport::new().label("zone", "a");
        for (name, load) in [
            ("busy", Some(busy)),
            ("idle", Some(BundleLoad::default())),
            ("unknown", None),
        ] {
            let bundle = format!("shop/{name}/0x00000000_0xffffffff");
            report.load.bundles.insert(bundle.parse().unwrap(), load);
        }
        let bytes = encode(report.clone()).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(!text.contains("producers") && !text.contains("throughput"));
        let read: Stored = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!((read.load, read.profile), (report.load, report.profile));
    }
}
