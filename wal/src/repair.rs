//! `REPAIR`: what a replica that may have lost something knows of it. The file is durable before anything
//! of the log is changed, and outlives restarts: while it is there the node's word does not count. It is
//! removed when a leader has made the replica whole.
//!
//! Two copies of one page, written under another name and renamed, so the file is there as a whole or not
//! at all. Damage begins the log anew: with a segment of a number that was never used, behind the newest
//! snapshot that is whole. What was there before is set aside under names that say with which segment the
//! log was begun anew, and is removed when the repair is over.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt;
use palisade_types::{DecodeError, Explain, LogIndex, Mutants, Reader, ShardId, Term, Writer};

use crate::archive::{ChunkSink, SnapshotHeader, snapshot_name};
use crate::boot::is_alone;
use crate::error::RecoverError;
use crate::files::Files;
use crate::hard::{hard_state_file, shard_dir};
use crate::identity::Identity;
use crate::op::{DiskOp, OpId};
use crate::page::{self, Owner, PAGE, PageFault};
use crate::recover::{self, Recovered};
use crate::salvage;
use crate::scan::was_used;
use crate::segment::{segment_file, segment_number};
use crate::source::{Source, SourceError};

const MAGIC: [u8; 4] = *b"PREP";
const COPIES: u64 = 2;
/// The name in the shard's directory.
pub(crate) const NAME: &str = "REPAIR";
/// The name while it is written.
pub(crate) const TEMPORARY: &str = "REPAIR.tmp";
const ASIDE: &str = "damaged-";
/// More segments than a process makes that has only to end.
const STILL_MADE: u64 = 1_000;
/// The most bytes kept of a file's name and of what was found.
const TEXT_MAX: usize = 1000;

/// Why a replica's word does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairKind {
    /// Part of what it may have acknowledged cannot be read any more.
    Damaged,
    /// All of its state is to be fetched anew.
    Whole,
    /// The last batch cannot be read and its mark can: torn by a crash, or acknowledged and rotten.
    Suspect {
        /// The term at the end of the log with that batch.
        term: Term,
        index: LogIndex,
    },
}

/// The marker. See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// What is in doubt.
    pub kind: RepairKind,
    /// The first index that may have been held and is not any more.
    pub first_suspect: LogIndex,
    /// The highest index that anything says was held. None: nothing says.
    pub may_have_acknowledged_upto: Option<LogIndex>,
    /// The file in which the damage was found.
    pub file: String,
    pub offset: u64,
    /// What was found there.
    pub what: String,
    /// The log is begun anew with this segment; 0 for a suspect tail, which leaves the log as it is.
    pub(crate) segment: u64,
    /// The batch before its first one: no smaller than any that a witness may name.
    pub(crate) seq: u64,
    /// The snapshot that the log is begun anew behind; 0: none.
    pub(crate) keep: LogIndex,
}

impl Repair {
    /// Whether the log was begun anew, so that everything is to come from a leader.
    pub fn is_anew(&self) -> bool {
        !matches!(self.kind, RepairKind::Suspect { .. })
    }

    fn encode(&self, w: &mut Writer<'_>) {
        let (kind, term, index) = match self.kind {
            RepairKind::Damaged => (1, Term(0), LogIndex(0)),
            RepairKind::Whole => (2, Term(0), LogIndex(0)),
            RepairKind::Suspect { term, index } => (3, term, index),
        };
        w.u32(kind);
        w.u64(self.first_suspect.0);
        w.u64(self.may_have_acknowledged_upto.map_or(0, |i| i.0));
        w.u64(term.0);
        w.u64(index.0);
        w.u64(self.segment);
        w.u64(self.seq);
        w.u64(self.keep.0);
        w.u64(self.offset);
        w.bytes(self.file.as_bytes());
        w.bytes(self.what.as_bytes());
    }

