//! Tests of lost records and of load reports. The conformance suite covers neither, because it
//! cannot damage the store or publish load.

use super::cluster;
use super::store::{Connection, Store};
use deedbook::Position;
use deedbook::clock::ManualClock;
use deedbook::log::{EventLog, ReadError};
use deedbook::planner::LoadReport;
use deedbook::registry::Registry;
use deedbook::testing::conformance::broker;
use std::sync::Arc;
use std::time::Duration;

fn with_three_records() -> Arc<Connection> {
    let store = Store::new(Arc::new(ManualClock::default()), Duration::from_secs(5));
    let connection = store.connect();
    for index in 1..=3 {
        connection.register(&broker(index)).unwrap();
    }
    connection
}

fn gap(expected: u64, found: u64) -> ReadError {
    let [expected, found] = [expected, found].map(Position::new);
    ReadError::Gap { expected, found }
}

#[test]
fn tail_fails_at_a_record_that_the_store_has_evicted() {
    for evicted in 1..=3 {
        let connection = with_three_records();
        let mut tail = connection.tail(Position::ZERO).unwrap();
        connection
            .transaction()
            .unwrap()
            .records
            .remove(&Position::new(evicted));
        for _ in 1..evicted {
            tail.poll().unwrap();
        }
        assert_eq!(tail.poll(), Err(gap(evicted, evicted + 1)));
    }
}

#[test]
fn tail_fails_if_the_store_has_lost_what_it_read() {
    let connection = with_three_records();
    let mut tail = connection.tail(Position::ZERO).unwrap();
    while tail.poll().unwrap().is_some() {}
    let mut data = connection.transaction().unwrap();
    data.records.pop_last();
    data.last = data.last.previous();
    drop(data);
    assert_eq!(tail.poll(), Err(gap(4, 3)));
}

#[test]
fn another_process_reads_the_newest_report_with_its_profile() {
    let connection = with_three_records();
    let reader = cluster(connection.store.connect());
    let writer = cluster(connection);
    for amount in [1.0, 2.0] {
        let bundle = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
        let report = LoadReport::new().amounts("carts", [(bundle, amount)]);
        writer.loads().publish_report(&broker(1), report.clone());
        assert_eq!(reader.loads().collect()[0].load, report.load);
        assert_eq!(*reader.loads().profiles()[&broker(1)], report.profile);
    }
}
