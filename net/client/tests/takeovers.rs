//! `fence_at` with a function: when it is called, and what becomes of the grant.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::error::Error;
use std::future::pending;
use std::io;
use std::sync::mpsc;

use palisade_client::{AcquireError, CallError, FenceAt, Holder, LostReason, TakeOverCause};
use palisade_wire::Request;

use crate::kit::{CLUSTER, Server};

/// A resource, and the keys that have taken over there.
fn resource() -> (FenceAt, mpsc::Receiver<String>) {
    let (tell, keys) = mpsc::channel();
    let at = FenceAt::blocking(move |fence, cluster| {
        assert_eq!((fence.cluster(), cluster), (Some(CLUSTER), CLUSTER));
        tell.send(fence.key().to_string())
    });
    (at, keys)
}

#[tokio::test]
async fn each_fenced_grant_takes_over_once_at_each_resource() {
    let server = Server::start().await;
    let (session, (at, keys)) = (server.client().session().open().await.unwrap(), resource());
    let mut holder = Holder::new();
    let set = session.set().fenced("b", "2").advisory("c").fenced("a", "1").fence_at(&at);
    let _set = set.acquire_reentrant(&mut holder).await.unwrap();
    let _leader = session.campaign("election", "").fence_at(&at).lead().await.unwrap();
    let _run = session.job("job", "slot").fence_at(&at).begin().await.unwrap();
    let (other, other_keys) = resource();
    session.fenced("a", "1").fence_at(&at).fence_at(other).acquire_reentrant(&mut holder).await.unwrap();
    assert_eq!(Vec::from_iter(keys.try_iter()), ["a", "b", "election", "job"]);
    assert_eq!(Vec::from_iter(other_keys.try_iter()), ["a"]);
    assert!(session.lock_all(["d"]).fence_at(&at).acquire().await.unwrap_err().is_final());
}

#[tokio::test]
async fn a_failed_takeover_releases_the_lock_and_keeps_its_source() {
    let mut server = Server::start().await;
    let at = FenceAt::function(async |_, _| Err(io::Error::other("down")));
    let client = server.client();
    let failed = tokio::spawn(client.fenced("k", "r").fence_at(at).acquire()).await.unwrap();
    let Err(AcquireError::Call(CallError::TakeOver(error))) = failed else { panic!("{failed:?}") };
    assert_eq!(error.cause(), TakeOverCause::Unavailable);
    assert!(error.source().unwrap().is::<io::Error>());
    server.sees(|request| matches!(request, Request::Release { .. })).await;
}

#[tokio::test]
async fn a_takeover_that_hangs_ends_with_its_caller_or_its_lock() {
    let mut server = Server::start().await;
    let (client, (tell, mut began)) = (server.client(), tokio::sync::mpsc::unbounded_channel());
    let at = FenceAt::function(move |_, _| {
        tell.send(()).unwrap();
        pending::<io::Result<()>>()
    });
    tokio::select! {
        turn = client.job("job", "slot").fence_at(&at).begin() => panic!("{turn:?}"),
        _ = began.recv() => {}
    }
    server.sees(|request| matches!(request, Request::StopRun { .. })).await;
    let request = client.fenced("k", "r").fence_at(&at).max_hold(std::time::Duration::from_millis(1));
    assert_eq!(request.acquire().await.unwrap_err(), CallError::SessionLost(LostReason::MaxHold).into());
}
