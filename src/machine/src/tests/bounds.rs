//! The limits of the access document.

use alloc::string::String;
use alloc::{format, vec};
use palisade_types::ClusterVersion;
use palisade_types::access::{Limit, Rule, Verb};
use palisade_types::usage::{AccountKind, Quota};
use palisade_types::write::Change;

use super::names::{by, caller, open, world};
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
fn a_name_at_or_over_its_quota_of_sessions_still_gets_a_few_for_deleting_keys() {
    for (version, quota, cleanups) in [(10, 2, 0), (11, 0, 0), (11, 2, 2), (11, 6, 4)] {
        let mut w = World::with(ClusterLimits { sessions: 20, ..random::small() });
        w.apply(&Command::RaiseVersion { version: ClusterVersion(version) });
        let [a, ..] = [1, 2, 3, 4, 5, 6].map(|token| w.open_as(&caller(&["cn:a"]), token));
        limit(&mut w, vec![of("*", [Some(quota), None, None])]);
        let cleanup = |token: u128| {
            let (token, incarnation) = (SessionToken(100 + token), Some(name("cleanup-1")));
            by(&caller(&["cn:a"]), &Command::OpenSession { token, ttl_ms: 0, owner: None, incarnation })
        };
        (0..cleanups).for_each(|token| w.does(&cleanup(token)));
        w.end(a, Cause::Closed, 0);
        for refused in [cleanup(9), open(&caller(&["cn:a"]), 99)] {
            assert_eq!(w.refusal(&refused), over("sessions of", "cn:a", quota.into()));
        }
    }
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

fn newest<const N: usize>(names: [&str; N]) -> (World, [SessionId; N]) {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ACCOUNTS });
    let sessions = core::array::from_fn(|n| w.open_as(&caller(&[names[n]]), n as u128 + 1));
    (w, sessions)
}

fn with_bytes(mut limit: Limit, bytes: u64) -> Limit {
    limit.bounds.bytes = Some(bytes);
    limit
}

/// Each account of a kind, with what it uses of one quota.
fn used(w: &World, kind: AccountKind, quota: Quota) -> Vec<(String, u64)> {
    w.machine.usage(kind, "", None).map(|row| (row.account.name, row.used[quota].unwrap())).collect()
}

#[test]
fn a_prefix_without_bytes_refuses_every_kind_of_growth_and_nothing_else() {
    let (mut w, [a]) = newest(["cn:a"]);
    let (short, long) = ("s".repeat(512), "l".repeat(513));
    let write = |ticket, change| writes::write(a, ticket, &[], &[change]);
    w.does(&write(1, Change::Lasting { key: "lasting", value: b"12" }));
    w.does(&put(a, 2, "ephemeral"));
    w.take(a, 3, "noted");
    w.does(&notes::set(a, 4, 3, b"v", false));
    w.does(&once::once(a, 5, "job", "mon", 2));
    w.does(&elections::campaign(a, 6, "v"));
    limit(&mut w, vec![with_bytes(under("", [None; 2]), 1)]);

    let full = over("bytes under", "", 1);
    w.take(a, 7, "new lock");
    for command in [
        write(8, Change::Lasting { key: "lasting", value: b"123" }),
        write(9, Change::Lasting { key: "new", value: b"" }),
        write(10, Change::Ephemeral { key: "new", value: b"" }),
        put(a, 11, "new"),
        notes::set(a, 12, 7, b"v", false),
        notes::set(a, 13, 3, long.as_bytes(), false),
        once::once(a, 14, "new job", "mon", 1),
        once::once(a, 15, "job", "tue", 1),
        elections::campaign(a, 16, &long),
        elections::proclaim(a, 17, 6, &long),
    ] {
        assert_eq!(w.refusal(&command), full, "{command:?}");
    }
    for command in [
        write(18, Change::Lasting { key: "lasting", value: b"1" }),
        write(19, Change::Delete { key: "lasting" }),
        put(a, 20, "ephemeral"),
        notes::set(a, 21, 3, short.as_bytes(), true),
        once::finish(a, 22, 5, 1),
        once::once(a, 23, "job", "mon", 2),
        elections::campaign(a, 24, &short),
        elections::proclaim(a, 25, 6, &short),
    ] {
        w.does(&command);
    }
}

