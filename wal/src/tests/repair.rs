//! Repairs: the marker comes first, what cannot be used is set aside, the log is begun anew, and a crash
//! anywhere in between leads to the same.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use palisade_types::{
    Acquaintance, Incarnation, LogIndex, Mutants, NodeId, Rng, ShardId, Start, StartNonce, Term, Time,
};

use super::damage::near_content;
use super::{Run, SHARD, config, hard, identity};
use crate::*;

pub(super) fn prepare(disk: &SimDisk) -> Result<Preparation, RecoverError> {
    prepare_shard(disk, &identity(), SHARD, Mutants::NONE)
}

pub(super) fn perform(disk: &mut SimDisk, op: DiskOp) {
    let id = op.id();
    disk.begin(op);
    disk.complete(id).unwrap();
}

/// Performs all that a start has to do first; how many operations that were.
pub(super) fn make_ready(disk: &mut SimDisk) -> Result<(Recovered, usize), RecoverError> {
    let mut done = 0;
    for _ in 0..6 {
        match prepare(disk)? {
            Preparation::Ready(recovered) => return Ok((*recovered, done)),
            Preparation::Steps { ops, .. } => {
                done += ops.len();
                ops.into_iter().for_each(|op| perform(disk, op));
            }
        }
    }
    panic!("a start has work without end");
}

/// A log of several segments, with a snapshot in its midst, or without one.
pub(super) fn log(with_snapshot: bool) -> Run {
    let mut run = Run::fresh();
    for round in 0..6 {
        for len in [900, 3000, 40] {
            run.append(1, len);
            run.settle();
        }
        if with_snapshot && round == 2 {
            run.snapshot();
        }
    }
    run.pass(20);
    run
}

/// A bit in the body of the first batch of the second segment.
pub(super) fn rot(disk: &mut SimDisk) {
    assert!(disk.flip(&segment_file(SHARD, 2), (DATA_START + 300) * 8));
}

pub(super) fn names(disk: &SimDisk) -> Vec<String> {
    disk.files().into_iter().filter_map(|f| f.strip_prefix("shard-0000/").map(ToString::to_string)).collect()
}

pub(super) fn open(disk: SimDisk, recovered: Recovered, seed: u64) -> Run {
    let log = recovered.blocks;
    let wal = Wal::open(config(seed), recovered.tail, Time::ZERO);
    Run { disk, wal, now: Time::ZERO, log, persist: 0, open_ops: Default::default() }
}

#[test]
fn damage_is_put_on_record_set_aside_and_the_log_begun_anew() {
    for with_snapshot in [false, true] {
        let mut run = log(with_snapshot);
        let snapshot = run.wal.snapshot();
        rot(&mut run.disk);
        let mut disk = run.disk;
        let before = names(&disk).iter().filter(|n| n.starts_with("wal-")).count();
        let (recovered, _) = make_ready(&mut disk).unwrap();
        let repair = recovered.repair.clone().expect("a repair");
        assert_eq!((repair.kind, repair.offset), (RepairKind::Damaged, DATA_START));
        assert_eq!(repair.file, segment_file(SHARD, 2));
        assert!(repair.first_suspect > snapshot.map_or(LogIndex(1), |s| s.last));
        assert_eq!(repair.may_have_acknowledged_upto, Some(LogIndex(18)));
        assert_eq!((recovered.snapshot, recovered.blocks.len()), (snapshot, 0));
        assert_eq!(recovered.base.index, snapshot.map_or(LogIndex(0), |s| s.last));
        assert_eq!((recovered.hard_state.term, recovered.hard_state.vote), (Term(1), Some(NodeId(1))));
        let aside = names(&disk).iter().filter(|n| n.starts_with("damaged-")).count();
        assert_eq!(aside, before, "{:?}", names(&disk));

        // What a leader sends is kept over restarts, and so is the marker, until it is taken away.
        let original = run.log.clone();
        let from = recovered.base.index;
        let mut run = open(disk, recovered, 7);
        run.settle();
        for block in original.iter().filter(|b| b.last() > from) {
            run.persist += 1;
            run.wal.append(run.persist, Some(hard(2, 0)), None, vec![block.clone()], LogIndex(0));
            run.settle();
        }
        let (recovered, done) = make_ready(&mut run.disk.clone()).unwrap();
        assert_eq!(done, 0);
        assert_eq!(recovered.repair, Some(repair));
        assert_eq!(recovered.blocks.last().map(|b| b.last()), Some(LogIndex(18)));
        run.wal.clear_repair();
        run.settle();
        assert!(run.wal.take_repair_cleared() && !run.wal.take_repair_cleared());
        assert!(!names(&run.disk).iter().any(|n| n.starts_with("damaged-") || n.starts_with("REPAIR")));
        let after = run.recovered();
        assert_eq!((after.repair, after.blocks.last().map(|b| b.last())), (None, Some(LogIndex(18))));
        assert_eq!(after.hard_state.term, Term(2));
    }
}

