//! The writer: gathers appends into batches and says what to write next.
//!
//! One *flight* is under way at a time: hard state first where there is a new one (its two copies
//! one after the other), then one batch with its mark, then one sync. What arrives meanwhile is the
//! next flight. Beside it one background operation may run (`writer/background.rs`); and, apart from
//! these, one step of a snapshot and one read of a chunk (`snapshots.rs`).
//!
//! Only a hard state can overtake, and only a flight that waits for disk space: its own file needs none.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use core::time::Duration;
use palisade_types::hash::hash128;
use palisade_types::{Block, Edge, HardState, LogIndex, Mutant, Rng, Term, Time};

use crate::batch::{self, BATCH_HEADER, BatchHeader, batch_span};
use crate::config::WalConfig;
use crate::flight::{Flight, Step, Written, batch_parts, restart_body};
use crate::free::Free;
use crate::hard::{HardRecord, hard_state_file};
use crate::op::{DiskFault, DiskOp, DiskResult, OpId};
use crate::page::Owner;
use crate::recover::Tail;
use crate::scan::{Begin, edge_of};
use crate::segment::{DATA_START, Opening, SegmentHeader, segment_file};
use crate::slots::Slots;
use crate::snapshots::Snapshots;
use background::Job;

mod background;
mod next_start;
mod snapshot_api;

/// How long after the last batch an idle log writes the seal that proves it durable.
const SEAL_AFTER: Duration = Duration::from_millis(10);
/// How long after a lack of space a segment is tried again.
const RETRY_SPACE: Duration = Duration::from_secs(1);

/// The writer of one shard's log. See the module.
pub struct Wal {
    config: WalConfig,
    owner: Owner,
    salts: Rng,
    next_op: u64,

    /// The segment being written, and where its next batch goes.
    active: SegmentHeader,
    offset: u64,
    spare: Option<SegmentHeader>,
    free: Free,
    /// Where each segment there is begins, the active one last.
    begins: VecDeque<Begin>,
    snapshots: Snapshots,
    /// Old segments to be cut: file and length.
    trims: VecDeque<(String, u64)>,

    /// What is durable: the last batch, its chain hash, the end of the log.
    seq: u64,
    chain: u128,
    last: LogIndex,
    /// The same with term and chain, unless it is a cut that nothing has followed yet.
    edge: Option<Edge>,
    hard: Slots<HardRecord>,
    durable: u64,

    /// What was accepted by [`Wal::append`].
    accepted: Accepted,
    queue: VecDeque<Queued>,
    queued_bytes: u64,
    commit_hint: LogIndex,
    /// What of that a batch has put on record.
    recorded: LogIndex,
    /// Known to be committed: no cut goes below it.
    committed: LogIndex,

    flight: Option<Flight>,
    background: Option<(OpId, Job)>,
    starved: bool,
    /// The last attempt to make a segment found no space; when to try again.
    no_space: bool,
    retry_at: Option<Time>,
    seal_at: Option<Time>,
    repair: Clearing,
}

/// The end of the log as the caller sees it.
#[derive(Clone, Copy)]
struct Accepted {
    persist: u64,
    last: LogIndex,
    /// Chain hash of the block that ends at `last`; unknown after a cut.
    chain: Option<u128>,
    term: Term,
}

struct Queued {
    persist: u64,
    hard_state: Option<HardState>,
    truncate_after: Option<LogIndex>,
    restart: Option<Edge>,
    blocks: VecDeque<Block>,
    /// Committed when this was accepted. On record no sooner: a cut that comes before it in the queue
    /// may reach below.
    commit_hint: LogIndex,
}

/// How far the end of a repair has come.
#[derive(Default)]
struct Clearing {
    /// The marker is to be removed.
    due: bool,
    /// It is, durably.
    done: bool,
    /// What was set aside, to be removed afterwards.
    aside: Vec<String>,
}

