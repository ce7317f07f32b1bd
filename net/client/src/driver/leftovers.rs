//! Frees what lapsed sessions have left in the cluster, and lets a close wait for that.

use std::collections::BTreeSet;

use palisade_client_core::{CallId, Router, SessionHandle};
use palisade_types::Time;
use tokio::sync::oneshot;

use super::Map;
use crate::state::command::Tag;

#[derive(Default)]
pub(super) struct Leftovers {
    /// The sessions that have lapsed, until the application closes or drops them.
    pub(super) sessions: Map<Tag, SessionHandle>,
    pub(super) calls: BTreeSet<CallId>,
    /// Each is dropped when no call is left.
    pub(super) waiters: Vec<oneshot::Sender<()>>,
}

impl Leftovers {
    /// Returns whether the router has something new to send.
    pub(super) fn advance(&mut self, router: &mut Router, now: Time) -> bool {
        let before = self.calls.len();
        self.calls.extend(router.free_leftovers(now));
        self.waiters.retain(|waiter| !self.calls.is_empty() && !waiter.is_closed());
        self.calls.len() > before
    }
}
