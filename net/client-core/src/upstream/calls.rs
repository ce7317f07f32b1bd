//! Commands and reads, and claims that wait in a queue for a push.
//!
//! A command whose caller hangs up stays on its way, and an equal command takes its place. Otherwise a caller that is less
//! patient than the disks are slow would never be answered, because each retry waits for a commit of its own. Reads and
//! renewals take no such place: their answers must be newer than the call.

use ::core::time::Duration;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use palisade_types::reply::Consistency;
use palisade_types::{Refusal, Reply, RequestId, SessionId, SessionToken, Signature, Ticket, Time};
use palisade_wire::{Push, Request};

use super::awaits::ALL;
use super::{Action, Answer, Awaited, CallId, Failure, Patience, Upstream, What};
use crate::link::Peer;
use crate::session::retry_after;

/// So many calls may wait to be sent, beside those that free something.
const UNSENT_MAX: usize = 65_536;
/// A busy node is asked so often. Then the caller is told to come again.
const ATTEMPTS_MAX: u32 = 3;

/// Which calls are sent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Any node answers it, so it must not wait behind those that need a leader.
    AnyNode,
    Frees,
    Usual,
}

#[derive(Debug)]
enum Stage {
    Unsent,
    /// With the end of its claim, if that was pushed ahead of the answer. Only the answer proves the caller's token.
    Sent(RequestId, Option<Box<Result<Answer, Failure>>>),
    /// The node was busy.
    Paused,
    /// With the answer that says so.
    Queued(Box<Answer>),
}

#[derive(Debug)]
pub(super) struct Call {
    request: Request,
    rank: Rank,
    claim: Option<(SessionId, Ticket)>,
    stage: Stage,
    attempts: u32,
    patience: Patience,
    /// Until when a claim that is queued waits here.
    wait_until: Time,
    /// What an await has heard so far.
    awaited: Option<Box<Awaited>>,
}

impl Call {
    pub(super) fn new(now: Time, request: Request, wait: Duration) -> Call {
        let (rank, claim) = match *request.inner() {
            Request::Status | Request::Read { consistency: Consistency::Stale, .. } => (Rank::AnyNode, None),
            Request::Release { .. }
            | Request::CloseSession { .. }
            | Request::Delete { .. }
            | Request::StopRun { .. }
            | Request::FinishRun { .. } => (Rank::Frees, None),
            Request::Acquire { session, ticket, .. }
            | Request::Campaign { session, ticket, .. }
            | Request::AcquirePlace { session, ticket, .. }
            | Request::OnceOnOffer { session, ticket, .. }
            | Request::Once { session, ticket, .. } => (Rank::Usual, Some((session, ticket))),
            Request::Await { session, .. } => (Rank::Usual, Some((session, ALL))),
            _ => (Rank::Usual, None),
        };
        let (patience, wait_until) = (Patience::new(now), now + wait);
        let awaited = matches!(request.inner(), Request::Await { .. }).then(Box::default);
        Call { request, rank, claim, stage: Stage::Unsent, attempts: 0, patience, wait_until, awaited }
    }

    /// The action that ends it.
    fn end(self, call: CallId, result: Result<Answer, Failure>) -> Action {
        match self.awaited {
            Some(awaited) => Action::Awaited { call, result: result.map(|_| *awaited) },
            None => Action::Answered { call, result },
        }
    }

    /// Of a command, the token of its session.
    fn token(&self) -> Option<SessionToken> {
        let Request::WithToken { token, .. } = self.request else { return None };
        Some(token)
    }
}

#[derive(Debug, Default)]
pub(super) struct Calls {
    all: BTreeMap<CallId, Call>,
    unsent: BTreeSet<(Rank, CallId)>,
    by_claim: BTreeSet<(SessionId, Ticket, CallId)>,
    /// Commands on their way whose callers have left.
    orphans: BTreeSet<(SessionToken, CallId)>,
}

impl Calls {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn remove(&mut self, id: CallId) -> Option<Call> {
        let call = self.all.remove(&id)?;
        self.unsent.remove(&(call.rank, id));
        if let Some((session, ticket)) = call.claim {
            self.by_claim.remove(&(session, ticket, id));
        }
        Some(call)
    }

    pub(super) fn withdraw(&mut self, id: CallId) {
        match self.all.get(&id).filter(|call| matches!(call.stage, Stage::Sent(..))).and_then(Call::token) {
            Some(token) => drop(self.orphans.insert((token, id))),
            None => drop(self.remove(id)),
        }
    }