/// However often it crashes, between operations and within them, a start comes to the same repair.
#[test]
fn a_repair_begins_the_same_whenever_it_crashes() {
    let mut begun = log(true);
    rot(&mut begun.disk);
    let (expected, steps) = make_ready(&mut begun.disk.clone()).unwrap();
    assert!(steps > 4);
    for seed in 0..400 {
        let mut rng = Rng::new(seed);
        let mut disk = begun.disk.clone();
        for _ in 0..rng.below(5) {
            let mut left = rng.below(steps as u64 + 3);
            'process: while let Ok(Preparation::Steps { ops, .. }) = prepare(&disk) {
                for op in ops {
                    let id = op.id();
                    disk.begin(op);
                    if left == 0 {
                        disk.crash(&mut rng);
                        break 'process;
                    }
                    left -= 1;
                    disk.complete(id).unwrap();
                }
            }
            if let Ok(Preparation::Ready(recovered)) = prepare(&disk) {
                let mut run = open(disk, *recovered, seed);
                for _ in 0..rng.below(3) {
                    run.begin();
                    run.end_one();
                }
                run.begin();
                run.disk.crash(&mut rng);
                disk = run.disk;
            }
        }
        let (recovered, _) = make_ready(&mut disk).unwrap();
        assert_eq!(recovered.repair, expected.repair, "seed {seed}");
        assert_eq!((recovered.snapshot, recovered.base), (expected.snapshot, expected.base), "seed {seed}");
        assert_eq!(recovered.blocks.len(), 0, "seed {seed}");
        assert_eq!(recovered.hard_state, expected.hard_state, "seed {seed}");
    }
}

#[test]
fn damage_met_during_a_repair_begins_it_again() {
    let mut run = log(true);
    rot(&mut run.disk);
    let mut disk = run.disk;
    let (recovered, _) = make_ready(&mut disk).unwrap();
    let first = recovered.repair.clone().unwrap();
    let mut run = open(disk, recovered, 9);
    run.settle();
    let segment = names(&run.disk).iter().filter(|n| n.starts_with("wal-")).max().unwrap().clone();
    let file = std::format!("shard-0000/{segment}");
    run.disk.flip(&file, 100);
    let (recovered, done) = make_ready(&mut run.disk).unwrap();
    let second = recovered.repair.unwrap();
    assert!(done > 0 && second.file == file, "{second}");
    assert!(second.first_suspect <= first.first_suspect);
    assert!(second.may_have_acknowledged_upto >= first.may_have_acknowledged_upto);
    assert_eq!(crate::repair::aside_sets(&names(&run.disk)).len(), 2);
}

