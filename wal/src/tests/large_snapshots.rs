//! Snapshots of many chunks: their pace beside the log, and the reuse of their files.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::{Mutants, Rng, SnapshotId};

use super::snapshots::{edge_of, state};
use super::{Run, SHARD, identity, recover};
use crate::archive::chunk_offset;
use crate::*;

fn chunks(last: u64, count: u32) -> Vec<Vec<u8>> {
    (0..count).map(|n| vec![last as u8, n as u8]).collect()
}

fn begin(run: &mut Run) -> u64 {
    run.grow(1, 1);
    let edge = edge_of(run.log.last().unwrap());
    run.wal.snapshot_begin(edge.index, edge.term, edge.chain, edge.clock_ms);
    edge.index.0
}

fn hand(run: &mut Run, count: u32) -> SnapshotId {
    chunks(begin(run), count).into_iter().for_each(|chunk| run.wal.snapshot_push(chunk.into()));
    run.wal.snapshot_finish().unwrap()
}

fn free(run: &Run) -> Vec<String> {
    run.disk.files().into_iter().filter(|file| file.contains("/free-")).collect()
}

/// Three snapshots were written, and the file of the first is free.
fn with_free_file() -> Run {
    let mut run = Run::fresh_of(1 << 20);
    run.wal.reuse_segments();
    for count in [66, 2, 2] {
        hand(&mut run, count);
        run.settle();
    }
    assert_eq!(free(&run).len(), 1);
    run
}

#[test]
fn a_snapshot_overwrites_an_old_file_and_cuts_off_the_rest() {
    for count in [3, 66, 70] {
        let mut run = with_free_file();
        let id = hand(&mut run, count);
        run.settle();
        assert_eq!((run.wal.take_snapshot_end(), free(&run)), (Some(Ok(id)), vec![]));
        assert_eq!(state(&run.disk, id), chunks(id.last.0, count).concat());
        assert_eq!(run.disk.read_part(&snapshot_file(SHARD, id.last), chunk_offset(count), 1), Ok(vec![]));
    }
}

#[test]
fn a_crash_while_a_file_is_reused_leaves_a_whole_snapshot_and_no_free_file() {
    for seed in 0..96 {
        let mut run = with_free_file();
        let (old, new) = (run.wal.snapshot().unwrap(), hand(&mut run, 3));
        for _ in 0..seed % 12 {
            run.begin();
            run.end_one();
        }
        run.begin();
        run.disk.crash(&mut Rng::new(seed));
        let id = recover(&run.disk).unwrap().snapshot.unwrap();
        assert!(id == old || id == new, "seed {seed}");
        assert_eq!(state(&run.disk, id), chunks(id.last.0, id.chunks).concat());
        let mut run = Run::start(run.disk, 2);
        run.settle();
        assert!(free(&run).is_empty(), "seed {seed}");
    }
}

#[test]
fn the_free_file_gives_way_to_a_segment_and_to_a_snapshot_on_a_full_disk() {
    let mut run = with_free_file();
    run.disk.set_quota(Some(run.disk.used()));
    (0..3).for_each(|_| run.append(1, 200 << 10));
    run.settle();
    assert!(free(&run).is_empty() && !run.wal.is_out_of_space());

    let mut run = with_free_file();
    hand(&mut run, 3);
    run.disk.set_quota(Some(run.disk.used() - 1));
    run.settle();
    assert_eq!((run.wal.take_snapshot_end(), free(&run)), (Some(Err(SnapshotLost::NoSpace)), vec![]));
}

/// The turns that a snapshot of 6 MiB takes, if each turn logs so many bytes and each operation takes a turn.
fn turns(logged: usize) -> usize {
    let mut run = Run::fresh_of(32 << 20);
    begin(&mut run);
    let (mut left, mut turns) = (256, 0);
    while run.wal.is_writing_snapshot() {
        run.append(1, logged);
        while run.wal.snapshot_wants_chunk() {
            run.wal.snapshot_push(Bytes::from(vec![left as u8; 24 << 10]));
            left -= 1;
            if left == 0 {
                run.wal.snapshot_finish();
            }
        }
        run.begin();
        // Reads may end in any order.
        run.open_ops.make_contiguous().reverse();
        while run.end_one() {}
        turns += 1;
    }
    assert!(matches!(run.wal.take_snapshot_end(), Some(Ok(_))));
    turns
}

#[test]
fn a_snapshot_takes_small_steps_unless_the_log_outruns_it() {
    assert!(turns(100) >= 128);
    assert!(turns(256 << 10) <= 24);
}

#[test]
fn a_routine_snapshot_keeps_up_with_a_log_that_is_mostly_padding() {
    let mut run = Run::fresh_of(32 << 20);
    begin(&mut run);
    run.wal.snapshot_is_routine(1 << 20, 1 << 20);
    (0..16).for_each(|n| run.wal.snapshot_push(Bytes::from(vec![n; 64 << 10])));
    run.wal.snapshot_finish();
    // No time passes, so only the growth of the log moves the snapshot on.
    let pages = (0..2_000).find(|_| {
        run.append(1, 10);
        run.settle();
        !run.wal.is_writing_snapshot()
    });
    assert!(pages.is_some_and(|pages| pages > 1_000), "{pages:?}");
}

#[test]
fn chunks_for_peers_are_read_concurrently_and_come_in_order() {
    let mut run = with_free_file();
    let id = hand(&mut run, 12);
    run.settle();
    (0..12).for_each(|chunk| run.wal.read_chunk(chunk.into(), id, chunk));
    run.begin();
    assert_eq!(run.open_ops.len(), 8);
    run.open_ops.make_contiguous().reverse();
    run.settle();
    let read: Vec<_> =
        core::iter::from_fn(|| run.wal.take_chunk()).map(|(_, chunk)| chunk.unwrap()).collect();
    assert_eq!(read, chunks(id.last.0, 12));
}

#[test]
fn a_start_shows_the_whole_snapshot_after_a_damaged_one() {
    let mut run = with_free_file();
    let last = run.wal.snapshot().unwrap().last;
    run.disk.flip(&snapshot_file(SHARD, last), chunk_offset(1) * 8);
    let mut shown = vec![];
    let mut show = |number, chunk: &[u8]| shown.push((number, chunk[0]));
    prepare_shard_into(&run.disk, &identity(), SHARD, Mutants::NONE, &mut show).unwrap();
    assert_eq!(shown, [(0, 3), (0, 2), (1, 2)]);
}
