//! Commands and reads, and claims that wait in a queue for a push.
//!
//! A command whose caller hangs up stays on its way, and an equal command takes its place. Otherwise a caller that is less
//! patient than the disks are slow would never be answered, because each retry waits for a commit of its own. Reads and
//! renewals take no such place: their answers must be newer than the call.
//!
//! Callers take the refusal of a write as proof that the call has changed nothing. So once an attempt has got no answer, a
//! refusal that says nothing about that attempt ends the call as [`Failure::Unavailable`].
//!
//! An *await* waits for several queued claims of one session. It ends by its timer, which news moves to the present, so it
//! gathers all news that has arrived together. News that comes before the leader's answer or after the end is dropped,
//! because each answer makes up for what was missed.

use ::core::time::Duration;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use palisade_types::access::Ask;
use palisade_types::reply::Consistency;
use palisade_types::{Mutant, Refusal, Reply, RequestId, SessionId, SessionToken, Signature, Ticket, Time};
use palisade_wire::{AWAIT_TICKETS_MAX, Log, Permission, Push, Request};

use super::types::{Action, Answer, Awaited, CallId, CallerId, Channel, Failure, Subject, Timeout};
use super::unsent::{Rank, Sender, Unsent};
use super::window::Window;
use crate::channel::ConnectionId;
use crate::retry::{covers_earlier_attempts, is_transient, pause_after};
use crate::timers::Timers;

/// A busy node is asked so often. Then the caller is told to come again.
const ATTEMPTS_MAX: u32 = 3;

/// Which claims of its session a call waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WaitsFor {
    /// Those that its request lists: it is an await.
    Several,
    One(Ticket),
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
    caller: CallerId,
    rank: Rank,
    claim: Option<(SessionId, WaitsFor)>,
    stage: Stage,
    attempts: u32,
    /// It is a write, and an earlier attempt got no answer.
    is_in_doubt: bool,
    timeout: Timeout,
    /// Until when a claim that is queued waits here.
    wait_until: Time,
    /// What an await has heard so far.
    awaited: Option<Box<Awaited>>,
    /// An await with more tickets than a request can name is sent in parts. The leader has answered for this many tickets.
    tickets_asked: usize,
    timer: Time,
}

impl Call {
    pub(super) fn new(now: Time, caller: CallerId, request: Request, wait: Duration) -> Call {
        let inner = request.inner();
        let rank = match (inner, inner.log()) {
            (Request::Status | Request::Read { consistency: Consistency::Stale, .. }, _) => Rank::AnyNode,
            (_, Log::Frees | Log::Ends(..)) => Rank::Frees,
            (_, Log::None) => Rank::Read,
            _ => Rank::Command,
        };
        let claim = match (inner, inner.permission()) {
            (Request::Await { session, .. }, _) => Some((*session, WaitsFor::Several)),
            (_, Permission::OfSession(session, ticket, Ask::Lock(_))) => {
                Some((session, WaitsFor::One(ticket)))
            }
            _ => None,
        };
        let (stage, timeout, wait_until) = (Stage::Unsent, Timeout::new(now), now + wait);
        let awaited = matches!(inner, Request::Await { .. }).then(Box::default);
        Call {
            request,
            caller,
            rank,
            claim,
            stage,
            attempts: 0,
            is_in_doubt: false,
            timeout,
            wait_until,
            awaited,
            tickets_asked: 0,
            timer: Time::FAR,
        }
    }

    /// The tickets of an await that the leader has yet to answer for.
    fn tickets_left(&self) -> &[Ticket] {
        let Request::Await { tickets, .. } = self.request.inner() else { return &[] };
        &tickets[self.tickets_asked..]
    }

    /// What to send next, if that is only a part of the request.
    fn next_part(&self) -> Option<Request> {
        let left = self.tickets_left();
        if self.tickets_asked == 0 && left.len() <= AWAIT_TICKETS_MAX {
            return None;
        }
        let (session, tickets) = (self.claim?.0, left[..left.len().min(AWAIT_TICKETS_MAX)].to_vec());
        Some(Request::WithToken {
            token: self.token()?,
            request: Box::new(Request::Await { session, tickets }),
        })
    }

