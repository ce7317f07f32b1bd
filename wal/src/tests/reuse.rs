//! Segments that are used again: what the file held before changes nothing that recovery says.

use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::hash::hash128;
use palisade_types::{LogIndex, Rng};

use super::snapshots::edge_of;
use super::{Run, SHARD, SMALL_SEGMENT, recover};
use crate::free::FREE_MAX;
use crate::segment::mark_offset;
use crate::*;

/// Batches of one page that a segment takes.
const BATCHES: usize = 4;

/// A log whose first seven segments have gone, and whose tenth is full.
pub(super) fn compacted(reuses: bool) -> Run {
    let mut run = Run::fresh();
    for segments in [8, 1] {
        run.grow(1, segments * BATCHES);
        run.snapshot();
    }
    run.grow(1, 1);
    if reuses {
        run.wal.reuse_segments();
    }
    run.wal.compact(LogIndex(u64::MAX));
    run.settle();
    run.grow(1, BATCHES - 1);
    run
}

/// The spare of that log.
fn spare() -> String {
    segment_file(SHARD, 11)
}

fn free(disk: &SimDisk) -> Vec<String> {
    disk.files().into_iter().filter(|file| file.contains("/free-")).collect()
}

fn format_of(disk: &SimDisk, file: &str) -> u8 {
    disk.read(file).unwrap()[4]
}

#[test]
fn a_few_segments_are_kept_and_become_spares_only_when_that_is_asked_for() {
    let plain = compacted(false);
    assert_eq!((free(&plain.disk).len(), format_of(&plain.disk, &spare())), (0, 1));
    let mut run = compacted(true);
    assert_eq!((free(&run.disk).len(), run.wal.log_bytes()), (FREE_MAX - 1, plain.wal.log_bytes()));
    for _ in 0..6 * BATCHES {
        run.grow(1, 1);
        let recovered = run.recovered();
        assert_eq!(recovered.blocks, run.log[recovered.base.index.0 as usize..]);
        assert_eq!(recovered.notes, [], "old bytes are no torn tail");
    }
    let formats: Vec<u8> = (10..17).map(|n| format_of(&run.disk, &segment_file(SHARD, n))).collect();
    assert_eq!((formats, free(&run.disk).len()), ([1, 2, 2, 2, 2, 1, 1].into(), 0));
    let mut scrub = Scrub::new(&super::identity(), SHARD);
    scrub_files(&run.disk, SHARD).unwrap().iter().for_each(|file| scrub.look(&run.disk, file).unwrap());
}

/// A change that alters what is written must raise the format number, not this hash.
#[test]
fn the_bytes_of_a_reused_segment_do_not_change() {
    let [plain, reused] = [false, true].map(|reuses| {
        let mut run = compacted(reuses);
        run.grow(1, 1);
        run.disk.read(&spare()).unwrap()
    });
    assert_eq!((&reused[..8], &reused[8..4092]), (&b"PSEG\x02\0\0\0"[..], &plain[8..4092]));
    assert_eq!(std::format!("{:032x}", hash128(&reused)), "30d1942c1a4dae310fb1eaab05961992");
}

/// What a start makes of a directory, without the words for it.
fn outcome(disk: &SimDisk) -> Option<(LogIndex, Option<RepairKind>)> {
    match recover(disk) {
        Ok(recovered) => Some((recovered.tail.last(), recovered.repair.map(|r| r.kind))),
        Err(RecoverError::Damaged { .. }) => None,
        Err(fault) => panic!("{fault}"),
    }
}

