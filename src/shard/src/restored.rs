//! The first state of a new cluster, made of the parts of another's backup: the snapshot's chunks, then the
//! blocks behind it, applied as a running shard applies them but with nobody to be answered.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_machine::{
    Applied, ApplyError, EpochLead, FloorError, Machine, Restore, Restored, Share, SnapshotFault,
};
use palisade_types::access::Document;
use palisade_types::hash::hash128;
use palisade_types::shards::{SHARDS_MAX, all_shards};
use palisade_types::{
    Block, ClusterId, ClusterIdentity, ClusterLimits, Diagnostic, Edge, Epoch, Explain, LogIndex, Mutants,
    Name, ShardId, SnapshotId, Writer, explain,
};
use palisade_wal::{BackupError, BackupHeader, BackupPart, BackupReader, snapshot_of};

use crate::kin;
use crate::split_writes::SplitWrites;

/// Who is on record for a restore: the same on every node, whoever typed the command.
const BY: &str = "palisade restore";

/// Why no state can be made of a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The file.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The snapshot in it.
    State(#[from] SnapshotFault),
    /// A block in it.
    Apply { index: LogIndex, why: Diagnostic },
    /// The epochs.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// It holds something else than this version restores.
    Unfit(Diagnostic),
}

explain!(RestoreError {
    Self::Backup(error) => error,
    Self::State(fault) => fault.context("cannot use the snapshot in the backup"),
    Self::Apply { index, why } => why.context(format!("cannot apply the command at index {index} of the backup")),
    Self::Floor(error) => error,
    Self::Unfit(why) => why,
});

/// The first snapshot of one shard of a new cluster.
pub struct FirstState {
    /// What it was made from.
    pub header: BackupHeader,
    /// Of the whole backup.
    pub digest: u128,
    /// What became of the old state.
    pub restored: Restored,
    /// How far the new epochs will be ahead of the date.
    pub lead: EpochLead,
    /// The new cluster, of which the state is.
    pub cluster: ClusterId,
    /// The name of the snapshot.
    pub id: SnapshotId,
    pub chunks: Vec<Vec<u8>>,
}

/// The first snapshots of all shards of a new cluster.
#[non_exhaustive]
pub struct FirstStates {
    /// By the numbers of the new shards. The first of them have one old shard each, and the later ones repeat these.
    pub shards: Vec<FirstState>,
    /// For so long after the old cluster has stopped, its clients may rely on their locks.
    pub longest_ttl_ms: u32,
    /// The old shards whose access document or limits are not those of shard 0. Their keys keep what they had.
    pub unlike: Vec<ShardId>,
    /// The configuration of a node of the old cluster, from the first file that has one.
    pub settings: Option<String>,
    /// The ID of the old cluster, if a file records it.
    pub identity: Option<ClusterIdentity>,
    /// What each old shard had.
    pub contents: Vec<Contents>,
    /// The writes in the backup's log that the new shards would refuse. Nothing is checked unless shards are added.
    pub split_writes: SplitWrites,
}

/// How much the backup of one shard has of what a restore keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    pub lasting_keys: u64,
    pub jobs: u64,
    /// The records of locks, whether held or free.
    pub locks: u64,
}

impl FirstStates {
    /// One state for each old shard.
    pub fn of_old_shards(&self) -> impl Iterator<Item = &FirstState> + Clone {
        self.shards.iter().zip(0..).filter(|(state, new)| *new < state.header.shards).map(|(state, _)| state)
    }
}

/// Makes the first states of a new cluster from the backups of all shards of an old one.
pub struct Restoration {
    floor: Epoch,
    shards: u32,
    old: Vec<OldShard>,
    settings: Option<String>,
    identity: Option<ClusterIdentity>,
    split_writes: SplitWrites,
}

