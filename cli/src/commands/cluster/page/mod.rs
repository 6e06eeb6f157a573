//! `deedbook cluster ADDRESS page`: the state of a cluster as a live page for a browser on this
//! machine.

mod key_space;
mod picture;
mod render;

use super::observer::Observer;
use super::overview::Overview;
use crate::interrupt;
use crate::printer::Printer;
use crate::text::escape_controls;
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::{BootClock, Clock, Tick};
use key_space::KeySpace;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tiny_http::{Header, Method, Request, Response, Server};

/// How often to check for Ctrl-C.
const PAUSE: Duration = Duration::from_millis(200);

/// How long a state is shown before the cluster is polled again.
const KEPT: Duration = Duration::from_millis(900);

/// What a browser may do with the page: load what this server has, and nothing else.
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
    observer: Observer,
    /// The last state, and when it was seen.
    seen: Option<(Tick, PageState)>,
}

/// The state of the cluster, with its picture.
#[derive(Clone, Debug)]
struct PageState {
    overview: Overview,
    keys: KeySpace,
}

/// An answer: its status, its type and its content.
type Answer = (u16, &'static str, String);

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
        let server = Server::http(self.listen).map_err(|error| Error::NoPort {
            address: self.listen,
            reason: error.to_string(),
        })?;
        let interrupted = interrupt::flag();
        printer.print_raw(&format!("http://{}/\n", server.server_addr()))?;
        let seen = None;
        let mut site = Site { observer, seen };
        while !interrupted.is_set() {
            let asked = server.recv_timeout(PAUSE);
            if let Some(request) = asked.map_err(Error::Write)? {
                // A browser that is gone needs no answer.
                let _ = site.answer(request);
            }
        }
        Ok(Status::Good)
    }
}

impl Site {
    fn answer(&mut self, request: Request) -> io::Result<()> {
        let (code, kind, content) = match request.method() {
            _ if !is_for_this_machine(&request) => {
                let text = "This page can only be opened from localhost.";
                (403, "text/plain", text.to_owned())
            }
            Method::Get | Method::Head => self.find(request.url()),
            _ => (405, "text/plain", "This page is read-only.".to_owned()),
        };
        // A name must not change the direction of the text around it. JSON has its own escapes.
        let content = match kind {
            "application/json" => content,
            _ => escape_controls(&content).into_owned(),
        };
        let mut response = Response::from_string(content).with_status_code(code);
        for (name, value) in [
            ("Content-Type", &*format!("{kind}; charset=utf-8")),
            ("Content-Security-Policy", POLICY),
            ("Cache-Control", "no-store"),
            ("X-Content-Type-Options", "nosniff"),
            ("Referrer-Policy", "no-referrer"),
        ] {
            if let Ok(header) = Header::from_bytes(name, value) {
                response.add_header(header);
            }
        }
        request.respond(response)
    }

    fn find(&mut self, url: &str) -> Answer {
        match url {
            "/" => (
                200,
                "text/html",
                render::page(self.refresh_state().as_ref()),
            ),
            "/state" => match self.refresh_state() {
                Ok(seen) => (200, "text/html", render::state(&seen).into_string()),
                Err(error) => (503, "text/plain", error),
            },
            "/status.json" => match self.refresh_state() {
                Ok(seen) => {
                    let json = serde_json::to_string_pretty(&seen.overview);
                    (200, "application/json", json.unwrap_or_default())
                }
                Err(error) => (503, "text/plain", error),
            },
            "/page.css" => (200, "text/css", render::STYLE.concat()),
            "/page.js" => (200, "text/javascript", render::SCRIPT.to_owned()),
            _ => (404, "text/plain", "Not found.".to_owned()),
        }
    }

    /// The state, not older than a second; or why it is unknown.
    fn refresh_state(&mut self) -> Result<PageState, String> {
        let now = BootClock.now();
        if let Some((at, seen)) = &self.seen
            && now.since(*at) < KEPT
        {
            return Ok(seen.clone());
        }
        let overview = self.observer.refresh_state();
        let overview = overview.map_err(|error| self.observer.outage(&error).describe())?;
        let keys = KeySpace::new(self.observer.history().table(), &overview);
        let seen = PageState { overview, keys };
        self.seen = Some((now, seen.clone()));
        Ok(seen)
    }
}

/// Whether the browser names this machine. This prevents DNS rebinding, by which a foreign page
/// could read the responses.
fn is_for_this_machine(request: &Request) -> bool {
    let mut headers = request.headers().iter();
    let host = headers.find(|header| header.field.equiv("Host"));
    host.is_some_and(|host| is_local(host.value.as_str()))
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