#[test]
fn every_way_to_lose_part_of_a_log_or_snapshot_is_repaired() {
    type Harm = fn(&mut SimDisk);
    let harms: [(&str, Harm); 5] = [
        ("a lost segment", |d| d.remove(&segment_file(SHARD, 2))),
        ("an unreadable segment", |d| d.set_unreadable(&segment_file(SHARD, 2), true)),
        ("a zeroed page", |d| d.overwrite(&segment_file(SHARD, 3), DATA_START, &[0; PAGE])),
        ("all segments", |d| {
            let segments = d.files().into_iter().filter(|f| f.contains("/wal-"));
            segments.collect::<Vec<_>>().iter().for_each(|f| d.remove(f));
        }),
        ("an unreadable marker", |d| d.put(&repair_file(SHARD), &[7; 2 * PAGE])),
    ];
    for (what, harm) in harms {
        let mut run = log(true);
        harm(&mut run.disk);
        let (recovered, done) = make_ready(&mut run.disk).unwrap();
        assert!(done > 0 && recovered.repair.is_some(), "{what}");
        assert_eq!(recovered.snapshot, run.wal.snapshot(), "{what}");
    }
    // A snapshot that the log does not reach back to.
    let mut run = log(true);
    let id = run.wal.snapshot().unwrap();
    run.wal.compact(LogIndex(u64::MAX));
    run.settle();
    run.disk.remove(&segment_file(SHARD, 1));
    run.disk.flip(&snapshot_file(SHARD, id.last), (PAGE as u64 + 300) * 8);
    let (recovered, _) = make_ready(&mut run.disk).unwrap();
    assert_eq!((recovered.snapshot, recovered.base.index), (None, LogIndex(0)));
    assert_eq!(recovered.repair.unwrap().kind, RepairKind::Damaged);
}

#[test]
fn where_nobody_can_help_the_damage_is_refused() {
    let mut run = log(false);
    let mut hard = run.disk.clone();
    hard.overwrite(&hard_state_file(SHARD), 0, &[0; 2 * PAGE]);
    assert!(matches!(prepare(&hard), Err(RecoverError::GenerationLost { .. })));
    let mut foreign = run.disk.clone();
    rot(&mut foreign);
    let other = Identity { node: NodeId(3), ..identity() };
    assert!(matches!(
        prepare_shard(&foreign, &other, SHARD, Mutants::NONE),
        Err(RecoverError::Foreign { .. })
    ));
    rot(&mut run.disk);
    let alone = Identity { voters: vec![NodeId(2)], ..identity() };
    let fault = prepare_shard(&run.disk, &alone, SHARD, Mutants::NONE).unwrap_err();
    assert!(matches!(fault, RecoverError::Damaged { offset: DATA_START, .. }), "{fault}");
}

#[test]
fn who_formed_a_cluster_alone_is_helped_once_others_have_joined() {
    let alone = Identity { voters: vec![NodeId(2)], ..identity() };
    let boot = |members: &[u32], known: &[u32]| BootRecord {
        members: members.iter().map(|n| (NodeId(*n), Incarnation(5))).collect(),
        known: known
            .iter()
            .map(|n| Acquaintance { node: NodeId(*n), start: Start { number: 1, nonce: StartNonce(9) } })
            .collect(),
        ..BootRecord::default()
    };
    let mut run = log(false);
    rot(&mut run.disk);
    for (identity, record, is_alone) in [
        (&alone, boot(&[], &[]), true),
        (&alone, boot(&[2], &[]), true),
        (&alone, boot(&[2], &[4]), false),
        (&identity(), boot(&[], &[]), false),
        (&identity(), boot(&[1, 2, 3], &[1, 3]), false),
        // All the others have left since.
        (&identity(), boot(&[1, 2, 3], &[]), true),
    ] {
        let mut disk = run.disk.clone();
        disk.put(BOOT_FILE, &Slots::create(identity.owner(ShardId(u32::MAX)), record.clone()).0);
        let steps = prepare_shard(&disk, identity, SHARD, Mutants::NONE);
        assert_eq!(steps.is_err(), is_alone, "{record:?}: {steps:?}");
    }
}

#[test]
fn a_suspect_tail_is_put_on_record_and_stays_there() {
    let mut run = Run::fresh();
    run.append(1, 100);
    run.append(1, 50);
    run.settle();
    run.append(2, 60);
    run.settle();
    let file = segment_file(SHARD, 1);
    let bytes = run.disk.read(&file).unwrap();
    let last = bytes.iter().rposition(|b| *b != 0).unwrap() as u64;
    run.disk.flip(&file, last * 8);
    let (recovered, done) = make_ready(&mut run.disk).unwrap();
    let suspect = RepairKind::Suspect { term: Term(2), index: LogIndex(3) };
    assert_eq!((done, recovered.blocks.len()), (2, 2));
    assert_eq!(recovered.repair.as_ref().map(|r| r.kind), Some(suspect));
    let mut next = open(run.disk, recovered, 8);
    next.settle();
    let (recovered, done) = make_ready(&mut next.disk).unwrap();
    assert_eq!((done, recovered.repair.as_ref().map(|r| r.kind)), (0, Some(suspect)));
    next.wal.clear_repair();
    next.settle();
    assert_eq!(next.recovered().repair, None);
}

