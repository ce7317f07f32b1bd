//! The first state of a new cluster, made of the parts of another's backup: the snapshot's chunks, then the
//! blocks behind it, applied as a running shard applies them but with nobody to be answered.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use palisade_machine::{Applied, ApplyError, FloorError, Machine, Restore, Restored, SnapshotFault};
use palisade_types::hash::hash128;
use palisade_types::{Block, ClusterId, Edge, Epoch, LogIndex, Mutants, Name, ShardId, SnapshotId, Writer};
use palisade_wal::{BackupError, BackupHeader, BackupPart, BackupReader, snapshot_of};

/// Who is on record for a restore: the same on every node, whoever typed the command.
const BY: &str = "palisade restore";

/// Why no state can be made of a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The file.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The snapshot in it.
    #[error("the snapshot in the backup cannot be used: {0}")]
    State(#[from] SnapshotFault),
    /// A block in it.
    #[error("the command at {index} in the backup cannot be applied: {why}")]
    Apply { index: LogIndex, why: String },
    /// The epochs.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// It holds something else than this version restores.
    #[error("{0}")]
    Unfit(String),
}

/// The first snapshot of a new cluster.
pub struct FirstState {
    /// What it was made from.
    pub header: BackupHeader,
    /// Of the whole backup.
    pub digest: u128,
    /// What became of the old state.
    pub restored: Restored,
    /// The new cluster, of which the state is.
    pub cluster: ClusterId,
    /// The name of the snapshot.
    pub id: SnapshotId,
    pub chunks: Vec<Vec<u8>>,
}

/// Reads a whole backup, replays it, and makes the first state of a new cluster of it. `floor`: every epoch of
/// the new cluster is above it and above all in the backup. `formatted`: the id that a cluster formatted
/// like the new one would have. Equal arguments give equal states, chunks and cluster ids; the cluster's id
/// is neither the old one's nor that of a cluster that was formatted or restored otherwise.
///
/// # Errors
/// [`RestoreError`].
pub fn first_state(
    reader: &mut BackupReader<'_>,
    floor: Epoch,
    formatted: ClusterId,
) -> Result<FirstState, RestoreError> {
    let header = reader.header().clone();
    if header.shards != 1 || header.shard != ShardId(0) {
        let why = alloc::format!("it is of {} shards: this version runs exactly one", header.shards);
        return Err(RestoreError::Unfit(why));
    }
    let mut machine = replay(reader, &header)?;
    let digest = reader.digest();
    let reason = alloc::format!(
        "from a backup of cluster {} up to index {} of term {}",
        header.cluster,
        header.end.index,
        header.end.term
    );
    let (by, reason) = (Name::new(BY), Name::new(&reason));
    let (Ok(by), Ok(reason)) = (by, reason) else {
        return Err(RestoreError::Unfit("the restore has no fit name".to_string()));
    };
    let at = Applied { index: header.end.index.next(), clock_ms: header.end.clock_ms };
    let restored = machine.restore_as_new(at, floor, by, reason)?;
    let cluster = cluster_of(formatted, digest, restored.floor);
    let edge = Edge {
        index: at.index,
        term: header.end.term,
        chain: chain_of(cluster, header.end.chain),
        clock_ms: at.clock_ms,
    };
    machine.freeze();
    let chunks: Vec<Vec<u8>> = core::iter::from_fn(|| machine.next_chunk()).collect();
    let id = snapshot_of(edge, chunks.iter().map(Vec::as_slice));
    Ok(FirstState { header, digest, restored, cluster, id, chunks })
}

/// The machine after everything in the backup.
fn replay(reader: &mut BackupReader<'_>, header: &BackupHeader) -> Result<Machine, RestoreError> {
    let mut restore = header.snapshot.map(|_| Restore::new(header.limits, header.shard, 0, Mutants::NONE));
    let mut machine = Machine::new(header.limits, header.shard, 0, Mutants::NONE);
    while let Some(part) = reader.next_part()? {
        match (part, &mut restore) {
            (BackupPart::Chunk(chunk), Some(restore)) => restore.push(&chunk)?,
            (BackupPart::Chunk(_), None) => {
                return Err(RestoreError::Unfit("the backup has chunks of no snapshot".to_string()));
            }
            (BackupPart::Block(block), _) => {
                if let Some(restore) = restore.take() {
                    machine = finished(restore, header)?;
                }
                apply(&mut machine, &block)?;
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
        Some(id) if id.last == machine.applied() => Ok(machine),
        _ => Err(RestoreError::Unfit(
            "the snapshot in the backup holds the state of another index".to_string(),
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

fn why(error: ApplyError) -> String {
    match error {
        ApplyError::Malformed { error, .. } => error.to_string(),
        ApplyError::Newer { version, .. } => {
            alloc::format!(
                "it raises the cluster to version {version}: restore with a build that supports it"
            )
        }
    }
}

/// The id of a restored cluster: nodes that were restored from other backups, or with other floors, are
/// strangers to each other.
fn cluster_of(formatted: ClusterId, backup: u128, floor: Epoch) -> ClusterId {
    let mut bytes = b"palisade restored cluster, version 1\n".to_vec();
    let mut w = Writer(&mut bytes);
    w.u128(formatted.0);
    w.u128(backup);
    w.u64(floor.0);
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
