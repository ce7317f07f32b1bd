//! Any number of watches on few connections.
//!
//! A *line* is a [`Connection`] with the watches that it carries. A new watch takes the first line with room, and a line
//! without watches is closed. A refusal that concerns one watch leaves the line and its other watches alone.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::{Actor, LimitKind, NodeId, Refusal, Reply, Rng, Selector, Time};
use palisade_wire::{Errand, Push, Request};

use super::stream::{Flow, Position, Stream, Told, watch_of};
use super::{DEMAND, Listing, NoteItem, SILENCE, WatchError, WatchFrom, WatchItem, need};
use crate::api::{Input, LinkError, LinkId, LinkRole};
use crate::config::{CoreConfig, NoEndpoints, SideLinks};
use crate::connection::{Change, Connection, Incoming, Left, Order};
use crate::endpoints::Endpoints;

/// Watches on a line, until a node says that it takes fewer.
const PER_LINE: usize = 1_000;

/// The caller's number for a watch. It must never be used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub u64);

/// What one of many watches tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchNews {
    /// As [`super::WatchAction::Item`].
    Item(WatchItem),
    /// As [`super::WatchAction::Note`].
    Note(NoteItem),
    /// No node serves it at present. Its next item says that one does again.
    Broken,
    /// It is over. One that has never stood also ends at a limit of rate; others wait for that.
    Failed(WatchError),
}

/// What is to be done outside.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchesAction {
    /// As [`crate::Action::Dial`], but other links stay.
    Dial { link: LinkId, endpoint: String },
    /// As [`crate::Action::Hangup`].
    Hangup { link: LinkId },
    /// As [`crate::Action::Send`].
    Send { link: LinkId, bytes: Vec<u8> },
    /// Tell the application.
    News(WatchId, WatchNews),
    /// A node has let a line in.
    LinkUp { endpoint: String },
    /// For logs: a connection was given up.
    LinkDown { endpoint: String, error: LinkError },
}

type LineId = u64;

#[derive(Debug)]
struct Line {
    /// A request is about this watch, or is an unwatch.
    connection: Connection<Option<WatchId>>,
    /// The node that it was opened for.
    aim: Option<NodeId>,
    watches: BTreeSet<WatchId>,
    to_ask: BTreeSet<WatchId>,
    to_unwatch: Vec<WatchId>,
    /// Its place in [`Watches::deadlines`].
    deadline: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The present link knows nothing of it.
    Unasked,
    Asked,
    Accepted,
}

#[derive(Debug)]
struct Carried {
    stream: Stream,
    line: LineId,
    stage: Stage,
    has_stood: bool,
}

/// Watches without I/O, driven like [`super::Watch`]. Each goes on behind its own cursor when its connection changes.
#[derive(Debug)]
pub struct Watches {
    config: CoreConfig,
    rng: Rng,
    endpoints: Endpoints,
    side_links: Option<SideLinks>,
    token: Vec<u8>,
    watches: BTreeMap<WatchId, Carried>,
    lines: BTreeMap<LineId, Line>,
    last_line: LineId,
    per_line: usize,
    /// Lines that may have room.
    roomy: BTreeSet<LineId>,
    /// Lines that [`Watches::settle`] has to look at.
    touched: BTreeSet<LineId>,
    /// Lines that may have bytes to send.
    sending: BTreeSet<LineId>,
    links: BTreeMap<LinkId, LineId>,
    deadlines: BTreeSet<(Time, LineId)>,
    /// Watches that were told to ask again later.
    paused: BTreeSet<(Time, WatchId)>,
    actions: VecDeque<WatchesAction>,
}

