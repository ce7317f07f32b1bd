//! Which waits are a deadlock, and the chain behind a key.

use palisade_client_core::waits::{DEADLOCK_AFTER_MS, WaitGraph};
use palisade_types::waits::{ClaimState, GrantId, HOLDING_MAX, Held, HeldGrants, SessionGroup, WaitRow};
use palisade_types::{Epoch, Key, LogIndex, Mode, Rng, SessionId, ShardId, Standing};

const OLD: u64 = 60_000;

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

fn row(session: u64, text: &str, for_ms: u64, state: ClaimState) -> WaitRow {
    let (group, session) =
        (SessionGroup(session), SessionId { shard: ShardId(0), opened: LogIndex(session) });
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

/// The held keys of each deadlock.
fn cycles(rows: impl Into<Vec<WaitRow>>) -> Vec<String> {
    let deadlocks = WaitGraph::new(rows.into(), false).deadlocks();
    let keys =
        deadlocks.iter().map(|it| it.links.iter().map(|link| link.grant.key.as_str()).collect::<Vec<_>>());
    keys.map(|keys| keys.join(" ")).collect()
}

#[test]
fn a_wait_blocks_a_grant_if_its_client_says_so_or_the_session_shows_only_one_caller() {
    let young = WaitRow { for_ms: DEADLOCK_AFTER_MS - 1, ..waits(1, "b") };
    let before_the_grant = WaitRow { for_ms: 3 * OLD, ..waits(1, "b") };
    for (what, rows, is_deadlock) in [
        ("one caller", vec![waits(1, "b")], true),
        ("explained", vec![explains(1, "b", &[("a", 1)]), waits(1, "c")], true),
        ("a nested command", vec![explains(9, "b", &[("a", 1)])], true),
        ("only slow", vec![], false),
        ("too young", vec![young], false),
        ("another thread", vec![explains(1, "b", &[])], false),
        ("a thread with another lock", vec![explains(1, "b", &[("c", 1)])], false),
        ("an earlier grant", vec![explains(1, "b", &[("a", 7)])], false),
        ("more grants than fit", vec![explains(1, "b", &[("c", 1); HOLDING_MAX])], true),
        ("two waits", vec![waits(1, "b"), waits(1, "c")], false),
        ("granted while waiting", vec![before_the_grant], false),
    ] {
        let others = vec![holds(1, "a"), holds(2, "b"), waits(2, "a"), holds(3, "c")];
        assert_eq!(cycles([others, rows].concat()), &["a b"][..is_deadlock.into()], "{what}");
    }
}

#[test]
fn a_wait_for_the_holders_own_key_is_a_deadlock_only_in_a_nested_command() {
    assert!(cycles([holds(1, "a"), waits(1, "a")]).is_empty());
    let place = holds_as(1, "a", Some((0, 1)), Standing::Live);
    assert!(cycles([place, explains(1, "a", &[("a#0", 1)])]).is_empty(), "it hands places to workers");
    assert_eq!(cycles([holds(1, "a"), explains(2, "a", &[("a", 1)])]), ["a"]);
    assert!(
        cycles([holds_as(1, "a", None, Standing::Quarantined), explains(2, "a", &[("a", 1)])]).is_empty()
    );
}

#[test]
fn one_stuck_reader_blocks_a_lock_but_a_pool_goes_on_while_any_place_can_be_freed() {
    let cycle = [holds(2, "b"), waits(2, "a"), waits(1, "b")];
    assert_eq!(cycles([&cycle[..], &[holds(1, "a"), holds(3, "a")]].concat()), ["a b"]);
    let place = |session, place| holds_as(session, "a", Some((place, 2)), Standing::Live);
    assert!(cycles([&cycle[..], &[place(1, 0), place(3, 1)]].concat()).is_empty());
    assert!(cycles([&cycle[..], &[place(1, 0)]].concat()).is_empty(), "a holder without a row");
    assert_eq!(cycles([&cycle[..], &[place(1, 0), place(3, 1), waits(3, "b")]].concat()), ["a#0 b"]);
}

/// Releases, round after round, the grants of each session that waits for nothing or can get its key.
fn can_all_finish(mut rows: Vec<WaitRow>) -> bool {
    let holds = |row: &WaitRow| matches!(row.state, ClaimState::Holds(_));
    loop {
        let is_open = |key: &Key| match rows.iter().filter(|row| holds(row) && row.key == *key).count() {
            holders if key.starts_with("pool") => holders < 2,
            holders => holders == 0,
        };
        let is_blocked =
            |group| rows.iter().any(|row| row.group == group && !holds(row) && !is_open(&row.key));
        let Some(done) = rows.iter().map(|row| row.group).find(|group| !is_blocked(*group)) else {
            return rows.is_empty();
        };
        rows.retain(|row| row.group != done);
    }
}

#[test]
fn there_is_a_deadlock_exactly_if_some_caller_can_never_finish() {
    let (mut rng, mut found) = (Rng::new(55), 0);
    let keys = ["a", "b", "c", "d", "pool1", "pool2"];
    for _ in 0..2_000 {
        let mut rows = Vec::new();
        for name in keys {
            let first = rng.below(8);
            let is_pool = name.starts_with("pool");
            for n in 0..if is_pool { 2 } else { 1 + rng.below(2) } {
                rows.push(holds_as(
                    1 + (first + n) % 8,
                    name,
                    is_pool.then_some((n as u16, 2)),
                    Standing::Live,
                ));
            }
        }
        for session in 1..=8 {
            let own = rows.iter().filter(|row| row.group.0 == session).map(|row| match row.state {
                ClaimState::Holds(Held { place: Some((place, _)), .. }) => format!("{}#{place}", row.key),
                _ => row.key.to_string(),
            });
            let own: Vec<String> = own.collect();
            let own: Vec<_> = own.iter().map(|key| (key.as_str(), session)).collect();
            let wanted = keys[rng.below(6) as usize];
            let waits = rng.per_mille(700) && !own.iter().any(|(key, _)| key.starts_with(wanted));
            rows.extend(waits.then(|| explains(session, wanted, &own)));
        }
        let deadlocks = WaitGraph::new(rows.clone(), false).deadlocks();
        assert_eq!(deadlocks.is_empty(), can_all_finish(rows.clone()), "{rows:?}");
        for links in deadlocks.iter().map(|deadlock| &deadlock.links) {
            let next = links.iter().cycle().skip(1);
            assert!(
                links.iter().zip(next).all(|(link, next)| next.grant.key.starts_with(link.wait.key.as_str()))
            );
        }
        found += usize::from(!deadlocks.is_empty());
    }
    assert!((200..1_800).contains(&found), "{found} of 2,000 had a deadlock");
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
        waits(3, "b"),
        holds(2, "b"),
        waits(2, "-it's"),
        holds(1, "-it's"),
        waits(1, "b"),
    ];
    let deadlock = WaitGraph::new(rows, false).why(&key("c")).deadlock.unwrap();
    assert_eq!(deadlock.command(), r"palisade force-release --epoch 1 --reason deadlock -- '-it'\''s'");
    assert_eq!((deadlock.links.len(), deadlock.for_ms()), (2, OLD));
}
