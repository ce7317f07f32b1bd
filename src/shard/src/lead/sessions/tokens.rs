//! Requests that carry their session's token, and attach nothing: how a proxy without state acts for its callers.
//!
//! A token that the applied state knows is good at once: what it asks for still has to pass the log or a round. Any other
//! is *in doubt*, because this node may be behind or deposed. It is judged after a round of confirmation or a commit.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::take;

use palisade_machine::{Deed, Tie};
use palisade_types::{
    BadRequestKind, Caller, Cause, ConnId, Mutant, Refusal, Reply, RequestId, SessionId, SessionToken, Time,
};
use palisade_wire::Request;

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::intake::priority::Priority;
use crate::lead::leadership::confirmation::Item;
use crate::lead::proposals::pending::{Origin, Proof};
use crate::refusals::{BUSY, bad};
use crate::replica::Replica;

/// With so many lost claims an answer is full, and further sessions that have lost any must ask again. One session has at most
/// [`palisade_types::limits::KEYS_PER_SESSION_MAX`], so the answer stays far below a frame.
const LOST_MAX: usize = 2_000;

/// What a leader keeps for connections that show tokens.
#[derive(Debug, Default)]
pub(crate) struct Tokens {
    /// Those that have opened or renewed a session that way. They keep sessions alive, though none is attached.
    keepers: BTreeSet<ConnId>,
    /// Requests that wait for the take-over of their session, in the order of the log.
    taking_over: VecDeque<Request>,
}

impl Tokens {
    pub(crate) fn keeps_sessions(&self, conn: ConnId) -> bool {
        self.keepers.contains(&conn)
    }

    pub(crate) fn close(&mut self, conn: ConnId) {
        self.keepers.remove(&conn);
    }
}

/// A request of a session, and the token that came with it.
#[derive(Clone, Debug)]
pub(crate) struct WithToken {
    pub(crate) conn: ConnId,
    pub(crate) id: RequestId,
    token: SessionToken,
    session: SessionId,
    request: Request,
}

/// Renewals by tokens, on their way to an answer.
#[derive(Clone, Debug)]
pub(crate) struct Renewals {
    pub(crate) conn: ConnId,
    pub(crate) id: RequestId,
    /// The clocks go on from there.
    arrived: Time,
    /// Those whose clocks wait for the answer.
    pub(crate) accepted: Vec<SessionId>,
    /// Those that are judged after the round. They hold no clock.
    doubted: Vec<(SessionToken, SessionId)>,
    refused: Vec<(SessionId, Refusal)>,
}

impl Renewals {
    pub(crate) fn len(&self) -> usize {
        self.accepted.len() + self.doubted.len()
    }
}

impl Lead {
    /// Takes a request that carries session tokens.
    #[inline(never)]
    pub(crate) fn take_by_token(
        &mut self,
        replica: &mut Replica,
        now: Time,
        asker: (ConnId, RequestId),
        request: Request,
    ) -> Result<(), Refusal> {
        match request {
            Request::WithToken { token, request } => {
                self.take_with_token(replica, now, asker, token, *request)
            }
            Request::RenewWithTokens { sessions } => {
                self.take_renewals(replica, now, asker, sessions);
                Ok(())
            }
            _ => Err(bad("expected a request with session tokens")),
        }
    }

    /// Takes the request inside a [`Request::WithToken`].
    fn take_with_token(
        &mut self,
        replica: &mut Replica,
        now: Time,
        (conn, id): (ConnId, RequestId),
        token: SessionToken,
        request: Request,
    ) -> Result<(), Refusal> {
        if let Request::OpenSession { token: inside, .. } | Request::OpenSessionFor { token: inside, .. } =
            request
        {
            if inside != token {
                return Err(bad("the session token sent with an open request must match the token inside \
                                the request"));
            }
            self.take_request(replica, now, conn, id, Proof::Token, request)?;
            self.tokens.keepers.insert(conn);
            return Ok(());
        }
        let session = request.session().ok_or_else(|| bad("this request does not accept a session token"))?;
        let command = WithToken { conn, id, token, session, request };
        match tie(replica, replica.clients.caller(conn), token, session) {
            Ok(tie) => self.take_tied(replica, now, tie, command),
            Err(refusal) if replica.config.mutants.has(Mutant::TokenJudgedWithoutRound) => Err(refusal),
            Err(_) => {
                self.rounds.join(Item::WithToken(Box::new(command)));
                Ok(())
            }
        }
    }

    /// The round of a command in doubt is confirmed: what the state says now is true.
    pub(crate) fn serve_doubted(
        &mut self,
        replica: &mut Replica,
        now: Time,
        command: WithToken,
        out: &mut Actions,
    ) {
        let WithToken { conn, id, token, session, .. } = command;
        let tie = tie(replica, replica.clients.caller(conn), token, session);
        if let Err(refusal) = tie.and_then(|tie| self.take_tied(replica, now, tie, command)) {
            replica.refuse(conn, id, refusal, out);
        }
    }

    fn take_tied(
        &mut self,
        replica: &mut Replica,
        now: Time,
        tie: Tie,
        command: WithToken,
    ) -> Result<(), Refusal> {
        let WithToken { conn, id, token, session, request } = command;
        if tie == Tie::Same {
            return self.take_request(replica, now, conn, id, Proof::Token, request);
        }
        let origin = Origin::TakeOver { asker: Some((conn, id)) };
        self.submit_deed(replica, conn, Deed::TakeOver { session, token }, origin, Priority::Release)?;
        self.tokens.taking_over.push_back(request);
        Ok(())
    }

