//! The core: inputs and calls in, actions out.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::ToString;
use palisade_types::{
    ClusterId, ClusterVersion, Refusal, Reply, RequestId, Rng, SessionId, Signature, Ticket, Time,
};
use palisade_wire::{
    Frame, Frames, Member, Push, RefusedReason, Request, ServerHello, VERSION_ACCESS, VERSION_ERRANDS,
    VERSION_NOTES,
};

use crate::api::{
    Action, CallId, ClaimId, Event, Input, LinkError, LinkId, LostReason, SessionHandle, WriteId,
};
use crate::call::Call;
use crate::claim::Claim;
use crate::config::{CoreConfig, NoEndpoints};
use crate::greeting::Incoming;
use crate::net::{Link, Net, Pending, Stage, What};
use crate::resources::Registry;
use crate::session::Session;
use crate::timers::{Item, Timers};
use crate::write::Write;

/// A client of one cluster: any number of sessions, claims and reads over one connection.
#[derive(Debug)]
pub struct Core {
    pub(crate) config: CoreConfig,
    pub(crate) rng: Rng,
    pub(crate) net: Net,
    pub(crate) sessions: BTreeMap<SessionHandle, Session>,
    pub(crate) by_id: BTreeMap<SessionId, SessionHandle>,
    pub(crate) claims: BTreeMap<ClaimId, Claim>,
    pub(crate) calls: BTreeMap<CallId, Call>,
    pub(crate) writes: BTreeMap<WriteId, Write>,
    pub(crate) registry: Registry,
    pub(crate) timers: Timers,
    /// Who may have something to send. Whether it has is looked up when its turn comes.
    pub(crate) wanting: VecDeque<Item>,
    /// Some session is due for a renewal.
    pub(crate) renewals_due: bool,
    pub(crate) next_handle: u64,
    actions: VecDeque<Action>,
}