/// Every choice among the batches of a segment and their marks is lost, garbled or written in another's place.
#[test]
fn every_loss_is_judged_as_in_a_segment_of_zeros() {
    let mut met = [0; 3];
    for batches in 1..=3 {
        let logs = [false, true].map(|reuses| {
            let mut run = compacted(reuses);
            let before = run.disk.read(&spare()).unwrap();
            run.grow(1, batches as usize);
            (run.disk, before)
        });
        let seq = 10 * BATCHES as u64 + 1;
        let pages = (0..batches).flat_map(|n| [DATA_START + n * PAGE as u64, mark_offset(seq + n)]);
        let pages: Vec<u64> = pages.collect();
        for (choice, harm) in (0..1 << pages.len()).flat_map(|choice| (0..3).map(move |harm| (choice, harm)))
        {
            let [plain, reused] = logs.clone().map(|(mut disk, before)| {
                let written = disk.read(&spare()).unwrap();
                for (n, at) in pages.iter().enumerate().filter(|(n, _)| choice >> n & 1 == 1) {
                    let other = pages[(n + 1) % pages.len()] as usize;
                    let page = [&before[*at as usize..], &[0xA5; PAGE], &written[other..]][harm];
                    disk.overwrite(&spare(), *at, &page[..PAGE]);
                }
                outcome(&disk)
            });
            assert_eq!(reused, plain, "{batches} batches, pages {choice:b}, harm {harm}");
            met[plain.map_or(0, |(_, repair)| 1 + usize::from(repair.is_some()))] += 1;
        }
    }
    assert!(met.iter().all(|n| *n > 5), "damaged, taken, suspect: {met:?}");
}

#[test]
fn a_header_that_was_lost_is_damage_and_brings_no_old_batch_back() {
    let mut run = compacted(true);
    let old = run.disk.read(&free(&run.disk)[0]).unwrap();
    run.grow(1, 1);
    run.disk.overwrite(&spare(), 0, &old[..PAGE]);
    let fault = recover(&run.disk).unwrap_err();
    assert!(matches!(&fault, RecoverError::Damaged { file, offset: 0, .. } if *file == spare()), "{fault}");
}

/// All that recovery, the plan of a repair, `inspect` and the scrub say of a directory.
fn all_that_is_said(disk: &SimDisk) -> String {
    let mut scrub = Scrub::new(&super::identity(), SHARD);
    let looked = scrub.look(disk, &ScrubFile::Segment(11));
    std::format!("{:?} {looked:?} {scrub:?}", inspect_shard(disk, &super::identity(), SHARD))
}

/// A batch or mark with one bit changed, under a good checksum.
fn with_other(record: &[u8], field: usize) -> Vec<u8> {
    let mut page = record[..PAGE].to_vec();
    page[field] ^= 1;
    let end = if page.starts_with(b"PBAT") { 164 } else { PAGE - 4 };
    let crc = crc32fast::hash(&page[..end]);
    page[end..end + 4].copy_from_slice(&crc.to_le_bytes());
    page
}

/// Old records differ from new ones in several fields, which would hide a check that is missing. These differ in one.
#[test]
fn a_record_that_differs_in_one_field_of_its_origin_counts_for_nothing() {
    let owner = [("cluster", 8), ("incarnation", 24), ("node", 40), ("shard", 44)];
    let of_batch = [&owner[..], &[("salt", 48), ("segment", 64), ("offset", 72)]].concat();
    let of_mark = [&owner[..], &[("segment", 48), ("salt", 56), ("place in the ring", 72)]].concat();
    let mut later = compacted(true);
    later.grow(1, 3);
    let written = later.disk.read(&spare()).unwrap();
    type Harm = fn(&mut SimDisk);
    let harms: [(&str, Harm); 4] = [
        ("whole", |_| ()),
        ("cut to its marks", |disk| disk.cut(&spare(), DATA_START)),
        ("after damage", |disk| assert!(disk.flip(&segment_file(SHARD, 10), (DATA_START + 200) * 8))),
        ("without a header", |disk| assert!(disk.flip(&spare(), 0))),
    ];
    for (batches, ahead) in [(0, 0), (0, 1), (1, 1), (1, 2)] {
        let mut run = compacted(true);
        run.grow(1, batches);
        let batch = DATA_START + ahead * PAGE as u64;
        for (at, fields) in [(batch, &of_batch), (mark_offset(10 * BATCHES as u64 + 1 + ahead), &of_mark)] {
            let said = |page: &[u8], harm: Harm| {
                let mut disk = run.disk.clone();
                disk.overwrite(&spare(), at, &page[..PAGE]);
                harm(&mut disk);
                all_that_is_said(&disk)
            };
            let record = &written[at as usize..];
            assert_ne!(said(record, |_| ()), said(&[0; PAGE], |_| ()), "the record itself counts");
            for (state, harm) in harms {
                // Only the header knows the salt.
                for (field, byte) in fields.iter().filter(|f| (f.0, state) != ("salt", "without a header")) {
                    let what = std::format!("{batches} batches, {state}, another {field} at {at}");
                    assert_eq!(said(&with_other(record, *byte), harm), said(&[0; PAGE], harm), "{what}");
                }
            }
        }
    }
}