/// A backup that was read, and what has become of it.
struct OldShard {
    header: BackupHeader,
    /// The date at the end of the backup.
    date_ms: u64,
    digest: u128,
    longest_ttl_ms: u32,
    contents: Contents,
    rules: (Option<Arc<Document>>, ClusterLimits),
    /// The new shards, with their chunks.
    heirs: Vec<(ShardId, Restored, EpochLead, Vec<Vec<u8>>)>,
}

impl Restoration {
    /// For a cluster of so many shards. Every epoch there is above `floor`.
    pub fn new(floor: Epoch, shards: u32) -> Restoration {
        Restoration {
            floor,
            shards,
            old: Vec::new(),
            settings: None,
            identity: None,
            split_writes: SplitWrites::default(),
        }
    }

    /// Reads the whole backup of the next old shard, and replays it. New shard j comes of old shard j modulo their number.
    ///
    /// # Errors
    /// [`RestoreError`].
    pub fn add(&mut self, reader: &mut BackupReader<'_>) -> Result<(), RestoreError> {
        let header = reader.header().clone();
        self.check(&header).map_err(RestoreError::Unfit)?;
        let mut machine = replay(reader, &header, |block| {
            if self.shards > header.shards {
                self.split_writes.check(block, self.shards);
            }
        })?;
        if let Some((first, this)) =
            self.identity.zip(reader.identity()).filter(|(first, this)| first != this)
        {
            return Err(RestoreError::Unfit(
                format!(
                    "the backup of shard {} is from cluster {this}, but an earlier shard's \
                     is from cluster {first}",
                    header.shard
                )
                .hint("take all files from a backup of one cluster"),
            ));
        }
        self.identity = self.identity.or(reader.identity());
        self.settings = self.settings.take().or_else(|| reader.settings().map(String::from));
        let document = machine.access().map(|in_force| Arc::clone(&in_force.document));
        let mut old = OldShard {
            // The clock of the host that took the backup is the last resort, because no majority has checked it.
            date_ms: machine.last_date_ms(header.end.clock_ms).unwrap_or(header.taken_ms),
            digest: reader.digest(),
            longest_ttl_ms: machine.longest_ttl_ms(),
            contents: Contents {
                lasting_keys: machine.lasting_counts().keys,
                jobs: machine.note_and_job_counts().jobs,
                locks: machine.counts().keys,
            },
            rules: (document, machine.limits_in_force()),
            heirs: Vec::new(),
            header,
        };
        if self.shards == old.header.shards {
            old.bequeath(machine, self.floor, None)?;
        } else {
            let whole = chunks_of(&mut machine);
            drop(machine);
            let (from, shards) = (old.header.shard, old.header.shards);
            for shard in all_shards(self.shards).filter(|new| new.0 % shards == from.0) {
                let mut copy = Restore::new(old.header.limits, from, 0, Mutants::NONE);
                whole.iter().try_for_each(|chunk| copy.push(chunk))?;
                old.bequeath(copy.finish()?, self.floor, Some(Share { shard, shards: self.shards }))?;
            }
        }
        self.old.push(old);
        Ok(())
    }

    fn check(&self, header: &BackupHeader) -> Result<(), Diagnostic> {
        let first = self.old.first().map_or(header, |old| &old.header);
        if (header.cluster, header.shards, header.limits) != (first.cluster, first.shards, first.limits) {
            return Err(format!(
                "the file is a backup of {} (format ID {}), but the file of shard 0 is a \
                 backup of {} (format ID {})",
                header.name, header.cluster, first.name, first.cluster
            )
            .hint("take all files from a backup of one cluster"));
        }
        let next = self.old.len();
        if header.shard.0 as usize != next || header.shard.0 >= header.shards {
            let BackupHeader { shard, shards, .. } = header;
            return Err(format!("the file contains shard {shard} of {shards}, not shard {next}")
                .hint("keep the file names that `palisade backup` chose"));
        }
        check_growth(header.shards, self.shards)
    }

