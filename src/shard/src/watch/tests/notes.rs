//! Notes in the streams.

use super::*;

impl World {
    /// Takes a key, and releases it with a note of this size.
    fn leave_note(&mut self, session: SessionId, key: &str, size: usize) {
        let (holds, ticket) = (Ticket(self.index), Ticket(self.index + 1));
        self.take(session, holds.0, key);
        self.apply(&Command::SetNote { session, ticket, holds, value: of_size(size), release: true });
    }
}

#[test]
fn a_listing_of_large_notes_is_right_whatever_changes_between_its_pages() {
    let long = |n: u64| std::format!("{n:02}{}", "x".repeat(510));
    let selectors =
        [Selector::Keys, Selector::Prefix(name("1")), key(&long(7)), key("1"), Selector::Sessions];
    for (seed, selector) in (0..20).zip(selectors.iter().cycle()) {
        let mut w = World::with(WatchConfig { deliveries_per_turn: 2, ..WatchConfig::default() });
        let (a, mut rng) = (w.open(), Rng::new(seed));
        (0..40).for_each(|n| w.leave_note(a, &long(n), 16_384));
        w.put(a, w.index, &long(7), 16_384);
        w.watch(1, 1, selector.clone(), From::Present);
        let mut turns = 0;
        while !w.viewer(1, 1).listed {
            w.turn();
            if rng.per_mille(600) {
                w.leave_note(a, &long(rng.below(45)), [0, 1, 16_383][rng.below(3) as usize]);
                w.put(a, w.index, &long(rng.below(45)), 1);
            }
            turns += 1;
            assert!(turns < 1_000, "a listing has an end");
        }
        assert!(turns > 5 || *selector != Selector::Keys, "there were pages");
        w.turns();
        w.viewer(1, 1).compare(&w.machine, selector);
    }
}

#[test]
fn coalescing_keeps_the_newest_note_beside_the_lock_and_value_of_its_name() {
    let mut w = World::with(WatchConfig { coalesce_behind: 10, ..WatchConfig::default() });
    let a = w.open();
    w.leave_note(a, "retired", 1);
    w.watch(1, 1, Selector::Keys, From::Present);
    w.turns();
    assert_eq!(w.viewer(1, 1).notes.len(), 1);
    w.watches.congested(ConnId(1));
    (1..30).for_each(|size| w.leave_note(a, "k", size));
    w.put(a, w.index, "k", 1);
    w.take(a, w.index, "k");
    let act = palisade_types::OperatorAct::Retire { key: name("retired"), epoch: Epoch(1) };
    w.apply(&Command::Operator { by: name("ops"), reason: name("test"), act, release_now: 0 });
    w.watches.cleared(ConnId(1));
    w.turns();
    let told = w.viewer(1, 1);
    // Of `k` the note, the value and the grant; of the other the removal of its note, and its retirement.
    assert_eq!((told.coalesced, told.changes.len(), told.notes.len()), (1, 5, 1), "{told:?}");
    told.compare(&w.machine, &Selector::Keys);
}
