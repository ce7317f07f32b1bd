//! Format 8 of snapshots adds one chunk, which marks the state of a restored node as provisional.
//!
//! That chunk comes first, and all other chunks keep the format of the cluster's version. A build that cannot settle the
//! floors thus refuses the snapshot, and can run the cluster again once the floors are settled.

use alloc::vec::Vec;

use super::{SnapshotFault, frame, seal, section};

const FORMAT: u16 = 8;

/// The chunk of a state whose floors are those of this time.
pub(super) fn provisional_chunk(as_of_ms: u64) -> Vec<u8> {
    seal(frame(section::PROVISIONAL, 1, &as_of_ms.to_le_bytes()), FORMAT)
}

/// Reads the time from the frame of such a chunk.
pub(super) fn provisional_since(format: u16, count: u32, payload: &[u8]) -> Result<u64, SnapshotFault> {
    match (format, count, payload.try_into()) {
        (FORMAT, 1, Ok(bytes)) => Ok(u64::from_le_bytes(bytes)),
        _ => Err(SnapshotFault::Damaged { chunk: 0, what: "it must contain exactly one time" }),
    }
}
