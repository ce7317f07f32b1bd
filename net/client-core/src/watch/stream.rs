//! The state of one watch, whichever connection carries it: what it knows, what it asks a node for, and which items a
//! push makes.
//!
//! The changes of a revision are held back until all have arrived. So neither a broken link nor an item of another shard
//! comes between them.

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use palisade_types::{
    Actor, AnyEvent, ClusterIdentity, Cursor, Events, Mutant, Mutants, NodeId, Revision, Selector, ShardId,
};
use palisade_wire::{Push, Request, WatchEnd};

use super::types::{Listing, NoteItem, WatchError, WatchFrom, WatchItem, WatchNews};
use crate::io::LinkError;

pub(super) type Position = (ClusterIdentity, ShardId, Revision);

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

/// A change that has arrived, and has not been told.
#[derive(Debug)]
struct Held {
    event: AnyEvent,
    actor: Option<Actor>,
    coalesced: bool,
    /// What was left out before this change may be superseded only later in its push.
    has_gap: bool,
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
    held: Vec<Held>,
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
        Stream { selector, known, list, listing: false, held: Vec::new(), unable: BTreeSet::new() }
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
        self.held.clear();
        if let Some(why) = self.list.take() {
            self.listing = true;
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
            Push::Events { coalesced, upto, events, .. } => {
                self.hold(coalesced, &events)?;
                self.tell_whole(upto, tell)?;
            }
            Push::Progress { upto, .. } if !self.listing => {
                self.tell_whole(upto, tell)?;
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
    fn move_to(&mut self, upto: Revision) -> Result<(), LinkError> {
        let Some((_, _, revision)) = &mut self.known else { return Ok(()) };
        if upto < *revision {
            return Err(LinkError::Protocol("a watch revision that went backward".to_string()));
        }
        *revision = upto;
        Ok(())
    }

    fn rows(
        &mut self,
        continued: bool,
        upto: Revision,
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

    fn hold(&mut self, coalesced: bool, events: &Events) -> Result<(), LinkError> {
        let mut rest = decoded(events)?.into_iter();
        while let Some((event, actor)) = rest.next() {
            if self.known.is_some_and(|(.., known)| event.revision() <= known) {
                return Err(LinkError::Protocol("a watch event that was already delivered".to_string()));
            }
            self.held.push(Held { event, actor, coalesced, has_gap: coalesced && rest.len() > 0 });
        }
        Ok(())
    }

    /// All has arrived up to a revision. Tells the held changes up to the last one that leaves a whole state.
    fn tell_whole(&mut self, upto: Revision, tell: Tell<'_>) -> Result<(), LinkError> {
        let Some((cluster, shard, known)) = &mut self.known else { return Ok(()) };
        let revision_at = |at: usize| self.held.get(at).map(|held| held.event.revision());
        let is_whole = |&at: &usize| {
            !self.held[at].has_gap && revision_at(at) <= Some(upto) && revision_at(at) != revision_at(at + 1)
        };
        let count = (0..self.held.len()).rfind(is_whole).map_or(0, |at| at + 1);
        let rest = self.held.split_off(count);
        let mut whole = ::core::mem::replace(&mut self.held, rest).into_iter().peekable();
        while let Some(Held { event, actor, coalesced, has_gap }) = whole.next() {
            let revision = event.revision();
            if !has_gap {
                let has_more = whole.peek().is_some_and(|next| next.event.revision() == revision);
                *known = if has_more { revision.prev() } else { revision };
            }
            tell(change(event, coalesced, Some(Cursor::new(*cluster, *shard, *known))), actor);
        }
        if self.held.is_empty() { self.move_to(upto) } else { Ok(()) }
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
