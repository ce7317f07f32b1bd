//! Reads and checks chunks of snapshots. Several reads are under way at once, because a busy core starts operations
//! only once in a turn. The chunks come out in the order in which they were asked for.

use alloc::collections::VecDeque;

use crate::archive::{SLOT, SnapshotHeader, chunk_offset, is_longer, open_chunk, snapshot_file};
use crate::op::{DiskFault, DiskOp, DiskResult, OpId};
use crate::page::Owner;

/// Linux's number for a file that cannot be read.
const EIO: i32 = 5;

enum State {
    Waiting,
    Reading(OpId),
    Done(DiskResult),
}

struct Wanted {
    tag: u64,
    header: SnapshotHeader,
    chunk: u32,
    /// Bytes of its slot that are read.
    len: usize,
    state: State,
}

pub(crate) struct ChunkReads {
    owner: Owner,
    wanted: VecDeque<Wanted>,
}

impl ChunkReads {
    pub(crate) fn new(owner: Owner) -> ChunkReads {
        ChunkReads { owner, wanted: VecDeque::new() }
    }

    /// The chunks that were asked for and are not taken yet.
    pub(crate) fn len(&self) -> usize {
        self.wanted.len()
    }

    pub(crate) fn ask(&mut self, tag: u64, header: SnapshotHeader, chunk: u32) {
        self.wanted.push_back(Wanted { tag, header, chunk, len: header.first_read(), state: State::Waiting });
    }

    /// The next read among the first `window` chunks.
    pub(crate) fn poll(&mut self, window: usize, op_id: impl FnOnce() -> OpId) -> Option<DiskOp> {
        let wanted = self.wanted.iter_mut().take(window).find(|w| matches!(w.state, State::Waiting))?;
        let (id, file) = (op_id(), snapshot_file(self.owner.shard, wanted.header.id.last));
        wanted.state = State::Reading(id);
        Some(DiskOp::Read { id, file, offset: chunk_offset(wanted.chunk), len: wanted.len })
    }

    /// Takes the end of an operation. False if the operation is not one of these reads.
    pub(crate) fn on_done(&mut self, id: OpId, result: &DiskResult) -> bool {
        let is_it = |w: &&mut Wanted| matches!(w.state, State::Reading(op) if op == id);
        let Some(wanted) = self.wanted.iter_mut().find(is_it) else { return false };
        if wanted.len < SLOT && result.as_ref().is_ok_and(|slot| is_longer(slot)) {
            (wanted.len, wanted.state) = (SLOT, State::Waiting);
            return true;
        }
        wanted.state = State::Done(result.clone().and_then(|slot| {
            let chunk = open_chunk(&slot, &self.owner, wanted.header.salt, wanted.chunk);
            chunk.map(|bytes| slot.slice_ref(bytes)).ok_or_else(|| {
                let file = snapshot_file(self.owner.shard, wanted.header.id.last);
                DiskFault::Io { file, op: "verifying a snapshot chunk", errno: EIO }
            })
        }));
        true
    }

    /// The next chunk in order, with its tag.
    pub(crate) fn take(&mut self) -> Option<(u64, DiskResult)> {
        let State::Done(result) = &self.wanted.front()?.state else { return None };
        let result = result.clone();
        self.wanted.pop_front().map(|wanted| (wanted.tag, result))
    }
}
