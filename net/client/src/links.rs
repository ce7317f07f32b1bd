//! The links of one core: makes and ends them as it says, and hands it what happens on them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use palisade_client_core::upstream::Upstream;
use palisade_client_core::{Core, Input, LinkId, LinkRole, Watch, Watches};
use palisade_types::Time;
use tokio::sync::mpsc;

use crate::clock;
use crate::link::{Dialer, Link, LinkEvent};

/// What a client, with all its watches, has done to reach its cluster. Returned by [`crate::Client::link_counts`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkCounts {
    /// Attempts to connect, with those that nobody accepted.
    pub dials: u64,
    /// Connections on which a node has answered the hello, which with TLS takes a handshake.
    pub handshakes: u64,
    /// Standbys that stand at present.
    pub standbys: u64,
}

/// [`LinkCounts`], as they are counted.
#[derive(Default)]
pub(crate) struct Tally {
    dials: AtomicU64,
    handshakes: AtomicU64,
    standbys: AtomicU64,
}

impl Tally {
    pub(crate) fn read(&self) -> LinkCounts {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        LinkCounts {
            dials: read(&self.dials),
            handshakes: read(&self.handshakes),
            standbys: read(&self.standbys),
        }
    }
}

/// Counts a standby while it lives.
struct Counted(Arc<Tally>);

impl Counted {
    fn new(tally: &Arc<Tally>) -> Counted {
        tally.standbys.fetch_add(1, Ordering::Relaxed);
        Counted(Arc::clone(tally))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.standbys.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A state machine that has links. The methods are those of [`Core`].
pub(crate) trait Linked {
    fn handle(&mut self, now: Time, input: Input<'_>);
    fn show_token(&mut self, token: &[u8]);
    fn secured(&mut self, now: Time, link: LinkId);
    fn reconnect(&mut self, now: Time, link: LinkId);
    fn role(&self, link: LinkId) -> Option<LinkRole>;
    /// A watch does not wait in a queue of handshakes: another node can serve it as well.
    fn queued(&mut self, _now: Time, _link: LinkId) {}
}

macro_rules! linked {
    ($core:ty $(, $queued:ident)?) => {
        impl Linked for $core {
            fn handle(&mut self, now: Time, input: Input<'_>) {
                <$core>::handle(self, now, input);
            }
            fn show_token(&mut self, token: &[u8]) {
                <$core>::show_token(self, token);
            }
            fn secured(&mut self, now: Time, link: LinkId) {
                <$core>::secured(self, now, link);
            }
            fn reconnect(&mut self, now: Time, link: LinkId) {
                <$core>::reconnect(self, now, link);
            }
            fn role(&self, link: LinkId) -> Option<LinkRole> {
                <$core>::role(self, link)
            }
            $(fn $queued(&mut self, now: Time, link: LinkId) {
                <$core>::$queued(self, now, link);
            })?
        }
    };
}

linked!(Core, queued);
linked!(Upstream, queued);
linked!(Watch);
linked!(Watches);

struct Entry {
    link: Link,
    is_answered: bool,
    standby: Option<Counted>,
}

/// Dropping this ends them all.
pub(crate) struct Links {
    dialer: Dialer,
    events: mpsc::Sender<LinkEvent>,
    all: BTreeMap<LinkId, Entry>,
}

impl Links {
    /// Also returns where their events come. While so many wait there, no link is read.
    pub(crate) fn new(dialer: Dialer, events_max: usize) -> (Links, mpsc::Receiver<LinkEvent>) {
        let (events, arrivals) = mpsc::channel(events_max);
        (Links { dialer, events, all: BTreeMap::new() }, arrivals)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = LinkId> {
        self.all.keys().copied()
    }

    pub(crate) fn dial(&mut self, id: LinkId, endpoint: String, core: &impl Linked) {
        self.dialer.tally.dials.fetch_add(1, Ordering::Relaxed);
        let is_standby = core.role(id) == Some(LinkRole::FutureStandby);
        let link = Link::start(id, endpoint, is_standby, self.dialer.clone(), self.events.clone());
        self.all.insert(id, Entry { link, is_answered: false, standby: None });
    }

    pub(crate) fn hang_up(&mut self, id: LinkId) {
        self.all.remove(&id);
    }

    pub(crate) fn send(&mut self, id: LinkId, bytes: Vec<u8>, core: &impl Linked) {
        if let Some(entry) = self.note_role(id, core) {
            entry.link.send(bytes);
        }
    }

    /// Hands an event to the core. Returns the endpoint and the cause if a main link has ended: the end of a side link
    /// says nothing of why calls fail.
    pub(crate) fn deliver(
        &mut self,
        event: LinkEvent,
        core: &mut impl Linked,
    ) -> Option<(String, io::Error)> {
        let now = clock::now();
        match event {
            LinkEvent::Up(link, shown) => {
                core.show_token(shown.token_bytes());
                core.handle(now, Input::Connected { link });
            }
            LinkEvent::Queued(link) => core.queued(now, link),
            LinkEvent::Secured(link) => core.secured(now, link),
            LinkEvent::Outdated(link) => core.reconnect(now, link),
            LinkEvent::Received(link, bytes) => {
                core.handle(now, Input::Received { link, bytes: &bytes });
                if !std::mem::replace(&mut self.note_role(link, core)?.is_answered, true) {
                    self.dialer.tally.handshakes.fetch_add(1, Ordering::Relaxed);
                }
            }
            LinkEvent::Down(link, endpoint, end) => {
                self.all.remove(&link)?;
                let is_main = core.role(link) == Some(LinkRole::Main);
                core.handle(now, Input::Disconnected { link });
                return is_main.then_some((endpoint, end));
            }
        }
        None
    }

    fn note_role(&mut self, id: LinkId, core: &impl Linked) -> Option<&mut Entry> {
        let (entry, role) = (self.all.get_mut(&id)?, core.role(id));
        if role == Some(LinkRole::Main) {
            entry.link.follow_certificate();
        }
        let is_standby = role == Some(LinkRole::Standby);
        if is_standby != entry.standby.is_some() {
            entry.standby = is_standby.then(|| Counted::new(&self.dialer.tally));
        }
        Some(entry)
    }
}
