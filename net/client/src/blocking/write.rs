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

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*);)*) => {$(
        #[doc = concat!("Adds to the write. See [`crate::WriteRequest::", stringify!($name), "`].")]
        pub fn $name(self, $($argument: $type),*) -> WriteRequest {
            WriteRequest { inner: self.inner.$name($($argument),*), ..self }
        }
    )*};
}

impl WriteRequest {
    forward! {
        fn set(key: impl Into<String>, value: impl AsRef<[u8]>);
        fn ephemeral(key: impl Into<String>, value: impl AsRef<[u8]>);
        fn delete(key: impl Into<String>);
        fn if_revision(key: impl Into<String>, modified: Revision);
        fn if_held(fence: &Fence);
    }

    /// Applies the changes, and returns their revision.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::WriteRequest::commit`].
    pub fn commit(self) -> Result<Revision, WriteError> {
        self.thread.block_on(self.inner.commit())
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
    /// Starts a write of lasting (persistent) keys. See [`crate::Session::write`].
    pub fn write(&self) -> WriteRequest {
        WriteRequest { inner: self.inner.write(), thread: self.thread.clone() }
    }
}

impl Guard {
    /// Starts a write that is applied only if this lock is still held. See [`crate::Guard::write`].
    pub fn write(&self) -> WriteRequest {
        WriteRequest { inner: self.inner.write(), thread: self.thread.clone() }
    }
}

impl Leadership {
    /// Starts a write that is applied only if this leadership is still held. See [`crate::Guard::write`].
    pub fn write(&self) -> WriteRequest {
        WriteRequest { inner: self.inner.write(), thread: self.thread.clone() }
    }
}
