//! Locks and jobs that are requested directly on the client.

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::jobs::once::{JobRequest, Once, OnceError, Run};
use crate::locks::lock::{AdvisoryRequest, FencedRequest};
use crate::locks::set::SetRequest;
use crate::sessions::session::Session;
use crate::sessions::source::Source;

impl Client {
    /// Returns the session that [`Client::fenced`] and its siblings use. Call it to write or put keys in that session.
    ///
    /// The client opens this session on first use, with the TTL and owner of its [`crate::ClientConfig`], and opens
    /// another when it is lost. A request that is waiting when the session expires joins the queue again. Locks and
    /// ephemeral keys are lost with their session, so do not store the returned value.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::SessionBuilder::open`].
    pub async fn default_session(&self) -> Result<Session, CallError> {
        self.default.get().await
    }

    /// Prepares a fenced lock in the [default session](Client::default_session). See [`Session::fenced`].
    pub fn fenced(&self, key: impl Into<String>, resource: impl Into<String>) -> FencedRequest {
        FencedRequest::new(self.source(), key.into(), resource.into())
    }

    /// Prepares an advisory lock in the [default session](Client::default_session). See [`Session::advisory`].
    pub fn advisory(&self, key: impl Into<String>) -> AdvisoryRequest {
        AdvisoryRequest::new(self.source(), key.into())
    }

    /// Prepares several advisory locks in the [default session](Client::default_session). See [`Session::lock_all`].
    pub fn lock_all(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> SetRequest {
        keys.into_iter().fold(SetRequest::lock_all(self.source()), SetRequest::advisory)
    }

    /// Prepares several fenced locks in the [default session](Client::default_session). See
    /// [`Session::lock_all_fenced`].
    pub fn lock_all_fenced(
        &self,
        locks: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> SetRequest {
        let set = SetRequest::lock_all(self.source());
        locks.into_iter().fold(set, |set, (key, resource)| set.fenced(key, resource))
    }

    /// Prepares one slot of a job in the [default session](Client::default_session). See [`Session::job`].
    pub fn job(&self, key: impl Into<String>, slot: impl Into<String>) -> JobRequest {
        JobRequest::new(self.source(), key.into(), slot.into())
    }

    /// Runs `work` in the [default session](Client::default_session), unless this slot of the job has already
    /// succeeded. See [`Session::once`].
    ///
    /// # Errors
    /// Returns a [`OnceError`], which says whether the work ran.
    pub async fn once<T, E>(
        &self,
        key: impl Into<String>,
        slot: impl Into<String>,
        work: impl AsyncFnOnce(&Run) -> Result<T, E>,
    ) -> Result<Once<T>, OnceError<E>> {
        self.job(key, slot).run(work).await
    }

    fn source(&self) -> Source {
        Source::Client(self.default.clone())
    }
}