    fn decode(r: &mut Reader<'_>) -> Result<Repair, DecodeError> {
        let kind = r.u32()?;
        let first_suspect = LogIndex(r.u64()?);
        let upto = LogIndex(r.u64()?);
        let (term, index) = (Term(r.u64()?), LogIndex(r.u64()?));
        let repair = Repair {
            kind: match kind {
                1 => RepairKind::Damaged,
                2 => RepairKind::Whole,
                3 => RepairKind::Suspect { term, index },
                _ => return Err(DecodeError::Unknown { what: "repair kind", value: u64::from(kind) }),
            },
            first_suspect,
            may_have_acknowledged_upto: (upto > LogIndex(0)).then_some(upto),
            segment: page::read_counter(r)?,
            seq: page::read_counter(r)?,
            keep: LogIndex(r.u64()?),
            offset: r.u64()?,
            file: text(r)?,
            what: text(r)?,
        };
        // Segments are numbered from 1, so no start would find such a log again.
        if repair.is_anew() && repair.segment == 0 {
            return Err(DecodeError::Unknown { what: "segment", value: 0 });
        }
        Ok(repair)
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Repair { file, offset, what, first_suspect, .. } = self;
        match self.kind {
            RepairKind::Damaged => write!(f, "{file} is damaged at byte {offset} ({what})")?,
            RepairKind::Whole => write!(f, "the state must be fetched from the leader again ({what})")?,
            RepairKind::Suspect { term, index } => {
                write!(f, "{file}: the last batch, up to index {index} of term {term}, is unreadable")?;
            }
        }
        write!(f, "; this node may have lost its log entries from index {first_suspect}")?;
        match self.may_have_acknowledged_upto {
            Some(upto) => write!(f, " to at least {upto}"),
            None => write!(f, " onward"),
        }
    }
}

fn text(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    Ok(String::from_utf8_lossy(r.bytes("text", TEXT_MAX)?).to_string())
}

