//! What the Rust client builds on plain locks, async and blocking: `lock_all`, `max_hold`, re-entrance, `locked`, `lead`
//! and the test cluster, on which they all run.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::future::pending;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use palisade_client::testing::TestCluster;
use palisade_client::{
    AcquireError, CallError, Client, Fence, Holder, LeadError, LockedError, LostReason, Once, OnceError,
    Outcome, Refusal, Session, SetError, blocking,
};
use tokio::sync::mpsc::unbounded_channel;

use crate::support::asking::{eventually, run};
use crate::support::numbers::is_next;
use crate::support::{Cluster, PATIENCE, one_cluster, our_program, until};

const SHORT: Duration = Duration::from_millis(50);
const FORCED: LostReason = LostReason::Finished(Outcome::Forced);

pub(super) fn with_session(test: impl AsyncFnOnce(Client, Session)) {
    let _one = one_cluster();
    let cluster = TestCluster::start_program(our_program()).unwrap();
    let mut config = cluster.config();
    config.close_grace = Duration::ZERO;
    run(async {
        let client = Client::connect(config).unwrap();
        let session = client.session().open().await.unwrap();
        tokio::time::timeout(PATIENCE, test(client, session)).await.expect("the test ends");
    });
}

fn with_blocking_session(test: impl FnOnce(blocking::Client, blocking::Session)) {
    let _one = one_cluster();
    let cluster = TestCluster::start_program(our_program()).unwrap();
    let client = blocking::Client::connect(cluster.config()).unwrap();
    let session = client.session().open().unwrap();
    test(client, session);
}

async fn force(client: &Client, fence: &Fence) {
    client.operator("test").unwrap().force_release(fence.key(), fence.epoch(), "drill").await.unwrap();
}

