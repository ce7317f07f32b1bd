//! Makes the checksums of mutated bytes fit again, so that the mutation reaches the decoder behind them.

use palisade_types::Block;

/// The little-endian u32 at an offset.
pub(crate) fn length_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

/// Stores at `at` the CRC-32 of the rest of the record.
pub(crate) fn seal(record: &mut [u8], at: usize) {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&record[..at]);
    crc.update(&record[at + 4..]);
    record[at..at + 4].copy_from_slice(&crc.finalize().to_le_bytes());
}

/// Seals every block, wherever it begins.
pub(crate) fn seal_blocks(bytes: &mut [u8]) {
    for at in 0..bytes.len() {
        if bytes[at] == b'P'
            && let Ok(length) = Block::length_of(&bytes[at..])
            && let Some(block) = bytes.get_mut(at..at + length)
        {
            seal(block, 60);
        }
    }
}
