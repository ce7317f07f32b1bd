//! Notes, and the common path of all writes that only a holder may make.

use std::sync::PoisonError;

use palisade_types::{Note, Refusal};

use crate::errors::error::{CallError, LostReason, value};
use crate::locks::guard::{Guard, unless_signalled};
use crate::state::command::{HolderWrite, Work};

impl Guard {
    /// Returns the key's note, as received with the grant or as last written through this guard. Use it to continue
    /// where the previous holder stopped. This method does not contact the cluster.
    ///
    /// ```no_run
    /// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn import(_: &palisade_client::Fence, _: u32) {}
    /// let guard = session.fenced("import/orders", "orders-db").acquire().await?;
    /// let next: u32 = match guard.note() {
    ///     Some(note) => std::str::from_utf8(&note.value)?.parse()?,
    ///     None => 0,
    /// };
    /// for part in next..100 {
    ///     import(guard.fence(), part).await;
    ///     guard.set_note((part + 1).to_string()).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn note(&self) -> Option<Note> {
        self.note.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Writes the key's note, to save progress for the next holder. A note can be at most 16 KiB. An empty value
    /// removes the note.
    ///
    /// The note outlives this session. The cluster writes the note only if this guard still holds the key exclusively.
    ///
    /// Await each call before you start the next. If the future is dropped, or the call fails with an error other than
    /// [`CallError::Refused`], the note may still have been written. [`Guard::note`] does not reflect such a write.
    ///
    /// # Errors
    /// - [`CallError::SessionLost`] if the lock is lost.
    /// - [`CallError::Refused`] with `BadRequest` if the lock is shared or the note is too long, or with
    ///   `QuotaExceeded` if a limit is reached.
    /// - [`CallError::Unavailable`] during an outage.
    pub async fn set_note(&self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        let value = value(note.as_ref())?;
        self.write_as_holder(HolderWrite::Note { value: value.clone(), release: false }).await?;
        let note = (!value.is_empty()).then(|| Note { value, epoch: self.fence().epoch() });
        *self.note.lock().unwrap_or_else(PoisonError::into_inner) = note;
        Ok(())
    }

    /// Writes the key's note and releases the lock in one step, which saves a round trip.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Guard::set_note`] and [`Guard::release`]. After an error, the lock is still
    /// released, as if the guard were dropped.
    pub async fn release_with_note(self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        let value = value(note.as_ref())?;
        let signal = self.signal();
        unless_signalled(signal, self.write_as_holder(HolderWrite::Note { value, release: true }).await)
    }

    /// Writes as the holder of the key, and waits for the answer.
    pub(crate) async fn write_as_holder(&self, what: HolderWrite) -> Result<(), CallError> {
        let work = |reply| Work::WriteAsHolder { claim: self.report(), what, reply };
        match self.handle().shared.ask(work).await {
            Err(CallError::SessionLost(reason)) => Err(CallError::SessionLost(self.why(reason))),
            result => result.map_err(as_loss),
        }
    }
}

/// A holder's write finds its ticket finished if the lock is lost.
pub(crate) fn as_loss(error: CallError) -> CallError {
    match error {
        CallError::Refused(Refusal::TicketFinished { outcome, .. }) => {
            CallError::SessionLost(LostReason::Finished(outcome))
        }
        other => other,
    }
}
