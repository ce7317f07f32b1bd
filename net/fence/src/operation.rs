//! Operation ids make a retried operation happen once.
//!
//! A fence says who may write, and accepts equal epochs, for a holder writes many times. Whether *this* write was done
//! before is another question: a holder that got no answer, or the successor that takes over its job, asks again under
//! the same id. Ids belong to a resource and hold across epochs.

use std::fmt;

use palisade_types::Epoch;
use palisade_types::name::{Name, NameError};

/// An idempotency key of 1 to 512 bytes, for [`crate::FenceGate::once`] and
/// [`crate::FencedFile::write_once`].
///
/// Derive it from the work, such as an order number or a report's date. Do not choose it at random: a
/// successor that retries the work must compute the same id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationId(Name);

impl OperationId {
    /// Makes an id from `text`, which must be a valid name.
    ///
    /// # Errors
    /// See [`palisade_types::name::check`].
    pub fn new(text: &str) -> Result<OperationId, NameError> {
        Name::new(text).map(OperationId)
    }

    /// The id as text, for example to bind in an SQL statement.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What is known of an operation that was attempted before. Use it to decide whether to run the operation again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// It was done, under the grant with this epoch. It must not be done again.
    Done {
        /// The epoch it was done under.
        epoch: Epoch,
    },
    /// It was begun, but its process died or got no answer. Check the resource, then pass the outcome to
    /// [`crate::FenceGate::settle`].
    Unknown {
        /// The epoch it was begun under.
        epoch: Epoch,
    },
}

/// The result of [`crate::Ledger::begin`]. You need it when you implement a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    /// The operation was not on record. It is now, and the caller should run it.
    New,
    /// It was attempted before.
    Before(Past),
}
