//! Guarded writes that wait for their answers.

use super::{Guard, Leadership, Session, Thread};
use crate::{Fence, LogIndex, WriteError};

/// Changes of up to 8 keys, which are made together or not at all. See [`crate::WriteRequest`].
#[derive(Clone)]
#[must_use = "nothing is written before `commit`"]
pub struct WriteRequest {
    inner: crate::WriteRequest,
    thread: Thread,
}

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*);)*) => {$(
        #[doc = concat!("As [`crate::WriteRequest::", stringify!($name), "`].")]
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
        fn if_revision(key: impl Into<String>, modified: LogIndex);
        fn if_held(fence: &Fence);
    }

    /// Makes the changes, and returns their revision.
    ///
    /// # Errors
    /// As [`crate::WriteRequest::commit`].
    pub fn commit(self) -> Result<LogIndex, WriteError> {
        self.thread.block_on(self.inner.commit())
    }

    /// Changes a lasting key by compare-and-set, until that succeeds.
    ///
    /// # Errors
    /// As [`crate::WriteRequest::update`].
    pub fn update<V: AsRef<[u8]>>(
        self,
        key: &str,
        change: impl FnMut(Option<&[u8]>) -> V,
    ) -> Result<V, WriteError> {
        self.thread.block_on(self.inner.update(key, change))
    }
}

impl Session {
    /// Begins a write of lasting keys. See [`crate::Session::write`].
    pub fn write(&self) -> WriteRequest {
        WriteRequest { inner: self.inner.write(), thread: self.thread.clone() }
    }
}

impl Guard {
    /// Begins a write that is made only while this lock is held. See [`crate::Guard::write`].
    pub fn write(&self) -> WriteRequest {
        WriteRequest { inner: self.inner.write(), thread: self.thread.clone() }
    }
}

impl Leadership {
    /// Begins a write that is made only while this leadership lasts. See [`crate::Guard::write`].
    pub fn write(&self) -> WriteRequest {
        WriteRequest { inner: self.inner.write(), thread: self.thread.clone() }
    }
}
