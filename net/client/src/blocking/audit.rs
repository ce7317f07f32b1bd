//! The blocking API for the audit log.

use super::{Client, Thread};
use crate::{AuditCursor, AuditError, AuditRow, CallError};

/// An iterator over audit log rows, which record who changed what. See [`crate::Audit`].
///
/// The iteration ends when it reaches the current end of the log, or after the first error.
#[derive(Debug)]
pub struct Audit {
    inner: crate::Audit,
    thread: Thread,
    has_failed: bool,
}

impl Audit {
    getters! { Audit: fn shards_with_gap(&Self) -> Vec<crate::ShardId>; }

    /// Waits for the next row. Use it instead of iterating to keep following the log as it grows.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Audit::follow`].
    #[allow(clippy::result_large_err, reason = "`AuditError` is released without a box")]
    pub fn follow(&mut self) -> Result<(AuditRow, AuditCursor), AuditError> {
        if self.thread.is_missing() {
            return Err(CallError::Stopped.into());
        }
        self.thread.block_on(self.inner.follow())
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
    /// Creates an [`Audit`] iterator that starts after the cursor `from`. See [`crate::Client::audit`].
    pub fn audit(&self, from: Option<AuditCursor>) -> Audit {
        Audit { inner: self.inner.audit(from), thread: self.thread.clone(), has_failed: false }
    }
}