/// Waits until the key has so many holders and waiters.
pub(super) async fn until_key_is(client: &Client, key: &str, wanted: (u32, u32)) {
    loop {
        let seen = client.describe(key).await.unwrap().value;
        if (seen.holding, seen.waiting) == wanted {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn is_bad_request(error: &AcquireError, text: &str) -> bool {
    matches!(error, AcquireError::Call(CallError::Refused(Refusal::BadRequest { reason }))
        if reason.to_string().contains(text))
}

#[test]
fn a_test_cluster_serves_both_ports_until_it_is_dropped() {
    let _one = one_cluster();
    let cluster = TestCluster::start_program(our_program()).unwrap();
    let ports = [cluster.endpoints(), cluster.url().strip_prefix("http://").unwrap()].map(str::to_owned);
    let links = ports.each_ref().map(|port| TcpStream::connect(port).unwrap());
    assert!(!cluster.config().reads_environment);
    drop(cluster);
    for link in links {
        link.set_read_timeout(Some(PATIENCE)).unwrap();
        let end = std::io::copy(&mut &link, &mut std::io::sink()).map_err(|error| error.kind());
        assert!(matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset)), "{end:?}");
    }
}

#[test]
fn a_test_cluster_that_cannot_start_says_why() {
    let missing = TestCluster::start_program("/nonexistent/palisade").unwrap_err();
    assert!(
        missing.kind() == ErrorKind::NotFound && missing.to_string().contains("PALISADE_BIN"),
        "{missing}"
    );
    for (program, why) in
        [("false", "the node exited before it was ready"), ("echo", "unexpected output \"dev --temporary\"")]
    {
        let error = TestCluster::start_program(program).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn lock_all_takes_each_key_once_in_byte_order_and_refuses_bad_lists() {
    with_blocking_session(|client, session| {
        // UTF-16 would put the last two in the other order.
        let all = session.lock_all(["\u{1f512}", "b", "\u{ff5e}", "a", "b"]).acquire().unwrap();
        assert_eq!(
            Vec::from_iter(all.fences().map(|f| f.key().as_str())),
            ["a", "b", "\u{ff5e}", "\u{1f512}"]
        );
        assert_eq!(all.guard("b").map(|guard| guard.fence()), all.fence("b"));
        all.release().unwrap();
        assert!(!client.is_locked("a").unwrap());

        let keys = |count: usize| (0..count).chain(0..count).map(|n| format!("k{n}"));
        assert_eq!(session.lock_all(keys(64)).acquire().unwrap().fences().count(), 64);
        assert_eq!(session.lock_all(keys(65)).acquire().unwrap_err(), SetError::TooMany { keys: 65 });
        let twice = session.lock_all_fenced([("f", "one"), ("f", "two")]).acquire();
        assert_eq!(twice.unwrap_err(), SetError::Duplicate { key: "f".to_owned() });
    });
}

#[test]
fn lock_all_begins_again_when_an_earlier_key_is_lost_and_leaves_nothing_when_it_is_dropped() {
    with_session(async |client, session| {
        let last = session.fenced("c", "c").acquire().await.unwrap();
        let ask = || tokio::spawn(session.lock_all_fenced([("c", "c"), ("b", "b"), ("a", "a")]).acquire());
        let dropped = ask();
        until_key_is(&client, "c", (1, 1)).await;
        dropped.abort();
        for (key, state) in [("a", (0, 0)), ("b", (0, 0)), ("c", (1, 0))] {
            until_key_is(&client, key, state).await;
        }

        let asking = ask();
        until_key_is(&client, "c", (1, 1)).await;
        let epoch = async |key| client.describe(key).await.unwrap().value.epoch;
        let before = [epoch("a").await, epoch("b").await, epoch("c").await];
        client.operator("test").unwrap().force_release("a", before[0], "drill").await.unwrap();
        eventually("b is granted again", || async { (epoch("b").await > before[1]).then_some(()) }).await;
        drop(last);
        let all = asking.await.unwrap().unwrap();
        let are_next = all.fences().zip(before).map(|(fence, before)| is_next(before.0, fence.epoch().0));
        assert_eq!(Vec::from_iter(are_next), [true; 3]);
        assert!(all.is_valid());
    });
}

#[test]
fn a_lock_is_lost_and_then_released_after_its_longest_hold_and_its_session_lives_on() {
    with_session(async |client, session| {
        let other = session.advisory("other").max_hold(Duration::MAX).acquire().await.unwrap();
        let hung = session.fenced("k", "r").wait(PATIENCE).max_hold(SHORT).acquire().await.unwrap();
        assert!(hung.remaining() <= SHORT && hung.grace() <= SHORT);
        let next = client.session().open().await.unwrap().fenced("k", "r").acquire().await.unwrap();
        assert!(!hung.is_valid());
        assert_eq!(hung.lost().await, LostReason::MaxHold);
        assert_eq!(hung.release().await, Err(CallError::SessionLost(LostReason::MaxHold)));
        assert!(next.is_valid() && other.is_valid() && session.is_valid());
        let rows = client.history("k", 0..=u64::MAX, 2).await.unwrap().value.tenures;
        assert!(!rows[0].details.is_overheld && rows[1].details.is_overheld);
        other.release().await.unwrap();

        let all = session.lock_all(["a", "b"]).max_hold(SHORT).acquire().await.unwrap();
        assert_eq!(all.lost().await.1, LostReason::MaxHold);
        session.lock_all(["a", "b"]).acquire().await.unwrap().release().await.unwrap();
        let leadership = session.campaign("e", "v").max_hold(SHORT).lead().await.unwrap();
        assert_eq!(leadership.lost().await, LostReason::MaxHold);

        let zero = session.advisory("z").max_hold(Duration::ZERO).acquire().await.unwrap_err();
        assert!(is_bad_request(&zero, "max_hold is zero"), "{zero}");
    });
}

#[test]
fn a_holder_that_blocks_the_client_sees_the_end_of_its_longest_hold_by_the_clock() {
    with_session(async |_, session| {
        let guard = session.advisory("k").max_hold(SHORT).acquire().await.unwrap();
        // The client's task shares this thread, so it cannot run meanwhile.
        until("the hold is over", || (!guard.is_valid()).then_some(()));
        let epoch = guard.fence().epoch();
        assert_eq!(guard.release().await, Err(CallError::SessionLost(LostReason::MaxHold)));
        assert!(is_next(epoch.0, session.advisory("k").acquire().await.unwrap().fence().epoch().0));
    });
}

#[test]
fn a_holder_gets_its_grant_again_and_keeps_the_key_until_its_last_hold_ends() {
    with_session(async |client, session| {
        let (mut holder, mut stranger, ask) = (Holder::new(), Holder::new(), || session.fenced("k", "r"));
        let outer = ask().acquire_reentrant(&mut holder).await.unwrap();
        let inner = ask().shared().acquire_reentrant(&mut holder).await.unwrap();
        assert_eq!(inner.fence(), outer.fence());
        drop(inner);
        let busy = ask().no_wait().acquire_reentrant(&mut stranger).await;
        assert!(matches!(busy, Err(AcquireError::Held { .. })), "{busy:?}");
        assert!(holder.holds("k") && !stranger.holds("k") && client.is_locked("k").await.unwrap());
        Arc::into_inner(outer).unwrap().release().await.unwrap();
        assert!(!holder.holds("k") && !client.is_locked("k").await.unwrap());

        let lost = ask().acquire_reentrant(&mut holder).await.unwrap();
        force(&client, lost.fence()).await;
        assert_eq!(lost.lost().await, FORCED);
        assert!(!holder.holds("k"));
        let again = ask().acquire_reentrant(&mut holder).await;
        assert_eq!(again.unwrap_err(), CallError::SessionLost(FORCED).into());
    });
}

#[test]
fn a_holder_is_refused_what_its_grant_does_not_cover() {
    with_blocking_session(|client, session| {
        let (mut holder, second) = (blocking::Holder::new(), client.session().open().unwrap());
        let reader = session.advisory("k").shared().acquire_reentrant(&mut holder).unwrap();
        for (refused, why) in [
            (session.advisory("k").acquire_reentrant(&mut holder), "cannot be upgraded"),
            (session.fenced("k", "r").shared().acquire_reentrant(&mut holder), "another kind"),
            (second.advisory("k").shared().acquire_reentrant(&mut holder), "another session"),
        ] {
            assert!(is_bad_request(&refused.unwrap_err(), why), "{why}");
        }
        let again = session.advisory("k").shared().acquire_reentrant(&mut holder).unwrap();
        assert!(Arc::ptr_eq(&reader, &again) && holder.holds("k"));
    });
}

#[test]
fn locked_work_runs_under_its_lock_is_skipped_when_busy_and_is_dropped_with_a_loss() {
    with_session(async |client, session| {
        let nested = session.clone();
        let outer = tokio::spawn(session.fenced("k", "r").locked(async move |guard| {
            let skipped = nested.fenced("k", "r").try_locked(async |_| Err::<(), _>("it ran")).await;
            skipped.map(|skipped| (guard.fence().epoch().0, skipped))
        }));
        let ran = outer.await.unwrap();
        assert_eq!(ran, Ok((client.describe("k").await.unwrap().value.epoch.0, None)));
        let failed = session.fenced("k", "r").try_locked(async |_| Err::<(), _>("broken")).await;
        assert_eq!(failed, Err(LockedError::Failed("broken")));
        assert!(!client.is_locked("k").await.unwrap());
        let hung = session.advisory("h").max_hold(SHORT).locked(async |_| pending::<Result<(), ()>>().await);
        assert_eq!(hung.await, Err(LockedError::Lost(LostReason::MaxHold)));
    });
}

#[test]
fn blocking_work_that_outlasts_its_lock_is_reported_as_lost() {
    with_blocking_session(|client, session| {
        let nested =
            session.advisory("k").locked(|_| session.advisory("k").try_locked(|_| Err::<(), _>("it ran")));
        assert_eq!(nested, Ok(None));
        assert!(!client.is_locked("k").unwrap());
        let late =
            session.advisory("k").max_hold(SHORT).try_locked(|guard| guard.lost_within(PATIENCE).ok_or(()));
        assert_eq!(late, Err(LockedError::Lost(LostReason::MaxHold)));
    });
}

#[test]
fn a_candidate_leads_again_after_resigning_and_after_losing_its_leadership_or_its_session() {
    with_session(async |client, session| {
        let first = session.campaign("e", "first").lead().await.unwrap();
        let (elected, mut elections) = unbounded_channel();
        let (lost, mut losses) = unbounded_channel();
        let (seen, mut leaders) = unbounded_channel();
        let candidate = client.session().lead("e", "me").on_lost(move |reason| lost.send(reason).unwrap());
        let candidate =
            candidate.on_leader(move |leader| seen.send(leader.map(|it| it.value.to_vec())).unwrap());
        let canceller = candidate.canceller();
        let is_first = AtomicBool::new(true);
        let running = tokio::spawn(candidate.run(async move |leadership| {
            elected.send((leadership.fence().clone(), leadership.session())).unwrap();
            if is_first.swap(false, Ordering::Relaxed) { Ok(()) } else { pending::<Result<(), ()>>().await }
        }));
        assert_eq!(leaders.recv().await.unwrap().unwrap(), b"first");
        until_key_is(&client, "e", (1, 1)).await;
        first.resign().await.unwrap();
        // Nobody leads while the turn is only an offer.
        let next = match leaders.recv().await.unwrap() {
            None => leaders.recv().await.unwrap(),
            leader => leader,
        };
        assert_eq!(next.unwrap(), b"me");

        let (_, before) = elections.recv().await.unwrap();
        force(&client, &elections.recv().await.unwrap().0).await;
        assert_eq!(losses.recv().await, Some(FORCED));
        assert_eq!(elections.recv().await.unwrap().1, before);
        client.operator("test").unwrap().evict(before, "drill").await.unwrap();
        assert!(matches!(losses.recv().await, Some(LostReason::Ended(_))));
        assert_ne!(elections.recv().await.unwrap().1, before);

        canceller.cancel();
        assert_eq!((running.await.unwrap(), losses.recv().await), (Ok(()), None));
        assert!(!client.is_locked("e").await.unwrap());
        assert_eq!(client.sessions(None, 10).await.unwrap().rows.len(), 1, "only that of the test");
    });
}

#[test]
fn a_candidate_ends_at_a_permanent_error_or_an_error_of_its_work_and_resigns_when_it_is_dropped() {
    with_session(async |client, session| {
        let _lock = session.advisory("lock").acquire().await.unwrap();
        let fail = |election| client.session().lead(election, "v").run(async |_| Err("broken"));
        let mismatch = fail("lock").await;
        assert!(matches!(
            mismatch,
            Err(LeadError::Campaign(CallError::Refused(Refusal::ClassMismatch { .. })))
        ));
        assert!(matches!(fail("").await, Err(LeadError::Campaign(CallError::Name { .. }))));
        assert_eq!(fail("e").await, Err(LeadError::Failed("broken")));
        assert!(!client.is_locked("e").await.unwrap());

        tokio::select! {
            end = client.session().lead("e", "v").run(async |_| pending::<Result<(), ()>>().await) => panic!("{end:?}"),
            () = until_key_is(&client, "e", (1, 0)) => {}
        }
        until_key_is(&client, "e", (0, 0)).await;
    });
}

#[test]
fn a_blocking_candidate_waits_out_an_outage_and_tells_its_work_of_a_cancellation() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let mut config = palisade_client::ClientConfig::new(cluster.endpoints());
    (config.call_timeout, config.backoff_max) = (SHORT * 4, SHORT);
    let client = blocking::Client::connect(config).unwrap();
    let ((elected, elections), (ended, ends), (lost, losses)) =
        (mpsc::channel(), mpsc::channel(), mpsc::channel());
    let candidate = client.session().ttl(Duration::from_secs(2)).lead("e", "v");
    let candidate = candidate.on_lost(move |reason| lost.send(reason).unwrap());
    let canceller = candidate.canceller();
    let running = thread::spawn(move || {
        candidate.run(|leadership| {
            elected.send(leadership.fence().epoch()).unwrap();
            ended.send(leadership.lost_within(PATIENCE))
        })
    });
    elections.recv_timeout(PATIENCE).unwrap();
    cluster.kill_all();
    assert_eq!(losses.recv_timeout(PATIENCE), Ok(LostReason::DeadlinePassed));
    assert!(matches!(client.is_locked("e"), Err(CallError::Unavailable { .. })));
    let _before_the_outage = elections.try_iter().count();
    cluster.start_all();
    elections.recv_timeout(PATIENCE).unwrap();
    canceller.cancel();
    assert_eq!(running.join().unwrap(), Ok(()));
    assert_eq!(ends.iter().last(), Some(Some(LostReason::ShuttingDown)));
    assert!(losses.iter().all(|reason| reason != LostReason::ShuttingDown));
}

#[test]
fn a_job_that_blocks_the_client_beyond_its_longest_hold_is_not_a_success() {
    with_session(async |_, session| {
        let late = session.job("j", "s").max_hold(SHORT).run(async |run| {
            until("the hold is over", || (!run.is_valid()).then_some(()));
            Ok::<(), ()>(())
        });
        assert_eq!(late.await, Err(OnceError::Lost(LostReason::MaxHold)));
        let timely = session.job("j", "s").max_hold(PATIENCE).run(async |_| Ok::<(), ()>(()));
        assert_eq!(timely.await, Ok(Once::Ran(())));
    });
}

#[test]
fn a_free_key_is_granted_although_the_timeout_ends_before_the_request_is_sent() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(4);
    let client = blocking::Client::connect(palisade_client::ClientConfig::new(cluster.endpoints())).unwrap();
    let (first, second) = (client.session().open().unwrap(), client.session().open().unwrap());
    let briefly = Duration::from_millis(1);
    // Each session must first open its part in the key's shard.
    for key in (0..16).map(|key| key.to_string()) {
        assert!(!client.is_locked(&key).unwrap());
        let _held = first.advisory(&key).wait(briefly).acquire().unwrap();
        let late = second.advisory(&key).wait(briefly).acquire();
        assert!(matches!(late, Err(AcquireError::TimedOut { holder: Some(_) })), "{late:?}");
    }
}

#[test]
fn a_reentrant_set_and_a_list_can_be_used_in_a_spawned_task() {
    with_session(async |client, session| {
        let task = tokio::spawn(async move {
            let mut holder = Holder::new();
            let outer = session.advisory("b").acquire_reentrant(&mut holder).await.unwrap();
            let set = session.lock_all(["c", "b", "a"]).acquire_reentrant(&mut holder).await.unwrap();
            assert_eq!(set.fence("b"), Some(outer.fence()));
            outer.release_level().await.unwrap();
            assert!(holder.holds("b"));
            set.release().await.unwrap();
            session.lock_all(["a", "b", "c"]).no_wait().acquire().await.unwrap().release().await.unwrap();
            client.list("").await.unwrap()
        });
        assert_eq!(task.await.unwrap(), []);
    });
}

#[test]
fn a_leader_callback_that_blocks_or_panics_stops_neither_the_client_nor_later_calls() {
    with_blocking_session(|client, session| {
        let first = session.campaign("e", "first").lead().unwrap();
        let ((seen, leaders), (proceed, gate)) = (mpsc::channel(), mpsc::channel::<()>());
        let candidate = client.session().lead("e", "me").on_leader(move |leader| {
            seen.send(leader.map(|it| it.value.to_vec())).unwrap();
            gate.recv().expect("this callback fails on purpose");
        });
        let canceller = candidate.canceller();
        let running = thread::spawn(|| candidate.run(|_| Ok::<(), ()>(())));
        assert_eq!(leaders.recv_timeout(PATIENCE).unwrap().unwrap(), b"first");
        first.proclaim("ready").unwrap();
        drop(proceed);
        assert_eq!(leaders.recv_timeout(PATIENCE).unwrap().unwrap(), b"ready");
        canceller.cancel();
        assert_eq!(running.join().unwrap(), Ok(()));
    });
}

#[test]
fn work_that_cancels_its_own_candidate_returns_its_error_even_after_a_loss() {
    with_blocking_session(|client, _| {
        let candidate = client.session().lead("e", "me").max_hold(SHORT);
        let canceller = candidate.canceller();
        let mut term = 0;
        let end = candidate.run(|leadership| {
            assert_eq!(leadership.lost_within(PATIENCE), Some(LostReason::MaxHold));
            term += 1;
            if term == 2 {
                canceller.cancel();
            }
            Err(term)
        });
        assert_eq!(end, Err(LeadError::Failed(2)));
    });
}

#[test]
fn finished_work_succeeds_although_the_lease_ends_during_the_release() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let client = blocking::Client::connect(palisade_client::ClientConfig::new(cluster.endpoints())).unwrap();
    let session = client.session().ttl(Duration::from_secs(8)).open().unwrap();
    let result = session.advisory("k").locked(|_| {
        cluster.kill_all();
        Ok::<_, ()>("done")
    });
    assert_eq!((result, session.is_valid()), (Ok("done"), false));
}

#[test]
fn a_cancelled_candidate_renews_its_lease_while_its_work_stops() {
    with_blocking_session(|client, _| {
        let candidate = client.session().ttl(Duration::from_secs(6)).lead("e", "me");
        let canceller = candidate.canceller();
        let end = candidate.run(|leadership| {
            canceller.cancel();
            assert_eq!(leadership.lost_within(PATIENCE), Some(LostReason::ShuttingDown));
            let mut left = leadership.grace();
            until("a renewal", || (std::mem::replace(&mut left, leadership.grace()) < left).then_some(()));
            Ok::<(), ()>(())
        });
        assert_eq!(end, Ok(()));
    });
}
