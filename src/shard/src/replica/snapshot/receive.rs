//! A snapshot of the leader's on its way here: its chunks are written and read into a new state side by
//! side; that is complete and right before the file gets its name. Then Raft adopts it, and the state is
//! exchanged in the order in which blocks are applied.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use bytes::Bytes;
use palisade_machine::{Machine, Restore, SnapshotFault, Steps};
use palisade_raft::ChunkReceived;
use palisade_types::{Explain, SnapshotId, Time};

use crate::action::{Actions, Note};
use crate::replica::Replica;

/// A leader's snapshot on its way here.
pub(crate) struct Receiving {
    pub(crate) id: SnapshotId,
    /// Arrived, not yet written.
    pub(crate) queue: VecDeque<Bytes>,
    /// Its file was begun.
    pub(crate) begun: bool,
    /// Chunks handed to the disk.
    pub(crate) written: u32,
    state: State,
}

/// How far the state is that is made of the chunks.
enum State {
    /// Takes chunks.
    Open(Box<Restore>),
    /// All are in, and it is joined together and checked, a part in each slice.
    Joining(Steps<Result<Machine, SnapshotFault>>),
    Gone,
}

impl Receiving {
    /// Whether its next step waits for neither chunk nor disk.
    pub(crate) fn is_joining(&self) -> bool {
        matches!(self.state, State::Joining(_))
    }
}

/// A state made of a leader's snapshot, whose file is being finished, or is.
pub(crate) struct Ready {
    pub(crate) id: SnapshotId,
    pub(crate) machine: Machine,
}
impl Replica {
    /// Chunks of a leader's snapshot arrived.
    pub(crate) fn receive_chunks(&mut self, received: alloc::vec::Vec<ChunkReceived>) {
        for ChunkReceived { id, chunk, data } in received {
            if chunk == 0 {
                self.begin_receiving(id);
            }
            let receiving = self.snapshots.receiving.as_mut().filter(|r| r.id == id);
            if let Some(receiving) = receiving {
                receiving.queue.push_back(data);
            }
        }
    }

    fn begin_receiving(&mut self, id: SnapshotId) {
        self.abandon();
        self.drop_ready();
        let config = &self.config;
        let restore = Restore::new(config.limits, config.shard, config.hash_seed, config.mutants);
        let queue = VecDeque::new();
        self.snapshots.receiving =
            Some(Receiving { id, queue, begun: false, written: 0, state: State::Open(Box::new(restore)) });
    }

    /// Gives up whatever is being written, unless it has its name already.
    fn abandon(&mut self) {
        if self.snapshots.taking.take().is_some() && self.machine.is_frozen() {
            self.machine.thaw();
        }
        self.drop_receiving();
        self.wal.snapshot_abort();
    }

    /// Gives up the snapshot that is being received, if there is one; returns its name.
    pub(crate) fn drop_receiving(&mut self) -> Option<SnapshotId> {
        let receiving = self.snapshots.receiving.take()?;
        match receiving.state {
            State::Open(restore) => self.machine.discard(restore.give_up()),
            State::Joining(steps) => self.machine.discard_unfinished(steps),
            State::Gone => {}
        }
        Some(receiving.id)
    }

    /// Gives up the state that was to be adopted, if there is one; returns the name of its snapshot.
    pub(crate) fn drop_ready(&mut self) -> Option<SnapshotId> {
        let ready = self.snapshots.ready.take()?;
        self.machine.discard(ready.machine);
        Some(ready.id)
    }

    /// Raft no longer waits for the snapshot that is being received: the log has come to hold it.
    pub(crate) fn drop_outrun(&mut self) {
        // A new leader may have sent the log instead. Nobody would finish the transfer, and it would keep this node
        // from taking its own snapshots.
        if let Some(outrun) = self.snapshots.receiving.as_ref().filter(|r| r.id.last <= self.applied) {
            self.raft.on_snapshot_failed(outrun.id);
        }
        let waits = self.raft.receiving();
        if self.snapshots.receiving.as_ref().is_some_and(|r| waits != Some(r.id)) {
            self.abandon();
        }
        let is_of_use = |r: &Ready| waits == Some(r.id) || self.raft.has_install();
        if self.snapshots.ready.as_ref().is_some_and(|r| !is_of_use(r)) {
            self.drop_ready();
            // If it has its name by now, it is one like its own.
            self.wal.snapshot_abort();
        }
    }

    pub(crate) fn receive_slice(&mut self, now: Time, out: &mut Actions) {
        self.counters.snapshot_slices += 1;
        let Some(receiving) = &mut self.snapshots.receiving else { return };
        let id = receiving.id;
        if !receiving.begun {
            receiving.begun = true;
            if self.wal.snapshot().is_some_and(|newest| newest.last >= id.last) {
                return self.refuse_received("this node already has a snapshot that is at least as new", out);
            }
            self.wal.snapshot_begin(id.last, id.term, id.chain, id.clock_ms);
            return;
        }
        let restore = match &mut receiving.state {
            State::Open(restore) => restore,
            State::Joining(steps) => {
                if let Some(done) = steps.step() {
                    self.finish_received(id, done, out);
                }
                return;
            }
            State::Gone => return,
        };
        let Some(chunk) = receiving.queue.pop_front() else { return };
        if let Err(fault) = restore.push(&chunk) {
            return self.refuse_received(fault, out);
        }
        receiving.written += 1;
        let written = receiving.written;
        if written == id.chunks
            && let State::Open(restore) = core::mem::replace(&mut receiving.state, State::Gone)
        {
            receiving.state = State::Joining(restore.finish_in_steps());
        }
        self.wal.snapshot_push(chunk);
        self.raft.on_chunks_written(now, id, written);
    }

    /// All chunks are in. They make a state and are those that the leader named, or nothing comes of it.
    fn finish_received(&mut self, id: SnapshotId, done: Result<Machine, SnapshotFault>, out: &mut Actions) {
        let machine = match done {
            Ok(machine) => machine,
            Err(fault) => return self.refuse_received(fault, out),
        };
        if machine.index() != id.last {
            let what = alloc::format!(
                "the snapshot contains the state at index {}, but its ID says index {}",
                machine.index(),
                id.last
            );
            return self.refuse_received(what, out);
        }
        match self.wal.snapshot_finish() {
            Some(name) if name == id => {
                self.snapshots.receiving = None;
                self.snapshots.ready = Some(Ready { id, machine });
            }
            Some(_) => self.refuse_received("the received chunks do not match the snapshot's ID", out),
            None => self.refuse_received("the snapshot could not be written to disk", out),
        }
    }

    fn refuse_received(&mut self, why: impl Explain, out: &mut Actions) {
        self.wal.snapshot_abort();
        self.give_up_snapshot(why, out);
    }

    /// The snapshot takes the place of the state.
    pub(crate) fn install_snapshot(&mut self, now: Time, id: SnapshotId, out: &mut Actions) {
        assert!(id.last > self.applied, "a state never goes back");
        let ready = self.snapshots.ready.take().filter(|ready| ready.id == id);
        let ready = ready.expect("a snapshot is adopted once a state was made of it");
        let old = core::mem::replace(&mut self.machine, ready.machine);
        self.machine.discard(old);
        (self.applied, self.applied_chain) = (id.last, id.chain);
        self.applied_term = id.term;
        self.clock.observe(now, id.clock_ms);
        self.learn_leaderships(now);
        self.snapshots.since = 0;
        self.agreement.restart();
        self.counters.snapshots_installed += 1;
        out.notes.push(Note::SnapshotInstalled(id));
    }
}
