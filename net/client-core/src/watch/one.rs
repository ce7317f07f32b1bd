//! A watch with connections of its own: one in each shard that has some of what it selects.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use palisade_types::{Actor, Cursor, Mutants, Refusal, Reply, Rng, Selector, ShardId, Time};
use palisade_wire::{Errand, Push, Request};

use super::merge::{Cue, Merge, shards_of};
use super::parts::{Failures, Origin, link_of};
use super::stream::{Flow, Position, Stream, Told, watch_of};
use super::{DEMAND, Listing, SILENCE, WatchAction, WatchError, WatchFrom, need};
use crate::api::{Input, LinkError, LinkId, LinkRole};
use crate::config::{CoreConfig, NoEndpoints, SideLinks, shard_of_number};
use crate::connection::{Change, Connection, Incoming, Left, Order};
use crate::endpoints::Endpoints;

/// Items and notes come with the owner of their session.
type Actions = VecDeque<(WatchAction, Option<Actor>)>;

#[derive(Debug)]
struct Part {
    shard: ShardId,
    endpoints: Endpoints,
    connection: Connection<()>,
    /// None if nothing of its shard is watched, or that is not known yet.
    stream: Option<Stream>,
    /// It is to get a hello, with a stream or without.
    is_scout: bool,
    /// Its stream is not to be asked for at present.
    is_held: bool,
    /// The number of the watch on the present connection.
    number: u64,
    /// The node has accepted that watch.
    is_accepted: bool,
    failures: Failures,
}

impl Part {
    fn new(config: CoreConfig, endpoints: Endpoints, rng: Rng, now: Time) -> Part {
        Part {
            shard: config.shard,
            endpoints,
            connection: Connection::new(config, rng, now),
            stream: None,
            is_scout: false,
            is_held: false,
            number: 0,
            is_accepted: false,
            failures: Failures::default(),
        }
    }

    fn needs_link(&self) -> bool {
        self.stream.is_some() || self.is_scout
    }

    fn deadline(&self) -> Time {
        if self.needs_link() { self.connection.deadline(true) } else { Time::FAR }
    }

    /// Asks for the watch, if the connection has greeted.
    fn ask(&mut self, now: Time) {
        if let Some(stream) = self.stream.as_ref().filter(|_| !self.is_held)
            && self.connection.peer().is_some()
        {
            self.number += 1;
            self.connection.send(now, (), &stream.request(self.number));
            self.connection.set_due(Time::FAR);
            self.is_accepted = false;
        }
    }

    fn follow(&mut self, now: Time, cue: Cue) {
        if !self.is_held && self.connection.peer().is_some() {
            self.connection.send(now, (), &Request::Unwatch { watch: self.number });
            self.connection.disown(|()| true);
            self.connection.set_due(Time::FAR);
        }
        (self.is_held, self.is_accepted) = (cue == Cue::Hold, false);
        if let (Cue::List(why), Some(stream)) = (cue, &mut self.stream) {
            stream.relist(why);
            self.ask(now);
        }
    }
}

/// A watch without I/O, driven like [`crate::Core`].
#[derive(Debug)]
pub struct Watch {
    selector: Selector,
    from: WatchFrom,
    only: Option<ShardId>,
    origin: Origin,
    side_links: Option<SideLinks>,
    token: Vec<u8>,
    mutants: Mutants,
    parts: Vec<Part>,
    /// From the first hello on.
    merge: Option<Merge>,
    is_over: bool,
    actions: Actions,
    /// That of the item or note that was polled last.
    actor: Option<Actor>,
}

