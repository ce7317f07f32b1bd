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
    /// The segment looked through last: its number, where it ends, and the last batch with its chain hash.
    before: Option<(u64, u64, u64, u128)>,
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
    /// What cannot be read of it. A file that is gone was removed meanwhile and is no damage.
    pub fn look(&mut self, source: &dyn Source, file: &ScrubFile) -> Result<(), RecoverError> {
        let looked = match file {
            ScrubFile::Segment(number) => self.segment(source, *number),
            ScrubFile::Snapshot(last, _) => self.snapshot(source, *last),
        };
        match looked {
            Err(RecoverError::Source(SourceError::NotFound { .. })) => {
                self.before = None;
                Ok(())
            }
            other => other,
        }
    }

    fn segment(&mut self, source: &dyn Source, number: u64) -> Result<(), RecoverError> {
        let file = segment_file(self.owner.shard, number);
        let damaged = |offset, what: &str| RecoverError::Damaged {
            file: segment_file(self.owner.shard, number),
            offset,
            what: what.to_string(),
        };
        let bytes = source.read(&file)?;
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
            return Err(damaged(0, "it holds another segment"));
        }
        let first = header.batch(&bytes, self.owner, DATA_START).map(|(h, _)| h);
        let marks = || header.marks(&bytes, self.owner).count();
        let begins = match (header.opening, &first) {
            (Some(opening), _) => (opening.first_seq - 1, opening.prev_chain),
            (None, Some(first)) => (first.seq.saturating_sub(1), first.prev_chain),
            // A crash has torn its first batch, and a start has cut that off. The next segment goes on with the one before.
            (None, None) if bytes.len() as u64 == DATA_START && marks() <= 1 => {
                self.before =
                    self.before.filter(|b| b.0 + 1 == number).map(|b| (number, DATA_START, b.2, b.3));
                return Ok(());
            }
            (None, None) => return Err(damaged(DATA_START, "its first batch is unreadable")),
        };
        let anew = header.opening.is_some_and(|o| o.anew);
        if let Some((before, end, seq, chain)) = self.before.take()
            && before + 1 == number
            && !anew
            && begins != (seq, chain)
        {
            let what = format!("batch {} is unreadable, and segment {number} goes on after it", seq + 1);
            return Err(RecoverError::Damaged {
                file: segment_file(self.owner.shard, before),
                offset: end,
                what,
            });
        }
        let (mut seq, mut chain) = begins;
        let mut offset = DATA_START;
        while let Some((batch, hash)) = header.batch(&bytes, self.owner, offset)
            && (batch.seq, batch.prev_chain) == (seq + 1, chain)
            && batch.body(&bytes).is_some()
        {
            (seq, chain) = (batch.seq, hash);
            offset += batch.span();
        }
        self.before = Some((number, offset, seq, chain));
        Ok(())
    }

    fn snapshot(&self, source: &dyn Source, last: LogIndex) -> Result<(), RecoverError> {
        let file = crate::archive::snapshot_file(self.owner.shard, last);
        let page = source.read_part(&file, 0, PAGE)?;
        let header = read_header(&file, &page, &self.owner)?.filter(|h: &SnapshotHeader| h.id.last == last);
        let Some(header) = header else {
            let what = "the header of the snapshot is unreadable".to_string();
            return Err(RecoverError::Damaged { file, offset: 0, what });
        };
        read_chunks(source, &self.owner, &file, &header, &mut |_| ())
    }
}
