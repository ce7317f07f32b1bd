//! What a backup can still get from a damaged shard.

use alloc::vec::Vec;
use palisade_types::{Block, LogIndex, Rng};

use super::repair::{log, make_ready, names, open, perform, prepare, rot};
use super::{SHARD, identity, recover};
use crate::*;

/// Returns the last index, after checking that the result is a part of `original` without gaps.
fn salvaged(disk: &SimDisk, original: &[Block]) -> u64 {
    let intact = salvage_shard(disk, &identity(), SHARD).unwrap();
    let start = intact.snapshot.map_or(0, |id| id.last.0 as usize);
    let edges = |blocks: &[Block]| blocks.iter().map(Block::edge).collect::<Vec<_>>();
    assert_eq!(edges(&intact.blocks), edges(&original[start..][..intact.blocks.len()]));
    let mut chunks = 0;
    intact.read_snapshot(disk, &identity(), SHARD, &mut |_| chunks += 1).unwrap();
    assert_eq!(chunks, intact.snapshot.map_or(0, |id| id.chunks));
    intact.end().map_or(0, |end| end.index.0)
}

#[test]
fn after_any_flipped_bit_the_log_is_salvaged_up_to_the_damage_before_and_during_the_repair() {
    let mut repairs = 0;
    for seed in 0..300 {
        let (run, mut rng) = (log(seed % 2 == 0), Rng::new(seed));
        let (mut disk, original) = (run.disk, run.log);
        let files: Vec<_> = disk
            .files()
            .into_iter()
            .filter(|file| file.contains("/wal-") || file.contains("/snap-"))
            .collect();
        let file = &files[rng.below(files.len() as u64) as usize];
        let len = disk.read(file).unwrap().len() as u64;
        // The beginning of a page is rarely padding.
        assert!(disk.flip(file, (rng.below(len / PAGE as u64) * PAGE as u64 + rng.below(100)) * 8));
        let before = salvaged(&disk, &original);
        if let Ok(whole) = recover(&disk) {
            assert!(before >= Intact::of(whole).end().unwrap().index.0, "seed {seed}");
            continue;
        }
        let (recovered, _) = make_ready(&mut disk).unwrap();
        assert!(before + 1 >= recovered.repair.as_ref().unwrap().first_suspect.0, "seed {seed}");
        let mut run = open(disk, recovered, 7);
        run.settle();
        assert_eq!(salvaged(&run.disk, &original), before, "seed {seed}");
        repairs += 1;
    }
    assert!(repairs > 50, "{repairs}");
}

#[test]
fn what_a_repair_has_fetched_is_salvaged_once_it_reaches_beyond_the_damage() {
    for with_snapshot in [false, true] {
        let mut run = log(with_snapshot);
        rot(&mut run.disk);
        let (mut disk, original) = (run.disk, run.log);
        let before = salvaged(&disk, &original);
        let (recovered, _) = make_ready(&mut disk).unwrap();
        let from = recovered.base.index;
        let mut run = open(disk, recovered, 7);
        run.settle();
        for block in original.iter().filter(|block| block.last() > from) {
            run.persist += 1;
            run.wal.append(run.persist, None, None, alloc::vec![block.clone()], LogIndex(0));
            run.settle();
            assert_eq!(salvaged(&run.disk, &original), before.max(block.last().0));
        }
    }
}

#[test]
fn a_state_that_was_given_up_as_a_whole_is_salvaged_with_its_snapshot() {
    let run = log(true);
    let (mut disk, original) = (run.disk, run.log);
    for op in reseed_steps(&disk, &identity(), SHARD, "a test").unwrap() {
        perform(&mut disk, op);
    }
    let (recovered, _) = make_ready(&mut disk).unwrap();
    assert_eq!(recovered.snapshot, None);
    assert!(salvage_shard(&disk, &identity(), SHARD).unwrap().snapshot.is_some());
    assert_eq!(salvaged(&disk, &original), original.len() as u64);
}

#[test]
fn entries_that_were_replaced_after_the_damage_do_not_count_as_committed() {
    let mut run = super::Run::fresh();
    for _ in 0..3 {
        run.append(1, 40);
        run.settle();
    }
    let replaced = run.log.clone();
    run.log.truncate(1);
    let marked = super::block(&run.log, 2, 1, 900);
    run.log.push(marked.clone());
    run.persist += 1;
    run.wal.append(
        run.persist,
        Some(super::hard(2, 1)),
        Some(LogIndex(1)),
        alloc::vec![marked.clone()],
        LogIndex(0),
    );
    run.settle();
    run.append(2, 40);
    run.settle();
    run.persist += 1;
    let committed = palisade_types::HardState { commit: LogIndex(3), ..super::hard(3, 1) };
    run.wal.append(run.persist, Some(committed), None, Vec::new(), LogIndex(3));
    run.pass(20);
    let find = |file: alloc::string::String| {
        let at = run
            .disk
            .read(&file)
            .ok()?
            .windows(marked.bytes().len())
            .position(|it| it == &marked.bytes()[..])?;
        Some((file, at as u64))
    };
    let (file, at) = run.disk.files().into_iter().find_map(find).unwrap();
    assert!(run.disk.flip(&file, (at + 300) * 8));
    assert_eq!(salvaged(&run.disk, &replaced), 3);
    assert!(salvage_shard(&run.disk, &identity(), SHARD).unwrap().committed <= LogIndex(1));
}