    /// An await may miss a push for the parts that it has sent, so it must not wait after its last part.
    fn interrupt_parts(&mut self) {
        if self.tickets_asked > 0 {
            self.wait_until = Time::ZERO;
        }
    }

    /// The action that ends it.
    pub(super) fn end(self, call: CallId, result: Result<Answer, Failure>) -> Action {
        let result = result.map_err(|failure| match failure {
            Failure::Refused(why) if self.is_in_doubt && !covers_earlier_attempts(&why) => {
                Failure::Unavailable
            }
            failure => failure,
        });
        match self.awaited {
            Some(awaited) => Action::Awaited { call, result: result.map(|_| *awaited) },
            None => Action::Answered { call, result },
        }
    }

    /// Whether it is a write with an attempt that has no answer so far.
    fn may_have_written(&self) -> bool {
        self.is_in_doubt || self.request.is_write() && matches!(self.stage, Stage::Sent(..))
    }

    fn sender(&self) -> Sender {
        Sender { caller: self.caller, session: self.token() }
    }

    fn is_in_window(&self) -> bool {
        matches!((self.rank, &self.stage), (Rank::Command | Rank::Retry, Stage::Sent(..)))
    }

    /// Moves on to a stage, and returns the previous one.
    fn enter(&mut self, stage: Stage, window: &mut Window) -> Stage {
        window.sent -= usize::from(self.is_in_window());
        let before = ::core::mem::replace(&mut self.stage, stage);
        window.sent += usize::from(self.is_in_window());
        before
    }

    /// Of a command, the token of its session.
    fn token(&self) -> Option<SessionToken> {
        let Request::WithToken { token, .. } = self.request else { return None };
        Some(token)
    }
}

/// The calls for one shard.
#[derive(Debug, Default)]
pub(super) struct Calls {
    pub(super) connection: ConnectionId,
    /// Boxed, because the map moves its values with every removal.
    all: BTreeMap<CallId, Box<Call>>,
    unsent: Unsent,
    window: Window,
    by_claim: BTreeSet<(SessionId, WaitsFor, CallId)>,
    /// Commands on their way whose callers have left.
    orphans: BTreeSet<(SessionToken, CallId)>,
    timers: Timers<CallId>,
}

