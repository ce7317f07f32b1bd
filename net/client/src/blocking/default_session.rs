//! Blocking versions of the locks and jobs that are requested directly on the client.

use super::{AdvisoryRequest, Client, FencedRequest, JobRequest, Run, Session, SetRequest};
use crate::{CallError, Once, OnceError};

impl Client {
    builders! { Client:
        fn fenced(&Self, key: impl Into<String>, resource: impl Into<String>) -> FencedRequest;
        fn advisory(&Self, key: impl Into<String>) -> AdvisoryRequest;
        fn lock_all(&Self, keys: impl IntoIterator<Item = impl Into<String>>) -> SetRequest;
        fn lock_all_fenced(&Self, locks: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> SetRequest;
        fn job(&Self, key: impl Into<String>, slot: impl Into<String>) -> JobRequest;
    }

    /// Returns the session that the client opens and replaces itself. See [`crate::Client::default_session`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::SessionBuilder::open`].
    pub fn default_session(&self) -> Result<Session, CallError> {
        Ok(Session {
            inner: self.thread.block_on(self.inner.default_session())?,
            thread: self.thread.clone(),
        })
    }

    /// Runs `work` in the default session, unless this slot of the job has already succeeded. See [`Session::once`].
    ///
    /// # Errors
    /// Returns a [`OnceError`], which says whether the work ran.
    pub fn once<T, E>(
        &self,
        key: impl Into<String>,
        slot: impl Into<String>,
        work: impl FnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.job(key, slot).run(work)
    }
}
