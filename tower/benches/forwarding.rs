//! Compares the layer with bare axum, HAProxy and a minimal proxy, and forwards a large body. It also
//! measures the latency of responses that are written in several pieces.
//!
//! Run it on Linux with `cargo bench -p deedbook-tower --bench forwarding`. It needs wrk and haproxy.
//! Every server and wrk get one thread each. The handler does nothing, which is the worst case for the layer.
//! Under `cargo test` it only checks that everything runs.

mod support;

use axum::body::{Body, Bytes};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use axum::{BoxError, Router};
use deedbook::Cluster;
use deedbook_test_support::{Process, free_address, until};
use http::uri::{Authority, Scheme};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use std::future::ready;
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::{env, fs, io, iter};
use support::{CONNECTIONS, join, print_row, rate, runtime, serve, url};
use tokio::time::Instant;

const MIB: usize = 1024 * 1024;

/// A gRPC message of five bytes.
const MESSAGE: &str = "\0\0\0\0\x05hello";

const HAPROXY: &str = r#"
global
    nbthread 1
    maxconn 400
listen hop
    bind "$LISTEN"
    mode http
    http-reuse always
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    server bare "$SERVER"
"#;

fn main() -> Result<(), BoxError> {
    let is_full = env::args().any(|argument| argument == "--bench");
    let (rounds, seconds, mib) = if is_full { (9, 3, 1024) } else { (1, 1, 32) };

    let [bare, owner, proxy, minimal, other] = [(); 5].map(|()| free_address());
    let cluster = Cluster::memory();
    serve(&bare, app())?;
    serve(&minimal, minimal_proxy(bare.parse()?))?;
    serve(&owner, app().layer(join(&cluster, &owner, false)?))?;
    serve(&other, app().layer(join(&cluster, &other, false)?))?;
    let config = tempfile::NamedTempFile::new()?;
    fs::write(&config, HAPROXY)?;
    let mut haproxy = Command::new("haproxy");
    haproxy.args(["-db", "-f"]).arg(config.path());
    let _haproxy = Process::spawn(haproxy.env("LISTEN", &proxy).env("SERVER", &bare));
    until("HAProxy listens", || TcpStream::connect(&proxy).is_ok());

    for mib in [0, mib / 16, mib] {
        runtime()?.block_on(echo(&other, mib))?;
        println!(
            "peak memory after forwarding {mib:>4} MiB each way: {}",
            peak_memory()?
        );
    }

    let calls = if is_full { 2000 } else { 20 };
    for (name, is_grpc) in [("a gRPC call", true), ("a chunked response", false)] {
        println!("\nmilliseconds for {name}: median (minimum to maximum) of {calls}");
        for (place, address) in [("at the owner", &owner), ("forwarded", &other)] {
            let times = runtime()?.block_on(latencies(address, is_grpc, calls))?;
            print_row(place, 2, times.into_iter());
        }
    }

    println!(
        "\nrequests/s over {CONNECTIONS} connections: median (minimum to maximum) of {rounds} rounds"
    );
    let own = ("at the owner", &*owner);
    compare(own, &[("bare axum", &bare)], rounds, seconds)?;
    let proxies = [("HAProxy", &*proxy), ("minimal proxy", &minimal)];
    compare(("forwarded", &other), &proxies, rounds, seconds)?;
    Ok(())
}

/// A server's name in the results, and its address.
type Server<'a> = (&'a str, &'a str);

fn compare(
    ours: Server<'_>,
    baselines: &[Server<'_>],
    rounds: u32,
    seconds: u32,
) -> Result<(), BoxError> {
    let mut our_rates = Vec::new();
    let mut base_rates = vec![Vec::new(); baselines.len()];
    // Alternating runs share whatever else the machine is doing.
    for _ in 0..rounds {
        our_rates.push(rate(ours.1, seconds)?);
        for ((_, address), rates) in baselines.iter().zip(&mut base_rates) {
            rates.push(rate(address, seconds)?);
        }
    }
    print_row(ours.0, 0, our_rates.iter().copied());
    for ((name, _), rates) in baselines.iter().zip(base_rates) {
        print_row(name, 0, rates.iter().copied());
        print_row(
            "  ratio",
            2,
            our_rates.iter().zip(rates).map(|(ours, base)| ours / base),
        );
    }
    Ok(())
}

/// Creates the simplest proxy on axum and hyper-util, which only replaces the URL.
fn minimal_proxy(server: Authority) -> Router {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let client = Arc::new(Client::builder(TokioExecutor::new()).build(connector));
    let forward = async move |mut request: Request<Body>| {
        let mut url = request.uri().clone().into_parts();
        url.scheme = Some(Scheme::HTTP);
        url.authority = Some(server);
        *request.uri_mut() = url.try_into().map_err(|_| StatusCode::BAD_REQUEST)?;
        client
            .request(request)
            .await
            .map_err(|_| StatusCode::BAD_GATEWAY)
    };
    Router::new().route("/carts/{user}", get(forward))
}

fn app() -> Router {
    Router::new()
        .route(
            "/carts/{user}",
            get(async || "hello").post(async |body: Body| body),
        )
        .route("/carts/{user}/grpc", post(grpc_reply))
        .route("/carts/{user}/chunks", post(async |_: Bytes| messages(3)))
}

/// A body of unknown length, with a frame for each message.
fn messages(count: usize) -> Body {
    let frames = iter::repeat_n(MESSAGE, count).map(io::Result::Ok);
    Body::from_stream(futures_util::stream::iter(frames))
}

async fn grpc_reply(_request: Bytes) -> impl IntoResponse {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    let body = messages(1).with_trailers(ready(Some(Ok(trailers))));
    ([("content-type", "application/grpc")], Body::new(body))
}

/// Sends requests one after another on one connection, and returns the milliseconds of each.
async fn latencies(address: &str, is_grpc: bool, calls: usize) -> Result<Vec<f64>, BoxError> {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let client = Client::builder(TokioExecutor::new())
        .http2_only(is_grpc)
        .build(connector);
    let mut times = Vec::new();
    for _ in 0..calls {
        let request = if is_grpc {
            Request::post(url(address) + "/grpc")
                .header("content-type", "application/grpc")
                .header("te", "trailers")
                .body(messages(1))?
        } else {
            Request::post(url(address) + "/chunks").body(Body::empty())?
        };
        let start = Instant::now();
        let body = client.request(request).await?.collect().await?;
        times.push(start.elapsed().as_secs_f64() * 1000.0);
        assert_eq!(body.trailers().is_some(), is_grpc);
        assert!(body.to_bytes().starts_with(MESSAGE.as_bytes()));
    }
    Ok(times)
}

/// Uploads a body, and reads the owner's copy of it.
async fn echo(address: &str, mib: usize) -> Result<(), BoxError> {
    let chunks = iter::repeat_n(Bytes::from(vec![1; MIB]), mib).map(io::Result::Ok);
    let body = Body::from_stream(futures_util::stream::iter(chunks));
    let client = Client::builder(TokioExecutor::new()).build_http();
    let mut response = client
        .request(Request::post(url(address)).body(body)?)
        .await?;
    let mut received = 0;
    while let Some(frame) = response.body_mut().frame().await {
        received += frame?.data_ref().map_or(0, Bytes::len);
    }
    assert_eq!(received, mib * MIB);
    Ok(())
}

/// Returns the peak resident memory of this process, which runs the client and both brokers.
fn peak_memory() -> Result<String, BoxError> {
    let status = fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    Ok(peak.ok_or("the kernel reports no peak")?.trim().to_owned())
}
