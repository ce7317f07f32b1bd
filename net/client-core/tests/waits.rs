//! Which waits are a deadlock, and the chain behind a key.

use palisade_client_core::waits::{DEADLOCK_AFTER_MS, Deadlock, WaitGraph, explanation};
use palisade_types::waits::{ClaimState, GrantId, HOLDING_MAX, Held, HeldGrants, SessionGroup, WaitRow};
use palisade_types::{Epoch, Key, Mode, Name, Revision, Rng, SessionId, ShardId, Standing};

const OLD: u64 = 60_000;

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

fn row(session: u64, text: &str, for_ms: u64, state: ClaimState) -> WaitRow {
    let (group, session) =
        (SessionGroup(session), SessionId { shard: ShardId(0), opened: Revision(session) });
    WaitRow { key: key(text), session, group, owner: None, for_ms, state }
}

/// The epoch is the number of the session.
fn holds_as(session: u64, key: &str, place: Option<(u16, u16)>, standing: Standing) -> WaitRow {
    let held = Held { epoch: Epoch(session), mode: Mode::Exclusive, standing, place };
    row(session, key, 2 * OLD + session, ClaimState::Holds(held))
}

fn holds(session: u64, key: &str) -> WaitRow {
    holds_as(session, key, None, Standing::Live)
}

fn waits(session: u64, key: &str) -> WaitRow {
    row(session, key, OLD, ClaimState::Waits { holding: None })
}

fn explains(session: u64, key: &str, grants: &[(&str, u64)]) -> WaitRow {
    let holding = HeldGrants::new(grants.iter().map(|(key, epoch)| GrantId::new(key, Epoch(*epoch))));
    row(session, key, OLD, ClaimState::Waits { holding: Some(holding) })
}

/// The caller cannot have passed its grant to a worker.
fn keeps(session: u64, key: &str, held: &str) -> WaitRow {
    let holding = explanation(&[GrantId::new(held, Epoch(session))], true, &[]);
    row(session, key, OLD, ClaimState::Waits { holding: Some(holding) })
}

fn aged(for_ms: u64, row: WaitRow) -> WaitRow {
    WaitRow { for_ms, ..row }
}

fn owned(owner: &str, row: WaitRow) -> WaitRow {
    WaitRow { owner: Name::new(owner).ok(), ..row }
}

/// The held keys of each deadlock, with a question mark after a possible one.
fn cycles(rows: impl Into<Vec<WaitRow>>) -> Vec<String> {
    let (certain, possible) = WaitGraph::new(rows.into(), false).certain_and_possible_deadlocks();
    let keys = |it: &Deadlock| {
        assert_eq!(it.command().is_empty(), !it.is_certain);
        it.links.iter().map(|link| link.grant.key.as_str()).collect::<Vec<_>>().join(" ")
    };
    certain.iter().map(keys).chain(possible.iter().map(|it| keys(it) + "?")).collect()
}

#[test]
fn a_deadlock_is_certain_only_if_the_callers_name_their_grants() {
    let full = explains(1, "b", &[("c", 1); HOLDING_MAX]);
    let child = |parent: &str| {
        row(9, "b", OLD, ClaimState::Waits { holding: Some(explanation(&[], true, &[parent.to_owned()])) })
    };
    for (what, rows, found) in [
        ("explained", vec![aged(DEADLOCK_AFTER_MS, explains(1, "b", &[("a", 1)])), waits(1, "c")], "a b"),
        ("too young", vec![aged(DEADLOCK_AFTER_MS - 1, explains(1, "b", &[("a", 1)]))], ""),
        ("a nested command", vec![explains(9, "b", &[("a", 1)])], "a b"),
        ("only slow", vec![], ""),
        ("not explained", vec![aged(10_000, waits(1, "b")), waits(1, "c")], "a b?"),
        ("not explained, and young", vec![aged(9_999, waits(1, "b"))], ""),
        ("a lock has moved", vec![waits(1, "b"), aged(9_999, holds(4, "b"))], ""),
        ("more grants than fit", vec![aged(10_000, full)], "a b?"),
        ("another thread", vec![aged(OLD - 1, explains(1, "b", &[]))], ""),
        ("another thread, after a minute", vec![explains(1, "b", &[])], "a b?"),
        ("an earlier grant", vec![explains(9, "b", &[("a", 7)])], ""),
        ("a child process", vec![child("host:1")], "a b?"),
        ("the child of another process", vec![child("host:2")], ""),
    ] {
        let others =
            vec![owned("host:1", holds(1, "a")), holds(2, "b"), explains(2, "a", &[("b", 2)]), holds(3, "c")];
        assert_eq!(cycles([others, rows].concat()).concat(), found, "{what}");
    }
}

