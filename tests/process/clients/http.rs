//! Enough of HTTP to stand between a client and a proxy, and to stop at any byte.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use crate::support::PATIENCE;

pub(super) const BATCH: &str = "/v1/batch";

/// Problems that a proxy has with a request before it looks at its calls.
const OF_A_REQUEST: [&str; 5] = ["unauthenticated", "no_route", "other_cluster", "too_large", "too_slow"];
/// Headers that describe one connection or one body, and so are not passed on.
const OF_ONE_HOP: [&str; 4] = ["connection", "keep-alive", "content-length", "transfer-encoding"];

type Headers = Vec<(String, String)>;
pub(super) type Body = BufReader<Box<dyn Read + Send>>;

/// The second word of the first line, which is a path or a status, and the headers.
fn read_head(from: &mut impl BufRead) -> io::Result<(String, Headers)> {
    let mut lines = from.lines();
    let mut next = || lines.next().unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()));
    let word = next()?.split(' ').nth(1).unwrap_or_default().to_owned();
    let mut headers = Vec::new();
    while let Some((name, value)) = next()?.split_once(':') {
        headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
    }
    Ok((word, headers))
}

fn find<'a>(headers: &'a Headers, name: &str) -> Option<&'a str> {
    headers.iter().find(|header| header.0 == name).map(|header| header.1.as_str())
}

fn set(headers: &mut Headers, name: &str, value: &str) {
    headers.retain(|header| header.0 != name);
    headers.push((name.to_owned(), value.to_owned()));
}

fn lines(headers: &Headers) -> String {
    let passed = headers.iter().filter(|header| !OF_ONE_HOP.contains(&header.0.as_str()));
    passed.flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect()
}

#[derive(Clone)]
pub(super) struct Request {
    /// What the client has put before the API's path. It is not passed on.
    pub(super) prefix: String,
    pub(super) path: String,
    headers: Headers,
    pub(super) body: Value,
}

impl Request {
    pub(super) fn new(path: &str, body: Value) -> Request {
        let request = Request { prefix: String::new(), path: path.to_owned(), headers: Vec::new(), body };
        request.with("host", "localhost")
    }

    pub(super) fn with(mut self, name: &str, value: &str) -> Request {
        set(&mut self.headers, name, value);
        self
    }