impl Wal {
    /// Goes on where recovery left off. It begins with a new segment; nothing counts as
    /// durable before that is done.
    ///
    /// # Panics
    /// On a configuration that makes no log.
    pub fn open(config: WalConfig, tail: Tail, _now: Time) -> Wal {
        config.check();
        let owner = config.owner();
        let mut salts = Rng::new(config.seed);
        let opening = Opening { first_seq: tail.next_seq, prev_chain: tail.chain, anew: tail.anew };
        let active = SegmentHeader {
            number: tail.segment,
            salt: draw_salt(&mut salts, tail.segment, tail.next_seq),
            size: config.segment_bytes,
            durable_upto: tail.next_seq - 1,
            opening: Some(opening),
            reused: false,
        };
        let mut flight = Flight { steps: VecDeque::from([Step::Open]), ..Flight::default() };
        if tail.hard.is_incomplete() {
            let record = HardRecord { batch: tail.next_seq - 1, ..*tail.hard.value() };
            flight.staged = Some(tail.hard.stage(record));
            flight.steps.extend([Step::HardFirst, Step::HardSecond]);
        }
        if let Some(edge) = tail.restart {
            flight.restart = Some(edge);
            flight.steps.push_back(Step::Batch);
        }
        let mut begins = VecDeque::from(tail.begins);
        begins.push_back(Begin {
            segment: active.number,
            seq: tail.next_seq - 1,
            chain: tail.chain,
            edge: Some(tail.edge),
            used: DATA_START,
        });
        let mut snapshots = Snapshots::new(owner, config.mutants, tail.kept, tail.stale, tail.removals);
        if tail.restarted {
            snapshots.log_restarted();
        }
        Wal {
            owner,
            salts,
            next_op: 0,
            active,
            offset: DATA_START,
            spare: None,
            free: Free::new(active.number, tail.free),
            begins,
            snapshots,
            trims: tail.trims.into(),
            seq: tail.next_seq - 1,
            chain: tail.chain,
            last: tail.edge.index,
            edge: Some(tail.edge),
            hard: tail.hard,
            durable: 0,
            accepted: Accepted {
                persist: 0,
                last: tail.edge.index,
                chain: Some(tail.edge.chain),
                term: tail.edge.term,
            },
            queue: VecDeque::new(),
            queued_bytes: 0,
            // Of a log that is to be begun anew first of all, nothing is true of what is on the disk.
            commit_hint: if tail.restart.is_some() { LogIndex(0) } else { tail.committed },
            recorded: tail.committed,
            committed: tail.committed,
            flight: Some(flight),
            background: None,
            starved: false,
            no_space: false,
            retry_at: None,
            seal_at: None,
            repair: Clearing { aside: tail.aside, ..Clearing::default() },
            config,
        }
    }

    /// Accepts what persist number `persist` is to make durable: the hard state, then the cut of the
    /// log behind `truncate_after`, then the blocks. Numbers rise. `commit_hint` is any commit index
    /// known; it is recorded as far as this log is durable.
    ///
    /// # Panics
    /// When numbers do not rise, or the blocks do not continue the log.
    pub fn append(
        &mut self,
        persist: u64,
        hard_state: Option<HardState>,
        truncate_after: Option<LogIndex>,
        blocks: Vec<Block>,
        commit_hint: LogIndex,
    ) {
        let end = &mut self.accepted;
        assert!(persist > end.persist, "persist numbers rise");
        end.persist = persist;
        let truncate_after = truncate_after.filter(|t| *t < end.last);
        if let Some(keep) = truncate_after {
            (end.last, end.chain, end.term) = (keep, None, Term(0));
        }
        for block in &blocks {
            assert!(block.shard() == self.config.shard, "the block belongs to this shard");
            assert!(block.first() == end.last.next() && block.term() >= end.term, "blocks continue the log");
            assert!(end.chain.is_none_or(|c| c == block.prev_chain()), "blocks continue the chain");
            (end.last, end.chain, end.term) = (block.last(), Some(block.chain()), block.term());
            // Small blocks fill the disk with padding, which counts half, as it does toward the next snapshot.
            let bytes = block.bytes().len();
            self.queued_bytes += bytes as u64;
            self.snapshots.logged(bytes.max(batch_span(bytes) as usize / 2));
        }
        self.committed = self.committed.max(commit_hint);
        let blocks = blocks.into();
        self.queue.push_back(Queued {
            persist,
            hard_state,
            truncate_after,
            restart: None,
            blocks,
            commit_hint,
        });
        self.skip_empty();
    }

