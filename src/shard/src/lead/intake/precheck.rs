//! What a leader refuses for lack of a right before it costs a log entry. The state machine has the last word.

use palisade_machine::Party;
use palisade_types::access::{Ask, Need, Verb};
use palisade_types::limits::{WRITE_CHANGES_MAX, is_for_cleanup};
use palisade_types::reservation::{ReservationChange, ReservationOrder};
use palisade_types::{ConnId, Refusal, Reply, SessionId, Ticket};
use palisade_wire::{Permission, Request};

use crate::lead::Lead;
use crate::lead::proposals::pending::Proof;
use crate::lead::sessions::callers::delegated;
use crate::refusals::BUSY;
use crate::replica::Replica;

/// The keys against whose rates a request counts. They are kept inline, so that no acquire allocates.
#[derive(Default)]
struct Counted<'a> {
    keys: [&'a str; WRITE_CHANGES_MAX],
    len: usize,
}

impl<'a> Counted<'a> {
    fn of(keys: impl IntoIterator<Item = &'a str>) -> Counted<'a> {
        let mut counted = Counted::default();
        for (to, key) in counted.keys.iter_mut().zip(keys) {
            *to = key;
            counted.len += 1;
        }
        counted
    }
}

fn opens_cleanup(request: &Request) -> bool {
    matches!(request, Request::OpenSession { incarnation, .. } if is_for_cleanup(incarnation.as_deref()))
}

/// The size of the values that a request would put into the log, whether or not the state machine accepts them.
fn value_bytes(request: &Request) -> usize {
    match request.inner() {
        Request::Write { write, .. } => {
            write.as_ref().changes().filter_map(|change| change.value()).map(<[u8]>::len).sum()
        }
        Request::Put { value, .. }
        | Request::Register { value, .. }
        | Request::SetNote { value, .. }
        | Request::Campaign { value, .. }
        | Request::Proclaim { value, .. } => value.len(),
        _ => 0,
    }
}

impl Lead {
    /// Judges and counts a request.
    #[inline]
    pub(crate) fn precheck(
        &self,
        replica: &mut Replica,
        conn: ConnId,
        proof: Proof,
        request: &Request,
    ) -> Result<(), Refusal> {
        let Some(in_force) = replica.machine.access() else { return Ok(()) };
        // Nearly all requests are these two. The connection's rights are in the cache, and the session's are not.
        let passes = match request {
            Request::Release { session, ticket } => {
                !replica.limits_rates() || replica.machine.has_claim(*session, *ticket)
            }
            Request::Acquire { key, .. } if !replica.limits_rates() => {
                let client = replica.clients.get(conn);
                !client.is_early && client.party.rights(in_force).keys(Verb::Lock).covers(key)
            }
            _ => false,
        };
        if passes {
            return Ok(());
        }
        match self.precheck_closely(replica, conn, proof, request) {
            // A new leader may not have applied the newest document yet, and a refusal is final.
            Err(_) if !self.serving => Err(BUSY),
            // As with reads, the rate also slows a client that repeats a forbidden request.
            Err(refusal) if refusal.is_not_allowed() => replica.count_request(conn, &[], 0).and(Err(refusal)),
            checked => checked,
        }
    }

    #[inline(never)]
    fn precheck_closely(
        &self,
        replica: &mut Replica,
        conn: ConnId,
        proof: Proof,
        request: &Request,
    ) -> Result<(), Refusal> {
        let Some(in_force) = replica.machine.access() else { return Ok(()) };
        let (machine, party) = (&replica.machine, &mut replica.clients.get(conn).party);
        let mut counted = Counted::default();
        // Retries of requests that have succeeded pass, as they do in the state machine.
        match request.permission() {
            Permission::None => return Ok(()),
            Permission::RateOnly => {}
            Permission::OfSession(session, ticket, ask) => {
                counted = self.precheck_session(replica, conn, proof, session, ticket, ask)?;
                if replica.machine.only_deletes(session, ask) {
                    return Ok(());
                }
            }
            Permission::ToEnd(session, ticket) if machine.has_claim(session, ticket) => return Ok(()),
            Permission::ToEnd(..) => {}
            Permission::OfCaller(need) => {
                party.must(in_force, need)?;
                if let Need::Key(Verb::Lock, key) = need {
                    counted = Counted::of([key]);
                }
            }
            Permission::ToOpen(token, _) if machine.session_by_token(token).is_some() => {}
            Permission::ToOpen(_, None) => party.must(in_force, Need::Session)?,
            Permission::ToOpen(_, Some(name)) => {
                party.must(in_force, Need::All(Verb::Delegate))?;
                Party::new(delegated(party.caller(), name)?).must(in_force, Need::Session)?;
            }
            Permission::ToAct(act) => party.must(in_force, machine.need_of_act(party.caller(), act))?,
            Permission::ToChange(ReservationOrder { key, change: ReservationChange::End { .. }, .. })
                if party.must(in_force, Need::Key(Verb::Operate, key)).is_ok() => {}
            Permission::ToChange(order) => {
                party.must(in_force, Need::Key(Verb::Lock, &order.key))?;
                counted = Counted::of([order.key.as_str()]);
            }
            Permission::ToAdminister(Some(policy))
                if machine.applied_by(party.caller(), policy).is_some() =>
            {
                return Ok(());
            }
            Permission::ToAdminister(_) => return party.must(in_force, Need::All(Verb::Access)),
        }
        if opens_cleanup(request) && replica.admits_cleanup(conn) {
            return Ok(());
        }
        replica.count_request(conn, &counted.keys[..counted.len], value_bytes(request))
    }

    /// Judges a command by the names of its session. Returns the keys to count, of which a retry has none.
    fn precheck_session<'a>(
        &self,
        replica: &mut Replica,
        conn: ConnId,
        proof: Proof,
        session: SessionId,
        ticket: Ticket,
        ask: Ask<'a>,
    ) -> Result<Counted<'a>, Refusal> {
        self.must_own(replica, conn, proof, session)?;
        let is_named = !replica.clients.get(conn).party.caller().is_anonymous();
        if is_named && replica.machine.owner_of(session).is_none() {
            // Attaching it again takes it over.
            return Err(Refusal::NotAttached { session });
        }
        match (replica.machine.objection(session, ticket, ask), ask) {
            (Some(refusal), _) => Err(refusal),
            (None, _) if replica.machine.has_seen(session, ticket) => Ok(Counted::default()),
            (None, Ask::Lock(key) | Ask::Put(key) | Ask::Delete(key)) => Ok(Counted::of([key])),
            (None, Ask::Write(write)) => Ok(Counted::of(write.changes().map(|change| change.key()))),
            (None, Ask::AsHolder(_)) => Ok(Counted::default()),
        }
    }
}

/// Takes the other key out of the answer to a claim of a resource, if the client may not read that key.
pub(crate) fn hide_other_key(replica: &mut Replica, conn: ConnId, reply: &mut Reply) {
    if let Reply::ResourceClaimed { other, .. } = reply {
        other.take_if(|key| !replica.may(conn, Need::Key(Verb::Read, key)));
    }
}
