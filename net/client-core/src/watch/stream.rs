//! The state of one watch, whichever connection carries it: what it knows, what it asks a node for, and which items a
//! push makes.

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use palisade_types::{
    Actor, AnyEvent, ClusterIdentity, Cursor, Events, LogIndex, Mutant, Mutants, NodeId, Selector, ShardId,
};
use palisade_wire::{Push, Request, WatchEnd};

use super::types::{Listing, NoteItem, WatchError, WatchFrom, WatchItem, WatchNews};
use crate::io::LinkError;

pub(super) type Position = (ClusterIdentity, ShardId, LogIndex);

/// Takes an item or a note, with the owner of its session.
type Tell<'a> = &'a mut dyn FnMut(WatchNews, Option<Actor>);

/// Whether the node still has the watch after a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    Stands,
    /// Ask for it again.
    Ended,
}

/// The number of the watch that a push belongs to.
pub(super) fn watch_of(push: &Push) -> Option<u64> {
    match push {
        Push::Events { watch, .. }
        | Push::Progress { watch, .. }
        | Push::WatchEnded { watch, why: WatchEnd::Resync, .. } => Some(*watch),
        _ => None,
    }
}

#[derive(Debug)]
pub(super) struct Stream {
    selector: Selector,
    /// All is known up to here.
    pub(super) known: Option<Position>,
    /// The present state is to be told first, and why.
    list: Option<Listing>,
    /// It is being told.
    listing: bool,
    /// Of this revision so many events have been told, but not all.
    partial: (LogIndex, u32),
    /// So many of them are still to be passed over, because they are told again.
    skip: u32,
    /// Nodes that cannot serve it, such as those that no longer keep what is needed.
    unable: BTreeSet<NodeId>,
}

impl Stream {
    pub(super) fn new(selector: Selector, from: WatchFrom) -> Stream {
        let list = (from == WatchFrom::Present).then_some(Listing::Asked);
        let known = match from {
            WatchFrom::Cursor(cursor) => {
                let first = cursor.revisions.first().copied();
                first.map(|(shard, revision)| (cursor.cluster, shard, revision))
            }
            WatchFrom::Now | WatchFrom::Present => None,
        };
        Stream {
            selector,
            known,
            list,
            listing: false,
            partial: (LogIndex(0), 0),
            skip: 0,
            unable: BTreeSet::new(),
        }
    }

    pub(super) fn cursor(&self) -> Option<Cursor> {
        self.known.map(|(cluster, shard, revision)| Cursor::new(cluster, shard, revision))
    }

    pub(super) fn is_listing(&self) -> bool {
        self.listing
    }

    /// What to ask a node for.
    pub(super) fn request(&self, watch: u64) -> Request {
        let (selector, present) = (self.selector.clone(), self.list.is_some());
        Request::Watch { watch, selector, present, cursor: self.cursor() }
    }

    /// A node has accepted the request.
    pub(super) fn accepted(&mut self, at: Position, tell: Tell<'_>) -> Result<(), WatchError> {
        if self.known.get_or_insert(at).0 != at.0 {
            return Err(WatchError::ClusterReset);
        }
        self.unable.clear();
        self.skip = if self.list.is_none() { self.partial.1 } else { 0 };
        if let Some(why) = self.list.take() {
            self.listing = true;
            self.partial = (LogIndex(0), 0);
            tell(WatchNews::Item(WatchItem::Listing(why)), None);
        } else {
            self.progress(tell);
        }
        Ok(())
    }

    /// A node cannot serve the request. Returns whether another of the members is left to be tried.
    pub(super) fn tries_elsewhere(&mut self, node: Option<NodeId>, members: usize) -> bool {
        let seen = node.is_some_and(|node| !self.unable.insert(node));
        let is_left = !seen && self.unable.len() < members;
        if !is_left {
            self.unable.clear();
        }
        is_left
    }

    pub(super) fn avoids(&self, node: NodeId) -> bool {
        self.unable.contains(&node)
    }

    /// The next request asks for the present state.
    pub(super) fn relist(&mut self, why: Listing) {
        (self.listing, self.list) = (false, Some(why));
    }

    /// The connection is lost.
    pub(super) fn broke(&mut self, mutants: Mutants) {
        self.listing &= !mutants.has(Mutant::BrokenListingGoesOn);
        if self.listing {
            self.relist(Listing::Interrupted);
        }
    }

