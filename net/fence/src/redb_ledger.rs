//! A ledger stored in one redb file. Each call that changes the ledger is one transaction, and is synced before the
//! call returns.

use std::path::Path;
use std::time::Duration;

use palisade_types::{ClusterIdentity, Epoch, Fence, Key, Name};
use redb::{Durability, ReadableTable, TableDefinition, WriteTransaction};

use crate::clock::unix_seconds;
use crate::error::Failed;
use crate::ledger::Ledger;
use crate::operation::{Begun, OperationId, Past};
use crate::rule::FenceState;
use crate::store::Store;

/// The cluster ID, once a takeover has named one.
const CLUSTER: TableDefinition<'_, (), u64> = TableDefinition::new("cluster");
/// Key to floor.
const FLOORS: TableDefinition<'_, &str, u64> = TableDefinition::new("floors");
/// Resource and operation id to whether it is done, the epoch, and when it was begun, in seconds since 1970.
const OPERATIONS: TableDefinition<'_, (&str, &str), (bool, u64, u64)> = TableDefinition::new("operations");
/// Key to the epoch under which a write is on its way to a resource behind a gateway.
const IN_FLIGHT: TableDefinition<'_, &str, u64> = TableDefinition::new("in_flight");

/// An error from reading or writing the ledger's file. Report it as a failure of the resource, not as a problem with
/// the caller's fence.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct LedgerError(Box<redb::Error>);

impl<E: Into<redb::Error>> From<E> for LedgerError {
    fn from(e: E) -> LedgerError {
        LedgerError(Box::new(e.into()))
    }
}

/// The built-in [`Ledger`] for a [`crate::FenceGate`], stored in one file.
///
/// Only one process can open the file at a time. After an I/O error, such as a full disk, the ledger recovers
/// automatically once the disk works again.
pub struct RedbLedger(Store);

impl std::fmt::Debug for RedbLedger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RedbLedger")
    }
}

impl RedbLedger {
    /// Opens the ledger at `path`, and creates the file if it does not exist.
    ///
    /// # Errors
    /// Fails if the file cannot be created or read, is not a ledger, or is already open.
    pub fn open(path: &Path) -> Result<RedbLedger, LedgerError> {
        let store = Store::open(path)?;
        let made = store.begin_write()?;
        made.open_table(CLUSTER)?;
        made.open_table(FLOORS)?;
        made.open_table(OPERATIONS)?;
        made.open_table(IN_FLIGHT)?;
        made.commit()?;
        // The file itself must be found again after a power cut.
        crate::place::sync_name(path).map_err(|e| LedgerError(Box::new(redb::Error::Io(e))))?;
        Ok(RedbLedger(store))
    }

    /// Commits a write that changes nothing. Use it as a health check of the ledger's disk.
    ///
    /// # Errors
    /// Fails if the file cannot be read or written.
    pub fn check(&self) -> Result<(), LedgerError> {
        let write = self.0.begin_write()?;
        {
            let mut table = write.open_table(IN_FLIGHT)?;
            // No key is called so.
            table.insert("", 0)?;
            table.remove("")?;
        }
        Ok(write.commit()?)
    }

    /// Removes a resource's operations that started more than `older_than` ago by the wall clock, and returns how many
    /// were removed.
    ///
    /// Call it periodically to limit the ledger's size. A removed operation runs again if it is retried.
    ///
    /// # Errors
    /// Fails if the file cannot be read or written.
    pub fn forget_operations(&self, resource: &Name, older_than: Duration) -> Result<usize, LedgerError> {
        let limit = unix_seconds().saturating_sub(older_than.as_secs());
        let write = self.0.begin_write()?;
        let forgotten = {
            let mut operations = write.open_table(OPERATIONS)?;
            let mut old = Vec::new();
            for row in operations.range((resource.as_str(), "")..)? {
                let (at, record) = row?;
                let (of, id) = at.value();
                if of != resource.as_str() {
                    break;
                }
                if record.value().2 < limit {
                    old.push(id.to_owned());
                }
            }
            for id in &old {
                operations.remove((resource.as_str(), id.as_str()))?;
            }
            old.len()
        };
        write.commit()?;
        Ok(forgotten)
    }

