//! The core: inputs and calls in, actions out.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::ToString;
use alloc::vec::Vec;
use palisade_types::{ClusterId, Refusal, Reply, RequestId, Rng, SessionId, Signature, Ticket, Time};
use palisade_wire::{Member, Push, Request};

use crate::api::{
    Action, CallId, ClaimId, Event, Input, LinkError, LinkId, LinkRole, LostReason, Relay, SessionHandle,
    WriteId,
};
use crate::call::Call;
use crate::claim::Claim;
use crate::config::{CoreConfig, Layout, NoEndpoints, SideLinks};
use crate::connection::{Change, Connection, Incoming, Left, Order};
use crate::endpoints::Endpoints;
use crate::link::{Peer, Pending};
use crate::part::Routing;
use crate::resources::{PostId, Registry};
use crate::session::Session;
use crate::table::Table;
use crate::timers::{Item, Timers};
use crate::write::Write;

/// What a request on the way is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum What {
    /// Open, attach or close.
    Session(SessionHandle),
    Renew(Vec<SessionHandle>),
    /// Acquire, cancel or release.
    Claim(ClaimId),
    Call(CallId),
    /// Put, delete, or a release that gives one up.
    Write(WriteId),
    /// A key's claim to a resource.
    Post(PostId),
}

/// A client of one shard: any number of sessions, claims and reads over one link.
#[derive(Debug)]
pub struct Core {
    pub(crate) config: CoreConfig,
    pub(crate) rng: Rng,
    pub(crate) endpoints: Endpoints,
    pub(crate) connection: Connection<What>,
    /// When to reattach to a node that has just become the leader. `FAR` otherwise.
    pub(crate) reattach_at: Time,
    /// The last renewal that was sent.
    pub(crate) renewal: RequestId,
    pub(crate) sessions: Table<SessionHandle, Session>,
    pub(crate) by_id: BTreeMap<SessionId, SessionHandle>,
    pub(crate) claims: Table<ClaimId, Claim>,
    pub(crate) calls: BTreeMap<CallId, Call>,
    pub(crate) writes: BTreeMap<WriteId, Write>,
    pub(crate) registry: Registry,
    pub(crate) timers: Timers,
    /// When each open session counts as lost. Its timer sees to that.
    pub(crate) expiries: Timers,
    /// Who may have something to send. Whether it has is looked up when its turn comes.
    pub(crate) wanting: VecDeque<Item>,
    /// Some session is due for a renewal.
    pub(crate) renewals_due: bool,
    pub(crate) next_handle: u64,
    /// The time of the last input or call, unless the side links were tended since. That is done once for all that a
    /// shell hands over before it asks for actions.
    untended: Option<Time>,
    pub(crate) actions: VecDeque<Action>,
    pub(crate) routing: Routing,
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
        Ok(Core {
            endpoints: Endpoints::new(&config),
            connection: Connection::new(config.clone(), rng.fork(), now),
            next_handle: config.first_number(),
            config,
            rng,
            reattach_at: Time::FAR,
            renewal: RequestId(0),
            sessions: Table::new(),
            by_id: BTreeMap::new(),
            claims: Table::new(),
            calls: BTreeMap::new(),
            writes: BTreeMap::new(),
            registry: Registry::new(seed),
            timers: Timers::default(),
            expiries: Timers::default(),
            wanting: VecDeque::new(),
            renewals_due: false,
            untended: None,
            actions: VecDeque::new(),
            routing: Routing::default(),
        })
    }

    /// Lets it keep links beside the main one. Call it before anything else.
    pub fn allow_side_links(&mut self, allowed: SideLinks) {
        self.connection.allow_side_links(allowed);
    }

    /// What a link is for, unless it has ended.
    pub fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.connection.role(link)
    }

    /// The follower through which a link that is dialed must go. See [`CoreConfig::uses_relays`].
    pub fn relay(&self, link: LinkId) -> Option<&Relay> {
        self.connection.relay(link)
    }

    /// Takes an input. Deadlines that have passed come first, whatever the input is.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        self.run_timers(now);
        match input {
            // Most ticks are for other timers, and need no look at every session.
            Input::Tick if !self.connection.is_late(now) => {}
            Input::Tick => {
                if let Some(error) = self.connection.overdue(now, self.time_left(now)) {
                    self.close_link(now, error);
                }
            }
            Input::Connected { link } => {
                let left = self.time_left(now);
                self.connection.connected(now, link, self.purpose(left), left, &self.endpoints);
            }
            Input::Disconnected { link } => {
                if self.connection.disconnected(now, link) {
                    self.close_link(now, LinkError::Closed);
                }
            }
            Input::Received { link, bytes } => {
                if let Err(error) = self.received(now, link, bytes) {
                    let is_foreign = error.is_other_cluster();
                    self.close_link(now, error);
                    if is_foreign && self.endpoints.is_replaced() {
                        self.cluster_reset();
                    }
                }
            }
        }
        self.settle(now);
    }

    /// Shows this token in the next hello. Call it before each [`Input::Connected`] whose connection may carry one.
    pub fn show_token(&mut self, token: &[u8]) {
        self.connection.token = token.to_vec();
    }

    /// The node has sent a byte of its TLS handshake ahead, after [`Input::Connected`]: it lives, and has others to serve
    /// first. A client with a session gives it more time.
    pub fn queued(&mut self, now: Time, link: LinkId) {
        // A session needs the leader, and when all clients have lost it at once, to leave only lengthens the queue.
        // Whoever has none may be served elsewhere.
        let left = self.time_left(now);
        match left < Duration::MAX {
            true => self.connection.queued(now, link, left),
            false => self.connection.prolong(link, now),
        }
    }

    /// The node has proved itself in a TLS handshake, after [`Input::Connected`]. It gets more time to greet.
    pub fn secured(&mut self, now: Time, link: LinkId) {
        self.connection.secured(now, link, self.time_left(now));
    }

    /// Replaces a working connection by a new one to the same node, for example to show a new certificate. It does
    /// nothing while an operator's call is unanswered, whose repeat might be refused: ask again later.
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        self.run_timers(now);
        let must_stay = self.calls.values().any(|call| call.request.is_some() && call.is_operators());
        if !(must_stay && self.connection.main_link() == Some(link))
            && let Some(left) = self.connection.redial(now, link)
        {
            self.link_down(left);
        }
        self.settle(now);
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self) -> Option<Action> {
        if let Some(now) = self.untended.take() {
            self.connection.tend(now, self.need(), &mut self.endpoints);
        }
        match self.connection.take_order() {
            Some(Order::Dial(link, endpoint)) => return Some(Action::Dial { link, endpoint }),
            Some(Order::Hangup(link)) => return Some(Action::Hangup { link }),
            None => {}
        }
        let output = || self.connection.take_output().map(|(link, bytes)| Action::Send { link, bytes });
        self.actions.pop_front().or_else(output)
    }

    /// When to hand over [`Input::Tick`]; [`Time::FAR`] when nothing is due.
    pub fn next_deadline(&self) -> Time {
        let own = self.timers.next().min(self.reattach_at).min(self.untended.unwrap_or(Time::FAR));
        self.connection.deadline(!self.is_idle()).min(own)
    }

    /// When the first session is lost unless it is renewed; [`Time::FAR`] if none is open. No tick may come later than
    /// this, while the others may be a little late.
    pub fn next_expiry(&self) -> Time {
        self.expiries.next()
    }

    /// Whether nothing is left to do: no session, no read, no release on its way.
    pub fn is_idle(&self) -> bool {
        self.sessions.is_empty() && self.calls.is_empty() && !self.registry.has_guests()
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.actions.push_back(Action::Event(event));
    }

    pub(crate) fn new_handle(&mut self) -> u64 {
        self.next_handle += 1;
        self.next_handle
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

    /// Gives the link up. The connection plans the next.
    pub(crate) fn close_link(&mut self, now: Time, error: LinkError) {
        let demand = self.demand(now);
        if let Some(left) = self.connection.close(now, error, demand, &mut self.endpoints) {
            self.link_down(left);
        }
    }

    fn link_up(&mut self, Peer { node, leader, .. }: Peer) {
        self.event(Event::LinkUp { endpoint: self.connection.address().into(), node, leader });
    }

    fn link_down(&mut self, Left { endpoint, error, .. }: Left<What>) {
        self.event(Event::LinkDown { endpoint, error });
        self.reattach_at = Time::FAR;
        self.wanting.clear();
        self.detach_all(|_| true);
    }

    fn received(&mut self, now: Time, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        self.connection.receive(now, link, bytes, &mut self.endpoints);
        while let Some(incoming) = self.connection.next_incoming(link, &mut self.endpoints)? {
            match incoming {
                Incoming::Hello(peer) => {
                    self.link_up(peer);
                    self.everybody_wants();
                }
                Incoming::Leader(before) => self.leader_changed(now, before),
                Incoming::Reply(request, reply, signature) => self.reply(now, request, reply, signature)?,
                Incoming::Push(push, signature) => self.push(now, push, signature),
            }
        }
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
        Pending { id, what, sent }: Pending<What>,
        reply: Reply,
        signature: Option<Signature>,
    ) -> Result<(), LinkError> {
        if id == self.renewal {
            self.connection.set_due(Time::FAR);
        }
        if let Reply::Refused(refusal) = reply {
            self.refused(now, id, what, refusal);
            return Ok(());
        }
        self.connection.served(&mut self.endpoints);
        let fits = match what {
            What::Session(handle) => self.session_reply(now, handle, id, &reply),
            What::Renew(handles) => self.renew_reply(now, &handles, sent, reply),
            What::Claim(claim) => self.claim_reply(now, claim, id, reply, signature),
            What::Call(call) => self.call_reply(call, reply),
            What::Write(write) => self.write_reply(write, &reply),
            What::Post(post) => self.post_reply(post, reply),
        };
        if fits { Ok(()) } else { Err(LinkError::Protocol("an answer to another question".to_string())) }
    }

    fn refused(&mut self, now: Time, id: RequestId, what: What, refusal: Refusal) {
        if let Refusal::NotLeader { leader } | Refusal::Interrupted { leader } = refusal {
            return self.refused_as_follower(now, &what, leader);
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
            Push::Offered { session, ticket } => {
                if let Some(claim) = self.find_grantee(session, ticket) {
                    self.claim_offered(claim);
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
            // These concern the connection, or proxies and watches, which have connections of their own.
            Push::LeaderChanged { .. }
            | Push::AwaitedElsewhere { .. }
            | Push::MembersChanged { .. }
            | Push::Dismissed { .. }
            | Push::Events { .. }
            | Push::Progress { .. }
            | Push::WatchEnded { .. } => {}
        }
    }

    fn find_claim(&self, session: SessionId, ticket: Ticket) -> Option<ClaimId> {
        self.sessions.get(self.by_id.get(&session)?)?.tickets.get(&ticket).copied()
    }

    /// The cluster in use, and its members as a node last listed them.
    pub fn cluster(&self) -> Option<(ClusterId, &[Member])> {
        Some((self.endpoints.cluster?, &self.endpoints.members))
    }

    /// What the last hello has told of the cluster.
    pub fn layout(&self) -> Option<Layout> {
        self.endpoints.layout()
    }

    /// The refusal of a request that the connected node would not understand.
    pub(crate) fn too_new(&self, request: &Request) -> Option<Refusal> {
        self.connection.peer()?.too_new(request)
    }

    /// A request in the terms of the connected node, or else that refusal.
    #[inline]
    pub(crate) fn understood(&self, request: Request) -> Result<Request, Refusal> {
        let Some(peer) = self.connection.peer().filter(|peer| peer.too_new(&request).is_some()) else {
            return Ok(request);
        };
        let request = request.in_version(peer.version);
        peer.too_new(&request).map_or(Ok(request), Err)
    }

    /// After every input and call: connects, moves on, or sends what is to be sent.
    pub(crate) fn settle(&mut self, now: Time) {
        if self.is_misrouted() {
            return;
        }
        if self.connection.main_link().is_none() && self.is_newly_awaited() {
            self.connection.hurry();
        }
        while let need = self.need()
            && let Some(step) = self.connection.due_step(now, need)
        {
            match self.connection.step(now, step, (need, self.demand(now)), &mut self.endpoints) {
                Some(Change::Left(left)) => self.link_down(left),
                Some(Change::Promoted(peer)) => {
                    self.link_up(peer);
                    self.reattach(now);
                }
                None => {}
            }
        }
        if self.connection.peer().is_some() {
            self.pump(now);
        }
        if ::core::mem::take(&mut self.routing.has_greeted) {
            return self.settle(now);
        }
        self.untended = Some(now);
    }

    /// Sends what wants to be sent, renewals first, the rest as far as the server takes it.
    fn pump(&mut self, now: Time) {
        self.reattach_if_due(now);
        if self.renewals_due {
            self.send_renewals(now);
        }
        while self.connection.has_room() {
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
