//! The last copy of what was acknowledged: a node is started from an old copy of its disk while another is away.

use palisade_sim::options::Options;
use palisade_sim::trace::Story;
use palisade_sim::world::World;
use palisade_types::{Mutant, Mutants};
use palisade_wire::Wait;

use crate::SECOND;

/// How the last holder is away while the others elect a leader without what it holds.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Away {
    Killed,
    Paused,
}

/// Three nodes: one leads, one is copied and goes on, one is away. What is granted then only the first two have; the second
/// forgets it, for it is started from the copy, and elects a leader with the third. Then the first comes back. Says whether it
/// ends, each time it is started, and whether all that was acknowledged is on its disk still.
fn last_holder(seed: u64, away: Away, mutants: Mutants) -> (bool, bool) {
    let mut options = Options::by_hand(seed, 3, 1);
    options.mutants = mutants;
    let mut w = World::new(options, Story::Keep);
    w.begin();
    assert!(w.pass_until(10 * SECOND, |w| w.serving().is_some()).unwrap(), "somebody serves");
    let holder = w.serving().unwrap();
    let (copied, third) = ((holder + 1) % 3, (holder + 2) % 3);
    w.crash_node(copied, None).unwrap();
    let copy = w.copy_disk(copied);
    w.start(copied).unwrap();
    w.pass(SECOND).unwrap();
    w.crash_node(third, None).unwrap();

    let session = w.client_opens(0, 10 * SECOND).unwrap();
    for n in 0..5 {
        let claim = w.client_acquires(0, session, &format!("k{n}"), Wait::No).unwrap();
        assert!(w.pass_until(5 * SECOND, |w| w.fence(0, claim).is_some()).unwrap(), "two are enough");
    }
    let acknowledged = w.last_committed(holder).unwrap();
    w.crash_client(0, None);
    w.pass(SECOND / 10).unwrap();
    match away {
        Away::Killed => w.crash_node(holder, None).unwrap(),
        Away::Paused => w.pause_node(holder, None),
    }
    w.crash_node(copied, None).unwrap();
    w.put_disk_back(copied, copy);
    w.start(copied).unwrap();
    w.start(third).unwrap();
    assert!(
        w.pass_until(20 * SECOND, |w| w.leads(copied) || w.leads(third)).unwrap(),
        "they do not know better"
    );
    w.pass(SECOND).unwrap();

    if away == Away::Paused {
        w.wake_node(holder).unwrap();
        w.pass_until(10 * SECOND, |w| !w.runs(holder)).unwrap();
    }
    let mut ends = true;
    for _ in 0..2 {
        // Whoever runs it starts it again.
        w.start(holder).unwrap();
        ends &= w.pass_until(10 * SECOND, |w| !w.runs(holder)).unwrap();
    }
    if w.runs(holder) {
        w.crash_node(holder, None).unwrap();
    }
    (ends, w.log_on_disk(holder).is_ok_and(|log| log.contains(&acknowledged)))
}

#[test]
fn who_alone_holds_what_was_acknowledged_keeps_it_and_ends_however_often_it_is_started() {
    for seed in 1..=4 {
        for away in [Away::Killed, Away::Paused] {
            assert_eq!(last_holder(seed, away, Mutants::NONE), (true, true), "seed {seed}, {away:?}");
        }
    }
}

#[test]
fn a_node_that_forgets_at_a_start_what_was_committed_is_found() {
    let found = last_holder(1, Away::Killed, Mutants::only(Mutant::CutBelowCommit));
    assert_eq!(found, (false, false), "it follows the others and cuts off what it alone held");
}
