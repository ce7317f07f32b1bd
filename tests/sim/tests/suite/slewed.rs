//! Clocks that are slewed as far as chronyd may: the rates at which timers run differ by a fifth between machines.

use std::time::Duration;

use palisade_sim::world::World;
use palisade_wire::Wait;

use crate::SECOND;

/// A holder is cut off; somebody waits for its lock. How long that takes, with all rules checked, S5 and S1 above all.
fn cut_off(ttl: Duration, client_ppm: i64, nodes_ppm: i64) -> Duration {
    let mut w = World::by_hand(5, 3, 2);
    w.slew_client(0, client_ppm);
    (0..3).for_each(|node| w.slew_node(node, nodes_ppm));
    assert!(w.pass_until(10 * SECOND, |w| w.serving().is_some()).unwrap());
    let session = w.client_opens(0, ttl).unwrap();
    let held = w.client_acquires(0, session, "k", Wait::No).unwrap();
    assert!(w.pass_until(5 * SECOND, |w| w.fence(0, held).is_some()).unwrap());
    let other = w.client_opens(1, 300 * SECOND).unwrap();
    let second = w.client_acquires(1, other, "k", Wait::Forever).unwrap();
    w.pass(SECOND).unwrap();
    let cut = w.network_mut().cut_client(0);
    w.make_cut(cut, None);
    let from = w.elapsed();
    while w.fence(1, second).is_none() {
        w.pass(Duration::from_millis(20)).unwrap();
        assert!(w.elapsed() - from <= ttl * 102 / 100 + SECOND, "a dead holder is replaced in time");
    }
    assert!(!w.believes(0, session), "the first believes in its lock {:?} after the cut", w.elapsed() - from);
    w.elapsed() - from
}

#[test]
fn a_lock_has_one_believer_however_far_clocks_are_slewed() {
    for ttl in [10, 30, 300] {
        for (client, nodes) in [(0, 0), (-83_333, 0), (-100_000, 100_000), (100_000, -100_000)] {
            let taken = cut_off(ttl * SECOND, client, nodes);
            assert!(taken >= ttl * SECOND * 2 / 3, "{taken:?}: its last renewal was a third of the TTL ago");
        }
    }
}
