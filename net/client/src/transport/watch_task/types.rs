//! What a watch yields.

use std::time::Duration;

use palisade_client_core::{NoteItem, WatchItem};
use palisade_types::{Diagnostic, Refusal, explain};

use crate::errors::rejections::AuthenticationError;

/// An item from [`crate::Watch::next_with_notes`]. Match on it to maintain a view of keys and their notes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Watched {
    /// An item that [`crate::Watch::next`] also yields. On a [`WatchItem::Listing`], discard your stored notes too.
    Item(WatchItem),
    /// A note that exists, was written, or was removed.
    Note(NoteItem),
}

/// The reason why a watch has ended. Match on it to decide whether to watch again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The cursor belongs to another cluster, or to this cluster before a restore. Your view of the state may no longer
    /// be valid, so start a new watch from the current state.
    ClusterReset,
    /// The cluster has permanently rejected the watch.
    Refused(Refusal),
    /// The client's background thread does not serve the watch. This happens in a child process after a fork.
    Stopped,
    /// The nodes rejected this client's credentials, or this client rejected the nodes' certificates.
    Authentication(AuthenticationError),
    /// The endpoints belong to two clusters. See [`crate::CallError::Config`].
    Config(Diagnostic),
    /// The operating system could not provide a resource, such as a file descriptor. Contains the system's message.
    System(String),
    /// The watch has not started in time. Only a wait for the start returns this error.
    Unavailable {
        /// How long the call has waited.
        waited: Duration,
        /// The last connection problem, or the limit that the nodes have reached.
        last: Diagnostic,
    },
}

explain!(WatchError {
    Self::ClusterReset => "the cluster was restored or replaced".hint("start a new watch without a cursor"),
    Self::Refused(refusal) => refusal,
    Self::Stopped => "the watch has stopped",
    Self::Authentication(error) => error.context("authentication failed"),
    Self::Config(why) => why.context("invalid configuration"),
    Self::System(text) => format!("cannot run the watch: {text}"),
    Self::Unavailable { waited, last } =>
        last.context(format!("the watch has not started within {:.1} s", waited.as_secs_f64())),
});

impl WatchError {
    /// Returns `true` if the client lacks a permission. See [`crate::CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, WatchError::Refused(refusal) if refusal.is_not_allowed())
    }

    /// Returns `true` if restarting the same watch cannot succeed. After a cluster reset, start a watch without a
    /// cursor.
    pub fn is_final(&self) -> bool {
        match self {
            WatchError::Refused(refusal) => refusal.is_final(),
            WatchError::ClusterReset
            | WatchError::Stopped
            | WatchError::Authentication(_)
            | WatchError::Config(_) => true,
            WatchError::System(_) | WatchError::Unavailable { .. } => false,
        }
    }
}
