//! A watch: one stream of one cluster, over one connection at a time, to any node. It goes on behind
//! what it knows when the connection changes, so that nothing is missed and nothing is told twice;
//! and where that cannot be, it says so in the stream.
//!
//! It has a connection of its own, so that an application that does not read its watch holds up
//! nothing but its watch: the shell then simply stops reading, and the server makes do.
//! [`Watches`] is for a proxy, which reads everything: there many streams share a connection.

mod many;
mod stream;

use ::core::time::Duration;
use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::{Actor, Cursor, Event, NoteEvent, Refusal, Reply, Rng, Selector, Time};
use palisade_wire::{Errand, Push};

use crate::api::{Input, LinkError, LinkId, LinkRole};
use crate::config::{CoreConfig, NoEndpoints, SideLinks};
use crate::connection::{Change, Connection, Demand, Incoming, Left, Need, Order};
use crate::endpoints::Endpoints;
use crate::link::Peer;
pub use many::{WatchId, WatchNews, Watches, WatchesAction};
use stream::{Flow, Position, Stream, Told, watch_of};

/// A node that says nothing of a watch for so long is left: it marks progress every 5 s.
const SILENCE: Duration = Duration::from_secs(12);

/// A watch has no lease to lose, and any node can serve it.
const DEMAND: Demand = Demand { left: Duration::MAX, leader: false, any_node: true, is_awaited: true };

/// A follower goes on with a watch under the next leader. At the leader, one standby tells when that is replaced.
fn need(peer: Option<Peer>) -> Need {
    Need { link: true, leader: false, is_pinned: false, standbys: peer.is_some_and(Peer::leads).into() }
}

/// Where a watch begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchFrom {
    /// With what happens from now on.
    Now,
    /// With the present state.
    Present,
    /// Behind what is known already.
    Cursor(Cursor),
}

/// Why a watch lists the present state. Rebuild your local view from that listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// It was asked for.
    Asked,
    /// No node keeps what happened since the last event: changes may have been missed.
    Compacted,
    /// This watch was read so slowly that changes were missed, or the keys that it may read have changed.
    Lagged,
    /// The connection broke before the present state was whole.
    Interrupted,
}

impl Listing {
    /// Its name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Listing::Asked => "asked",
            Listing::Compacted => "compacted",
            Listing::Lagged => "lagged",
            Listing::Interrupted => "interrupted",
        }
    }
}

/// An item from a watch. Match on it to keep a local view current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchItem {
    /// The present state follows, anew: whatever was known is to be forgotten.
    Listing(Listing),
    /// A row of the present state.
    Row(Event),
    /// The present state is whole. While it was being told, changes of what had been told already
    /// may have come among the rows.
    Listed {
        /// Where to go on.
        cursor: Cursor,
    },
    /// A change.
    Change {
        event: Event,
        /// Earlier changes were left out, because this watch is read so slowly. They would say nothing that
        /// those that are told do not: see [`palisade_types::Happened::grant`].
        coalesced: bool,
        /// Where to go on, once this is dealt with; while the present state is being told, nowhere yet.
        cursor: Option<Cursor>,
    },
    /// The watch stands, and nothing else has happened.
    Progress {
        /// Up to here.
        cursor: Cursor,
    },
}

/// A note from a watch, in its place among the [`WatchItem`]s. Follow these to show the progress of a holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteItem {
    /// The row of the present state, or the change.
    pub event: NoteEvent,
    /// As in [`WatchItem::Change`].
    pub coalesced: bool,
    /// As in [`WatchItem::Change`].
    pub cursor: Option<Cursor>,
}

/// Why a watch is over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// The cursor belongs to another cluster, or to this one before it was restored from a backup:
    /// what was known may not hold there. Watch anew from the present state.
    #[error("the cluster is another one, or was restored: watch anew from the present state")]
    ClusterReset,
    /// The cluster refuses for good.
    #[error(transparent)]
    Refused(Refusal),
}

