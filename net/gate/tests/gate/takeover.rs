//! Only a takeover raises a floor, and it names its cluster.

use std::net::SocketAddr;
use std::time::Duration;

use axum::http::{StatusCode, Uri};
use palisade_fence::{ClusterIdentity, Fence, Ledger, RedbLedger};
use palisade_gate::{CLUSTER_HEADER, Config, FENCE_HEADER};
use tokio::net::TcpListener;

use crate::support::{CLUSTER, Gate, config};

const OTHER: &str = "0000000000000005";

/// A resource that accepts everything, but leaves the outcome of a write to `/unknown` open.
async fn resource() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let status = async |uri: Uri| if uri == "/unknown" { StatusCode::ACCEPTED } else { StatusCode::OK };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(status)).await });
    address
}

#[tokio::test]
async fn no_request_but_a_read_with_a_cluster_takes_over() {
    let dir = tempfile::tempdir().unwrap();
    let gate = Gate::start(config(dir.path(), resource().await)).await;
    assert_eq!(gate.take_over("k@1/1").await.0, 204);
    let named = [(FENCE_HEADER, "k@2/2"), (CLUSTER_HEADER, CLUSTER)];
    let reads = ["GET /r", "OPTIONS /r"].map(|line| (line, &named[..1]));
    let writes = ["PUT /r", "POST /r", "DELETE /r"].map(|line| [(line, &named[..1]), (line, &named[..])]);
    for (line, headers) in writes.into_iter().flatten().chain(reads) {
        let (status, body) = gate.ask(line, headers, "").await;
        assert_eq!((status.as_u16(), &body["error"]), (428, &"no_takeover".into()), "{line}");
        assert!(body["message"].as_str().unwrap().contains("--fence-at"), "{body}");
    }
    assert_eq!(gate.write("/r", "k@1/1", "").await.0, 200);
    for (line, status, fence) in
        [("GET /r", 200, "k@2/2"), ("HEAD /r", 200, "k@3/3"), ("OPTIONS /r", 204, "k@4/4")]
    {
        assert_eq!(gate.ask(line, &[(FENCE_HEADER, fence), named[1]], "").await.0, status);
        assert_eq!(gate.write("/r", fence, "").await.0, 200);
    }
}

#[tokio::test]
async fn another_cluster_changes_nothing_whatever_its_key_and_epoch() {
    let (dir, upstream) = (tempfile::tempdir().unwrap(), resource().await);
    for fence_reads in [false, true] {
        let routes = vec!["/r=k".parse().unwrap()];
        let gate = Gate::start(Config { fence_reads, routes, ..config(dir.path(), upstream) }).await;
        assert_eq!(gate.take_over("k@5/5").await.0, 204);
        for fence in ["k@1/1", "k@5/5", "k@9/9"] {
            for line in ["OPTIONS /elsewhere", "GET /r", "PUT /r"] {
                let (status, body) =
                    gate.ask(line, &[(FENCE_HEADER, fence), (CLUSTER_HEADER, OTHER)], "").await;
                assert_eq!(
                    (status.as_u16(), &body["error"]),
                    (409, &"other_cluster".into()),
                    "{line} {fence}"
                );
            }
        }
        for (id, status) in [(OTHER, 409), ("", 400), ("prod", 400)] {
            let headers = [(FENCE_HEADER, "new@1/1"), (CLUSTER_HEADER, id)];
            assert_eq!(gate.ask("OPTIONS /", &headers, "").await.0, status, "{id}");
        }
        assert_eq!(gate.write("/r", "k@5/5", "").await.0, 200);
        gate.end().await;
    }
}

#[tokio::test]
async fn a_takeover_that_was_held_back_does_not_count() {
    let (dir, upstream) = (tempfile::tempdir().unwrap(), resource().await);
    let gate = Gate::start(config(dir.path(), upstream)).await;
    assert_eq!(gate.put("/unknown", Some("k@1/1"), "").await.0, 202);
    assert_eq!(gate.read("/r", "k@2/2").await, 503);
    assert_eq!(gate.ask("GET /r", &[(FENCE_HEADER, "k@2/2")], "").await.0, 428);
    assert_eq!(gate.read("/r", "k@1/1").await, 412);
    gate.end().await;
    let gate = Gate::start(Config { upstream_max: Duration::ZERO, ..config(dir.path(), upstream) }).await;
    assert_eq!(gate.write("/r", "k@2/2", "").await.0, 428);
    assert_eq!(gate.put("/r", Some("k@2/2"), "").await.0, 200);
}

#[tokio::test]
async fn an_unknown_outcome_of_the_old_cluster_holds_back_the_adopted_cluster() {
    let (dir, upstream) = (tempfile::tempdir().unwrap(), resource().await);
    let gate = Gate::start(config(dir.path(), upstream)).await;
    assert_eq!(gate.put("/unknown", Some("k@9/9"), "").await.0, 202);
    gate.end().await;
    RedbLedger::open(&dir.path().join("ledger")).unwrap().adopt(ClusterIdentity(5)).unwrap();
    let gate = Gate::start(config(dir.path(), upstream)).await;
    let (_, body) = gate.ask("OPTIONS /", &[(FENCE_HEADER, "k@1/1"), (CLUSTER_HEADER, OTHER)], "").await;
    assert_eq!(body["error"], "held_back");
}

#[tokio::test]
async fn no_key_passes_for_another_key_in_a_header() {
    let dir = tempfile::tempdir().unwrap();
    let gate = Gate::start(config(dir.path(), resource().await)).await;
    assert_eq!(gate.take_over("k@1/1").await.0, 204);
    for key in [" k", "k ", "%6b", "%20k"] {
        let fence = format!("{key}@9/9").parse::<Fence>().unwrap().to_ascii();
        assert_eq!(gate.put("/r", Some(&fence), "").await.1["error"], "wrong_key", "{key:?}");
    }
    assert_eq!(gate.write("/r", "k@1/1", "").await.0, 200);
}