impl Watches {
    /// No watches, and no connection. The seed is for jitter, and for which nodes are asked first.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(config: CoreConfig, seed: u64) -> Result<Watches, NoEndpoints> {
        if config.endpoints.is_empty() {
            return Err(NoEndpoints);
        }
        Ok(Watches {
            endpoints: Endpoints::new(&config),
            config,
            rng: Rng::new(seed),
            side_links: None,
            token: Vec::new(),
            watches: BTreeMap::new(),
            lines: BTreeMap::new(),
            last_line: 0,
            per_line: PER_LINE,
            roomy: BTreeSet::new(),
            touched: BTreeSet::new(),
            sending: BTreeSet::new(),
            links: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            paused: BTreeSet::new(),
            actions: VecDeque::new(),
        })
    }

    /// As [`crate::Core::allow_side_links`], for each line.
    pub fn allow_side_links(&mut self, allowed: SideLinks) {
        self.side_links = Some(allowed);
    }

    /// As [`crate::Core::role`].
    pub fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.lines.get(self.links.get(&link)?)?.connection.role(link)
    }

    /// Begins a watch.
    pub fn add(&mut self, now: Time, id: WatchId, selector: Selector, from: WatchFrom) {
        self.place(now, id, Stream::new(selector, from), false);
        self.settle(now);
    }

    /// Ends a watch, unless it is over. News of it that have not been polled yet still come.
    pub fn remove(&mut self, now: Time, id: WatchId) {
        self.take(id);
        self.settle(now);
    }

    /// Ends all watches, and returns which they were.
    pub fn clear(&mut self, now: Time) -> Vec<WatchId> {
        let all: Vec<WatchId> = self.watches.keys().copied().collect();
        all.iter().for_each(|id| drop(self.take(*id)));
        self.settle(now);
        all
    }

    /// Takes an input.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        match input {
            Input::Tick => self.tick(now),
            Input::Connected { link } => {
                if let Some(line) = self.touch(link).and_then(|at| self.lines.get_mut(&at)) {
                    line.connection.token.clone_from(&self.token);
                    line.connection.connected(now, link, Errand::Visit, DEMAND.left, &self.endpoints);
                }
            }
            Input::Disconnected { link } => {
                if let Some(at) = self.touch(link) {
                    self.links.remove(&link);
                    self.actions.push_back(WatchesAction::Hangup { link });
                    if self.lines.get_mut(&at).is_some_and(|line| line.connection.disconnected(now, link)) {
                        self.close_link(now, at, LinkError::Closed);
                    }
                }
            }
            Input::Received { link, bytes } => {
                if let Some(at) = self.touch(link)
                    && let Err(error) = self.received(now, at, link, bytes)
                {
                    self.close_link(now, at, error);
                }
            }
        }
        self.settle(now);
    }

    /// As [`crate::Core::show_token`].
    pub fn show_token(&mut self, token: &[u8]) {
        self.token = token.to_vec();
    }

    /// As [`crate::Core::secured`].
    pub fn secured(&mut self, now: Time, link: LinkId) {
        if let Some(line) = self.touch(link).and_then(|at| self.lines.get_mut(&at)) {
            line.connection.secured(now, link, DEMAND.left);
        }
        self.settle(now);
    }

    /// As [`super::Watch::reconnect`].
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        let is_listing = |id| self.watches.get(id).is_some_and(|watch| watch.stream.is_listing());
        if let Some(&at) = self.links.get(&link)
            && let Some(line) = self.lines.get_mut(&at)
            && !line.watches.iter().any(is_listing)
        {
            if line.connection.redial(now, link).is_some() {
                self.forget_link(at);
            }
            self.touched.insert(at);
            self.settle(now);
        }
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self) -> Option<WatchesAction> {
        if let Some(action) = self.actions.pop_front() {
            return Some(action);
        }
        loop {
            let line = self.lines.get_mut(&self.sending.pop_first()?);
            if let Some((link, bytes)) = line.and_then(|line| line.connection.take_output()) {
                return Some(WatchesAction::Send { link, bytes });
            }
        }
    }

    /// When to hand over [`Input::Tick`].
    pub fn next_deadline(&self) -> Time {
        let line = self.deadlines.first().map_or(Time::FAR, |(at, _)| *at);
        line.min(self.paused.first().map_or(Time::FAR, |(at, _)| *at))
    }

    /// The line of a link that is still in use.
    fn touch(&mut self, link: LinkId) -> Option<LineId> {
        let at = *self.links.get(&link)?;
        self.touched.insert(at);
        Some(at)
    }

    fn tick(&mut self, now: Time) {
        while let Some(&(_, id)) = self.paused.first().filter(|(at, _)| *at <= now) {
            self.paused.pop_first();
            if self.watches.get(&id).is_some_and(|watch| watch.stage == Stage::Unasked) {
                self.ask_again(id);
            }
        }
        let due: Vec<LineId> = self.deadlines.range(..=(now, LineId::MAX)).map(|(_, at)| *at).collect();
        for at in due {
            self.touched.insert(at);
            let line = self.lines.get_mut(&at);
            if let Some(error) = line.and_then(|line| line.connection.overdue(now, DEMAND.left)) {
                self.close_link(now, at, error);
            }
        }
    }

    /// Closes the lines that have become empty, and lets the others dial and ask.
    fn settle(&mut self, now: Time) {
        while let Some(at) = self.touched.pop_first() {
            self.move_line(now, at);
            let Some(line) = self.lines.get_mut(&at) else { continue };
            self.deadlines.remove(&(line.deadline, at));
            if line.watches.is_empty() {
                line.connection.hang_up();
                self.take_orders(at);
                self.lines.remove(&at);
                self.roomy.remove(&at);
                continue;
            }
            while line.connection.has_room() {
                // These go first: they make room at the node.
                if let Some(id) = line.to_unwatch.pop() {
                    line.connection.send(now, None, &Request::Unwatch { watch: id.0 });
                    continue;
                }
                let Some(id) = line.to_ask.pop_first() else { break };
                if let Some(watch) = self.watches.get_mut(&id) {
                    line.connection.send(now, Some(id), &watch.stream.request(id.0));
                    watch.stage = Stage::Asked;
                }
            }
            line.connection.tend(now, need(line.connection.peer()), &mut self.endpoints);
            line.deadline = line.connection.deadline(true);
            self.deadlines.insert((line.deadline, at));
            self.sending.insert(at);
            self.take_orders(at);
        }
    }

    /// Lets a line that has watches dial, or change over to a side link.
    fn move_line(&mut self, now: Time, at: LineId) {
        while let Some(line) = self.lines.get_mut(&at).filter(|line| !line.watches.is_empty())
            && let need = need(line.connection.peer())
            && let Some(step) = line.connection.due_step(now, need)
        {
            match line.connection.step(now, step, (need, DEMAND), &mut self.endpoints) {
                Some(Change::Left(left)) => self.link_down(at, left),
                Some(Change::Promoted(_)) => {
                    self.actions
                        .push_back(WatchesAction::LinkUp { endpoint: line.connection.address().into() });
                }
                None => {}
            }
        }
    }

    fn take_orders(&mut self, at: LineId) {
        while let Some(order) = self.lines.get_mut(&at).and_then(|line| line.connection.take_order()) {
            self.actions.push_back(match order {
                Order::Dial(link, endpoint) => {
                    self.links.insert(link, at);
                    WatchesAction::Dial { link, endpoint }
                }
                Order::Hangup(link) => {
                    self.links.remove(&link);
                    WatchesAction::Hangup { link }
                }
            });
        }
    }

    /// Gives a watch to a line.
    fn place(&mut self, now: Time, id: WatchId, stream: Stream, has_stood: bool) {
        let at = self.line_with_room(&stream).unwrap_or_else(|| self.open_line(now, &stream));
        if let Some(line) = self.lines.get_mut(&at) {
            line.watches.insert(id);
            if line.watches.len() >= self.per_line {
                self.roomy.remove(&at);
            }
        }
        self.watches.insert(id, Carried { stream, line: at, stage: Stage::Unasked, has_stood });
        self.ask_again(id);
    }

    fn line_with_room(&self, stream: &Stream) -> Option<LineId> {
        let suits = |line: &Line| {
            let node = line.connection.peer().map(|peer| peer.node).or(line.aim);
            !node.is_some_and(|node| stream.avoids(node))
        };
        self.roomy.iter().copied().find(|at| self.lines.get(at).is_some_and(suits))
    }

    /// A line to any node, or to one that has not turned this watch away.
    fn open_line(&mut self, now: Time, stream: &Stream) -> LineId {
        let nodes = || self.endpoints.members.iter().map(|member| member.node);
        let aim =
            nodes().find(|node| !stream.avoids(*node)).filter(|_| nodes().any(|node| stream.avoids(node)));
        let mut config = self.config.clone();
        let route = aim.and_then(|node| self.endpoints.route(node));
        if let Some(route) = route.filter(|route| !self.endpoints.is_unproven(route)) {
            config.endpoints = alloc::vec![route.address.clone()];
        }
        let mut connection = Connection::new(config, self.rng.fork(), now);
        if let Some(allowed) = self.side_links {
            connection.allow_side_links(allowed);
        }
        let line = Line {
            connection,
            aim,
            watches: BTreeSet::new(),
            to_ask: BTreeSet::new(),
            to_unwatch: Vec::new(),
            deadline: Time::FAR,
        };
        self.last_line += 1;
        self.lines.insert(self.last_line, line);
        self.roomy.insert(self.last_line);
        self.last_line
    }

    /// Takes a watch off its line.
    fn take(&mut self, id: WatchId) -> Option<Carried> {
        let watch = self.watches.remove(&id)?;
        let line = self.lines.get_mut(&watch.line)?;
        line.watches.remove(&id);
        line.to_ask.remove(&id);
        if watch.stage != Stage::Unasked {
            line.to_unwatch.push(id);
        }
        if line.watches.len() < self.per_line {
            self.roomy.insert(watch.line);
        }
        self.touched.insert(watch.line);
        Some(watch)
    }

    fn ask_again(&mut self, id: WatchId) {
        let Some(watch) = self.watches.get_mut(&id) else { return };
        if ::core::mem::replace(&mut watch.stage, Stage::Unasked) == Stage::Accepted {
            self.actions.push_back(WatchesAction::News(id, WatchNews::Broken));
        }
        if let Some(line) = self.lines.get_mut(&watch.line) {
            line.to_ask.insert(id);
            self.touched.insert(watch.line);
        }
    }

    fn fail(&mut self, id: WatchId, error: WatchError) {
        self.take(id);
        self.actions.push_back(WatchesAction::News(id, WatchNews::Failed(error)));
    }

    fn close_link(&mut self, now: Time, at: LineId, error: LinkError) {
        let Some(line) = self.lines.get_mut(&at) else { return };
        if let Some(left) = line.connection.close(now, error, DEMAND, &mut self.endpoints) {
            self.link_down(at, left);
        }
    }

    fn link_down(&mut self, at: LineId, Left { endpoint, error, .. }: Left<Option<WatchId>>) {
        self.forget_link(at);
        if error.is_other_cluster() && self.endpoints.is_replaced() {
            self.cluster_reset();
        }
        self.actions.push_back(WatchesAction::LinkDown { endpoint, error });
    }

    /// The next link of a line asks for all its watches.
    fn forget_link(&mut self, at: LineId) {
        self.touched.insert(at);
        let Some(line) = self.lines.get_mut(&at) else { return };
        line.to_unwatch.clear();
        // A dial that fails must cost nothing for each watch.
        if line.to_ask.len() == line.watches.len() {
            return;
        }
        let asked: Vec<WatchId> = line.watches.difference(&line.to_ask).copied().collect();
        for id in asked {
            if let Some(watch) = self.watches.get_mut(&id) {
                watch.stream.broke();
            }
            self.ask_again(id);
        }
    }

    /// Watches that know nothing of the old cluster go on with the new one, unless a certain one is configured.
    fn cluster_reset(&mut self) {
        let only_one = self.config.cluster.is_some();
        let over = self.watches.iter().filter(|(_, watch)| only_one || watch.stream.cursor().is_some());
        for id in over.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fail(id, WatchError::ClusterReset);
        }
        if !only_one {
            self.endpoints.forget_cluster();
        }
    }

    fn received(&mut self, now: Time, at: LineId, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        if let Some(line) = self.lines.get_mut(&at) {
            line.connection.receive(now, link, bytes, &mut self.endpoints);
        }
        while let Some(line) = self.lines.get_mut(&at)
            && let Some(incoming) = line.connection.next_incoming(link, &mut self.endpoints)?
        {
            match incoming {
                Incoming::Hello(_) => {
                    self.actions
                        .push_back(WatchesAction::LinkUp { endpoint: line.connection.address().into() });
                }
                Incoming::Leader(_) => {}
                Incoming::Reply(request, reply, _) => {
                    // Otherwise it was an unwatch, or the watch has been removed since.
                    if let Some(id) = request.what.filter(|id| line.watches.contains(id)) {
                        self.reply(now, at, id, reply)?;
                    }
                }
                Incoming::Push(push, _) => self.push(now, at, push)?,
            }
        }
        Ok(())
    }

    fn reply(&mut self, now: Time, at: LineId, id: WatchId, reply: Reply) -> Result<(), LinkError> {
        match reply {
            Reply::Watching { watch, cluster, shard, revision } if watch == id.0 => {
                self.watching(now, at, id, (cluster, shard, revision));
                Ok(())
            }
            Reply::Refused(refusal) => self.refused(now, at, id, refusal),
            _ => Err(LinkError::Protocol("an answer to another question".to_string())),
        }
    }

    fn watching(&mut self, now: Time, at: LineId, id: WatchId, position: Position) {
        let (Some(line), Some(watch)) = (self.lines.get_mut(&at), self.watches.get_mut(&id)) else { return };
        line.connection.set_due(now + SILENCE);
        line.connection.served(&mut self.endpoints);
        (watch.stage, watch.has_stood) = (Stage::Accepted, true);
        let accepted = watch.stream.accepted(position, &mut queue(&mut self.actions, id));
        if let Err(error) = accepted {
            self.fail(id, error);
        }
    }

    fn refused(&mut self, now: Time, at: LineId, id: WatchId, refusal: Refusal) -> Result<(), LinkError> {
        let node = self.lines.get(&at).and_then(|line| line.connection.peer()).map(|peer| peer.node);
        let members = self.endpoints.members.len();
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        watch.stage = Stage::Unasked;
        match (refusal.limit_kind(), refusal) {
            (_, Refusal::ClusterReset) => self.fail(id, WatchError::ClusterReset),
            (_, Refusal::Compacted { .. }) => {
                if !watch.stream.tries_elsewhere(node, members) {
                    watch.stream.relist(Listing::Compacted);
                }
                self.move_on(now, id);
            }
            (Some(LimitKind::WatchesPerConnection), Refusal::QuotaExceeded { limit, .. }) => {
                self.lower_per_line(usize::try_from(limit).unwrap_or(PER_LINE).max(1));
                self.move_on(now, id);
            }
            (Some(LimitKind::WatchesPerNode), _) if watch.stream.tries_elsewhere(node, members) => {
                self.move_on(now, id);
            }
            (_, Refusal::Busy { retry_after_ms }) if watch.has_stood => {
                let pause = Duration::from_millis(retry_after_ms.into()).max(self.config.backoff_min);
                self.paused.insert((now + pause, id));
            }
            (_, refusal @ (Refusal::Busy { .. } | Refusal::QuotaExceeded { .. })) => {
                self.fail(id, WatchError::Refused(refusal));
            }
            (_, refusal) if refusal.is_final() => self.fail(id, WatchError::Refused(refusal)),
            (_, Refusal::NotLeader { leader }) => return Err(LinkError::NotLeader { leader }),
            (_, refusal) => return Err(LinkError::Refusing(refusal)),
        }
        Ok(())
    }

    fn lower_per_line(&mut self, limit: usize) {
        if limit < self.per_line {
            self.per_line = limit;
            self.roomy.retain(|at| self.lines.get(at).is_some_and(|line| line.watches.len() < limit));
        }
    }

    /// Finds a line anew for a watch that was refused.
    fn move_on(&mut self, now: Time, id: WatchId) {
        if let Some(Carried { stream, has_stood, .. }) = self.take(id) {
            self.place(now, id, stream, has_stood);
        }
    }

    fn push(&mut self, now: Time, at: LineId, push: Push) -> Result<(), LinkError> {
        let (Some(id), Some(line)) = (watch_of(&push).map(WatchId), self.lines.get_mut(&at)) else {
            return Ok(());
        };
        line.connection.set_due(now + SILENCE);
        let stands = |watch: &&mut Carried| watch.line == at && watch.stage == Stage::Accepted;
        let Some(watch) = self.watches.get_mut(&id).filter(stands) else { return Ok(()) };
        let flow = watch.stream.push(push, &mut queue(&mut self.actions, id))?;
        if flow == Flow::Ended {
            self.ask_again(id);
        }
        Ok(())
    }
}

fn queue(actions: &mut VecDeque<WatchesAction>, id: WatchId) -> impl FnMut(Told, Option<Actor>) {
    move |told, _| {
        let news = match told {
            Told::Item(item) => WatchNews::Item(item),
            Told::Note(note) => WatchNews::Note(note),
        };
        actions.push_back(WatchesAction::News(id, news));
    }
}
