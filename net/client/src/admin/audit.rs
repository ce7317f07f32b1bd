//! The audit log: every change in the order of its shard's log, read in pages from the nodes.

mod cursor;
mod pages;

use std::collections::VecDeque;
use std::time::Duration;

use palisade_types::shards::all_shards;
use palisade_types::{AuditRow, ClusterIdentity, Refusal, Revision, ShardId, explain};
use tokio::task::JoinSet;

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use cursor::Mark;
pub use cursor::{AuditCursor, AuditCursorError};
use pages::{Fetched, Miss};

/// The pause of a reader that has seen everything.
const POLL: Duration = Duration::from_millis(200);

/// An error from reading the audit log. The stream keeps its position, so the next call retries from there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "`resume` is released without a box")]
pub enum AuditError {
    /// Some rows are no longer available. The revisions refer to the first shard in [`Audit::shards_with_gap`].
    Gap {
        /// The stream is complete up to this revision.
        after: Revision,
        /// At least one node has all rows after this revision.
        oldest: Revision,
        /// A cursor that skips the gap in every affected shard. Start a new stream from it to continue.
        resume: AuditCursor,
    },
    /// The cursor belongs to another cluster, or to this cluster before a restore.
    ClusterReset,
    /// The request for the next page failed.
    Call(CallError),
}

explain!(AuditError {
    Self::Gap { after, oldest, .. } =>
        format!("cannot read the audit log after revision {after}: the reachable nodes keep only the changes \
         after revision {oldest}"),
    Self::ClusterReset => "the cursor belongs to another cluster, or to this cluster before it was restored"
        .hint("start without the cursor"),
    Self::Call(error) => error,
});

impl AuditError {
    /// Returns `true` if a retry cannot succeed.
    pub fn is_final(&self) -> bool {
        !matches!(self, AuditError::Call(error) if !error.is_final())
    }

    /// Returns `true` if the client lacks a permission. See [`CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, AuditError::Call(error) if error.is_not_allowed())
    }
}

impl From<CallError> for AuditError {
    fn from(error: CallError) -> AuditError {
        match error {
            CallError::Refused(Refusal::ClusterReset) => AuditError::ClusterReset,
            error => AuditError::Call(error),
        }
    }
}

/// A stream of audit log rows, which record who changed what. Created by [`Client::audit`].
///
/// The rows of each shard are complete and in log order. Rows from different shards are merged by [`AuditRow::time`].
/// That time is in seconds on each leader's clock, so the order across shards is approximate.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::AuditError> {
/// let mut audit = client.audit(None);
/// while let Some((row, cursor)) = audit.next().await? {
///     println!("{} {:?} by {:?}; resume at {cursor}", row.what, row.key, row.by);
/// }
/// # Ok(())
/// # }
/// ```
pub struct Audit {
    client: Client,
    /// From the cursor, or else from the first page on.
    cluster: Option<ClusterIdentity>,
    /// One for each shard, once their number is known.
    lanes: Vec<Lane>,
}

impl std::fmt::Debug for Audit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Audit").field("client", &self.client).finish_non_exhaustive()
    }
}

/// How far one shard is read.
struct Lane {
    shard: ShardId,
    /// Before the first of `rows`.
    told: Mark,
    /// Behind the last of them. None: at the oldest row that is kept.
    position: Option<Mark>,
    rows: VecDeque<(AuditRow, Mark)>,
    /// The revision at which this pass began. Without it, a pass over a busy cluster might never end.
    goal: Option<Revision>,
    /// Why it is left out of this pass.
    trouble: Option<CallError>,
    /// Its last fetch has found only the rows behind this revision.
    gap: Option<Revision>,
}

impl Lane {
    fn new(shard: ShardId, position: Option<Mark>) -> Lane {
        let told = position.unwrap_or_default();
        Lane { shard, told, position, rows: VecDeque::new(), goal: None, trouble: None, gap: None }
    }

    fn needs_page(&self) -> bool {
        let is_through = self.goal.zip(self.position).is_some_and(|(goal, position)| position.after >= goal);
        self.rows.is_empty() && self.trouble.is_none() && !is_through
    }

    fn take(&mut self, Fetched { from, page, .. }: Fetched) {
        self.goal.get_or_insert(page.read.revision);
        let position = self.position.insert(from);
        self.rows = position.pass(page);
        self.told = if self.rows.is_empty() { *position } else { from };
    }
}

impl Client {
    /// Creates an [`Audit`] stream that starts after the cursor `from`, or at the oldest row that any node still has.
    ///
    /// The client needs the `read` permission for all keys. The stream covers all shards, unless [`Client::shard`] has
    /// selected one.
    pub fn audit(&self, from: Option<AuditCursor>) -> Audit {
        let marks = (0..).map(ShardId).zip(from.iter().flat_map(AuditCursor::marks));
        let lanes = marks.map(|(shard, mark)| Lane::new(shard, Some(*mark))).collect();
        Audit { client: self.clone(), cluster: from.map(|from| from.cluster), lanes }
    }
}

