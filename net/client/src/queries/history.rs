//! The past holders of a key, and the operators who revoked their grants.

use std::ops::RangeInclusive;

use palisade_client_core::Query;
use palisade_types::history::{
    HISTORY_ROWS_MAX, HistoryGap, HistoryPage, HistoryPosition, HistoryQuery, TakenBy, Tenure,
};
use palisade_types::reply::ReadMark;
use palisade_types::{Fence, NodeId, Reply, SessionId};

use crate::cluster::client::{Client, unexpected};
use crate::errors::error::{CallError, name};
use crate::views::Answer;

/// The current and past holders of a key. Returned by [`Client::history`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History {
    /// The grants. Current holders come first, followed by past holders, most recently ended first.
    pub tenures: Vec<Tenure>,
    /// The sets and deletes of the lasting key of this name, newest first. See [`crate::TenureDetails::change`].
    pub changes: Vec<Tenure>,
    /// Whether older rows were omitted because the requested number was reached.
    pub more: bool,
    /// The periods for which the node has no complete record of the key, oldest first.
    pub gaps: Vec<HistoryGap>,
    /// The number of current holders that were omitted, because at most 10,000 are listed.
    pub unlisted: u32,
    /// The node that answered.
    pub node: NodeId,
}

impl Client {
    /// Lists up to `most` grants of a key that were held at some point in the period `during`.
    ///
    /// The changes of a lasting key of this name are listed too, and count toward `most`.
    ///
    /// The period is in milliseconds since the Unix epoch. For a pool, the result covers all its places. The client
    /// needs the `read` permission for the key.
    ///
    /// Each node keeps its own record, and copies what it has missed from the other nodes. If the result has gaps,
    /// another node may have the missing grants.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let history = client.history("invoices/run", 0..=u64::MAX, 10).await?.value;
    /// for tenure in &history.tenures {
    ///     println!("epoch {}: {:?}", tenure.epoch, tenure.owner);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn history(
        &self,
        key: &str,
        during: RangeInclusive<u64>,
        most: usize,
    ) -> Result<Answer<History>, CallError> {
        let (since_ms, until_ms) = during.into_inner();
        let (key, below) = (name("key", key)?, HistoryPosition::START);
        let query = HistoryQuery { key, since_ms, until_ms, below, rows: HISTORY_ROWS_MAX };
        let (read, all) = self.collect_history(query, most).await?;
        let HistoryPage { node, tenures, next, mut gaps, unlisted, .. } = all;
        if next.is_some() {
            // What ended before the last of these would have been left out anyway.
            let last_ms = tenures.last().and_then(|last| last.end).map_or(u64::MAX, |end| end.at_ms);
            gaps.retain(|gap| gap.until_ms >= last_ms);
        }
        let (changes, tenures) = tenures.into_iter().partition(Tenure::is_change);
        Ok(Answer { value: History { tenures, changes, more: next.is_some(), gaps, unlisted, node }, read })
    }

    /// Reads page after page from the node that this client uses, and returns them as one page.
    async fn collect_history(
        &self,
        mut query: HistoryQuery,
        most: usize,
    ) -> Result<(ReadMark, HistoryPage), CallError> {
        // One more than is wanted tells whether there are more.
        let rows = |found: usize| (most - found).saturating_add(1).min(HISTORY_ROWS_MAX as usize) as u32;
        query.rows = rows(0);
        let (read, mut all) = self.history_page(Query::History(Box::new(query.clone()))).await?;
        while let Some(next) = all.next.filter(|next| all.tenures.len() <= most && *next < query.below) {
            (query.below, query.rows) = (next, rows(all.tenures.len()));
            let (_, page) = self.history_page(Query::History(Box::new(query.clone()))).await?;
            all.tenures.extend(page.tenures);
            all.set_gaps([all.gaps.as_slice(), &page.gaps].concat());
            (all.next, all.unlisted) = (page.next, page.unlisted.max(all.unlisted));
        }
        all.next = all.cut(most).then(|| all.next.unwrap_or(HistoryPosition::START));
        Ok((read, all))
    }

    /// Reads the owners of the grants in the recent transitions of [`Client::describe`], and the operators who ended
    /// any of those grants.
    ///
    /// An owner is `None` if the node no longer knows it. For the mode and place of past grants, use
    /// [`Client::history`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn recent_holders(&self, key: &str) -> Result<Answer<Vec<Tenure>>, CallError> {
        let (read, page) = self.history_page(Query::RecentHolders { key: name("key", key)? }).await?;
        Ok(Answer { value: page.tenures, read })
    }

    /// Reads which operator revoked a lock or ended its session, and why.
    ///
    /// Stop the work first, then call this method with [`crate::Guard::fence`] and [`crate::Guard::session`]. The
    /// permission to lock the key is sufficient. Returns `None` if no operator ended the grant, or if the cluster no
    /// longer has the record.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn taken_by(&self, fence: &Fence, session: SessionId) -> Result<Option<TakenBy>, CallError> {
        match self.query(Query::TakenBy { key: fence.key().clone(), session, epoch: fence.epoch() }).await? {
            Reply::OperatorActs { mut rows, .. } => {
                Ok(rows.pop().map(|row| TakenBy { by: row.by, reason: row.reason }))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn history_page(&self, query: Query) -> Result<(ReadMark, HistoryPage), CallError> {
        match self.query(query).await? {
            Reply::History { read, page } => Ok((read, *page)),
            other => Err(unexpected(&other)),
        }
    }
}
