//! The limits of the access document.

use alloc::{format, vec};
use palisade_types::access::{Limit, Rule, Verb};

use super::names::{caller, open, world};
use super::rights::put;
use super::*;

pub(super) fn of(who: &str, bounds: [Option<u32>; 3]) -> Limit {
    let mut limit = Limit::default();
    limit.who.push(who.into());
    [limit.bounds.sessions, limit.bounds.keys, limit.bounds.waiters] = bounds;
    limit
}

pub(super) fn under(prefix: &str, bounds: [Option<u32>; 2]) -> Limit {
    let mut limit = Limit::default();
    (limit.prefix, [limit.bounds.keys, limit.bounds.waiters]) = (Some(prefix.into()), bounds);
    limit
}

fn limit(w: &mut World, limits: Vec<Limit>) {
    w.enact(vec![Rule::new(&["*"], Verb::ALL, &[""])], limits);
}

fn over(what: &str, whom: &str, bound: u64) -> Refusal {
    notes::quota(&format!("by the access document, the number of {what} {whom:?}"), bound)
}

#[test]
fn each_name_has_the_lowest_bound_on_sessions_that_fits_it() {
    let (mut w, [a, _]) = world(["cn:a", "cn:b"]);
    limit(&mut w, vec![of("*", [Some(2), None, None]), of("cn:a", [Some(1), None, None])]);
    assert_eq!(w.refusal(&open(&caller(&["cn:a"]), 3)), over("sessions of", "cn:a", 1));
    w.does(&open(&caller(&["cn:b"]), 4));
    w.end(a, Cause::Closed, 0);
    w.does(&open(&caller(&["cn:a"]), 3));
}

#[test]
fn holds_waits_and_values_count_as_keys_of_a_name_and_under_a_prefix() {
    for (bound, refusal) in [
        (of("*", [None, Some(3), None]), over("keys of", "cn:a", 3)),
        (under("a/", [Some(3), None]), over("keys under", "a/", 3)),
    ] {
        let (mut w, [a, twin, b]) = world(["cn:a", "cn:a", "cn:b"]);
        w.take(a, 1, "a/k");
        limit(&mut w, vec![bound]);
        w.queue(twin, 1, "a/k");
        w.does(&put(twin, 2, "a/v"));
        assert_eq!(w.refusal(&put(twin, 3, "a/w")), refusal);
        w.does(&put(twin, 4, "a/v"));
        w.take(b, 1, "b/k");
        w.end(a, Cause::Closed, 0);
        assert_eq!(w.refusal(&acquire(twin, 5, "a/l", true)), refusal, "the backlog counts");
        w.apply(&Command::Sweep { releases: 1 });
        w.take(twin, 6, "a/l");
    }
}

#[test]
fn a_bound_on_waiters_refuses_only_claims_that_would_wait() {
    for (bound, refusal) in [
        (of("*", [None, None, Some(1)]), over("waiters of", "cn:a", 1)),
        (under("a/", [None, Some(1)]), over("waiters under", "a/", 1)),
    ] {
        let (mut w, [a]) = world(["cn:a"]);
        limit(&mut w, vec![bound]);
        w.take(a, 1, "a/k");
        w.queue(a, 2, "a/k");
        w.does(&acquire(a, 3, "a/l", true));
        assert_eq!(w.refusal(&acquire(a, 4, "a/l", true)), refusal);
        w.release(a, 1);
        w.queue(a, 5, "a/l");
    }
}

#[test]
fn a_prefix_that_is_full_of_notes_and_jobs_still_lets_a_note_be_removed() {
    let (mut w, [a]) = world(["cn:a"]);
    let full = over("notes, jobs and lasting keys under", "a/", 2);
    limit(&mut w, vec![under("a/", [Some(2), None])]);
    w.take(a, 1, "a/k");
    w.does(&notes::set(a, 2, 1, b"v", true));
    w.does(&once::once(a, 3, "a/job", "mon", 1));
    assert_eq!(w.refusal(&notes::set(a, 4, 3, b"v", false)), full);
    assert_eq!(w.refusal(&once::once(a, 5, "a/other", "mon", 1)), full);
    w.take(a, 6, "a/k");
    w.does(&notes::set(a, 7, 6, b"", true));
    w.does(&once::once(a, 8, "a/other", "mon", 1));
}
