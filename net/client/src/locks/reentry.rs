//! Reentrant locking. Async code cannot use the current thread or task as its identity, so a value represents the
//! caller. A grant is a guard in an `Arc`, and each clone of that `Arc` is one level.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use palisade_types::{Explain, Mode, OnDeath};

use crate::errors::error::{AcquireError, CallError, bad};
use crate::locks::guard::Guard;
use crate::locks::lock::{AdvisoryRequest, FencedRequest, Request};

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
pub struct Holder(pub(crate) Grants<Guard>);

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

/// One level of a grant: an async or a blocking guard, which may be shared with other levels.
pub trait Level {
    /// Returns the guard of the grant.
    fn guard(&self) -> &Guard;

    /// Ends this level, and returns the guard if no other level is left.
    fn end(self) -> Option<Guard>;
}

impl Level for Guard {
    fn guard(&self) -> &Guard {
        self
    }

    fn end(self) -> Option<Guard> {
        Some(self)
    }
}

impl<G: Level> Level for Arc<G> {
    fn guard(&self) -> &Guard {
        G::guard(self)
    }

    fn end(self) -> Option<Guard> {
        Arc::into_inner(self)?.end()
    }
}

pub(crate) async fn release(level: impl Level) -> Result<(), CallError> {
    let lost = level.guard().loss();
    match level.end() {
        Some(last) => last.release().await,
        None => lost.map_or(Ok(()), |reason| Err(CallError::SessionLost(reason))),
    }
}

impl Guard {
    /// Ends one level of a reentrant lock. If no other level is left, this releases the lock and waits for the cluster
    /// to confirm.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Guard::release`].
    pub async fn release_level(self: Arc<Self>) -> Result<(), CallError> {
        release(self).await
    }
}

/// The guards of one caller, by the key that was asked for. It keeps none of them alive.
#[derive(Debug)]
pub(crate) struct Grants<G> {
    by_key: HashMap<String, Weak<G>>,
    /// The number of grants after ended grants were last removed.
    kept: usize,
}

impl<G> Default for Grants<G> {
    fn default() -> Grants<G> {
        Grants { by_key: HashMap::new(), kept: 0 }
    }
}

impl<G: Level> Grants<G> {
    fn get(&self, key: &str) -> Option<Arc<G>> {
        self.by_key.get(key)?.upgrade()
    }

    /// Returns a new level if the caller holds the request's key.
    pub(crate) fn reenter(&self, request: &Request) -> Result<Option<Arc<G>>, CallError> {
        self.get(&request.key).map(|held| check_reentry(held.guard(), request).map(|()| held)).transpose()
    }

    /// Returns the first level of a new grant.
    pub(crate) fn add(&mut self, key: String, guard: G) -> Arc<G> {
        // Waiting until the map has doubled keeps the average cost of a grant constant.
        if self.by_key.len() > 2 * self.kept {
            self.by_key.retain(|_, guard| guard.strong_count() > 0);
            self.kept = self.by_key.len();
            self.by_key.shrink_to(2 * self.kept + 1);
        }
        let level = Arc::new(guard);
        self.by_key.insert(key, Arc::downgrade(&level));
        level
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
        if let Some(level) = self.reenter(&request)? {
            level.guard().take_over_at(&request.fence_at).await?;
            return Ok(level);
        }
        let key = request.key.clone();
        Ok(self.add(key, wrap(request.acquire().await?)))
    }
}

/// A request that the grant does not satisfy is refused, because it would wait for its own caller.
fn check_reentry(held: &Guard, request: &Request) -> Result<(), CallError> {
    if let Some(reason) = held.loss() {
        return Err(CallError::SessionLost(reason));
    }
    let how = if !request.source.is(held.handle()) {
        "in another session"
    } else if held.class() != request.class || held.place().is_some() != request.place.is_some() {
        "as another kind of lock"
    } else if (held.mode(), request.mode) == (Mode::Shared, Mode::Exclusive) {
        "in shared mode, which cannot be upgraded"
    } else if (held.on_death, request.on_death) == (OnDeath::Release, OnDeath::Quarantine) {
        "without quarantine"
    } else {
        return Ok(());
    };
    Err(bad(format!("this holder already holds {} {how}", request.key).hint("release that lock first")))
}

macro_rules! reentrant_methods {
    ($($name:ident),*) => {$(
        impl $name {
            /// Acquires the lock, or returns the existing guard if `holder` already holds the key. An existing guard
            /// keeps the options of the first request, but takes over at any new resource.
            ///
            /// Each `Arc` is one level, and the key is released when the last level is dropped, in any order. To wait
            /// for the release, end each level with [`Guard::release_level`].
            ///
            /// # Errors
            /// Returns [`CallError::SessionLost`] if the holder's existing grant is lost. Returns
            /// [`CallError::Refused`] if that grant belongs to another session, is another kind of lock, is shared
            /// while this request is exclusive, or lacks the quarantine that this request asks for.
            /// Also fails for the same reasons as [`Self::acquire`].
            pub async fn acquire_reentrant(self, holder: &mut Holder) -> Result<Arc<Guard>, AcquireError> {
                holder.0.acquire(self.0, |guard| guard).await
            }
        }
    )*};
}

reentrant_methods!(FencedRequest, AdvisoryRequest);

#[cfg(test)]
mod tests {
    use super::*;

    impl Level for () {
        fn guard(&self) -> &Guard {
            unreachable!("the test re-enters nothing")
        }

        fn end(self) -> Option<Guard> {
            None
        }
    }

    #[test]
    fn a_holder_forgets_ended_grants_and_keeps_the_others() {
        let mut grants = Grants::default();
        let _held = grants.add("held".to_owned(), ());
        (0..10_000).for_each(|key| drop(grants.add(key.to_string(), ())));
        assert!(grants.by_key.len() <= 3 && grants.get("held").is_some());
    }
}
