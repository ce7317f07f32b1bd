//! Watchers that catch up.

use super::*;

#[test]
fn only_its_own_events_coalesce_a_watch() {
    // The other key fills the history first by its events, and then by its bytes.
    for (times, size) in [(40_000, 1), (1_000, 16_000)] {
        let mut w = World::new();
        let (a, mut ticket) = (w.open(), 0);
        let since = w.index;
        w.churn(a, &mut ticket, "quiet", 4);
        (1..=times).for_each(|n| w.put(a, ticket + n, "busy", size));
        w.watch(1, 1, key("quiet"), From::After(since));
        w.watch(2, 1, key("busy"), From::After(since));
        w.turns();
        assert_eq!(w.viewer(1, 1).changes, w.changes(&key("quiet"), since));
        assert!(w.viewer(2, 1).coalesced > 0);
    }
}

#[test]
fn a_continued_revision_is_ended_although_its_other_events_are_not_watched() {
    let mut w = World::with(WatchConfig { looks_per_turn: 2, ..WatchConfig::default() });
    let a = w.open();
    let keys = [(1, "a"), (2, "b"), (3, "c")];
    keys.into_iter().for_each(|(ticket, text)| w.take(a, ticket, text));
    w.apply(&Command::EndSession { session: a, cause: Cause::Closed, release_now: 50, outage: None });
    for (conn, text) in keys {
        w.watch(conn, 1, key(text), From::After(w.index - 1));
        w.turns();
        assert_eq!(w.viewer(conn, 1).upto, Revision(w.index), "{text}");
    }
}