/// What is to be done outside.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchAction {
    /// As [`crate::Action::Dial`].
    Dial {
        /// Its number.
        link: LinkId,
        /// `host:port`.
        endpoint: String,
    },
    /// As [`crate::Action::Hangup`].
    Hangup { link: LinkId },
    /// As [`crate::Action::Send`].
    Send {
        /// On which connection.
        link: LinkId,
        /// Whole frames.
        bytes: Vec<u8>,
    },
    /// Tell the application.
    Item(WatchItem),
    /// Tell the application, if it wants notes.
    Note(NoteItem),
    /// The watch is over.
    Failed(WatchError),
    /// For logs: a connection was given up.
    LinkDown {
        /// Where it led.
        endpoint: String,
        error: LinkError,
    },
}

/// A watch without I/O, driven like [`crate::Core`].
#[derive(Debug)]
pub struct Watch {
    endpoints: Endpoints,
    connection: Connection<()>,
    stream: Stream,
    /// The number of the watch on the present connection.
    number: u64,
    /// The node has accepted that watch.
    is_accepted: bool,
    is_over: bool,
    /// Items and notes come with the owner of their session.
    actions: VecDeque<(WatchAction, Option<Actor>)>,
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
        let mut watch = Watch {
            endpoints: Endpoints::new(&config),
            connection: Connection::new(config, Rng::new(seed), now),
            stream: Stream::new(selector, from),
            number: 0,
            is_accepted: false,
            is_over: false,
            actions: VecDeque::new(),
            actor: None,
        };
        watch.settle(now);
        Ok(watch)
    }

    /// As [`crate::Core::allow_side_links`].
    pub fn allow_side_links(&mut self, allowed: SideLinks) {
        self.connection.allow_side_links(allowed);
    }

    /// As [`crate::Core::role`].
    pub fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.connection.role(link)
    }

    /// Where to go on, as far as is known.
    pub fn cursor(&self) -> Option<Cursor> {
        self.stream.cursor()
    }

    /// Takes an input.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        if self.is_over {
            return;
        }
        let mut error = None;
        match input {
            Input::Tick => {}
            Input::Connected { link } => {
                self.connection.connected(now, link, Errand::Visit, DEMAND.left, &self.endpoints);
            }
            Input::Disconnected { link } => {
                error = self.connection.disconnected(now, link).then_some(LinkError::Closed)
            }
            Input::Received { link, bytes } => error = self.received(now, link, bytes).err(),
        }
        if let Some(error) = error.or_else(|| self.connection.overdue(now, DEMAND.left)) {
            self.close_link(now, error);
        }
        self.settle(now);
    }

    /// As [`crate::Core::show_token`].
    pub fn show_token(&mut self, token: &[u8]) {
        self.connection.token = token.to_vec();
    }

    /// As [`crate::Core::secured`].
    pub fn secured(&mut self, now: Time, link: LinkId) {
        self.connection.secured(now, link, DEMAND.left);
    }

    /// The endpoint of the connection, once the node there has accepted the hello.
    pub fn endpoint(&self) -> Option<&str> {
        self.connection.peer().map(|_| self.connection.address())
    }

    /// As [`crate::Core::reconnect`]. It does nothing during a listing, which would have to begin again.
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        if !self.stream.is_listing() {
            self.is_accepted &= self.connection.redial(now, link).is_none();
            self.settle(now);
        }
    }

    /// The owner of the session in the item or note that was polled last, if it has a name.
    pub fn actor(&self) -> Option<&Actor> {
        self.actor.as_ref()
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self) -> Option<WatchAction> {
        match self.connection.take_order() {
            Some(Order::Dial(link, endpoint)) => return Some(WatchAction::Dial { link, endpoint }),
            Some(Order::Hangup(link)) => return Some(WatchAction::Hangup { link }),
            None => {}
        }
        let Some((action, actor)) = self.actions.pop_front() else {
            return self.connection.take_output().map(|(link, bytes)| WatchAction::Send { link, bytes });
        };
        if let WatchAction::Item(_) | WatchAction::Note(_) = action {
            self.actor = actor;
        }
        Some(action)
    }

    /// When to hand over [`Input::Tick`].
    pub fn next_deadline(&self) -> Time {
        if self.is_over { Time::FAR } else { self.connection.deadline(true) }
    }

    fn settle(&mut self, now: Time) {
        if self.is_over {
            return;
        }
        while let need = need(self.connection.peer())
            && let Some(step) = self.connection.due_step(now, need)
        {
            match self.connection.step(now, step, (need, DEMAND), &mut self.endpoints) {
                Some(Change::Left(left)) => self.link_down(left),
                Some(Change::Promoted(_)) => self.ask(now),
                None => {}
            }
        }
        self.connection.tend(now, need(self.connection.peer()), &mut self.endpoints);
    }

    /// Gives the link up. The connection plans the next.
    fn close_link(&mut self, now: Time, error: LinkError) {
        if let Some(left) = self.connection.close(now, error, DEMAND, &mut self.endpoints) {
            self.link_down(left);
        }
    }

    fn link_down(&mut self, Left { endpoint, error, .. }: Left<()>) {
        if error.is_other_cluster() && self.endpoints.is_replaced() {
            return self.fail(WatchError::ClusterReset);
        }
        self.tell(WatchAction::LinkDown { endpoint, error }, None);
        self.is_accepted = false;
        self.stream.broke();
    }

    fn fail(&mut self, error: WatchError) {
        self.connection.hang_up();
        self.is_over = true;
        self.tell(WatchAction::Failed(error), None);
    }

    fn received(&mut self, now: Time, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        self.connection.receive(now, link, bytes, &mut self.endpoints);
        while let Some(incoming) = self.connection.next_incoming(link, &mut self.endpoints)? {
            match incoming {
                Incoming::Hello(_) => self.ask(now),
                Incoming::Reply(_, reply, _) => self.reply(now, reply)?,
                Incoming::Push(push, _) => self.push(now, push)?,
                Incoming::Leader(_) => {}
            }
        }
        Ok(())
    }

    /// Asks for the watch, on a connection that has greeted.
    fn ask(&mut self, now: Time) {
        self.number += 1;
        self.connection.send(now, (), &self.stream.request(self.number));
        self.connection.set_due(Time::FAR);
        self.is_accepted = false;
    }

    fn reply(&mut self, now: Time, reply: Reply) -> Result<(), LinkError> {
        match reply {
            Reply::Watching { watch, cluster, shard, revision } if watch == self.number => {
                self.watching(now, (cluster, shard, revision));
                Ok(())
            }
            Reply::Refused(refusal) => self.refused(now, refusal),
            _ => Err(LinkError::Protocol("an answer to another question".to_string())),
        }
    }

    fn watching(&mut self, now: Time, at: Position) {
        let accepted = self.stream.accepted(at, &mut queue(&mut self.actions));
        if let Err(error) = accepted {
            return self.fail(error);
        }
        self.is_accepted = true;
        self.connection.set_due(now + SILENCE);
        self.connection.served(&mut self.endpoints);
    }

    fn refused(&mut self, now: Time, refusal: Refusal) -> Result<(), LinkError> {
        let node = self.connection.peer().map(|peer| peer.node);
        match refusal {
            Refusal::ClusterReset => self.fail(WatchError::ClusterReset),
            Refusal::Compacted { .. } => {
                if self.stream.tries_elsewhere(node, self.endpoints.members.len()) {
                    return Err(LinkError::Compacted);
                }
                // Nobody keeps it: the present state must do.
                self.stream.relist(Listing::Compacted);
                self.ask(now);
            }
            refusal if refusal.is_final() => self.fail(WatchError::Refused(refusal)),
            Refusal::NotLeader { leader } => return Err(LinkError::NotLeader { leader }),
            refusal => return Err(LinkError::Refusing(refusal)),
        }
        Ok(())
    }

    fn push(&mut self, now: Time, push: Push) -> Result<(), LinkError> {
        // Of a watch that has ended, or of no concern here.
        if watch_of(&push) != Some(self.number) || !self.is_accepted {
            return Ok(());
        }
        self.connection.set_due(now + SILENCE);
        let flow = self.stream.push(push, &mut queue(&mut self.actions))?;
        if flow == Flow::Ended {
            self.ask(now);
        }
        Ok(())
    }

    fn tell(&mut self, action: WatchAction, actor: Option<Actor>) {
        self.actions.push_back((action, actor));
    }
}

fn queue(actions: &mut VecDeque<(WatchAction, Option<Actor>)>) -> impl FnMut(Told, Option<Actor>) {
    |told, actor| match told {
        Told::Item(item) => actions.push_back((WatchAction::Item(item), actor)),
        Told::Note(note) => actions.push_back((WatchAction::Note(note), actor)),
    }
}
