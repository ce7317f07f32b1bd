//! Recovery reads files through a window.

use alloc::vec::Vec;

use palisade_types::Rng;

use super::{Run, SHARD};
use crate::segment::segment_file;
use crate::source::Window;
use crate::{DATA_START, Note, PAGE, SimDisk};

#[test]
fn a_window_returns_the_bytes_of_the_file_in_any_order_of_reads_and_finds_its_end() {
    let mut rng = Rng::new(1);
    for size in [0, 1, PAGE, 8 * PAGE, 20 * PAGE + 1] {
        let (mut disk, file) = (SimDisk::new(), Vec::from_iter((0..size).map(|_| rng.below(256) as u8)));
        disk.put("file", &file);
        let mut window = Window::new(&disk, "file");
        let mut near_page =
            |pages| (rng.below(pages) as usize * PAGE + rng.below(3) as usize).saturating_sub(1);
        for _ in 0..2_000 {
            let (offset, len) = (near_page(24), near_page(10));
            let expected = &file[offset.min(size)..(offset + len).min(size)];
            assert!(window.get(offset as u64, len).unwrap() == expected, "{len} bytes at {offset} of {size}");
        }
        window.get(0, 1).unwrap();
        assert_eq!(window.reached, size as u64);
    }
}

#[test]
fn a_torn_tail_is_measured_to_its_last_byte_however_many_windows_away_that_is() {
    for torn in [1, PAGE, PAGE + 1, 8 * PAGE, 20 * PAGE + 7].map(|bytes| bytes as u64) {
        for is_end_of_file in [false, true] {
            let mut run = Run::fresh_of(64 * PAGE as u64);
            run.append(1, 10);
            run.settle();
            let (file, end) = (segment_file(SHARD, 1), DATA_START + PAGE as u64 + torn);
            assert!(run.disk.flip(&file, 8 * end - 1));
            if is_end_of_file {
                run.disk.cut(&file, end);
            }
            let found = run.recovered();
            assert!(
                matches!(found.notes[..], [Note::TornTail { bytes, .. }] if bytes == torn),
                "{:?}",
                found.notes
            );
            assert_eq!(found.blocks, run.log);
        }
    }
}