#[test]
fn a_fetched_entry_of_a_later_term_is_preferred_to_a_longer_log_from_before_the_repair() {
    let mut run = log(false);
    rot(&mut run.disk);
    let mut disk = run.disk;
    assert!(salvaged(&disk, &run.log) > 1);
    let (recovered, _) = make_ready(&mut disk).unwrap();
    let mut run = open(disk, recovered, 7);
    run.settle();
    run.append(2, 40);
    run.settle();
    assert_eq!(salvaged(&run.disk, &run.log), 1);
}

/// Damages a shard in repair in one of the ways that begin the repair again.
fn harm(disk: &mut SimDisk, kind: u64) {
    let segments: Vec<_> = disk.files().into_iter().filter(|file| file.contains("/wal-")).collect();
    match kind {
        0 => disk.put(&repair_file(SHARD), &[0; 2 * PAGE]),
        1 if disk.read(&repair_file(SHARD)).is_ok() => disk.remove(&repair_file(SHARD)),
        2 => reseed_steps(disk, &identity(), SHARD, "a test")
            .unwrap()
            .into_iter()
            .for_each(|op| perform(disk, op)),
        _ => segments.last().into_iter().for_each(|file| _ = disk.flip(file, 100)),
    }
}

#[test]
fn repairs_that_begin_again_and_again_lose_nothing_and_take_bounded_space() {
    for seed in 0..60 {
        let (mut run, mut rng) = (log(seed % 2 == 0), Rng::new(seed));
        let last = run.disk.files().into_iter().filter(|file| file.contains("/wal-")).nth(3).unwrap();
        assert!(run.disk.flip(&last, (DATA_START + 100) * 8));
        let (mut disk, original) = (run.disk, run.log);
        let (before, files) = (salvaged(&disk, &original), names(&disk).len());
        assert!(before > 0);
        for round in 0..25 {
            // Some starts end in the middle of a step.
            if round > 0 && rng.below(3) == 0 {
                for _ in 0..=rng.below(2) {
                    let Preparation::Steps { ops, .. } = prepare(&disk).unwrap() else { break };
                    ops.into_iter().take(2).for_each(|op| perform(&mut disk, op));
                }
            } else {
                let (recovered, _) = make_ready(&mut disk).unwrap();
                assert!(recovered.repair.is_some(), "seed {seed}, round {round}");
                let mut run = open(disk, recovered, round);
                run.settle();
                disk = run.disk;
                assert!(names(&disk).len() <= files + 8, "seed {seed}: {:?}", names(&disk));
                harm(&mut disk, 2 + rng.below(2));
            }
            harm(&mut disk, rng.below(2));
            assert_eq!(salvaged(&disk, &original), before, "seed {seed}, round {round}");
        }
    }
}

#[test]
fn the_furthest_fetch_outlasts_later_repairs_and_all_sets_go_when_one_succeeds() {
    let mut run = log(false);
    rot(&mut run.disk);
    let (mut disk, original) = (run.disk, run.log);
    let mut furthest = salvaged(&disk, &original);
    for fetched in [1, 12, 2, 15, 0, 3, 1, 18] {
        let (recovered, _) = make_ready(&mut disk).unwrap();
        let mut run = open(disk, recovered, 7);
        run.settle();
        run.wal.append(1, None, None, original[..fetched].to_vec(), LogIndex(0));
        run.settle();
        furthest = furthest.max(fetched as u64);
        assert_eq!(salvaged(&run.disk, &original), furthest);
        if fetched == original.len() {
            // A crash after the marker's removal leaves the files for the next start.
            run.disk.remove(&repair_file(SHARD));
            let (recovered, _) = make_ready(&mut run.disk).unwrap();
            assert_eq!(recovered.repair, None);
            let mut run = open(run.disk, recovered, 8);
            run.settle();
            return assert!(!names(&run.disk).iter().any(|name| name.starts_with("damaged-")));
        }
        disk = run.disk;
        harm(&mut disk, 0);
    }
    unreachable!("the last repair fetches everything");
}

#[test]
fn a_repair_whose_marker_has_vanished_begins_again() {
    for with_snapshot in [false, true] {
        let mut run = log(with_snapshot);
        let last = run.disk.files().into_iter().filter(|file| file.contains("/wal-")).nth(4).unwrap();
        assert!(run.disk.flip(&last, (DATA_START + 100) * 8));
        let (mut disk, original) = (run.disk, run.log);
        let before = salvaged(&disk, &original);
        for seed in 0..3 {
            let (recovered, _) = make_ready(&mut disk).unwrap();
            assert!(recovered.repair.is_some());
            let mut run = open(disk, recovered, seed);
            run.settle();
            disk = run.disk;
            assert_eq!(salvaged(&disk, &original), before);
            harm(&mut disk, 1);
        }
    }
}