    /// Returns the cluster that the ledger belongs to, or `None` until a takeover has named one.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn cluster(&self) -> Result<Option<ClusterIdentity>, LedgerError> {
        cluster(&self.0.begin_write()?)
    }

    /// Checks the fence, and marks a write for its key as in flight in the same durable step.
    ///
    /// A gate calls this method before it forwards a write to a resource that cannot check fences. See
    /// [`RedbLedger::in_flight`].
    ///
    /// # Errors
    /// Fails for the reasons of [`FenceState::check`], and if the file cannot be read or written.
    pub fn depart(&self, fence: &Fence) -> Result<(), Failed<LedgerError>> {
        let write = self.0.begin_write().map_err(failed)?;
        state(&write, fence.key()).map_err(Failed::Ledger)?.check(fence)?;
        {
            let mut marks = write.open_table(IN_FLIGHT).map_err(failed)?;
            let earlier = marks.get(fence.key().as_str()).map_err(failed)?.map(|mark| mark.value());
            // The write of an older holder that shares the lock may still be in flight too.
            let shared = earlier.filter(|epoch| (fence.barrier().0..fence.epoch().0).contains(epoch));
            marks.insert(fence.key().as_str(), shared.unwrap_or(fence.epoch().0)).map_err(failed)?;
        }
        write.commit().map_err(failed)
    }

    /// Clears the in-flight mark set by [`RedbLedger::depart`]. Call it once the outcome of the write is known. The
    /// change is not synced, because a mark that reappears after a crash is safe. [`RedbLedger::check`] syncs it.
    ///
    /// # Errors
    /// Fails if the file cannot be read or written.
    pub fn arrive(&self, key: &Key) -> Result<(), LedgerError> {
        let mut write = self.0.begin_write()?;
        write.set_durability(Durability::None)?;
        write.open_table(IN_FLIGHT)?.remove(key.as_str())?;
        Ok(write.commit()?)
    }

    /// Lists the keys and epochs of the writes that are marked as in flight. Call it after a restart, because those
    /// writes may still take effect.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn in_flight(&self) -> Result<Vec<(Key, Epoch)>, LedgerError> {
        let read = self.0.begin_write()?;
        let table = read.open_table(IN_FLIGHT)?;
        let mut keys = Vec::new();
        for row in table.iter()? {
            let (key, epoch) = row?;
            let key = Key::new(key.value())
                .map_err(|_| redb::Error::Corrupted("the ledger contains an invalid key".into()))?;
            keys.push((key, Epoch(epoch.value())));
        }
        Ok(keys)
    }
}

/// The error returned by [`RedbLedger::lower_floor`]. The floor is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum NotLowered {
    /// The floor is already at or below the requested value.
    #[error("cannot lower the floor of {key} to {to}: the floor is {floor}, so there is nothing to lower")]
    NotAbove {
        /// The key of the floor.
        key: Key,
        /// The current floor.
        floor: u64,
        /// The requested floor.
        to: u64,
    },
    /// The file could not be read or written.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
}

impl RedbLedger {
    /// Lowers a key's floor, and returns the old floor. Use it as a manual repair when a forged epoch has locked out
    /// all legitimate holders.
    ///
    /// Stop all writers first. Every epoch from `to` upward is admitted again, so `to` must be at least the last epoch
    /// that the cluster granted (see `palisade describe KEY`).
    ///
    /// # Errors
    /// Returns [`NotLowered`] if the floor is not above `to`, or if the file cannot be read or written. Nothing has
    /// changed in either case.
    pub fn lower_floor(&self, key: &Key, to: Epoch) -> Result<u64, NotLowered> {
        let write = self.0.begin_write().map_err(LedgerError::from)?;
        let before = {
            let mut floors = write.open_table(FLOORS).map_err(LedgerError::from)?;
            let before = floors.get(key.as_str()).map_err(LedgerError::from)?.map_or(0, |f| f.value());
            if before <= to.0 {
                return Err(NotLowered::NotAbove { key: key.clone(), floor: before, to: to.0 });
            }
            floors.insert(key.as_str(), to.0).map_err(LedgerError::from)?;
            before
        };
        write.commit().map_err(LedgerError::from)?;
        Ok(before)
    }
}

