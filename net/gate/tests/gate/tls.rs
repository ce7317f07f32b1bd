//! TLS on both sides. One gate is the HTTPS resource of another.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use axum::http::StatusCode;
use palisade_gate::{Config, Tls};
use palisade_tls::issue::{Authority, Subject, Validity};
use palisade_tls::{Files, client_config, server_name};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::support::{DEADLINE, Gate, HELD_UP, config};

/// A gate that requires client certificates, before a resource that accepts everything.
struct Secured {
    dir: tempfile::TempDir,
    ours: Authority,
    gate: Gate,
}

impl Secured {
    async fn start() -> Secured {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let day = Validity::days(1);
        let [ours, other] = ["ours", "other"].map(|name| Authority::create(&at(name), day).unwrap());
        ours.issue(&Subject::server(&["127.0.0.1"]).unwrap(), day, &at("gate")).unwrap();
        ours.issue(&Subject::client("a").unwrap(), day, &at("friend")).unwrap();
        other.issue(&Subject::client("a").unwrap(), day, &at("stranger")).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = Config { requests_max: 4, ..config(dir.path(), listener.local_addr().unwrap()) };
        tokio::spawn(async { axum::serve(listener, axum::Router::new().fallback(async || "done")).await });
        let tls = Tls::default().listen(&at("gate/tls.crt"), &at("gate/tls.key"), Some(&at("gate/ca.crt")));
        Secured { gate: Gate::start_with(config, tls.unwrap()).await, ours, dir }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn files_of(&self, client: &str) -> [PathBuf; 2] {
        ["tls.crt", "tls.key"].map(|file| self.at(client).join(file))
    }

    async fn connect(&self, client: Option<&str>) -> TlsStream<TcpStream> {
        let identity = client
            .map(|name| self.files_of(name))
            .map(|[own, key]| Files::default().identity(&own, &key).unwrap());
        let config =
            client_config(&Files::default().authorities(&self.at("ours/ca.crt")).unwrap(), identity.as_ref());
        let stream = TcpStream::connect(self.gate.address).await.unwrap();
        let connecting =
            TlsConnector::from(Arc::new(config)).connect(server_name("127.0.0.1").unwrap(), stream);
        timeout(DEADLINE, connecting).await.unwrap().unwrap()
    }

    /// A plain gate whose resource is this one.
    async fn outer(&self, trusts: &str, shows: &str) -> Gate {
        let [own, key] = self.files_of(shows);
        let tls = Tls::default().upstream(&self.at(trusts).join("ca.crt"), Some((&own, &key))).unwrap();
        let upstream = format!("https://{}", self.gate.address).parse().unwrap();
        let config = Config { upstream, ..config(&self.at(trusts), self.gate.address) };
        assert!(
            palisade_gate::Gate::open_with(config.clone(), palisade_gate::Tls::default()).is_err(),
            "https is never spoken in plain"
        );
        Gate::start_with(config, tls).await
    }
}

async fn get(stream: &mut TlsStream<TcpStream>) -> io::Result<()> {
    stream.write_all(b"GET / HTTP/1.1\r\nhost: gate\r\n\r\n").await?;
    let mut answer = Vec::new();
    while !answer.ends_with(b"done") {
        answer.push(timeout(DEADLINE, stream.read_u8()).await.unwrap()?);
    }
    Ok(())
}

pub(crate) async fn until(mut is_so: impl AsyncFnMut() -> bool) {
    let looking = async {
        while !is_so().await {
            tokio::time::sleep(HELD_UP).await;
        }
    };
    timeout(DEADLINE, looking).await.unwrap();
}

#[tokio::test]
async fn only_a_client_with_a_trusted_certificate_is_served_and_the_others_learn_why() {
    let secured = Secured::start().await;
    get(&mut secured.connect(Some("friend")).await).await.unwrap();
    for (client, alert) in [(None, "CertificateRequired"), (Some("stranger"), "UnknownCA")] {
        let error = get(&mut secured.connect(client).await).await.unwrap_err();
        assert!(error.to_string().contains(alert), "{error}");
    }
    assert!(secured.gate.get(secured.gate.address, "/").await.contains("use https://"));
}

#[tokio::test]
async fn a_write_reaches_only_a_trusted_resource() {
    let secured = Secured::start().await;
    let wary = secured.outer("other", "friend").await;
    // The second passes the first, because that was certainly not sent.
    for fence in ["k@8/8", "k@9/9"] {
        let (_, answer) = wary.put("/a", Some(fence), "x").await;
        assert!(answer.to_string().contains("a CA that this client does not trust"), "{answer}");
    }
    let outer = secured.outer("ours", "friend").await;
    // A read is forwarded, so it takes over at both gates.
    assert_eq!(outer.read("/a", "k@1/1").await, StatusCode::OK);
    assert_eq!(outer.put("/a", Some("k@1/1"), "x").await.0, StatusCode::OK);
}

#[tokio::test]
async fn the_certificate_for_the_resource_is_replaced_without_a_restart() {
    let secured = Secured::start().await;
    let outer = secured.outer("ours", "stranger").await;
    assert_ne!(outer.get(outer.address, "/").await, "done");
    secured.ours.issue(&Subject::client("a").unwrap(), Validity::days(1), &secured.at("stranger")).unwrap();
    until(async || outer.get(outer.address, "/").await == "done").await;
    std::fs::write(secured.at("stranger/tls.crt"), "junk").unwrap();
    let metrics = async || outer.get(outer.admin, "/metrics").await;
    until(async || metrics().await.contains("refused{files=\"upstream credentials\"} 1\n")).await;
    assert!(metrics().await.contains("palisade_certificate_expires_seconds{role=\"client\""));
    assert_eq!(outer.get(outer.address, "/").await, "done");
}

#[tokio::test]
async fn a_busy_connection_ends_when_its_authority_is_replaced() {
    let secured = Secured::start().await;
    let mut old = secured.connect(Some("friend")).await;
    get(&mut old).await.unwrap();
    std::fs::copy(secured.at("other/ca.crt"), secured.at("gate/ca.crt")).unwrap();
    until(async || get(&mut old).await.is_err()).await;
    get(&mut secured.connect(Some("stranger")).await).await.unwrap();
}

#[tokio::test]
async fn stalled_handshakes_take_no_room_from_clients() {
    let secured = Secured::start().await;
    // The gate has room for 16 connections.
    let mut stalled = Vec::new();
    for n in 0..100 {
        stalled.push(TcpStream::connect(secured.gate.address).await.unwrap());
        stalled[n].write_all(&[0x16, 3, 1][..n % 4]).await.unwrap();
    }
    get(&mut secured.connect(Some("friend")).await).await.unwrap();
    assert_eq!(
        stalled[0].try_read(&mut [0]).unwrap_err().kind(),
        io::ErrorKind::WouldBlock,
        "it still stalls"
    );
    secured.gate.end().await;
}
