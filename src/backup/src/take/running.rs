//! The backup of one shard of a running cluster.

use palisade_client::{BackupPiece, CallError, Client, Refusal};
use palisade_os::clock;
use palisade_wal::BackupHeader;

use super::earlier::Extent;
use super::{Draft, Encoder, TakeError, Taken};

/// How often a backup is begun anew because no node has the rest of it any more.
const ATTEMPTS: u32 = 10;

/// Writes everything that the client's shard has acknowledged to anybody before this call.
pub(super) async fn write(client: &Client, draft: &mut Draft<'_>) -> Result<(Taken, Extent), TakeError> {
    for _ in 0..ATTEMPTS {
        match attempt(client, draft).await {
            // It was outrun: another snapshot has taken the place of the one it began with.
            Err(TakeError::Call(CallError::Refused(Refusal::Compacted { .. }))) => draft.start_over()?,
            outcome => return outcome,
        }
    }
    Err(TakeError::Outrun(ATTEMPTS))
}

async fn attempt(client: &Client, draft: &mut Draft<'_>) -> Result<(Taken, Extent), TakeError> {
    let mut backup = client.backup().await?;
    let header = BackupHeader::of_plan(backup.plan(), clock::wall_ms());
    let identity = match client.members().await {
        Ok(members) => Some(members.value.charter.identity()),
        // The nodes run an early release.
        Err(CallError::Refused(_)) => None,
        Err(error) => return Err(error.into()),
    };
    let (start, (mut writer, mut bytes)) = (draft.bytes(), Encoder::begin(&header));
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
    draft.write(&writer.finish(identity, host.and_then(|host| host.settings).as_deref()))?;
    let taken = Taken {
        header: header.clone(),
        node: backup.plan().node,
        unsure: Vec::new(),
        bytes: draft.bytes() - start,
        to_stdout: draft.is_stdout(),
        notes: Vec::new(),
    };
    Ok((taken, Extent { header, identity }))
}
