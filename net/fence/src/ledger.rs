//! The durable state of a gate.

use palisade_types::{ClusterIdentity, Epoch, Fence, Key, Name};

use crate::error::Failed;
use crate::operation::{Begun, OperationId};
use crate::rule::FenceState;

/// A gate's durable storage, which holds one cluster ID, a floor per key and the operations of each resource. Implement
/// this trait to use your own store instead of `RedbLedger`.
///
/// Changes must be on stable storage when a call returns, because a lost floor lets a replaced holder write again.
///
/// Calls may come from several threads, and each call must be atomic.
pub trait Ledger {
    /// The error returned when the storage fails.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Returns the ledger's cluster and the key's floor.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    fn state(&self, key: &Key) -> Result<FenceState, Self::Error>;

    /// Applies [`FenceState::take_over`] to the state of the fence's key, and returns once the new state is durable.
    ///
    /// # Errors
    /// Fails for the reasons of [`FenceState::take_over`], and with [`Failed::Ledger`] if the storage fails.
    fn take_over(&self, fence: &Fence) -> Result<(), Failed<Self::Error>>;

    /// Gives the ledger to `cluster`: deletes all floors, and keeps the operations. Changes nothing if the ledger
    /// already belongs to `cluster`.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    fn adopt(&self, cluster: ClusterIdentity) -> Result<(), Self::Error>;

    /// Records the operation as started under `epoch`. An existing record of the operation is not changed. The gate
    /// calls this method before it runs an operation.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    fn begin(&self, resource: &Name, operation: &OperationId, epoch: Epoch) -> Result<Begun, Self::Error>;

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

    /// Returns the floor of a key, or 0 before the key's first takeover.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    fn floor(&self, key: &Key) -> Result<u64, Self::Error> {
        Ok(self.state(key)?.floor)
    }
}
