//! The error of a takeover at a resource.

use std::error::Error;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use palisade_types::{Diagnostic, Explain, explain};

/// The kind of a failed takeover. Returned by [`TakeOverError::cause`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TakeOverCause {
    /// A newer holder has taken over. A later grant may succeed.
    Superseded,
    /// The resource did not answer, or is out of service. A retry may succeed.
    Unavailable,
    /// The resource belongs to another cluster. The message has the command that adopts this cluster.
    OtherCluster,
    /// The resource did not accept the fence's signature, or the caller lacks a permission there.
    NotAllowed,
    /// Any other failure, such as a resource that is not set up.
    Other,
}

/// The reason why a takeover at a resource failed. See [`crate::FenceAt`].
///
/// If a database or your function returned an error, that error is the [`source`](Error::source).
#[derive(Clone)]
pub struct TakeOverError(Arc<AssertUnwindSafe<Parts>>);

struct Parts {
    cause: TakeOverCause,
    text: Diagnostic,
    source: Option<Box<dyn Error + Send + Sync>>,
}

impl TakeOverError {
    pub(crate) fn new(
        cause: TakeOverCause,
        text: impl Explain,
        source: Option<Box<dyn Error + Send + Sync>>,
    ) -> TakeOverError {
        TakeOverError(Arc::new(AssertUnwindSafe(Parts { cause, text: text.explain(), source })))
    }

    /// Returns the kind of the failure.
    pub fn cause(&self) -> TakeOverCause {
        self.0.cause
    }

    /// Returns `true` if a takeover with a later grant would fail in the same way.
    pub fn is_final(&self) -> bool {
        !matches!(self.cause(), TakeOverCause::Superseded | TakeOverCause::Unavailable)
    }
}

explain!(TakeOverError {
    Self(parts) => parts.text.clone(),
});

impl fmt::Debug for TakeOverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TakeOverError").field(&self.0.cause).field(&self.0.text).finish()
    }
}

impl Error for TakeOverError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source.as_deref().map(|source| source as _)
    }
}

impl PartialEq for TakeOverError {
    fn eq(&self, other: &TakeOverError) -> bool {
        (self.0.cause, &self.0.text) == (other.0.cause, &other.0.text)
    }
}

impl Eq for TakeOverError {}
