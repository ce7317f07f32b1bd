//! Backups of the running cluster, piece by piece. What becomes of the pieces is the caller's business:
//! `palisade backup` writes them into a file.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::{BackupPlan, Block, LogIndex, Refusal, Reply};
use tokio::task::JoinHandle;

use crate::client::{Client, unexpected};
use crate::error::CallError;

/// Chunks asked for ahead of the one that is handed out: so a disk is read while another is written.
const AHEAD: usize = 8;

/// One piece from [`Backup::next`]. Store the pieces in the order in which they arrive.
#[derive(Clone, Debug)]
pub enum BackupPiece {
    /// The next chunk of the snapshot.
    Chunk(Bytes),
    /// The next block of the log after the snapshot.
    Block(Block),
}

/// A backup that is being fetched. Made by [`Client::backup`].
///
/// The connected node sends the pieces. If it fails, another node continues, provided that it has the same
/// snapshot and log. It usually does.
pub struct Backup {
    client: Client,
    plan: BackupPlan,
    next_chunk: u32,
    chunks: VecDeque<JoinHandle<Result<Reply, CallError>>>,
    /// Blocks up to here were asked for.
    after: LogIndex,
    blocks: VecDeque<Block>,
}

impl Client {
    /// Begins a backup of the cluster: everything acknowledged to anybody before this was called is in it.
    /// Use it to store backups your own way; `palisade backup` writes them to a file.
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
    /// [`CallError::Unavailable`], [`CallError::Refused`]. A backup is of one log: with several shards it is refused unless
    /// [`Client::shard`] names one. A restore needs that of each.
    pub async fn backup(&self) -> Result<Backup, CallError> {
        match self.call(CallRequest::Read { query: Query::PlanBackup, from: ReadFrom::Any }).await? {
            Reply::BackupPlanned { plan, .. } if plan.shards > 1 && self.named_shard().is_none() => {
                let reason = format!(
                    "the cluster has {} shards, and a backup is of one: take that of each with `Client::shard`",
                    plan.shards
                );
                Err(CallError::Refused(Refusal::BadRequest { reason }))
            }
            Reply::BackupPlanned { plan, .. } => Ok(Backup {
                client: self.clone(),
                next_chunk: 0,
                chunks: VecDeque::new(),
                after: plan.start(),
                blocks: VecDeque::new(),
                plan: *plan,
            }),
            other => Err(unexpected(&other)),
        }
    }
}

impl Backup {
    /// The snapshot and the range of the log that this backup consists of. Use it to report how far the backup
    /// reaches.
    pub fn plan(&self) -> &BackupPlan {
        &self.plan
    }

    /// Fetches the next piece: first the chunks, then the blocks. Call it until it returns `None`.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] when no node that can be reached has the rest any more: begin another
    /// backup. Else as [`Client::backup`]. Nothing more comes then.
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
        // Linearizable, so that a node which is behind catches up first.
        let reply = self.client.call(CallRequest::Read { query, from: ReadFrom::Any }).await?;
        let Reply::Blocks { blocks, .. } = reply else { return Err(unexpected(&reply)) };
        let damaged = |what: String| CallError::Refused(Refusal::BadRequest { reason: what });
        for bytes in blocks {
            let block =
                Block::decode(bytes).map_err(|e| damaged(format!("a block that is none came: {e}")))?;
            if block.first() != self.after.next() {
                return Err(damaged(format!("block {} does not follow {}", block.first(), self.after)));
            }
            self.after = block.last();
            self.blocks.push_back(block);
        }
        match self.blocks.is_empty() {
            true => Err(damaged(format!("nothing came behind {}", self.after))),
            false => Ok(()),
        }
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        self.chunks.iter().for_each(JoinHandle::abort);
    }
}