    /// Takes a push for which [`watch_of`] names this watch.
    pub(super) fn push(&mut self, push: Push, tell: Tell<'_>) -> Result<Flow, LinkError> {
        match push {
            Push::Events { present, .. } if self.listing != present => {
                return Err(LinkError::Protocol(
                    "watch events that do not match the state of the listing".to_string(),
                ));
            }
            Push::Events { present: true, continued, upto, events, .. } => {
                self.rows(continued, upto, &events, tell)?;
            }
            Push::Events { coalesced, continued, upto, events, .. } => {
                self.changes(coalesced, continued, upto, &events, tell)?;
            }
            Push::Progress { upto, .. } if !self.listing => {
                self.move_to(upto)?;
                self.progress(tell);
            }
            Push::WatchEnded { .. } => {
                self.relist(Listing::Lagged);
                return Ok(Flow::Ended);
            }
            _ => {}
        }
        Ok(Flow::Stands)
    }

    fn progress(&self, tell: Tell<'_>) {
        if let Some(cursor) = self.cursor() {
            tell(WatchNews::Item(WatchItem::Progress { cursor }), None);
        }
    }

    /// All is known up to a revision.
    fn move_to(&mut self, upto: LogIndex) -> Result<(), LinkError> {
        let Some((_, _, revision)) = &mut self.known else { return Ok(()) };
        if upto < *revision {
            return Err(LinkError::Protocol("a watch revision that went backward".to_string()));
        }
        if upto >= self.partial.0 {
            self.partial = (LogIndex(0), 0);
        }
        *revision = upto;
        Ok(())
    }

    fn rows(
        &mut self,
        continued: bool,
        upto: LogIndex,
        events: &Events,
        tell: Tell<'_>,
    ) -> Result<(), LinkError> {
        for (event, actor) in decoded(events)? {
            match event {
                AnyEvent::Plain(row) if row.what.is_present() => {
                    tell(WatchNews::Item(WatchItem::Row(row)), actor)
                }
                event => tell(change(event, false, None), actor),
            }
        }
        if !continued {
            self.move_to(upto)?;
            self.listing = false;
            if let Some(cursor) = self.cursor() {
                tell(WatchNews::Item(WatchItem::Listed { cursor }), None);
            }
        }
        Ok(())
    }

    fn changes(
        &mut self,
        coalesced: bool,
        continued: bool,
        upto: LogIndex,
        events: &Events,
        tell: Tell<'_>,
    ) -> Result<(), LinkError> {
        let events = decoded(events)?;
        let Some((cluster, shard, known)) = self.known else { return Ok(()) };
        let last = events.last().map(|(event, _)| event.revision());
        let mut rest = events.into_iter().peekable();
        while let Some((event, actor)) = rest.next() {
            let revision = event.revision();
            if revision <= known {
                return Err(LinkError::Protocol("a watch event that was already delivered".to_string()));
            }
            if revision == self.partial.0 && self.skip > 0 && !coalesced {
                // It was told before the connection broke in the midst of a revision.
                self.skip -= 1;
                continue;
            }
            let more = rest
                .peek()
                .map_or(continued && last == Some(revision), |(next, _)| next.revision() == revision);
            let told = if self.partial.0 == revision { self.partial.1 } else { 0 };
            self.partial = (revision, told + 1);
            let upto = match (coalesced && rest.peek().is_some(), more) {
                // What was left out before this change may have its newest behind it.
                (true, _) => known,
                (false, true) => revision.prev(),
                (false, false) => revision,
            };
            let cursor = Some(Cursor::new(cluster, shard, upto));
            tell(change(event, coalesced, cursor), actor);
        }
        if !continued {
            self.skip = 0;
        }
        self.move_to(upto)
    }
}

fn decoded(events: &Events) -> Result<Vec<(AnyEvent, Option<Actor>)>, LinkError> {
    events.decode_with_actors().map_err(|error| LinkError::Protocol(error.to_string()))
}

fn change(event: AnyEvent, coalesced: bool, cursor: Option<Cursor>) -> WatchNews {
    match event {
        AnyEvent::Plain(event) => WatchNews::Item(WatchItem::Change { event, coalesced, cursor }),
        AnyEvent::Note(event) => WatchNews::Note(NoteItem { event, coalesced, cursor }),
    }
}