impl Core {
    /// A client that has nothing to do yet, and so does not connect. The seed is for jitter.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(config: CoreConfig, seed: u64, now: Time) -> Result<Core, NoEndpoints> {
        if config.endpoints.is_empty() {
            return Err(NoEndpoints);
        }
        let mut rng = Rng::new(seed);
        let net = Net::new(&config, &mut rng, now);
        Ok(Core {
            config,
            rng,
            net,
            sessions: BTreeMap::new(),
            by_id: BTreeMap::new(),
            claims: BTreeMap::new(),
            calls: BTreeMap::new(),
            writes: BTreeMap::new(),
            registry: Registry::default(),
            timers: Timers::default(),
            wanting: VecDeque::new(),
            renewals_due: false,
            next_handle: 0,
            actions: VecDeque::new(),
        })
    }

    /// Takes an input. Deadlines that have passed come first, whatever the input is.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        self.run_timers(now);
        match input {
            Input::Tick => self.check_link(now),
            Input::Connected { link } => {
                let (errand, left) = (self.errand(now), self.time_left(now));
                self.net.connected(now, link, errand, &self.config, left);
            }
            Input::Disconnected { link } => {
                if self.net.is_current(link) {
                    self.drop_link(now, LinkError::Closed);
                }
            }
            Input::Received { link, bytes } => self.received(now, link, bytes),
        }
        self.settle(now);
    }

    /// Shows this token in the next hello. Call it before each [`Input::Connected`] whose connection may carry one.
    pub fn show_token(&mut self, token: &[u8]) {
        self.net.token = token.to_vec();
    }

    /// The node has sent a byte of its TLS handshake ahead, after [`Input::Connected`]: it lives, and has others to serve
    /// first. A client with a session gives it more time.
    pub fn queued(&mut self, now: Time, link: LinkId) {
        let left = self.time_left(now);
        self.net.queued(now, link, &self.config, left);
    }

    /// The node has proved itself in a TLS handshake, after [`Input::Connected`]. It gets more time to greet.
    pub fn secured(&mut self, now: Time, link: LinkId) {
        let left = self.time_left(now);
        self.net.secured(now, link, &self.config, left);
    }

    /// Replaces a working connection by a new one to the same node, for example to show a new certificate. It does
    /// nothing while an operator's call is unanswered, whose repeat might be refused: ask again later.
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        self.run_timers(now);
        let must_stay = self.calls.values().any(|call| call.request.is_some() && call.is_operators());
        if self.net.is_current(link)
            && !must_stay
            && let Some(old) = self.hang_up(LinkError::Closed)
        {
            self.actions.push_back(Action::Hangup { link });
            self.net.redial(now, &old);
        }
        self.settle(now);
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self) -> Option<Action> {
        if let Some(action) = self.actions.pop_front() {
            return Some(action);
        }
        let link = self.net.link.as_mut()?;
        if link.out.is_empty() {
            return None;
        }
        Some(Action::Send { link: link.id, bytes: ::core::mem::take(&mut link.out) })
    }

    /// When to hand over [`Input::Tick`]; [`Time::FAR`] when nothing is due.
    pub fn next_deadline(&self) -> Time {
        let net = match &self.net.link {
            Some(link) => link.deadline(&self.config).min(link.waits_until()),
            None if self.wants_link() => self.net.rest_until,
            None => Time::FAR,
        };
        net.min(self.timers.next())
    }

    /// Whether nothing is left to do: no session, no read, no release on its way.
    pub fn is_idle(&self) -> bool {
        self.sessions.is_empty() && self.calls.is_empty()
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.actions.push_back(Action::Event(event));
    }

    pub(crate) fn new_handle(&mut self) -> u64 {
        self.next_handle += 1;
        self.next_handle
    }

    fn wants_link(&self) -> bool {
        !self.is_idle()
    }

    /// Lets every deadline that has passed act.
    pub(crate) fn run_timers(&mut self, now: Time) {
        while let Some(item) = self.timers.due(now) {
            match item {
                Item::Session(handle) => self.session_due(now, handle),
                Item::Claim(claim) => self.claim_due(now, claim),
                Item::Call(call) => self.call_due(now, call),
                Item::Write(write) => self.write_due(now, write),
                Item::Post(post) => self.post_due(post),
            }
        }
    }

    fn check_link(&mut self, now: Time) {
        let left = self.time_left(now);
        let Some(link) = &mut self.net.link else { return };
        let due = link.deadline(&self.config);
        if now < due || link.excuse(now, due, left) {
            return;
        }
        let error = match link.stage {
            Stage::Dialing | Stage::Greeting => LinkError::Timeout,
            Stage::Up(_) => LinkError::Silent,
        };
        self.drop_link(now, error);
    }

    pub(crate) fn hang_up(&mut self, error: LinkError) -> Option<Link> {
        let link = self.net.link.take()?;
        if error != LinkError::Closed {
            self.actions.push_back(Action::Hangup { link: link.id });
        }
        self.event(Event::LinkDown { endpoint: link.endpoint.clone(), error });
        self.wanting.clear();
        self.detach_all(|_| true);
        Some(link)
    }

    fn received(&mut self, now: Time, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.net.link.as_mut().filter(|l| l.id == id) else { return };
        link.hears(now);
        let mut held = ::core::mem::take(&mut link.rest);
        let whole = if held.is_empty() {
            bytes
        } else {
            held.extend_from_slice(bytes);
            &held
        };
        let mut frames = Frames::new(whole);
        loop {
            let result = match frames.next_frame() {
                Ok(Some(frame)) => self.frame(now, &frame),
                Ok(None) => break,
                Err(error) => Err(LinkError::Protocol(error.to_string())),
            };
            if let Err(error) = result {
                let is_reset = error.is_other_cluster() && self.net.is_reset_by_stranger();
                self.drop_link(now, error);
                if is_reset {
                    self.cluster_reset();
                }
            }
            if !self.net.is_current(id) {
                return;
            }
        }
        let rest = &whole[frames.consumed()..];
        if let Some(link) = self.net.link.as_mut() {
            link.rest = rest.to_vec();
        }
    }

    fn frame(&mut self, now: Time, frame: &Frame<'_>) -> Result<(), LinkError> {
        match Incoming::of(frame)? {
            Incoming::Hello(hello) => self.greeted(&hello),
            Incoming::Full { text, pause } => {
                let pause = pause.unwrap_or(self.config.backoff_max);
                self.net.no_room(now, pause, &mut self.rng);
                Err(LinkError::Refused { reason: RefusedReason::Full, text })
            }
            Incoming::Reply(id, reply, signature) => self.reply(now, id, reply, signature),
            Incoming::Push(push, signature) => {
                self.push(now, push, signature);
                Ok(())
            }
        }
    }

    fn greeted(&mut self, hello: &ServerHello) -> Result<(), LinkError> {
        self.net.greeted(hello)?;
        let Some(link) = &self.net.link else { return Ok(()) };
        let endpoint = link.endpoint.clone();
        self.event(Event::LinkUp { endpoint, node: hello.node, leader: hello.leader });
        self.everybody_wants();
        Ok(())
    }

    /// On a new connection, and on one whose node has become the leader, everybody asks again.
    pub(crate) fn everybody_wants(&mut self) {
        self.wanting.extend(self.sessions.keys().map(|handle| Item::Session(*handle)));
        self.wanting.extend(self.calls.keys().map(|call| Item::Call(*call)));
        self.wanting.extend(self.registry.posts().map(Item::Post));
    }

    fn reply(
        &mut self,
        now: Time,
        id: RequestId,
        reply: Reply,
        signature: Option<Signature>,
    ) -> Result<(), LinkError> {
        let up = self.net.link.as_mut().and_then(|l| l.up_mut());
        let answered = up.and_then(|up| {
            up.renewal.take_if(|(renewal, _)| *renewal == id);
            up.pending.remove(&id)
        });
        let Some(Pending { what, sent }) = answered else {
            return Err(LinkError::Protocol("an answer to nothing that was asked".to_string()));
        };
        if what == What::Void {
            return Ok(());
        }
        if let Reply::Refused(refusal) = reply {
            self.refused(now, id, what, refusal);
            return Ok(());
        }
        self.net.succeeded();
        let fits = match what {
            What::Session(handle) => self.session_reply(now, handle, id, &reply),
            What::Renew(handles) => self.renew_reply(now, &handles, sent, reply),
            What::Claim(claim) => self.claim_reply(now, claim, id, reply, signature),
            What::Call(call) => self.call_reply(call, reply),
            What::Write(write) => self.write_reply(write, &reply),
            What::Post(post) => self.post_reply(post, reply),
            What::Void => true,
        };
        if fits { Ok(()) } else { Err(LinkError::Protocol("an answer to another question".to_string())) }
    }

    fn refused(&mut self, now: Time, id: RequestId, what: What, refusal: Refusal) {
        if let Refusal::NotLeader { leader } | Refusal::Interrupted { leader } = refusal {
            match self.is_deposed(&what, leader) {
                true => self.leader_changed(now, leader),
                false => self.leave(now, leader),
            }
            return;
        }
        if let Refusal::SessionEnded { session, cause } = &refusal
            && let Some(handle) = self.by_id.get(session)
        {
            self.lose_session(*handle, &LostReason::Ended(*cause));
            return;
        }
        match what {
            What::Session(handle) => self.session_refused(now, handle, id, refusal),
            What::Renew(handles) => self.renew_refused(now, &handles, &refusal),
            What::Claim(claim) => self.claim_refused(now, claim, id, refusal),
            What::Call(call) => self.call_refused(now, call, refusal),
            What::Write(write) => self.write_refused(now, write, id, refusal),
            What::Post(post) => self.post_refused(now, post, &refusal),
            What::Void => {}
        }
    }

    /// The claim that a pushed grant is for. During a downgrade, the old ticket's grant may be repeated with the old fence.
    fn find_grantee(&self, session: SessionId, ticket: Ticket) -> Option<ClaimId> {
        let id = self.find_claim(session, ticket)?;
        (self.claims.get(&id)?.ticket == Some(ticket)).then_some(id)
    }

    fn push(&mut self, now: Time, push: Push, signature: Option<Signature>) {
        match push {
            Push::Granted { session, ticket, fence } => {
                if let Some(claim) = self.find_grantee(session, ticket) {
                    self.claim_granted(now, claim, fence, signature, None);
                }
            }
            Push::GrantedWithNote(grant) => {
                if let Some(claim) = self.find_grantee(grant.session, grant.ticket) {
                    self.claim_granted(now, claim, grant.fence, signature, Some(grant.note));
                }
            }
            Push::SlotOver { session, ticket, run } => {
                if let Some(claim) = self.find_claim(session, ticket) {
                    self.slot_over(claim, run);
                }
            }
            Push::Finished { session, ticket, outcome } => {
                if let Some(claim) = self.find_claim(session, ticket) {
                    self.claim_finished(now, claim, outcome);
                }
            }
            Push::SessionEnded { session, cause } => {
                if let Some(handle) = self.by_id.get(&session) {
                    self.lose_session(*handle, &LostReason::Ended(cause));
                }
            }
            Push::LeaderChanged { leader } => self.leader_changed(now, leader),
            Push::MembersChanged { members } => self.net.places.learn(members),
            // Watches have connections of their own.
            Push::Events { .. } | Push::Progress { .. } | Push::WatchEnded { .. } => {}
        }
    }

    fn find_claim(&self, session: SessionId, ticket: Ticket) -> Option<ClaimId> {
        self.sessions.get(self.by_id.get(&session)?)?.tickets.get(&ticket).copied()
    }

    /// The cluster in use, and its members as a node last listed them.
    pub fn cluster(&self) -> Option<(ClusterId, &[Member])> {
        Some((self.net.cluster?, self.net.places.members()))
    }

    /// The refusal of a request that the connected node would not understand.
    pub(crate) fn too_new(&self, request: &Request) -> Option<Refusal> {
        let up = self.net.link.as_ref()?.up()?;
        let needed = match up.version {
            ..VERSION_NOTES if request.needs_wire_5() => ClusterVersion::NOTES,
            ..VERSION_ACCESS if request.needs_wire_6() => ClusterVersion::ACCESS,
            _ => return None,
        };
        // A hello does not say the cluster's version. It is at most the newest that this node's build knows.
        let present = match up.version {
            ..VERSION_ERRANDS => ClusterVersion::MEMBERS,
            VERSION_ERRANDS => ClusterVersion::ROLL_CALL,
            _ => ClusterVersion::NOTES,
        };
        Some(Refusal::NotYet { needed, present, held_by: alloc::vec![up.node] })
    }

    /// Sends a request on the connection; there must be one that has greeted.
    pub(crate) fn send(&mut self, now: Time, what: What, request: &Request) -> RequestId {
        let id = self.net.next_request();
        let link = self.net.link.as_mut().expect("requests are sent only while a connection is up");
        request.encode(id, &mut link.out);
        let up = link.up_mut().expect("requests are sent only after the greeting");
        up.pending.insert(id, Pending { what, sent: now });
        id
    }

    /// After every input and call: connects, moves on, or sends what is to be sent.
    pub(crate) fn settle(&mut self, now: Time) {
        if self.on_the_way_to_leader() && !self.calls.values().any(Call::keeps_link) {
            self.seek_leader(now);
        } else if let Some(up) = self.net.link.as_mut().and_then(|l| l.up_mut()) {
            up.waits_until = Time::FAR;
        }
        match &self.net.link {
            None if self.wants_link() && now >= self.net.rest_until => {
                let left = self.time_left(now);
                let (link, endpoint) = self.net.dial(now, &self.config, left);
                self.actions.push_back(Action::Dial { link, endpoint });
            }
            Some(link) if link.up().is_some() => self.pump(now),
            _ => {}
        }
    }

    /// Sends what wants to be sent, renewals first, the rest as far as the server takes it.
    fn pump(&mut self, now: Time) {
        self.end_yield(now);
        if self.renewals_due {
            self.send_renewals(now);
        }
        while self.net.link.as_ref().and_then(|l| l.up()).is_some_and(|up| up.pending.len() < up.inflight_max)
        {
            match self.wanting.pop_front() {
                None => break,
                Some(Item::Session(handle)) => self.session_send(now, handle),
                Some(Item::Claim(claim)) => self.claim_send(now, claim),
                Some(Item::Call(call)) => self.call_send(now, call),
                Some(Item::Write(write)) => self.write_send(now, write),
                Some(Item::Post(post)) => self.post_send(now, post),
            }
        }
    }
}
