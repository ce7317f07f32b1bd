//! What somebody on call reads.

use alloc::string::{String, ToString};

use palisade_types::findings::LockState;

use super::snapshot::{chunks, restore};
use super::*;

fn found(machine: &Machine, state: LockState, prefix: &str) -> (Vec<String>, bool) {
    let (rows, more) = machine.find_locks(state, prefix, |key| key != "hidden", 10, 0);
    (rows.iter().map(|row| row.lock.key.to_string()).collect(), more)
}

#[test]
fn the_longest_wait_comes_first_and_a_candidate_is_no_waiter_also_after_a_snapshot() {
    let mut w = World::new();
    let [holder, early, late] = [1, 2, 3].map(|token| w.open(token));
    for (ticket, key) in (1..).zip(["c", "hidden", "a", "b"]) {
        w.take(holder, ticket, key);
        w.queue(early, ticket, key);
    }
    w.queue(late, 1, "c");
    for session in [holder, early] {
        w.apply(&Command::Campaign {
            session,
            ticket: Ticket(9),
            key: name("e"),
            value: [].into(),
            wait: true,
        });
    }
    assert_eq!(found(&w.machine, LockState::Awaited, "").0, ["c", "a", "b"]);
    w.release(holder, 1);
    for machine in
        [&restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap(), &w.machine]
    {
        machine.check();
        assert_eq!(found(machine, LockState::Awaited, "").0, ["a", "b", "c"]);
        assert_eq!(found(machine, LockState::Led, "").0, ["e"]);
        assert_eq!((machine.load(0).held, machine.load(0).waiters), (5, 4));
    }
}
