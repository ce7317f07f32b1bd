//! The blocking version of a registration.

use std::ops::Deref;
use std::time::Duration;

use super::{Client, SessionBuilder, Thread};
use crate::{CallError, LostReason};

impl Client {
    /// Publishes an ephemeral key, and puts the key again whenever it disappears.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::register`].
    pub fn register(&self, key: &str, value: impl AsRef<[u8]>) -> Result<Registration, CallError> {
        self.session().register(key, value)
    }
}

impl SessionBuilder {
    /// Registers a key in sessions that have this builder's settings.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::register`].
    pub fn register(self, key: &str, value: impl AsRef<[u8]>) -> Result<Registration, CallError> {
        Ok(Registration {
            inner: self.thread.block_on(self.inner.register(key, value))?,
            thread: self.thread,
        })
    }
}

/// An ephemeral key that the client keeps in the cluster. Dereferences to [`crate::Registration`].
#[must_use = "a registration removes its key when it is dropped"]
#[derive(Debug)]
pub struct Registration {
    inner: crate::Registration,
    thread: Thread,
}

impl Deref for Registration {
    type Target = crate::Registration;

    fn deref(&self) -> &crate::Registration {
        &self.inner
    }
}

impl Registration {
    calls! { Registration:
        fn set(&Self, value: impl AsRef<[u8]>) -> Result<(), CallError>;
        fn release(Self) -> Result<(), CallError>;
    }

    /// Waits up to `time` for the registration to be [lost](crate::Registration::lost), and returns the reason.
    pub fn lost_within(&self, time: Duration) -> Option<LostReason> {
        if self.thread.is_missing() {
            return Some(LostReason::Stopped);
        }
        self.thread.block_on(self.thread.timeout(time, self.inner.lost()))
    }
}
