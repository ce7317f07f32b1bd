//! The gate of a resource that only one process writes to: the rule, kept durably, around each write.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};

use palisade_types::{Epoch, Fence, Key, Name};

use crate::error::Failed;
use crate::ledger::Ledger;
use crate::operation::{Begun, OperationId, Past};
use crate::shown::Shown;

/// The error that your closure returns to [`FenceGate::once`]. It decides whether a retry may run.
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
    /// It was done now.
    Done(T),
    /// It was attempted before, and not again.
    Before(Past),
    /// It was attempted now and failed.
    Failed(Undone<E>),
}

/// Checks the fence of each write and runs one write at a time per key. Use it when all writes to a resource
/// pass through one process.
///
/// Writers in other processes need a check at the resource itself, or `palisade gate`.
///
/// The floor is raised durably *before* the write begins, and no other write of its key runs between: a crash in the middle
/// leaves a floor that refuses more than it would have to, never less.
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
    /// A gate for a resource that is protected by one key: fences of any other are refused.
    pub fn of(key: Key, ledger: L) -> FenceGate<L> {
        FenceGate { ledger, only: Some(key), turns: Turns::default(), shown: PhantomData }
    }

    /// A gate for many resources, each protected by a key of its own. The caller makes sure that a fence's key is the one
    /// that protects what is written.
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
    /// // A writer shows both as one text: the signature, a space, the fence.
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
    /// The gate's ledger, for reading floors or removing old operations.
    pub fn ledger(&self) -> &L {
        &self.ledger
    }

    /// Runs `write` unless the fence is superseded. Wrap every write to the resource in it.
    ///
    /// It blocks while another write of this key runs. Work that `write` leaves running in the background is
    /// not protected.
    ///
    /// # Errors
    /// [`Failed::Refused`] and [`Failed::WrongKey`] are final. The write has not begun.
    pub fn protect<T>(&self, fence: &F, write: impl FnOnce() -> T) -> Result<T, Failed<L::Error>> {
        let fence = fence.as_fence();
        self.check_key(fence)?;
        let turn = self.turns.of(fence.key());
        let _mine = turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.ledger.admit(fence)?;
        Ok(write())
    }

    /// Like [`FenceGate::protect`], but skips an operation that is already recorded, under any epoch. Use it
    /// for writes that are unsafe to repeat. If `write` panics or the process dies, the outcome is recorded
    /// as unknown.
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
    /// As for [`FenceGate::protect`]; and [`Failed::Ledger`] when the operation was done and that could not be recorded, so that
    /// its outcome counts as unknown.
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

    /// Records the outcome of a [`Past::Unknown`] operation. Call it after you have checked the resource
    /// itself.
    ///
    /// The fence is checked as for a write. An operation recorded as done stays done under its original
    /// epoch. Returns that epoch, or `None` if a retry may now run.
    ///
    /// # Errors
    /// As for [`FenceGate::protect`].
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
