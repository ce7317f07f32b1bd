//! The streams of any number of watches in one shard, on few connections.
//!
//! A *line* is a [`Connection`] with the watches that it carries. A new watch takes the first line with room, and a line
//! without watches is closed. A refusal that concerns one watch leaves the line and its other watches alone.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::ToString;
use alloc::vec::Vec;
use palisade_types::{Actor, LimitKind, NodeId, Refusal, Reply, Rng, ShardId, Time};
use palisade_wire::{Errand, Push, Request};

use super::merge::Cue;
use super::stream::{Flow, Position, Stream, Told, watch_of};
use super::{DEMAND, Listing, SILENCE, WatchError, WatchId, WatchNews, WatchesAction, need};
use crate::api::{Input, LinkError, LinkId, LinkRole};
use crate::config::{CoreConfig, SideLinks};
use crate::connection::{Change, Connection, Incoming, Left, Order};
use crate::endpoints::Endpoints;

/// Watches on a line, until a node says that it takes fewer.
const PER_LINE: usize = 1_000;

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
    /// Its place in [`Lines::deadlines`].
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

/// Nothing is dialed or asked before [`Lines::settle`], so its owner can first act on what has happened.
#[derive(Debug)]
pub(super) struct Lines {
    config: CoreConfig,
    rng: Rng,
    pub(super) endpoints: Endpoints,
    pub(super) side_links: Option<SideLinks>,
    watches: BTreeMap<WatchId, Carried>,
    /// Those that are on no line until they are to list.
    held: BTreeMap<WatchId, Carried>,
    /// The line that stays until it is greeted, with watches or without.
    scout: Option<LineId>,
    /// Another cluster answers for most members.
    pub(super) is_replaced: bool,
    lines: BTreeMap<LineId, Line>,
    last_line: LineId,
    per_line: usize,
    /// Lines that may have room.
    roomy: BTreeSet<LineId>,
    /// Lines that [`Lines::settle`] has to look at.
    touched: BTreeSet<LineId>,
    /// Lines that may have bytes to send.
    sending: BTreeSet<LineId>,
    links: BTreeMap<LinkId, LineId>,
    deadlines: BTreeSet<(Time, LineId)>,
    /// Watches that were told to ask again later.
    paused: BTreeSet<(Time, WatchId)>,
    pub(super) actions: VecDeque<WatchesAction>,
}

impl Lines {
    pub(super) fn new(config: CoreConfig, endpoints: Endpoints, rng: Rng) -> Lines {
        Lines {
            config,
            rng,
            endpoints,
            side_links: None,
            watches: BTreeMap::new(),
            held: BTreeMap::new(),
            scout: None,
            is_replaced: false,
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
        }
    }

    pub(super) fn shard(&self) -> ShardId {
        self.config.shard
    }

