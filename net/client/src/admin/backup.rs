//! Streams a backup of a running cluster in pieces. The caller stores the pieces; `palisade backup` writes them to a
//! file.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use palisade_client_core::{CallRequest, Query};
use palisade_types::{BackupPlan, Block, Explain, LogIndex, Refusal, Reply};
use tokio::task::JoinHandle;

use crate::cluster::client::{Client, unexpected};
use crate::errors::error::CallError;
use crate::queries::readers::StaleReader;

/// Chunks asked for ahead of the one that is handed out: so a disk is read while another is written.
const AHEAD: usize = 8;
/// A node forgets a backup that has asked for nothing for 5 s.
const REMIND_EVERY: Duration = Duration::from_secs(1);

/// One piece from [`Backup::next`]. Store the pieces in the order in which they arrive.
#[derive(Clone, Debug)]
pub enum BackupPiece {
    /// The next chunk of the snapshot.
    Chunk(Bytes),
    /// The next block of the log after the snapshot.
    Block(Block),
}

/// A backup in progress. Created by [`Client::backup`].
///
/// The connected node sends the pieces. If that node fails, another node continues the backup, provided that it has the
/// same snapshot and log. This is usually the case.
pub struct Backup {
    client: Client,
    plan: BackupPlan,
    next_chunk: u32,
    chunks: VecDeque<JoinHandle<Result<Reply, CallError>>>,
    /// Blocks up to here were asked for.
    after: LogIndex,
    blocks: VecDeque<Block>,
    reminder: Option<JoinHandle<()>>,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Client {
    /// Starts a backup that includes every change acknowledged to any client before this call.
    ///
    /// Use this method to store backups in your own way. To write a backup to a file, run `palisade backup`.
    ///
    /// A backup covers one shard, which you can select with [`Client::shard`]. A restore needs the backups of all
    /// shards, so use [`Client::backup_shards`] if the cluster can have several.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let mut backup = client.backup().await?;
    /// println!("up to revision {}", backup.plan().end.index);
    /// while let Some(piece) = backup.next().await? {
    ///     println!("{piece:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] during an outage. Returns [`CallError::Refused`] if the cluster rejects the
    /// request, or if the cluster has several shards and none is selected.
    pub async fn backup(&self) -> Result<Backup, CallError> {
        self.read_anywhere().0.plan_backup().await.map(Backup::reminding)
    }

    /// The plan and the blocks are read with this client's consistency level.
    pub(super) async fn plan_backup(&self) -> Result<Backup, CallError> {
        match self.query(Query::PlanBackup).await? {
            Reply::BackupPlanned { plan, .. } if plan.shards > 1 && self.named_shard().is_none() => {
                let reason = format!("a backup covers one shard, but the cluster has {} shards", plan.shards)
                    .hint("back up each shard with `Client::shard`");
                Err(CallError::Refused(Refusal::BadRequest { reason }))
            }
            Reply::BackupPlanned { plan, .. } => Ok(Backup::new(self.clone(), *plan)),
            other => Err(unexpected(&other)),
        }
    }
}

impl StaleReader {
    /// Like [`Client::backup`], but includes only what the connected node has applied, and needs no leader.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::backup`].
    pub async fn backup(&self) -> Result<Backup, CallError> {
        self.0.plan_backup().await.map(Backup::reminding)
    }
}

impl Backup {
    pub(super) fn new(client: Client, plan: BackupPlan) -> Backup {
        let (chunks, blocks) = (VecDeque::new(), VecDeque::new());
        Backup { client, next_chunk: 0, chunks, after: plan.start(), blocks, plan, reminder: None }
    }

    /// Keeps the node from compacting its log until the last piece is fetched, however slowly the caller stores them.
    pub(super) fn reminding(mut self) -> Backup {
        let (client, end) = (self.client.clone(), self.plan.end.index);
        self.reminder = Some(self.client.shared.runtime.spawn(async move {
            let query = Query::ReadBlocks { after: end, upto: end };
            // Another failure may pass. If it does not, the next piece reports it.
            while !matches!(
                client.call(CallRequest::ReadStale { query: query.clone() }).await,
                Err(CallError::Stopped)
            ) {
                tokio::time::sleep(REMIND_EVERY).await;
            }
        }));
        self
    }

    /// Returns the snapshot and the range of the log that this backup contains.
    pub fn plan(&self) -> &BackupPlan {
        &self.plan
    }

    /// Fetches the next piece, or returns `None` when the backup is complete. All snapshot chunks come before the log
    /// blocks.
    ///
    /// # Errors
    /// Fails with [`Refusal::Compacted`] if no reachable node still has the rest of the backup. Start a new backup in
    /// that case. Also fails for the same reasons as [`Client::backup`]. The backup cannot continue after an error.
    pub async fn next(&mut self) -> Result<Option<BackupPiece>, CallError> {
        self.ask_ahead();
        if let Some(answer) = self.chunks.pop_front() {
            return match answer.await.map_err(|_| CallError::Stopped)?? {
                Reply::SnapshotChunk { chunk, .. } => Ok(Some(BackupPiece::Chunk(chunk))),
                other => Err(unexpected(&other)),
            };
        }
        if self.blocks.is_empty() && self.after < self.plan.end.index {
            self.ask_for_blocks().await?;
        }
        if self.after >= self.plan.end.index {
            self.reminder.take().iter().for_each(JoinHandle::abort);
        }
        Ok(self.blocks.pop_front().map(BackupPiece::Block))
    }

    fn ask_ahead(&mut self) {
        let Some(id) = self.plan.snapshot else { return };
        while self.next_chunk < id.chunks && self.chunks.len() < AHEAD {
            let (client, chunk) = (self.client.clone(), self.next_chunk);
            // The snapshot is named by its digest: any node that has it has the same.
            let request = CallRequest::ReadStale { query: Query::ReadSnapshot { id, chunk } };
            self.chunks.push_back(tokio::spawn(async move { client.call(request).await }));
            self.next_chunk += 1;
        }
    }

    async fn ask_for_blocks(&mut self) -> Result<(), CallError> {
        let query = Query::ReadBlocks { after: self.after, upto: self.plan.end.index };
        // If the plan was linearizable so is this, so that a node which is behind catches up first.
        let reply = self.client.query(query).await?;
        let Reply::Blocks { blocks, .. } = reply else { return Err(unexpected(&reply)) };
        let damaged = |what: String| CallError::Refused(Refusal::BadRequest { reason: what.into() });
        for bytes in blocks {
            let block = Block::decode(bytes)
                .map_err(|e| damaged(format!("the node sent an invalid log block: {e}")))?;
            if block.first() != self.after.next() {
                return Err(damaged(format!(
                    "log block {} does not follow index {}",
                    block.first(),
                    self.after
                )));
            }
            self.after = block.last();
            self.blocks.push_back(block);
        }
        match self.blocks.is_empty() {
            true => Err(damaged(format!("the node sent no log blocks after index {}", self.after))),
            false => Ok(()),
        }
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        self.chunks.iter().for_each(JoinHandle::abort);
        self.reminder.iter().for_each(JoinHandle::abort);
    }
}
