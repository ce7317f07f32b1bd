//! Numbers that no log reaches, under a good checksum.

use alloc::string::String;

use super::{Run, SHARD, identity};
use crate::*;

#[test]
fn a_record_with_an_impossible_number_counts_as_unreadable() {
    let mut run = Run::fresh();
    run.grow(1, 2);
    let snapshot = snapshot_file(SHARD, run.snapshot().last);
    let mut marked = run.disk.clone();
    for op in reseed_steps(&marked, &identity(), SHARD, "a test").unwrap() {
        let id = op.id();
        marked.begin(op);
        marked.complete(id).unwrap();
    }
    // Without its second copy, the first one decides.
    marked.cut(&repair_file(SHARD), PAGE as u64);
    let (segment, hard, marker) = (segment_file(SHARD, 1), hard_state_file(SHARD), repair_file(SHARD));
    let long = 10_u64.pow(16);
    for (what, disk, file, page, field, value) in [
        ("the first batch of a segment", &run.disk, &segment, 0, 88, 0),
        ("the first batch of a segment", &run.disk, &segment, 0, 88, u64::MAX),
        ("a batch", &run.disk, &segment, DATA_START, 80, u64::MAX),
        ("the segment of a snapshot", &run.disk, &snapshot, 0, 132, long),
        ("the batch before a snapshot's log", &run.disk, &snapshot, 0, 140, u64::MAX),
        ("the durable batch of a snapshot", &run.disk, &snapshot, 0, 204, u64::MAX),
        ("a generation", &run.disk, &hard, 2 * PAGE as u64, 48, u64::MAX),
        ("the batch of the hard state", &run.disk, &hard, 0, 76, u64::MAX),
        ("the segment of a repair", &marked, &marker, 0, 84, 0),
        ("the segment of a repair", &marked, &marker, 0, 84, long),
        ("the batch of a repair", &marked, &marker, 0, 92, u64::MAX),
    ] {
        let [sealed, unreadable]: [String; 2] = [true, false].map(|is_sealed| {
            let (mut disk, mut bytes) = (disk.clone(), disk.read_part(file, page, PAGE).unwrap());
            bytes[field..field + 8].copy_from_slice(&value.to_le_bytes());
            let end = if bytes.starts_with(b"PBAT") { 164 } else { PAGE - 4 };
            let crc = crc32fast::hash(&bytes[..end]) ^ u32::from(!is_sealed);
            bytes[end..end + 4].copy_from_slice(&crc.to_le_bytes());
            disk.overwrite(file, page, &bytes);
            std::format!("{:?}", inspect_shard(&disk, &identity(), SHARD))
        });
        assert_eq!(sealed, unreadable, "{what}: {value}");
    }
}