#[allow(clippy::result_large_err, reason = "see `AuditError`")]
impl Audit {
    /// Returns the next row, and a cursor that resumes after that row.
    ///
    /// `None` marks the end of a pass. A pass includes every change that was acknowledged before the first call of that
    /// pass. The next call starts a new pass. This method is cancel safe: dropping the future loses no rows.
    ///
    /// # Errors
    /// Returns an [`AuditError`] if rows cannot be read. If a shard does not answer, the pass returns the rows of the
    /// other shards and then ends with the error.
    pub async fn next(&mut self) -> Result<Option<(AuditRow, AuditCursor)>, AuditError> {
        while !self.lanes.iter().any(|lane| self.is_read(lane))
            || self.lanes.iter().any(|lane| self.is_due(lane))
        {
            self.fetch().await?;
        }
        let is_sharded = self.lanes.len() > 1;
        let with_rows = self.lanes.iter_mut().filter(|lane| !lane.rows.is_empty());
        if let Some(lane) = with_rows.min_by_key(|lane| lane.rows[0].0.time)
            && let Some((mut row, behind)) = lane.rows.pop_front()
        {
            (row.shard, lane.told) = (is_sharded.then_some(lane.shard), behind);
            return Ok(Some((row, self.cursor(|lane| lane.told))));
        }
        let mut first_trouble = None;
        for lane in &mut self.lanes {
            lane.goal.take_if(|_| lane.trouble.is_none());
            first_trouble = first_trouble.or(lane.trouble.take());
        }
        Ok(first_trouble.map_or(Ok(None), Err)?)
    }

    /// Waits for the next row, and returns it with a cursor that resumes after that row.
    ///
    /// This method polls the cluster five times a second, and keeps retrying during an outage.
    ///
    /// # Errors
    /// Returns an [`AuditError`] only if the error is final.
    pub async fn follow(&mut self) -> Result<(AuditRow, AuditCursor), AuditError> {
        loop {
            match self.next().await {
                Ok(Some(row)) => return Ok(row),
                Err(error) if error.is_final() => return Err(error),
                Ok(None) | Err(_) => self.client.shared.runtime.sleep(POLL).await,
            }
        }
    }

    /// Returns the shards that have missing rows, after an [`AuditError::Gap`]. The list is always empty if the cluster
    /// has only one shard.
    pub fn shards_with_gap(&self) -> Vec<ShardId> {
        let gaps = self.lanes.iter().filter(|lane| lane.gap.is_some() && self.lanes.len() > 1);
        gaps.map(|lane| lane.shard).collect()
    }

    fn is_read(&self, lane: &Lane) -> bool {
        self.client.named_shard().is_none_or(|named| named == lane.shard)
    }

    fn is_due(&self, lane: &Lane) -> bool {
        self.is_read(lane) && lane.needs_page()
    }

    fn cursor(&self, mark: impl Fn(&Lane) -> Mark) -> AuditCursor {
        AuditCursor::new(self.cluster.unwrap_or_default(), self.lanes.iter().map(mark))
    }

    /// Gets a page of each shard that needs one.
    async fn fetch(&mut self) -> Result<(), AuditError> {
        let shards = self.client.shards().await?;
        if self.lanes.len() != shards as usize {
            if self.cluster.is_some() {
                return Err(AuditError::ClusterReset);
            }
            self.lanes = all_shards(shards).map(|shard| Lane::new(shard, None)).collect();
        }
        let mut asked = JoinSet::new();
        for (at, lane) in self.lanes.iter().enumerate().filter(|(_, lane)| self.is_due(lane)) {
            let page = pages::fetch(self.client.shard(lane.shard), self.cluster, lane.position);
            asked.spawn(async move { (at, page.await) });
        }
        while let Some(answer) = asked.join_next().await {
            let (at, answer) = answer.map_err(|_| CallError::Stopped)?;
            let lane = &mut self.lanes[at];
            lane.gap = None;
            match answer {
                Ok(page) if *self.cluster.get_or_insert(page.cluster) == page.cluster => lane.take(page),
                Ok(_) => return Err(AuditError::ClusterReset),
                Err(Miss::Gap { oldest, .. }) => lane.gap = Some(oldest),
                Err(Miss::Call(error)) => match AuditError::from(error) {
                    AuditError::Call(error) if !error.is_final() => lane.trouble = Some(error),
                    error => return Err(error),
                },
            }
        }
        let Some((after, oldest)) = self.lanes.iter().find_map(|lane| Some((lane.told.after, lane.gap?)))
        else {
            return Ok(());
        };
        Err(AuditError::Gap {
            after,
            oldest,
            resume: self.cursor(|lane| lane.gap.map_or(lane.told, Mark::behind)),
        })
    }
}
