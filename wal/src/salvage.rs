//! Reads what is still intact in a damaged shard, for a backup of a node that has no peer left to repair it.
//!
//! The result is a state that the node once had: a whole snapshot, and the log up to the first damage. A node must never
//! start from it, because the node may have acknowledged more.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::{Block, Edge, LogIndex, Mutants, ShardId, SnapshotId, Term};

use crate::archive::{LogStart, read_snapshot, snapshot_name};
use crate::error::RecoverError;
use crate::files::Files;
use crate::hard::shard_dir;
use crate::identity::Identity;
use crate::page::Owner;
use crate::recover::{Recovered, read_header};
use crate::repair::{aside_name, aside_sets};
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
    /// The repair that has set its files aside, by the segment with which that repair began the new log.
    before_repair: Option<u64>,
}

impl Intact {
    /// The contents of an undamaged shard.
    pub fn of(recovered: Recovered) -> Intact {
        Intact::after(recovered.snapshot, recovered.blocks, recovered.hard_state.commit)
    }

    fn after(snapshot: Option<SnapshotId>, mut blocks: Vec<Block>, committed: LogIndex) -> Intact {
        let start = snapshot.map_or(LogIndex(0), |id| id.last);
        blocks.drain(..blocks.partition_point(|block| block.last() <= start));
        Intact { snapshot, blocks, committed: committed.max(start), before_repair: None }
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
        let before = self.before_repair.map(|set| BeforeRepair::find(source, shard, set)).transpose()?;
        read_snapshot(before.as_ref().map_or(source, |it| it), identity, shard, id, each)
    }

    /// An election prefers the log with the higher value.
    pub(crate) fn reach(&self) -> (Term, LogIndex) {
        self.end().map(|end| (end.term, end.index)).unwrap_or_default()
    }

    fn keep_further(&mut self, other: Intact) {
        if other.reach() > self.reach() {
            *self = other;
        }
    }
}

/// Finds the newest state that a damaged shard still has, also among the files that repairs have set aside.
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
    best.keep_further(furthest_aside(source, owner, aside_sets(&source.list(&shard_dir(shard))?))?);
    Ok(best)
}

/// The newest state that the shard had before one of these repairs. Of equal states, that of the earliest repair.
pub(crate) fn furthest_aside(
    source: &dyn Source,
    owner: Owner,
    sets: impl IntoIterator<Item = u64>,
) -> Result<Intact, RecoverError> {
    let mut best = Intact::default();
    for set in sets {
        let before = BeforeRepair::find(source, owner.shard, set)?;
        best.keep_further(Intact { before_repair: Some(set), ..furthest(&before, owner)? });
    }
    Ok(best)
}

/// The files that repairs before `latest` have set aside, and that add nothing to a salvage. A node that finds new damage
/// at each start would fill its disk with them.
///
/// The first set stays even if it seems to hold less, because it has what the node has acknowledged, and a failing disk
/// may read it another time. The later sets hold only what a leader has sent, and the furthest of them stays.
pub(crate) fn superfluous(
    source: &dyn Source,
    owner: Owner,
    latest: u64,
) -> Result<Vec<String>, RecoverError> {
    let names = source.list(&shard_dir(owner.shard))?;
    let sets: Vec<u64> = aside_sets(&names).into_iter().filter(|set| *set < latest).collect();
    let [first, _, _, ..] = sets[..] else { return Ok(Vec::new()) };
    let mut kept = BTreeSet::new();
    for among in [&sets[..1], &sets[1..]] {
        let Intact { before_repair: Some(set), snapshot, .. } =
            furthest_aside(source, owner, among.to_vec())?
        else {
            continue;
        };
        let snapshot = snapshot.map(|id| (id.last, false));
        let is_used = |name: &str| segment_number(name).is_some() || snapshot_name(name) == snapshot;
        let files = BeforeRepair::find(source, owner.shard, set)?.names.into_iter();
        let is_own = |present: &str| aside_name(present).is_some_and(|(of, _)| of == set);
        kept.extend(files.filter(|(name, present)| is_used(name) || is_own(present)).map(|it| it.1));
    }
    let is_between = |name: &str| aside_name(name).is_some_and(|(set, _)| first < set && set < latest);
    Ok(names.into_iter().filter(|name| is_between(name) && !kept.contains(name)).collect())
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

/// A shard's directory as it was before a repair.
struct BeforeRepair<'a> {
    source: &'a dyn Source,
    dir: String,
    /// The present name of each file, by its earlier name.
    names: BTreeMap<String, String>,
}

impl<'a> BeforeRepair<'a> {
    /// A repair leaves a snapshot in place, and a crash can leave it more. A later repair may have set those files aside.
    fn find(source: &'a dyn Source, shard: ShardId, set: u64) -> Result<BeforeRepair<'a>, SourceError> {
        let dir = shard_dir(shard);
        let present = source.list(&dir)?;
        let mut files: Vec<_> =
            present.iter().map(|it| (aside_name(it).unwrap_or((u64::MAX, it)), it)).collect();
        files.sort_unstable();
        let mut names = BTreeMap::new();
        for ((of, earlier), name) in files {
            if of >= set && segment_number(earlier).is_none_or(|number| number < set) {
                names.entry(earlier.into()).or_insert_with(|| name.clone());
            }
        }
        Ok(BeforeRepair { source, dir, names })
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