#[test]
fn the_bytes_of_a_name_are_those_of_its_live_sessions() {
    let (mut w, [a, twin, b]) = newest(["cn:a", "cn:a", "cn:b"]);
    w.does(&put(a, 1, "k1"));
    let one = used(&w, AccountKind::Name, Quota::Bytes)[0].1;
    limit(&mut w, vec![with_bytes(of("*", [None; 3]), 2 * one)]);
    w.does(&put(twin, 1, "k2"));
    assert_eq!(w.refusal(&put(twin, 2, "k3")), over("bytes of", "cn:a", 2 * one));
    w.does(&put(b, 1, "k4"));
    w.end(a, Cause::Closed, 0);
    w.does(&put(twin, 3, "k3"));
}

#[test]
fn each_value_of_a_placeholder_has_its_own_account_unless_it_is_an_exception() {
    let (mut w, [a]) = newest(["cn:a"]);
    let mut each = under("teams/{team}/", [Some(1), None]);
    each.except.push("teams/big/".into());
    let rules = vec![Rule::new(&["cn:{team}"], Verb::ALL, &[""])];
    w.enact(rules, vec![each, under("teams/big/", [Some(2), None]), under("teams/x/", [Some(9), None])]);
    for (ticket, key) in
        (1..).zip(["teams/x/1", "teams/xy/1", "teams/big/1", "teams/big/2", "teams/x", "teams//1"])
    {
        w.take(a, ticket, key);
    }
    assert_eq!(w.refusal(&acquire(a, 7, "teams/x/y/2", true)), over("keys under", "teams/x/", 1));
    assert_eq!(w.refusal(&acquire(a, 8, "teams/big/3", true)), over("keys under", "teams/big/", 2));
    let accounts = [("teams/big/".into(), 2), ("teams/x/".into(), 1), ("teams/xy/".into(), 1)];
    assert_eq!(used(&w, AccountKind::Prefix, Quota::Keys), accounts);
}

#[test]
fn an_exception_lifts_a_limit_or_removes_a_rule_for_any_name_of_a_client() {
    let (mut w, _) = newest(["cn:a", "cn:big"]);
    let (mut rule, mut usual) = (Rule::new(&["*"], Verb::ALL, &[""]), of("cn:*", [Some(1), None, None]));
    rule.except.push("cn:gone".into());
    usual.except.push("cn:big".into());
    w.enact(vec![rule], vec![usual, of("cn:big", [Some(2), None, None])]);
    assert_eq!(w.refusal(&open(&caller(&["cn:a"]), 3)), over("sessions of", "cn:a", 1));
    w.does(&open(&caller(&["cn:big"]), 4));
    assert_eq!(w.refusal(&open(&caller(&["cn:big"]), 5)), over("sessions of", "cn:big", 2));
    w.forbids(&open(&caller(&["dns:other.example", "cn:gone"]), 6));
}

#[test]
fn anonymous_sessions_are_charged_to_their_owner_tags_until_there_is_a_policy() {
    let (mut w, _) = newest(["cn:a"]);
    for (token, owner) in [(2, Some("web")), (3, Some("web")), (4, Some("cron")), (5, None)] {
        let (token, owner) = (SessionToken(token), owner.map(name));
        w.does(&Command::OpenSession { token, ttl_ms: 0, owner, incarnation: None });
    }
    assert_eq!(used(&w, AccountKind::Owner, Quota::Sessions), [("cron".into(), 1), ("web".into(), 2)]);
    assert_eq!(used(&w, AccountKind::Name, Quota::Sessions), [("anonymous".into(), 1), ("cn:a".into(), 1)]);
    limit(&mut w, vec![]);
    assert_eq!(used(&w, AccountKind::Owner, Quota::Sessions), []);
    assert_eq!(used(&w, AccountKind::Name, Quota::Sessions), [("anonymous".into(), 4), ("cn:a".into(), 1)]);
}

#[test]
fn a_leader_without_bytes_can_replace_a_long_value_with_one_that_is_no_longer() {
    let (mut w, [a]) = newest(["cn:a"]);
    w.does(&elections::campaign(a, 1, "v"));
    w.does(&elections::proclaim(a, 2, 1, &"x".repeat(600)));
    limit(&mut w, vec![with_bytes(of("*", [None; 3]), 1)]);
    w.does(&elections::proclaim(a, 3, 1, &"y".repeat(600)));
    assert_eq!(w.refusal(&elections::proclaim(a, 4, 1, &"z".repeat(601))), over("bytes of", "cn:a", 1));
}
