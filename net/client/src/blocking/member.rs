//! A member of a pool whose work runs on one thread for each place.

use std::fmt::Display;
use std::time::Duration;

use super::{Client, Guard, SessionBuilder, Thread, Watchers};
use crate::{CallError, Canceller};

/// One of several processes that share the places of a pool equally. See [`crate::Member`].
#[must_use = "this does nothing until `run` is called"]
#[derive(Debug)]
pub struct Member {
    pub(super) inner: crate::Member,
    pub(super) thread: Thread,
}

impl Client {
    /// Prepares a [`Member`] of a pool. See [`crate::Client::share`].
    pub fn share(&self, key: impl Into<String>, of: u16, resource: Option<&str>) -> Member {
        self.session().share(key, of, resource)
    }
}

impl SessionBuilder {
    builders! { SessionBuilder:
        fn share(Self, key: impl Into<String>, of: u16, resource: Option<&str>) -> Member;
    }
}

impl Member {
    setters! { Member:
        fn max_places(max_places: u16);
        fn stop_timeout(time: Duration);
    }
    getters! { Member: fn canceller(&Self) -> Canceller; }

    /// Joins the pool, and calls `work` on a new thread for each place that this member gets.
    ///
    /// The client cannot interrupt `work`, so the closure must return once [`Guard::lost_within`] or `is_valid` reports a
    /// loss. A panic counts as a failure of that place.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Member::run`].
    pub fn run<E: Display>(self, work: impl Fn(&Guard) -> Result<(), E> + Sync) -> Result<(), CallError> {
        self.inner.run_here(|inner| {
            work(&Guard { watchers: Watchers::default(), inner, thread: self.thread.clone() })
        })
    }
}
