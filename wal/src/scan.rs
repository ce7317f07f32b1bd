//! Reading one segment: takes the batches that continue the log, and notes what lies behind them.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::{Block, BlockError, Edge, LogIndex, Reader, Term};

use crate::archive::LogStart;
use crate::batch::{self, BatchHeader};
use crate::error::RecoverError;
use crate::page::{Owner, PAGE, content_len};
use crate::segment::{DATA_START, Mark, SegmentHeader};
use crate::source::{Source, Window};

/// The log as far as it has been read.
pub(crate) struct Log {
    pub(crate) owner: Owner,
    /// The last batch taken and its chain hash.
    pub(crate) seq: u64,
    pub(crate) chain: u128,
    /// What the blocks begin behind.
    pub(crate) base: Edge,
    pub(crate) blocks: Vec<Block>,
    /// The highest commit index on record in the batches taken.
    pub(crate) hint: LogIndex,
    /// Where each segment read so far begins.
    pub(crate) begins: Vec<Begin>,
    /// The numbers of the batches that drop the log and begin it anew, including one that is yet to be written.
    pub(crate) restarts: Vec<u64>,
}

/// Where a segment begins: behind which batch, and behind which edge, unless that was cut off later.
#[derive(Clone, Debug)]
pub(crate) struct Begin {
    pub(crate) segment: u64,
    pub(crate) seq: u64,
    pub(crate) chain: u128,
    pub(crate) edge: Option<Edge>,
    /// Bytes in use.
    pub(crate) used: u64,
}

impl Begin {
    /// The log is cut behind `keep`: an edge after it is none any more.
    pub(crate) fn cut(&mut self, keep: LogIndex) {
        self.edge.take_if(|e| e.index > keep);
    }
}

/// A segment's header, and what reading it showed.
pub(crate) struct Segment {
    pub(crate) file: String,
    pub(crate) header: SegmentHeader,
    /// Batches with this number and above are void: a segment opened later says so.
    pub(crate) limit: u64,
    pub(crate) file_len: u64,
    /// The number of its first batch, if the header of that batch is whole.
    pub(crate) first_seq: Option<u64>,
    /// Where the batches that were taken end.
    pub(crate) used: u64,
    pub(crate) stray: Stray,
    pub(crate) marks: Vec<Mark>,
    /// Bytes behind `used` up to the last that is not zero; in a reused segment, to the end of its last own batch.
    pub(crate) junk: u64,
    /// Nothing of its own behind the header.
    pub(crate) pristine: bool,
}

/// Whole headers of batches that were not taken.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stray {
    pub(crate) seq: u64,
    pub(crate) durable_upto: u64,
    pub(crate) hint: LogIndex,
}

impl Log {
    /// A log that begins at this place.
    pub(crate) fn new(owner: Owner, log_start: &LogStart) -> Log {
        Log {
            owner,
            seq: log_start.seq,
            chain: log_start.chain,
            base: log_start.edge,
            blocks: Vec::new(),
            hint: LogIndex(0),
            begins: Vec::new(),
            restarts: Vec::new(),
        }
    }

    /// Where the log ends.
    pub(crate) fn edge(&self) -> Edge {
        self.blocks.last().map_or(self.base, edge_of)
    }

    pub(crate) fn last(&self) -> LogIndex {
        self.edge().index
    }

    pub(crate) fn last_term(&self) -> Term {
        self.edge().term
    }

    /// Whether the log has this edge, of the same term and history.
    pub(crate) fn has(&self, edge: &Edge) -> bool {
        let same = |own: Edge| (own.index, own.term, own.chain) == (edge.index, edge.term, edge.chain);
        let at = self.blocks.partition_point(|b| b.last() < edge.index);
        same(self.base) || self.blocks.get(at).is_some_and(|b| same(edge_of(b)))
    }

