//! Makes the state from a snapshot on this node's own disk.

use alloc::boxed::Box;
use alloc::format;

use palisade_machine::{Machine, Restore, SnapshotFault};
use palisade_types::{LogIndex, SnapshotId, explain};
use palisade_wal::RecoverError;
#[cfg(any(test, feature = "sim"))]
use palisade_wal::{Identity, Source, read_snapshot};

use crate::config::ShardConfig;

/// Why no state could be made of a snapshot on the own disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// Its file cannot be read.
    #[error(transparent)]
    Disk(#[from] RecoverError),
    /// What is in it makes no state, or this build does not know its format.
    State {
        /// Of the state after this index.
        last: LogIndex,
        /// What is wrong with it.
        fault: SnapshotFault,
    },
    /// It holds the state of another index.
    Other {
        /// The index it is named after.
        last: LogIndex,
        /// That of its state.
        found: LogIndex,
    },
}

explain!(StateError {
    Self::Disk(error) => error,
    Self::State { last, fault } => fault.context(format!("cannot use the snapshot at index {last}")),
    Self::Other { last, found } => format!("the snapshot for index {last} contains the state at index {found}"),
});

/// The state that a snapshot holds which recovery has named: what [`crate::Shard::new`] starts from.
///
/// # Errors
/// [`StateError`]; the node must not start.
#[cfg(any(test, feature = "sim"))]
pub fn read_state(
    source: &dyn Source,
    identity: &Identity,
    config: &ShardConfig,
    id: SnapshotId,
) -> Result<Machine, StateError> {
    let mut loader = StateLoader::new(config);
    read_snapshot(source, identity, config.shard, id, |chunk| loader.add(chunk))?;
    loader.finish(id)
}

/// Builds the state from the chunks that [`palisade_wal::prepare_shard_into`] shows.
pub struct StateLoader {
    begin: Box<dyn Fn() -> Restore>,
    restore: Result<Restore, SnapshotFault>,
}

impl StateLoader {
    /// Has no chunk yet.
    pub fn new(config: &ShardConfig) -> StateLoader {
        let ShardConfig { limits, shard, hash_seed, mutants, .. } = *config;
        let begin = move || Restore::new(limits, shard, hash_seed, mutants);
        StateLoader { restore: Ok(begin()), begin: Box::new(begin) }
    }

    /// Takes the next chunk. Number 0 discards all earlier chunks.
    pub fn push(&mut self, number: u32, chunk: &[u8]) {
        if number == 0 {
            self.restore = Ok((self.begin)());
        }
        self.add(chunk);
    }

    fn add(&mut self, chunk: &[u8]) {
        if let Ok(restore) = &mut self.restore
            && let Err(fault) = restore.push(chunk)
        {
            self.restore = Err(fault);
        }
    }

    /// The state of the snapshot that recovery has named.
    ///
    /// # Errors
    /// [`StateError`]; the node must not start.
    pub fn finish(self, id: SnapshotId) -> Result<Machine, StateError> {
        let last = id.last;
        let machine =
            self.restore.and_then(Restore::finish).map_err(|fault| StateError::State { last, fault })?;
        match machine.index() == last {
            true => Ok(machine),
            false => Err(StateError::Other { last, found: machine.index() }),
        }
    }
}
