//! Headless Chromium, steered by its DevTools protocol over a pipe.

use std::fs::File;
use std::io::{BufRead, BufReader, Seek, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};

use serde_json::{Value, json};

use crate::support::{program, until};

/// It resolves no name, so it reaches nothing but the addresses that a test gives it. Its certificates are a test's.
const START: &str = "exec chromium --headless --no-sandbox --disable-gpu --disable-background-networking \
    --no-proxy-server --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' --ignore-certificate-errors \
    --user-data-dir=\"$1\" --remote-debugging-pipe about:blank 3<&0 4>&1 </dev/null >/dev/null";

/// Selects the section of the live page that has this title.
pub(crate) fn section(title: &str) -> String {
    format!("section[aria-label='{title}']")
}

/// One tab. The browser ends when its pipe closes.
pub(crate) struct Browser {
    child: Child,
    /// Its stderr.
    log: File,
    answers: BufReader<ChildStdout>,
    tab: Value,
    calls: u64,
    /// Exceptions of scripts, and what the content security policy has refused.
    pub(crate) errors: Vec<Value>,
    /// The reads that the page has sent, oldest first.
    posts: Vec<Value>,
}

impl Browser {
    pub(crate) fn start(profile: &Path) -> Browser {
        let mut command = program("sh");
        command.args(["-c", START, "sh"]).arg(profile).stdin(Stdio::piped()).stdout(Stdio::piped());
        let log = tempfile::tempfile().expect("a file");
        let mut child = command.stderr(log.try_clone().expect("a file")).spawn().expect("a shell");
        let answers = BufReader::new(child.stdout.take().expect("a pipe"));
        let mut browser = Browser {
            child,
            log,
            answers,
            tab: Value::Null,
            calls: 0,
            errors: Vec::new(),
            posts: Vec::new(),
        };
        let target = browser.call("Target.createTarget", json!({ "url": "about:blank" }))["targetId"].clone();
        browser.tab = browser.call("Target.attachToTarget", json!({ "targetId": target, "flatten": true }))["sessionId"].clone();
        browser.call("Runtime.enable", json!({}));
        browser.call("Log.enable", json!({}));
        browser
    }

    fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": params });
        if !self.tab.is_null() {
            call["sessionId"] = self.tab.clone();
        }
        self.child
            .stdin
            .as_mut()
            .expect("a pipe")
            .write_all(format!("{call}\0").as_bytes())
            .expect("a browser");
        loop {
            let mut bytes = Vec::new();
            self.answers.read_until(0, &mut bytes).expect("a browser");
            bytes.pop().expect("the browser has ended");
            let message: Value = serde_json::from_slice(&bytes).expect("JSON");
            if message["id"] == self.calls {
                return message["result"].clone();
            }
            if message["method"] == "Runtime.exceptionThrown"
                || message["params"]["entry"]["source"] == "security"
            {
                self.errors.push(message);
            } else if message["method"] == "Network.requestWillBeSent"
                && let Some(body) = message["params"]["request"]["postData"].as_str()
            {
                self.posts.push(serde_json::from_str(body).expect("JSON"));
            }
        }
    }

    pub(crate) fn open(&mut self, url: &str) {
        self.call("Page.navigate", json!({ "url": url }));
    }

    /// Goes to another view of the page that is open.
    pub(crate) fn go(&mut self, view: &str, name: &str) {
        self.value(&format!("location.hash = '#/{view}/' + encodeURIComponent({})", json!(name)));
    }

    pub(crate) fn value(&mut self, expression: &str) -> Value {
        self.call("Runtime.evaluate", json!({ "expression": expression, "returnByValue": true }))["result"]["value"].clone()
    }

    /// Waits until the element has all these words, as a person reads them.
    #[track_caller]
    pub(crate) fn sees(&mut self, selector: &str, words: &[&str]) -> String {
        let expression = format!("document.querySelector({})?.innerText", json!(selector));
        until(&format!("{words:?} in {selector}"), || {
            let text = self.value(&expression).as_str()?.to_owned();
            words.iter().all(|word| text.contains(word)).then_some(text)
        })
    }

    /// Waits until the expression is true.
    #[track_caller]
    pub(crate) fn until(&mut self, expression: &str) {
        until(expression, || (self.value(expression) == true).then_some(()));
    }

    /// Presses `Tab` until such an element has the focus.
    #[track_caller]
    pub(crate) fn tabs_to(&mut self, selector: &str) {
        self.sees(selector, &[]);
        let is_there = format!("document.activeElement.matches({})", json!(selector));
        until(&format!("the focus on {selector}"), || {
            self.presses("Tab");
            (self.value(&is_there) == true).then_some(())
        });
    }

    /// The paths in each of the next `count` batches that the page sends.
    pub(crate) fn batches(&mut self, count: usize) -> Vec<Vec<String>> {
        self.call("Network.enable", json!({}));
        self.posts.clear();
        let path = |call: &Value| call["path"].as_str().expect("a path").to_owned();
        until("the page's requests", || {
            // Events are only read during a call.
            self.value("0");
            let all = self.posts.iter().filter_map(|post| post["calls"].as_array()).take(count);
            let all: Vec<Vec<String>> = all.map(|calls| calls.iter().map(path).collect()).collect();
            (all.len() == count).then_some(all)
        })
    }

    /// Whether a batch has had this path since [`Browser::batches`] was last called.
    pub(crate) fn has_sent(&mut self, path: &str) -> bool {
        self.value("0");
        self.posts
            .iter()
            .filter_map(|post| post["calls"].as_array())
            .flatten()
            .any(|call| call["path"] == path)
    }

    /// While `is_held`, no batch is answered, as if the cluster were slow.
    pub(crate) fn hold_batches(&mut self, is_held: bool) {
        if is_held {
            self.call("Fetch.enable", json!({ "patterns": [{ "urlPattern": "*/v1/batch" }] }));
        } else {
            self.call("Fetch.disable", json!({}));
        }
    }

    /// Presses `/`, `Tab` or `Enter`.
    pub(crate) fn presses(&mut self, key: &str) {
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            _ => (0, key),
        };
        for kind in ["keyDown", "keyUp"] {
            self.call(
                "Input.dispatchKeyEvent",
                json!({ "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code }),
            );
        }
    }

    pub(crate) fn types(&mut self, text: &str) {
        self.call("Input.insertText", json!({ "text": text }));
    }

    pub(crate) fn set_zone(&mut self, zone: &str) {
        self.call("Emulation.setTimezoneOverride", json!({ "timezoneId": zone }));
    }

    pub(crate) fn set_width(&mut self, width: u32) {
        self.call(
            "Emulation.setDeviceMetricsOverride",
            json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false }),
        );
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        let _ = self.child.wait();
        if std::thread::panicking() && self.log.rewind().is_ok() {
            eprintln!("--- Chromium\n{}", std::io::read_to_string(&self.log).unwrap_or_default());
        }
    }
}
