//! When followers learn of the commits of an idle leader.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_sim::options::Options;
use palisade_sim::world::World;

use crate::{SECOND, serving_with};

#[test]
fn followers_with_watchers_learn_of_a_commit_before_those_without() {
    let mut seen = BTreeSet::new();
    for seed in 0..6 {
        let mut options = Options::by_hand(seed, 5, 1);
        (options.workload.watchers, options.turn) = (3, Duration::ZERO);
        let mut w = serving_with(options);
        w.pass(2 * SECOND).unwrap();
        let commit = |w: &World, node| w.shard_at(node).unwrap().raft().commit();
        let (leader, before) = (w.serving().unwrap(), w.committed());
        w.client_opens(0, 60 * SECOND).unwrap();
        assert!(w.pass_until(5 * SECOND, |w| w.committed() > before).unwrap());
        w.pass(Duration::from_millis(3)).unwrap();
        for node in (0..5).filter(|node| *node != leader) {
            let is_watched = w.shard_at(node).unwrap().watch_counters().watches > 0;
            seen.insert((is_watched, commit(&w, node).0 > before));
        }
    }
    // A heartbeat may happen to tell a follower without watchers.
    seen.remove(&(false, true));
    assert_eq!(seen, [(false, false), (true, true)].into());
}
