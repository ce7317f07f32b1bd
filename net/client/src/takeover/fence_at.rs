//! The argument of `fence_at`.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io, iter};

use futures_util::future::BoxFuture;
use palisade_types::{ClusterIdentity, Diagnostic, Explain, Fence, Refused, Signature};

use super::gate::Gate;
use crate::errors::error::{CallError, bad};
use crate::errors::takeover_error::{TakeOverCause, TakeOverError};
use crate::sessions::shared::Shared;

type AnyError = Box<dyn Error + Send + Sync>;
type Function = dyn Fn(Fence, ClusterIdentity) -> BoxFuture<'static, Result<(), AnyError>> + Send + Sync;

/// A resource at which a new holder takes over, so that the resource rejects all earlier holders. Pass it to
/// [`fence_at`](crate::FencedRequest::fence_at).
///
/// | Resource | Argument |
/// |---|---|
/// | A gate | Its URL, as text |
/// | PostgreSQL | `&Arc<tokio::sync::Mutex<tokio_postgres::Client>>`, with the feature `postgres` |
/// | Anything else | [`FenceAt::function`] or [`FenceAt::blocking`] |
///
/// An `https` gate is verified against the client's CAs, or against the system's if the client has none. The gate can
/// ask for the client's certificate, but never gets the client's token.
///
/// The takeover at PostgreSQL locks the mutex, so do not hold the mutex while you acquire the lock.
#[derive(Clone)]
pub struct FenceAt(Resource);

#[derive(Clone)]
enum Resource {
    Gate(Result<Gate, Diagnostic>),
    #[cfg(feature = "postgres")]
    Postgres(super::postgres::Connection),
    Function(Arc<Function>),
}

impl FenceAt {
    /// Names a gate. Unlike the conversion from text, this reports an invalid URL immediately.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] if the text is not an `http` or `https` URL.
    pub fn gate(url: &str) -> Result<FenceAt, CallError> {
        let at = FenceAt::from(url);
        at.check().map(|()| at)
    }

    /// Takes over by calling `take_over` with each fence and the ID of its cluster.
    ///
    /// A [candidate](crate::Candidate) campaigns again if the error or one of its sources is an [`io::Error`] or a
    /// [`Refused`]. Other errors end the candidate.
    pub fn function<F, E>(take_over: impl Fn(Fence, ClusterIdentity) -> F + Send + Sync + 'static) -> FenceAt
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        FenceAt(Resource::Function(Arc::new(move |fence, cluster| {
            let call = take_over(fence, cluster);
            Box::pin(async move { call.await.map_err(Into::into) })
        })))
    }

    /// Like [`FenceAt::function`], for a function that blocks. It runs with [`tokio::task::spawn_blocking`].
    pub fn blocking<E: Into<Box<dyn Error + Send + Sync>>>(
        take_over: impl Fn(Fence, ClusterIdentity) -> Result<(), E> + Send + Sync + 'static,
    ) -> FenceAt {
        let take_over = Arc::new(take_over);
        FenceAt::function(move |fence, cluster| {
            let take_over = Arc::clone(&take_over);
            let call = move || take_over(fence, cluster).map_err(Into::<AnyError>::into);
            async move { tokio::task::spawn_blocking(call).await? }
        })
    }

    /// Refuses an invalid URL, before any lock is requested.
    pub(crate) fn check(&self) -> Result<(), CallError> {
        match &self.0 {
            Resource::Gate(Err(why)) => Err(bad(why.clone())),
            _ => Ok(()),
        }
    }

    pub(crate) fn is(&self, other: &FenceAt) -> bool {
        match (&self.0, &other.0) {
            (Resource::Gate(own), Resource::Gate(other)) => own == other,
            #[cfg(feature = "postgres")]
            (Resource::Postgres(own), Resource::Postgres(other)) => Arc::ptr_eq(own, other),
            (Resource::Function(own), Resource::Function(other)) => Arc::ptr_eq(own, other),
            _ => false,
        }
    }

    pub(crate) async fn take_over(
        &self,
        shared: &Shared,
        (fence, signature): &(Fence, Option<Signature>),
        cluster: ClusterIdentity,
    ) -> Result<(), CallError> {
        let failed = |place: &str, cause, why: Diagnostic, source| {
            let text = why.context(format!("cannot take over{place} with the fence {fence}"));
            CallError::TakeOver(TakeOverError::new(cause, text, source))
        };
        match &self.0 {
            Resource::Gate(Err(_)) => self.check(),
            Resource::Gate(Ok(gate)) => {
                let taken = gate.take_over(shared, fence, cluster, *signature).await;
                taken.map_err(|(cause, why)| failed(&format!(" at {gate}"), cause, why, None))
            }
            #[cfg(feature = "postgres")]
            Resource::Postgres(db) => {
                let taken = super::postgres::take_over(db, &shared.runtime, fence, cluster).await;
                taken.map_err(|(cause, why, source)| {
                    failed(" at PostgreSQL", cause, why, source.map(AnyError::from))
                })
            }
            Resource::Function(call) => call(fence.clone(), cluster)
                .await
                .map_err(|error| failed("", cause_of(&*error), error.to_string().explain(), Some(error))),
        }
    }
}

/// What the error of a function shows of its cause.
fn cause_of(error: &(dyn Error + 'static)) -> TakeOverCause {
    let known = iter::successors(Some(error), |&error| error.source()).find_map(|error| {
        #[cfg(feature = "postgres")]
        if let Some(error) = error.downcast_ref() {
            return Some(super::postgres::cause_of(error));
        }
        let superseded = error.is::<Refused>().then_some(TakeOverCause::Superseded);
        superseded.or(error.is::<io::Error>().then_some(TakeOverCause::Unavailable))
    });
    known.unwrap_or(TakeOverCause::Other)
}

impl From<&str> for FenceAt {
    fn from(url: &str) -> FenceAt {
        FenceAt(Resource::Gate(Gate::parse(url)))
    }
}

impl From<&String> for FenceAt {
    fn from(url: &String) -> FenceAt {
        url.as_str().into()
    }
}

impl From<String> for FenceAt {
    fn from(url: String) -> FenceAt {
        url.as_str().into()
    }
}

impl From<&FenceAt> for FenceAt {
    fn from(at: &FenceAt) -> FenceAt {
        at.clone()
    }
}

#[cfg(feature = "postgres")]
impl From<&Arc<tokio::sync::Mutex<tokio_postgres::Client>>> for FenceAt {
    fn from(db: &Arc<tokio::sync::Mutex<tokio_postgres::Client>>) -> FenceAt {
        FenceAt(Resource::Postgres(Arc::clone(db)))
    }
}

impl fmt::Debug for FenceAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FenceAt").finish_non_exhaustive()
    }
}
