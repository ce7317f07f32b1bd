//! The backup of a running cluster.

use palisade_client::{Backup, BackupPiece, CallError, Client, Refusal};
use palisade_os::clock;
use palisade_types::ClusterIdentity;
use palisade_types::shards::all_shards;
use palisade_wal::{BackupHeader, BackupWriter};

use super::earlier::Extent;
use super::{Draft, TakeError, Taken};

/// How often a backup is begun anew because no node has the rest of it any more.
const ATTEMPTS: u32 = 10;
/// How often the client is asked for one moment of all shards. It tries for several seconds each time.
const ROUNDS: u32 = 5;

/// Which shards to back up.
#[derive(Clone, Copy)]
pub(super) enum Shards {
    All,
    /// All, as far as the connected node has applied them. That needs no leader.
    Salvaged,
}

/// The attempts at a backup. One fails if the nodes compact their logs before all is fetched.
pub(super) struct Attempts {
    shards: Shards,
    made: u32,
}

impl Attempts {
    pub(super) fn new(shards: Shards) -> Attempts {
        Attempts { shards, made: 0 }
    }

    /// Starts the backups of the next attempt, and says which cluster they are of.
    pub(super) async fn next(
        &mut self,
        client: &Client,
    ) -> Result<(ClusterIdentity, Vec<Backup>), TakeError> {
        if self.made == ATTEMPTS {
            return Err(TakeError::Outrun(ATTEMPTS));
        }
        self.made += 1;
        // This can move the connection to the leader, so it comes before the plan, which names one node's snapshot.
        let members = match self.shards {
            Shards::Salvaged => client.read_stale().members().await,
            Shards::All => client.members().await,
        };
        let members = match members {
            // A missing permission is left to the plan, whose refusal names `backup`.
            Err(error) if !error.is_not_allowed() => return Err(error.into()),
            members => members,
        };
        let backups = match self.shards {
            Shards::All => at_one_moment(client).await?,
            Shards::Salvaged => {
                let mut all = Vec::new();
                for shard in all_shards(client.shards().await?) {
                    all.push(client.shard(shard).read_stale().backup().await?);
                }
                all
            }
        };
        Ok((members?.value.charter.identity(), backups))
    }
}

/// Shards of different moments can all lack a key that a program has moved between them.
async fn at_one_moment(client: &Client) -> Result<Vec<Backup>, TakeError> {
    for _ in 0..ROUNDS {
        let all = client.backup_shards().await?;
        if all.is_one_moment {
            return Ok(all.shards);
        }
    }
    Err(TakeError::Apart)
}

/// Whether another attempt may succeed.
pub(super) fn is_outrun(error: &TakeError) -> bool {
    matches!(error, TakeError::Call(CallError::Refused(Refusal::Compacted { .. })))
}

/// Appends one shard to the draft.
pub(super) async fn write(
    client: &Client,
    mut backup: Backup,
    identity: ClusterIdentity,
    draft: &mut Draft<'_>,
) -> Result<(Taken, Extent), TakeError> {
    let client = client.shard(backup.plan().shard);
    let header = BackupHeader::of_plan(backup.plan(), clock::wall_ms());
    let (start, (mut writer, mut bytes)) = (draft.bytes(), BackupWriter::begin(&header));
    loop {
        draft.write(&bytes)?;
        bytes = match backup.next().await? {
            Some(BackupPiece::Chunk(chunk)) => writer.chunk(&chunk),
            Some(BackupPiece::Block(block)) => writer.block(&block),
            None => break,
        };
    }
    // The state is whole by now, and is worth more than the settings. A restore says if they are missing.
    let settings = client.host_status().await.ok().and_then(|host| host.settings);
    draft.write(&writer.origin(Some(identity), settings.as_deref()))?;
    draft.write(&writer.finish())?;
    let taken = Taken {
        header: header.clone(),
        node: backup.plan().node,
        unsure: Vec::new(),
        bytes: draft.bytes() - start,
        to_stdout: draft.is_stdout(),
        notes: Vec::new(),
    };
    Ok((taken, Extent { header, identity: Some(identity) }))
}
