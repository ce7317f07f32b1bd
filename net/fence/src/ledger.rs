//! The durable state of a gate.

use palisade_types::{Epoch, Fence, Key, Name};

use crate::error::Failed;
use crate::operation::{Begun, OperationId};

/// A gate's durable storage, which holds a floor per key and the operations of each resource. Implement this trait to
/// use your own store instead of `RedbLedger`.
///
/// Changes must be on stable storage when a call returns, because a lost floor lets a replaced holder write again.
///
/// Calls may come from several threads, and each call must be atomic.
pub trait Ledger {
    /// The error returned when the storage fails.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Checks the fence against the key's floor with [`palisade_types::Floor::admit`], and returns once the new floor
    /// is durable.
    ///
    /// # Errors
    /// Returns [`Failed::Refused`] if the epoch is below the floor, and [`Failed::Ledger`] if the storage fails. The
    /// fence is not admitted in either case.
    fn admit(&self, fence: &Fence) -> Result<(), Failed<Self::Error>>;

    /// Admits the fence as [`Ledger::admit`] does, and atomically records the operation as started. An existing record
    /// of the operation is not changed. The gate calls this method before it runs an operation.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Ledger::admit`].
    fn begin(
        &self,
        fence: &Fence,
        resource: &Name,
        operation: &OperationId,
    ) -> Result<Begun, Failed<Self::Error>>;

    /// Records that the operation succeeded under `epoch`, unless it is already recorded as done.
    ///
    /// # Errors
    /// Returns an error if the storage fails. The operation then counts as started, with an unknown outcome.
    fn done(&self, resource: &Name, operation: &OperationId, epoch: Epoch) -> Result<(), Self::Error>;

    /// Removes the record of an operation that had no effect, so that a retry may run. If the operation is recorded as
    /// done, this method keeps the record and returns its epoch.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    fn not_done(&self, resource: &Name, operation: &OperationId) -> Result<Option<Epoch>, Self::Error>;

    /// Returns the floor of a key, or 0 if no fence has been admitted for the key.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    fn floor(&self, key: &Key) -> Result<u64, Self::Error>;
}
