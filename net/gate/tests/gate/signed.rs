//! A gate that wants signatures: what is not signed by the cluster reaches neither the resource nor the ledger.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt;
use palisade_fence::{ClusterIdentity, Fence, Key, Ledger, RedbLedger, Signer, SigningKey};
use palisade_gate::{CLUSTER_HEADER, Config, FENCE_HEADER, SIGNATURE_HEADER, Signatures};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::support::{DEADLINE, Gate, config};
use crate::tls::until;

const CLUSTER: ClusterIdentity = ClusterIdentity(0x77b1_c0de_00c0_ffee);
const ONE: &str = include_str!("../../../fence/tests/data/one.pem");
const TWO: &str = include_str!("../../../fence/tests/data/two.pem");
const ONE_PUBLIC: &str = include_str!("../../../fence/tests/data/one.pub.pem");
const TWO_PUBLIC: &str = include_str!("../../../fence/tests/data/two.pub.pem");

fn key(pem: &str) -> SigningKey {
    SigningKey::from_pem(pem).unwrap()
}

fn sign(cluster: ClusterIdentity, pem: &str, fence: &str) -> String {
    Signer::new(cluster, key(pem)).sign(&fence.parse::<Fence>().unwrap()).to_string()
}

/// A resource that remembers which signatures it was shown with what was written.
type Seen = Arc<Mutex<Vec<(String, bool)>>>;

async fn resource() -> (Seen, SocketAddr) {
    let seen = Seen::default();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let of_task = Arc::clone(&seen);
    let app = Router::new().fallback(move |headers: HeaderMap, body: String| async move {
        of_task.lock().unwrap().push((body, headers.contains_key(SIGNATURE_HEADER)));
        "done"
    });
    tokio::spawn(async move { axum::serve(listener, app).await });
    (seen, address)
}

/// Accepts what one of these keys has signed; of none, whatever comes.
async fn start(dir: &Path, upstream: SocketAddr, accepts: &[&str]) -> Gate {
    let file = |(number, pem): (usize, &&str)| {
        let path = dir.join(format!("{number}.pub"));
        std::fs::write(&path, if *pem == ONE { ONE_PUBLIC } else { TWO_PUBLIC }).unwrap();
        path
    };
    let keys = Signatures::read(CLUSTER, accepts.iter().enumerate().map(file).collect());
    Gate::start(Config { require_signed: keys.ok(), ..config(dir, upstream) }).await
}

/// Tries to take over, and then writes in any case.
async fn put(gate: &Gate, fence: &str, signatures: &[&str]) -> (StatusCode, Value) {
    let headers: Vec<_> =
        signatures.iter().map(|it| (SIGNATURE_HEADER, *it)).chain([(FENCE_HEADER, fence)]).collect();
    gate.ask("OPTIONS /", &headers, "").await;
    let path = if fence.starts_with("other") { "/of/other" } else { "/r" };
    let mut request = Request::put(format!("http://{}{path}", gate.address)).header(FENCE_HEADER, fence);
    for signature in signatures {
        request = request.header(SIGNATURE_HEADER, *signature);
    }
    let asked = gate.client.request(request.body(Body::from(fence.to_owned())).unwrap());
    let response = timeout(DEADLINE, asked).await.unwrap().unwrap();
    let (parts, body) = response.into_parts();
    let asks = parts.headers.contains_key("www-authenticate");
    assert_eq!(asks, parts.status == StatusCode::UNAUTHORIZED);
    let body = body.collect().await.unwrap().to_bytes();
    (parts.status, serde_json::from_slice(&body).unwrap_or(Value::Null))
}

async fn metric(gate: &Gate, line: &str) {
    let text = gate.get(gate.admin, "/metrics").await;
    assert!(text.contains(line), "{line} is not in {text}");
}

#[tokio::test]
async fn what_the_cluster_has_not_signed_is_refused_and_moves_no_floor() {
    let dir = tempfile::tempdir().unwrap();
    let (seen, upstream) = resource().await;
    let gate = start(dir.path(), upstream, &[ONE]).await;
    let granted = sign(CLUSTER, ONE, "k@12/7");
    let invented = format!("k@{}/{}", u64::MAX / 2, u64::MAX / 2);
    let elsewhere = sign(ClusterIdentity(5), ONE, "k@12/7");
    let revoked = sign(CLUSTER, TWO, "k@12/7");
    let upper = granted.to_uppercase();
    let cases: [(&str, &[&str], StatusCode, &str); 10] = [
        ("k@12/7", &[], StatusCode::UNAUTHORIZED, "unsigned"),
        (&invented, &[], StatusCode::UNAUTHORIZED, "unsigned"),
        (&invented, &[&granted], StatusCode::FORBIDDEN, "unverified"),
        ("k@12/12", &[&granted], StatusCode::FORBIDDEN, "unverified"),
        ("other@12/7", &[&granted], StatusCode::FORBIDDEN, "unverified"),
        ("k@12/7", &[&elsewhere], StatusCode::FORBIDDEN, "unverified"),
        ("k@12/7", &[&revoked], StatusCode::FORBIDDEN, "unverified"),
        ("k@12/7", &[&upper], StatusCode::BAD_REQUEST, "bad_signature"),
        ("k@12/7", &[""], StatusCode::BAD_REQUEST, "bad_signature"),
        ("k@12/7", &[&revoked, &granted], StatusCode::BAD_REQUEST, "bad_signature"),
    ];
    for (fence, signatures, status, error) in cases {
        let (found, body) = put(&gate, fence, signatures).await;
        assert_eq!((found, &body["error"]), (status, &error.into()), "{fence} {signatures:?}: {body}");
    }
    metric(&gate, "palisade_gate_unverified_total 20\n").await;
    metric(&gate, "palisade_gate_refused_total 0\n").await;
    assert_eq!(*seen.lock().unwrap(), []);
    gate.end().await;
    let ledger = RedbLedger::open(&dir.path().join("ledger")).unwrap();
    for name in ["k", "other"] {
        assert_eq!(ledger.floor(&Key::new(name).unwrap()).unwrap(), 0);
    }
    assert_eq!(ledger.in_flight().unwrap(), []);
    drop(ledger);

    let gate = start(dir.path(), upstream, &[ONE]).await;
    assert_eq!(put(&gate, "k@12/7", &[&granted]).await.0, StatusCode::OK);
    // It is a bearer's token: the gate has checked it, and the resource need not see it.
    assert_eq!(*seen.lock().unwrap(), [("k@12/7".to_owned(), false)]);
    metric(&gate, "palisade_gate_written_total 1\n").await;
}

