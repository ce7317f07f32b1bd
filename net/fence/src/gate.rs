//! An in-process gate that checks the fence of each write, for a resource that only one process writes to.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};

use palisade_types::{Epoch, Fence, Key, Name};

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
/// The floor is raised durably *before* the write starts, and no other write for the same key runs in between. A crash
/// during a write can therefore leave a floor that rejects more than necessary, but never less.
///
/// ```
/// use palisade_fence::{Failed, FenceGate, Key, RedbLedger};
///
/// # let dir = tempfile::tempdir()?;
/// let gate = FenceGate::of(Key::new("orders")?, RedbLedger::open(&dir.path().join("ledger"))?);
/// let mut rows = Vec::new();
/// gate.protect(&"orders@8/8".parse()?, || rows.push("new holder"))?;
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

    /// Runs `write` unless the fence is superseded. Wrap every write to the resource in this method.
    ///
    /// The call blocks while another write for the same key runs. Work that `write` leaves running in the background is
    /// not protected.
    ///
    /// # Errors
    /// Returns [`Failed::Refused`] or [`Failed::WrongKey`], which are final, or [`Failed::Ledger`] if the storage
    /// fails. In all cases, `write` has not run.
    pub fn protect<T>(&self, fence: &F, write: impl FnOnce() -> T) -> Result<T, Failed<L::Error>> {
        let fence = fence.as_fence();
        self.check_key(fence)?;
        let turn = self.turns.of(fence.key());
        let _mine = turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.ledger.admit(fence)?;
        Ok(write())
    }

    /// Runs `write` unless the fence is superseded or `operation` is already recorded under any epoch. Use it for
    /// writes that are unsafe to repeat.
    ///
    /// If `write` panics or the process dies, the outcome is recorded as unknown.
    ///
    /// ```
    /// # use palisade_fence::{Epoch, FenceGate, Key, Name, Once, OperationId, Past, RedbLedger, Undone};
    /// # let dir = tempfile::tempdir()?;
    /// # let gate = FenceGate::of(Key::new("orders")?, RedbLedger::open(&dir.path().join("ledger"))?);
    /// let (shop, id) = (Name::new("shop")?, OperationId::new("charge order 41")?);
    /// let charge = || Ok::<_, Undone<String>>("receipt");
    /// assert_eq!(gate.once(&"orders@7/7".parse()?, &shop, &id, charge)?, Once::Done("receipt"));
    /// // The next holder retries the job, and the customer is not charged again.
    /// let retry = gate.once(&"orders@8/8".parse()?, &shop, &id, charge)?;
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
        let fence = fence.as_fence();
        self.check_key(fence)?;
        let turn = self.turns.of(fence.key());
        let _mine = turn.lock().unwrap_or_else(PoisonError::into_inner);
        if let Begun::Before(past) = self.ledger.begin(fence, resource, operation)? {
            return Ok(Once::Before(past));
        }
        match write() {
            Ok(value) => {
                self.ledger.done(resource, operation, fence.epoch()).map_err(Failed::Ledger)?;
                Ok(Once::Done(value))
            }
            Err(undone) => {
                if matches!(undone, Undone::NotDone(_)) {
                    self.ledger.not_done(resource, operation).map_err(Failed::Ledger)?;
                }
                Ok(Once::Failed(undone))
            }
        }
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

    fn check_key(&self, fence: &Fence) -> Result<(), Failed<L::Error>> {
        match &self.only {
            Some(wanted) if wanted != fence.key() => {
                Err(Failed::WrongKey { wanted: wanted.clone(), shown: fence.key().clone() })
            }
            _ => Ok(()),
        }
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
