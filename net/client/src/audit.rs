//! The audit: every change in the order of the log, read in pages from the nodes' histories.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{AuditRow, ClusterIdentity, LogIndex, Refusal, Reply};
use tokio::task::JoinSet;

use crate::client::{Client, Page, unexpected};
use crate::error::CallError;

/// The pause of a reader that has seen everything.
const POLL: Duration = Duration::from_millis(200);

/// A place in the audit. Save its text to resume after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditCursor {
    cluster: ClusterIdentity,
    /// All rows up to this revision lie before it.
    after: LogIndex,
    /// So do this many rows of the next one.
    skip: u32,
}

impl AuditCursor {
    fn behind(self, after: LogIndex) -> AuditCursor {
        AuditCursor { after, skip: 0, ..self }
    }

    /// Moves over a page, and gives each row the place behind it.
    fn pass(&mut self, page: Page<AuditRow>) -> VecDeque<(AuditRow, AuditCursor)> {
        let (mut rows, mut placed) = (page.rows.into_iter().peekable(), VecDeque::new());
        while let Some(row) = rows.next() {
            let after = row.revision.prev();
            let passed = if after == self.after { self.skip } else { 0 };
            *self = match rows.peek().map_or(page.more, |next| next.revision == row.revision) {
                true => AuditCursor { after, skip: passed.saturating_add(1), ..*self },
                false => self.behind(row.revision),
            };
            placed.push_back((row, *self));
        }
        if !page.more {
            *self = self.behind(page.read.revision);
        }
        placed
    }
}

impl fmt::Display for AuditCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.cluster, self.after, self.skip)
    }
}

/// A text is no [`AuditCursor`]. The cursor of a watch is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is no cursor of the audit, which prints one with every row")]
pub struct AuditCursorError;

impl FromStr for AuditCursor {
    type Err = AuditCursorError;

    fn from_str(text: &str) -> Result<AuditCursor, AuditCursorError> {
        let mut parts = text.trim().splitn(3, '-');
        let mut read = || {
            let (cluster, after) = (parts.next()?.parse().ok()?, LogIndex(parts.next()?.parse().ok()?));
            Some(AuditCursor { cluster, after, skip: parts.next()?.parse().ok()? })
        };
        read().ok_or(AuditCursorError)
    }
}

/// Why the audit cannot go on. The stream keeps its place, so the next call tries again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuditError {
    /// Rows are missing.
    #[error("no node that answers keeps all changes behind revision {after}, only those behind {oldest}")]
    Gap {
        /// The stream is complete up to this revision.
        after: LogIndex,
        /// Some node has all rows behind this one.
        oldest: LogIndex,
        /// Start a new stream here to accept the gap.
        resume: AuditCursor,
    },
    /// The cursor is not of this cluster.
    #[error("the cursor belongs to another cluster, or to this one before it was restored: start without it")]
    ClusterReset,
    /// The call itself failed.
    #[error(transparent)]
    Call(CallError),
}

impl AuditError {
    /// Whether reading on is pointless. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        !matches!(self, AuditError::Call(error) if !error.is_final())
    }

    /// As [`CallError::is_not_allowed`].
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

/// A stream of who changed what, complete and in order. Made by [`Client::audit`].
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
    /// Behind the last of `rows`.
    position: Option<AuditCursor>,
    rows: VecDeque<(AuditRow, AuditCursor)>,
    /// The revision at which this pass began. Without it, a pass over a busy cluster might never end.
    goal: Option<LogIndex>,
}

impl Client {
    /// Prepares an [`Audit`] behind a cursor, or from the oldest row that any node keeps. It needs `read` for all keys.
    pub fn audit(&self, from: Option<AuditCursor>) -> Audit {
        Audit { client: self.clone(), position: from, rows: VecDeque::new(), goal: None }
    }
}

impl Audit {
    /// Returns the next row with the cursor behind it. `None` ends a pass: it had every change that was acknowledged
    /// before its first call. The next call begins another. Dropping the future loses nothing.
    ///
    /// # Errors
    /// [`AuditError`].
    pub async fn next(&mut self) -> Result<Option<(AuditRow, AuditCursor)>, AuditError> {
        while self.rows.is_empty() {
            if self
                .goal
                .take_if(|goal| self.position.is_some_and(|position| position.after >= *goal))
                .is_some()
            {
                break;
            }
            let (mut position, page) = self.fetch().await?;
            self.goal.get_or_insert(page.read.revision);
            self.rows = position.pass(page);
            self.position = Some(position);
        }
        Ok(self.rows.pop_front())
    }

