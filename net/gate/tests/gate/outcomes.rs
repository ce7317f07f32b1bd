//! What counts as done, as not done and as unknown, by answers as stores, servers and proxies give them.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt;
use palisade_gate::FENCE_HEADER;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::support::{Channel, DEADLINE, Gate, HELD_UP, config};

/// A resource that answers byte for byte what the path asks for.
#[derive(Clone)]
struct Resource {
    /// Heads and bodies of all requests, as they came.
    heard: Arc<Mutex<Vec<String>>>,
    /// Bodies, when what they ask for has taken effect.
    done: Arc<Mutex<Vec<String>>>,
    /// What `/late` waits for.
    go: Arc<Semaphore>,
}

impl Resource {
    async fn start() -> (Resource, SocketAddr) {
        let resource =
            Resource { heard: Arc::default(), done: Arc::default(), go: Arc::new(Semaphore::new(0)) };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (of_task, address) = (resource.clone(), listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(of_task.clone().serve(BufReader::new(stream)));
            }
        });
        (resource, address)
    }

    async fn serve(self, mut stream: BufReader<TcpStream>) {
        let Some((path, body)) = self.hear(&mut stream).await else { return };
        let mut say = async |text: &str| stream.write_all(text.as_bytes()).await.unwrap();
        let act = || self.done.lock().unwrap().push(body.clone());
        match path.split('/').collect::<Vec<_>>()[..] {
            // As a store that puts the parts of an object together: it has begun, is at work, and only then done.
            ["", "late"] => {
                say("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n \r\n").await;
                self.go.acquire().await.unwrap().forget();
                act();
                say("4\r\ndone\r\n0\r\n\r\n").await;
            }
            ["", "half"] => say("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhal").await,
            ["", "status", status] => {
                say(&format!("HTTP/1.1 {status} So\r\nContent-Length: 2\r\n\r\nso")).await;
            }
            _ => {
                act();
                // The connection could be used again, as far as this tells; it is closed all the same.
                say("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone").await;
            }
        }
    }

    /// Path and body of a request; `None` if none comes.
    async fn hear(&self, stream: &mut BufReader<TcpStream>) -> Option<(String, String)> {
        let (mut head, mut length, mut chunked) = (String::new(), 0, false);
        while !head.ends_with("\r\n\r\n") {
            let start = head.len();
            if stream.read_line(&mut head).await.ok()? == 0 {
                return None;
            }
            let line = head[start..].to_ascii_lowercase();
            chunked |= line.trim() == "transfer-encoding: chunked";
            if let Some(value) = line.strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.ok()?;
        while chunked && !body.ends_with(b"0\r\n\r\n") {
            body.push(stream.read_u8().await.ok()?);
        }
        let (path, body) = (head.split(' ').nth(1).unwrap().to_owned(), String::from_utf8(body).unwrap());
        self.heard.lock().unwrap().push(format!("{head}{body}"));
        Some((path, body))
    }

    fn done(&self) -> String {
        self.done.lock().unwrap().join(",")
    }
}

/// Sends a write and waits for the head of its answer only.
async fn head(
    gate: &Gate,
    path: &str,
    fence: &str,
    body: Body,
) -> axum::http::Response<hyper::body::Incoming> {
    gate.take_over(fence).await;
    let request = Request::put(format!("http://{}{path}", gate.address)).header(FENCE_HEADER, fence);
    timeout(DEADLINE, gate.client.request(request.body(body).unwrap())).await.unwrap().unwrap()
}

#[tokio::test]
async fn a_write_is_over_when_its_whole_answer_has_come_also_if_its_client_has_gone() {
    for client_stays in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (resource, upstream) = Resource::start().await;
        let gate = Arc::new(Gate::start(config(dir.path(), upstream)).await);
        let begun = head(&gate, "/late", "k@5/5", "by 5".into()).await;
        assert_eq!(begun.status(), StatusCode::OK);
        let begun = client_stays.then_some(begun);
        let of_task = Arc::clone(&gate);
        let mut newer = tokio::spawn(async move { of_task.put("/r", Some("k@6/6"), "by 6").await.0 });
        assert!(timeout(HELD_UP, &mut newer).await.is_err(), "it waits for its turn");
        resource.go.add_permits(1);
        assert_eq!(timeout(DEADLINE, newer).await.unwrap().unwrap(), StatusCode::OK);
        assert_eq!(resource.done(), "by 5,by 6");
        if let Some(begun) = begun {
            assert_eq!(begun.into_body().collect().await.unwrap().to_bytes(), " done");
        }
        assert!(gate.get(gate.admin, "/metrics").await.contains("palisade_gate_written_total 2\n"));
    }
}

#[tokio::test]
async fn half_an_answer_leaves_the_outcome_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let (_resource, upstream) = Resource::start().await;
    let gate = Gate::start(config(dir.path(), upstream)).await;
    let half = head(&gate, "/half", "k@5/5", "x".into()).await;
    assert_eq!(half.status(), StatusCode::OK);
    assert_eq!(half.headers()["keep-alive"], "timeout=10", "clients learn when an idle connection ends");
    assert!(half.into_body().collect().await.is_err(), "the client is not told that this is all");
    assert_eq!(gate.put("/r", Some("k@6/6"), "x").await.1["error"], "held_back");
    let metrics = gate.get(gate.admin, "/metrics").await;
    for line in ["palisade_gate_written_total 0\n", "palisade_gate_unknown_total 1\n"] {
        assert!(metrics.contains(line), "{metrics}");
    }
}

