//! Full and failing disks.

use palisade_types::Time;

use super::{Run, SMALL_SEGMENT};
use crate::*;

const EIO: i32 = 5;
const EROFS: i32 = 30;

#[test]
fn a_full_disk_stops_the_log_at_the_end_of_the_segment_and_lets_it_go_on_when_there_is_room() {
    let mut run = Run::fresh();
    let full = run.disk.used() + PAGE as u64;
    run.disk.set_quota(Some(full));
    let end = |run: &mut Run| {
        run.begin();
        let Some(id) = run.open_ops.pop_front() else { return false };
        let result = run.disk.complete(id);
        run.wal.on_done(run.now, id, result).unwrap();
        true
    };
    for _ in 0..6 {
        run.append(1, 10);
        while end(&mut run) {}
    }
    assert!(run.wal.is_out_of_space());
    assert_eq!(run.wal.durable(), 4, "the segment took four");
    assert!(!run.wal.is_idle());
    // Each second it tries again, not sooner.
    assert_eq!(run.wal.next_deadline(), Time::from_millis(1000));
    run.now = Time::from_millis(999);
    assert!(run.wal.poll_op(run.now).is_none());
    run.now = Time::from_millis(1000);
    assert!(end(&mut run) && run.wal.is_out_of_space());
    run.disk.set_quota(None);
    run.now = Time::from_millis(2000);
    while end(&mut run) {}
    assert!(!run.wal.is_out_of_space());
    assert_eq!(run.wal.durable(), 6);
    assert_eq!(run.recovered().blocks, run.log);
    assert_eq!(run.wal.next_deadline(), Time::from_millis(2010), "only the seal is due");
}

#[test]
fn a_start_on_a_full_disk_waits_for_room() {
    let mut run = Run::start(super::formatted(), 1);
    run.disk.set_quota(Some(SMALL_SEGMENT));
    run.append(1, 10);
    run.begin();
    let id = run.open_ops.pop_front().unwrap();
    let result = run.disk.complete(id);
    assert!(matches!(result, Err(DiskFault::NoSpace { .. })));
    run.wal.on_done(run.now, id, result).unwrap();
    assert!(run.wal.is_out_of_space() && run.wal.poll_op(run.now).is_none());
    run.disk.set_quota(None);
    run.pass(1000);
    assert_eq!(run.wal.durable(), 1);
    assert_eq!(run.recovered().blocks, run.log);
}

#[test]
fn a_failed_write_ends_the_log_and_is_not_acknowledged() {
    // A device that fails, and a file system that was remounted read-only.
    for (errno, after) in [EIO, EROFS].into_iter().flat_map(|e| (0..3).map(move |after| (e, after))) {
        let mut run = Run::fresh();
        run.append(1, 10);
        run.disk.fail_in(after, errno);
        let fault = loop {
            run.begin();
            let id = run.open_ops.pop_front().unwrap();
            let result = run.disk.complete(id);
            if let Err(fault) = run.wal.on_done(run.now, id, result) {
                break fault;
            }
        };
        assert!(matches!(fault, DiskFault::Io { errno: seen, .. } if seen == errno), "{fault}");
        assert_eq!(run.wal.durable(), 0);
        run.disk.crash(&mut palisade_types::Rng::new(after.into()));
        assert!(run.recovered().blocks.len() <= 1);
    }
}

#[test]
fn term_and_vote_overtake_a_log_that_waits_for_space() {
    for restarts in [false, true] {
        let mut run = Run::fresh();
        run.disk.set_quota(Some(0));
        for _ in 0..6 {
            run.append(1, 10);
            run.settle();
        }
        if restarts {
            run = Run::start(run.disk, 2);
        }
        let durable = run.wal.durable();
        for term in [3, 5] {
            run.append(term - 1, 10);
            run.append(term, 10);
            run.settle();
            assert_eq!(run.wal.vote_ahead(), Some(super::hard(term, 1)));
            let stored = run.recovered();
            assert_eq!((stored.hard_state.term.0, stored.blocks.len()), (term, 4));
            assert_eq!(run.wal.durable(), durable, "no block is reported");
        }
        run.disk.set_quota(None);
        run.pass(1000);
        assert_eq!(run.wal.durable(), run.persist);
        let stored = run.recovered();
        assert_eq!((stored.hard_state.term.0, stored.blocks), (5, run.log));
    }
}

