//! The access document, and the names of clients.

use palisade_client_core::CallRequest;
use palisade_types::access::{AccessReport, Document};
use palisade_types::{Actor, LogIndex, Reply, SessionId};

use crate::client::{Answer, Client, unexpected};
use crate::error::CallError;

impl Client {
    /// Reads this client's names and the revision of the access document. It needs no right, so use it to check
    /// credentials.
    ///
    /// # Errors
    /// As [`Client::describe`]; [`CallError::Refused`] with `NotYet` from a node of an older release.
    pub async fn whoami(&self) -> Result<Answer<AccessReport>, CallError> {
        self.read().whoami().await
    }

    /// Like [`Client::whoami`], but also reads the access document. It needs the right `access`.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn access(&self) -> Result<Answer<AccessReport>, CallError> {
        self.read().access().await
    }

    /// Replaces the access document, and returns the new one's revision.
    ///
    /// `if_revision` is that of the document in force, or 0 if there is none. It keeps a delayed repetition from undoing
    /// a later document. The call also succeeds if this name has applied the same document, and that is in force.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use palisade_client::{Document, Rule, Verb};
    ///
    /// let rules = vec![
    ///     Rule::new(&["cn:ops"], &[Verb::Access], &[]),
    ///     Rule::new(&["cn:{team}"], &[Verb::Lock, Verb::Read], &["{team}/"]),
    /// ];
    /// let revision = client.access().await?.value.revision;
    /// client.apply_access(Document::new(rules, Vec::new())?, revision).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError::Refused`] with `BadRequest` when the revision is another; as [`Client::whoami`].
    pub async fn apply_access(
        &self,
        document: Document,
        if_revision: LogIndex,
    ) -> Result<LogIndex, CallError> {
        let request = CallRequest::SetAccess { document: document.into(), if_revision: Some(if_revision) };
        match self.call(request).await? {
            Reply::OperatorDone { action } => Ok(action),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads the proved names of the holders and waiters that [`Client::describe`] shows. Anonymous sessions have no row.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn key_actors(&self, key: &str) -> Result<Answer<Vec<(SessionId, Actor)>>, CallError> {
        self.read().key_actors(key).await
    }

    /// Reads the proved names of sessions, such as those of [`Client::sessions`]. Anonymous and unknown ones have no row.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn session_actors(&self, sessions: &[SessionId]) -> Result<Vec<(SessionId, Actor)>, CallError> {
        self.read().session_actors(sessions).await
    }
}