#[test]
fn a_start_makes_an_unused_spare_again_whatever_its_file_held() {
    for reuses in [false, true] {
        let mut disk = compacted(reuses).disk;
        let whole = recover(&disk).unwrap();
        assert_eq!((whole.tail.segment, whole.notes), (11, Vec::new()));
        disk.flip(&spare(), 0);
        let torn = recover(&disk).unwrap();
        assert_eq!((torn.tail.segment, torn.notes), (11, [Note::Unfinished { file: spare() }].into()));
    }
}

/// The scrub reads while the log runs, so a file can be let go and reused between its opening and its reading.
#[test]
fn the_scrub_takes_no_file_for_a_segment_that_it_has_ceased_to_be() {
    struct Renamed<'a>(&'a SimDisk);
    impl Source for Renamed<'_> {
        fn list(&self, dir: &str) -> Result<Vec<String>, SourceError> {
            self.0.list(dir)
        }
        fn read(&self, _: &str) -> Result<Vec<u8>, SourceError> {
            self.0.read(&segment_file(SHARD, 10))
        }
        fn read_start(&self, file: &str, len: usize) -> Result<Vec<u8>, SourceError> {
            self.0.read_start(file, len)
        }
    }
    let disk = compacted(true).disk;
    let look =
        |number| Scrub::new(&super::identity(), SHARD).look(&Renamed(&disk), &ScrubFile::Segment(number));
    assert_eq!(look(1), Ok(()), "its name is gone");
    assert!(matches!(look(9), Err(RecoverError::Damaged { .. })), "under its name, another header is damage");
}

#[test]
fn a_chunk_that_was_written_for_another_file_or_place_is_unreadable() {
    use crate::archive::{chunk_buffers, open_chunk};
    let owner = super::identity().owner(SHARD);
    let other = Owner { node: palisade_types::NodeId(9), ..owner };
    for (by, salt, number) in [(owner, 5, 1), (other, 5, 1), (owner, 6, 1), (owner, 5, 2)] {
        let slot = chunk_buffers(&by, salt, number, bytes::Bytes::from_static(b"state")).concat();
        assert_eq!(open_chunk(&slot, &owner, 5, 1).is_some(), (by, salt, number) == (owner, 5, 1));
    }
}

/// Clients choose their values, and so what a page inside an old batch begins with.
#[test]
fn old_bytes_that_look_like_a_newer_batch_are_none() {
    let mut run = compacted(true);
    run.grow(1, 1);
    let (at, before) = (DATA_START + PAGE as u64, outcome(&run.disk));
    for has_salt in [false, true] {
        let mut head = run.disk.read_part(&spare(), DATA_START, 164).unwrap();
        head[4] = 3;
        head[48] ^= u8::from(!has_salt);
        head.extend(crc32fast::hash(&head).to_le_bytes());
        run.disk.overwrite(&spare(), at, &head);
        match has_salt {
            false => assert_eq!(outcome(&run.disk), before),
            true => {
                assert_eq!(recover(&run.disk).unwrap_err(), RecoverError::Newer { file: spare(), format: 3 })
            }
        }
    }
}