impl Watch {
    /// A watch that has not begun. The seed is for jitter, and for which node is asked first.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(
        config: CoreConfig,
        selector: Selector,
        from: WatchFrom,
        seed: u64,
        now: Time,
    ) -> Result<Watch, NoEndpoints> {
        if config.endpoints.is_empty() {
            return Err(NoEndpoints);
        }
        let first = Part::new(config.clone(), Endpoints::new(&config), Rng::new(seed), now);
        let mut watch = Watch {
            selector,
            from,
            only: None,
            origin: Origin::new(config, seed),
            side_links: None,
            token: Vec::new(),
            mutants: Mutants::NONE,
            parts: alloc::vec![Part { is_scout: true, ..first }],
            merge: None,
            is_over: false,
            actions: VecDeque::new(),
            actor: None,
        };
        watch.settle(now, 0);
        Ok(watch)
    }

    /// Leaves out what other shards have. Call it before the first input.
    pub fn confine_to(&mut self, shard: ShardId) {
        self.only = Some(shard);
    }

    /// Switches a bug on, for tests. Call it before the first input.
    #[doc(hidden)]
    pub fn set_mutants(&mut self, mutants: Mutants) {
        self.mutants = mutants;
    }

    /// As [`crate::Core::allow_side_links`], for each shard.
    pub fn allow_side_links(&mut self, allowed: SideLinks) {
        self.side_links = Some(allowed);
        self.parts.iter_mut().for_each(|part| part.connection.allow_side_links(allowed));
    }

    /// As [`crate::Core::role`].
    pub fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.parts[self.place_of(link)].connection.role(link)
    }

    /// Where to go on, as far as is known.
    pub fn cursor(&self) -> Option<Cursor> {
        match &self.merge {
            None => self.from.cursor().cloned(),
            Some(merge) if merge.shards().len() > 1 => merge.cursor(),
            Some(_) => self.parts.iter().find_map(|part| part.stream.as_ref()?.cursor()),
        }
    }

    /// Takes an input.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        if self.is_over {
            return;
        }
        let concerned = link_of(&input).map_or(0, |link| self.place_of(link));
        let part = &mut self.parts[concerned];
        let mut error = None;
        match input {
            Input::Tick => {}
            Input::Connected { link } => {
                part.connection.token = ::core::mem::take(&mut self.token);
                part.connection.connected(now, link, Errand::Visit, DEMAND.left, &part.endpoints);
            }
            Input::Disconnected { link } => {
                error = part.connection.disconnected(now, link).then_some(LinkError::Closed)
            }
            Input::Received { link, bytes } => error = self.received(now, concerned, link, bytes).err(),
        }
        self.attend(now, concerned, error);
        // A shell that always has bytes of a busy shard may never get to a tick.
        for at in (0..self.parts.len()).filter(|at| *at != concerned) {
            if self.parts[at].deadline() <= now {
                self.attend(now, at, None);
            }
        }
    }

    /// As [`crate::Core::show_token`].
    pub fn show_token(&mut self, token: &[u8]) {
        self.token = token.to_vec();
    }

    /// As [`crate::Core::secured`].
    pub fn secured(&mut self, now: Time, link: LinkId) {
        let at = self.place_of(link);
        self.parts[at].connection.secured(now, link, DEMAND.left);
    }

    /// The first of [`Watch::endpoints`].
    pub fn endpoint(&self) -> Option<&str> {
        self.endpoints().next().map(|(_, endpoint)| endpoint)
    }

    /// The endpoint of each shard's connection, once the node there has accepted the hello.
    pub fn endpoints(&self) -> impl Iterator<Item = (ShardId, &str)> {
        let greeted = self.parts.iter().filter(|part| part.connection.peer().is_some());
        greeted.map(|part| (part.shard, part.connection.address()))
    }

    /// The shard that is sought at an endpoint.
    pub fn shard_at(&self, endpoint: &str) -> ShardId {
        let part = self.parts.iter().rev().find(|part| part.endpoints.get(endpoint).is_some());
        part.map_or(self.origin.config.shard, |part| part.shard)
    }

    /// As [`crate::Core::reconnect`]. It does nothing during a listing, which would have to begin again.
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        let at = self.place_of(link);
        let part = &mut self.parts[at];
        if part.is_held || !part.stream.as_ref().is_some_and(Stream::is_listing) {
            part.is_accepted &= part.connection.redial(now, link).is_none();
            self.settle(now, at);
        }
    }

    /// The owner of the session in the item or note that was polled last, if it has a name.
    pub fn actor(&self) -> Option<&Actor> {
        self.actor.as_ref()
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self) -> Option<WatchAction> {
        match self.parts.iter_mut().find_map(|part| part.connection.take_order()) {
            Some(Order::Dial(link, endpoint)) => return Some(WatchAction::Dial { link, endpoint }),
            Some(Order::Hangup(link)) => return Some(WatchAction::Hangup { link }),
            None => {}
        }
        let Some((action, actor)) = self.actions.pop_front() else {
            let output = self.parts.iter_mut().find_map(|part| part.connection.take_output());
            return output.map(|(link, bytes)| WatchAction::Send { link, bytes });
        };
        if let WatchAction::Item(_) | WatchAction::Note(_) = action {
            self.actor = actor;
        }
        Some(action)
    }

    /// When to hand over [`Input::Tick`].
    pub fn next_deadline(&self) -> Time {
        self.parts.iter().map(Part::deadline).min().filter(|_| !self.is_over).unwrap_or(Time::FAR)
    }

    /// Every part passes over a link that is not its own.
    fn place_of(&self, link: LinkId) -> usize {
        self.parts.iter().position(|part| part.shard == shard_of_number(link.0)).unwrap_or(0)
    }

    /// Gives a link up that has failed or is overdue. The connection plans the next.
    fn attend(&mut self, now: Time, at: usize, error: Option<LinkError>) {
        let part = &mut self.parts[at];
        if let Some(error) = error.or_else(|| part.connection.overdue(now, DEMAND.left))
            && let Some(left) = part.connection.close(now, error, DEMAND, &mut part.endpoints)
        {
            self.link_down(at, left);
        }
        self.settle(now, at);
    }

    fn settle(&mut self, now: Time, at: usize) {
        while let part = &mut self.parts[at]
            && !self.is_over
            && part.needs_link()
        {
            let need = need(part.connection.peer());
            let Some(step) = part.connection.due_step(now, need) else {
                return part.connection.tend(now, need, &mut part.endpoints);
            };
            match part.connection.step(now, step, (need, DEMAND), &mut part.endpoints) {
                Some(Change::Left(left)) => self.link_down(at, left),
                Some(Change::Promoted(_)) => self.greeted(now, at),
                None => {}
            }
        }
    }

    fn link_down(&mut self, at: usize, Left { endpoint, error, .. }: Left<()>) {
        let part = &mut self.parts[at];
        if error.is_other_cluster() && part.endpoints.is_replaced() {
            return self.fail(WatchError::ClusterReset);
        }
        self.actions.push_back((WatchAction::LinkDown { endpoint, error }, None));
        part.is_accepted = false;
        part.stream.iter_mut().for_each(Stream::broke);
        let is_lost = part.failures.calls_for_scout();
        self.parts[0].is_scout |= is_lost;
    }

    fn fail(&mut self, error: WatchError) {
        self.parts.iter_mut().for_each(|part| part.connection.hang_up());
        self.is_over = true;
        self.actions.push_back((WatchAction::Failed(error), None));
    }

    fn received(&mut self, now: Time, at: usize, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        let part = &mut self.parts[at];
        part.connection.receive(now, link, bytes, &mut part.endpoints);
        while let part = &mut self.parts[at]
            && let Some(incoming) = part.connection.next_incoming(link, &mut part.endpoints)?
        {
            match incoming {
                Incoming::Hello(_) => self.greeted(now, at),
                Incoming::Reply(_, reply, _) => self.reply(now, at, reply)?,
                Incoming::Push(push, _) => self.push(now, at, push)?,
                Incoming::Leader(_) => {}
            }
        }
        Ok(())
    }

    fn greeted(&mut self, now: Time, at: usize) {
        if self.merge.is_none() {
            self.spread(now);
        }
        let part = &mut self.parts[at];
        (part.is_scout, part.failures) = (false, Failures::default());
        if part.needs_link() { part.ask(now) } else { part.connection.hang_up() }
    }

    /// The first hello has told how many shards there are.
    fn spread(&mut self, now: Time) {
        let Some(layout) = self.parts[0].endpoints.layout() else { return };
        if let Some(shard) = self.only.filter(|shard| shard.0 >= layout.shards) {
            let reason = format!("there is no shard {}: the cluster has {}", shard.0, layout.shards);
            return self.fail(WatchError::Refused(Refusal::BadRequest { reason }));
        }
        let shards =
            self.only.map_or_else(|| shards_of(&self.selector, layout.shards), |only| alloc::vec![only]);
        let (merge, streams) = Merge::new(&self.selector, &self.from, shards);
        self.merge.insert(merge).mutants = self.mutants;
        for (shard, stream) in streams {
            if shard == self.parts[0].shard {
                self.parts[0].stream = Some(stream);
                continue;
            }
            let (config, endpoints, rng) = self.origin.part(shard, &layout);
            let mut part = Part { stream: Some(stream), ..Part::new(config, endpoints, rng, now) };
            self.side_links.into_iter().for_each(|allowed| part.connection.allow_side_links(allowed));
            self.parts.push(part);
        }
    }

    fn reply(&mut self, now: Time, at: usize, reply: Reply) -> Result<(), LinkError> {
        match reply {
            Reply::Watching { watch, cluster, shard, revision } if watch == self.parts[at].number => {
                self.watching(now, at, (cluster, shard, revision));
                Ok(())
            }
            Reply::Refused(refusal) => self.refused(now, at, refusal),
            _ => Err(LinkError::Protocol("an answer to another question".to_string())),
        }
    }

    fn watching(&mut self, now: Time, at: usize, position: Position) {
        let part = &mut self.parts[at];
        let (Some(stream), Some(merge)) = (&mut part.stream, &mut self.merge) else { return };
        let accepted = stream.accepted(position, &mut queue(&mut self.actions, merge, part.shard));
        if let Err(error) = accepted {
            return self.fail(error);
        }
        part.is_accepted = true;
        part.connection.set_due(now + SILENCE);
        part.connection.served(&mut part.endpoints);
        self.follow_cues(now);
    }

    fn refused(&mut self, now: Time, at: usize, refusal: Refusal) -> Result<(), LinkError> {
        let part = &mut self.parts[at];
        let node = part.connection.peer().map(|peer| peer.node);
        match (refusal, &mut part.stream) {
            (Refusal::ClusterReset, _) => self.fail(WatchError::ClusterReset),
            (Refusal::Compacted { .. }, Some(stream)) => {
                if stream.tries_elsewhere(node, part.endpoints.members.len()) {
                    return Err(LinkError::Compacted);
                }
                // Nobody keeps it: the present state must do.
                stream.relist(Listing::Compacted);
                part.ask(now);
            }
            (refusal, _) if refusal.is_final() => self.fail(WatchError::Refused(refusal)),
            (Refusal::NotLeader { leader }, _) => return Err(LinkError::NotLeader { leader }),
            (refusal, _) => return Err(LinkError::Refusing(refusal)),
        }
        Ok(())
    }

    fn push(&mut self, now: Time, at: usize, push: Push) -> Result<(), LinkError> {
        let part = &mut self.parts[at];
        let (Some(stream), Some(merge)) = (&mut part.stream, &mut self.merge) else { return Ok(()) };
        // Of a watch that has ended, or of no concern here.
        if watch_of(&push) != Some(part.number) || !part.is_accepted {
            return Ok(());
        }
        part.connection.set_due(now + SILENCE);
        let flow = stream.push(push, &mut queue(&mut self.actions, merge, part.shard))?;
        if flow == Flow::Ended {
            part.ask(now);
        }
        self.follow_cues(now);
        Ok(())
    }

    fn follow_cues(&mut self, now: Time) {
        while let Some((shard, cue)) = self.merge.as_mut().and_then(Merge::poll_cue) {
            self.parts.iter_mut().filter(|part| part.shard == shard).for_each(|part| part.follow(now, cue));
        }
    }
}

fn queue(actions: &mut Actions, merge: &mut Merge, shard: ShardId) -> impl FnMut(Told, Option<Actor>) {
    move |told, actor| match merge.take(shard, told) {
        Some(Told::Item(item)) => actions.push_back((WatchAction::Item(item), actor)),
        Some(Told::Note(note)) => actions.push_back((WatchAction::Note(note), actor)),
        None => {}
    }
}