    /// Takes the commit index of all that was accepted. Batches put it on record, for a start must know what is never to
    /// be cut off. Where no batch comes, the seal does, or one more after it: so the record is behind by what was committed
    /// in the last 10 ms, or since the last batch was begun.
    pub fn note_committed(&mut self, now: Time, commit: LogIndex) {
        // A cut that waits may reach below: until it is written this is not true of what is on the disk.
        if !self.is_idle() {
            return;
        }
        self.commit_hint = self.commit_hint.max(commit);
        if self.commit_hint.min(self.last) > self.recorded && self.seal_at.is_none() {
            self.seal_at = Some(now + SEAL_AFTER);
        }
    }

    /// The next operation to begin, if there is one. Ask until there is none.
    pub fn poll_op(&mut self, now: Time) -> Option<DiskOp> {
        self.start_flight(now);
        if let Some(op) = self.flight_op(now).or_else(|| self.overtaking_op()) {
            return Some(op);
        }
        self.background_op(now).or_else(|| self.snapshot_op(now))
    }

    /// An operation is over.
    ///
    /// # Errors
    /// The fault, when the log cannot go on: what is on the disk is unknown, and the process must
    /// end. A segment that found no space is tried again instead, a snapshot that did is given up, and
    /// a read that failed is told to whoever wanted it.
    ///
    /// # Panics
    /// When no such operation is under way.
    pub fn on_done(&mut self, now: Time, id: OpId, result: DiskResult) -> Result<(), DiskFault> {
        if let Some(flight) = &mut self.flight
            && flight.issued == Some(id)
        {
            flight.issued = None;
            let step = flight.steps[0];
            match result {
                Ok(_) => self.step_done(now, step),
                Err(DiskFault::NoSpace { .. }) if step == Step::Open => self.lacks_space(now),
                Err(fault) => return Err(fault),
            }
            return Ok(());
        }
        if self.snapshots.on_done(id, &result)? {
            if matches!(result, Err(DiskFault::NoSpace { .. })) {
                self.free.give_up();
            }
            return Ok(());
        }
        let Some((_, job)) = self.background.take_if(|(background, _)| *background == id) else {
            panic!("operation {id:?} is not under way");
        };
        self.job_done(now, job, result)
    }

    /// The highest persist number that is durable, with all below it.
    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// The durable term and vote while the log is out of space, when they can be ahead of [`Wal::durable`].
    pub fn vote_ahead(&self) -> Option<HardState> {
        self.no_space.then(|| self.hard.value().state)
    }

    /// Nothing is under way and nothing waits: what is appended now is written at once.
    pub fn is_idle(&self) -> bool {
        self.flight.is_none() && self.queue.is_empty()
    }

    /// The last attempt to make a segment found no space. It is tried again every second; until it
    /// succeeds, appends go on as far as the present segment has room.
    pub fn is_out_of_space(&self) -> bool {
        self.no_space
    }

    /// When [`Wal::poll_op`] may have something to do although nothing was reported or appended.
    pub fn next_deadline(&self) -> Time {
        let seal = self.seal_at.filter(|_| self.is_idle());
        let is_overtaken = !self.is_open() && self.flight.as_ref().is_some_and(|f| f.issued.is_some());
        let retry = self.retry_at.filter(|_| self.background.is_none() && !is_overtaken);
        seal.unwrap_or(Time::FAR).min(retry.unwrap_or(Time::FAR)).min(self.snapshots.deadline())
    }

