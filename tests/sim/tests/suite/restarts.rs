//! Nodes that restart again and again, sooner than any TTL is over.

use std::time::Duration;

use palisade_sim::world::World;
use palisade_wire::Wait;

use crate::{SECOND, serving};

fn all_together(w: &mut World) {
    (0..3).for_each(|node| w.crash_node(node, Some(Duration::from_millis(10))).unwrap());
}

fn followers_first(w: &mut World) {
    let leader = w.serving().unwrap();
    for node in [1, 2, 0].map(|after| (leader + after) % 3) {
        w.crash_node(node, Some(Duration::from_millis(10))).unwrap();
        w.pass(Duration::from_millis(200)).unwrap();
    }
}

/// S5 sees to it that nobody ends early, and S13 that the dead end in time.
#[test]
fn a_dead_holder_goes_and_a_live_one_stays() {
    for (seed, restart) in (0..4).zip([all_together, followers_first].into_iter().cycle()) {
        let mut w = serving(seed, 3, 2);
        let (dead, live) = (w.client_opens(0, 12 * SECOND).unwrap(), w.client_opens(1, 12 * SECOND).unwrap());
        let held = w.client_acquires(0, dead, "k", Wait::No).unwrap();
        assert!(w.pass_until(SECOND, |w| w.fence(0, held).is_some()).unwrap());
        w.crash_client(0, None);
        let waits = w.client_acquires(1, live, "k", Wait::Forever).unwrap();
        for _ in 0..6 {
            restart(&mut w);
            assert!(w.pass_until(10 * SECOND, |w| w.serving().is_some()).unwrap());
            w.pass(3 * SECOND).unwrap();
        }
        assert!(w.fence(1, waits).is_some(), "seed {seed}");
        // A client notices a loss of power only by its next renewal.
        w.pass(5 * SECOND).unwrap();
        let committed = w.committed();
        w.pass(10 * SECOND).unwrap();
        assert_eq!(w.committed(), committed, "once all are heard or gone, nothing is written");
    }
}
