//! The manual: a tutorial, the concepts, and a page for each kind of program.
//!
//! Start with the [`tutorial`] and the [`concepts`]. Then read the one page for what you are
//! building:
//!
//! | to build | read |
//! | --- | --- |
//! | an HTTP, WebSocket or gRPC service | [`http`] |
//! | a broker or gateway for another protocol | [`embedding`] |
//! | background workers | [`jobs`] |
//! | a tool or a single controller, without brokers | [`table_view`] |
//!
//! Before production, [protect your data](fencing) and [turn on balancing](planner). The
//! [`guarantees`] state exactly what you can rely on.
//!
//! These modules exist only in the documentation. They show Markdown files of the repository, whose
//! `docs/README.md` lists the whole manual.

/// Declares a module for each Markdown file.
///
/// The file's links have labels, which it defines as relative paths. `links.txt` defines the same
/// labels for rustdoc, which uses the first definition. `scripts/guide` writes both.
macro_rules! pages {
    ($($(#[$summary:meta])* $name:ident: $path:literal,)*) => {$(
        $(#[$summary])*
        #[doc = concat!("\n", include_str!("links.txt"), "\n", include_str!($path))]
        pub mod $name {}
    )*};
}

pages! {
    /// From `cargo new` to a message broker that balances itself.
    tutorial: "../../docs/tutorial.md",
    /// How deedbook works, and the terms that its documentation uses.
    concepts: "../../docs/concepts.md",
    /// HTTP, WebSocket and gRPC services, with `deedbook-tower`.
    http: "../../docs/http.md",
    /// Hooks, routing, commands, gateways and tests, for a service of any protocol.
    embedding: "../../docs/embedding.md",
    /// Background work that must run in one place at a time.
    jobs: "../../docs/jobs.md",
    /// The log, the table view, the compactor and AvgShedder, without brokers.
    table_view: "../../docs/table-view.md",
    /// How storage rejects the writes of a former owner, and how to flush a cache safely.
    fencing: "../../docs/fencing.md",
    /// How to measure load, and have bundles moved and split.
    planner: "../../docs/planner.md",
    /// What you can rely on, and where each promise ends.
    guarantees: "../../docs/guarantees.md",

    /// Operating: a cluster on PostgreSQL.
    postgres: "../../docs/postgres.md",
    /// Operating: a cluster on etcd.
    etcd: "../../docs/etcd.md",
    /// Operating: sizing, graceful shutdown, Kubernetes, systemd and HAProxy.
    deploying: "../../docs/deploying.md",
    /// Operating: problems and errors, with their remedies.
    troubleshooting: "../../docs/troubleshooting.md",
    /// Operating: what crashes, outages and failing hooks cost.
    failures: "../../docs/failures.md",
    /// Operating: how to choose a strategy, and correct uneven load.
    strategies: "../../docs/strategies.md",

    /// Reference: the names of metrics and of `tracing` events.
    metrics: "../channel/METRICS.md",
    /// Reference: the exact rules of strategies and placement.
    planner_rules: "../planner/README.md",
    /// Reference: the exact rules for failing and restarting brokers.
    destinations: "../protocol/destinations/README.md",
    /// Reference: the queue that adapts its size to its consumer.
    receiver_queue: "../receive/README.md",
    /// Reference: how to write an engine on another store.
    engines: "../log/ENGINES.md",
    /// Reference: every byte that deedbook stores.
    format: "../log/file/FORMAT.md",

    /// Examples and further pages that the guide links to, but rustdoc does not show.
    ///
    /// Open the highlighted path in your clone of the repository.
    repository: "repository.txt",
}
