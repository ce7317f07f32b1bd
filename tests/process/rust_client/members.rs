//! Members of a pool: how their work starts, stops and hands over, and what ends a member.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::future::pending;
use std::sync::mpsc;
use std::time::Duration;

use palisade_client::testing::TestCluster;
use palisade_client::{CallError, Cause, Client, Guard, LostReason, Member, blocking};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;

use super::features::with_session;
use crate::support::asking::eventually;
use crate::support::{PATIENCE, one_cluster, our_program};

const TTL: Duration = Duration::from_secs(3);

fn member(client: &Client, of: u16) -> Member {
    client.session().ttl(TTL).share("pool", of, Some("db"))
}

fn note(guard: &Guard) -> String {
    guard.note().map(|note| String::from_utf8_lossy(&note.value).into_owned()).unwrap_or_default()
}

/// Starts work that reports the note it has found, and leaves its name when it is told to stop.
fn start(
    member: Member,
    name: &'static str,
) -> (JoinHandle<Result<(), CallError>>, UnboundedReceiver<String>) {
    let (tell, started) = unbounded_channel();
    let work = async move |place: &Guard| {
        tell.send(note(place)).unwrap();
        place.lost().await;
        place.set_note(name).await
    };
    (tokio::spawn(member.run(work)), started)
}

async fn notes(started: &mut UnboundedReceiver<String>, count: usize) -> Vec<String> {
    let mut all = Vec::new();
    while all.len() < count {
        all.push(started.recv().await.unwrap());
    }
    all
}

#[test]
fn places_move_with_their_last_notes_when_a_member_joins_leaves_or_closes() {
    with_session(async |client, _| {
        let (first, mut of_first) = start(member(&client, 4), "first");
        assert_eq!(notes(&mut of_first, 4).await, [""; 4]);
        let joining = member(&client, 4);
        let (canceller, (second, mut of_second)) = (joining.canceller(), start(joining, "second"));
        assert_eq!(notes(&mut of_second, 2).await, ["first"; 2]);
        canceller.cancel();
        assert_eq!(second.await.unwrap(), Ok(()));
        assert_eq!(notes(&mut of_first, 2).await, ["second"; 2]);

        client.close().await.unwrap();
        assert_eq!(first.await.unwrap(), Ok(()));
        for place in ["pool#0", "pool#1", "pool#2", "pool#3"] {
            assert_eq!(*client.note(place).await.unwrap().value.unwrap().value, *b"first");
            assert!(!client.is_locked(place).await.unwrap());
        }
    });
}

#[test]
fn work_that_ignores_the_signal_is_dropped_after_the_stop_timeout() {
    with_session(async |client, _| {
        let deaf = member(&client, 2).stop_timeout(Duration::from_millis(50));
        tokio::spawn(deaf.run(async |_| pending::<std::io::Result<()>>().await));
        eventually("both places are held", || async {
            client.is_locked("pool#1").await.unwrap().then_some(())
        })
        .await;
        let (_second, mut started) = start(member(&client, 2), "second");
        assert_eq!(notes(&mut started, 1).await, [""]);
    });
}

#[test]
fn a_lost_place_is_taken_again_but_an_eviction_or_a_wrong_size_ends_the_member() {
    with_session(async |client, _| {
        let (running, mut started) = start(member(&client, 1), "first");
        notes(&mut started, 1).await;
        let holder = async || client.describe("pool#0").await.unwrap().value.holders.remove(0);
        let (operator, before) = (client.operator("test").unwrap(), holder().await);
        operator.force_release("pool#0", before.epoch, "drill").await.unwrap();
        assert_eq!(notes(&mut started, 1).await, [""]);

        let wrong = start(member(&client, 2), "wrong").0.await.unwrap();
        assert!(matches!(wrong, Err(CallError::Refused(_))), "{wrong:?}");
        operator.evict(holder().await.session, "drill").await.unwrap();
        let end = running.await.unwrap();
        assert!(
            matches!(end, Err(CallError::SessionLost(LostReason::Ended(Cause::Evicted { .. })))),
            "{end:?}"
        );
    });
}

#[test]
fn blocking_work_that_panics_is_replaced_and_the_ceiling_holds() {
    let _one = one_cluster();
    let cluster = TestCluster::start_program(our_program()).unwrap();
    let client = blocking::Client::connect(cluster.config()).unwrap();
    let member = client.session().ttl(TTL).share("pool", 3, None).max_places(2);
    let (canceller, (tell, started)) = (member.canceller(), mpsc::channel());
    let has_panicked = std::sync::atomic::AtomicBool::new(false);
    let running = std::thread::spawn(move || {
        member.run(|place| {
            assert!(has_panicked.swap(true, std::sync::atomic::Ordering::Relaxed), "this fails on purpose");
            tell.send(place.fence().key().to_string()).unwrap();
            place.lost_within(PATIENCE);
            place.set_note("stopped")
        })
    });
    let places = [(); 2].map(|()| started.recv_timeout(PATIENCE).unwrap());
    canceller.cancel();
    assert_eq!(running.join().unwrap(), Ok(()));
    assert!(started.try_recv().is_err(), "a third place was taken");
    for place in places {
        assert_eq!(*client.note(&place).unwrap().value.unwrap().value, *b"stopped");
    }
}
