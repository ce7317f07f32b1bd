//! Snapshots: the replicated state as a sequence of chunks, and back (bytes in
//! [SNAPSHOT.md](../../SNAPSHOT.md)). Each format has a file, `v1` and up. All code that converts between records and
//! those formats belongs in this folder.
//!
//! Records are archived with their places, and so is the order in which free places are used next. So a
//! machine that was restored gives the same places to the same records as all others, and equal states have
//! equal bytes, whichever replica took the snapshot and whatever it was itself restored from. What follows
//! from the records (indexes, counts, sums, lists of open tickets, chunks of queues and of idle keys) is not
//! archived but made again, and none of it shows in the bytes.

use alloc::format;
use alloc::vec::Vec;

use palisade_types::{ClusterVersion, explain};

mod archive;
pub(crate) mod code;
mod explained;
mod links;
mod records;
mod reservations;
mod restore;
mod roll;
mod semantics;
mod taker;
pub(crate) mod v1;
mod v2;
pub(crate) mod v3;
mod v4;
mod v5;
mod v6;
mod v7;
mod v8;
mod v9;

pub(crate) use archive::Freeze;
pub use restore::Restore;

/// Of every chunk, in its first four bytes.
const MAGIC: u32 = u32::from_le_bytes(*b"PSNP");
/// The newest format. This build reads all up to it.
const FORMAT_MAX: u16 = 9;
/// magic 4, format 2, section 2, count 4, payload length 4, crc32 4.
const HEADER: usize = 20;
const CRC_AT: usize = 16;

/// The sections, in the order in which they come. Each but the head may have any number of chunks.
pub(crate) mod section {
    pub(crate) const HEAD: u16 = 0;
    pub(crate) const FREE_SESSIONS: u16 = 1;
    pub(crate) const FREE_LOCKS: u16 = 2;
    pub(crate) const FREE_CLAIMS: u16 = 3;
    pub(crate) const FREE_HOLDS: u16 = 4;
    pub(crate) const FREE_GROUPS: u16 = 5;
    pub(crate) const SESSIONS: u16 = 6;
    pub(crate) const LOCKS: u16 = 7;
    pub(crate) const HISTORIES: u16 = 8;
    pub(crate) const CLAIMS: u16 = 9;
    pub(crate) const HOLDS: u16 = 10;
    pub(crate) const GROUPS: u16 = 11;
    pub(crate) const CANDIDATES: u16 = 12;
    pub(crate) const IDLE: u16 = 13;
    pub(crate) const DUE: u16 = 14;
    pub(crate) const ENDED: u16 = 15;
    pub(crate) const ACTS: u16 = 16;
    pub(crate) const VALUES: u16 = 17;
    pub(crate) const ENDING_VALUES: u16 = 18;
    pub(crate) const RESOURCES: u16 = 19;
    /// From here on only in clusters with roll calls: see [`super::roll`].
    pub(crate) const ROLL: u16 = 20;
    pub(crate) const HEARD: u16 = 21;
    /// From here on only from format 2 on: see [`super::v2`].
    pub(crate) const KEPT: u16 = 22;
    pub(crate) const NOTES: u16 = 23;
    pub(crate) const RUNS: u16 = 24;
    pub(crate) const BIDS: u16 = 25;
    /// From here on only from format 3 on: see [`super::v3`].
    pub(crate) const ACCESS: u16 = 26;
    pub(crate) const OWNERS: u16 = 27;
    /// From here on only from format 4 on: see [`super::v4`].
    pub(crate) const LIMITS: u16 = 28;
    pub(crate) const LOST: u16 = 29;
    pub(crate) const POOLS: u16 = 30;
    /// Only from format 5 on: see [`super::v5`].
    pub(crate) const LONGEST_TTL: u16 = 31;
    pub(crate) const WRITES: u16 = 32;
    pub(crate) const RECEIPTS: u16 = 33;
    pub(crate) const EXPLAINED: u16 = 34;
    pub(crate) const SERVICE: u16 = 35;
    pub(crate) const OUT_OF_SERVICE: u16 = 36;
    /// Only from format 6 on: see [`super::v6`].
    pub(crate) const SERVICE_ACT_COUNT: u16 = 37;
    pub(crate) const SERVICE_ACTS: u16 = 38;
    /// Only from format 7 on: see [`super::v7`].
    pub(crate) const PACKED_COUNT: u16 = 39;
    pub(crate) const PACKED: u16 = 40;
    /// Only from format 8 on: see [`super::v8`].
    pub(crate) const V8_COUNTS: u16 = 41;
    pub(crate) const EXPECTATIONS: u16 = 42;
    pub(crate) const CHANGES: u16 = 43;
    /// Only from format 9 on: see [`super::v9`].
    pub(crate) const LEAPS: u16 = 44;
    pub(crate) const TRACES: u16 = 45;
    pub(crate) const RESERVATIONS: u16 = 46;
    pub(crate) const LAST: u16 = RESERVATIONS;
    /// Only from format 9 on, and before a chunk of [`SESSIONS`]: see [`super::v9::Ranges`].
    pub(crate) const RANGES: u16 = u16::MAX - 1;
    /// Always in format 8, and before the head: see [`super::v8`].
    pub(crate) const PROVISIONAL: u16 = u16::MAX;
    /// How many of them the head counts: all up to there but itself.
    pub(crate) const COUNTED: usize = RESOURCES as usize;
}

