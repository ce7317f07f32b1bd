//! Work that the client stops.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::future::pending;
use std::time::Duration;

use palisade_client::{CallError, LockedError, LostReason, Turn};
use tokio::sync::{Notify, oneshot};

use super::features::with_session;

#[test]
fn whatever_drops_the_work_its_locks_with_quarantine_stay_held_and_the_others_are_freed() {
    with_session(async |client, _| {
        for cause in ["close", "shutdown", "cancel", "loss"] {
            let (session, begun) = (client.session().open().await.unwrap(), Notify::new());
            let key = |name: &str| format!("{cause}/{name}");
            session.put(&key("member"), "").await.unwrap();
            let work = async || {
                let _plain = session.advisory(key("plain")).acquire().await.unwrap();
                let _guard = session.advisory(key("guard")).quarantine().acquire().await.unwrap();
                let inner = session.advisory(key("closure")).quarantine().locked(async |_| {
                    begun.notify_one();
                    pending::<Result<(), ()>>().await
                });
                inner.await
            };
            let candidate = client.session().lead(key("outer"), "");
            let canceller = candidate.canceller();
            let outer = async {
                match cause {
                    "cancel" => drop(candidate.run(async |_| work().await).await),
                    _ => drop(session.advisory(key("outer")).locked(async |_| work().await).await),
                }
            };
            let stop = async {
                begun.notified().await;
                match cause {
                    "close" => session.clone().close().await.unwrap(),
                    "shutdown" => session.shut_down(Duration::MAX).await.unwrap(),
                    "cancel" => canceller.cancel(),
                    _ => take_away(&client, &key("outer")).await,
                }
            };
            tokio::join!(outer, stop);
            session.close().await.unwrap();
            for (name, is_held) in [("outer", false), ("plain", false), ("guard", true), ("closure", true)] {
                assert_eq!(client.is_locked(&key(name)).await.unwrap(), is_held, "{}", key(name));
            }
            assert!(client.get(&key("member")).await.unwrap().value.is_none());
        }
    });
}

async fn take_away(client: &palisade_client::Client, key: &str) {
    let epoch = client.describe(key).await.unwrap().value.holders[0].epoch;
    client.operator("test").unwrap().force_release(key, epoch, "drill").await.unwrap();
}

#[test]
fn the_loss_of_any_key_wakes_the_work_under_a_set() {
    with_session(async |client, session| {
        for key in ["a", "b", "c"] {
            let (begin, begun) = oneshot::channel();
            // In a task of its own, nothing else polls the work.
            let work = tokio::spawn(session.lock_all(["a", "b", "c"]).locked(async |_| {
                begin.send(())?;
                pending::<Result<(), ()>>().await
            }));
            begun.await.unwrap();
            take_away(&client, key).await;
            assert!(matches!(work.await.unwrap(), Err(LockedError::Lost(_))));
        }
    });
}

#[test]
fn a_default_session_that_was_shut_down_is_not_replaced() {
    with_session(async |client, _| {
        client.default_session().await.unwrap().shut_down(Duration::MAX).await.unwrap();
        let refused = client.advisory("k").acquire().await.unwrap_err();
        assert_eq!(refused, CallError::SessionLost(LostReason::ShuttingDown).into());
    });
}

#[test]
fn work_that_is_aborted_after_the_signal_of_a_close_keeps_its_quarantine() {
    with_session(async |client, session| {
        let begun = Notify::new();
        let work = session.advisory("k").quarantine().locked(async |_| {
            begun.notify_one();
            pending::<Result<(), ()>>().await
        });
        let (mut work, mut close) = (Box::pin(work), Box::pin(session.clone().close()));
        tokio::select! { _ = &mut work => unreachable!(), () = begun.notified() => {} }
        tokio::select! { biased; _ = &mut close => unreachable!(), _ = session.lost() => {} }
        drop(work);
        close.await.unwrap();
        assert!(client.is_locked("k").await.unwrap());
    });
}

#[test]
fn a_run_without_a_closure_is_no_success_after_the_signal() {
    with_session(async |client, session| {
        let Ok(Turn::Run(run)) = session.job("job", "slot").begin().await else { panic!("it is new") };
        let work = async {
            session.lost().await;
            run.finish(0).await.unwrap_err();
        };
        tokio::join!(work, session.shut_down(Duration::MAX)).1.unwrap();
        assert!(matches!(client.job("job", "slot").tries(1).begin().await, Ok(Turn::Run(_))));
    });
}

#[test]
fn work_can_save_its_progress_after_the_signal_but_is_no_success() {
    with_session(async |client, session| {
        let guard = session.advisory("k").acquire().await.unwrap();
        let work = async {
            let reason = guard.lost().await;
            session.put("member", "leaving").await.unwrap();
            assert_eq!(guard.release_with_note("halfway").await, Err(CallError::SessionLost(reason)));
        };
        tokio::join!(work, session.shut_down(Duration::MAX)).1.unwrap();
        let next = client.advisory("k").acquire().await.unwrap();
        assert_eq!(&*next.note().unwrap().value, b"halfway");
    });
}
