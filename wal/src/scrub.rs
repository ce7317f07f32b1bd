//! Looking through files that are not written any more, while the log goes on: whether what was put there
//! can still be read. It decides nothing; what it finds, a start finds as well, and acts upon.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::archive::{SnapshotHeader, read_chunks, read_header};
use crate::error::{RecoverError, check_owner};
use crate::hard::shard_dir;
use crate::identity::Identity;
use crate::page::{Owner, PAGE, PageFault};
use crate::segment::{DATA_START, SegmentHeader, segment_file, segment_number};
use crate::source::{Source, SourceError};
use palisade_types::{LogIndex, ShardId};

/// The segment that is written, and the one made ahead of need.
const NEWEST: usize = 2;

/// A file that can be looked through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScrubFile {
    /// A segment, by its number.
    Segment(u64),
    /// A snapshot, by its last index, and whether it is the newest.
    Snapshot(LogIndex, bool),
}

/// One pass over a shard's files. See the module.
#[derive(Debug)]
pub struct Scrub {
    owner: Owner,
    /// The number and the last batch of the segment that was checked last, if it was whole.
    before: Option<(u64, Link)>,
}

/// A batch, as the next batch refers to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Link {
    seq: u64,
    chain: u128,
}

/// What is to be looked through, in this order: segments from the oldest on, but not those that may be
/// being written, then snapshots.
///
/// # Errors
/// When the directory cannot be listed.
pub fn scrub_files(source: &dyn Source, shard: ShardId) -> Result<Vec<ScrubFile>, SourceError> {
    let names = source.list(&shard_dir(shard))?;
    let mut segments: Vec<u64> = names.iter().filter_map(|n| segment_number(n)).collect();
    segments.sort_unstable();
    segments.truncate(segments.len().saturating_sub(NEWEST));
    let whole = |n: &String| crate::archive::snapshot_name(n).filter(|(_, temporary)| !temporary);
    let mut snapshots: Vec<LogIndex> = names.iter().filter_map(whole).map(|(last, _)| last).collect();
    snapshots.sort_unstable();
    let newest = snapshots.last().copied();
    let segments = segments.into_iter().map(ScrubFile::Segment);
    let snapshots = snapshots.into_iter().map(|last| ScrubFile::Snapshot(last, Some(last) == newest));
    Ok(segments.chain(snapshots).collect())
}

impl Scrub {
    /// A pass that has seen nothing yet.
    pub fn new(identity: &Identity, shard: ShardId) -> Scrub {
        Scrub { owner: identity.owner(shard), before: None }
    }

    /// Looks through one file.
    ///
    /// # Errors
    /// What cannot be read of this file, never of another. A file that is gone was removed meanwhile and is no damage.
    pub fn look(&mut self, source: &dyn Source, file: &ScrubFile) -> Result<(), RecoverError> {
        let looked = match file {
            ScrubFile::Segment(number) => self.segment(source, *number),
            ScrubFile::Snapshot(last, _) => self.snapshot(source, *last),
        };
        match looked {
            Err(RecoverError::Source(SourceError::NotFound { .. })) => Ok(()),
            other => other,
        }
    }

    fn segment(&mut self, source: &dyn Source, number: u64) -> Result<(), RecoverError> {
        let before = self.before.take().filter(|(before, _)| before + 1 == number).map(|(_, end)| end);
        let file = segment_file(self.owner.shard, number);
        let damaged = |offset, what: &str| RecoverError::Damaged {
            file: segment_file(self.owner.shard, number),
            offset,
            what: what.to_string(),
        };
        let bytes = source.read(&file)?;
        let sequel = self.sequel(source, number);
        // A file that has lost its name meanwhile may have been written anew under the reader.
        source.read_start(&file, 0)?;
        let header = match SegmentHeader::read(&bytes) {
            Err(PageFault::Bad) => return Err(damaged(0, "the header of the segment is unreadable")),
            Err(PageFault::Newer(format)) => return Err(RecoverError::Newer { file, format }),
            Ok((found, header)) => {
                check_owner(&file, &found, &self.owner)?;
                header
            }
        };
        if header.number != number {
            return Err(damaged(0, "the file contains another segment"));
        }
        let marked: Vec<u64> = header.marks(&bytes, self.owner).map(|mark| mark.seq).collect();
        // A crash may have torn the last batch that was begun here. No other batch may be missing.
        let was_durable = |seq: u64| match sequel {
            Some((_, next)) => seq <= next.seq,
            None => marked.iter().any(|later| *later > seq),
        };
        let has_lost_marks = (bytes.len() as u64) < DATA_START;
        let Some(mut end) = self.beginning(&header, &bytes).or(before) else {
            let is_lost = has_lost_marks || marked.iter().copied().any(was_durable);
            return if is_lost {
                Err(damaged(DATA_START, "the segment's first batch is unreadable"))
            } else {
                Ok(())
            };
        };
        let mut offset = DATA_START;
        while let Some((batch, chain)) = header.batch(&bytes, self.owner, offset)
            && (batch.seq, batch.prev_chain) == (end.seq + 1, end.chain)
            && batch.body(&bytes).is_some()
        {
            end = Link { seq: batch.seq, chain };
            offset += batch.span();
        }
        // A gap may also be the fault of a segment in between.
        let leaves_gap = sequel.is_some_and(|(at, next)| {
            (at == number + 1 || has_lost_marks) && next != end && next.seq >= end.seq
        });
        if leaves_gap || marked.iter().any(|seq| *seq > end.seq && was_durable(*seq)) {
            let what = format!("batch {} is unreadable, but the log continues after it", end.seq + 1);
            return Err(damaged(offset, &what));
        }
        self.before = Some((number, end));
        Ok(())
    }

    /// The batch that comes before the first one of a segment, if the segment says so.
    fn beginning(&self, header: &SegmentHeader, bytes: &[u8]) -> Option<Link> {
        if let Some(opening) = header.opening {
            return Some(Link { seq: opening.first_seq - 1, chain: opening.prev_chain });
        }
        let (first, _) = header.batch(bytes, self.owner, DATA_START)?;
        Some(Link { seq: first.seq.saturating_sub(1), chain: first.prev_chain })
    }

    /// The next segment that says after which batch it begins, and that batch. The segment may be in use, because its
    /// header and its first batch are written only once. A fault of that segment is not reported here.
    fn sequel(&self, source: &dyn Source, mut number: u64) -> Option<(u64, Link)> {
        loop {
            number = number.checked_add(1)?;
            let file = segment_file(self.owner.shard, number);
            let bytes = source.read_start(&file, DATA_START as usize + PAGE).ok()?;
            let (owner, header) = SegmentHeader::read(&bytes).ok()?;
            if owner != self.owner || header.number != number || header.opening.is_some_and(|o| o.anew) {
                return None;
            }
            if let Some(link) = self.beginning(&header, &bytes) {
                return Some((number, link));
            }
        }
    }

    fn snapshot(&self, source: &dyn Source, last: LogIndex) -> Result<(), RecoverError> {
        let file = crate::archive::snapshot_file(self.owner.shard, last);
        let page = source.read_part(&file, 0, PAGE)?;
        let header = read_header(&file, &page, &self.owner)?.filter(|h: &SnapshotHeader| h.id.last == last);
        let Some(header) = header else {
            let what = "the header of the snapshot is unreadable".to_string();
            return Err(RecoverError::Damaged { file, offset: 0, what });
        };
        read_chunks(source, &self.owner, &file, &header, &mut |_, _| ())
    }
}
