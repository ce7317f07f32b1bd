//! The blocking front of credentials, the access document, the limits and the audit.

use super::{Client, Thread};
use crate::{
    AuditCursor, AuditError, AuditRow, CallError, Credentials, Document, KnownCluster, LimitChanges, LogIndex,
};

/// A stream of who changed what: see [`crate::Audit`]. The iteration ends at the present, or after the first error.
pub struct Audit {
    inner: crate::Audit,
    thread: Thread,
    has_failed: bool,
}

impl Audit {
    /// Waits for the next row. Use it instead of iterating to go on beyond the present.
    ///
    /// # Errors
    /// As [`crate::Audit::follow`].
    #[allow(clippy::result_large_err, reason = "`AuditError` is released without a box")]
    pub fn follow(&mut self) -> Result<(AuditRow, AuditCursor), AuditError> {
        if self.thread.is_missing() {
            return Err(CallError::Stopped.into());
        }
        self.thread.block_on(self.inner.follow())
    }

    /// As [`crate::Audit::shards_with_gap`].
    pub fn shards_with_gap(&self) -> Vec<crate::ShardId> {
        self.inner.shards_with_gap()
    }
}

impl Iterator for Audit {
    type Item = Result<(AuditRow, AuditCursor), AuditError>;

    fn next(&mut self) -> Option<Self::Item> {
        if std::mem::take(&mut self.has_failed) {
            return None;
        }
        let next = self.thread.block_on(self.inner.next());
        self.has_failed = next.is_err();
        next.transpose()
    }
}

impl Client {
    /// Reconnects with these credentials, and keeps its locks. See [`crate::Client::use_credentials`].
    ///
    /// # Errors
    /// As [`crate::Client::use_credentials`].
    pub fn use_credentials(&self, credentials: Credentials) -> Result<(), CallError> {
        self.thread.block_on(self.inner.use_credentials(credentials))
    }

    /// Replaces the access document. See [`crate::Client::apply_access`].
    ///
    /// # Errors
    /// As [`crate::Client::apply_access`].
    pub fn apply_access(&self, document: Document, if_revision: LogIndex) -> Result<LogIndex, CallError> {
        self.thread.block_on(self.inner.apply_access(document, if_revision))
    }

    /// Changes limits of the cluster. See [`crate::Client::set_limits`].
    ///
    /// # Errors
    /// As [`crate::Client::set_limits`].
    pub fn set_limits(&self, changes: LimitChanges, if_revision: LogIndex) -> Result<LogIndex, CallError> {
        self.thread.block_on(self.inner.set_limits(changes, if_revision))
    }

    /// Changes the size of a pool. See [`crate::Client::resize_pool`].
    ///
    /// # Errors
    /// As [`crate::Client::resize_pool`].
    pub fn resize_pool(&self, key: &str, from: u16, to: u16) -> Result<LogIndex, CallError> {
        self.thread.block_on(self.inner.resize_pool(key, from, to))
    }

    /// Prepares an [`Audit`]. See [`crate::Client::audit`].
    pub fn audit(&self, from: Option<AuditCursor>) -> Audit {
        Audit { inner: self.inner.audit(from), thread: self.thread.clone(), has_failed: false }
    }

    /// The cluster in use, without a request or a right. See [`crate::Client::known_cluster`].
    pub fn known_cluster(&self) -> Option<KnownCluster> {
        self.inner.known_cluster()
    }
}
