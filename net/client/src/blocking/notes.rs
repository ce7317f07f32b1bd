//! Blocking versions of the calls that write notes.

use super::{Guard, Leadership};
use crate::CallError;

impl Guard {
    /// Writes the key's note, to save progress for the next holder. See [`crate::Guard::set_note`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::set_note`].
    pub fn set_note(&self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.thread.block_on(self.inner.set_note(note))
    }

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
    /// Writes the election's note, to save state for the next leader. See [`crate::Guard::set_note`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::set_note`].
    pub fn set_note(&self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.thread.block_on(self.inner.set_note(note))
    }

    /// Writes the election's note and resigns in one step.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Leadership::resign_with_note`].
    pub fn resign_with_note(self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.thread.block_on(self.inner.resign_with_note(note))
    }
}
