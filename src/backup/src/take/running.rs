//! `palisade backup`: everything a running cluster has acknowledged, in one file.

use std::path::Path;

use palisade_client::{Backup, BackupPiece, CallError, Client, Refusal};
use palisade_os::clock;
use palisade_wal::BackupHeader;

use super::{Draft, Encoder, TakeError, Taken, Target};

/// How often a backup is begun anew because no node has the rest of it any more.
const ATTEMPTS: u32 = 10;

/// Takes a backup of the cluster that a client reaches, or of the shard that it names: everything acknowledged to anybody before this was
/// called is in it. When this returns, the file is durable and was read again. A pipe or a device gets the bytes, as does
/// stdout under the name `-`.
///
/// # Errors
/// [`TakeError`]; then there is no new file.
pub async fn take_running(client: &Client, file: &Path, force: bool) -> Result<Taken, TakeError> {
    let target = Target::of(file);
    target.check(force)?;
    for _ in 0..ATTEMPTS {
        let mut backup = client.backup().await?;
        let header = BackupHeader::of_plan(backup.plan(), clock::wall_ms());
        let mut draft = Draft::begin(&target)?;
        match fetch(client, &mut backup, &header, &mut draft).await {
            Ok(()) => {
                let bytes = draft.finish(&header, force)?;
                let (node, to_stdout) = (backup.plan().node, target == Target::Stdout);
                return Ok(Taken { header, node, unsure: Vec::new(), bytes, to_stdout, notes: Vec::new() });
            }
            // It was outrun: another snapshot has taken the place of the one it began with.
            Err(TakeError::Call(CallError::Refused(Refusal::Compacted { .. }))) => {
                if !matches!(target, Target::File(_)) {
                    return Err(TakeError::CutShort);
                }
            }
            Err(error) => return Err(error),
        }
    }
    Err(TakeError::Outrun(ATTEMPTS))
}

async fn fetch(
    client: &Client,
    backup: &mut Backup,
    header: &BackupHeader,
    draft: &mut Draft<'_>,
) -> Result<(), TakeError> {
    let (mut writer, begin) = Encoder::begin(header);
    let mut bytes = begin;
    loop {
        draft.write(&bytes)?;
        bytes = match backup.next().await? {
            Some(BackupPiece::Chunk(chunk)) => writer.chunk(&chunk),
            Some(BackupPiece::Block(block)) => writer.block(&block),
            None => break,
        };
    }
    // The state is whole by now, and is worth more than the settings. A restore says if they are missing.
    let host = if writer.takes_settings { client.host_status().await.ok() } else { None };
    draft.write(&writer.finish(host.and_then(|host| host.settings).as_deref()))
}