    /// The bytes of the blocks that wait in memory for their write to begin.
    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    /// Bytes of the log: what its batches take up, not what is allocated ahead.
    pub fn log_bytes(&self) -> u64 {
        let before: u64 = self.begins.iter().map(|b| b.used).sum();
        let active = self.begins.back().map_or(0, |b| b.used);
        before - active + self.offset
    }

    fn lacks_space(&mut self, now: Time) {
        self.no_space = true;
        self.retry_at = Some(now + RETRY_SPACE);
    }

    fn op_id(&mut self) -> OpId {
        self.next_op += 1;
        OpId(self.next_op)
    }

    /// Starts the next flight if none is under way: what waits, or the seal if it is due.
    fn start_flight(&mut self, now: Time) {
        self.skip_empty();
        if self.flight.is_some() {
            return;
        }
        if !self.queue.is_empty() {
            self.flight = Some(self.gather());
        } else if self.seal_at.is_some_and(|at| at <= now) {
            let steps = VecDeque::from([Step::Batch]);
            self.flight = Some(Flight { steps, seal: true, ..Flight::default() });
        }
    }

    /// What has nothing to write is durable as soon as everything before it is.
    fn skip_empty(&mut self) {
        let writes = |q: &Queued| {
            q.hard_state.is_some()
                || q.truncate_after.is_some()
                || q.restart.is_some()
                || !q.blocks.is_empty()
        };
        while self.flight.is_none()
            && let Some(queued) = self.queue.pop_front_if(|q| !writes(q))
        {
            self.commit_hint = self.commit_hint.max(queued.commit_hint);
            self.durable = queued.persist;
        }
    }

    /// Takes from the queue what fits into one batch. A cut of the log starts a batch of its own.
    fn gather(&mut self) -> Flight {
        let room = self.config.segment_bytes - DATA_START - BATCH_HEADER as u64;
        let room =
            usize::try_from(room).map_or(self.config.batch_bytes_max, |r| r.min(self.config.batch_bytes_max));
        let mut flight = Flight::default();
        let mut hard_state = None;
        while let Some(queued) = self.queue.front_mut() {
            if (queued.truncate_after.is_some() || queued.restart.is_some())
                && (flight.truncate_after.is_some() || !flight.blocks.is_empty())
            {
                break;
            }
            self.commit_hint = self.commit_hint.max(queued.commit_hint);
            if queued.restart.is_some() {
                flight.restart = queued.restart.take();
                flight.persist = Some(queued.persist);
                self.queue.pop_front();
                break;
            }
            hard_state = queued.hard_state.take().or(hard_state);
            flight.truncate_after = queued.truncate_after.take().or(flight.truncate_after);
            while let Some(block) = queued.blocks.front() {
                let len = block.bytes().len();
                if !flight.blocks.is_empty() && flight.body_len + len > room {
                    break;
                }
                flight.body_len += len;
                self.queued_bytes -= block.bytes().len() as u64;
                flight.blocks.extend(queued.blocks.pop_front());
            }
            if !queued.blocks.is_empty() {
                break;
            }
            flight.persist = Some(queued.persist);
            self.queue.pop_front();
        }
        let batch = flight.truncate_after.is_some() || flight.restart.is_some() || !flight.blocks.is_empty();
        // An unchanged hard state is written only if it comes alone. That is how a candidate measures its disk.
        let in_force = self.hard.value().state;
        let hard_state = hard_state.filter(|h| !batch || (h.term, h.vote) != (in_force.term, in_force.vote));
        if let Some(state) = hard_state {
            let kept = flight.truncate_after.unwrap_or(self.last);
            let commit = state.commit.max(self.commit_hint).min(self.last).min(kept);
            let record = HardRecord { state: HardState { commit, ..state }, batch: self.seq };
            flight.staged = Some(self.hard.stage(record));
            flight.steps.extend([Step::HardFirst, Step::HardSecond]);
        }
        if batch && self.config.mutants.has(Mutant::EntriesBeforeTerm) {
            flight.steps.push_front(Step::Batch);
        } else if batch {
            flight.steps.push_back(Step::Batch);
        }
        flight
    }

