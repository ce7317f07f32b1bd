//! The files of a shard that begins with a state instead of with nothing: a directory made from a backup.
//!
//! A snapshot, a first segment without a batch, and a hard state of the snapshot's term. To recovery that is
//! a node whose log ends before its snapshot, as one leaves that was stopped when a leader's snapshot
//! had just become durable: its log begins anew behind the snapshot.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use palisade_types::snapshot::{Edge, SnapshotId};
use palisade_types::{HardState, LogIndex, ShardId};

use crate::archive::{LogStart, SnapshotHeader, Sum, chunk_buffers, chunk_offset, snapshot_file};
use crate::hard::HardRecord;
use crate::identity::Identity;
use crate::segment::{DATA_START, Opening, SegmentHeader, segment_file};
use crate::slots::Slots;

/// The name of the snapshot at an edge that these chunks make.
pub fn snapshot_of<'a>(edge: Edge, chunks: impl IntoIterator<Item = &'a [u8]>) -> SnapshotId {
    let mut sum = Sum::default();
    for chunk in chunks {
        sum.add(chunk);
    }
    sum.id(edge)
}

/// A file to be written: bytes, each with where it goes; what is between is a hole.
pub struct FirstFile<'a> {
    /// Its name, relative to the node's directory.
    pub name: String,
    /// Offsets and bytes, rising.
    pub parts: alloc::boxed::Box<dyn Iterator<Item = (u64, Vec<Bytes>)> + 'a>,
}

/// The files of a shard whose first state is a snapshot, in the order to be written; each is to be synced,
/// and its directory, before the next is begun. `salts` are drawn at random.
pub fn first_files<'a>(
    identity: &Identity,
    shard: ShardId,
    id: SnapshotId,
    chunks: &'a [Vec<u8>],
    salts: [u128; 2],
) -> Vec<FirstFile<'a>> {
    let owner = identity.owner(shard);
    let [salt, segment_salt] = salts;
    let header = SnapshotHeader { id, salt, log_start: LogStart::START, durable_upto: 0, behind_mark: 0 }
        .encode(&owner);
    let chunks = chunks.iter().zip(0..).map(move |(chunk, number)| {
        (chunk_offset(number), chunk_buffers(&owner, salt, number, Bytes::copy_from_slice(chunk)))
    });
    let whole = core::iter::once((0, alloc::vec![Bytes::from(header)])).chain(chunks);
    let opening = Some(Opening { first_seq: 1, prev_chain: 0, anew: false });
    let segment = SegmentHeader {
        number: 1,
        salt: segment_salt,
        size: DATA_START,
        durable_upto: 0,
        opening,
        reused: false,
    };
    let mut segment = segment.encode(&owner);
    segment.resize(DATA_START as usize, 0);
    let hard = HardState { term: id.term, vote: None, commit: LogIndex(0) };
    let (hard, _) = Slots::create(owner, HardRecord { state: hard, batch: 0 });
    let plain = |name, bytes: Vec<u8>| FirstFile {
        name,
        parts: alloc::boxed::Box::new(core::iter::once((0, alloc::vec![Bytes::from(bytes)]))),
    };
    alloc::vec![
        FirstFile { name: snapshot_file(shard, id.last), parts: alloc::boxed::Box::new(whole) },
        plain(segment_file(shard, 1), segment),
        plain(crate::hard::hard_state_file(shard), hard),
    ]
}
