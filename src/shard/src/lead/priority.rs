//! How requests compete for the log, and how much memory they take while they wait for it.

use palisade_types::{Name, OperatorAct, SessionId, Ticket};
use palisade_wire::{REQUEST_BODY_BYTES_MAX, Request};

use crate::replica::Replica;

/// How a command competes for room. Values get the least of a block, and releases the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// It carries a value.
    Value,
    /// It makes the state or the log grow.
    Growth,
    /// It frees something.
    Release,
}

impl Priority {
    /// The priority of a request's command. A request that has no command never waits for the log.
    #[inline]
    pub(crate) fn of(replica: &Replica, request: &Request) -> Option<Priority> {
        Some(match *request {
            Request::Campaign { .. }
            | Request::Proclaim { .. }
            | Request::Put { .. }
            | Request::SetNote { .. }
            | Request::Write { .. } => Priority::Value,
            Request::OpenSession { .. }
            | Request::OpenSessionFor { .. }
            | Request::Acquire { .. }
            | Request::AcquirePlace { .. }
            | Request::Downgrade { .. }
            | Request::Once { .. }
            | Request::OnceOnOffer { .. }
            | Request::ExplainWait { .. }
            | Request::ClaimResource { .. }
            | Request::ResizePool { .. }
            | Request::SetService(_) => Priority::Growth,
            Request::CloseSession { .. } | Request::Delete { .. } => Priority::Release,
            // These are how an operator stops a tenant that fills the log.
            Request::SetAccess { .. } | Request::SetLimits { .. } => Priority::Release,
            // If the end of a successful run were refused, the slot would run again.
            Request::FinishRun { session, holds: ticket, .. }
            | Request::StopRun { session, holds: ticket, .. }
            | Request::Release { session, ticket }
            | Request::ReleaseOverheld { session, ticket }
            | Request::Cancel { session, ticket } => Priority::of_end(replica, session, ticket),
            Request::Operate { ref act, .. } => Priority::of_act(replica, act),
            Request::Attach { .. }
            | Request::AttachMany { .. }
            | Request::Await { .. }
            | Request::Renew { .. }
            | Request::RenewWithTokens { .. }
            | Request::Read { .. }
            | Request::Watch { .. }
            | Request::Unwatch { .. }
            | Request::Status
            | Request::StandBy
            | Request::Unreached { .. } => return None,
            // The request inside comes here once its token is known to be good.
            Request::WithToken { .. } => return None,
        })
    }

    /// A ticket that was never seen holds nothing. On a full disk its end waits with the rest, or a client that asks
    /// again and again would use up the space that is kept for releases.
    fn of_end(replica: &Replica, session: SessionId, ticket: Ticket) -> Priority {
        let waits = replica.space.short_at.is_some() && !replica.machine.has_seen(session, ticket);
        if waits { Priority::Growth } else { Priority::Release }
    }

    /// An operator's action passes if it frees something. So does one that replaces a leader that is at capacity.
    fn of_act(replica: &Replica, act: &OperatorAct) -> Priority {
        let is_of_nodes = matches!(act, OperatorAct::Transfer { .. }) || act.is_of_members();
        if is_of_nodes || replica.machine.frees(act) { Priority::Release } else { Priority::Growth }
    }
}

/// The bytes of names and values that a request owns. Rare requests count as the largest possible.
pub(crate) fn heap_bytes(request: &Request) -> usize {
    let len = |name: &Option<Name>| name.as_deref().map_or(0, str::len);
    match request {
        Request::Release { .. }
        | Request::ReleaseOverheld { .. }
        | Request::Cancel { .. }
        | Request::CloseSession { .. }
        | Request::Downgrade { .. }
        | Request::FinishRun { .. }
        | Request::StopRun { .. } => 0,
        Request::Acquire { key, resource, .. } | Request::AcquirePlace { key, resource, .. } => {
            key.len() + len(resource)
        }
        Request::ClaimResource { key, resource: name }
        | Request::Once { key, slot: name, .. }
        | Request::OnceOnOffer { key, slot: name, .. } => key.len() + name.len(),
        Request::Put { key, value, .. } | Request::Campaign { key, value, .. } => key.len() + value.len(),
        Request::Proclaim { value, .. } | Request::SetNote { value, .. } => value.len(),
        Request::Delete { key, .. } => key.len(),
        Request::Write { write, .. } => write.as_ref().bytes().len(),
        Request::ExplainWait { holding, .. } => size_of_val(holding.ids()),
        Request::OpenSession { owner, incarnation, .. } => len(owner) + len(incarnation),
        Request::OpenSessionFor { name, tags, .. } => name.len() + tags.iter().map(len).sum::<usize>(),
        _ => REQUEST_BODY_BYTES_MAX,
    }
}