    fn flight_op(&mut self, now: Time) -> Option<DiskOp> {
        let flight = self.flight.as_ref()?;
        if flight.issued.is_some() {
            return None;
        }
        let op = match flight.steps[0] {
            Step::Open => {
                let is_making_room = !self.free.surplus.is_empty() || self.background.is_some();
                if is_making_room || self.retry_at.is_some_and(|at| now < at) {
                    return None;
                }
                let header = self.active;
                self.create_op(header, false)
            }
            Step::HardFirst => self.hard_op(0),
            Step::HardSecond => self.hard_op(1),
            Step::Batch => self.batch_op()?,
        };
        if let Some(flight) = &mut self.flight {
            flight.issued = Some(op.id());
        }
        Some(op)
    }

    /// Puts the newest queued term and vote ahead of a flight that waits for space. Without them the node would have
    /// to stay silent.
    fn overtaking_op(&mut self) -> Option<DiskOp> {
        // Recovery refuses a directory that has a term but no segment.
        if !self.no_space || !self.is_open() && self.begins.len() == 1 {
            return None;
        }
        let flight = self.flight.as_mut().filter(|flight| flight.issued.is_none())?;
        // All are taken, so that no older one is written later.
        let newest =
            self.queue.iter_mut().fold(None, |newest, queued| queued.hard_state.take().or(newest))?;
        // The new commit index may be true only of the log that is not written yet.
        let old = *self.hard.value();
        let state = HardState { commit: old.state.commit, ..newest };
        flight.staged = Some(self.hard.stage(HardRecord { state, ..old }));
        flight.steps.retain(|step| matches!(step, Step::Open | Step::Batch));
        flight.steps.push_front(Step::HardSecond);
        flight.steps.push_front(Step::HardFirst);
        let op = self.hard_op(0);
        self.flight.as_mut()?.issued = Some(op.id());
        Some(op)
    }

    fn create_op(&mut self, header: SegmentHeader, ahead: bool) -> DiskOp {
        self.retry_at = None;
        let id = self.op_id();
        let file = segment_file(self.config.shard, header.number);
        DiskOp::Create { id, file, size: header.size, header: Bytes::from(header.encode(&self.owner)), ahead }
    }

    fn hard_op(&mut self, copy: usize) -> DiskOp {
        let id = self.op_id();
        let staged =
            self.flight.as_ref().and_then(|f| f.staged.as_ref()).expect("these steps stage a hard state");
        let (offset, page) = staged.copies[copy].clone();
        DiskOp::Write { id, file: hard_state_file(self.config.shard), parts: vec![(offset, vec![page])] }
    }

    /// The batch of the flight, unless it needs a segment that is not there yet.
    fn batch_op(&mut self) -> Option<DiskOp> {
        let flight = self.flight.as_ref()?;
        let restart = flight.restart;
        let body: Vec<Bytes> = match &restart {
            Some(edge) => vec![restart_body(edge)],
            None => flight.blocks.iter().map(|b| b.bytes().clone()).collect(),
        };
        let body_len: usize = body.iter().map(Bytes::len).sum();
        let span = batch_span(body_len);
        if !self.make_room(span) {
            return None;
        }
        let id = self.op_id();
        let flight = self.flight.as_mut()?;
        let mut crc = crc32fast::Hasher::new();
        body.iter().for_each(|b| crc.update(b));
        let cut = flight.truncate_after.map(|t| t.min(self.last));
        let kept = restart.map_or(cut.unwrap_or(self.last), |r| r.index);
        let term = restart.map_or(Term(0), |r| r.term);
        let end = flight.blocks.last().map(edge_of);
        let header = BatchHeader {
            owner: self.owner,
            salt: self.active.salt,
            segment: self.active.number,
            offset: self.offset,
            seq: self.seq + 1,
            first: flight.blocks.first().map_or(LogIndex(0), Block::first),
            last: end.map_or(kept, |e| e.index),
            last_term: end.map_or(term, |e| e.term),
            truncate_after: flight.truncate_after,
            restart: restart.is_some(),
            durable_upto: self.seq,
            // Should it not become whole, this has to be true of the log before it.
            commit_hint: self.commit_hint.min(kept).min(self.last),
            prev_chain: self.chain,
            body_len: u32::try_from(body_len).expect("the configuration bounds a batch"),
            blocks: flight.blocks.len() as u32,
            body_crc: crc.finalize(),
        };
        let (head, chain) = batch::encode(&header);
        let unchanged = self.edge.filter(|e| e.index == kept);
        flight.written = Some(Written {
            seq: header.seq,
            chain,
            cut,
            restart: restart.is_some(),
            last: header.last,
            edge: end.or(restart).or(unchanged),
            next_offset: self.offset + span,
            commit_hint: header.commit_hint,
        });
        self.seal_at = None;
        let mut parts = batch_parts(&header, head, &body, span);
        if self.config.mutants.has(Mutant::MarkBeforeBatch) {
            parts.reverse();
        }
        Some(DiskOp::Write { id, file: segment_file(self.config.shard, self.active.number), parts })
    }