    /// `formatted`: the id that a cluster formatted like the new one would have. Equal backups and arguments give equal
    /// states, chunks and cluster ids; the cluster's id is neither the old one's nor that of a cluster that was formatted
    /// or restored otherwise.
    ///
    /// # Errors
    /// When the backups of some shards are missing.
    pub fn finish(self, formatted: ClusterId) -> Result<FirstStates, RestoreError> {
        let Some(first) = self.old.first().filter(|first| first.header.shards as usize == self.old.len())
        else {
            let why = "the backup does not contain all of the cluster's shards"
                .hint("name the directory that contains the files of all shards");
            return Err(RestoreError::Unfit(why));
        };
        let unlike =
            self.old.iter().filter(|old| old.rules != first.rules).map(|old| old.header.shard).collect();
        let longest_ttl_ms = self.old.iter().map(|old| old.longest_ttl_ms).fold(0, u32::max);
        let cluster = kin::heir_of(first.header.cluster, cluster_of(formatted, self.floor, &self.old));
        let contents = self.old.iter().map(|old| old.contents).collect();
        let mut shards = BTreeMap::new();
        for OldShard { header, digest, heirs, .. } in self.old {
            let end = header.end;
            let edge = Edge { index: end.index.next(), chain: chain_of(cluster, end.chain), ..end };
            for (shard, restored, lead, chunks) in heirs {
                let id = snapshot_of(edge, chunks.iter().map(Vec::as_slice));
                shards.insert(
                    shard,
                    FirstState { header: header.clone(), digest, restored, lead, cluster, id, chunks },
                );
            }
        }
        Ok(FirstStates {
            shards: shards.into_values().collect(),
            longest_ttl_ms,
            unlike,
            settings: self.settings,
            identity: self.identity,
            contents,
            split_writes: self.split_writes,
        })
    }
}

impl OldShard {
    /// Makes a new shard of this one's state: of all of it, or of a share.
    fn bequeath(
        &mut self,
        mut machine: Machine,
        floor: Epoch,
        share: Option<Share>,
    ) -> Result<(), RestoreError> {
        let BackupHeader { cluster, end, .. } = &self.header;
        let reason =
            format!("from a backup of cluster {cluster} up to index {} of term {}", end.index, end.term);
        let (Ok(by), Ok(reason)) = (Name::new(BY), Name::new(&reason)) else {
            return Err(RestoreError::Unfit("cannot create the audit record of the restore".into()));
        };
        let at = Applied { index: end.index.next(), clock_ms: end.clock_ms };
        let restored = machine.restore_share(at, floor, by, reason, share)?;
        let lead = machine.stay_ahead(self.date_ms);
        self.heirs.push((machine.shard(), restored, lead, chunks_of(&mut machine)));
        Ok(())
    }
}

/// Whether a backup of `old` shards can be restored into `new` ones: only then has each new shard one old one.
///
/// # Errors
/// Why not, and what can.
pub fn check_growth(old: u32, new: u32) -> Result<(), Diagnostic> {
    if new >= old && new.is_multiple_of(old) {
        return Ok(());
    }
    let why = if new < old { "shards cannot be merged" } else { "each shard can only be split evenly" };
    let more = match old.checked_mul(2).filter(|twice| *twice <= SHARDS_MAX) {
        Some(twice) => format!(", or use a multiple of {old}, such as {twice}"),
        None => String::new(),
    };
    Err(format!("cannot restore with --shards {new}: the backup has {old} shards, and {why}")
        .hint(format!("omit --shards and PALISADE_SHARDS{more}")))
}

/// The first state of a cluster of one shard, from the backup of such a cluster: see [`Restoration`].
///
/// # Errors
/// [`RestoreError`].
pub fn first_state(
    reader: &mut BackupReader<'_>,
    floor: Epoch,
    formatted: ClusterId,
) -> Result<FirstState, RestoreError> {
    let mut restoration = Restoration::new(floor, 1);
    restoration.add(reader)?;
    Ok(restoration.finish(formatted)?.shards.swap_remove(0))
}

