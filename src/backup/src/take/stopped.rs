//! The backup of one shard of a stopped node.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use palisade_datadir::config::inherit::Inherited;
use palisade_datadir::directory::{self, DirectoryError, DirectorySource};
use palisade_datadir::shards::ShardDir;
use palisade_datadir::{refused, superseded};
use palisade_os::clock;
use palisade_types::{ClusterIdentity, Diagnostic, Explain};
use palisade_wal::{
    BackupHeader, BackupWriter, Intact, Note, RecoverError, SourceError, recover_shard, repair_file,
    salvage_shard,
};

use super::earlier::Extent;
use super::{Draft, TakeError, Taken};

/// What a shard of a stopped node has. The caller has locked its directory.
pub(super) struct Stopped<'a> {
    of: &'a ShardDir,
    intact: Intact,
    notes: Vec<Note>,
    pub(super) extent: Extent,
    /// The reasons why the node has less than its operator may expect.
    pub(super) warnings: Vec<Diagnostic>,
}

impl Stopped<'_> {
    /// Without `salvage`, a damaged shard is an error, also if its repair has begun.
    pub(super) fn read(of: &ShardDir, salvage: bool) -> Result<Stopped<'_>, TakeError> {
        let ShardDir { shard, dir, identity } = of;
        let source = DirectorySource::new(dir);
        let unusable = |error| DirectoryError::Recover { dir: dir.clone(), error };
        let recovered = recover_shard(&source, identity, *shard).and_then(|recovered| {
            // Such a repair has set the log aside, so the rest looks like an intact log that ends early.
            let Some(repair) = recovered.repair.as_ref().filter(|repair| repair.is_anew()) else {
                return Ok(recovered);
            };
            let reason = format!("the node has not finished a repair, which began because {repair}");
            Err(SourceError::Io { file: repair_file(*shard), reason }.into())
        });
        let mut warnings: Vec<Diagnostic> = Vec::new();
        let (intact, notes) = match recovered {
            Ok(mut recovered) => {
                warnings.extend(recovered.repair.as_ref().map(|repair| repair.to_string().into()));
                let notes = std::mem::take(&mut recovered.notes);
                (Intact::of(recovered), notes)
            }
            Err(damage) if salvage && is_damage(dir, &damage) => {
                let intact = salvage_shard(&source, identity, *shard).map_err(unusable)?;
                let end = intact.end().ok_or_else(|| unusable(damage.clone()))?;
                warnings.push(damage.explain().message().into());
                warnings.push(
                    format!("the node is damaged, so its backup lacks any changes after index {}", end.index)
                        .hint("if another node or an earlier backup has more, restore that instead"),
                );
                (intact, Vec::new())
            }
            Err(error) => return Err(unusable(error).into()),
        };
        let end = intact.end().ok_or_else(|| TakeError::Empty(dir.clone()))?;
        let header = BackupHeader {
            cluster: identity.cluster,
            name: identity.cluster_name.clone(),
            shards: identity.shards,
            shard: *shard,
            limits: identity.limits,
            end,
            committed: intact.committed.min(end.index),
            taken_ms: clock::wall_ms(),
            snapshot: intact.snapshot,
            blocks: intact.blocks.len() as u64,
        };
        let warnings = warnings.iter().map(|warning| warning.context(dir.display())).collect();
        Ok(Stopped { of, intact, notes, extent: Extent { header, identity: cluster_identity(of) }, warnings })
    }

    /// `node` is the directory of the whole node. A configuration that cannot be read there must not cost the backup.
    pub(super) fn write(&self, node: &Path, draft: &mut Draft<'_>) -> Result<Taken, TakeError> {
        let (ShardDir { shard, dir, identity }, header) = (self.of, &self.extent.header);
        let start = draft.bytes();
        let (mut writer, begin) = BackupWriter::begin(header);
        let mut done = draft.write(&begin);
        let mut each = |chunk: &[u8]| {
            if done.is_ok() {
                done = draft.write(&writer.chunk(chunk));
            }
        };
        let read = self.intact.read_snapshot(&DirectorySource::new(dir), identity, *shard, &mut each);
        read.map_err(|error| DirectoryError::Recover { dir: dir.clone(), error })?;
        done?;
        self.intact.blocks.iter().try_for_each(|block| draft.write(&writer.block(block)))?;
        let settings = Inherited::read(node).ok().map(|settings| settings.text());
        draft.write(&writer.origin(self.extent.identity, settings.as_deref()))?;
        draft.write(&writer.finish())?;
        let unsure = self.intact.blocks.iter().filter(|b| b.last() > header.committed);
        Ok(Taken {
            header: header.clone(),
            node: identity.node,
            unsure: unsure.map(|b| (b.first(), b.last(), b.term().0)).collect(),
            bytes: draft.bytes() - start,
            to_stdout: draft.is_stdout(),
            notes: self.notes.clone(),
        })
    }
}

/// Fails if the node is marked as outdated, because its backup would look current. A salvage gets warnings instead.
pub(super) fn check_marks(
    node: &Path,
    shards: &[ShardDir],
    salvage: bool,
) -> Result<Vec<Diagnostic>, TakeError> {
    let is_marked =
        |verdict: Result<Option<Diagnostic>, DirectoryError>| verdict.is_ok_and(|it| it.is_some());
    let old = shards.iter().any(|of| is_marked(refused::verdict(&of.dir))).then(|| {
        "the cluster has refused this directory as an old copy, so its backup lacks later changes"
            .hint("back up the original directory or another node")
    });
    let replaced = is_marked(superseded::verdict(node)).then(|| {
        "a restore has replaced this node's cluster, so its backup lacks all later changes"
            .hint("back up the restored cluster instead")
    });
    let mut reasons = old.into_iter().chain(replaced).map(|why| why.context(node.display()));
    match salvage {
        true => Ok(reasons.collect()),
        false => reasons.next().map_or(Ok(Vec::new()), |why| Err(TakeError::Outdated(why))),
    }
}

/// A file that this user may not read is not damaged, and a salvage would leave out its intact data.
pub(super) fn is_damage(dir: &Path, error: &RecoverError) -> bool {
    let is_forbidden =
        |file: &str| File::open(dir.join(file)).is_err_and(|e| e.kind() == ErrorKind::PermissionDenied);
    error.is_damage()
        && !matches!(error, RecoverError::Source(SourceError::Io { file, .. }) if is_forbidden(file))
}

/// The cluster ID, unless the node has not met all initial members or its record of them is unreadable.
pub(super) fn cluster_identity(of: &ShardDir) -> Option<ClusterIdentity> {
    let mut members = directory::boot(&of.dir, &of.identity).ok()?.value().members.clone();
    members.sort_by_key(|(node, _)| *node);
    let incarnations = members.iter().map(|(_, incarnation)| *incarnation);
    (!members.is_empty()).then(|| ClusterIdentity::of(of.identity.cluster, incarnations))
}