    /// Sees to it that a batch of so many bytes fits behind the last; moves on to the spare if not.
    /// The first batch of a segment always fits: the file grows if it must.
    fn make_room(&mut self, span: u64) -> bool {
        if self.offset + span <= self.active.size || self.offset == DATA_START {
            return true;
        }
        let Some(spare) = self.spare.take() else {
            self.starved = true;
            return false;
        };
        if let Some(full) = self.begins.back_mut() {
            full.used = self.offset;
        }
        self.begins.push_back(Begin {
            segment: spare.number,
            seq: self.seq,
            chain: self.chain,
            edge: self.edge,
            used: DATA_START,
        });
        self.active = spare;
        self.offset = DATA_START;
        self.starved = false;
        true
    }

    fn step_done(&mut self, now: Time, step: Step) {
        let Some(flight) = &mut self.flight else { return };
        flight.steps.pop_front();
        match step {
            Step::Open => self.no_space = false,
            Step::HardFirst => {}
            Step::HardSecond => {
                let staged = flight.staged.take().expect("these steps stage a hard state");
                self.hard.commit(staged);
            }
            Step::Batch => {
                let written = flight.written.take().expect("a batch was issued");
                assert!(written.seq == self.seq + 1, "batches are written one after the other");
                (self.seq, self.chain, self.last) = (written.seq, written.chain, written.last);
                self.edge = written.edge;
                self.recorded = self.recorded.max(written.commit_hint);
                if let Some(keep) = written.cut {
                    self.begins.iter_mut().for_each(|b| b.cut(keep));
                }
                if let Some(edge) = self.edge.filter(|_| written.restart) {
                    self.snapshots.replaced_by(edge);
                }
                self.offset = written.next_offset;
                self.seal_at = (!flight.seal).then(|| now + SEAL_AFTER);
            }
        }
        if flight.steps.is_empty() {
            let persist = flight.persist.unwrap_or(self.durable);
            assert!(persist >= self.durable, "persist numbers become durable in order");
            self.durable = persist;
            self.flight = None;
            self.skip_empty();
        }
    }

    fn is_open(&self) -> bool {
        self.flight.as_ref().is_none_or(|f| !f.steps.contains(&Step::Open))
    }
}

/// A salt for one segment. The draws differ between starts because the seed does; number and
/// sequence keep segments apart even if a caller repeats a seed.
fn draw_salt(salts: &mut Rng, number: u64, seq: u64) -> u128 {
    let mut bytes = [0; 32];
    for (chunk, word) in
        bytes.as_chunks_mut::<8>().0.iter_mut().zip([salts.next_u64(), salts.next_u64(), number, seq])
    {
        chunk.copy_from_slice(&word.to_le_bytes());
    }
    hash128(&bytes)
}