    /// Like [`Audit::next`], but waits for a row. It asks five times a second, and outlasts an outage.
    ///
    /// # Errors
    /// An [`AuditError`] that is final.
    pub async fn follow(&mut self) -> Result<(AuditRow, AuditCursor), AuditError> {
        loop {
            match self.next().await {
                Ok(Some(row)) => return Ok(row),
                Err(error) if error.is_final() => return Err(error),
                Ok(None) | Err(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// The next page, and the place before it.
    async fn fetch(&self) -> Result<Fetched, AuditError> {
        let mut from = self.position;
        loop {
            match page_of_any(&self.client, from).await {
                Err(AuditError::Gap { resume, .. }) if self.position.is_none() => from = Some(resume),
                fetched => return fetched,
            }
        }
    }
}

type Fetched = (AuditCursor, Page<AuditRow>);

/// Asks the connected node, and if that has forgotten the page, all nodes.
async fn page_of_any(client: &Client, from: Option<AuditCursor>) -> Result<Fetched, AuditError> {
    let (after, mut resume) = match page_of(client, from).await {
        Err(AuditError::Gap { after, resume, .. }) => (after, resume),
        fetched => return fetched,
    };
    let (from, mut asked) = (from.unwrap_or(resume.behind(after)), JoinSet::new());
    let members = client.known_cluster().into_iter().flat_map(|known| known.addresses);
    for endpoint in members.chain(client.config().endpoints).collect::<BTreeSet<_>>() {
        let mut config = client.config();
        config.endpoints = vec![endpoint];
        if let Ok(node) = Client::connect(config) {
            asked.spawn(async move { page_of(&node, Some(from)).await });
        }
    }
    while let Some(answer) = asked.join_next().await {
        match answer {
            Ok(Ok(fetched)) => return Ok(fetched),
            Ok(Err(AuditError::Gap { oldest, .. })) => resume.after = resume.after.min(oldest),
            _ => (),
        }
    }
    Err(AuditError::Gap { after, oldest: resume.after, resume })
}

async fn page_of(client: &Client, from: Option<AuditCursor>) -> Result<Fetched, AuditError> {
    let (after, skip) = from.map_or((LogIndex(0), 0), |from| (from.after, from.skip));
    let query = Query::Audit { after, skip, rows: PAGE_ROWS_MAX };
    let page = match client.call(CallRequest::Read { query, from: ReadFrom::Any }).await {
        Ok(Reply::Audit { read, rows, more }) => Ok(Page { rows, more, read }),
        Err(CallError::Refused(Refusal::Compacted { oldest })) => Err(oldest),
        other => return Err(unexpected(&other?).into()),
    };
    // A page does not name its cluster, and a client moves to a restored one between two calls.
    let cluster = client.status().await?.cluster;
    let cluster = cluster.ok_or(CallError::Refused(Refusal::NotLeader { leader: None }))?;
    let position = AuditCursor { cluster, after, skip };
    match page {
        _ if from.is_some_and(|from| from != position) => Err(AuditError::ClusterReset),
        Err(oldest) => Err(AuditError::Gap { after, oldest, resume: position.behind(oldest) }),
        Ok(page) if after > page.read.revision => {
            Err(CallError::Beyond { asked: after, end: page.read.revision }.into())
        }
        Ok(page) => Ok((position, page)),
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Caller;
    use palisade_types::reply::{Consistency, ReadMark};

    use super::*;

    #[test]
    fn every_cursor_resumes_behind_its_row_wherever_pages_end() {
        let revisions = [2, 3, 3, 3, 3, 4, 4, 9, 9, 10].map(LogIndex);
        let rows = revisions.map(|revision| AuditRow::new(revision, "put", &Caller::anonymous()));
        let read = ReadMark { consistency: Consistency::Linearizable, revision: LogIndex(12) };
        let index = |at: AuditCursor| revisions.partition_point(|r| *r <= at.after) + at.skip as usize;
        for size in 1..=rows.len() {
            let (mut position, mut seen) = ("00000000000000ab-0-0".parse::<AuditCursor>().unwrap(), 0);
            for page in rows.chunks(size) {
                let more = seen + page.len() < rows.len();
                for (_, cursor) in position.pass(Page { rows: page.into(), more, read }) {
                    seen += 1;
                    assert_eq!(index(cursor.to_string().parse().unwrap()), seen, "pages of {size}");
                }
                assert_eq!(index(position), seen);
            }
            assert_eq!(position.to_string(), "00000000000000ab-12-0");
        }
    }
}
