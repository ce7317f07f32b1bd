//! What a service needs from the client: a session that is replaced, many callers of one key, and spawned candidates.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_client::{AcquireError, CallError, Client, LeadError, LimitKind, LostReason, OnceError};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use super::features::with_session;

#[test]
fn the_default_session_is_shared_replaced_after_a_loss_and_not_after_a_close() {
    with_session(async |client, explicit| {
        let (a, b) =
            tokio::try_join!(client.advisory("a").acquire(), client.advisory("b").acquire()).unwrap();
        assert_eq!(a.session(), b.session());
        let busy = explicit.advisory("a").no_wait().acquire().await.unwrap_err().to_string();
        assert!(busy.contains(&format!(":{},", std::process::id())), "{busy}");
        client.operator("test").unwrap().evict(a.session(), "drill").await.unwrap();
        a.lost().await;
        let again = client.advisory("a").acquire().await.unwrap();
        assert_ne!(again.session(), a.session());

        // The lost guard does not delay the close.
        drop(again);
        client.close().await.unwrap();
        assert!(!explicit.is_valid() && !client.is_locked("a").await.unwrap());
        let closed = CallError::SessionLost(LostReason::Closed);
        assert_eq!(client.session().open().await.unwrap_err(), closed);
        assert_eq!(client.advisory("a").acquire().await.unwrap_err(), closed.into());
    });
}

#[test]
fn callers_that_queue_in_the_client_keep_their_order_hear_of_the_holder_and_time_out() {
    with_session(async |client, session| {
        let held = client.advisory("k").acquire().await.unwrap();
        let (order, mut callers) = (Arc::new(Mutex::new(Vec::new())), JoinSet::new());
        for caller in 0..20 {
            let (order, (tell, mut queued)) = (order.clone(), mpsc::unbounded_channel());
            let request =
                session.advisory("k").on_queued(move |it| _ = tell.send((it.place, it.holder.session)));
            let request = if caller % 2 == 1 { request.shared() } else { request };
            callers.spawn(
                request.locked(async move |_| order.lock().map(|mut it| it.push(caller)).map_err(drop)),
            );
            assert_eq!(queued.recv().await, Some((caller, held.session())));
        }
        assert_eq!(client.describe("k").await.unwrap().value.waiting, 2);
        let hasty = session.advisory("k").wait(Duration::from_millis(5)).acquire().await;
        assert!(matches!(hasty, Err(AcquireError::TimedOut { .. })), "{hasty:?}");
        drop(held);
        callers.join_all().await;
        assert_eq!(*order.lock().unwrap(), Vec::from_iter(0..20));
    });
}

#[test]
fn a_close_ends_every_wait_of_each_kind_of_crowd() {
    with_session(async |client, session| {
        let rival = client.default_session().await.unwrap();
        let _held = tokio::try_join!(
            rival.advisory("lock").acquire(),
            rival.advisory("pool").of(1).acquire(),
            rival.campaign("election", "").lead(),
            rival.job("job", "slot").begin(),
        );
        let (mut callers, (tell, mut queued)) = (JoinSet::new(), mpsc::unbounded_channel());
        for caller in 0..4_400 {
            let (session, mut tell) = (session.clone(), Some(tell.clone()));
            let tell = move |_| _ = tell.take().map(|tell| tell.send(()));
            callers.spawn(async move {
                match caller % 4 {
                    0 => session.advisory("lock").shared().on_queued(tell).acquire().await.err(),
                    1 => session.advisory("pool").of(1).on_queued(tell).acquire().await.err(),
                    2 => session.campaign("election", "").on_queued(tell).lead().await.err(),
                    _ => session.job("job", "slot").on_queued(tell).begin().await.err(),
                }
            });
        }
        drop(tell);
        while queued.recv().await.is_some() {}
        drop(session.advisory("free").acquire().await.unwrap());
        session.close().await.unwrap();
        for error in callers.join_all().await {
            assert_eq!(error, Some(CallError::SessionLost(LostReason::Closed).into()));
        }
    });
}

#[test]
fn a_session_has_room_for_ten_thousand_claims_and_refuses_more() {
    with_session(async |client, session| {
        let writer = client.advisory("0").acquire().await.unwrap();
        let reader = |key: u32| session.advisory(key.to_string()).shared();
        // Half of the readers have a key of their own, and the others wait for the writer.
        let readers = JoinSet::from_iter((0..10_000).map(|n| reader(n * (n % 2)).acquire()));
        while client.describe("0").await.unwrap().value.waiting < 5_000 {}
        drop(writer);
        let held = Result::<Vec<_>, _>::from_iter(readers.join_all().await).unwrap();
        for request in [reader(0).no_wait(), reader(0), reader(2)] {
            let refused = request.acquire().await.unwrap_err();
            assert_eq!(refused.limit_kind(), Some(LimitKind::KeysPerSession), "{refused}");
        }
        drop(held);
        session.close().await.unwrap();
    });
}

#[test]
fn a_shutdown_uses_no_attempt_of_a_job_but_a_panic_does() {
    with_session(async |client, session| {
        let stopped = session.once("job", "slot", async |_| session.shut_down(Duration::MAX).await).await;
        assert_eq!(stopped, Err(OnceError::Lost(LostReason::ShuttingDown)));
        for _ in 0..2 {
            let job = client.job("job", "slot").run::<(), ()>(async |_| panic!("on purpose"));
            assert!(tokio::spawn(job).await.unwrap_err().is_panic());
        }
        let third = client.once("job", "slot", async |_| Ok::<_, ()>(())).await;
        assert!(matches!(third, Err(OnceError::GivenUp(_))), "{third:?}");
    });
}

#[test]
fn a_longest_hold_does_not_free_a_lock_with_quarantine_under_its_work() {
    with_session(async |client, session| {
        let guard =
            session.advisory("k").quarantine().max_hold(Duration::from_millis(1)).acquire().await.unwrap();
        assert_eq!(guard.lost().await, LostReason::MaxHold);
        let rival = client.advisory("k").wait(Duration::from_millis(20)).acquire().await;
        assert!(matches!(rival, Err(AcquireError::TimedOut { .. })), "{rival:?}");
        assert!(guard.release().await.unwrap_err().to_string().starts_with("the lock is lost"));
        drop(client.advisory("k").acquire().await.unwrap());
    });
}

#[derive(Debug)]
struct Service {
    client: Client,
    leads: Notify,
}

impl Service {
    async fn work(&self) -> Result<(), ()> {
        self.leads.notify_one();
        std::future::pending().await
    }

    async fn lead(&self) -> Result<(), LeadError<()>> {
        self.client.session().lead("election", "").run_cloned(async |_| self.work().await).await
    }
}

#[test]
fn candidates_that_borrow_can_be_spawned_and_end_with_their_client() {
    with_session(async |client, _| {
        let service = Arc::new(Service { client, leads: Notify::new() });
        let candidates =
            JoinSet::from_iter([service.clone(), service.clone()].map(|it| async move { it.lead().await }));
        service.leads.notified().await;
        service.client.close().await.unwrap();
        assert_eq!(candidates.join_all().await, [Ok(()), Ok(())]);
    });
}