#[tokio::test]
async fn while_the_key_is_replaced_both_pass_and_then_the_old_one_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (_seen, upstream) = resource().await;
    let (old, new) = (sign(CLUSTER, ONE, "k@1/1"), sign(CLUSTER, TWO, "k@1/1"));
    for (accepts, wanted) in [
        (&[ONE][..], [StatusCode::OK, StatusCode::FORBIDDEN]),
        (&[ONE, TWO], [StatusCode::OK, StatusCode::OK]),
        (&[TWO], [StatusCode::FORBIDDEN, StatusCode::OK]),
    ] {
        let gate = start(dir.path(), upstream, accepts).await;
        assert_eq!([put(&gate, "k@1/1", &[&old]).await.0, put(&gate, "k@1/1", &[&new]).await.0], wanted);
        gate.end().await;
    }
}

#[tokio::test]
async fn where_no_signature_is_wanted_it_is_passed_on_unseen() {
    let dir = tempfile::tempdir().unwrap();
    let (seen, upstream) = resource().await;
    let gate = start(dir.path(), upstream, &[]).await;
    gate.take_over("k@1/1").await;
    let write = [(FENCE_HEADER, "k@1/1"), (SIGNATURE_HEADER, "whatever")];
    assert_eq!(gate.ask("PUT /r", &write, "k@1/1").await.0, StatusCode::OK);
    assert_eq!(*seen.lock().unwrap(), [("k@1/1".to_owned(), true)]);
}

#[tokio::test]
async fn a_key_file_that_is_missing_or_invalid_grants_nothing_and_the_other_files_still_count() {
    let dir = tempfile::tempdir().unwrap();
    let (_seen, upstream) = resource().await;
    let gate = start(dir.path(), upstream, &[ONE, TWO]).await;
    let status = async |pem| put(&gate, "k@1/1", &[&sign(CLUSTER, pem, "k@1/1")]).await.0.as_u16();
    for (name, content, health, statuses) in [
        ("0.pub", None, "ok\nwarning: a public key is no longer accepted", [403, 200]),
        ("1.pub", Some(ONE_PUBLIC), "cannot read the file", [200, 403]),
        ("1.pub", Some("junk"), "cannot accept writes", [403, 403]),
        ("0.pub", Some(TWO_PUBLIC), "not an Ed25519", [403, 200]),
    ] {
        let file = dir.path().join(name);
        content.map_or_else(|| std::fs::remove_file(&file), |text| std::fs::write(&file, text)).unwrap();
        until(async || [status(ONE).await, status(TWO).await] == statuses).await;
        let said = gate.get(gate.admin, "/healthz").await;
        assert!(said.contains(health), "{said}");
        assert!(Signatures::read(CLUSTER, ["0.pub", "1.pub"].map(|it| dir.path().join(it)).into()).is_err());
    }
    std::fs::write(dir.path().join("1.pub"), ONE_PUBLIC).unwrap();
    until(async || gate.get(gate.admin, "/healthz").await == "ok\n").await;
    assert_eq!([status(ONE).await, status(TWO).await], [200, 200]);
}

#[tokio::test]
async fn a_restored_cluster_learns_how_to_be_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let (_seen, upstream) = resource().await;
    let gate = start(dir.path(), upstream, &[ONE]).await;
    let (id, signature) = ("0000000000000005", sign(ClusterIdentity(5), ONE, "k@1/1"));
    let headers = [(FENCE_HEADER, "k@1/1"), (CLUSTER_HEADER, id), (SIGNATURE_HEADER, &signature)];
    let (status, body) = gate.ask("OPTIONS /", &headers, "").await;
    let message = body["message"].as_str().unwrap();
    assert_eq!(status, StatusCode::CONFLICT);
    assert!(message.contains(&format!("`adopt {id}`")) && message.contains("--cluster"), "{message}");
}
