//! The start of a node whose files are damaged: what recovery says is to be done first is done, step by
//! step, each durable before the next; then there is a log to be opened, and others make it whole.

use std::fs::{remove_file, rename};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use palisade_datadir::damage;
use palisade_datadir::directory::{DirectoryError, DirectorySource, create_private, failed, sync_dir};
use palisade_os::clock;
use palisade_types::{Explain, Mutants, ShardId};
use palisade_wal::{
    ChunkSink, DiskOp, Identity, Note, Preparation, RecoverError, Recovered, RepairKind, prepare_shard_into,
    reseed_steps,
};

use crate::metrics::Metrics;

/// Marker, setting aside, and a second time for what only shows then; more is a fault that does not go away.
const ROUNDS_MAX: usize = 8;

/// Reads the shard's files and opens what there is of a log; where others can help, in repair.
///
/// # Errors
/// When nobody can help, or the system refuses; see [`DirectoryError`].
pub(super) fn recover(
    dir: &Path,
    identity: &Identity,
    shard: ShardId,
    chunks: ChunkSink<'_>,
) -> Result<Recovered, DirectoryError> {
    let refuse = |error| DirectoryError::Recover { dir: dir.to_owned(), error };
    for _ in 0..ROUNDS_MAX {
        let prepared = prepare_shard_into(&DirectorySource::new(dir), identity, shard, Mutants::NONE, chunks);
        match prepared.map_err(refuse)? {
            Preparation::Ready(recovered) => {
                say(&recovered);
                return Ok(*recovered);
            }
            Preparation::Steps { why, ops } => {
                tracing::error!(why, "preparing the shard's files for a repair");
                ops.iter().try_for_each(|op| perform(dir, op))?;
            }
        }
    }
    Err(refuse(RecoverError::Damaged {
        file: dir.display().to_string(),
        offset: 0,
        what: "the damage persists after all damaged files were moved aside".to_owned(),
    }))
}

/// The damage that a start has found. What a crash can leave behind does not count.
pub(super) fn damage_in(recovered: &Recovered) -> Option<String> {
    let repair = recovered.repair.as_ref().filter(|repair| repair.kind == RepairKind::Damaged);
    let snapshot = recovered.notes.iter().find(|note| matches!(note, Note::SnapshotDamaged { .. }));
    repair.map(ToString::to_string).or_else(|| snapshot.map(ToString::to_string))
}

/// Shows damage in the metrics of this process, and of all later ones.
pub(super) fn report_damage(dir: &Path, metrics: &Metrics, what: &str) {
    metrics.damage_found_at.set(clock::wall_ms() / 1_000);
    damage::record(dir, what);
}

fn say(recovered: &Recovered) {
    for note in &recovered.notes {
        tracing::warn!(%note, "recovery");
    }
    let Some(repair) = &recovered.repair else { return };
    if !repair.is_anew() {
        return tracing::warn!(
            what = %repair,
            "in repair: the last log write is unreadable, which is normal after a power cut. The repair ends \
             when a leader has brought this node up to date, or when all other voters have answered"
        );
    }
    let text = "in repair: this node does not vote or count toward the quorum until a leader has brought it \
                up to date. The repair needs a majority of members that are not in repair, and without that \
                majority the cluster is unavailable"
        .hint(
            "run `palisade status` to see which members are in repair; if there is no healthy majority, run \
             `palisade backup --offline` on a stopped, intact member, and restore that backup",
        );
    tracing::error!(
        what = %repair,
        first_suspect = repair.first_suspect.0,
        file = repair.file,
        offset = repair.offset,
        "{text}"
    );
}

/// Marks all state of the shard as given up: the next start begins with nothing, and a leader makes the node whole. The
/// process must end.
///
/// # Errors
/// When the system refuses.
pub(super) fn give_up(
    dir: &Path,
    identity: &Identity,
    shard: ShardId,
    why: &str,
) -> Result<(), DirectoryError> {
    let steps = reseed_steps(&DirectorySource::new(dir), identity, shard, why);
    let steps = steps.map_err(|error| DirectoryError::Recover { dir: dir.to_owned(), error })?;
    steps.iter().try_for_each(|op| perform(dir, op))
}

/// Does one step; it is durable when this returns.
fn perform(dir: &Path, op: &DiskOp) -> Result<(), DirectoryError> {
    let path = dir.join(op.file());
    match op {
        DiskOp::Create { header, .. } => {
            let file = create_private(&path).map_err(failed(&path, "create"))?;
            file.write_all_at(header, 0).map_err(failed(&path, "write"))?;
            file.sync_all().map_err(failed(&path, "fsync"))?;
        }
        DiskOp::Rename { to, .. } => rename(&path, dir.join(to)).map_err(failed(&path, "rename"))?,
        DiskOp::Remove { .. } => match remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(&path, "unlink")(error)),
            Ok(()) | Err(_) => {}
        },
        DiskOp::Reuse { .. }
        | DiskOp::Write { .. }
        | DiskOp::Fill { .. }
        | DiskOp::Truncate { .. }
        | DiskOp::Read { .. } => {
            unreachable!("a repair begins without them")
        }
    }
    sync_dir(path.parent().map_or_else(|| PathBuf::from(dir), Path::to_owned).as_path())
}
