//! Operation IDs, which make a retried operation take effect only once.
//!
//! A fence determines who may write. Equal epochs are accepted, because a holder writes many times, so a fence cannot
//! detect a repeated write. A holder that got no reply, or a successor that takes over the job, retries with the same
//! operation ID. IDs are scoped to a resource, and stay valid across epochs.

use std::fmt;

use palisade_types::Epoch;
use palisade_types::name::{Name, NameError};

/// An idempotency key of 1 to 512 bytes, for [`crate::FenceGate::once`] and [`crate::FencedFile::write_once`].
///
/// Derive the ID from the work, such as an order number or a report's date. Do not choose it at random, because a
/// successor that retries the work must compute the same ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationId(Name);

impl OperationId {
    /// Creates an ID from `text`.
    ///
    /// # Errors
    /// Returns a [`NameError`] if `text` is not a valid name. See [`palisade_types::name::check`] for the rules.
    pub fn new(text: &str) -> Result<OperationId, NameError> {
        Name::new(text).map(OperationId)
    }

    /// Returns the ID as a string, for example to bind it in an SQL statement.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The recorded state of an operation that was attempted earlier. Use it to decide whether to run the operation again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// The operation succeeded, and must not run again.
    Done {
        /// The epoch of the grant under which the operation was done.
        epoch: Epoch,
    },
    /// The operation was started, but its process died or got no reply. Check the resource, then pass the outcome to
    /// [`crate::FenceGate::settle`].
    Unknown {
        /// The epoch of the grant under which the operation was started.
        epoch: Epoch,
    },
}

/// The result of [`crate::Ledger::begin`]. You need this type only to implement a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    /// The operation was not recorded before. It is now recorded as started, and the caller should run it.
    New,
    /// The operation was attempted earlier.
    Before(Past),
}
