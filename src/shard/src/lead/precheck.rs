//! What a leader refuses for lack of a right before it costs a log entry. The state machine has the last word.

use palisade_machine::Ask;
use palisade_types::access::{Need, Verb};
use palisade_types::limits::WRITE_CHANGES_MAX;
use palisade_types::{ConnId, Refusal, Reply, SessionId, Ticket};
use palisade_wire::Request;

use crate::lead::Lead;
use crate::lead::callers::delegated;
use crate::lead::pending::Proof;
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
            Request::Release { .. } => true,
            Request::Acquire { key, .. } => {
                let client = replica.clients.get(conn);
                !client.is_early && client.party.rights(in_force).keys(Verb::Lock).covers(key)
            }
            _ => false,
        };
        if passes && !replica.limits_rates() {
            return Ok(());
        }
        // A new leader may not have applied the newest document yet, and a refusal is final.
        self.precheck_closely(replica, conn, proof, request)
            .map_err(|refusal| if self.serving { refusal } else { BUSY })
    }

    #[inline(never)]
    fn precheck_closely(
        &self,
        replica: &mut Replica,
        conn: ConnId,
        proof: Proof,
        request: &Request,
    ) -> Result<(), Refusal> {
        let mut of_session =
            |session, ticket, ask| self.precheck_session(replica, conn, proof, session, ticket, ask);
        let counted = match *request {
            Request::Acquire { session, ticket, ref key, .. }
            | Request::Campaign { session, ticket, ref key, .. }
            | Request::AcquirePlace { session, ticket, ref key, .. }
            | Request::OnceOnOffer { session, ticket, ref key, .. }
            | Request::Once { session, ticket, ref key, .. } => of_session(session, ticket, Ask::Lock(key))?,
            Request::Put { session, ticket, ref key, .. } => of_session(session, ticket, Ask::Put(key))?,
            Request::Delete { session, ticket, ref key } => of_session(session, ticket, Ask::Delete(key))?,
            Request::Write { session, ticket, ref write } => {
                of_session(session, ticket, Ask::Write(write.as_ref()))?
            }
            Request::Downgrade { session, ticket, holds }
            | Request::Proclaim { session, ticket, leads: holds, .. }
            | Request::SetNote { session, ticket, holds, .. } => {
                of_session(session, ticket, Ask::AsHolder(holds))?
            }
            Request::Release { session, ticket }
            | Request::ReleaseOverheld { session, ticket }
            | Request::Cancel { session, ticket }
            | Request::StopRun { session, holds: ticket, .. }
            | Request::FinishRun { session, holds: ticket, .. } => {
                match replica.machine.claim(session, ticket) {
                    Some(_) => return Ok(()),
                    None => Counted::default(),
                }
            }
            Request::ClaimResource { ref key, .. } => {
                replica.must(conn, Need::Key(Verb::Lock, key)).map(|()| Counted::of([key.as_str()]))?
            }
            Request::SetService(ref order) => {
                replica.must(conn, Need::Key(Verb::Operate, &order.key)).map(|()| Counted::default())?
            }
            Request::ResizePool { ref key, .. } => {
                replica.must(conn, Need::Key(Verb::Operate, key)).map(|()| Counted::default())?
            }
            Request::OpenSession { .. } | Request::OpenSessionFor { .. } | Request::Operate { .. } => {
                precheck_deed(replica, conn, request).map(|()| Counted::default())?
            }
            Request::Await { .. } | Request::ExplainWait { .. } => Counted::default(),
            // No rate may keep an administrator from lifting it.
            Request::SetAccess { .. } | Request::SetLimits { .. } => {
                return precheck_deed(replica, conn, request);
            }
            // These keep or end a session, which is its owner's business.
            Request::Attach { .. }
            | Request::AttachMany { .. }
            | Request::Renew { .. }
            | Request::RenewWithTokens { .. }
            | Request::CloseSession { .. } => return Ok(()),
            // What is inside comes here by itself, once its token is known to be good.
            Request::WithToken { .. } => return Ok(()),
            // Every node judges these.
            Request::Status
            | Request::StandBy
            | Request::Unreached { .. }
            | Request::Read { .. }
            | Request::Watch { .. }
            | Request::Unwatch { .. } => {
                return Ok(());
            }
        };
        replica.count_request(conn, &counted.keys[..counted.len])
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
        if replica.machine.owner_of(session).is_none() && !replica.clients.caller(conn).is_anonymous() {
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

/// Judges a request that belongs to no session. Repetitions pass, as they do in the state machine.
fn precheck_deed(replica: &mut Replica, conn: ConnId, request: &Request) -> Result<(), Refusal> {
    let Replica { machine, clients, .. } = replica;
    let (Some(in_force), party) = (machine.access(), &mut clients.get(conn).party) else { return Ok(()) };
    match request {
        Request::OpenSession { token, .. } | Request::OpenSessionFor { token, .. }
            if machine.session_by_token(*token).is_some() =>
        {
            Ok(())
        }
        Request::OpenSessionFor { name, .. } => {
            party.must(in_force, Need::All(Verb::Delegate))?;
            palisade_machine::Party::new(delegated(party.caller(), name)?).must(in_force, Need::Session)
        }
        Request::Operate { act, .. } => party.must(in_force, machine.need_of_act(party.caller(), act)),
        Request::SetAccess { document, .. } if machine.applied_by(party.caller(), document).is_some() => {
            Ok(())
        }
        Request::SetAccess { .. } | Request::SetLimits { .. } => {
            party.must(in_force, Need::All(Verb::Access))
        }
        _ => party.must(in_force, Need::Session),
    }
}

/// Takes the other key out of the answer to a claim of a resource, if the client may not read that key.
pub(crate) fn hide_other_key(replica: &mut Replica, conn: ConnId, reply: &mut Reply) {
    if let Reply::ResourceClaimed { other, .. } = reply {
        other.take_if(|key| !replica.may(conn, Need::Key(Verb::Read, key)));
    }
}