#[tokio::test]
async fn what_a_proxy_answers_for_a_resource_it_has_lost_sight_of_is_no_outcome() {
    let dir = tempfile::tempdir().unwrap();
    let (_resource, upstream) = Resource::start().await;
    let mut config = config(dir.path(), upstream);
    config.routes.push("/status/{n}=k{n}".parse().unwrap());
    let gate = Gate::start(config).await;
    for (status, next) in [
        (202, 503),
        (400, 200),
        (408, 503),
        (412, 200),
        (500, 503),
        (501, 200),
        (502, 503),
        (503, 503),
        (504, 503),
        (507, 503),
        (524, 503),
    ] {
        // The resource's answer is passed on as it is; the successor learns what the gate makes of it.
        let answered = gate.put(&format!("/status/{status}"), Some(&format!("k{status}@5/5")), "x").await.0;
        assert_eq!(answered, status);
        assert_eq!(
            gate.put(&format!("/of/k{status}"), Some(&format!("k{status}@6/6")), "x").await.0,
            next,
            "after {status}"
        );
    }
}

#[tokio::test]
async fn a_connection_that_never_comes_about_has_written_nothing() {
    let dir = tempfile::tempdir().unwrap();
    // Who connects to a listener whose queue is full gets no answer, as from a host that is down.
    let full = TcpSocket::new_v4().unwrap();
    full.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let full = full.listen(0).unwrap();
    let address = full.local_addr().unwrap();
    let _in_the_queue = TcpStream::connect(address).await.unwrap();
    let mut config = config(dir.path(), address);
    config.answer_within = Duration::from_millis(400);
    let gate = Gate::start(config).await;
    for epoch in ["k@1/1", "k@2/2"] {
        let (status, body) = gate.put("/r", Some(epoch), "x").await;
        assert_eq!((status, &body["error"]), (StatusCode::BAD_GATEWAY, &"unreachable".into()), "{body}");
    }
}

#[tokio::test]
async fn a_resource_that_closes_its_connections_leaves_no_outcome_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let (resource, upstream) = Resource::start().await;
    let gate = Gate::start(config(dir.path(), upstream)).await;
    for n in 0..100 {
        assert_eq!(gate.put("/r", Some("k@5/5"), "x").await.0, StatusCode::OK, "write {n}");
        assert_eq!(gate.get(gate.address, "/r").await, "done", "read {n}");
    }
    assert_eq!(resource.heard.lock().unwrap().iter().filter(|heard| heard.starts_with("PUT")).count(), 100);
}

#[tokio::test]
async fn an_upload_may_take_longer_than_an_answer() {
    let dir = tempfile::tempdir().unwrap();
    let (resource, upstream) = Resource::start().await;
    let mut config = config(dir.path(), upstream);
    config.answer_within = Duration::from_secs(2);
    let gate = Gate::start(config).await;
    let (send, body) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        for _ in 0..6 {
            send.send(Bytes::from("piece")).unwrap();
            sleep(Duration::from_millis(500)).await;
        }
    });
    assert_eq!(gate.put("/r", Some("k@5/5"), Body::new(Channel(body))).await.0, StatusCode::OK);
    assert_eq!(resource.done().matches("piece").count(), 6);
}

#[tokio::test]
async fn a_search_keeps_its_body_and_the_resource_learns_who_sends_it() {
    let dir = tempfile::tempdir().unwrap();
    let (resource, upstream) = Resource::start().await;
    let gate = Gate::start(config(dir.path(), upstream)).await;
    let mut stream = TcpStream::connect(gate.address).await.unwrap();
    let search = "GET /_search HTTP/1.1\r\nHost: gate\r\nConnection: close\r\nProxy-Connection: keep-alive\r\n\
                  Transfer-Encoding: chunked\r\n\r\n5\r\nwords\r\n0\r\n\r\n";
    stream.write_all(search.as_bytes()).await.unwrap();
    let mut answer = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut answer)).await.unwrap().unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    let heard = resource.heard.lock().unwrap().concat().to_ascii_lowercase();
    assert!(heard.contains("words") && heard.contains("via: 1.1 palisade-gate"), "{heard}");
    assert!(!heard.contains("proxy-connection"), "{heard}");
}

#[tokio::test]
async fn an_unknown_outcome_holds_back_only_those_for_whom_its_grant_has_ended() {
    let (_resource, upstream) = Resource::start().await;
    for is_restarted in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let key = |numbers| format!("k@{numbers}");
        let mut gate = Gate::start(config(dir.path(), upstream)).await;
        assert_eq!(gate.put("/status/504", Some(&key("5/5")), "x").await.0, 504);
        assert_eq!(gate.put("/r", Some(&key("6/5")), "x").await.0, 200);
        if is_restarted {
            gate.end().await;
            gate = Gate::start(config(dir.path(), upstream)).await;
        }
        assert_eq!(gate.put("/r", Some(&key("7/6")), "x").await.1["error"], "held_back");
        assert_eq!(gate.read("/r", &key("7/6")).await, 503);
        gate.end().await;
    }
}

#[tokio::test]
async fn the_ledger_on_disk_forgets_a_write_that_is_over_without_another_request() {
    let dir = tempfile::tempdir().unwrap();
    let (_resource, upstream) = Resource::start().await;
    let mut config = config(dir.path(), upstream);
    config.upstream_max = Duration::from_millis(1);
    let (ledger, copy) = (config.ledger.clone(), dir.path().join("after a crash"));
    let gate = Gate::start(config).await;
    for status in [200, 504] {
        assert_eq!(gate.put(&format!("/status/{status}"), Some("k@5/5"), "x").await.0, status);
        let is_clear = || {
            std::fs::copy(&ledger, &copy).unwrap();
            palisade_fence::RedbLedger::open(&copy).is_ok_and(|it| it.in_flight().unwrap().is_empty())
        };
        let cleared = async {
            while !is_clear() {
                tokio::task::yield_now().await;
            }
        };
        timeout(DEADLINE, cleared).await.unwrap();
    }
}