    /// Reads a segment's file into the log.
    pub(crate) fn read_segment(
        &mut self,
        segment: &mut Segment,
        source: &dyn Source,
    ) -> Result<(), RecoverError> {
        let (owner, header) = (self.owner, segment.header);
        let mut window = Window::new(source, &segment.file);
        let start = window.get(0, DATA_START as usize + PAGE)?;
        segment.marks = header.marks(start, owner).collect();
        segment.first_seq = header.batch(start, owner, DATA_START).map(|(first, _)| first.seq);
        let (mut offset, mut content_end) = (DATA_START, content_len(start) as u64);
        self.begins.push(Begin {
            segment: header.number,
            seq: self.seq,
            chain: self.chain,
            edge: Some(self.edge()),
            used: DATA_START,
        });
        while self.seq + 1 < segment.limit {
            let Some((batch, chain)) = header.batch_in(window.get(offset, PAGE)?, owner, offset) else {
                break;
            };
            if batch.seq != self.seq + 1 || batch.prev_chain != self.chain {
                break;
            }
            let Some(body) = batch.body_in(window.get(offset, batch.span() as usize)?) else { break };
            self.apply(&segment.file, &batch, body)?;
            (self.seq, self.chain) = (batch.seq, chain);
            offset += batch.span();
        }
        // What an earlier segment has left may be a client's value, and look like anything that needs no salt.
        if let Some((format, salt)) = batch::newer(window.get(offset, PAGE)?)
            && (salt == header.salt || !header.reused)
            && self.seq + 1 < segment.limit
        {
            return Err(RecoverError::Newer { file: segment.file.clone(), format });
        }
        segment.used = offset;
        if let Some(begin) = self.begins.last_mut() {
            begin.used = offset;
        }
        let mut batches_end = offset;
        for at in (offset..).step_by(PAGE) {
            let page = window.get(at, PAGE)?;
            if page.is_empty() {
                break;
            }
            if !header.reused
                && let len @ 1.. = content_len(page)
            {
                content_end = at + len as u64;
            }
            let Some((batch, _)) = header.batch_in(page, owner, at) else { continue };
            batches_end = batches_end.max(at + batch.span());
            if batch.seq < segment.limit {
                let stray = &mut segment.stray;
                stray.seq = stray.seq.max(batch.seq);
                stray.durable_upto = stray.durable_upto.max(batch.durable_upto);
                stray.hint = stray.hint.max(batch.commit_hint);
            }
        }
        segment.file_len = window.reached;
        let end = if header.reused { batches_end } else { content_end };
        segment.junk = end.saturating_sub(offset);
        segment.pristine =
            if header.reused { end == DATA_START && segment.marks.is_empty() } else { end <= PAGE as u64 };
        segment.marks.retain(|m| m.seq < segment.limit);
        Ok(())
    }

    /// Replays a whole batch. What is wrong inside one is no torn write: its checksums fit.
    fn apply(&mut self, file: &str, batch: &BatchHeader, body: &[u8]) -> Result<(), RecoverError> {
        let damaged =
            |what: String| RecoverError::Damaged { file: file.to_string(), offset: batch.offset, what };
        if let Some(keep) = batch.truncate_after {
            self.blocks.truncate(self.blocks.partition_point(|b| b.last() <= keep));
            if self.last() != keep {
                return Err(damaged(format!(
                    "batch {} truncates the log in the middle of a block, at index {keep}",
                    batch.seq
                )));
            }
            self.begins.iter_mut().for_each(|b| b.cut(keep));
        }
        if batch.restart {
            let edge = restart_edge(batch, body).ok_or_else(|| {
                damaged(format!("batch {} restarts the log without a valid starting position", batch.seq))
            })?;
            self.base = edge;
            self.restarts.push(batch.seq);
            self.blocks.clear();
        }
        self.hint = self.hint.max(batch.commit_hint);
        if self.hint > self.last() {
            return Err(damaged(format!(
                "the log ends at index {}, before the commit index {}",
                self.last(),
                self.hint
            )));
        }
        let mut rest = if batch.restart { Bytes::new() } else { Bytes::copy_from_slice(body) };
        let mut count = 0;
        while !rest.is_empty() {
            let block = take_block(&mut rest).map_err(|fault| match fault {
                BlockError::Unknown { format, .. } => RecoverError::Newer { file: file.to_string(), format },
                fault => damaged(format!("batch {} contains an invalid block ({fault})", batch.seq)),
            })?;
            let follows = block.shard() == self.owner.shard
                && block.first() == self.last().next()
                && block.term() >= self.last_term()
                && block.prev_chain() == self.edge().chain;
            let first = count > 0 || block.first() == batch.first;
            if !follows || !first {
                return Err(damaged(format!(
                    "in batch {}, {block:?} does not follow index {}",
                    batch.seq,
                    self.last()
                )));
            }
            self.blocks.push(block);
            count += 1;
        }
        if count != batch.blocks || self.last() != batch.last {
            return Err(damaged(format!(
                "the blocks in batch {} do not match the batch's header",
                batch.seq
            )));
        }
        Ok(())
    }
}

/// Where a block ends.
pub(crate) fn edge_of(block: &Block) -> Edge {
    Edge { index: block.last(), term: block.term(), chain: block.chain(), clock_ms: block.clock_ms() }
}

/// What a batch that restarts the log begins it behind.
fn restart_edge(batch: &BatchHeader, body: &[u8]) -> Option<Edge> {
    let mut r = Reader::new(body);
    let edge = Edge::decode(&mut r).ok()?;
    r.finish().ok()?;
    // The bound is that of blocks and snapshots.
    ((edge.index, edge.term) == (batch.last, batch.last_term) && edge.index.0 <= u64::MAX / 2).then_some(edge)
}

fn take_block(rest: &mut Bytes) -> Result<Block, BlockError> {
    let len = Block::length_of(rest)?;
    if len > rest.len() {
        return Err(BlockError::Length);
    }
    Block::decode(rest.split_to(len))
}

/// Whether a file whose header is unreadable was ever in use: a batch or a mark in it is whole.
/// A segment is used only after its creation was durable, so without a trace it never was.
pub(crate) fn was_used(bytes: &[u8], owner: Owner, number: u64) -> bool {
    let batch_at =
        |at| batch::read(bytes, at as u64).is_some_and(|(h, _)| h.owner == owner && h.segment == number);
    Mark::all(bytes, owner, number).next().is_some() || (0..bytes.len()).step_by(PAGE).any(batch_at)
}
