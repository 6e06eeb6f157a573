//! `deedbook cluster ADDRESS page`: the state of a cluster as a live page for a browser on this
//! machine.

mod key_space;
mod picture;
mod render;
mod server;

use super::observer::Observer;
use super::overview::Overview;
use crate::interrupt;
use crate::printer::Printer;
use crate::text::escape_controls;
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::{BootClock, Clock, Tick};
use hyper::header::{HOST, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use key_space::KeySpace;
use parking_lot::Mutex;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

/// How long a state is shown before the cluster is polled again.
const KEPT: Duration = Duration::from_millis(900);

/// The Content Security Policy, which lets the page load resources only from this server.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Serve the status as a live page for a browser on this machine, until Ctrl-C
///
/// The page is read-only and loads no external resources. It has no authentication, so it listens
/// only on loopback; from another machine, use ssh -L.
#[derive(Debug, Args)]
pub(super) struct Page {
    /// Loopback address and port; port 0 chooses a free one
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:8790")]
    listen: SocketAddr,
}

/// The state of the server.
struct Site {
    /// The last state of the cluster. The lock is held while the cluster is read, so that
    /// simultaneous requests share one read.
    cache: Mutex<StateCache>,
}

struct StateCache {
    observer: Observer,
    /// When the last read of the cluster ended, and the state or the error message that it gave.
    seen: Option<(Tick, Result<PageState, String>)>,
}

/// The state of the cluster, with its picture.
#[derive(Clone, Debug)]
struct PageState {
    overview: Overview,
    keys: KeySpace,
}

/// The status, content type and body of an HTTP response.
type Answer = (StatusCode, &'static str, String);

impl Page {
    pub(super) fn run(
        &self,
        observer: Observer,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        if !self.listen.ip().is_loopback() {
            let address = self.listen;
            return Err(Error::NotLocal { address });
        }
        let no_port = |error: io::Error| Error::NoPort {
            address: self.listen,
            reason: error.to_string(),
        };
        let listener = TcpListener::bind(self.listen).map_err(no_port)?;
        let address = listener.local_addr().map_err(no_port)?;
        // Whoever has read the address may press Ctrl-C.
        interrupt::flag();
        printer.print_raw(&format!("http://{address}/\n"))?;
        let cache = Mutex::new(StateCache {
            observer,
            seen: None,
        });
        let site = Site { cache };
        server::serve(listener, Arc::new(move |request| site.answer(request))).map_err(no_port)?;
        Ok(Status::Good)
    }
}

impl Site {
    fn answer(&self, request: &Request<()>) -> Response<String> {
        let (code, kind, content) = match *request.method() {
            _ if !is_for_this_machine(request) => {
                let text = "This page can only be opened from localhost.";
                (StatusCode::FORBIDDEN, "text/plain", text.to_owned())
            }
            Method::GET | Method::HEAD => self.find(request.uri().path()),
            _ => (
                StatusCode::METHOD_NOT_ALLOWED,
                "text/plain",
                "This page is read-only.".to_owned(),
            ),
        };
        // A name must not change the direction of the text around it. JSON has its own escapes.
        let content = match kind {
            "application/json" => content,
            _ => escape_controls(&content).into_owned(),
        };
        let mut response = Response::new(content);
        *response.status_mut() = code;
        for (name, value) in [
            ("Content-Type", &*format!("{kind}; charset=utf-8")),
            ("Content-Security-Policy", POLICY),
            ("Cache-Control", "no-store"),
            ("X-Content-Type-Options", "nosniff"),
            ("Referrer-Policy", "no-referrer"),
        ] {
            if let Ok(value) = HeaderValue::from_str(value) {
                response.headers_mut().insert(name, value);
            }
        }
        response
    }

    fn find(&self, path: &str) -> Answer {
        let state = || self.cache.lock().state();
        match path {
            "/" => (StatusCode::OK, "text/html", render::page(state().as_ref())),
            "/state" => match state() {
                Ok(seen) => (
                    StatusCode::OK,
                    "text/html",
                    render::state(&seen).into_string(),
                ),
                Err(error) => (StatusCode::SERVICE_UNAVAILABLE, "text/plain", error),
            },
            "/status.json" => match state() {
                Ok(seen) => {
                    let json = serde_json::to_string_pretty(&seen.overview);
                    (StatusCode::OK, "application/json", json.unwrap_or_default())
                }
                Err(error) => (StatusCode::SERVICE_UNAVAILABLE, "text/plain", error),
            },
            "/page.css" => (StatusCode::OK, "text/css", render::STYLE.concat()),
            "/page.js" => (StatusCode::OK, "text/javascript", render::SCRIPT.to_owned()),
            _ => (StatusCode::NOT_FOUND, "text/plain", "Not found.".to_owned()),
        }
    }
}

impl StateCache {
    /// Returns the state of the cluster, or why it is unknown. The result is cached for [`KEPT`].
    fn state(&mut self) -> Result<PageState, String> {
        if let Some((at, seen)) = &self.seen
            && BootClock.now().since(*at) < KEPT
        {
            return seen.clone();
        }
        // A failure is kept too. Otherwise each waiting request would add a timeout of its own.
        let seen = self.read();
        self.seen = Some((BootClock.now(), seen.clone()));
        seen
    }

    fn read(&mut self) -> Result<PageState, String> {
        let overview = self.observer.refresh_state();
        let overview = overview.map_err(|error| self.observer.outage(&error).describe())?;
        let keys = KeySpace::new(self.observer.history().table(), &overview);
        Ok(PageState { overview, keys })
    }
}

/// Returns whether the `Host` header is `localhost` or a loopback address. This prevents DNS
/// rebinding, by which a foreign page could read the responses.
fn is_for_this_machine(request: &Request<()>) -> bool {
    let host = request.headers().get(HOST);
    host.is_some_and(|host| host.to_str().is_ok_and(is_local))
}

fn is_local(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let ip = name.trim_start_matches('[').trim_end_matches(']');
    name == "localhost" || ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_check_accepts_only_local_names() {
        for host in [
            "localhost",
            "localhost:1",
            "127.0.0.1:8790",
            "[::1]:8790",
            "127.1.2.3",
        ] {
            assert!(is_local(host), "{host}");
        }
        for host in [
            "example.net",
            "localhost.example.net:8790",
            "10.0.0.1",
            "",
            "[::2]:1",
        ] {
            assert!(!is_local(host), "{host}");
        }
    }
}