/// Segments are let go, kept, made spares and written; the power fails after every number of operations, and again during
/// the start that follows.
#[test]
fn reuse_crashes_at_every_operation() {
    let (mut torn, mut reused) = (0, 0);
    for (stop, harm) in (0..24).flat_map(|stop| (0..8).map(move |harm| (stop, harm))) {
        let mut rng = Rng::new(stop * 100 + harm);
        let mut run = compacted(true);
        run.snapshot();
        run.wal.compact(LogIndex(u64::MAX));
        let (blocks, persist) = (run.log.len() as u64, run.persist);
        for _ in 0..stop {
            if run.wal.is_idle() {
                run.append(1, rng.below(6000) as usize);
            }
            run.begin();
            let turns = rng.below(run.open_ops.len() as u64) as usize;
            run.open_ops.rotate_left(turns);
            run.end_one();
        }
        run.begin();
        let (acknowledged, log) = (blocks + run.wal.durable() - persist, run.log.clone());
        run.disk.crash(&mut rng);
        let found = recover(&run.disk).unwrap();
        assert!(found.tail.last().0 >= acknowledged, "stop {stop}, harm {harm}");
        assert_eq!(found.blocks, log[found.base.index.0 as usize..found.tail.last().0 as usize]);
        torn += found.notes.iter().filter(|note| matches!(note, Note::TornTail { .. })).count();
        reused += usize::from(run.disk.read(&segment_file(SHARD, 13)).is_ok_and(|bytes| bytes[4] == 2));
        let mut again = Run::start(run.disk, 2);
        for _ in 0..rng.below(8) {
            again.begin();
            again.end_one();
        }
        again.begin();
        again.disk.crash(&mut rng);
        let mut last = Run::start(again.disk, 3);
        assert_eq!(last.log, found.blocks, "stop {stop}, harm {harm}");
        last.grow(2, BATCHES + 1);
        assert_eq!((last.recovered().blocks, free(&last.disk).len()), (last.log, 0));
    }
    assert!(torn > 5 && reused > 5, "{torn} torn tails; {reused} times it came to the third reused segment");
}

/// A start keeps such a segment, and cuts it back to its marks.
#[test]
fn a_spare_whose_first_batch_was_torn_is_no_damage_to_the_scrub_and_one_that_lost_batches_is() {
    for (reuses, batches) in [(false, 1), (true, 1), (false, 2), (true, 2)] {
        let mut run = compacted(reuses);
        run.grow(1, batches);
        if batches == 1 {
            run.disk.flip(&spare(), (DATA_START + 200) * 8);
        }
        let mut run = Run::start(run.disk, 2);
        run.grow(2, 3 * BATCHES);
        run.disk.cut(&spare(), DATA_START);
        let mut scrub = Scrub::new(&super::identity(), SHARD);
        let files = scrub_files(&run.disk, SHARD).unwrap();
        let looked = files.iter().try_for_each(|file| scrub.look(&run.disk, file));
        assert_eq!(
            (looked.is_ok(), outcome(&run.disk).is_some()),
            (batches == 1, batches == 1),
            "{looked:?}"
        );
    }
}

#[test]
fn a_start_has_the_room_of_the_free_segments() {
    let mut disk = compacted(true).disk;
    disk.set_quota(Some(disk.used() - 2 * SMALL_SEGMENT));
    let mut run = Run::start(disk, 2);
    run.append(2, 10);
    run.settle();
    assert_eq!((run.wal.durable(), run.wal.is_out_of_space()), (1, false));
}

#[test]
fn a_snapshot_that_finds_no_room_leaves_that_of_the_free_segments_to_the_next() {
    let mut run = compacted(true);
    run.disk.set_quota(Some(run.disk.used()));
    for has_room in [false, true] {
        let id = run.hand_snapshot(edge_of(run.log.last().unwrap()), 1);
        run.settle();
        assert_eq!(run.wal.take_snapshot_end(), Some(has_room.then_some(id).ok_or(SnapshotLost::NoSpace)));
    }
}

#[test]
fn a_disk_is_full_only_when_no_free_segment_is_left() {
    for (lacking, is_full) in [(1, false), (3 * SMALL_SEGMENT, true)] {
        let mut run = compacted(true);
        run.disk.set_quota(Some(run.disk.used() - lacking));
        run.grow(1, BATCHES);
        assert_eq!((free(&run.disk).len(), run.wal.is_out_of_space()), (0, is_full));
    }
}
