//! The wrappers that run work under a lock.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{fmt, io, thread};

use palisade_client::{CallError, Cause, Client, Guard, LockedError, LostReason, OnceError};
use palisade_wire::{Push, Request};
use tokio::sync::oneshot;

use crate::kit::{HELD, Order, SESSION, Server, config};

fn client_with_grace(server: &Server, grace: Duration) -> Client {
    let mut config = config([&server.endpoint]);
    config.close_grace = grace;
    Client::connect(config).unwrap()
}

#[tokio::test]
async fn no_wrapper_polls_work_after_its_lease_although_the_driver_has_not_run() {
    let server = Server::start().await;
    // Blocking this thread then stops the driver too, as a pause of the process does.
    let mut config = config([&server.endpoint]);
    (config.uses_callers_runtime, config.ttl) = (true, Some(Duration::from_secs(2)));
    let [lock, set, job, lead, last] = [(); 5].map(|()| Client::connect(config.clone()).unwrap());
    let (begun, is_over) = (Cell::new(0), Cell::new(false));
    let work = async |guard: &Guard| {
        begun.set(begun.get() + 1);
        poll_fn(|_| {
            assert!(!is_over.get() || guard.is_valid(), "{guard:?} was polled after its lease");
            Poll::<Result<(), ()>>::Pending
        })
        .await
    };
    let mut all = pin!(async {
        tokio::join!(
            lock.advisory("k").locked(work),
            set.lock_all(["a", "b"]).locked(async |set| work(set.guard("b").unwrap()).await),
            job.once("job", "slot", async |run| work(run).await),
            lead.session().lead("election", "").run(async |term| work(term).await),
        )
    });
    poll_fn(|context| {
        assert!(all.as_mut().poll(context).is_pending());
        if begun.get() < 4 { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
    let guard = last.advisory("k").acquire().await.unwrap();
    while guard.is_valid() {
        thread::park_timeout(guard.remaining());
    }
    is_over.set(true);
    let context = &mut Context::from_waker(Waker::noop());
    assert!(all.poll(context).is_pending());
    assert_eq!(pin!(guard.lost()).poll(context), Poll::Ready(LostReason::DeadlinePassed));
}

#[tokio::test]
async fn a_close_renews_while_it_waits_and_all_calls_get_its_outcome() {
    let mut server = Server::start().await;
    let client = client_with_grace(&server, Duration::MAX);
    let session = client.session().ttl(Duration::from_secs(2)).open().await.unwrap();
    let ((begin, begun), (end, ended)) = (oneshot::channel(), mpsc::channel());
    let work = tokio::spawn(session.advisory("k").locked_blocking(move |_| {
        begin.send(()).unwrap();
        ended.recv()
    }));
    begun.await.unwrap();
    let closes = [(); 2].map(|()| tokio::spawn(session.clone().close()));
    let is_telling = |r: &Request| !matches!(r, Request::OpenSession { .. } | Request::Acquire { .. });
    assert!(matches!(server.sees(is_telling).await, Request::Renew { .. }));
    end.send(7).unwrap();
    assert_eq!(work.await.unwrap(), Ok(7));
    for close in closes {
        assert_eq!(close.await.unwrap(), Ok(()));
    }
}

#[tokio::test]
async fn work_that_returns_during_a_shutdown_fails_although_it_has_not_looked_at_the_signal() {
    for is_job in [false, true] {
        let mut server = Server::start().await;
        let session = server.client().session().open().await.unwrap();
        let ((begin, begun), (end, ended)) = (oneshot::channel(), mpsc::channel());
        let work = move || {
            begin.send(()).unwrap();
            ended.recv()
        };
        let run = async {
            if is_job {
                let ran = session.job("job", "slot").run_blocking(|_| work()).await;
                assert_eq!(ran, Err(OnceError::Lost(LostReason::ShuttingDown)));
                let result =
                    server.sees(|r| matches!(r, Request::FinishRun { .. } | Request::StopRun { .. })).await;
                assert!(matches!(result, Request::StopRun { status: 1, .. }), "{result:?}");
            } else {
                let ran = session.advisory("k").locked_blocking(|_| work()).await;
                assert_eq!(ran, Err(LockedError::Lost(LostReason::ShuttingDown)));
            }
        };
        let stop = async {
            begun.await.unwrap();
            session.shut_down(Duration::MAX).await.unwrap();
        };
        let finish = async {
            session.lost().await;
            end.send(()).unwrap();
        };
        tokio::join!(run, stop, finish);
    }
}

#[tokio::test]
async fn a_close_that_is_dropped_still_gives_the_signal_and_waits_for_a_guard() {
    let mut server = Server::start().await;
    let client = client_with_grace(&server, Duration::ZERO);
    let guard = client.advisory("k").acquire().await.unwrap();
    assert!(pin!(client.close()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    assert_eq!(guard.lost().await, LostReason::Closed);
    assert_eq!(guard.release().await, Err(CallError::SessionLost(LostReason::Closed)));
    let first = server.sees(|r| matches!(r, Request::Release { .. } | Request::CloseSession { .. })).await;
    assert!(matches!(first, Request::Release { .. }));
    server.sees(|r| matches!(r, Request::CloseSession { .. })).await;
}

#[tokio::test]
async fn a_wait_in_the_default_session_continues_in_a_new_session_after_an_expiry() {
    let mut server = Server::start().await;
    let _waiting = tokio::spawn(server.client().advisory(HELD).acquire());
    server.sees(|r| matches!(r, Request::Acquire { .. })).await;
    server
        .order(Order::Push(Push::SessionEnded { session: SESSION, cause: Cause::Expired { silent_ms: 7 } }));
    server.sees(|r| matches!(r, Request::OpenSession { .. })).await;
    server.sees(|r| matches!(r, Request::Acquire { .. })).await;
}

#[test]
fn an_error_of_the_work_keeps_its_cause() {
    #[derive(Debug, thiserror::Error)]
    #[error("cannot load")]
    struct Load(#[source] io::Error);
    let boxed = LockedError::Failed(Load(io::Error::other("no such file"))).boxed();
    assert_eq!(boxed.source().unwrap().to_string(), "no such file");

    // Reports such as anyhow's show their causes in the alternate form.
    let report = fmt::from_fn(|f| {
        f.write_str(if f.alternate() { "cannot load: no such file" } else { "cannot load" })
    });
    assert_eq!(LockedError::Failed(report).to_string(), "cannot load: no such file");
}
