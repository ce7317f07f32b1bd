//! Damage anywhere in a log: the scrub and a start both name its file and its batch, and report nothing else.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::reuse::compacted;
use super::{Run, SHARD, config, identity, recover};
use crate::batch::BATCH_HEADER;
use crate::segment::{MARKS, SegmentHeader};
use crate::*;

const PAGE_BYTES: u64 = PAGE as u64;

/// Segments with more batches than marks. Some batches take two pages.
fn long_segments() -> Run {
    let mut run = Run::fresh_of(DATA_START + (MARKS + 5) * PAGE_BYTES);
    for n in 0..45 {
        run.append(1, if n % 7 == 3 { 5000 } else { 200 });
        run.settle();
    }
    run
}

/// A crash has torn a batch in the middle of a segment, and another crash the first batch of a spare. `is_trimmed`: the
/// starts have had time to cut those off.
fn torn_tails(is_trimmed: bool) -> Run {
    let mut run = Run::fresh();
    for (term, batches, torn) in [(1, 2, 1), (2, 5, 3)] {
        run.grow(term, batches);
        let file = segment_file(SHARD, torn);
        let last = *batches_of(&run.disk, &file).last().unwrap();
        run.disk.flip(&file, (last.0 + 20) * 8);
        let untrimmed = run.disk.read(&file).unwrap();
        run = Run::start_with(run.disk, config(term + 1));
        run.settle();
        if !is_trimmed {
            run.disk.put(&file, &untrimmed);
        }
    }
    run.grow(3, 13);
    run
}

/// Segments whose files hold the batches of earlier segments after their own, and two snapshots.
fn reused() -> Run {
    let mut run = compacted(true);
    for len in [200, 200, 200, 5000].repeat(4) {
        run.append(1, len);
        run.settle();
    }
    run
}

fn logs() -> [(&'static str, SimDisk); 4] {
    let all = [
        ("long", long_segments()),
        ("torn", torn_tails(true)),
        ("untrimmed", torn_tails(false)),
        ("reused", reused()),
    ];
    all.map(|(name, mut run)| {
        run.pass(20);
        (name, run.disk)
    })
}

/// Where each batch of a segment begins, and where its body ends.
fn batches_of(disk: &SimDisk, file: &str) -> Vec<(u64, u64)> {
    let bytes = disk.read(file).unwrap();
    let (owner, header) = SegmentHeader::read(&bytes).unwrap();
    let at = |offset| header.batch(&bytes, owner, offset).map(|(batch, _)| batch);
    let all = core::iter::successors(at(DATA_START), |batch| at(batch.offset + batch.span()));
    all.map(|batch| (batch.offset, batch.offset + BATCH_HEADER as u64 + u64::from(batch.body_len))).collect()
}

fn place(fault: RecoverError) -> (String, u64) {
    match fault {
        RecoverError::Damaged { file, offset, .. } => (file, offset),
        other => panic!("{other}"),
    }
}

/// All that a pass reports.
fn scrubbed(disk: &SimDisk) -> Vec<(String, u64)> {
    let mut scrub = Scrub::new(&identity(), SHARD);
    let files = scrub_files(disk, SHARD).unwrap();
    files.iter().filter_map(|file| scrub.look(disk, file).err()).map(place).collect()
}

/// The segments that the scrub reads, and then the one that is written.
fn segments(disk: &SimDisk) -> impl Iterator<Item = (String, bool)> {
    let read = scrub_files(disk, SHARD).unwrap().into_iter().filter_map(|file| match file {
        ScrubFile::Segment(number) => Some(number),
        ScrubFile::Snapshot(..) => None,
    });
    let read: Vec<u64> = read.collect();
    assert!(read.len() >= 3, "{read:?}");
    let last = read[read.len() - 1];
    (read[0]..=last + 1).map(move |number| (segment_file(SHARD, number), number <= last))
}

#[test]
fn torn_tails_and_reused_files_are_not_damage() {
    for (name, disk) in logs() {
        assert_eq!(scrubbed(&disk), [], "{name}");
        // A file is also checked by itself, when the one before it has gone.
        for file in scrub_files(&disk, SHARD).unwrap() {
            assert_eq!(Scrub::new(&identity(), SHARD).look(&disk, &file), Ok(()), "{name}");
        }
    }
}

#[test]
fn damage_to_any_page_of_any_segment_is_reported_with_its_file_and_batch() {
    for (name, whole) in logs() {
        for (file, is_scrubbed) in segments(&whole) {
            let mut records = batches_of(&whole, &file);
            let mut len = whole.read(&file).unwrap().len() as u64;
            if !is_scrubbed {
                // The last batch of a log cannot be told from a torn one.
                len = records.pop().map_or(0, |(offset, _)| offset);
            }
            records.insert(0, (0, PAGE_BYTES));
            let check = |what: String, harmed: core::ops::Range<u64>, harm: &dyn Fn(&mut SimDisk)| {
                let hit = records.iter().find(|(from, to)| *from < harmed.end && harmed.start < *to);
                let expected = hit.map(|(offset, _)| (file.clone(), *offset));
                let mut disk = whole.clone();
                harm(&mut disk);
                let what = format!("{name}: {file}: {what}");
                assert_eq!(recover(&disk).err().map(place), expected, "a start; {what}");
                assert_eq!(scrubbed(&disk), Vec::from_iter(expected.filter(|_| is_scrubbed)), "{what}");
            };
            for page in (0..len).step_by(PAGE) {
                // In the header of a batch, in its body, and in its padding.
                for at in [page + 80, page + 300, page + 4000] {
                    check(format!("a bit at {at}"), at..at + 1, &|disk| assert!(disk.flip(&file, at * 8)));
                }
                let zeros = |disk: &mut SimDisk| disk.overwrite(&file, page, &[0; PAGE]);
                check(format!("zeros at {page}"), page..page + PAGE_BYTES, &zeros);
                if is_scrubbed && records.len() > 1 {
                    check(format!("a cut at {page}"), page..len, &|disk| disk.cut(&file, page));
                }
            }
        }
    }
}

#[test]
fn damage_to_the_header_or_any_chunk_of_either_snapshot_is_reported_with_its_place() {
    let whole = reused().disk;
    let snapshots: Vec<String> = whole.files().into_iter().filter(|file| file.contains("/snap-")).collect();
    assert_eq!(snapshots.len(), 2);
    for file in snapshots {
        for offset in [0].into_iter().chain((0..3).map(crate::archive::chunk_offset)) {
            let mut disk = whole.clone();
            assert!(disk.flip(&file, (offset + 60) * 8));
            assert_eq!(scrubbed(&disk), [(file.clone(), offset)]);
        }
    }
}
