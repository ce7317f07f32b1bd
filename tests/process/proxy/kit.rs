//! A running proxy, and just enough of HTTP to call it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::support::{Cluster, PATIENCE, Process, until};

pub(crate) struct Proxy {
    pub(crate) process: Process,
    pub(crate) address: String,
    pub(crate) socket: PathBuf,
}

impl Proxy {
    /// Listens on a free port, and on `NAME.sock`.
    pub(crate) fn start(cluster: &Cluster, name: &str, options: &str) -> Proxy {
        let mut process = cluster
            .spawn(&format!("palisade proxy --listen 127.0.0.1:0 --listen unix:{name}.sock {options}"));
        let address = process.line().split(' ').nth(1).expect("an address").to_owned();
        Proxy { process, address, socket: cluster.path(&format!("{name}.sock")) }
    }

    pub(crate) fn tcp(&self) -> Caller<TcpStream> {
        let stream = TcpStream::connect(&self.address).expect("a connection");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Caller::on(stream)
    }

    pub(crate) fn unix(&self) -> Caller<UnixStream> {
        let stream = UnixStream::connect(&self.socket).expect("a connection");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Caller::on(stream)
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Answer {
        self.tcp().post(path, body)
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        self.tcp().get(path)
    }

    /// A new session that holds this key under ticket 1, and will not expire in a test.
    pub(crate) fn holder(&self, key: &str) -> Value {
        let request = json!({"key": key, "advisory": true, "open": {"ttl_ms": 300_000}});
        self.post("/v1/locks/acquire", &request).ok()["session"].clone()
    }
}

/// These lines of a head, with a `Host` unless they have one.
fn with_host(headers: &str) -> String {
    let has_host = headers.lines().any(|line| line.starts_with("Host:"));
    format!("{}{headers}", if has_host { "" } else { "Host: localhost\r\n" })
}

/// A request as it is sent.
pub(crate) fn request(path: &str, headers: &str, body: &str) -> String {
    let headers = with_host(headers);
    format!("POST {path} HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// A claim to an advisory lock that waits as long as it may.
pub(crate) fn waiting_for(key: &str) -> Value {
    json!({"key": key, "advisory": true, "wait_ms": 60_000, "open": {"ttl_ms": 300_000}})
}

/// One connection.
pub(crate) struct Caller<S> {
    pub(crate) stream: BufReader<S>,
    headers: String,
    retries: bool,
}

impl<S: Read + Write> Caller<S> {
    pub(crate) fn on(stream: S) -> Caller<S> {
        Caller { stream: BufReader::new(stream), headers: String::new(), retries: false }
    }

    /// Sends this header with every request.
    pub(crate) fn with(mut self, header: &str) -> Caller<S> {
        self.headers += &format!("{header}\r\n");
        self
    }

    /// Retries a request that is answered with `unavailable`, as clients do.
    pub(crate) fn retrying(self) -> Caller<S> {
        Caller { retries: true, ..self }
    }

    fn ask(&mut self, request: &str) -> Answer {
        until("an answer other than `unavailable`", || {
            let answer = self.write(request).answer();
            (!self.retries || !answer.text.contains(r#""code":"unavailable""#)).then_some(answer)
        })
    }

    pub(crate) fn write(&mut self, text: &str) -> &mut Self {
        self.stream.get_mut().write_all(text.as_bytes()).expect("a request");
        self
    }

    pub(crate) fn send(&mut self, path: &str, body: &Value) -> &mut Self {
        self.write(&request(path, &self.headers, &body.to_string()))
    }

    pub(crate) fn post(&mut self, path: &str, body: &Value) -> Answer {
        self.ask(&request(path, &self.headers, &body.to_string()))
    }

    pub(crate) fn get(&mut self, path: &str) -> Answer {
        self.ask(&format!("GET {path} HTTP/1.1\r\n{}\r\n", with_host(&self.headers)))
    }

    pub(crate) fn metric(&mut self, name: &str) -> u64 {
        let text = self.get("/metrics").text;
        let value = text.lines().find_map(|line| line.strip_prefix(&format!("palisade_proxy_{name} ")));
        value.unwrap_or_else(|| panic!("{name} is not in: {text}")).parse().expect("a number")
    }

    /// The next answer. Of a stream it has the first chunk.
    pub(crate) fn answer(&mut self) -> Answer {
        let mut lines = (&mut self.stream).lines().map(|line| line.expect("a line"));
        let head: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
        let status = head.first().expect("an answer")[9..12].parse().expect("a status");
        let length = match head.iter().find_map(|line| line.strip_prefix("content-length: ")) {
            Some(length) => length.parse(),
            None => usize::from_str_radix(&lines.next().expect("a chunk"), 16),
        };
        let mut body = vec![0; length.expect("a length")];
        self.stream.read_exact(&mut body).expect("a body");
        Answer { status, head: head.join("\n"), text: String::from_utf8(body).expect("text") }
    }

    /// What arrives until the proxy closes the connection.
    pub(crate) fn rest(&mut self) -> String {
        let mut rest = String::new();
        self.stream.read_to_string(&mut rest).expect("an end");
        rest
    }
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) text: String,
}

impl Answer {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }

    #[track_caller]
    pub(crate) fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text);
        self.json()
    }

    /// The problem, which must be this one.
    #[track_caller]
    pub(crate) fn is(&self, status: u16, code: &str) -> Value {
        let problem = self.json();
        assert_eq!(
            (self.status, &problem["code"], &problem["status"]),
            (status, &json!(code), &json!(status)),
            "{problem}"
        );
        assert!(self.head.contains("content-type: application/problem+json"), "{}", self.head);
        problem
    }
}

/// Asserts that `whole` has what `part` has. A `null` stands for an absent field, and a list must be whole.
#[track_caller]
pub(crate) fn includes(whole: &Value, part: Value) {
    fn fits(whole: &Value, part: &Value) -> bool {
        match (whole, part) {
            (Value::Object(_), Value::Object(part)) => {
                part.iter().all(|(name, part)| fits(&whole[name], part))
            }
            (Value::Array(whole), Value::Array(part)) => {
                whole.len() == part.len() && whole.iter().zip(part).all(|(whole, part)| fits(whole, part))
            }
            _ => whole == part,
        }
    }
    assert!(fits(whole, &part), "{part} is not in {whole}");
}