#[test]
fn a_start_on_a_full_disk_takes_its_room_from_whatever_the_last_run_has_left() {
    let unfinished_snapshot = |run: &mut Run| {
        let edge = run.log[0].edge();
        run.wal.snapshot_begin(edge.index, edge.term, edge.chain, edge.clock_ms);
        run.wal.snapshot_push(alloc::vec![1; SMALL_SEGMENT as usize].into());
    };
    let unused_end_of_segment = |_: &mut Run| ();
    for (segments, leave) in [(1, unfinished_snapshot as fn(&mut Run)), (3, unused_end_of_segment)] {
        let mut run = Run::fresh_of(segments * SMALL_SEGMENT);
        run.append(1, 10);
        leave(&mut run);
        run.settle();
        run.disk.set_quota(Some(run.disk.used()));
        let mut run = Run::start(run.disk, 2);
        run.settle();
        assert_eq!(run.recovered().blocks, run.log, "a crash before the opening segment loses nothing");
        run.append(1, 10);
        run.pass(1000);
        assert_eq!((run.wal.durable(), run.recovered().blocks.len()), (1, 2));
    }
}

#[test]
fn a_snapshot_does_not_wait_for_blocks_that_have_no_room_but_does_wait_for_a_truncation() {
    for (blocks, truncates) in [(3, false), (6, false), (3, true)] {
        let mut run = Run::fresh();
        run.disk.set_quota(Some(0));
        for _ in 0..6 {
            run.append(1, 10);
            run.settle();
        }
        if truncates {
            run.wal.append(7, None, Some(run.log[2].last()), alloc::vec![], run.log[2].last());
        }
        // The log tries to make a segment only a second later.
        run.disk.set_quota(None);
        let id = run.hand_snapshot(run.log[blocks - 1].edge(), 1);
        run.settle();
        assert_eq!((run.wal.durable(), run.wal.snapshot()), (4, (!truncates).then_some(id)));
        let found = run.recovered();
        assert_eq!((found.snapshot, found.tail.last().0), (run.wal.snapshot(), blocks.max(4) as u64));
        run.pass(1000);
        let found = run.recovered();
        assert_eq!((found.snapshot, found.tail.last().0), (Some(id), if truncates { 3 } else { 6 }));
    }
}

#[test]
fn on_a_full_disk_a_snapshot_waits_for_every_change_except_a_block_that_has_no_room() {
    // The segment has room for four blocks. So the change is being written, is the first to wait, or waits in line.
    for before in [3, 4, 5] {
        for change in ["block", "term", "truncation", "installation"] {
            let mut run = Run::fresh();
            run.disk.set_quota(Some(0));
            for _ in 0..before {
                run.append(1, 10);
                run.settle();
            }
            // The log tries to make a segment only a second later.
            run.disk.set_quota(None);
            match change {
                "block" => {
                    run.log.push(super::block(&run.log, 1, 1, 10));
                    run.wal.append(9, None, None, run.log[before..].to_vec(), run.log[0].last());
                }
                "term" => run.append(2, 10),
                "truncation" => {
                    run.log.pop();
                    let keep = run.log[before - 2].last();
                    run.wal.append(9, None, Some(keep), alloc::vec![], keep);
                }
                _ => {
                    run.log.push(super::block(&run.log, 1, 1, 10));
                    let id = run.snapshot();
                    run.wal.install(9, id);
                    run.log.push(super::block(&run.log, 1, 1, 10));
                }
            }
            run.begin();
            let slow_writes = core::mem::take(&mut run.open_ops);
            let id = run.hand_snapshot(run.log.last().unwrap().edge(), 1);
            run.settle();
            assert!(run.wal.is_out_of_space());
            let overtakes = change == "block" && before >= 4;
            assert_eq!(run.wal.snapshot() == Some(id), overtakes, "{change} after {before} blocks");
            run.open_ops = slow_writes;
            run.pass(1000);
            assert_eq!(run.recovered().snapshot, Some(id), "{change} after {before} blocks");
        }
    }
}

#[test]
fn a_log_names_all_files_that_hold_it() {
    let mut run = Run::fresh();
    for _ in 0..12 {
        run.append(1, 10);
        run.settle();
    }
    let needed: alloc::vec::Vec<_> = run.wal.needed_files().into_iter().map(|it| it.0).collect();
    run.disk.files().iter().filter(|file| !needed.contains(file)).for_each(|file| run.disk.remove(file));
    assert_eq!(run.recovered().blocks, run.log);
}
