//! One page of a real browser.

use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, fs};
use tempfile::TempDir;
use tungstenite::stream::MaybeTlsStream;
use tungstenite::{Message, WebSocket, connect};

/// How long the browser may take for one answer.
const TIMEOUT: Duration = Duration::from_secs(120);

/// One page of a browser, controlled through the DevTools protocol.
pub(crate) struct Browser {
    process: Child,
    socket: WebSocket<MaybeTlsStream<TcpStream>>,
    session: Value,
    next: u64,
    /// The events that the browser has sent, apart from answers to requests.
    pub(crate) events: Vec<Value>,
    _profile: TempDir,
}

impl Browser {
    pub(crate) fn start() -> Self {
        let profile = tempfile::tempdir().unwrap();
        let names = ["chromium", "chromium-browser", "google-chrome"];
        let start = |name: &&str| {
            Command::new(name)
                .args([
                    "--headless=new",
                    "--no-sandbox",
                    "--disable-gpu",
                    "--no-first-run",
                ])
                .args(["--remote-debugging-port=0", "about:blank"])
                .arg(format!("--user-data-dir={}", profile.path().display()))
                .stderr(Stdio::piped())
                .spawn()
                .ok()
        };
        let mut process = names.iter().find_map(start).expect("Chromium is not here");
        let output = BufReader::new(process.stderr.take().unwrap()).lines();
        let mut output = output.map(Result::unwrap_or_default);
        let address = output.find_map(|line| Some(line.split_once("listening on ")?.1.to_owned()));
        // The browser keeps writing, so the pipe must stay open.
        std::thread::spawn(move || output.for_each(drop));
        let (socket, _) = connect(address.unwrap()).unwrap();
        if let MaybeTlsStream::Plain(stream) = socket.get_ref() {
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        }
        let mut browser = Self {
            process,
            socket,
            session: Value::Null,
            next: 0,
            events: Vec::new(),
            _profile: profile,
        };
        let target = browser.ask("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session = browser.ask("Target.attachToTarget", attach)["sessionId"].take();
        for domain in ["Page", "Runtime", "Log", "Network"] {
            browser.ask(&format!("{domain}.enable"), json!({}));
        }
        browser.ask("Page.setLifecycleEventsEnabled", json!({ "enabled": true }));
        browser
    }

    fn read(&mut self) -> Value {
        loop {
            if let Message::Text(text) = self.socket.read().unwrap() {
                return serde_json::from_str(&text).unwrap();
            }
        }
    }

    pub(crate) fn ask(&mut self, method: &str, params: Value) -> Value {
        self.next += 1;
        let mut request = json!({ "id": self.next, "method": method, "params": params });
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        self.socket
            .send(Message::text(request.to_string()))
            .unwrap();
        loop {
            let mut answer = self.read();
            if answer["id"] == self.next {
                assert!(answer["error"].is_null(), "{method}: {answer}");
                return answer["result"].take();
            }
            self.events.push(answer);
        }
    }

    pub(crate) fn open(&mut self, url: &str) {
        let loader = self.ask("Page.navigate", json!({ "url": url }))["loaderId"].take();
        // The load event of an earlier page, such as about:blank, may still arrive.
        let is_loaded = |event: &Value| {
            event["params"]["name"] == "load" && event["params"]["loaderId"] == loader
        };
        while !self.events.iter().any(is_loaded) {
            let event = self.read();
            self.events.push(event);
        }
    }

    /// Evaluates an expression after the page has been drawn.
    pub(crate) fn evaluate(&mut self, expression: &str) -> Value {
        let drawn = "new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))";
        let expression = format!("{drawn}.then(() => ({expression}))");
        let params =
            json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut found = self.ask("Runtime.evaluate", params);
        assert!(found["exceptionDetails"].is_null(), "{found}");
        found["result"]["value"].take()
    }

    /// Emulates a device with this width and colour scheme.
    pub(crate) fn emulate(&mut self, width: u32, scheme: &str) {
        let size =
            json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.ask("Emulation.setDeviceMetricsOverride", size);
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.ask("Emulation.setEmulatedMedia", media);
    }

    pub(crate) fn take_picture(&mut self, name: &str) {
        let Some(directory) = env::var_os("DEEDBOOK_SCREENSHOTS") else {
            return;
        };
        let params = json!({ "captureBeyondViewport": true, "format": "png" });
        let picture = self.ask("Page.captureScreenshot", params);
        let text = picture["data"].as_str().unwrap();
        let bytes = data_encoding::BASE64.decode(text.as_bytes()).unwrap();
        fs::write(Path::new(&directory).join(format!("{name}.png")), bytes).unwrap();
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Asserts that the page logged no error, and requested nothing outside of `own`.
pub(crate) fn assert_no_errors_or_foreign_requests(events: &[Value], own: &str) {
    let is_fault = |event: &&Value| {
        event["method"] == "Runtime.exceptionThrown"
            || event["params"]["type"] == "error"
            || event["params"]["entry"]["level"] == "error"
    };
    let faults: Vec<_> = events.iter().filter(is_fault).collect();
    assert!(faults.is_empty(), "{faults:?}");
    let requests = events
        .iter()
        .filter_map(|event| event["params"]["request"]["url"].as_str());
    let foreign: Vec<_> = requests
        .filter(|url| !url.starts_with(own) && !url.starts_with("data:"))
        .collect();
    assert!(foreign.is_empty(), "{foreign:?}");
}