/// Why chunks are no snapshot of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotFault {
    /// A newer version wrote it.
    Newer {
        /// Counted from 0.
        chunk: u32,
        /// What it has.
        format: u16,
    },
    /// The cluster has risen to a version that this build does not know.
    Ahead {
        /// That of the cluster.
        version: u64,
    },
    /// Its bytes are not those that were written, or no archive.
    Damaged {
        /// Counted from 0.
        chunk: u32,
        /// How that shows.
        what: &'static str,
    },
    /// A chunk comes out of its order, or more or fewer records come than the head says.
    Misplaced {
        /// Counted from 0.
        chunk: u32,
        /// How that shows.
        what: &'static str,
    },
    /// It is of another shard, or of a cluster that was formatted with other limits.
    Foreign(&'static str),
    /// A record contradicts another, or what always holds.
    Contradiction(&'static str),
}

explain!(SnapshotFault {
    Self::Newer { chunk, format } =>
        format!("chunk {chunk} has format {format}, but this build reads only up to format {FORMAT_MAX}")
        .hint("use the release that wrote the snapshot, or a newer release"),
    Self::Ahead { version } =>
        format!("the snapshot has cluster version {version}, but this build supports only up to version {}",
            ClusterVersion::NEWEST)
        .hint(format!("use a build that supports version {version}")),
    Self::Damaged { chunk, what } => format!("chunk {chunk} is damaged ({what})")
        .hint("get the snapshot from another node"),
    Self::Misplaced { chunk, what } => format!("chunk {chunk} is unexpected ({what})")
        .hint("get the snapshot from another node"),
    Self::Foreign(what) => format!("the snapshot does not belong to this shard: {what} differs"),
    Self::Contradiction(what) => format!("the snapshot is inconsistent: {what}")
        .hint("get the snapshot from another node, and report this as a bug"),
});

/// The format of a cluster's snapshots. It follows the cluster's version and not the build, because members of an older
/// build must read them, and replicas compare their bytes.
fn format_at(version: ClusterVersion) -> u16 {
    let steps = [
        ClusterVersion::NOTES,
        ClusterVersion::ACCESS,
        ClusterVersion::LIMITS,
        ClusterVersion::REPEATS,
        ClusterVersion::BUDGETS,
        ClusterVersion::PACKING,
        ClusterVersion::SCHEDULES,
        ClusterVersion::LEAPS,
    ];
    1 + steps.into_iter().map(|step| u16::from(version >= step)).sum::<u16>()
}

/// The frame of a chunk around its archive, to be completed by [`seal`].
fn frame(section: u16, count: u32, archive: &[u8]) -> Vec<u8> {
    let mut chunk = Vec::with_capacity(HEADER + archive.len());
    chunk.extend_from_slice(&MAGIC.to_le_bytes());
    chunk.extend_from_slice(&[0; 2]);
    chunk.extend_from_slice(&section.to_le_bytes());
    chunk.extend_from_slice(&count.to_le_bytes());
    chunk.extend_from_slice(&(archive.len() as u32).to_le_bytes());
    chunk.extend_from_slice(&[0; 4]);
    chunk.extend_from_slice(archive);
    chunk
}

/// Fills in the format and the checksum.
fn seal(mut chunk: Vec<u8>, format: u16) -> Vec<u8> {
    chunk[4..6].copy_from_slice(&format.to_le_bytes());
    let crc = crc(&chunk);
    chunk[CRC_AT..HEADER].copy_from_slice(&crc.to_le_bytes());
    chunk
}

/// Of everything but itself.
fn crc(chunk: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&chunk[..CRC_AT]);
    hasher.update(&chunk[HEADER..]);
    hasher.finalize()
}

/// Opens the frame of a chunk: its format, its section, how many records it says it has, and its archive.
fn unframe(chunk: u32, bytes: &[u8]) -> Result<(u16, u16, u32, &[u8]), SnapshotFault> {
    let damaged = |what| SnapshotFault::Damaged { chunk, what };
    if bytes.len() < HEADER {
        return Err(damaged("it is truncated"));
    }
    let u16_at = |at: usize| u16::from_le_bytes([bytes[at], bytes[at + 1]]);
    let u32_at = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    if u32_at(0) != MAGIC {
        return Err(damaged("it has the wrong magic number"));
    }
    if crc(bytes) != u32_at(CRC_AT) {
        return Err(damaged("its checksum does not match"));
    }
    if !(1..=FORMAT_MAX).contains(&u16_at(4)) {
        return Err(SnapshotFault::Newer { chunk, format: u16_at(4) });
    }
    if u32_at(12) as usize != bytes.len() - HEADER {
        return Err(damaged("its length does not match its header"));
    }
    Ok((u16_at(4), u16_at(6), u32_at(8), &bytes[HEADER..]))
}