#[test]
fn a_wait_for_the_holders_own_key_is_certain_only_if_no_worker_can_have_the_grant() {
    assert_eq!(cycles([holds(1, "a"), keeps(1, "a", "a")]), ["a"]);
    assert_eq!(cycles([holds(1, "a"), holds(2, "a"), keeps(2, "a", "a")]), ["a"], "an upgrade");
    assert_eq!(cycles([holds(1, "a"), waits(1, "a")]), ["a?"]);
    assert_eq!(cycles([holds(1, "a"), explains(1, "a", &[("a", 1)])]), ["a?"]);
    assert_eq!(cycles([holds(1, "a"), explains(2, "a", &[("a", 1)])]), ["a?"], "a session for each job");
    assert!(cycles([holds(1, "a"), explains(1, "a", &[])]).is_empty(), "threads take turns");
    let nested = owned("inner", explains(2, "a", &[("a", 1)]));
    assert_eq!(cycles([holds(1, "a"), nested.clone()]), ["a"]);
    assert!(cycles([holds_as(1, "a", None, Standing::Quarantined), nested]).is_empty());
}

#[test]
fn holders_of_a_pool_who_all_wait_for_another_place_are_deadlocked() {
    let place = |session, place| holds_as(session, "a", Some((place, 2)), Standing::Live);
    let with = |second| cycles([place(1, 0), place(2, 1), keeps(1, "a", "a#0"), second]).concat();
    assert_eq!(with(keeps(2, "a", "a#1")), "a#0");
    assert_eq!(with(explains(2, "a", &[("a#1", 2)])), "a#0?");
    assert_eq!(with(waits(3, "a")), "");
}

#[test]
fn a_possible_deadlock_inside_one_session_shows_both_keys() {
    assert_eq!(cycles([holds(1, "a"), holds(1, "b"), waits(1, "a"), waits(1, "a"), waits(1, "b")]), ["a b?"]);
}

/// The number of keys in each possible deadlock that raises the alert.
fn suspected(rows: impl Into<Vec<WaitRow>>) -> Vec<usize> {
    let (_, possible) = WaitGraph::new(rows.into(), false).certain_and_possible_deadlocks();
    possible.iter().filter(|it| !it.looks_like_turns).map(|it| it.links.len()).collect()
}

#[test]
fn callers_that_take_turns_at_a_key_are_not_suspected() {
    let place = |session, place| holds_as(session, "a", Some((place, 2)), Standing::Live);
    for holders in [vec![holds(1, "a")], vec![holds(1, "a"), holds(2, "a")], vec![place(1, 0), place(2, 1)]] {
        let waiters = vec![waits(1, "a"), explains(1, "a", &[("z", 1); HOLDING_MAX]), waits(2, "a")];
        let behind = vec![holds(3, "b"), waits(3, "a"), waits(3, "b")];
        assert!(suspected([holders, waiters, behind].concat()).is_empty());
    }
    assert_eq!(suspected([holds(1, "a"), explains(1, "a", &[("a", 1)])]), [1], "the caller has the handle");
}

#[test]
fn turns_at_one_key_do_not_hide_a_cycle_among_others() {
    for busy in ["a", "c", "e"] {
        let turns = [holds(2, busy), waits(2, busy), waits(1, busy), waits(3, busy)];
        for other in [1, 3] {
            let cycle = [holds(1, "b"), holds(other, "d"), waits(1, "d"), waits(other, "b")];
            assert_eq!(suspected([turns.clone(), cycle].concat()), [2], "{busy} {other}");
        }
    }
}

#[test]
fn claims_that_began_during_a_slow_read_are_not_a_deadlock() {
    let found =
        |ms| WaitGraph::new(vec![holds(1, "a"), keeps(1, "a", "a")], false).read_within(ms).deadlocks().len();
    assert_eq!([found(OLD), found(OLD + 1)], [1, 0]);
}

/// An edge from each grant of the session to each wait would need 160 GB.
#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_hundred_thousand_waits_of_one_session_are_searched() {
    let keys = (0..100_000).map(|n| n.to_string());
    assert_eq!(cycles(keys.flat_map(|key| [holds(1, &key), waits(1, &key)]).collect::<Vec<_>>()), ["0 1?"]);
}

#[test]
fn one_stuck_reader_blocks_a_lock_but_a_pool_goes_on_while_any_place_can_be_freed() {
    let cycle = [holds(2, "b"), waits(2, "a"), waits(1, "b")];
    assert_eq!(cycles([&cycle[..], &[holds(1, "a"), holds(3, "a")]].concat()), ["a b?"]);
    let place = |session, place| holds_as(session, "a", Some((place, 2)), Standing::Live);
    assert!(cycles([&cycle[..], &[place(1, 0), place(3, 1)]].concat()).is_empty());
    assert!(cycles([&cycle[..], &[place(1, 0)]].concat()).is_empty(), "a holder without a row");
    assert_eq!(cycles([&cycle[..], &[place(1, 0), place(3, 1), waits(3, "b")]].concat()), ["a#0 b?"]);
}

