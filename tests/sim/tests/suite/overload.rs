//! More commands than the cluster can commit.

use std::time::Duration;

use palisade_sim::options::Options;
use palisade_sim::world::World;
use palisade_wire::Wait;

use crate::{SECOND, serving_with};

/// Whether a holder keeps its lock that comes to a flooded new leader two seconds late.
fn outlives_a_flood(in_hand_min: usize) -> bool {
    let mut options = Options::by_hand(1, 3, 2);
    // Followers take a hundred blocks a second, and the leader's disk five times as many.
    (options.raft.inflight_messages_max, options.raft.append_bytes_max) = (1, 1);
    options.network.floor = Duration::from_millis(5);
    (options.disk.floor, options.disk.spread) = (Duration::from_micros(100), Duration::from_micros(100));
    (options.shard.in_hand_min, options.shard.light_commands) = (in_hand_min, 1_000);
    let mut w = serving_with(options);
    let (flooder, holder) = (w.client_opens(0, 60 * SECOND).unwrap(), w.client_opens(1, 6 * SECOND).unwrap());
    let held = w.client_acquires(1, holder, "k", Wait::No).unwrap();
    assert!(w.pass_until(SECOND, |w| w.fence(1, held).is_some()).unwrap());
    w.pause_client(1, Some(2 * SECOND));
    w.hand_over_lead().unwrap();
    for _ in 0..1_000 {
        w.client_acquires(0, flooder, "k", Wait::No).unwrap();
        w.pass(Duration::from_millis(2)).unwrap();
    }
    w.pass(4 * SECOND).is_ok() && w.fence(1, held).is_some()
}

#[test]
fn a_first_renewal_does_not_wait_behind_a_flood() {
    assert!(outlives_a_flood(32));
    assert!(!outlives_a_flood(1_000), "a leader that takes all");
}

#[test]
fn on_slow_disks_everybody_is_served_beside_a_client_that_always_has_its_next_command_ready() {
    for sync in [Duration::from_millis(1_200), 5 * SECOND] {
        let mut options = Options::by_hand(2, 3, 4);
        options.shard.in_hand_min = 8;
        let mut w = serving_with(options);
        let sessions = [0, 1, 2, 3].map(|client| w.client_opens(client, 60 * SECOND).unwrap());
        let held = w.client_acquires(0, sessions[0], "taken", Wait::No).unwrap();
        assert!(w.pass_until(SECOND, |w| w.fence(0, held).is_some()).unwrap());
        (0..3).for_each(|node| w.slow_disk(node, sync));
        let ask = |w: &mut World| w.client_acquires(1, sessions[1], "taken", Wait::No).unwrap();
        let mut eager: Vec<_> = (0..8).map(|_| ask(&mut w)).collect();
        w.pass(sync / 2).unwrap();
        let patient =
            [2, 3].map(|c| (c, w.client_acquires(c, sessions[c], &format!("k{c}"), Wait::No).unwrap()));
        let end = w.now() + 6 * sync;
        while patient.iter().any(|(client, claim)| w.fence(*client, *claim).is_none()) {
            assert!(w.now() < end, "somebody starves with syncs of {sync:?}");
            w.pass(Duration::from_millis(1)).unwrap();
            for claim in &mut eager {
                if !w.has_claim(1, *claim) {
                    *claim = ask(&mut w);
                }
            }
        }
        assert!(w.fence(0, held).is_some());
    }
}

#[test]
fn a_burst_is_served_without_a_refusal_and_a_release_and_another_client_overtake_it() {
    let mut options = Options::by_hand(3, 3, 2);
    (options.disk.floor, options.disk.spread) = (Duration::from_millis(2), Duration::from_micros(100));
    options.shard.in_hand_max = 8;
    let mut w = serving_with(options);
    let [crowd, other] = [0, 1].map(|client| w.client_opens(client, 3 * SECOND).unwrap());
    let [kept, passed] = ["kept", "passed"].map(|key| w.client_acquires(0, crowd, key, Wait::No).unwrap());
    assert!(w.pass_until(SECOND, |w| w.fence(0, passed).is_some()).unwrap());
    let burst: Vec<_> = (0..300).map(|_| w.client_acquires(0, crowd, "kept", Wait::No).unwrap()).collect();
    let left = |w: &World| burst.iter().filter(|claim| w.has_claim(0, **claim)).count();
    w.client_releases(0, passed).unwrap();
    let next = w.client_acquires(1, other, "passed", Wait::Forever).unwrap();
    assert!(w.pass_until(SECOND, |w| w.fence(1, next).is_some()).unwrap());
    assert!(left(&w) > 200, "{}", left(&w));
    w.pass(4 * SECOND).unwrap();
    let counters = w.shard_at(w.serving().unwrap()).unwrap().counters();
    assert_eq!((left(&w), counters.turned_away), (0, 0));
    assert!(counters.deferred > 200 && w.fence(0, kept).is_some());
}
