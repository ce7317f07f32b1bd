//! Any number of watches on few connections: the [`Lines`] of each shard in use, and a [`Merge`] for each watch.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{Rng, Selector, ShardId, Time};

use super::lines::Lines;
use super::merge::{Merge, shards_of};
use super::parts::{Failures, Origin, link_of};
use super::stream::{Stream, Told};
use super::{NoteItem, WatchError, WatchFrom, WatchItem};
use crate::api::{Input, LinkError, LinkId, LinkRole};
use crate::config::{CoreConfig, Layout, NoEndpoints, SideLinks, shard_of_number};
use crate::endpoints::Endpoints;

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
    /// No node serves it at present, in one of its shards. Its next item says that one does again, there or in another.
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

#[derive(Debug)]
struct Wish {
    selector: Selector,
    from: WatchFrom,
    /// None until a hello has told the number of shards. So long the watch waits on a line of the first part.
    merge: Option<Merge>,
}

impl Wish {
    fn knows_cluster(&self) -> bool {
        self.from.cursor().is_some() || self.merge.as_ref().is_some_and(Merge::has_begun)
    }
}

#[derive(Debug)]
struct Part {
    lines: Lines,
    failures: Failures,
}

/// Watches without I/O, driven like [`super::Watch`]. Each goes on behind its own cursor when a connection changes.
#[derive(Debug)]
pub struct Watches {
    origin: Origin,
    token: Vec<u8>,
    layout: Option<Layout>,
    parts: Vec<Part>,
    watches: BTreeMap<WatchId, Wish>,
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
        let lines = Lines::new(config.clone(), Endpoints::new(&config), Rng::new(seed));
        Ok(Watches {
            origin: Origin::new(config, seed),
            token: Vec::new(),
            layout: None,
            parts: alloc::vec![Part { lines, failures: Failures::default() }],
            watches: BTreeMap::new(),
            actions: VecDeque::new(),
        })
    }

    /// As [`crate::Core::allow_side_links`], for each line.
    pub fn allow_side_links(&mut self, allowed: SideLinks) {
        self.parts.iter_mut().for_each(|part| part.lines.side_links = Some(allowed));
    }

    /// As [`crate::Core::role`].
    pub fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.parts[self.place_of(shard_of_number(link.0))?].lines.role(link)
    }

    /// As [`super::Watch::shard_at`].
    pub fn shard_at(&self, endpoint: &str) -> ShardId {
        let part = self.parts.iter().rev().find(|part| part.lines.endpoints.get(endpoint).is_some());
        part.map_or(self.origin.config.shard, |part| part.lines.shard())
    }

    /// Begins a watch.
    pub fn add(&mut self, now: Time, id: WatchId, selector: Selector, from: WatchFrom) {
        self.begin(now, id, Wish { selector, from, merge: None });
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
        let concerned = link_of(&input).map(|link| shard_of_number(link.0));
        for Part { lines, .. } in &mut self.parts {
            if concerned.is_none_or(|shard| shard == lines.shard()) {
                lines.handle(now, input, &self.token);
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
        if let Some(at) = self.place_of(shard_of_number(link.0)) {
            self.parts[at].lines.secured(now, link);
        }
        self.settle(now);
    }

    /// As [`super::Watch::reconnect`].
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        if let Some(at) = self.place_of(shard_of_number(link.0)) {
            self.parts[at].lines.reconnect(now, link);
        }
        self.settle(now);
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self) -> Option<WatchesAction> {
        self.actions.pop_front().or_else(|| self.parts.iter_mut().find_map(|part| part.lines.take_output()))
    }

    /// When to hand over [`Input::Tick`].
    pub fn next_deadline(&self) -> Time {
        self.parts.iter().map(|part| part.lines.next_deadline()).min().unwrap_or(Time::FAR)
    }

    fn place_of(&self, shard: ShardId) -> Option<usize> {
        self.parts.iter().position(|part| part.lines.shard() == shard)
    }

    /// Acts on what has happened, and only then lets the lines dial and ask.
    fn settle(&mut self, now: Time) {
        loop {
            self.gather(now);
            if self.parts.iter().any(|part| part.lines.is_replaced) {
                self.cluster_reset(now);
            }
            if self.layout.is_none()
                && let Some(layout) = self.parts[0].lines.endpoints.layout()
            {
                self.layout = Some(layout);
                ::core::mem::take(&mut self.watches)
                    .into_iter()
                    .for_each(|(id, wish)| self.begin(now, id, wish));
            }
            if self.watches.is_empty() {
                self.parts[0].lines.recall_scout();
            }
            self.parts.iter_mut().for_each(|part| part.lines.settle(now));
            if self.parts.iter().all(|part| part.lines.actions.is_empty()) {
                return;
            }
        }
    }

    /// Gives a watch to the parts of its shards, or lets it wait at the first.
    fn begin(&mut self, now: Time, id: WatchId, mut wish: Wish) {
        if let Some(layout) = &self.layout {
            let shards = shards_of(&wish.selector, layout.shards);
            let (merge, streams) = Merge::new(&wish.selector, &wish.from, shards);
            if merge.shards().all(|shard| shard != self.origin.config.shard) {
                self.parts[0].lines.remove(id);
            }
            for (shard, stream) in streams {
                let at = self.place_of(shard).unwrap_or_else(|| {
                    let (config, endpoints, rng) = self.origin.part(shard, layout);
                    let mut lines = Lines::new(config, endpoints, rng);
                    lines.side_links = self.parts[0].lines.side_links;
                    self.parts.push(Part { lines, failures: Failures::default() });
                    self.parts.len() - 1
                });
                self.parts[at].lines.add(now, id, stream);
            }
            wish.merge = Some(merge);
        } else {
            self.parts[0].lines.add(now, id, Stream::new(wish.selector.clone(), wish.from.clone()));
        }
        self.watches.insert(id, wish);
    }

    fn take(&mut self, id: WatchId) -> Option<Wish> {
        self.parts.iter_mut().for_each(|part| part.lines.remove(id));
        self.watches.remove(&id)
    }

    /// Takes what the parts have to say. Only one at a time has items, because only bytes from a link make any.
    fn gather(&mut self, now: Time) {
        for at in 0..self.parts.len() {
            while let part = &mut self.parts[at]
                && let Some(action) = part.lines.actions.pop_front()
            {
                match action {
                    WatchesAction::News(id, news) => {
                        let shard = part.lines.shard();
                        self.tell(now, id, shard, news);
                        continue;
                    }
                    WatchesAction::LinkUp { .. } => part.failures = Failures::default(),
                    WatchesAction::LinkDown { .. } if at > 0 && part.failures.calls_for_scout() => {
                        self.parts[0].lines.scout(now);
                    }
                    _ => {}
                }
                self.actions.push_back(action);
            }
        }
    }

    fn tell(&mut self, now: Time, id: WatchId, shard: ShardId, news: WatchNews) {
        let Some(merge) = self.watches.get_mut(&id).and_then(|wish| wish.merge.as_mut()) else { return };
        let told = match news {
            WatchNews::Item(item) => Told::Item(item),
            WatchNews::Note(note) => Told::Note(note),
            WatchNews::Broken => {
                merge.broke(shard);
                return self.actions.push_back(WatchesAction::News(id, WatchNews::Broken));
            }
            WatchNews::Failed(error) => return self.fail(id, error),
        };
        self.actions.extend(merge.take(shard, told).map(|told| WatchesAction::News(id, told.into())));
        while let Some((shard, cue)) = merge.poll_cue() {
            let parts = self.parts.iter_mut().filter(|part| part.lines.shard() == shard);
            parts.for_each(|part| part.lines.follow(now, id, cue));
        }
    }

    fn fail(&mut self, id: WatchId, error: WatchError) {
        self.take(id);
        self.actions.push_back(WatchesAction::News(id, WatchNews::Failed(error)));
    }

    /// Watches that know nothing of the old cluster go on with the new one, unless a certain one is configured. It may
    /// have another number of shards, so all begins again.
    fn cluster_reset(&mut self, now: Time) {
        let only_one = self.origin.config.cluster.is_some();
        let over = self.watches.iter().filter(|(_, wish)| only_one || wish.knows_cluster());
        for id in over.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fail(id, WatchError::ClusterReset);
        }
        let others = ::core::mem::take(&mut self.watches);
        for Part { lines, .. } in &mut self.parts {
            others.keys().for_each(|id| lines.remove(*id));
            lines.recall_scout();
            lines.settle(now);
            lines.is_replaced = false;
            self.actions.append(&mut lines.actions);
        }
        if !only_one {
            self.parts.truncate(1);
            self.parts[0].lines.endpoints.forget_cluster();
            (self.layout, self.origin.resets) = (None, self.origin.resets.wrapping_add(1));
        }
        others.into_iter().for_each(|(id, wish)| self.begin(now, id, Wish { merge: None, ..wish }));
    }
}

impl From<Told> for WatchNews {
    fn from(told: Told) -> WatchNews {
        match told {
            Told::Item(item) => WatchNews::Item(item),
            Told::Note(note) => WatchNews::Note(note),
        }
    }
}
