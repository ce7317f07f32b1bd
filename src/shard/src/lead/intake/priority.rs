//! How requests compete for the log, and how much memory they take while they wait for it.

use palisade_types::{Name, OperatorAct, SessionId, Ticket};
use palisade_wire::{Log, REQUEST_BODY_BYTES_MAX, Request};

use crate::replica::Replica;

/// How a command competes for room. Values get the least of a block, and releases the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// It carries a value.
    Value,
    /// It makes the state or the log grow.
    Growth,
    /// It has the room of a value, but passes a full disk or log (`cleanup.rs`).
    Cleanup,
    /// It frees something.
    Release,
}

impl Priority {
    /// The priority of a request's command. A request that has no command never waits for the log.
    #[inline]
    pub(crate) fn of(replica: &Replica, request: &Request) -> Option<Priority> {
        Some(match request.log() {
            Log::None => return None,
            Log::Value => Priority::Value,
            Log::Grows => Priority::Growth,
            Log::Frees => Priority::Release,
            Log::Ends(session, ticket) => Priority::of_end(replica, session, ticket),
            Log::Act(act) => Priority::of_act(replica, act),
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
        Request::Acquire { key, resource, .. }
        | Request::AcquirePlace { key, resource, .. }
        | Request::JoinPool { key, resource, .. } => key.len() + len(resource),
        Request::AcquireStep { key, resource, reservation, .. } => {
            key.len() + len(resource) + reservation.len()
        }
        Request::ClaimResource { key, resource: name } | Request::OnceOnOffer { key, slot: name, .. } => {
            key.len() + name.len()
        }
        Request::Put { key, value, .. }
        | Request::Register { key, value, .. }
        | Request::Campaign { key, value, .. } => key.len() + value.len(),
        Request::Proclaim { value, .. } | Request::SetNote { value, .. } => value.len(),
        Request::Delete { key, .. } => key.len(),
        Request::Write { write, .. } => write.as_ref().bytes().len(),
        Request::ExplainWait { holding, .. } => size_of_val(holding.ids()),
        Request::OpenSession { owner, incarnation, .. } => len(owner) + len(incarnation),
        Request::OpenSessionFor { name, tags, .. } => name.len() + tags.iter().map(len).sum::<usize>(),
        _ => REQUEST_BODY_BYTES_MAX,
    }
}
