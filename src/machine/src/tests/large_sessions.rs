//! From cluster version 12, a session can have 10,000 keys, and all that it keeps grows with that limit.

use alloc::format;

use palisade_types::{ClusterLimit, LimitChanges, LimitKind};

use super::notes::alone;
use super::operators::force;
use super::snapshot::{chunks, restore};
use super::*;

const RAISE: Command = Command::RaiseVersion { version: ClusterVersion::LARGE_SESSIONS };

fn restarted(machine: &mut Machine) -> Machine {
    let copy = restore(ClusterLimits::default(), &chunks(machine), 1, Mutants::NONE).unwrap();
    assert_eq!((copy.digest(), copy.limits()), (machine.digest(), machine.limits()));
    copy.check();
    copy
}

#[test]
fn the_raise_lifts_the_limit_once_unless_an_operator_has_lowered_it() {
    let set = |w: &mut World, keys| {
        let change = [(ClusterLimit::KeysPerSession, keys)];
        w.does(&set_limits::set(&rights::admin(), &change, w.machine.limits().revision.0));
    };
    let limit = |w: &mut World| restarted(&mut w.machine).limits_in_force().keys_per_session;
    for (before, after) in [(1_000, 10_000), (999, 999)] {
        let mut w = World::new();
        w.apply(&Command::RaiseVersion { version: ClusterVersion::SCHEDULES });
        set(&mut w, before);
        assert_eq!(u64::from(limit(&mut w)), before);
        w.apply(&RAISE);
        w.compare(&[]);
        assert_eq!(limit(&mut w), after);
        set(&mut w, 1_000);
        w.apply(&RAISE);
        assert_eq!(limit(&mut w), 1_000);
    }
}

#[test]
fn a_limit_that_older_members_cannot_read_needs_the_new_version() {
    let needed = |keys| LimitChanges::new([(ClusterLimit::KeysPerSession, keys)]).unwrap().min_version();
    assert_eq!([1_000, 1_001].map(needed), [ClusterVersion::LIMITS, ClusterVersion::LARGE_SESSIONS]);
}

#[test]
fn a_snapshot_holds_sessions_with_the_most_ticket_ranges_and_takes_no_chunk_twice() {
    let mut w = World::new();
    w.apply(&RAISE);
    let sessions =
        [(1, 2_000), (2, 20_000), (3, 1), (4, 2_001)].map(|(token, ranges)| (w.open(token), ranges));
    let mut machine = w.machine;
    for (session, ranges) in sessions {
        let finish = |n: u64| alone(&mut machine, &Command::Release { session, ticket: Ticket(2 * n) });
        assert_eq!((1..=ranges).find_map(finish), None);
    }
    restarted(&mut machine);
    let all = chunks(&mut machine);
    for doubled in 0..all.len() {
        let damaged = [&all[..=doubled], &all[doubled..]].concat();
        assert!(restore(ClusterLimits::default(), &damaged, 1, Mutants::NONE).is_err(), "{doubled}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_full_session_can_use_scattered_tickets_and_learns_of_every_loss() {
    let mut w = World::new();
    w.apply(&RAISE);
    let session = w.open(1);
    let mut machine = w.machine;
    // A finished ticket lies between every two open ones.
    let take = |machine: &mut Machine, n: u64| {
        let refusal = alone(machine, &acquire(session, 2 * n + 1, &format!("k{n}"), false));
        refusal.or_else(|| alone(machine, &Command::Release { session, ticket: Ticket(2 * n + 2) }))
    };
    assert_eq!((0..9_999).find_map(|n| take(&mut machine, n)), None);
    assert_eq!(alone(&mut machine, &acquire(session, 19_999, "k9999", false)), None);
    let mut machine = restarted(&mut machine);
    let refusal = alone(&mut machine, &acquire(session, 20_000, "one more", false)).unwrap();
    assert_eq!(refusal, LimitKind::KeysPerSession.exceeded(10_000u64));
    for key in (0..10_000).map(|n| format!("k{n}")) {
        let epoch = machine.describe(&name(&key), 0).epoch;
        assert_eq!(alone(&mut machine, &force(&key, epoch.0)), None);
    }
    assert_eq!(restarted(&mut machine).lost(session).count(), 10_000);
}

#[test]
fn the_description_of_a_full_session_fits_a_frame_and_counts_all_keys() {
    for (length, listed) in [(60, 10_000), (512, 1_924)] {
        let mut w = World::new();
        w.apply(&RAISE);
        let session = w.open(1);
        let take = |n: u64| alone(&mut w.machine, &acquire(session, n, &format!("{n:0length$}"), false));
        assert_eq!((1..=10_000).find_map(take), None);
        let keys = w.machine.describe_session(session, 0);
        assert_eq!((keys.claims.len(), keys.row.unwrap().held), (listed, 10_000));
    }
}