#[test]
fn a_state_that_is_given_up_leaves_term_and_vote() {
    let mut run = log(true);
    for op in reseed_steps(&run.disk, &identity(), SHARD, "its hash differs").unwrap() {
        perform(&mut run.disk, op);
    }
    // It goes on for a moment.
    for _ in 0..3 {
        run.append(1, 5000);
        run.settle();
    }
    let (recovered, _) = make_ready(&mut run.disk).unwrap();
    let repair = recovered.repair.unwrap();
    assert_eq!((repair.kind, repair.first_suspect), (RepairKind::Whole, LogIndex(1)));
    assert_eq!((recovered.snapshot, recovered.base.index, recovered.blocks.len()), (None, LogIndex(0), 0));
    assert_eq!(recovered.hard_state.vote, Some(NodeId(1)));
}

/// The same state, a repair, or a refusal: nothing else comes of a changed directory.
fn judge(run: &Run, disk: &SimDisk, what: &str) -> &'static str {
    let mut disk = disk.clone();
    let Ok((r, _)) = make_ready(&mut disk) else { return "refused" };
    assert_eq!((r.hard_state.term, r.hard_state.vote), (Term(1), Some(NodeId(1))), "{what}");
    let last = r.tail.last();
    let log: Vec<_> = run.log.iter().filter(|b| b.last() > r.base.index && b.last() <= last).collect();
    assert_eq!(r.blocks.iter().collect::<Vec<_>>(), log, "{what}");
    if r.repair.is_some() {
        return "repaired";
    }
    assert_eq!(last, run.log.last().unwrap().last(), "{what}");
    "same"
}

/// Flips bits of a directory, those that this holds for: how often came which outcome.
fn bits(run: &Run, flipped: impl Fn(&[u8], u64, u64) -> bool) -> [usize; 3] {
    let mut counts = [0; 3];
    for file in run.disk.files() {
        let bytes = run.disk.read(&file).unwrap();
        for at in 0..bytes.len() as u64 {
            for bit in (0..8).filter(|bit| flipped(&bytes, at, *bit)) {
                let mut disk = run.disk.clone();
                assert!(disk.flip(&file, at * 8 + bit));
                match judge(run, &disk, &std::format!("{file} byte {at} bit {bit}")) {
                    "same" => counts[0] += 1,
                    "repaired" => counts[1] += 1,
                    _ => counts[2] += 1,
                }
            }
        }
    }
    counts
}

/// A directory with a snapshot.
fn with_snapshot() -> Run {
    let mut run = Run::fresh();
    for len in [600, 2000, 30, 900] {
        run.append(1, len);
        run.settle();
    }
    run.snapshot();
    run.append(1, 70);
    run.pass(20);
    run
}

/// Near what is written, and some of the zeros.
fn told_apart(bytes: &[u8], at: u64) -> bool {
    near_content(bytes, at) || at.is_multiple_of(97)
}

#[test]
fn a_flipped_bit_leaves_the_same_state_or_is_repaired_or_refused() {
    let [same, repaired, _] =
        bits(&with_snapshot(), |bytes, at, bit| told_apart(bytes, at) && (at * 8 + bit).is_multiple_of(61));
    assert!(same > 100 && repaired > 100, "{same} the same, {repaired} repaired");
}

#[test]
#[ignore = "every bit of a directory: minutes; .ci/long asks for it"]
fn every_flipped_bit_leaves_the_same_state_or_is_repaired_or_refused() {
    let [same, repaired, _] = bits(&with_snapshot(), |bytes, at, _| told_apart(bytes, at));
    assert!(same > 10_000 && repaired > 10_000, "{same} the same, {repaired} repaired");
}

