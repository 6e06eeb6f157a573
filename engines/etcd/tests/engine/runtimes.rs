//! A broker whose etcd connection shares a single-threaded runtime with its embedder.

use deedbook::planner::{LeastLoaded, UsageConfig};
use deedbook::{BrokerLoad, Channel, Follower, HookError, Route, Strategy, Topic};
use deedbook_etcd::{Address, Error, EtcdCluster, Options};
use deedbook_test_support::etcd::Etcd;
use deedbook_test_support::{TIMEOUT, free_address};
use std::sync::mpsc;
use tokio::runtime::{Builder, Handle};

async fn serve(address: Address) -> Result<(), HookError> {
    let cluster = address.connect_on(Handle::current(), Options::default());
    let cluster = cluster.result().await?;
    let broker = Channel::join(cluster.clone(), "a:1".parse()?)
        .placement(LeastLoaded::by_usage(UsageConfig::default())?)
        .balance(Strategy::Avg)
        .start()?;
    broker.ready().await?;
    broker.report_load(BrokerLoad::default());
    assert!(broker.plan_balancing().await?.moves.is_empty());
    let topic: Topic = "persistent://acme/orders/eu".parse()?;
    // Fails in the second run unless each has the prefix of its address.
    let created = broker.create_namespace(topic.namespace(), None);
    created.result().await?;
    let route = broker.route_within(&topic, TIMEOUT).await;
    assert!(matches!(route, Route::Here(_)), "{route:?}");
    broker.close(TIMEOUT).await?;
    // The threads of this broker and follower wait for tasks that cannot run before they are
    // dropped.
    drop(Channel::join(cluster.clone(), "b:1".parse()?).start()?);
    drop(Follower::open(&cluster.into())?);
    Ok(())
}

#[test]
fn no_call_blocks_the_runtime_thread() {
    let etcd = Etcd::one();
    let server = format!("etcd://{}", etcd.host());
    for (kind, mut runtime) in [
        ("current-thread", Builder::new_current_thread()),
        ("multi-thread", Builder::new_multi_thread()),
    ] {
        let address = format!("{server}/{kind}/").parse().unwrap();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        let (sender, ended) = mpsc::channel();
        let task = runtime.spawn(serve(address));
        std::thread::spawn(move || sender.send(runtime.block_on(task)));
        ended.recv_timeout(TIMEOUT).expect(kind).unwrap().unwrap();
    }
}

#[test]
fn stopped_runtime_is_reported_as_an_error() {
    let runtime = || Builder::new_current_thread().build().unwrap();
    let ended = runtime().handle().clone();
    let endpoint = format!("http://{}", free_address());
    let connecting = EtcdCluster::connect_on(ended, [endpoint], Options::default());
    let error = runtime().block_on(connecting.result()).unwrap_err();
    assert!(matches!(error, Error::RuntimeEnded(_)), "{error}");
}