/// The oracle, for rows in which each group is one caller. Releases, round after round, the grants of each caller that
/// waits for nothing or can get its key. Returns the keys that nobody can get in the end.
fn never_free(mut rows: Vec<WaitRow>) -> Vec<Key> {
    let holds = |row: &WaitRow| matches!(row.state, ClaimState::Holds(_));
    loop {
        let is_open = |key: &Key| match rows.iter().filter(|row| holds(row) && row.key == *key).count() {
            holders if key.starts_with("pool") => holders < 2,
            holders => holders == 0,
        };
        let is_blocked =
            |group| rows.iter().any(|row| row.group == group && !holds(row) && !is_open(&row.key));
        let Some(done) = rows.iter().map(|row| row.group).find(|group| !is_blocked(*group)) else {
            return rows.iter().map(|row| row.key.clone()).filter(|key| !is_open(key)).collect();
        };
        rows.retain(|row| row.group != done);
    }
}

const KEYS: [&str; 6] = ["a", "b", "c", "d", "pool1", "pool2"];

/// Eight callers hold all keys. Some wait, also for their own keys, and explain that truthfully or not at all.
fn random_callers(rng: &mut Rng) -> Vec<WaitRow> {
    let (mut rows, mut held) = (Vec::new(), vec![Vec::new(); 9]);
    for name in KEYS {
        let (first, is_pool) = (rng.below(8), name.starts_with("pool"));
        for n in 0..if is_pool { 2 } else { 1 + rng.below(2) } {
            let caller = 1 + (first + n) % 8;
            rows.push(holds_as(caller, name, is_pool.then_some((n as u16, 2)), Standing::Live));
            let key = if is_pool { format!("{name}#{n}") } else { name.to_owned() };
            held[caller as usize].push(GrantId::new(&key, Epoch(caller)));
        }
    }
    for _ in 0..rng.below(9) {
        let caller = 1 + rng.below(8);
        let holding = rng.per_mille(700).then(|| explanation(&held[caller as usize], true, &[]));
        rows.push(row(caller, KEYS[rng.below(6) as usize], OLD, ClaimState::Waits { holding }));
    }
    rows
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn every_certain_deadlock_is_real_and_every_real_one_is_at_least_possible() {
    let mut outcomes = [0; 3];
    for seed in 0..3_000 {
        let mut rng = Rng::new(seed);
        let (rows, sessions) = (random_callers(&mut rng), 1 + rng.below(8));
        let is_real = !never_free(rows.clone()).is_empty();
        let stated = rows.iter().filter(|row| row.state != ClaimState::Waits { holding: None });
        let stuck = never_free(stated.cloned().collect());
        let shared =
            rows.into_iter().map(|row| WaitRow { group: SessionGroup(row.group.0 % sessions), ..row });
        let graph = WaitGraph::new(shared.collect(), false);
        for key in KEYS.map(key) {
            assert_eq!(graph.why(&key).deadlock.is_some(), stuck.contains(&key), "seed {seed}: {key}");
        }
        let (certain, possible) = graph.certain_and_possible_deadlocks();
        assert_eq!(certain.is_empty(), stuck.is_empty(), "seed {seed}");
        let is_reported = certain.len() + possible.len() > 0;
        // Only callers that share a session can make a report wrong.
        assert!(is_reported == is_real || (is_reported && sessions < 8), "seed {seed}");
        let mut seen = std::collections::BTreeSet::new();
        for Deadlock { links, .. } in certain.iter().chain(&possible) {
            for (link, next) in links.iter().zip(links.iter().cycle().skip(1)) {
                assert!(next.grant.key.starts_with(link.wait.key.as_str()), "seed {seed}");
                assert!(seen.insert(&link.wait.key), "seed {seed}: a key is in two deadlocks");
            }
        }
        outcomes[usize::from(is_reported) + usize::from(!certain.is_empty())] += 1;
    }
    assert!(outcomes.iter().all(|count| *count > 300), "none, possible, certain: {outcomes:?}");
}

#[test]
fn the_chain_ends_at_the_holder_that_waits_for_nothing_and_is_bounded() {
    let chain = |keys: u64| {
        let link = |n: u64| [holds(n, &format!("k{n}")), waits(n - 1, &format!("k{n}"))];
        WaitGraph::new((2..2 + keys).flat_map(link).collect(), false)
    };
    let why = chain(3).why(&key("k2"));
    let steps: Vec<_> =
        why.steps.iter().map(|step| (step.key.as_str(), step.holders[0].waits.len())).collect();
    assert_eq!((steps, why.deadlock, why.more), (vec![("k2", 1), ("k3", 1), ("k4", 0)], None, false));
    let long = chain(20_000);
    let why = long.why(&key("k2"));
    assert_eq!((why.steps.len(), why.more, long.deadlocks().len()), (100, true, 0));
    assert!(long.why(&key("free")).steps[0].holders.is_empty());
}

#[test]
fn a_key_behind_a_deadlock_names_it_and_the_command_takes_the_newest_grant() {
    let rows = vec![
        holds(3, "c"),
        keeps(3, "b", "c"),
        holds(2, "b"),
        keeps(2, "-it's", "b"),
        holds(1, "-it's"),
        keeps(1, "b", "-it's"),
    ];
    let deadlock = WaitGraph::new(rows, false).why(&key("c")).deadlock.unwrap();
    assert_eq!(deadlock.command(), r"palisade force-release --epoch 1 --reason deadlock -- '-it'\''s'");
    assert_eq!((deadlock.links.len(), deadlock.for_ms()), (2, OLD));
}
