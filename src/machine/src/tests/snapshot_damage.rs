//! Snapshots that are not what was written: refused, or a machine that is sound. And the bytes of a small one.

use super::snapshot::{chunks, new, restore};
use super::*;
use crate::{Restore, SnapshotFault};
use palisade_types::Rng;

const HEADER: usize = 20;

/// Makes the checksum of a chunk that was changed fit again.
fn seal(chunk: &mut [u8]) {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&chunk[..16]);
    hasher.update(&chunk[HEADER..]);
    let crc = hasher.finalize();
    chunk[16..HEADER].copy_from_slice(&crc.to_le_bytes());
}

/// A machine in the middle of a random log.
fn machine_at(world: usize, share: usize) -> (ClusterLimits, Machine) {
    let (limits, log) = random::log(0, world);
    let mut machine = new(limits, Mutants::NONE);
    for (at, bytes) in &log[..log.len() * share / 8] {
        machine.apply(*at, bytes, &mut Vec::new()).unwrap();
    }
    (limits, machine)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_changed_archive_is_refused_or_gives_a_sound_machine() {
    let mut rng = Rng::new(21);
    let (mut refused, mut sound) = (0, 0);
    for (world, share) in [(0, 4), (1, 7), (2, 3), (3, 6), (4, 5), (7, 5), (8, 6), (9, 6), (10, 5), (12, 6)] {
        let (limits, mut machine) = machine_at(world, share);
        let whole = chunks(&mut machine);
        for _ in 0..1_500 {
            let mut changed = whole.clone();
            let at = rng.below(changed.len() as u64) as usize;
            let chunk = &mut changed[at];
            for _ in 0..rng.between(1, 3) {
                if chunk.len() > HEADER {
                    let byte = HEADER + rng.below((chunk.len() - HEADER) as u64) as usize;
                    chunk[byte] = match rng.below(4) {
                        0 => rng.below(256) as u8,
                        1 => chunk[byte] ^ (1 << rng.below(8)),
                        2 => chunk[byte].wrapping_add(1),
                        _ => 0xff,
                    };
                }
            }
            seal(chunk);
            match restore(limits, &changed, 5, Mutants::NONE) {
                Ok(machine) => {
                    machine.check();
                    sound += 1;
                }
                Err(_) => refused += 1,
            }
        }
    }
    assert!(refused > 1_000 && sound > 100, "{refused} refused, {sound} sound");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn any_flipped_bit_of_keys_notes_and_jobs_is_refused_or_gives_a_machine_that_goes_on() {
    flip_each_bit(once::some_of_everything().machine);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn any_flipped_bit_of_the_document_and_the_owners_is_refused_or_gives_a_machine_that_goes_on() {
    flip_each_bit(rights::some_of_everything().machine);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn any_flipped_bit_of_the_limits_and_lost_claims_is_refused_or_gives_a_machine_that_goes_on() {
    flip_each_bit(set_limits::some_of_everything().machine);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn any_flipped_bit_of_packed_keys_is_refused_or_gives_a_machine_that_goes_on() {
    flip_each_bit(reserves::some_of_everything().machine);
}

fn flip_each_bit(mut machine: Machine) {
    use crate::snapshot::section;
    let whole = chunks(&mut machine);
    let is_wanted =
        |at: &usize| matches!(whole[*at][6].into(), section::LOCKS | section::IDLE | section::KEPT..);
    for at in (0..whole.len()).filter(is_wanted) {
        for bit in HEADER * 8..whole[at].len() * 8 {
            let mut changed = whole.clone();
            changed[at][bit / 8] ^= 1 << (bit % 8);
            seal(&mut changed[at]);
            let Ok(mut machine) = restore(random::small(), &changed, 5, Mutants::NONE) else { continue };
            machine.check();
            for session in machine.list_sessions(None, 9).0.iter().map(|row| row.session) {
                notes::alone(
                    &mut machine,
                    &Command::EndSession { session, cause: Cause::Closed, release_now: 50, outage: None },
                );
                machine.check();
            }
        }
    }
}

#[test]
fn any_bytes_and_any_order_of_chunks_are_refused_without_a_panic() {
    refuses_any_bytes_and_order(machine_at(3, 7));
    refuses_any_bytes_and_order((random::small(), once::some_of_everything().machine));
    refuses_any_bytes_and_order((random::small(), rights::some_of_everything().machine));
}

fn refuses_any_bytes_and_order((limits, mut machine): (ClusterLimits, Machine)) {
    let mut rng = Rng::new(22);
    let whole = chunks(&mut machine);
    for _ in 0..2_000 {
        let mut chunk: Vec<u8> = (0..rng.below(200)).map(|_| rng.below(256) as u8).collect();
        if chunk.len() >= HEADER && rng.per_mille(700) {
            chunk[..6].copy_from_slice(&whole[0][..6]);
            chunk[6..8].copy_from_slice(&(rng.below(32) as u16).to_le_bytes());
            let len = (chunk.len() - HEADER) as u32;
            chunk[12..16].copy_from_slice(&len.to_le_bytes());
            seal(&mut chunk);
        }
        let mut restore = Restore::new(limits, SHARD, 1, Mutants::NONE);
        let is_with_head = rng.per_mille(500);
        if is_with_head {
            restore.push(&whole[0]).unwrap();
        }
        if restore.push(&chunk).is_ok() {
            assert!(restore.finish().is_err());
        }
    }
    for missing in 0..whole.len() {
        let mut fewer = whole.clone();
        fewer.remove(missing);
        assert!(matches!(restore(limits, &fewer, 1, Mutants::NONE), Err(SnapshotFault::Misplaced { .. })));
        let mut twice = whole.clone();
        twice.insert(missing, whole[missing].clone());
        assert!(restore(limits, &twice, 1, Mutants::NONE).is_err());
    }
}

#[test]
fn a_chunk_is_read_at_any_address() {
    let mut machine = reserves::some_of_everything().machine;
    let whole = chunks(&mut machine);
    for shift in 0..16 {
        let mut restore = Restore::new(random::small(), SHARD, 1, Mutants::NONE);
        for chunk in &whole {
            restore.push(&[&[0; 16][..shift], chunk].concat()[shift..]).unwrap();
        }
        assert_eq!(chunks(&mut restore.finish().unwrap()), whole);
    }
}

#[test]
fn what_is_wrong_with_a_chunk_is_said() {
    let (limits, mut machine) = machine_at(3, 4);
    let whole = chunks(&mut machine);
    let restore = || Restore::new(limits, SHARD, 1, Mutants::NONE);
    let mut flipped = whole[0].clone();
    flipped[HEADER] ^= 1;
    assert!(matches!(restore().push(&flipped), Err(SnapshotFault::Damaged { chunk: 0, .. })));
    let mut newer = whole[0].clone();
    newer[4] = 10;
    seal(&mut newer);
    assert_eq!(restore().push(&newer), Err(SnapshotFault::Newer { chunk: 0, format: 10 }));
    let mut other_format = whole[0].clone();
    other_format[4] = other_format[4] % 6 + 1;
    seal(&mut other_format);
    assert!(matches!(restore().push(&other_format), Err(SnapshotFault::Misplaced { chunk: 0, .. })));
    let mut other = Restore::new(limits, ShardId(5), 1, Mutants::NONE);
    assert_eq!(other.push(&whole[0]), Err(SnapshotFault::Foreign("its shard")));
    let limits = ClusterLimits { sessions: limits.sessions + 1, ..limits };
    let mut other = Restore::new(limits, SHARD, 1, Mutants::NONE);
    assert_eq!(other.push(&whole[0]), Err(SnapshotFault::Foreign("a limit of its cluster")));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn any_flipped_bit_of_pools_offers_and_dates_is_refused_or_gives_a_machine_that_goes_on() {
    flip_each_bit(pools::some_of_everything().machine);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn any_flipped_bit_of_drained_places_and_paused_jobs_is_refused_or_gives_a_machine_that_goes_on() {
    flip_each_bit(service::some_of_everything().machine);
}

#[test]
fn a_freeze_that_is_given_up_leaves_nothing_behind() {
    let (_, mut machine) = machine_at(3, 6);
    let (digest, whole) = (machine.digest(), chunks(&mut machine));
    machine.freeze();
    machine.next_chunk();
    machine.thaw();
    assert!(!machine.is_frozen() && machine.next_chunk().is_none());
    assert_eq!((machine.digest(), chunks(&mut machine)), (digest, whole));
}

/// Makes the golden file of the schedules in format 8 anew, which is right only until the format is released:
/// `cargo test -p palisade-machine --lib print_the_golden -- --ignored --nocapture | sed -n 's/^golden //p' | xxd -r -p`
#[test]
#[ignore = "prints bytes"]
fn print_the_golden_file() {
    let mut machine = expectations::some_of_everything().machine;
    for line in chunks(&mut machine).concat().chunks(64) {
        let hex: alloc::string::String = line.iter().map(|b| alloc::format!("{b:02x}")).collect();
        std::println!("\ngolden {hex}");
    }
}

/// The bytes of format 1: the file is read and written again as it is for as long as the format is.
#[test]
fn the_bytes_of_format_1_are_those_of_the_golden_file() {
    read_and_write_again(include_bytes!("snapshot_v1.golden"));
}

#[test]
fn the_bytes_of_format_2_are_those_of_the_golden_file() {
    let machine = read_and_write_again(include_bytes!("snapshot_v2.golden"));
    let (model, job) = (once::some_of_everything().model, name("job"));
    assert_eq!(machine.list_notes("", None, 9).0, model.notes());
    assert_eq!(machine.list_runs(&job, None, 9, 5_000).0, model.runs(&job, 5_000));
}

#[test]
fn the_bytes_of_format_3_are_those_of_the_golden_file() {
    let machine = read_and_write_again(include_bytes!("snapshot_v3.golden"));
    let model = rights::some_of_everything().model;
    assert_eq!(machine.access(), model.access());
    for session in model.list_sessions(None, 9).0.iter().map(|row| row.session) {
        assert_eq!(machine.owner_of(session), Some(model.caller_of(session)).filter(|it| !it.is_anonymous()));
    }
}

#[test]
fn the_bytes_of_format_4_are_those_of_the_golden_file() {
    let machine = read_and_write_again(include_bytes!("snapshot_v4.golden"));
    let w = pools::some_of_everything();
    assert_eq!(machine.limits(), w.model.limits());
    assert_eq!(machine.list_pools("", None, 9).0, w.model.pools());
    assert_eq!(machine.date(w.clock_ms), Some(pools::DATE + 60_000));
    for key in ["gpus", "gpus#2", "job", "a/k"].map(name) {
        assert_eq!(machine.describe(&key, w.now()), w.model.describe(&key, w.now()));
    }
    assert_eq!(machine.jobs.newest(&name("job")).map(|(_, run)| (run.tries, run.stops)), Some((0, 1)));
    let session = machine.session_by_token(SessionToken(1)).unwrap().session;
    assert!(machine.lost(session).eq([Ticket(11), Ticket(10)]));
}

#[test]
fn format_8_is_one_chunk_before_the_chunks_of_an_earlier_format() {
    let (first, rest) = (include_bytes!("snapshot_v8.golden"), include_bytes!("snapshot_v4.golden"));
    let mut machine = read(&[&first[..], rest].concat());
    assert!(chunks(&mut machine).concat() == rest, "the first chunk is only read");
    assert_eq!(machine.provisional_since(), Some(1_800_000_000_123));
    let mut twice = Restore::new(random::small(), SHARD, 3, Mutants::NONE);
    assert!(twice.push(first).is_ok() && twice.push(first).is_err());
}

pub(super) fn read_and_write_again(golden: &[u8]) -> Machine {
    let mut machine = read(golden);
    assert!(chunks(&mut machine).concat() == golden, "the bytes of a released format changed");
    machine
}

fn read(golden: &[u8]) -> Machine {
    let mut restore = Restore::new(random::small(), SHARD, 3, Mutants::NONE);
    let mut rest = golden;
    while !rest.is_empty() {
        let len = u32::from_le_bytes([rest[12], rest[13], rest[14], rest[15]]) as usize + HEADER;
        restore.push(&rest[..len]).unwrap();
        rest = &rest[len..];
    }
    let machine = restore.finish().unwrap();
    machine.check();
    machine
}

#[test]
fn the_state_of_a_cluster_whose_version_is_unknown_here_is_refused_with_its_first_chunk() {
    let limits = ClusterLimits::default();
    let mut machine = new(limits, Mutants::NONE);
    machine.version = ClusterVersion(ClusterVersion::NEWEST.0 + 1);
    let first = chunks(&mut machine).remove(0);
    let fault = Restore::new(limits, SHARD, 1, Mutants::NONE).push(&first).unwrap_err();
    assert_eq!(fault, SnapshotFault::Ahead { version: u64::from(machine.version.0) });
}
