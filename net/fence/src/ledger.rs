//! What a gate must remember, durably.

use palisade_types::{Epoch, Fence, Key, Name};

use crate::error::Failed;
use crate::operation::{Begun, OperationId};

/// A gate's durable storage: a floor per key and the operations of each resource. Implement it to use your
/// own store instead of `RedbLedger`.
///
/// Changes must be on stable storage when a call returns, because a lost floor lets a replaced holder write
/// again.
///
/// Calls may come from several threads; each must be atomic against the others.
pub trait Ledger {
    /// Why the storage failed.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Applies the rule of [`palisade_types::Floor::admit`] to the key's floor, and returns once the floor it gave is durable.
    ///
    /// # Errors
    /// [`Failed::Refused`] when the epoch is below the floor; [`Failed::Ledger`] when the storage failed, and then nothing is
    /// admitted.
    fn admit(&self, fence: &Fence) -> Result<(), Failed<Self::Error>>;

    /// Does [`Ledger::admit`] and atomically records the operation as begun. An existing record of the
    /// operation stays unchanged. The gate calls this before it runs an operation.
    ///
    /// # Errors
    /// As for [`Ledger::admit`].
    fn begin(
        &self,
        fence: &Fence,
        resource: &Name,
        operation: &OperationId,
    ) -> Result<Begun, Failed<Self::Error>>;

    /// Records that the operation succeeded under `epoch`, unless it is already recorded as done.
    ///
    /// # Errors
    /// When the storage failed: the operation counts as begun, and its outcome as unknown.
    fn done(&self, resource: &Name, operation: &OperationId, epoch: Epoch) -> Result<(), Self::Error>;

    /// Removes the record of an operation that had no effect, so that a retry may run. If it is recorded as
    /// done, this keeps the record and returns its epoch.
    ///
    /// # Errors
    /// When the storage failed.
    fn not_done(&self, resource: &Name, operation: &OperationId) -> Result<Option<Epoch>, Self::Error>;

    /// The floor of a key, 0 if nobody has been admitted for it.
    ///
    /// # Errors
    /// When the storage failed.
    fn floor(&self, key: &Key) -> Result<u64, Self::Error>;
}
