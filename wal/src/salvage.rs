//! Reads what is still intact in a damaged shard, for a backup of a node that has no peer left to repair it.
//!
//! The result is a state that the node once had: a whole snapshot, and the log up to the first damage. A node must never
//! start from it, because the node may have acknowledged more.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::{Block, Edge, LogIndex, Mutants, ShardId, SnapshotId};

use crate::archive::{LogStart, read_snapshot};
use crate::error::RecoverError;
use crate::files::Files;
use crate::hard::shard_dir;
use crate::identity::Identity;
use crate::page::Owner;
use crate::recover::{Recovered, read_header};
use crate::repair::aside_name;
use crate::scan::{Log, Segment};
use crate::segment::{segment_file, segment_number};
use crate::source::{Source, SourceError};

/// A snapshot, and the blocks that follow it without a gap.
#[derive(Clone, Debug, Default)]
pub struct Intact {
    pub snapshot: Option<SnapshotId>,
    pub blocks: Vec<Block>,
    /// The log is known to be committed up to this index, which can be beyond the last block.
    pub committed: LogIndex,
    /// Whether it comes from the files as they were before a repair.
    is_before_repair: bool,
}

impl Intact {
    /// The contents of an undamaged shard.
    pub fn of(recovered: Recovered) -> Intact {
        Intact::after(recovered.snapshot, recovered.blocks, recovered.hard_state.commit)
    }

    fn after(snapshot: Option<SnapshotId>, mut blocks: Vec<Block>, committed: LogIndex) -> Intact {
        let start = snapshot.map_or(LogIndex(0), |id| id.last);
        blocks.drain(..blocks.partition_point(|block| block.last() <= start));
        Intact { snapshot, blocks, committed: committed.max(start), is_before_repair: false }
    }

    /// The last entry, unless there is none.
    pub fn end(&self) -> Option<Edge> {
        self.blocks.last().map(Block::edge).or(self.snapshot.map(|id| id.edge()))
    }

    /// Passes the chunks of the snapshot to `each`.
    ///
    /// # Errors
    /// If the snapshot has become unreadable.
    pub fn read_snapshot(
        &self,
        source: &dyn Source,
        identity: &Identity,
        shard: ShardId,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(), RecoverError> {
        let Some(id) = self.snapshot else { return Ok(()) };
        let before = if self.is_before_repair { BeforeRepair::find(source, shard)? } else { None };
        read_snapshot(before.as_ref().map_or(source, |it| it), identity, shard, id, each)
    }

    /// Keeps the one that an election would prefer.
    fn keep_further(&mut self, other: Intact) {
        let reach = |it: &Intact| it.end().map(|end| (end.term, end.index));
        if reach(&other) > reach(self) {
            *self = other;
        }
    }
}

/// Finds the newest state that a damaged shard still has, also among the files that a repair has set aside.
///
/// # Errors
/// If the directory cannot be listed, or has files of another node or of a newer format.
pub fn salvage_shard(
    source: &dyn Source,
    identity: &Identity,
    shard: ShardId,
) -> Result<Intact, RecoverError> {
    let owner = identity.owner(shard);
    let mut best = furthest(source, owner)?;
    if let Some(before) = BeforeRepair::find(source, shard)? {
        best.keep_further(Intact { is_before_repair: true, ..furthest(&before, owner)? });
    }
    Ok(best)
}

fn furthest(source: &dyn Source, owner: Owner) -> Result<Intact, RecoverError> {
    let files = Files::list(source, owner, None, Mutants::NONE, &mut |_, _| (), &mut Vec::new())?;
    let snapshot = files.best.map(|header| header.id);
    let mut best = Intact::after(snapshot, Vec::new(), LogIndex(0));
    // A later start can skip the damage, and only an earlier one reaches back to an older snapshot.
    for start in files.log_starts.iter().chain([&files.renewal.unwrap_or(LogStart::START)]) {
        let log = read_until_damage(source, owner, start)?;
        if snapshot.map_or(log.base.index == LogIndex(0), |id| log.has(&id.edge())) {
            // The hard state's commit index can refer to entries that replaced these after the damage.
            best.keep_further(Intact::after(snapshot, log.blocks, log.hint));
        }
    }
    Ok(best)
}

/// Every batch contains the hash of the batch before it, so nothing is read beyond a gap.
fn read_until_damage(source: &dyn Source, owner: Owner, start: &LogStart) -> Result<Log, RecoverError> {
    let mut log = Log::new(owner, start);
    for number in start.segment.. {
        let file = segment_file(owner.shard, number);
        let read = read_header(source, owner, number, &file).and_then(|header| {
            header.map(|header| log.read_segment(&mut Segment::new(file, header), source)).transpose()
        });
        match read {
            Ok(Some(())) => {}
            Err(error) if !error.is_damage() => return Err(error),
            Ok(None) | Err(_) => break,
        }
    }
    Ok(log)
}

/// A shard's directory as it was before the latest repair.
struct BeforeRepair<'a> {
    source: &'a dyn Source,
    dir: String,
    /// The present name of each file, by its earlier name.
    names: BTreeMap<String, String>,
}

impl<'a> BeforeRepair<'a> {
    fn find(source: &'a dyn Source, shard: ShardId) -> Result<Option<BeforeRepair<'a>>, SourceError> {
        let dir = shard_dir(shard);
        let present = source.list(&dir)?;
        let Some(renewal) = present.iter().filter_map(|name| Some(aside_name(name)?.0)).max() else {
            return Ok(None);
        };
        let mut names = BTreeMap::new();
        for name in &present {
            match aside_name(name) {
                Some((segment, earlier)) if segment == renewal => {
                    _ = names.insert(earlier.into(), name.clone())
                }
                None if segment_number(name).is_none_or(|number| number < renewal) => {
                    names.entry(name.clone()).or_insert_with(|| name.clone());
                }
                _ => {}
            }
        }
        Ok(Some(BeforeRepair { source, dir, names }))
    }

    fn present(&self, file: &str) -> Result<String, SourceError> {
        let name = file.rsplit('/').next().and_then(|name| self.names.get(name));
        name.map(|name| format!("{}/{name}", self.dir))
            .ok_or_else(|| SourceError::NotFound { file: file.into() })
    }
}

impl Source for BeforeRepair<'_> {
    fn list(&self, _: &str) -> Result<Vec<String>, SourceError> {
        Ok(self.names.keys().cloned().collect())
    }

    fn read(&self, file: &str) -> Result<Vec<u8>, SourceError> {
        self.source.read(&self.present(file)?)
    }

    fn read_start(&self, file: &str, len: usize) -> Result<Vec<u8>, SourceError> {
        self.source.read_start(&self.present(file)?, len)
    }

    fn read_part(&self, file: &str, offset: u64, len: usize) -> Result<Vec<u8>, SourceError> {
        self.source.read_part(&self.present(file)?, offset, len)
    }
}
