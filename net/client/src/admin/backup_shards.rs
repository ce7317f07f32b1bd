//! Starts the backups of all shards at the same moment (`wal/BACKUP.md`, "One moment").

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::shards::all_shards;
use palisade_types::{Refusal, Reply};

use super::backup::Backup;
use crate::cluster::client::{Client, unexpected};
use crate::errors::error::CallError;
use crate::system::random::random;

/// How long each attempt may hold writes, in milliseconds. The long ones are for a client that is far from the leaders.
const HOLDS_MS: [u32; 10] = [100, 100, 100, 100, 100, 100, 100, 250, 500, 1_000];

/// The backups of all shards of a cluster. Created by [`Client::backup_shards`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ShardBackups {
    /// One backup for each shard, in the order of the shards.
    pub shards: Vec<Backup>,
    /// Whether all shards show the same moment. This is `false` if the leaders did not all answer within a second.
    pub is_one_moment: bool,
}

impl Client {
    /// Starts a backup of every shard. The backups include every change acknowledged to any client before this call.
    ///
    /// If the backups include a change, they also include all changes that were acknowledged before that change was
    /// requested, in any shard. To achieve this, the leaders of several shards hold back new commands for about one
    /// round trip. Renewals and reads are not held back.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// for mut backup in client.backup_shards().await?.shards {
    ///     while let Some(piece) = backup.next().await? {
    ///         println!("shard {}: {piece:?}", backup.plan().shard);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] during an outage. Returns [`CallError::Refused`] if the cluster rejects the
    /// request.
    pub async fn backup_shards(&self) -> Result<ShardBackups, CallError> {
        let clients: Vec<Client> =
            all_shards(self.shards().await?).map(|shard| self.shard(shard).read_anywhere().0).collect();
        let (shards, is_one_moment) = match plan_one_moment(&clients).await? {
            Some(shards) => (shards, true),
            None => (try_join_all(clients.iter().map(Client::plan_backup)).await?, clients.len() == 1),
        };
        Ok(ShardBackups { shards: shards.into_iter().map(Backup::reminding).collect(), is_one_moment })
    }

    async fn ask_leader(&self, query: Query) -> Result<Reply, CallError> {
        self.call(CallRequest::Read { query, from: ReadFrom::Leader }).await
    }

    /// `None` if the hold has ended too early.
    async fn plan_held(&self, hold: u64) -> Result<Option<Backup>, CallError> {
        match self.ask_leader(Query::PlanHeldBackup { hold }).await {
            Ok(Reply::BackupPlanned { plan, .. }) => Ok(Some(Backup::new(self.clone(), *plan))),
            Ok(other) => Err(unexpected(&other)),
            Err(CallError::Refused(Refusal::BadRequest { .. })) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// `None` if there is only one shard, or if the leaders cannot all hold their writes at once.
async fn plan_one_moment(shards: &[Client]) -> Result<Option<Vec<Backup>>, CallError> {
    let [first, _, ..] = shards else { return Ok(None) };
    for ms in HOLDS_MS {
        let Ok(hold) = random().map(u64::from_le_bytes) else { break };
        let plan_all = || join_all(shards.iter().map(|shard| shard.plan_held(hold)));
        // No leader knows this hold yet. Asking finds all leaders, so that none holds writes while another is sought.
        plan_all().await.into_iter().try_for_each(|plan| plan.map(drop))?;
        let held =
            join_all(shards.iter().map(|shard| shard.ask_leader(Query::HoldWrites { hold, ms }))).await;
        // This also ends the holds of an attempt that has failed.
        let plans: Option<Vec<Backup>> =
            plan_all().await.into_iter().map(|plan| plan.ok().flatten()).collect();
        if plans.is_some() && held.iter().all(Result::is_ok) {
            return Ok(plans);
        }
        // A leader lets writes run for as long as it has held them.
        first.shared.runtime.sleep(Duration::from_millis(ms.into())).await;
    }
    Ok(None)
}
