//! An in-process gate that checks the fence of each write, for a resource that only one process writes to.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};

use palisade_types::{ClusterIdentity, Epoch, Fence, Key, Name};

use crate::error::Failed;
use crate::ledger::Ledger;
use crate::operation::{Begun, OperationId, Past};
use crate::shown::Shown;

/// The error that your closure returns to [`FenceGate::once`]. The variant determines whether a retry may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undone<E> {
    /// The operation certainly had no effect, so a retry may run it.
    NotDone(E),
    /// The outcome is unknown, for example after a timeout. Retries get [`Past::Unknown`] until you call
    /// [`FenceGate::settle`].
    Unknown(E),
}

/// The result of [`FenceGate::once`]. Match on it to learn whether the operation ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Once<T, E> {
    /// The operation ran in this call, and returned this value.
    Done(T),
    /// The operation was attempted earlier, so it did not run in this call.
    Before(Past),
    /// The operation ran in this call, and failed.
    Failed(Undone<E>),
}

/// A gate that checks the fence of each write, and runs one write at a time per key. Use it when all writes to a
/// resource pass through one process.
///
/// If other processes also write, check fences at the resource itself, or use `palisade gate`.
///
/// Each holder [takes over](FenceGate::take_over) before it reads, and then wraps its writes in [`FenceGate::protect`].
///
/// ```
/// use palisade_fence::{Failed, Fence, FenceGate, Key, RedbLedger};
///
/// # let dir = tempfile::tempdir()?;
/// let gate = FenceGate::of(Key::new("orders")?, RedbLedger::open(&dir.path().join("ledger"))?);
/// let mut rows = Vec::new();
/// let fence = "orders@8/8".parse::<Fence>()?.in_cluster("77b1c0de00c0ffee".parse()?);
/// gate.take_over(&fence)?;
/// gate.protect(&fence, || rows.push("new holder"))?;
/// let late = gate.protect(&"orders@7/7".parse()?, || rows.push("old holder"));
/// assert!(matches!(late, Err(Failed::Refused(_))));
/// assert_eq!(rows, ["new holder"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct FenceGate<L, F = Fence> {
    ledger: L,
    only: Option<Key>,
    turns: Turns,
    shown: PhantomData<fn(&F)>,
}

impl<L: Ledger> FenceGate<L> {
    /// Creates a gate for a resource that is protected by one key. The gate rejects fences of any other key.
    pub fn of(key: Key, ledger: L) -> FenceGate<L> {
        FenceGate { ledger, only: Some(key), turns: Turns::default(), shown: PhantomData }
    }

    /// Creates a gate for many resources, each protected by its own key. The caller must check that a fence's key is
    /// the key that protects the resource being written.
    pub fn of_many(ledger: L) -> FenceGate<L> {
        FenceGate { ledger, only: None, turns: Turns::default(), shown: PhantomData }
    }

    /// Makes the gate accept only verified fences. Use it when a writer could forge an epoch and so raise the
    /// floor. A program that forgets to verify does not compile.
    ///
    /// ```no_run
    /// # use palisade_fence::{FenceGate, Key, PublicKey, RedbLedger, Verifier};
    /// # fn example(key: Key, ledger: RedbLedger, pem: &str, shown: &str) -> Result<(), Box<dyn std::error::Error>> {
    /// let gate = FenceGate::of(key, ledger).require_signed();
    /// let verifier = Verifier::new("77b1c0de00c0ffee".parse()?, [PublicKey::from_pem(pem)?])?;
    /// // The writer sends one string: the signature, a space, and the fence.
    /// let fence = verifier.verify(shown.parse()?)?;
    /// gate.take_over(&fence)?;
    /// gate.protect(&fence, || { /* write */ })?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// ```compile_fail
    /// # use palisade_fence::{Fence, FenceGate, Key, RedbLedger};
    /// # fn example(key: Key, ledger: RedbLedger, fence: &Fence) -> Result<(), Box<dyn std::error::Error>> {
    /// let gate = FenceGate::of(key, ledger).require_signed();
    /// gate.protect(fence, || ())?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "signed")]
    pub fn require_signed(self) -> FenceGate<L, crate::VerifiedFence> {
        FenceGate { ledger: self.ledger, only: self.only, turns: self.turns, shown: PhantomData }
    }
}

impl<L: Ledger, F: Shown> FenceGate<L, F> {
    /// Returns the gate's ledger, for reading floors or removing old operations.
    pub fn ledger(&self) -> &L {
        &self.ledger
    }

    /// Takes over, which shuts out all older holders. Every holder must call this method before it reads or writes.
    ///
    /// The call blocks while a write for the same key runs.
    ///
    /// # Errors
    /// Fails if the fence is superseded, belongs to another key or cluster, or does not know its cluster. Returns
    /// [`Failed::Ledger`] if the storage fails.
    pub fn take_over(&self, fence: &F) -> Result<(), Failed<L::Error>> {
        self.in_turn(fence.as_fence(), || self.ledger.take_over(fence.as_fence()))
    }

    /// Gives the gate to another cluster, as [`Ledger::adopt`] does. Call it once after a cluster has been replaced.
    ///
    /// # Errors
    /// Returns an error if the storage fails.
    pub fn adopt(&self, cluster: ClusterIdentity) -> Result<(), L::Error> {
        self.ledger.adopt(cluster)
    }