impl Calls {
    pub(super) fn new(connection: ConnectionId) -> Calls {
        Calls { connection, ..Calls::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether a call acts for a session that is already open.
    pub(super) fn has_session(&self) -> bool {
        self.all.values().any(|call| call.request.session().is_some())
    }

    pub(super) fn may_have_written(&self, id: CallId) -> bool {
        self.all.get(&id).is_some_and(|call| call.may_have_written())
    }

    pub(super) fn deadline(&self) -> Time {
        self.timers.next()
    }

    pub(super) fn add(&mut self, channel: &mut Channel, id: CallId, mut call: Call) {
        if !self.unsent.admits(call.rank, call.caller) {
            return channel.emit(call.end(id, Err(Failure::Overloaded)));
        }
        let connection = channel.touch(self.connection);
        connection.hurry();
        if let Some(Call { stage: Stage::Sent(request, early), wait_until, is_in_doubt, .. }) =
            self.take_equal(&call)
        {
            connection.reassign(request, Subject::Call(id));
            call.enter(Stage::Sent(request, early), &mut self.window);
            call.is_in_doubt = is_in_doubt;
            // An offer has come meanwhile.
            if wait_until == Time::ZERO {
                call.wait_until = wait_until;
            }
        } else {
            self.unsent.insert(call.rank, id, call.sender());
        }
        self.timers.set(id, &mut call.timer, call.timeout.until);
        self.by_claim.extend(call.claim.map(|(session, claims)| (session, claims, id)));
        self.all.insert(id, Box::new(call));
    }

    fn remove(&mut self, id: CallId) -> Option<Call> {
        let mut call = self.all.remove(&id)?;
        self.timers.set(id, &mut call.timer, Time::FAR);
        self.window.sent -= usize::from(call.is_in_window());
        if let Stage::Unsent = call.stage {
            self.unsent.remove(call.rank, id, call.sender());
        }
        if self.all.is_empty() {
            palisade_types::test_assert!(self.window.sent == 0);
            self.window = Window::default();
        }
        if let Some((session, claims)) = call.claim {
            self.by_claim.remove(&(session, claims, id));
        }
        Some(*call)
    }

    fn end(&mut self, channel: &mut Channel, id: CallId, result: Result<Answer, Failure>) {
        if let Some(call) = self.remove(id) {
            channel.touch(self.connection);
            channel.emit(call.end(id, result));
        }
    }

    pub(super) fn fail_all(&mut self, channel: &mut Channel, failure: &Failure) {
        while let Some(&id) = self.all.keys().next() {
            self.put_back(channel, id);
            self.end(channel, id, Err(failure.clone()));
        }
    }

    pub(super) fn withdraw(&mut self, channel: &mut Channel, id: CallId) {
        let Some(call) = self.all.get_mut(&id) else { return };
        channel.touch(self.connection);
        self.timers.set(id, &mut call.timer, Time::FAR);
        match call.token().filter(|_| matches!(call.stage, Stage::Sent(..))) {
            Some(token) => drop(self.orphans.insert((token, id))),
            None => drop(self.remove(id)),
        }
    }

    /// Forgets a call if its caller has left.
    fn remove_orphan(&mut self, id: CallId) -> Option<Call> {
        if self.orphans.is_empty() {
            return None;
        }
        let token = self.all.get(&id)?.token()?;
        self.orphans.take(&(token, id)).and_then(|_| self.remove(id))
    }

    /// Takes the orphan that asks the same.
    fn take_equal(&mut self, call: &Call) -> Option<Call> {
        let token = call.token()?;
        let mut orphans = self.orphans.range((token, CallId(0))..=(token, CallId(u64::MAX)));
        let &(_, id) = orphans.find(|(_, id)| {
            self.all.get(id).is_some_and(|it| it.tickets_asked == 0 && it.request == call.request)
        })?;
        self.remove_orphan(id)
    }

    pub(super) fn put_back(&mut self, channel: &Channel, id: CallId) {
        self.remove_orphan(id);
        if let Some(call) = self.all.get_mut(&id) {
            call.is_in_doubt = call.may_have_written() && !channel.mutants.has(Mutant::ProxyForgetsAttempt);
            call.interrupt_parts();
            call.enter(Stage::Unsent, &mut self.window);
            self.unsent.insert(call.rank, id, call.sender());
        }
    }

    /// The leader has forgotten this proxy, so the ends of queued claims would be pushed to nobody.
    pub(super) fn repeat_queued(&mut self, channel: &Channel) {
        self.all.values_mut().for_each(|call| call.interrupt_parts());
        for (&id, call) in self.all.iter_mut().filter(|(_, call)| matches!(call.stage, Stage::Queued(_))) {
            if call.awaited.is_some() && channel.mutants.has(Mutant::AwaitNotRepeated) {
                continue;
            }
            (call.stage, call.timeout) = (Stage::Unsent, Timeout::new(channel.now));
            self.unsent.insert(call.rank, id, call.sender());
            self.timers.set(id, &mut call.timer, call.timeout.until);
        }
    }

    pub(super) fn send(&mut self, channel: &mut Channel) {
        while !self.unsent.is_empty()
            && let Some(peer) = channel.peer(self.connection)
        {
            let has_room = channel.peer_with_room(self.connection).is_some();
            if !has_room || !self.window.has_room() {
                self.unsent.hold_back();
            }
            let can_send = |rank| match rank {
                _ if !has_room => false,
                Rank::AnyNode => true,
                Rank::Command => peer.leads() && self.window.has_room(),
                Rank::Frees | Rank::Retry | Rank::Read => peer.leads(),
            };
            let Some(id) = self.unsent.pop(can_send) else { break };
            let Some(call) = self.all.get_mut(&id) else { continue };
            let part = call.next_part();
            let request =
                channel.send(self.connection, Subject::Call(id), part.as_ref().unwrap_or(&call.request));
            call.enter(Stage::Sent(request, None), &mut self.window);
        }
    }

    pub(super) fn tick(&mut self, channel: &mut Channel) {
        while let Some(id) = self.timers.due(channel.now)
            && let Some(call) = self.all.get_mut(&id)
        {
            if let Stage::Queued(answer) = &call.stage {
                let answer = Answer::clone(answer);
                self.end(channel, id, Ok(answer));
            } else if call.timeout.lasts(channel.now, channel.has_live_leader(self.connection)) {
                self.timers.set(id, &mut call.timer, call.timeout.until);
                if let Stage::Paused = call.stage {
                    self.put_back(channel, id);
                    channel.touch(self.connection);
                }
            } else {
                self.end(channel, id, Err(Failure::Unavailable));
            }
        }
    }

    pub(super) fn reply(
        &mut self,
        channel: &mut Channel,
        id: CallId,
        reply: Reply,
        signature: Option<Signature>,
    ) {
        // The answer counts even if its caller has left.
        if self.all.get(&id).is_some_and(|call| call.is_in_window()) {
            self.window.answered(matches!(reply, Reply::Refused(Refusal::Busy { .. })));
        }
        self.remove_orphan(id);
        let (now, Some(call)) = (channel.now, self.all.get_mut(&id)) else { return };
        match reply {
            Reply::Refused(refusal) if is_transient(&refusal) && call.attempts + 1 < ATTEMPTS_MAX => {
                let again =
                    now + pause_after(&refusal, call.attempts, &channel.cluster.config, &mut channel.rng);
                if again >= call.timeout.until {
                    return self.end(channel, id, Err(Failure::Refused(refusal)));
                }
                call.enter(Stage::Paused, &mut self.window);
                call.attempts += 1;
                if call.rank == Rank::Command {
                    call.rank = Rank::Retry;
                }
                self.timers.set(id, &mut call.timer, again);
            }
            Reply::Refused(refusal) => self.end(channel, id, Err(Failure::Refused(refusal))),
            Reply::Awaiting { ask_again } if call.tickets_left().len() > AWAIT_TICKETS_MAX => {
                channel.touch(self.connection).expect_push(now);
                call.tickets_asked += AWAIT_TICKETS_MAX;
                call.enter(Stage::Unsent, &mut self.window);
                self.unsent.insert(call.rank, id, call.sender());
                if let Some((session, _)) = call.claim {
                    ask_again.into_iter().for_each(|ticket| self.wait_ended(now, session, ticket, None));
                }
            }
            Reply::Queued { .. } | Reply::Awaiting { .. } => {
                channel.touch(self.connection).expect_push(now);
                call.tickets_asked = 0;
                let ask_again =
                    if let Reply::Awaiting { ask_again } = &reply { Some(ask_again.clone()) } else { None };
                let (claim, queued) = (call.claim, Stage::Queued(Box::new(Answer { reply, signature })));
                match call.enter(queued, &mut self.window) {
                    Stage::Sent(_, Some(end)) => self.end(channel, id, *end),
                    _ => self.timers.set(id, &mut call.timer, call.wait_until),
                }
                if let Some(((session, _), ask_again)) = claim.zip(ask_again) {
                    ask_again.into_iter().for_each(|ticket| self.wait_ended(now, session, ticket, None));
                    // This await has replaced the earlier ones of its session.
                    self.end_awaits(now, session, |other, _, _| other != id);
                }
            }
            reply => self.end(channel, id, Ok(Answer { reply, signature })),
        }
    }

    pub(super) fn push(&mut self, channel: &mut Channel, push: Push, signature: Option<Signature>) {
        let (answer, refusal) = (|reply| Ok(Answer { reply, signature }), |why| Err(Failure::Refused(why)));
        let (session, ticket, end) = match push {
            Push::Offered { session, ticket } => return self.offered(channel, session, ticket),
            Push::AwaitedElsewhere { session } => {
                return self.end_awaits(channel.now, session, |_, _, _| true);
            }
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
            self.wait_ended(channel.now, session, ticket, end.as_ref().ok());
        }
        for id in self.waiting_for(session, ticket) {
            match self.all.get_mut(&id).map(|call| &mut call.stage) {
                Some(Stage::Queued(_)) => self.end(channel, id, end.clone()),
                Some(Stage::Sent(_, early)) => *early = Some(Box::new(end.clone())),
                _ => {}
            }
        }
    }

    /// Only the caller may take an offer, because it may be gone. So its wait ends, and it asks again.
    fn offered(&mut self, channel: &mut Channel, session: SessionId, ticket: Ticket) {
        self.wait_ended(channel.now, session, ticket, None);
        for id in self.waiting_for(session, Some(ticket)) {
            let Some(call) = self.all.get_mut(&id) else { continue };
            call.wait_until = Time::ZERO;
            if let Stage::Queued(answer) = &call.stage {
                let answer = Answer::clone(answer);
                self.end(channel, id, Ok(answer));
            }
        }
    }

    /// The calls for one claim of a session, or all its calls that wait.
    fn waiting_for(&self, session: SessionId, ticket: Option<Ticket>) -> Vec<CallId> {
        let first = ticket.map_or(WaitsFor::Several, WaitsFor::One);
        let last = WaitsFor::One(ticket.unwrap_or(Ticket(u64::MAX)));
        let range = (session, first, CallId(0))..=(session, last, CallId(u64::MAX));
        self.by_claim.range(range).map(|(.., id)| *id).collect()
    }

    /// Tells the awaits that a claim waits no longer. `end` is the answer that a retry of it would get, if that is known.
    fn wait_ended(&mut self, now: Time, session: SessionId, ticket: Ticket, end: Option<&Answer>) {
        let grant = end.filter(|end| matches!(end.reply, Reply::Granted { .. } | Reply::GrantedWithNote(_)));
        self.end_awaits(now, session, |_, tickets, awaited| {
            if tickets.binary_search(&ticket).is_err() {
                return false;
            }
            if let Some(grant) = grant {
                awaited.ask_again.remove(&ticket);
                awaited.granted.insert(ticket, grant.clone());
            } else {
                awaited.granted.remove(&ticket);
                awaited.ask_again.insert(ticket);
            }
            true
        });
    }

    /// Visits the awaits of a session that the leader has answered, each with its tickets and what it has heard. Those for
    /// which `ends` is true end at the next tick, or after their last part.
    fn end_awaits(
        &mut self,
        now: Time,
        session: SessionId,
        mut ends: impl FnMut(CallId, &[Ticket], &mut Awaited) -> bool,
    ) {
        let awaits = (session, WaitsFor::Several, CallId(0))..=(session, WaitsFor::Several, CallId(u64::MAX));
        for &(.., id) in self.by_claim.range(awaits) {
            if let Some(call) = self.all.get_mut(&id).map(Box::as_mut)
                && (call.tickets_asked > 0 || matches!(call.stage, Stage::Queued(_)))
                && let (Request::Await { tickets, .. }, Some(awaited)) =
                    (call.request.inner(), &mut call.awaited)
                && ends(id, tickets, awaited)
            {
                match call.stage {
                    Stage::Queued(_) => self.timers.set(id, &mut call.timer, now),
                    _ => call.interrupt_parts(),
                }
            }
        }
    }
}
