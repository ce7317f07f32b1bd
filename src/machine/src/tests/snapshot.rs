//! Snapshots: what they hold, that commands meanwhile do not show, and that damage is refused.

use super::*;
use crate::{Restore, SnapshotFault};
use alloc::{format, vec};
use palisade_types::{Mutant, OperatorAct, Rng, SNAPSHOT_CHUNK_MAX};

pub(super) fn chunks(machine: &mut Machine) -> Vec<Vec<u8>> {
    machine.freeze();
    rest(machine)
}

fn rest(machine: &mut Machine) -> Vec<Vec<u8>> {
    // Far more than the largest state here has: one without end is to fail the test.
    let chunks: Vec<Vec<u8>> = core::iter::from_fn(|| machine.next_chunk()).take(1_000).collect();
    assert!(!machine.is_frozen(), "a snapshot has an end");
    assert!(chunks.iter().all(|chunk| chunk.len() <= SNAPSHOT_CHUNK_MAX));
    chunks
}

pub(super) fn restore(
    limits: ClusterLimits,
    chunks: &[Vec<u8>],
    seed: u64,
    mutants: Mutants,
) -> Result<Machine, SnapshotFault> {
    let mut restore = Restore::new(limits, SHARD, seed, mutants);
    for chunk in chunks {
        restore.push(chunk)?;
    }
    restore.finish()
}

/// A log of random commands, recorded with the limits under which they were made.
fn logs() -> Vec<(ClusterLimits, random::Log)> {
    random::logs(3)
}

fn apply(machine: &mut Machine, (at, bytes): &(Applied, Vec<u8>)) -> Vec<Effect> {
    let mut effects = Vec::new();
    machine.apply(*at, bytes, &mut effects).unwrap();
    effects
}

pub(super) fn new(limits: ClusterLimits, mutants: Mutants) -> Machine {
    Machine::new(limits, SHARD, 1, mutants)
}

/// Whether a machine that is restored now and then stays equal to one that never is.
fn same_after_restores(mutants: Mutants) -> bool {
    let mut rng = Rng::new(9);
    for (limits, log) in logs() {
        let (mut a, mut b) = (new(limits, mutants), new(limits, mutants));
        for entry in &log {
            if apply(&mut a, entry) != apply(&mut b, entry)
                || a.news() != b.news()
                || a.noted() != b.noted()
                || (a.trailers(), a.audited()) != (b.trailers(), b.audited())
            {
                return false;
            }
            if !rng.per_mille(40) {
                continue;
            }
            let (of_a, of_b) = (chunks(&mut a), chunks(&mut b));
            if of_a != of_b {
                return false;
            }
            b = match restore(limits, &of_b, rng.next_u64(), mutants) {
                Err(_) if mutants != Mutants::NONE => return false,
                restored => restored.unwrap(),
            };
            b.check();
            if a.digest() != b.digest()
                || (a.seen_ttl_ms(), a.longest_ttl_ms()) != (b.seen_ttl_ms(), b.longest_ttl_ms())
                || a.counts() != b.counts()
                || a.note_and_job_counts() != b.note_and_job_counts()
            {
                return false;
            }
        }
    }
    true
}