    /// The take-over that a request waits for is applied, with this answer. The request goes on at once, so two callers whose
    /// certificates differ in other names cannot keep each other out.
    pub(crate) fn taken_over(
        &mut self,
        replica: &mut Replica,
        now: Time,
        (conn, id): (ConnId, RequestId),
        reply: Reply,
        out: &mut Actions,
    ) {
        let taken = match (reply, self.tokens.taking_over.pop_front()) {
            (Reply::Refused(refusal), _) => Err(refusal),
            (_, Some(request)) => self.take_request(replica, now, conn, id, Proof::Token, request),
            (_, None) => Err(BUSY),
        };
        if let Err(refusal) = taken {
            replica.refuse(conn, id, refusal, out);
        }
    }

    /// Takes a [`Request::RenewWithTokens`]. Like any renewal it always passes.
    fn take_renewals(
        &mut self,
        replica: &Replica,
        now: Time,
        (conn, id): (ConnId, RequestId),
        sessions: Vec<(SessionToken, SessionId)>,
    ) {
        let mut renewals = Renewals {
            conn,
            id,
            arrived: now,
            accepted: Vec::new(),
            doubted: Vec::new(),
            refused: Vec::new(),
        };
        renewals.doubted = if self.serving {
            self.accept(replica, &mut renewals, sessions).into_iter().map(|(shown, _)| shown).collect()
        } else {
            // No clock runs yet. They are first in the first round, and so ahead of any expiry.
            sessions
        };
        if !renewals.accepted.is_empty() {
            self.tokens.keepers.insert(conn);
        }
        self.hear(replica, Item::RenewWithTokens(Box::new(renewals)));
    }

    /// Holds the clocks of those whose tokens are good. Returns the others, with what the applied state has against them.
    fn accept(
        &mut self,
        replica: &Replica,
        renewals: &mut Renewals,
        mut sessions: Vec<(SessionToken, SessionId)>,
    ) -> Vec<((SessionToken, SessionId), Refusal)> {
        let (conn, mut others) = (renewals.conn, Vec::new());
        let caller = Arc::clone(replica.clients.caller(conn));
        // Nearly all the time of a renewal is spent waiting for memory.
        replica.machine.warm_tokens(&sessions);
        self.clocks.warm(sessions.iter().map(|(_, session)| *session));
        sessions.retain(|&(token, session)| match tie(replica, &caller, token, session) {
            Ok(Tie::Same) => true,
            Ok(Tie::Changed) => {
                self.take_over_anonymous(replica, conn, token, session);
                true
            }
            Err(refusal) => {
                others.push(((token, session), refusal));
                false
            }
        });
        renewals.accepted.reserve(sessions.len());
        for (token, session) in sessions {
            self.start_clock_of(replica, session);
            if self.clocks.roaming_renewal_arrived(session) {
                renewals.accepted.push(session);
            } else {
                // Its end is appended: the next try will tell.
                others.push(((token, session), BUSY));
            }
        }
        others
    }

    /// A renewal needs no right, so it does not wait for this, and leaves other changes of names to the next command.
    fn take_over_anonymous(
        &mut self,
        replica: &Replica,
        conn: ConnId,
        token: SessionToken,
        session: SessionId,
    ) {
        if replica.machine.owner_of(session).is_none() {
            let (deed, origin) = (Deed::TakeOver { session, token }, Origin::TakeOver { asker: None });
            // If there is no room, the next renewal tries again.
            let _ = self.submit_deed(replica, conn, deed, origin, Priority::Growth);
        }
    }

    /// The round of renewals is confirmed, and all that was committed before it is applied.
    pub(crate) fn serve_renewals(
        &mut self,
        replica: &mut Replica,
        mut renewals: Box<Renewals>,
        out: &mut Actions,
    ) {
        let (before, doubted) = (renewals.accepted.len(), take(&mut renewals.doubted));
        let refused = self.accept(replica, &mut renewals, doubted);
        renewals.refused.extend(refused.into_iter().map(|((_, session), refusal)| (session, refusal)));
        if renewals.accepted.len() > before {
            // They may still have to answer the roll call.
            return self.hear(replica, Item::RenewWithTokens(renewals));
        }
        let Renewals { conn, id, arrived, accepted, mut refused, .. } = *renewals;
        let mut lost = Vec::new();
        self.clocks.warm(accepted.iter().copied());
        for session in accepted {
            if !self.clocks.renew_roaming(session, arrived) {
                let ended = replica.machine.ended(session);
                refused.push((session, ended.map_or(BUSY, |cause| Refusal::SessionEnded { session, cause })));
                continue;
            }
            replica.counters.renewals += 1;
            let hides = replica.config.mutants.has(Mutant::RenewalHidesLostClaim);
            let mut tickets = replica.machine.lost(session).filter(|_| !hides).peekable();
            if lost.len() < LOST_MAX {
                lost.extend(tickets.map(|ticket| (session, ticket)));
            } else if tickets.peek().is_some() {
                refused.push((session, BUSY));
            }
        }
        out.replies.push((conn, id, Reply::RenewedWithTokens { refused, lost }));
    }
}

/// How a caller stands to a session. To one with a wrong token there is no such session.
#[inline]
fn tie(replica: &Replica, caller: &Caller, token: SessionToken, session: SessionId) -> Result<Tie, Refusal> {
    if replica.config.mutants.has(Mutant::TokenNotChecked) && replica.machine.session(session).is_some() {
        return Ok(Tie::Same);
    }
    replica.machine.tie(caller, session, token).map_err(|refusal| match refusal.bad_request_kind() {
        Some(BadRequestKind::WrongToken) => Refusal::SessionEnded { session, cause: Cause::Forgotten },
        _ => refusal,
    })
}