    pub(super) fn read(from: &mut impl BufRead) -> io::Result<Request> {
        let (mut prefix, headers) = read_head(from)?;
        let path = prefix.split_off(prefix.find("/v1/").unwrap_or(0));
        let length = find(&headers, "content-length").and_then(|length| length.parse().ok());
        let mut body = vec![0; length.expect("a request with a Content-Length")];
        from.read_exact(&mut body)?;
        Ok(Request { prefix, path, headers, body: serde_json::from_slice(&body).expect("a request in JSON") })
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    /// A session is opened by a request of its own, or with a claim.
    pub(super) fn opens(&self) -> bool {
        self.path == "/v1/sessions/open" || self.body["open"].is_object()
    }

    /// The calls of a batch, each with the batch's headers. Any other request is its own only call.
    pub(super) fn calls(&self) -> Vec<Request> {
        let Some(calls) = self.body["calls"].as_array() else { return vec![self.clone()] };
        let call = |call: &Value| Request {
            prefix: self.prefix.clone(),
            path: call["path"].as_str().expect("a call with a path").to_owned(),
            headers: self.headers.clone(),
            body: call["body"].clone(),
        };
        calls.iter().map(call).collect()
    }

    /// Lets a function change the body of each call, given its path.
    pub(super) fn change_calls(&mut self, change: impl Fn(&str, &mut Value)) {
        let mut calls = self.calls();
        calls.iter_mut().for_each(|call| change(&call.path, &mut call.body));
        *self = if self.path == BATCH { Request::batch_of(&calls) } else { calls.remove(0) };
    }

    /// The reverse of [`Request::calls`].
    pub(super) fn batch_of(calls: &[Request]) -> Request {
        let all: Vec<Value> =
            calls.iter().map(|call| json!({ "path": call.path, "body": call.body })).collect();
        Request { path: BATCH.to_owned(), body: json!({ "calls": all }), ..calls[0].clone() }
    }

    /// Sends it to `HOST:PORT` or `unix:PATH`, and reads the head of the answer.
    pub(super) fn begin(&self, proxy: &str) -> io::Result<(Answer, Body)> {
        let body = self.body.to_string();
        // An answer in this version has no chunks, and ends with its connection.
        let first = format!("POST {} HTTP/1.0\r\ncontent-length: {}", self.path, body.len());
        let bytes = format!("{first}\r\n{}\r\n{body}", lines(&self.headers)).into_bytes();
        let socket: Box<dyn Read + Send> = if let Some(path) = proxy.strip_prefix("unix:") {
            let mut socket = UnixStream::connect(path)?;
            socket.set_read_timeout(Some(PATIENCE)).and(socket.write_all(&bytes))?;
            Box::new(socket)
        } else {
            let mut socket = TcpStream::connect(proxy)?;
            socket.set_read_timeout(Some(PATIENCE)).and(socket.write_all(&bytes))?;
            Box::new(socket)
        };
        let mut rest = BufReader::new(socket);
        let (status, headers) = read_head(&mut rest)?;
        let status = status.parse().map_err(io::Error::other)?;
        Ok((Answer { status, headers, body: Value::Null }, rest))
    }

    pub(super) fn send(&self, proxy: &str) -> io::Result<Answer> {
        let (head, body) = self.begin(proxy)?;
        Ok(Answer { body: serde_json::from_reader(body)?, ..head })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    headers: Headers,
    /// A string is sent without quotes, as the page of a load balancer.
    pub(super) body: Value,
}

impl Answer {
    pub(super) fn new(status: u16, body: Value) -> Answer {
        let kind = match status {
            _ if body.is_string() => "text/html",
            400.. => "application/problem+json",
            _ => "application/json",
        };
        Answer { status, headers: Vec::new(), body }.with("content-type", kind)
    }

    /// What a web server says itself.
    pub(super) fn page(status: u16) -> Answer {
        Answer::new(status, format!("<h1>The web server says {status}</h1>").into())
    }

    pub(super) fn problem(status: u16, code: &str) -> Answer {
        let detail = "the meddler says so";
        Answer::new(status, json!({ "status": status, "code": code, "title": code, "detail": detail }))
    }

    /// Whether it can only be the answer to a whole request, and not to one call of a batch.
    pub(super) fn is_for_a_request(&self) -> bool {
        self.body.is_string() || OF_A_REQUEST.iter().any(|code| self.body["code"] == *code)
    }

    /// What this answer to a batch says to one call. A failure of the batch is the failure of each call.
    pub(super) fn part(&self, index: usize) -> Answer {
        let part = &self.body["answers"][index];
        let Some(status) = part["status"].as_u64() else { return self.clone() };
        Answer { status: status as u16, headers: self.headers.clone(), body: part["body"].clone() }
    }

    /// The answer to a batch that has these parts, under the headers of this answer.
    pub(super) fn around(self, parts: &[Answer]) -> Answer {
        let all: Vec<Value> =
            parts.iter().map(|part| json!({ "status": part.status, "body": part.body })).collect();
        Answer { status: 200, body: json!({ "answers": all }), ..self }
            .with("content-type", "application/json")
    }

    /// The grant in the answer to a claim, or the first in the answer to a wait.
    pub(super) fn grant(&self) -> &Value {
        self.body.get("granted").map_or(&self.body, |grants| &grants[0])
    }

    pub(super) fn with(mut self, name: &str, value: &str) -> Answer {
        set(&mut self.headers, name, value);
        self
    }

    pub(super) fn without(mut self, name: &str) -> Answer {
        self.headers.retain(|header| header.0 != name);
        self
    }

    /// With the header by which a proxy shows that it answers this attempt. A web server's page stays as it is.
    pub(super) fn for_attempt(self, request: &Request) -> Answer {
        match request.header("palisade-request") {
            Some(value) if !self.body.is_string() => self.with("palisade-answer", value),
            _ => self,
        }
    }

    /// Its head, with this header that says how the body ends.
    pub(super) fn head(&self, framing: &str) -> String {
        format!("HTTP/1.1 {} Answer\r\n{framing}\r\n{}\r\n", self.status, lines(&self.headers))
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let body = self.body.as_str().map_or_else(|| self.body.to_string(), str::to_owned);
        (self.head(&format!("content-length: {}", body.len())) + &body).into_bytes()
    }
}