/// Whether a snapshot that is taken while commands go on is the one that is taken at once.
fn same_meanwhile(mutants: Mutants) -> bool {
    let mut rng = Rng::new(4);
    for (limits, log) in logs() {
        let (mut a, mut b) = (new(limits, mutants), new(limits, Mutants::NONE));
        let mut expected = Vec::new();
        let mut given = Vec::new();
        for entry in &log {
            if !a.is_frozen() && rng.per_mille(100) {
                expected = chunks(&mut b);
                a.freeze();
                given.clear();
            }
            assert_eq!(apply(&mut a, entry), apply(&mut b, entry));
            if a.is_frozen() && rng.per_mille(300) {
                match a.next_chunk() {
                    Some(chunk) => given.push(chunk),
                    None if given != expected => return false,
                    None => {}
                }
            }
        }
    }
    true
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_restored_machine_goes_on_like_the_one_that_was_archived() {
    assert!(same_after_restores(Mutants::NONE));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_snapshot_is_of_the_moment_of_the_freeze_whatever_comes_meanwhile() {
    assert!(same_meanwhile(Mutants::NONE));
}

#[test]
fn a_large_state_is_made_in_many_steps_and_is_the_one_that_is_made_at_once() {
    let mut old = new(ClusterLimits::default(), Mutants::NONE);
    let mut apply = |command: &Command| {
        let (mut bytes, at) = (Vec::new(), Applied { index: old.index().next(), clock_ms: 0 });
        command.encode(&mut bytes);
        old.apply(at, &bytes, &mut Vec::new()).unwrap();
        SessionId { shard: SHARD, opened: old.revision() }
    };
    for n in 1..=20_u128 {
        let token = SessionToken(n);
        let session = apply(&Command::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None });
        for ticket in 1..=500 {
            apply(&acquire(session, ticket, &format!("{n}/{ticket}"), true));
        }
    }
    let all = chunks(&mut old);
    let restore = || {
        let mut restore = Restore::new(ClusterLimits::default(), SHARD, 3, Mutants::NONE);
        all.iter().for_each(|chunk| restore.push(chunk).unwrap());
        restore
    };
    let (mut steps, mut count) = (restore().finish_in_steps(), 0);
    let mut machine = loop {
        count += 1;
        if let Some(machine) = steps.step() {
            break machine.unwrap();
        }
    };
    // Each record is looked at several times, some thousand in a step.
    assert!(count > 20, "10,000 keys were joined in {count} steps");
    machine.check();
    assert_eq!(machine.digest(), restore().finish().unwrap().digest());
    // It takes the place of the other, which goes in steps too.
    machine.discard(old);
    machine.discard_unfinished(restore().finish_in_steps());
    let drops = core::iter::from_fn(|| machine.has_garbage().then(|| machine.drop_garbage())).count();
    assert!(drops > 60, "twice 10,000 keys were dropped in {drops} steps");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_chunk_is_too_long_when_every_name_is_as_long_as_may_be() {
    let long = |kind: char, n: u32| name(&format!("{kind}{n:0511}"));
    let mut w = World::new();
    let session = w.open(1);
    for n in 0..900_u32 {
        let ticket = Ticket(2 * u64::from(n) + 1);
        let (key, resource) = (long('k', n), long('r', n));
        let class = Class::Fenced;
        let taken = Command::Acquire {
            session,
            ticket,
            key: key.clone(),
            class,
            resource: Some(resource.clone()),
            mode: Mode::Exclusive,
            wait: false,
            on_death: OnDeath::Release,
            registers: true,
        };
        let Reply::Granted { fence, .. } = w.reply(&taken) else { panic!("not granted") };
        w.apply(&Command::ClaimResource { resource, key: key.clone() });
        let act = OperatorAct::ForceRelease { key, epoch: fence.epoch() };
        w.apply(&Command::Operator { by: long('b', n), reason: long('w', n), act, release_now: 0 });
        let owner = Some(long('o', n));
        let token = SessionToken(u128::from(n) + 2);
        w.apply(&Command::OpenSession { token, ttl_ms: 0, owner: owner.clone(), incarnation: owner });
        let value = vec![n as u8; if n % 10 == 0 { 16 << 10 } else { 700 }].into();
        let ticket = Ticket(2 * u64::from(n) + 2);
        w.apply(&Command::Put { session, ticket, key: long('v', n), value });
    }
    let all = chunks(&mut w.machine);
    let restored = restore(ClusterLimits::default(), &all, 5, Mutants::NONE).unwrap();
    assert_eq!(restored.digest(), w.machine.digest());
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn what_is_left_out_or_taken_too_late_is_found() {
    for mutant in [
        Mutant::SnapshotLacksTickets,
        Mutant::SnapshotLacksEpochFloor,
        Mutant::SnapshotReversesQueues,
        Mutant::SnapshotLacksEndedSessions,
        Mutant::SnapshotLacksVersion,
    ] {
        assert!(!same_after_restores(Mutants::only(mutant)), "{mutant:?}");
    }
    assert!(!same_meanwhile(Mutants::only(Mutant::SnapshotNotFrozen)));
}

#[test]
fn the_longest_notes_and_slots_fit_their_chunks_and_are_those_of_the_freeze() {
    let long = |n: u64| format!("{n:0512}");
    let (mut w, [a]) = notes::world(ClusterLimits::default());
    for n in 1..=300 {
        w.apply(&once::once(a, n, &long(n), &long(n), 1));
        w.apply(&notes::set(a, 300 + n, n, &vec![1; if n % 10 == 0 { 16 << 10 } else { 1 }], false));
    }
    let (digest, whole) = (w.machine.digest(), chunks(&mut w.machine));
    w.machine.freeze();
    for (step, chunk) in (1..).zip(&whole) {
        // The keys lie before and behind what has been given.
        let n = step * 77 % 300 + 1;
        w.apply(&once::finish(a, 600 + step, n, 0));
        w.apply(&notes::retire(&long(n), 1));
        assert!(!w.machine.noted().is_empty() && w.machine.next_chunk().as_ref() == Some(chunk));
    }
    assert_eq!(restore(ClusterLimits::default(), &whole, 5, Mutants::NONE).unwrap().digest(), digest);
}

#[test]
fn the_format_is_that_of_the_cluster_version_at_the_freeze() {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ROLL_CALL });
    let a = w.open(1);
    let before = chunks(&mut w.machine);
    w.machine.freeze();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::NOTES });
    w.apply(&once::once(a, 1, "job", "mon", 1));
    w.apply(&notes::set(a, 2, 1, b"v", false));
    assert!(rest(&mut w.machine) == before && before.iter().all(|chunk| chunk[4] == 1));
    assert!(chunks(&mut w.machine).iter().all(|chunk| chunk[4] == 2));
    let before = chunks(&mut w.machine);
    w.machine.freeze();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ACCESS });
    w.does(&names::attach(&names::caller(&["cn:a"]), a, 1));
    w.enact(vec![], vec![]);
    assert!(rest(&mut w.machine) == before && chunks(&mut w.machine).iter().all(|chunk| chunk[4] == 3));
    let before = chunks(&mut w.machine);
    w.machine.freeze();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::LIMITS });
    w.does(&set_limits::set(&rights::admin(), &[(palisade_types::ClusterLimit::Sessions, 5)], 0));
    assert!(rest(&mut w.machine) == before && chunks(&mut w.machine).iter().all(|chunk| chunk[4] == 4));
    let before = chunks(&mut w.machine);
    w.machine.freeze();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::REPEATS });
    w.apply(&notes::set(a, 3, 1, b"w", false));
    assert!(rest(&mut w.machine) == before && chunks(&mut w.machine).iter().all(|chunk| chunk[4] == 5));
    let before = chunks(&mut w.machine);
    w.machine.freeze();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::BUDGETS });
    assert!(rest(&mut w.machine) == before && chunks(&mut w.machine).iter().all(|chunk| chunk[4] == 6));
}