/// So much of a text as the marker has room for.
fn clip(text: &str) -> String {
    let mut end = text.len().min(TEXT_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_string()
}

/// The marker's file.
pub fn repair_file(shard: ShardId) -> String {
    format!("{}/{NAME}", shard_dir(shard))
}

/// Whether a name in the shard's directory is that of a file that was set aside.
pub(crate) fn is_aside(name: &str) -> bool {
    name.starts_with(ASIDE)
}

/// For a file that was set aside: the segment with which its repair began the new log, and the file's earlier name.
pub(crate) fn aside_name(name: &str) -> Option<(u64, &str)> {
    let (segment, earlier) = name.strip_prefix(ASIDE)?.split_once('-')?;
    Some((segment.parse().ok()?, earlier))
}

/// The repairs whose files are among these names, each by the segment with which it began the new log.
pub(crate) fn aside_sets(names: &[String]) -> BTreeSet<u64> {
    names.iter().filter_map(|name| Some(aside_name(name)?.0)).collect()
}

/// Files that were set aside and have no marker are left over from a repair that has succeeded, unless they reach beyond
/// the log that ends at `end`. Then the marker was lost.
pub(crate) fn check_finished(
    source: &dyn Source,
    owner: Owner,
    end: (Term, LogIndex),
) -> Result<(), RecoverError> {
    let sets = aside_sets(&source.list(&shard_dir(owner.shard))?);
    if salvage::furthest_aside(source, owner, sets)?.reach() > end {
        return Err(RecoverError::Missing { file: repair_file(owner.shard) });
    }
    Ok(())
}

/// Reads the marker; `None` if there is none. Two unreadable copies are a marker nonetheless: it says
/// that everything is in doubt.
pub(crate) fn read(source: &dyn Source, owner: Owner) -> Result<Option<Repair>, RecoverError> {
    if !source.list(&shard_dir(owner.shard))?.iter().any(|n| n == NAME) {
        return Ok(None);
    }
    let file = repair_file(owner.shard);
    let bytes = match source.read(&file) {
        Ok(bytes) => bytes,
        Err(SourceError::NotFound { .. }) => return Ok(None),
        Err(SourceError::Io { .. }) => Vec::new(),
    };
    for copy in 0..COPIES {
        match page::open(&bytes, copy as usize * PAGE, MAGIC) {
            Err(PageFault::Bad) => {}
            Err(PageFault::Newer(format)) => return Err(RecoverError::Newer { file, format }),
            Ok(page) => {
                crate::error::check_owner(&file, &page.owner, &owner)?;
                let mut fields = page.fields;
                if let Ok(repair) = Repair::decode(&mut fields)
                    && u64::from(page.kind) == copy
                {
                    return Ok(Some(repair));
                }
            }
        }
    }
    Err(RecoverError::Damaged {
        file,
        offset: 0,
        what: "both copies of the repair marker are unreadable".to_string(),
    })
}

/// What a start has to do first.
#[derive(Clone, Debug)]
pub enum Preparation {
    /// Nothing: the log can be opened.
    Ready(Box<Recovered>),
    /// These operations, one after the other, each to its end; then ask again. A crash in between leads to
    /// the same.
    Steps {
        /// What is done, for the log of the process.
        why: String,
        /// The operations.
        ops: Vec<DiskOp>,
    },
}

/// What a start of a shard has to do. Where [`recover_shard`](crate::recover_shard) refuses for damage that
/// other nodes can make good, the steps that begin a repair: the marker, then what cannot be used is set
/// aside, then there is a log to be opened.
///
/// # Errors
/// [`RecoverError`], where nobody can help: a node alone, term or vote lost, files that are not ours.
pub fn prepare_shard(
    source: &dyn Source,
    identity: &Identity,
    shard: ShardId,
    mutants: Mutants,
) -> Result<Preparation, RecoverError> {
    prepare_shard_into(source, identity, shard, mutants, &mut |_, _| ())
}

/// As [`prepare_shard`], and shows the chunks of each snapshot that is checked, so that a start reads its snapshot only
/// once. If the result is ready and names a snapshot, that snapshot was shown last, and is whole.
///
/// # Errors
/// As [`prepare_shard`].
pub fn prepare_shard_into(
    source: &dyn Source,
    identity: &Identity,
    shard: ShardId,
    mutants: Mutants,
    chunks: ChunkSink<'_>,
) -> Result<Preparation, RecoverError> {
    let owner = identity.owner(shard);
    let marker = match read(source, owner) {
        Err(fault @ RecoverError::Damaged { .. }) => return begin(source, identity, shard, &fault, mutants),
        marker => marker?,
    };
    if let Some(marker) = marker.filter(Repair::is_anew)
        && !is_begun(source, owner, &marker)?
    {
        let ops = set_aside(source, owner, &marker)?;
        if !ops.is_empty() {
            let why = format!("moving {} files aside to {}/{ASIDE}…", ops.len(), shard_dir(shard));
            return Ok(Preparation::Steps { why, ops });
        }
        let remove = |name| DiskOp::Remove { id: OpId(0), file: format!("{}/{name}", shard_dir(shard)) };
        let ops: Vec<_> = salvage::superfluous(source, owner, marker.segment)?.iter().map(remove).collect();
        if !ops.is_empty() {
            let why =
                format!("deleting {} files of earlier repairs that add nothing to a salvage", ops.len());
            return Ok(Preparation::Steps { why, ops });
        }
    }
    match recover::recover_into(source, identity, shard, mutants, chunks) {
        Ok(recovered) if recovered.suspicion_is_new => {
            let Some(marker) = &recovered.repair else { return Ok(Preparation::Ready(Box::new(recovered))) };
            Ok(Preparation::Steps { why: marker.to_string(), ops: write(owner, marker) })
        }
        Ok(recovered) => Ok(Preparation::Ready(Box::new(recovered))),
        Err(fault) => begin(source, identity, shard, &fault, mutants),
    }
}

/// The steps that give up all of a shard's state, so that it is fetched anew from a leader at the next start. A process
/// that uses the directory may go on for a moment and must then end: what it still writes is set aside as well.
///
/// # Errors
/// As [`prepare_shard`].
pub fn reseed_steps(
    source: &dyn Source,
    identity: &Identity,
    shard: ShardId,
    why: &str,
) -> Result<Vec<DiskOp>, RecoverError> {
    let owner = identity.owner(shard);
    let mut marker = plan(source, owner, Mutants::NONE)?;
    (marker.kind, marker.keep, marker.what) = (RepairKind::Whole, LogIndex(0), clip(why));
    marker.first_suspect = LogIndex(1);
    marker.segment += STILL_MADE;
    Ok(write(owner, &marker))
}

/// The first step of a repair of what a fault says is damaged, or the fault where there can be none.
fn begin(
    source: &dyn Source,
    identity: &Identity,
    shard: ShardId,
    fault: &RecoverError,
    mutants: Mutants,
) -> Result<Preparation, RecoverError> {
    let marker = foresee(source, identity, shard, fault, mutants)?;
    Ok(Preparation::Steps { why: marker.to_string(), ops: write(identity.owner(shard), &marker) })
}

/// The marker of the repair that a fault leads to, or the fault.
pub(crate) fn foresee(
    source: &dyn Source,
    identity: &Identity,
    shard: ShardId,
    fault: &RecoverError,
    mutants: Mutants,
) -> Result<Repair, RecoverError> {
    let owner = identity.owner(shard);
    let (file, offset, what) = match fault {
        RecoverError::Damaged { file, offset, what } => (file, *offset, what.clone()),
        RecoverError::Missing { file } | RecoverError::Hole { file, .. } => {
            (file, 0, fault.explain().message().to_string())
        }
        RecoverError::Source(SourceError::Io { file, reason }) => (file, 0, reason.clone()),
        _ => return Err(fault.clone()),
    };
    let name = file.strip_prefix(&shard_dir(shard)).and_then(|f| f.strip_prefix('/')).unwrap_or(file);
    let helps = name == NAME || segment_number(name).is_some() || snapshot_name(name).is_some();
    if is_alone(source, identity) || *file == hard_state_file(shard) || !helps {
        return Err(fault.clone());
    }
    let mut marker = plan(source, owner, mutants)?;
    (marker.file, marker.offset, marker.what) = (clip(file), offset, clip(&what));
    Ok(marker)
}

/// How the log is to be begun anew. Term and vote must be readable, and all files ours.
fn plan(source: &dyn Source, owner: Owner, mutants: Mutants) -> Result<Repair, RecoverError> {
    let hard = recover::read_hard(source, owner, &mut Vec::new())?;
    let old = match read(source, owner) {
        Err(RecoverError::Damaged { .. }) => None,
        old => old?,
    };
    let files = Files::list(source, owner, None, mutants, &mut |_, _| (), &mut Vec::new())?;
    let mut segment = files.segments.iter().copied().max().unwrap_or(0);
    for number in &files.segments {
        let file = segment_file(owner.shard, *number);
        let header = recover::read_header(source, owner, *number, &file);
        if let Err(fault @ (RecoverError::Foreign { .. } | RecoverError::Newer { .. })) = header {
            return Err(fault);
        }
    }
    segment = files.log_starts.iter().map(|p| p.segment).fold(segment, u64::max);
    segment = old.as_ref().map_or(segment, |o| segment.max(o.segment));
    // With the number of an earlier repair whose marker is lost, this one would rename its files over that repair's.
    segment = aside_sets(&source.list(&shard_dir(owner.shard))?).into_iter().fold(segment, u64::max);
    let seq = hard.value().batch.max(files.durable_upto).max(old.as_ref().map_or(0, |o| o.seq));
    let keep = files.best.map_or(LogIndex(0), |h: SnapshotHeader| h.id.last);
    let (good, seen) = recover::reach(source, owner, files, mutants);
    let seen = seen.max(hard.value().state.commit);
    let before = old.as_ref().filter(|o| o.is_anew());
    Ok(Repair {
        kind: RepairKind::Damaged,
        first_suspect: before.map_or(good.max(keep).next(), |o| o.first_suspect.min(good.max(keep).next())),
        may_have_acknowledged_upto: before
            .and_then(|o| o.may_have_acknowledged_upto)
            .max(Some(seen).filter(|s| *s > good)),
        file: String::new(),
        offset: 0,
        what: String::new(),
        segment: segment + 1,
        seq,
        keep,
    })
}

/// The operations that make a marker durable.
pub(crate) fn write(owner: Owner, marker: &Repair) -> Vec<DiskOp> {
    let dir = shard_dir(owner.shard);
    let (temporary, file) = (format!("{dir}/{TEMPORARY}"), format!("{dir}/{NAME}"));
    let pages: Vec<Vec<u8>> =
        (0..COPIES).map(|copy| page::seal(MAGIC, copy as u16, &owner, |w| marker.encode(w))).collect();
    let header = Bytes::from(page::concat(&pages));
    let size = header.len() as u64;
    [
        DiskOp::Create { id: OpId(0), file: temporary.clone(), size, header, ahead: false },
        DiskOp::Rename { id: OpId(0), file: temporary, to: file },
    ]
    .into()
}

/// Whether the segment with which the log is begun anew is there, or has been: then everything else was
/// set aside before.
pub(crate) fn is_begun(source: &dyn Source, owner: Owner, marker: &Repair) -> Result<bool, RecoverError> {
    let names = source.list(&shard_dir(owner.shard))?;
    let numbers: Vec<u64> = names.iter().filter_map(|n| segment_number(n)).collect();
    if numbers.iter().any(|n| *n > marker.segment) {
        return Ok(true);
    }
    if !numbers.contains(&marker.segment) {
        return Ok(false);
    }
    let file = segment_file(owner.shard, marker.segment);
    match recover::read_header(source, owner, marker.segment, &file) {
        Ok(None) => Ok(source.read(&file).is_ok_and(|bytes| was_used(&bytes, owner, marker.segment))),
        Ok(Some(_)) | Err(_) => Ok(true),
    }
}

/// What is to be set aside before the log is begun anew: all segments, and all snapshots but the one that
/// is kept.
fn set_aside(source: &dyn Source, owner: Owner, marker: &Repair) -> Result<Vec<DiskOp>, RecoverError> {
    let dir = shard_dir(owner.shard);
    let mut names = source.list(&dir)?;
    names.sort_unstable();
    let prefix = format!("{ASIDE}{:016}-", marker.segment);
    let id = OpId(0);
    let mut ops = Vec::new();
    for name in names {
        let file = format!("{dir}/{name}");
        let goes = match (segment_number(&name), snapshot_name(&name)) {
            (Some(number), _) => number < marker.segment,
            (_, Some((last, temporary))) => temporary || last != marker.keep,
            _ => false,
        };
        if goes {
            ops.push(DiskOp::Rename { id, file, to: format!("{dir}/{prefix}{name}") });
        }
    }
    Ok(ops)
}