/// Nothing is left out: zeros, unused pages, the segment made ahead, and what no reader looks at.
#[test]
#[ignore = "every bit of 104 KiB: a minute; .ci/long asks for it"]
fn every_bit_whatever_it_is_leaves_the_same_state_or_is_repaired_or_refused() {
    let mut run = Run::fresh_of(DATA_START + 2 * PAGE as u64);
    for len in [600, 2000] {
        run.append(1, len);
        run.settle();
    }
    run.pass(20);
    let bytes: usize = run.disk.files().iter().map(|file| run.disk.read(file).unwrap().len()).sum();
    assert_eq!(bytes, 104 * 1024, "{:?}", run.disk.files());
    let counts = bits(&run, |_, _, _| true);
    assert_eq!(counts.iter().sum::<usize>(), 8 * bytes);
    assert!(counts[..2].iter().all(|n| *n > 10_000), "same, repaired, refused: {counts:?}");
}

/// Cut at every length of the last two batches: the last, which nothing vouches for, may be suspect.
#[test]
fn a_log_cut_anywhere_in_its_last_batches_is_the_same_or_suspect_or_repaired() {
    let mut run = Run::fresh();
    for len in [3000, 3500] {
        run.append(1, len);
        run.settle();
    }
    let file = segment_file(SHARD, 1);
    let mut seen = [0; 3];
    for at in DATA_START..=DATA_START + 2 * PAGE as u64 {
        let mut disk = run.disk.clone();
        disk.cut(&file, at);
        let (r, _) = make_ready(&mut disk).unwrap();
        match (r.repair.map(|r| r.kind), r.blocks.len()) {
            (None, 2) => seen[0] += 1,
            (Some(RepairKind::Suspect { index: LogIndex(2), .. }), 1) => seen[1] += 1,
            (Some(RepairKind::Damaged), 0) => seen[2] += 1,
            other => panic!("cut at {at}: {other:?}"),
        }
    }
    assert!(seen.iter().all(|n| *n > 100), "{seen:?}");
}

/// A pass over the files of a log that goes on; what it finds first.
fn scrub(disk: &SimDisk) -> Result<usize, RecoverError> {
    let files = scrub_files(disk, SHARD).unwrap();
    let mut pass = Scrub::new(&identity(), SHARD);
    files.iter().try_for_each(|file| pass.look(disk, file))?;
    Ok(files.len())
}

#[test]
fn a_scrub_finds_what_rots_in_files_that_are_not_written_any_more() {
    let mut run = log(true);
    assert!(scrub(&run.disk).unwrap() >= 4);
    let segments = scrub_files(&run.disk, SHARD).unwrap();
    let snapshot = segments.iter().rev().find_map(|f| match f {
        ScrubFile::Snapshot(last, true) => Some(*last),
        _ => None,
    });
    let snapshot = snapshot_file(SHARD, snapshot.unwrap());
    for (file, at) in [
        (segment_file(SHARD, 1), 50),
        (segment_file(SHARD, 2), DATA_START + 300),
        (segment_file(SHARD, 2), DATA_START + 10),
        (snapshot.clone(), 60),
        (snapshot, PAGE as u64 + 200),
    ] {
        let mut disk = run.disk.clone();
        disk.flip(&file, at * 8);
        let fault = scrub(&disk).unwrap_err();
        assert!(matches!(&fault, RecoverError::Damaged { .. }), "{file} at {at}: {fault}");
        assert!(prepare(&disk).is_ok());
    }
    let mut unreadable = run.disk.clone();
    unreadable.set_unreadable(&segment_file(SHARD, 2), true);
    assert!(matches!(scrub(&unreadable), Err(RecoverError::Source(SourceError::Io { .. }))));
    // What is compacted or goes on being written meanwhile is no damage.
    let files = scrub_files(&run.disk, SHARD).unwrap();
    run.wal.compact(LogIndex(u64::MAX));
    run.append(1, 900);
    run.settle();
    let mut pass = Scrub::new(&identity(), SHARD);
    files.iter().for_each(|file| pass.look(&run.disk, file).unwrap());
}