/// How far the epochs of a stored shard are ahead of the date in its own log, whose last entry has this reading of the
/// cluster clock. `None` if nothing can have been granted by such epochs, so a mistyped floor can still be corrected.
///
/// # Errors
/// When a block cannot be applied.
pub fn lead_of(
    mut state: Machine,
    blocks: &[Block],
    clock_ms: u64,
) -> Result<Option<EpochLead>, RestoreError> {
    blocks.iter().try_for_each(|block| apply(&mut state, block))?;
    let has_begun = state.birth().is_some() && !(blocks.is_empty() && state.provisional_since().is_some());
    Ok(state.last_date_ms(clock_ms).filter(|_| has_begun).map(|date_ms| state.stay_ahead(date_ms)))
}

fn chunks_of(machine: &mut Machine) -> Vec<Vec<u8>> {
    machine.freeze();
    core::iter::from_fn(|| machine.next_chunk()).collect()
}

/// The machine after everything in the backup. `applied` is called with each block.
fn replay(
    reader: &mut BackupReader<'_>,
    header: &BackupHeader,
    mut applied: impl FnMut(&Block),
) -> Result<Machine, RestoreError> {
    let mut restore = header.snapshot.map(|_| Restore::new(header.limits, header.shard, 0, Mutants::NONE));
    let mut machine = Machine::new(header.limits, header.shard, 0, Mutants::NONE);
    while let Some(part) = reader.next_part()? {
        match (part, &mut restore) {
            (BackupPart::Chunk(chunk), Some(restore)) => restore.push(&chunk)?,
            (BackupPart::Chunk(_), None) => {
                return Err(RestoreError::Unfit(
                    "the backup contains snapshot chunks, but its header lists no snapshot".into(),
                ));
            }
            (BackupPart::Block(block), _) => {
                if let Some(restore) = restore.take() {
                    machine = finished(restore, header)?;
                }
                apply(&mut machine, &block)?;
                applied(&block);
            }
        }
    }
    match restore.take() {
        Some(restore) => finished(restore, header),
        None => Ok(machine),
    }
}

fn finished(restore: Restore, header: &BackupHeader) -> Result<Machine, RestoreError> {
    let machine = restore.finish()?;
    match header.snapshot {
        Some(id) if id.last == machine.index() => Ok(machine),
        _ => Err(RestoreError::Unfit(
            "the index of the snapshot in the backup does not match the backup's header".into(),
        )),
    }
}

fn apply(machine: &mut Machine, block: &Block) -> Result<(), RestoreError> {
    let mut effects = Vec::new();
    for (place, command) in block.commands().enumerate() {
        let at = Applied { index: LogIndex(block.first().0 + place as u64), clock_ms: block.clock_ms() };
        effects.clear();
        machine
            .apply(at, command, &mut effects)
            .map_err(|error| RestoreError::Apply { index: at.index, why: why(error) })?;
    }
    Ok(())
}

fn why(error: ApplyError) -> Diagnostic {
    match error {
        ApplyError::Malformed { error, .. } => error.to_string().into(),
        ApplyError::Newer { version, .. } => format!(
            "the command upgrades the cluster to version {version}, which this build does not support"
        )
        .hint("restore with a newer build"),
    }
}

/// The id of a restored cluster: nodes that were restored from other backups, or with other floors, are
/// strangers to each other.
fn cluster_of(formatted: ClusterId, asked: Epoch, backups: &[OldShard]) -> ClusterId {
    let mut bytes = b"palisade restored cluster, version 4\n".to_vec();
    let mut w = Writer(&mut bytes);
    w.u128(formatted.0);
    w.u64(asked.0);
    backups.iter().for_each(|old| w.u128(old.digest));
    ClusterId(hash128(&bytes))
}

/// The history of the new cluster begins here and is no other's.
fn chain_of(cluster: ClusterId, before: u128) -> u128 {
    let mut bytes = b"palisade restored chain, version 1\n".to_vec();
    let mut w = Writer(&mut bytes);
    w.u128(cluster.0);
    w.u128(before);
    hash128(&bytes)
}