    /// Runs `write` if the holder has taken over and is not superseded. Wrap every write in this method.
    ///
    /// The call blocks while another write for the same key runs. Work that `write` leaves running in the background is
    /// not protected.
    ///
    /// # Errors
    /// Returns [`Failed::Ledger`] if the storage fails. All other errors are final. In all cases, `write` has not run.
    pub fn protect<T>(&self, fence: &F, write: impl FnOnce() -> T) -> Result<T, Failed<L::Error>> {
        let fence = fence.as_fence();
        self.in_turn(fence, || {
            self.ledger.state(fence.key()).map_err(Failed::Ledger)?.check(fence)?;
            Ok(write())
        })
    }

    /// Does the same as [`FenceGate::protect`], unless `operation` is already recorded under any epoch. Use it for
    /// writes that are unsafe to repeat.
    ///
    /// If `write` panics or the process dies, the outcome is recorded as unknown.
    ///
    /// ```
    /// # use palisade_fence::{Epoch, Fence, FenceGate, Key, Name, Once, OperationId, Past, RedbLedger, Undone};
    /// # let dir = tempfile::tempdir()?;
    /// # let gate = FenceGate::of(Key::new("orders")?, RedbLedger::open(&dir.path().join("ledger"))?);
    /// let (shop, id) = (Name::new("shop")?, OperationId::new("charge order 41")?);
    /// let charge = || Ok::<_, Undone<String>>("receipt");
    /// # let cluster = "77b1c0de00c0ffee".parse()?;
    /// # let first = "orders@7/7".parse::<Fence>()?.in_cluster(cluster);
    /// # let next = "orders@8/8".parse::<Fence>()?.in_cluster(cluster);
    /// gate.take_over(&first)?;
    /// assert_eq!(gate.once(&first, &shop, &id, charge)?, Once::Done("receipt"));
    /// // The next holder retries the job, and the customer is not charged again.
    /// gate.take_over(&next)?;
    /// let retry = gate.once(&next, &shop, &id, charge)?;
    /// assert_eq!(retry, Once::Before(Past::Done { epoch: Epoch(7) }));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// Fails for the same reasons as [`FenceGate::protect`]. Also returns [`Failed::Ledger`] if `write` ran but its
    /// outcome could not be recorded. The outcome then counts as unknown.
    pub fn once<T, E>(
        &self,
        fence: &F,
        resource: &Name,
        operation: &OperationId,
        write: impl FnOnce() -> Result<T, Undone<E>>,
    ) -> Result<Once<T, E>, Failed<L::Error>> {
        let epoch = fence.as_fence().epoch();
        let once = || {
            if let Begun::Before(past) = self.ledger.begin(resource, operation, epoch)? {
                return Ok(Once::Before(past));
            }
            match write() {
                Ok(value) => self.ledger.done(resource, operation, epoch).map(|()| Once::Done(value)),
                Err(undone) => {
                    if matches!(undone, Undone::NotDone(_)) {
                        self.ledger.not_done(resource, operation)?;
                    }
                    Ok(Once::Failed(undone))
                }
            }
        };
        self.protect(fence, once)?.map_err(Failed::Ledger)
    }

    /// Records the outcome of a [`Past::Unknown`] operation. Call it after you have checked the resource itself.
    ///
    /// The fence is checked in the same way as for a write. An operation that is already recorded as done keeps its
    /// original epoch. Returns the epoch under which the operation is recorded as done, or `None` if a retry may now
    /// run.
    ///
    /// # Errors
    /// Fails for the same reasons as [`FenceGate::protect`].
    pub fn settle(
        &self,
        fence: &F,
        resource: &Name,
        operation: &OperationId,
        was_done: bool,
    ) -> Result<Option<Epoch>, Failed<L::Error>> {
        let epoch = fence.as_fence().epoch();
        let settle = || {
            if was_done {
                self.ledger.done(resource, operation, epoch)?;
            }
            // This keeps a record that says "done", and returns its epoch.
            self.ledger.not_done(resource, operation)
        };
        self.protect(fence, settle)?.map_err(Failed::Ledger)
    }

    /// Checks the fence's key, and runs `step` while nothing else runs for that key.
    fn in_turn<T>(
        &self,
        fence: &Fence,
        step: impl FnOnce() -> Result<T, Failed<L::Error>>,
    ) -> Result<T, Failed<L::Error>> {
        if let Some(wanted) = self.only.as_ref().filter(|wanted| *wanted != fence.key()) {
            return Err(Failed::WrongKey { wanted: wanted.clone(), shown: fence.key().clone() });
        }
        let turn = self.turns.of(fence.key());
        let _mine = turn.lock().unwrap_or_else(PoisonError::into_inner);
        step()
    }
}

/// One lock for each key in use.
#[derive(Debug, Default)]
struct Turns(Mutex<HashMap<Key, Arc<Mutex<()>>>>);

impl Turns {
    fn of(&self, key: &Key) -> Arc<Mutex<()>> {
        let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Whoever is in a turn or waits for it holds a second count.
        if turns.len() >= 1024 {
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        }
        turns.entry(key.clone()).or_default().clone()
    }
}