    /// Forgets a call if its caller has left.
    fn remove_orphan(&mut self, id: CallId) -> Option<Call> {
        let token = self.all.get(&id)?.token()?;
        self.orphans.take(&(token, id)).and_then(|_| self.remove(id))
    }

    /// Takes the orphan that asks the same.
    fn take_equal(&mut self, call: &Call) -> Option<Call> {
        let token = call.token()?;
        let mut orphans = self.orphans.range((token, CallId(0))..=(token, CallId(u64::MAX)));
        let &(_, id) =
            orphans.find(|(_, id)| self.all.get(id).is_some_and(|it| it.request == call.request))?;
        self.remove_orphan(id)
    }

    pub(super) fn put_back(&mut self, id: CallId) {
        self.remove_orphan(id);
        if let Some(call) = self.all.get_mut(&id) {
            call.stage = Stage::Unsent;
            self.unsent.insert((call.rank, id));
        }
    }

    /// The awaits of a session that the leader has answered, each with its tickets and what it has heard.
    pub(super) fn each_await(
        &mut self,
        session: SessionId,
        mut visit: impl FnMut(CallId, &[Ticket], &mut Awaited),
    ) {
        for (.., id) in self.by_claim.range((session, ALL, CallId(0))..=(session, ALL, CallId(u64::MAX))) {
            if let Some(Call { stage: Stage::Queued(_), request, awaited: Some(awaited), .. }) =
                self.all.get_mut(id)
                && let Request::Await { tickets, .. } = request.inner()
            {
                visit(*id, tickets, awaited);
            }
        }
    }

    /// The calls for one claim of a session, or for all.
    fn of(&self, session: SessionId, ticket: Option<Ticket>) -> Vec<CallId> {
        let (first, last) = ticket.map_or((Ticket(0), Ticket(u64::MAX)), |ticket| (ticket, ticket));
        let range = (session, first, CallId(0))..=(session, last, CallId(u64::MAX));
        self.by_claim.range(range).map(|(.., id)| *id).collect()
    }
}

impl Upstream {
    pub(super) fn begin_call(&mut self, id: CallId, mut call: Call) {
        if self.calls.unsent.len() >= UNSENT_MAX && call.rank != Rank::Frees {
            return self.actions.push_back(call.end(id, Err(Failure::Overloaded)));
        }
        if let Some(Call { stage: Stage::Sent(request, early), wait_until, .. }) =
            self.calls.take_equal(&call)
        {
            self.connection.reassign(request, What::Call(id));
            call.stage = Stage::Sent(request, early);
            // An offer has come meanwhile.
            if wait_until == Time::ZERO {
                call.wait_until = wait_until;
            }
        } else {
            self.calls.unsent.insert((call.rank, id));
        }
        self.timers.set(id, call.patience.until);
        self.calls.by_claim.extend(call.claim.map(|(session, ticket)| (session, ticket, id)));
        self.calls.all.insert(id, call);
    }

    pub(super) fn end_call(&mut self, id: CallId, result: Result<Answer, Failure>) {
        if let Some(call) = self.calls.remove(id) {
            self.timers.clear(id);
            self.actions.push_back(call.end(id, result));
        }
    }

    pub(super) fn send_calls(&mut self, now: Time, peer: Peer) {
        while self.connection.has_room()
            && let Some(&(rank, id)) = self.calls.unsent.first()
            && (peer.leads() || rank == Rank::AnyNode)
        {
            self.calls.unsent.pop_first();
            let Some(call) = self.calls.all.get_mut(&id) else { continue };
            if let Some(refusal) = peer.too_new(&call.request) {
                self.end_call(id, Err(Failure::Refused(refusal)));
                continue;
            }
            call.stage = Stage::Sent(self.connection.send(now, What::Call(id), &call.request), None);
        }
    }

