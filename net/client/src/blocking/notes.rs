//! Blocking versions of the calls that write notes.

use super::{Guard, Leadership};
use crate::CallError;

impl Guard {
    calls! { Guard: fn set_note(&Self, note: impl AsRef<[u8]>) -> Result<(), CallError>; }

    /// Writes the key's note and releases the lock in one step.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::release_with_note`].
    pub fn release_with_note(self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        drop(self.watchers);
        self.thread.block_on(self.inner.release_with_note(note))
    }
}

impl Leadership {
    calls! { Guard: fn set_note(&Self, note: impl AsRef<[u8]>) -> Result<(), CallError>; }
    calls! { Leadership: fn resign_with_note(Self, note: impl AsRef<[u8]>) -> Result<(), CallError>; }
}
