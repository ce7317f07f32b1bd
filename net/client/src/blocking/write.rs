//! Blocking versions of guarded writes.

use super::{Guard, Leadership, Session, Thread};
use crate::{Fence, Revision, WriteError};

/// An atomic write that changes up to 8 keys. See [`crate::WriteRequest`].
#[derive(Clone, Debug)]
#[must_use = "nothing is written until `commit` is called"]
pub struct WriteRequest {
    inner: crate::WriteRequest,
    thread: Thread,
}

impl WriteRequest {
    calls! { WriteRequest: fn commit(Self) -> Result<Revision, WriteError>; }

    setters! { WriteRequest:
        fn set(key: impl Into<String>, value: impl AsRef<[u8]>);
        fn ephemeral(key: impl Into<String>, value: impl AsRef<[u8]>);
        fn delete(key: impl Into<String>);
        fn if_revision(key: impl Into<String>, modified: Revision);
        fn if_held(fence: &Fence);
    }

    /// Updates a lasting key by compare-and-set, and retries on conflict. See [`crate::WriteRequest::update`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::WriteRequest::update`].
    pub fn update<V: AsRef<[u8]>>(
        self,
        key: &str,
        change: impl FnMut(Option<&[u8]>) -> V,
    ) -> Result<V, WriteError> {
        self.thread.block_on(self.inner.update(key, change))
    }
}

impl Session {
    builders! { Session: fn write(&Self) -> WriteRequest; }
}

impl Guard {
    builders! { Guard: fn write(&Self) -> WriteRequest; }
}

impl Leadership {
    builders! { Guard: fn write(&Self) -> WriteRequest; }
}
