//! Reentrant locking. Async code cannot use the current thread or task as its identity, so a value represents the
//! caller.

use std::sync::{Arc, Weak};

use palisade_types::Mode;

use crate::error::{AcquireError, CallError};
use crate::lock::{AdvisoryRequest, FencedRequest, Guard, Request};
use crate::scatter::bad;

/// The identity of a caller for reentrant locking. A holder can acquire a key again while it already holds that key.
/// Pass the holder to every function that takes the lock.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// let mut holder = palisade_client::Holder::new();
/// let outer = session.fenced("report", "reports-db").acquire_reentrant(&mut holder).await?;
/// let inner = session.fenced("report", "reports-db").acquire_reentrant(&mut holder).await?;
/// assert_eq!(inner.fence(), outer.fence());
/// drop(inner);
/// assert!(holder.holds("report"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Default)]
pub struct Holder(Grants<Guard>);

impl Holder {
    /// Creates a holder that holds no locks.
    pub fn new() -> Holder {
        Holder::default()
    }

    /// Returns `true` if this holder has a valid grant of the key from `acquire_reentrant`. This method does not
    /// contact the cluster.
    pub fn holds(&self, key: &str) -> bool {
        self.0.holds(key)
    }
}

/// An async or a blocking guard.
pub(crate) trait AnyGuard {
    fn guard(&self) -> &Guard;
}

impl AnyGuard for Guard {
    fn guard(&self) -> &Guard {
        self
    }
}

/// The guards of one caller, by the key that was asked for. It keeps none of them alive.
#[derive(Debug)]
pub(crate) struct Grants<G>(Vec<(String, Weak<G>)>);

impl<G> Default for Grants<G> {
    fn default() -> Grants<G> {
        Grants(Vec::new())
    }
}

impl<G: AnyGuard> Grants<G> {
    fn get(&self, key: &str) -> Option<Arc<G>> {
        self.0.iter().filter(|(held, _)| held == key).find_map(|(_, guard)| guard.upgrade())
    }

    pub(crate) fn holds(&self, key: &str) -> bool {
        self.get(key).is_some_and(|guard| guard.guard().is_valid())
    }

    /// Returns the guard that the caller has for the request's key, or else acquires the key.
    pub(crate) async fn acquire(
        &mut self,
        request: Request,
        wrap: impl FnOnce(Guard) -> G,
    ) -> Result<Arc<G>, AcquireError> {
        if let Some(held) = self.get(&request.key) {
            check_reentry(held.guard(), &request)?;
            return Ok(held);
        }
        let key = request.key.clone();
        let guard = Arc::new(wrap(request.acquire().await?));
        self.0.retain(|(_, guard)| guard.strong_count() > 0);
        self.0.push((key, Arc::downgrade(&guard)));
        Ok(guard)
    }
}

/// A request that the grant does not satisfy is refused, because it would wait for its own caller.
fn check_reentry(held: &Guard, request: &Request) -> Result<(), CallError> {
    if let Some(reason) = held.lost_by_now() {
        return Err(CallError::SessionLost(reason));
    }
    let how = if !Arc::ptr_eq(held.handle(), &request.handle) {
        "in another session"
    } else if held.class() != request.class || held.place().is_some() != request.place.is_some() {
        "as another kind of lock"
    } else if (held.mode(), request.mode) == (Mode::Shared, Mode::Exclusive) {
        "in shared mode, which cannot be upgraded"
    } else {
        return Ok(());
    };
    Err(bad(format!("this holder already holds {} {how}; hint: release that lock first", request.key)))
}

macro_rules! reentrant_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Acquires the lock, or returns the existing guard if `holder` already holds the key. An existing guard
            /// keeps the options of the first request.
            ///
            /// The key is released when the last `Arc` is dropped. To wait for the release, pass the outermost `Arc` to
            /// [`Arc::into_inner`] and call [`Guard::release`].
            ///
            /// # Errors
            /// Returns [`CallError::SessionLost`] if the holder's existing grant is lost. Returns
            /// [`CallError::Refused`] if that grant belongs to another session, is another kind of lock, or is shared
            /// while this request is exclusive. Also fails for the same reasons as [`Self::acquire`].
            pub async fn acquire_reentrant(self, holder: &mut Holder) -> Result<Arc<Guard>, AcquireError> {
                holder.0.acquire(self.0, |guard| guard).await
            }
        }
    )*};
}

reentrant_methods!(FencedRequest, AdvisoryRequest);