    pub(super) fn call_answered(
        &mut self,
        now: Time,
        id: CallId,
        reply: Reply,
        signature: Option<Signature>,
    ) {
        self.calls.remove_orphan(id);
        let Some(call) = self.calls.all.get_mut(&id) else { return };
        match reply {
            Reply::Refused(refusal) if is_passing(&refusal) && call.attempts + 1 < ATTEMPTS_MAX => {
                let again = now + retry_after(&refusal, call.attempts, &self.config, &mut self.rng);
                if again >= call.patience.until {
                    return self.end_call(id, Err(Failure::Refused(refusal)));
                }
                (call.stage, call.attempts) = (Stage::Paused, call.attempts + 1);
                self.timers.set(id, again);
            }
            Reply::Refused(refusal) => self.end_call(id, Err(Failure::Refused(refusal))),
            Reply::Queued { .. } | Reply::Awaiting { .. } => {
                self.connection.expect_push(now);
                let ask_again =
                    if let Reply::Awaiting { ask_again } = &reply { Some(ask_again.clone()) } else { None };
                let (claim, queued) = (call.claim, Stage::Queued(Box::new(Answer { reply, signature })));
                match ::core::mem::replace(&mut call.stage, queued) {
                    Stage::Sent(_, Some(end)) => self.end_call(id, *end),
                    _ => self.timers.set(id, call.wait_until),
                }
                if let Some(((session, _), ask_again)) = claim.zip(ask_again) {
                    self.await_answered(now, id, session, &ask_again);
                }
            }
            reply => self.end_call(id, Ok(Answer { reply, signature })),
        }
    }

    pub(super) fn claim_pushed(&mut self, now: Time, push: Push, signature: Option<Signature>) {
        let (answer, refusal) = (|reply| Ok(Answer { reply, signature }), |why| Err(Failure::Refused(why)));
        let (session, ticket, end) = match push {
            Push::Offered { session, ticket } => {
                self.wait_ended(now, session, ticket, None);
                return self.claim_offered(session, ticket);
            }
            Push::AwaitedElsewhere { session } => return self.replace_awaits(now, session, None),
            Push::Granted { session, ticket, fence } => {
                (session, Some(ticket), answer(Reply::Granted { session, ticket, fence }))
            }
            Push::GrantedWithNote(grant) => {
                (grant.session, Some(grant.ticket), answer(Reply::GrantedWithNote(grant)))
            }
            Push::SlotOver { session, ticket, run } => {
                (session, Some(ticket), answer(Reply::SlotOver { session, ticket, run }))
            }
            Push::Finished { session, ticket, outcome } => {
                (session, Some(ticket), refusal(Refusal::TicketFinished { ticket, outcome }))
            }
            Push::SessionEnded { session, cause } => {
                (session, None, refusal(Refusal::SessionEnded { session, cause }))
            }
            _ => return,
        };
        if let Some(ticket) = ticket {
            self.wait_ended(now, session, ticket, end.as_ref().ok());
        }
        for id in self.calls.of(session, ticket) {
            match self.calls.all.get_mut(&id).map(|call| &mut call.stage) {
                Some(Stage::Queued(_)) => self.end_call(id, end.clone()),
                Some(Stage::Sent(_, early)) => *early = Some(Box::new(end.clone())),
                _ => {}
            }
        }
    }

    /// Only the caller may take an offer, because it may be gone. So its wait ends, and it asks again.
    fn claim_offered(&mut self, session: SessionId, ticket: Ticket) {
        for id in self.calls.of(session, Some(ticket)) {
            let Some(call) = self.calls.all.get_mut(&id) else { continue };
            call.wait_until = Time::ZERO;
            if let Stage::Queued(answer) = &call.stage {
                let answer = Answer::clone(answer);
                self.end_call(id, Ok(answer));
            }
        }
    }

    /// Their ends would be pushed to nobody.
    pub(super) fn repeat_queued_claims(&mut self, now: Time) {
        for (&id, call) in &mut self.calls.all {
            if matches!(call.stage, Stage::Queued(_)) {
                (call.stage, call.patience) = (Stage::Unsent, Patience::new(now));
                self.calls.unsent.insert((call.rank, id));
                self.timers.set(id, call.patience.until);
            }
        }
    }

    pub(super) fn call_due(&mut self, now: Time, id: CallId) {
        let Some(call) = self.calls.all.get_mut(&id) else { return };
        if let Stage::Queued(answer) = &call.stage {
            let answer = Answer::clone(answer);
            return self.end_call(id, Ok(answer));
        }
        if !call.patience.lasts(now, self.connection.has_live_leader()) {
            return self.end_call(id, Err(Failure::Unavailable));
        }
        self.timers.set(id, call.patience.until);
        if let Stage::Paused = call.stage {
            self.calls.put_back(id);
        }
    }
}

/// Whether the same request is likely to pass in a moment.
pub(super) fn is_passing(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Busy { .. } => true,
        // If nobody holds the version back, its raise is on the way.
        Refusal::NotYet { held_by, .. } => held_by.is_empty(),
        _ => false,
    }
}
