//! The end of a cluster: it was restored from a backup, or another one stands where it was. A restored
//! cluster has another id, and a server of another id will not talk to whoever means the old one.
//!
//! One such server proves nothing: it may be a mistake, and the others live. But no quorum is left where
//! more than half of the members' addresses answer for another cluster, and whatever rests on the old one
//! is over. Nobody is left to find out by himself, and nothing is carried over in silence: epochs, sessions
//! and revisions of the two have nothing to do with each other.

use alloc::vec::Vec;
use palisade_types::Refusal;
use palisade_wire::RefusedReason;

use crate::api::{CallId, Event, LinkError, LostReason, SessionHandle};
use crate::call::Call;
use crate::core::Core;

impl LinkError {
    /// Whether the server belongs to another cluster than the one meant.
    pub fn is_other_cluster(&self) -> bool {
        matches!(self, LinkError::OtherCluster | LinkError::Refused { reason: RefusedReason::Cluster, .. })
    }
}

impl Core {
    /// Ends all that rests on a cluster that is gone: sessions that were open, and every call, for it may name
    /// what only the old one knew. A session that is being opened rests on nothing, and goes on with the
    /// new cluster; so does what begins from now on. Where a certain cluster is configured there is no other to go on with.
    pub(crate) fn cluster_reset(&mut self) {
        let only_one = self.config.names_cluster();
        let is_over = |handle: &SessionHandle| only_one || self.session_id(*handle).is_some();
        let sessions: Vec<SessionHandle> = self.sessions.keys().copied().filter(is_over).collect();
        for session in sessions {
            self.lose_session(session, &LostReason::ClusterReset);
        }
        let is_over = |(id, call): (&CallId, &Call)| (only_one || !call.is_greeting).then_some(*id);
        let calls: Vec<CallId> = self.calls.iter().filter_map(is_over).collect();
        for call in calls {
            self.drop_call(call);
            self.event(Event::CallDone { call, result: Err(Refusal::ClusterReset) });
        }
        self.registry.forget_answers();
        self.routing.is_reset = true;
        if !only_one {
            self.endpoints.forget_cluster();
        }
    }
}