fn cluster(write: &WriteTransaction) -> Result<Option<ClusterIdentity>, LedgerError> {
    Ok(write.open_table(CLUSTER)?.get(())?.map(|id| ClusterIdentity(id.value())))
}

fn state(write: &WriteTransaction, key: &Key) -> Result<FenceState, LedgerError> {
    let floor = write.open_table(FLOORS)?.get(key.as_str())?.map_or(0, |floor| floor.value());
    Ok(FenceState { cluster: cluster(write)?, floor })
}

/// What redb says in a call that can also refuse.
fn failed<E: Into<redb::Error>>(e: E) -> Failed<LedgerError> {
    Failed::Ledger(e.into().into())
}

impl Ledger for RedbLedger {
    type Error = LedgerError;

    fn state(&self, key: &Key) -> Result<FenceState, LedgerError> {
        state(&self.0.begin_write()?, key)
    }

    fn take_over(&self, fence: &Fence) -> Result<(), Failed<LedgerError>> {
        let write = self.0.begin_write().map_err(failed)?;
        let before = state(&write, fence.key()).map_err(Failed::Ledger)?;
        let after = before.take_over(fence)?;
        // An unchanged state is durable already; the transaction is dropped.
        if after == before {
            return Ok(());
        }
        write
            .open_table(FLOORS)
            .map_err(failed)?
            .insert(fence.key().as_str(), after.floor)
            .map_err(failed)?;
        if let (None, Some(first)) = (before.cluster, after.cluster) {
            write.open_table(CLUSTER).map_err(failed)?.insert((), first.0).map_err(failed)?;
        }
        write.commit().map_err(failed)
    }

    fn adopt(&self, new: ClusterIdentity) -> Result<(), LedgerError> {
        let write = self.0.begin_write()?;
        if cluster(&write)? == Some(new) {
            return Ok(());
        }
        write.open_table(CLUSTER)?.insert((), new.0)?;
        write.open_table(FLOORS)?.retain(|_, _| false)?;
        {
            // A write of the old cluster that may still take effect is older than every grant of the new cluster.
            let mut marks = write.open_table(IN_FLIGHT)?;
            let keys = marks.iter()?.map(|row| row.map(|(key, _)| key.value().to_owned()));
            for key in keys.collect::<Result<Vec<_>, _>>()? {
                marks.insert(key.as_str(), 0)?;
            }
        }
        Ok(write.commit()?)
    }

    fn begin(&self, resource: &Name, operation: &OperationId, epoch: Epoch) -> Result<Begun, LedgerError> {
        let write = self.0.begin_write()?;
        {
            let mut operations = write.open_table(OPERATIONS)?;
            let at = (resource.as_str(), operation.as_str());
            let known = operations.get(at)?.map(|record| record.value());
            match known {
                Some((true, epoch, _)) => return Ok(Begun::Before(Past::Done { epoch: Epoch(epoch) })),
                Some((false, epoch, _)) => return Ok(Begun::Before(Past::Unknown { epoch: Epoch(epoch) })),
                None => operations.insert(at, (false, epoch.0, unix_seconds()))?,
            };
        }
        write.commit()?;
        Ok(Begun::New)
    }

    fn done(&self, resource: &Name, operation: &OperationId, epoch: Epoch) -> Result<(), LedgerError> {
        let write = self.0.begin_write()?;
        {
            let mut operations = write.open_table(OPERATIONS)?;
            let at = (resource.as_str(), operation.as_str());
            let known = operations.get(at)?.map(|record| record.value());
            match known {
                Some((true, ..)) => return Ok(()),
                Some((false, _, begun)) => operations.insert(at, (true, epoch.0, begun))?,
                None => operations.insert(at, (true, epoch.0, unix_seconds()))?,
            };
        }
        Ok(write.commit()?)
    }

    fn not_done(&self, resource: &Name, operation: &OperationId) -> Result<Option<Epoch>, LedgerError> {
        let write = self.0.begin_write()?;
        {
            let mut operations = write.open_table(OPERATIONS)?;
            let at = (resource.as_str(), operation.as_str());
            let known = operations.get(at)?.map(|record| record.value());
            if let Some((true, epoch, _)) = known {
                return Ok(Some(Epoch(epoch)));
            }
            operations.remove(at)?;
        }
        write.commit()?;
        Ok(None)
    }
}