    pub(super) fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.lines.get(self.links.get(&link)?)?.connection.role(link)
    }

    /// Begins a stream. One of this watch that has not been asked for gives way to it.
    pub(super) fn add(&mut self, now: Time, id: WatchId, stream: Stream) {
        match self.watches.get_mut(&id) {
            Some(watch) => watch.stream = stream,
            None => self.place(now, id, stream, false),
        }
    }

    pub(super) fn remove(&mut self, id: WatchId) {
        self.held.remove(&id);
        self.take(id);
    }

    pub(super) fn follow(&mut self, now: Time, id: WatchId, cue: Cue) {
        let Some(mut watch) = self.take(id).or_else(|| self.held.remove(&id)) else { return };
        // The next request has the same number, and must not get the answer to the last.
        if let Some(line) = self.lines.get_mut(&watch.line).filter(|_| watch.stage == Stage::Asked) {
            line.connection.disown(|about| *about == Some(id));
        }
        watch.stage = Stage::Unasked;
        match cue {
            Cue::Hold => drop(self.held.insert(id, watch)),
            Cue::List(why) => {
                watch.stream.relist(why);
                self.place(now, id, watch.stream, watch.has_stood);
            }
        }
    }

    /// Gets a hello, unless a line is there that would notice another cluster.
    pub(super) fn scout(&mut self, now: Time) {
        if self.lines.is_empty() {
            self.scout = Some(self.open_line(now, |_| false));
            self.touched.extend(self.scout);
        }
    }

    pub(super) fn recall_scout(&mut self) {
        self.touched.extend(self.scout.take());
    }

    /// A hello shows this token.
    pub(super) fn handle(&mut self, now: Time, input: Input<'_>, token: &[u8]) {
        match input {
            Input::Tick => self.tick(now),
            Input::Connected { link } => {
                if let Some(line) = self.touch(link).and_then(|at| self.lines.get_mut(&at)) {
                    line.connection.token = token.to_vec();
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
    }

    pub(super) fn secured(&mut self, now: Time, link: LinkId) {
        if let Some(line) = self.touch(link).and_then(|at| self.lines.get_mut(&at)) {
            line.connection.secured(now, link, DEMAND.left);
        }
    }

    pub(super) fn reconnect(&mut self, now: Time, link: LinkId) {
        let is_listing = |id| self.watches.get(id).is_some_and(|watch| watch.stream.is_listing());
        if let Some(&at) = self.links.get(&link)
            && let Some(line) = self.lines.get_mut(&at)
            && !line.watches.iter().any(is_listing)
        {
            if line.connection.redial(now, link).is_some() {
                self.forget_link(at);
            }
            self.touched.insert(at);
        }
    }

    pub(super) fn take_output(&mut self) -> Option<WatchesAction> {
        loop {
            let line = self.lines.get_mut(&self.sending.pop_first()?);
            if let Some((link, bytes)) = line.and_then(|line| line.connection.take_output()) {
                return Some(WatchesAction::Send { link, bytes });
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Time {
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
    pub(super) fn settle(&mut self, now: Time) {
        while let Some(at) = self.touched.pop_first() {
            self.move_line(now, at);
            let Some(line) = self.lines.get_mut(&at) else { continue };
            self.deadlines.remove(&(line.deadline, at));
            if line.watches.is_empty() && self.scout != Some(at) {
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
        while let Some(line) = self.lines.get_mut(&at)
            && (!line.watches.is_empty() || self.scout == Some(at))
            && let need = need(line.connection.peer())
            && let Some(step) = line.connection.due_step(now, need)
        {
            match line.connection.step(now, step, (need, DEMAND), &mut self.endpoints) {
                Some(Change::Left(left)) => self.link_down(at, left),
                Some(Change::Promoted(_)) => self.link_up(at),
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
        let at =
            self.line_with_room(&stream).unwrap_or_else(|| self.open_line(now, |node| stream.avoids(node)));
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
    fn open_line(&mut self, now: Time, avoids: impl Fn(NodeId) -> bool) -> LineId {
        let nodes = || self.endpoints.members.iter().map(|member| member.node);
        let aim = nodes().find(|node| !avoids(*node)).filter(|_| nodes().any(&avoids));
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

    fn link_up(&mut self, at: LineId) {
        self.scout.take_if(|scout| *scout == at);
        let endpoint = self.lines.get(&at).map(|line| line.connection.address().into());
        self.actions.extend(endpoint.map(|endpoint| WatchesAction::LinkUp { endpoint }));
    }

    fn link_down(&mut self, at: LineId, Left { endpoint, error, .. }: Left<Option<WatchId>>) {
        self.forget_link(at);
        self.is_replaced |= error.is_other_cluster() && self.endpoints.is_replaced();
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

    fn received(&mut self, now: Time, at: LineId, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        if let Some(line) = self.lines.get_mut(&at) {
            line.connection.receive(now, link, bytes, &mut self.endpoints);
        }
        while let Some(line) = self.lines.get_mut(&at)
            && let Some(incoming) = line.connection.next_incoming(link, &mut self.endpoints)?
        {
            match incoming {
                Incoming::Hello(_) => self.link_up(at),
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
    move |told, _| actions.push_back(WatchesAction::News(id, told.into()))
}
