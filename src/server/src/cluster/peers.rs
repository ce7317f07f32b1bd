//! The links to the other nodes. Each node dials every other and sends on the connection it dialled;
//! what a peer has to say arrives on the connection the peer dialled. Only to a newer member whose address
//! the log has not told yet is it answered on its own connection. A lost link is dialled again
//! with growing, jittered pauses. What cannot be sent is dropped: Raft sends again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use palisade_datadir::config::TlsMode;
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::reply::{Difference, LinkStatus};
use palisade_types::{ConnId, Diagnostic, Explain, NodeId, Rng, Time};

use super::loss::Loss;
use super::names::Names;
use crate::inbox::Inbox;
use crate::sockets::Sockets;

/// The pause after the first failure …
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// … doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(1_000);
/// After a peer has refused this node there is no hurry.
const PAUSE_REFUSED: Duration = Duration::from_secs(5);
/// How long an attempt, with the exchange of hellos, may take.
const ATTEMPT: Duration = Duration::from_secs(2);
/// How long an attempt waits for the look-up of a name, if it has an earlier answer …
const HEAD_START: Duration = Duration::from_millis(50);
/// … and if it has none. A later answer serves the next attempt.
const LOOK_UP: Duration = Duration::from_secs(2);

/// So many failures are remembered as logged.
const REPORTED_MAX: usize = 8;

/// The links of one core.
pub(crate) struct Peers {
    links: BTreeMap<NodeId, Link>,
    rng: Rng,
    names: Names,
    /// Where the peers are by the configuration of this node.
    configured: BTreeMap<NodeId, String>,
    /// The newest connection each peer has dialled.
    incoming: BTreeMap<NodeId, ConnId>,
    /// A link has changed since [`Peers::take_news`].
    has_news: bool,
}

struct Link {
    /// Where the peer is by the log, and by the configuration if that says something else: hosts move, and whichever is
    /// newer, a wrong one does no harm, for the hellos tell who is met there. The one that is tried, or has worked, is first.
    addresses: VecDeque<String>,
    state: State,
    pause: Duration,
    /// Which of the several addresses of a name is next.
    turn: usize,
    /// The failures logged since it stood last: they are not logged again.
    reported: BTreeSet<String>,
    /// The attempt that is made without TLS. The next one tries TLS again.
    fallback: Option<ConnId>,
    /// Why it does not stand.
    why_down: Diagnostic,
    /// Where the peer has connected from while this link was down.
    seen_at: Option<IpAddr>,
    /// The setting for which the last attempt has failed.
    mismatch: Option<Mismatch>,
    /// An attempt has ended, in whatever way.
    was_tried: bool,
    /// The last attempt has failed because another process of this node is connected to the peer.
    has_rival: bool,
    loss: Loss,
}

/// A difference in the settings that keeps two nodes apart.
#[derive(Clone, Copy)]
pub(super) enum Mismatch {
    Authorities,
    /// This node requires TLS, and the peer does not speak it.
    Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Pausing { until: Time },
    LookingUp { until: Time },
    Dialling { conn: ConnId, until: Time },
    Linked { conn: ConnId },
}

impl Peers {
    /// Links to all of these, none up yet. Look-ups of names report to `inbox`.
    pub(crate) fn new(addresses: BTreeMap<NodeId, String>, inbox: Arc<Inbox>, seed: u64) -> Peers {
        Peers {
            links: addresses
                .iter()
                .map(|(node, address)| (*node, Link::new([address.clone()].into())))
                .collect(),
            configured: addresses,
            rng: Rng::new(seed),
            names: Names::new(inbox),
            incoming: BTreeMap::new(),
            has_news: true,
        }
    }

    /// Links to exactly these from here on, at the addresses that the log has or else at the configured ones; what is lost is
    /// dialled anew. Returns the connections that this node has dialled to others, which are to be closed.
    pub(crate) fn link_these(&mut self, addresses: BTreeMap<NodeId, String>) -> Vec<ConnId> {
        self.has_news = true;
        let mut before = std::mem::take(&mut self.links);
        for (node, address) in addresses {
            let configured = self.configured.get(&node).filter(|other| **other != address).cloned();
            let addresses: VecDeque<String> = [address].into_iter().chain(configured).collect();
            let link = match before.remove(&node) {
                // It stands, or is being made, where the peer may be.
                Some(link) if addresses.contains(link.address()) => link.moved(addresses),
                Some(other) => {
                    before.insert(node, other);
                    Link::new(addresses)
                }
                None => Link::new(addresses),
            };
            self.links.insert(node, link);
        }
        self.names.retain(|name| self.links.values().any(|link| link.addresses.contains(name)));
        let dialled = before.into_values().filter_map(|link| match link.state {
            State::Dialling { conn, .. } | State::Linked { conn } => Some(conn),
            State::Pausing { .. } | State::LookingUp { .. } => None,
        });
        dialled.collect()
    }

    /// Starts the attempts that are due and ends those that took too long.
    pub(crate) fn act(&mut self, now: Time, sockets: &mut Sockets) {
        let due: Vec<NodeId> = self.links.iter().filter(|(_, l)| l.due() <= now).map(|(n, _)| *n).collect();
        for node in due {
            match self.links.get(&node).map(|l| l.state) {
                Some(State::Dialling { conn, .. }) => {
                    // Its end comes back through `on_closed`, which plans the next attempt.
                    self.report(node, "the connection attempt timed out");
                    sockets.close(conn);
                    self.pause(node, now, PAUSE_MIN);
                }
                Some(State::LookingUp { .. }) => self.dial_by_name(node, now, sockets),
                Some(_) => self.start(node, now, sockets),
                None => {}
            }
        }
    }

    /// When [`Peers::act`] is due.
    pub(crate) fn next_deadline(&self) -> Time {
        self.links.values().map(Link::due).min().unwrap_or(Time::FAR)
    }

    fn start(&mut self, node: NodeId, now: Time, sockets: &mut Sockets) {
        let Some(link) = self.links.get_mut(&node) else { return };
        if let Ok(address) = link.address().parse::<SocketAddr>() {
            self.dial(node, address, now, sockets);
            return;
        }
        let asked = self.names.look_up(link.address(), now);
        let is_known = self.names.address(link.address(), 0).is_ok();
        link.state = State::LookingUp { until: if is_known { asked + HEAD_START } else { now + LOOK_UP } };
    }

    /// A name was looked up.
    pub(crate) fn on_resolved(&mut self, address: &str, result: Result<Vec<SocketAddr>, String>, now: Time) {
        self.names.on_resolved(address, result);
        for link in self.links.values_mut().filter(|link| link.address() == address) {
            if let State::LookingUp { until } = &mut link.state {
                *until = now;
            }
        }
    }

    fn dial_by_name(&mut self, node: NodeId, now: Time, sockets: &mut Sockets) {
        let Some(link) = self.links.get_mut(&node) else { return };
        link.turn = link.turn.wrapping_add(1);
        match self.names.address(link.address(), link.turn) {
            Ok(address) => self.dial(node, address, now, sockets),
            Err(why) => self.fail(node, now, &why, PAUSE_MIN),
        }
    }

    fn dial(&mut self, node: NodeId, address: SocketAddr, now: Time, sockets: &mut Sockets) {
        match sockets.dial(node, address) {
            Ok(conn) => self.set(node, State::Dialling { conn, until: now + ATTEMPT }),
            Err(e) => self.fail(node, now, e.to_string(), PAUSE_MIN),
        }
    }

    /// The peer does not speak TLS at this address: it is dialled there once without.
    pub(crate) fn fall_back(&mut self, node: NodeId, address: SocketAddr, now: Time, sockets: &mut Sockets) {
        self.dial(node, address, now, sockets);
        if let Some(link) = self.links.get_mut(&node)
            && let State::Dialling { conn, .. } = link.state
        {
            link.fallback = Some(conn);
        }
    }

    /// Whether this connection was dialled by [`Peers::fall_back`].
    pub(crate) fn is_fallback(&self, node: NodeId, conn: ConnId) -> bool {
        self.links.get(&node).is_some_and(|link| link.fallback == Some(conn))
    }

    /// Whether this attempt is still waited for.
    pub(crate) fn is_dialling(&self, node: NodeId, id: ConnId) -> bool {
        self.links
            .get(&node)
            .is_some_and(|link| matches!(link.state, State::Dialling { conn, .. } if conn == id))
    }

    /// Where a peer may be. The address that is tried comes first.
    pub(crate) fn addresses(&self, node: NodeId) -> Vec<&str> {
        self.links.get(&node).into_iter().flat_map(|link| &link.addresses).map(String::as_str).collect()
    }

    /// The peer has answered the hello and is let in.
    pub(crate) fn on_linked(&mut self, node: NodeId, conn: ConnId) {
        if let Some(link) = self.links.get_mut(&node) {
            tracing::info!(peer = %node, address = %link.address(), "linked to a peer");
            if link.fallback == Some(conn) {
                tracing::warn!(
                    peer = %node,
                    "the link to a peer is not encrypted, because the peer does not speak TLS"
                );
            }
            link.state = State::Linked { conn };
            link.pause = PAUSE_MIN;
            link.reported.clear();
            (link.mismatch, link.seen_at) = (None, None);
            (link.why_down, self.has_news) = ("the connection was lost".into(), true);
        }
    }

    /// The peer will not talk, or is not let in.
    pub(crate) fn on_refused(&mut self, node: NodeId, why: impl Explain, now: Time) {
        self.fail(node, now, why, PAUSE_REFUSED);
    }

    /// The peer does not talk to this node, or this node to it, as long as an earlier process is connected: that may
    /// be over soon.
    pub(crate) fn on_busy(&mut self, node: NodeId, why: impl Explain, now: Time) {
        self.fail(node, now, why, PAUSE_MIN);
    }

    /// The peer does not talk to this node as long as another process of this node is connected.
    pub(super) fn on_rival(&mut self, node: NodeId, why: impl Explain, now: Time) {
        self.on_busy(node, why, now);
        self.links.get_mut(&node).into_iter().for_each(|link| link.has_rival = true);
    }

    /// The peer has answered a probe, and has no objection.
    pub(super) fn on_probed(&mut self, node: NodeId, now: Time) {
        self.pause(node, now, PAUSE_MIN);
    }

    pub(super) fn all_tried(&self) -> bool {
        self.links.values().all(|link| link.was_tried)
    }

    pub(super) fn has_rival(&self) -> bool {
        self.links.values().any(|link| link.has_rival)
    }

    /// Ends all pauses.
    pub(super) fn dial_now(&mut self, now: Time) {
        self.links.values_mut().for_each(|link| link.hurry(now));
    }

    /// A connection that this node had dialled is closed.
    pub(crate) fn on_closed(&mut self, node: NodeId, conn: ConnId, now: Time, why: impl Explain) {
        match self.links.get(&node).map(|l| l.state) {
            Some(State::Linked { conn: c }) if c == conn => {
                tracing::info!(peer = %node, why = why.explain().to_string(), "the link to a peer is lost");
                self.pause(node, now, PAUSE_MIN);
            }
            Some(State::Dialling { conn: c, .. }) if c == conn => self.fail(node, now, why, PAUSE_MIN),
            _ => {}
        }
    }

    /// Counts the end of a connection that was in use.
    pub(super) fn count_loss(&mut self, node: NodeId, now: Time, has_timed_out: bool) {
        self.links.get_mut(&node).into_iter().for_each(|link| link.loss.on_closed(now, has_timed_out));
    }

    /// Whether to try large packets on a link now.
    pub(super) fn is_trial_due(&mut self, node: NodeId, now: Time) -> bool {
        self.conn(node).is_some() && self.links.get_mut(&node).is_some_and(|link| link.loss.is_trial_due(now))
    }

    /// Reads the kernel's packet counts of each link.
    pub(crate) fn measure_loss(&mut self, now: Time, sockets: &Sockets) {
        for link in self.links.values_mut() {
            if let State::Linked { conn } = link.state
                && let Some(counts) = sockets.packet_counts(conn)
            {
                link.loss.on_sample(now, counts);
            }
        }
    }

    /// The links of this node, `own`, that lose packets.
    pub(crate) fn lossy_links(&self, own: NodeId, now: Time) -> impl Iterator<Item = Problem> {
        self.links.iter().filter_map(move |(&peer, link)| {
            let is_unproven = link.loss.is_unproven(now);
            let again = || {
                is_unproven
                    .then(|| format!("the link to node {peer} has just reconnected after a timeout").into())
            };
            let severity = if is_unproven { Severity::Degraded } else { Severity::Warning };
            Some(Problem::new(
                Reason::Link,
                severity,
                Subject::Link(own, peer),
                link.loss.describe(peer, now).or_else(again)?,
            ))
        })
    }

    /// The attempt that was just reported has failed for this.
    pub(super) fn blame(&mut self, node: NodeId, mismatch: Mismatch) {
        if let Some(link) = self.links.get_mut(&node) {
            link.mismatch = Some(mismatch);
        }
    }

    /// The settings that keep this node, `own`, from its peers.
    pub(crate) fn mismatches(&self, own: NodeId) -> Vec<Difference> {
        let difference = |(&node, link): (&NodeId, &Link)| {
            let (setting, how) = match link.mismatch? {
                Mismatch::Authorities => (
                    "tls_authorities",
                    format!(
                        "nodes {} and {} have different CAs, or a certificate lacks an intermediate",
                        own.min(node),
                        own.max(node)
                    ),
                ),
                Mismatch::Mode => ("tls", format!("require on node {own}; off on node {node}")),
            };
            let text = format!("`{setting}` differs: {how}, so the nodes cannot connect to each other");
            Some(Difference::new(setting.to_owned(), vec![node], text))
        };
        self.links.iter().filter_map(difference).collect()
    }

    /// A peer has dialled this node: the connection it had before, if it is still there, is to be
    /// closed. Its own attempt shows that it is up, so ours need not wait.
    pub(crate) fn on_incoming(
        &mut self,
        node: NodeId,
        conn: ConnId,
        from: Option<IpAddr>,
        now: Time,
    ) -> Option<ConnId> {
        if let Some(link) = self.links.get_mut(&node) {
            from.into_iter().for_each(|from| self.names.on_seen(link.address(), from));
            link.seen_at =
                from.filter(|_| !matches!(link.state, State::Linked { .. })).map(|ip| ip.to_canonical());
            link.hurry(now);
        }
        self.incoming.insert(node, conn)
    }

    /// The newest connection that a peer has dialled; it may be closed.
    pub(crate) fn incoming(&self, node: NodeId) -> Option<ConnId> {
        self.incoming.get(&node).copied()
    }

    /// The connections that such peers have dialled; they are forgotten here.
    pub(crate) fn incoming_of(&mut self, which: impl Fn(NodeId) -> bool) -> Vec<ConnId> {
        self.incoming.extract_if(.., |node, _| which(*node)).map(|(_, conn)| conn).collect()
    }

    /// Whether this is the newest connection that a node has dialled, or the link to it.
    pub(crate) fn is_of(&self, node: NodeId, conn: ConnId) -> bool {
        self.incoming(node) == Some(conn) || self.conn(node) == Some(conn)
    }

    /// Where to send what is for a node; `None` while there is no link.
    pub(crate) fn conn(&self, node: NodeId) -> Option<ConnId> {
        match self.links.get(&node)?.state {
            State::Linked { conn } => Some(conn),
            _ => None,
        }
    }

    /// A connection to each peer that was let in, including peers whose address is unknown. It may be closed.
    pub(super) fn admitted(&self) -> BTreeMap<NodeId, ConnId> {
        let mut all = self.incoming.clone();
        all.extend(self.links.keys().filter_map(|node| Some((*node, self.conn(*node)?))));
        all
    }

    /// Whether there is a link to each.
    pub(crate) fn all_linked(&self) -> bool {
        self.links.values().all(|link| matches!(link.state, State::Linked { .. }))
    }

    /// The nodes with a link.
    pub(crate) fn linked(&self) -> Vec<NodeId> {
        self.links.keys().copied().filter(|n| self.conn(*n).is_some()).collect()
    }

    /// The state of each link, if one has changed since the last call.
    pub(crate) fn take_news(&mut self, tls: TlsMode) -> Option<Vec<LinkStatus>> {
        let status = |(node, link): (&NodeId, &Link)| match link.state {
            State::Linked { conn } => {
                LinkStatus::up(*node, tls != TlsMode::Off && link.fallback != Some(conn))
            }
            _ => LinkStatus::down(*node, link.describe_failure()),
        };
        std::mem::take(&mut self.has_news).then(|| self.links.iter().map(status).collect())
    }

    fn set(&mut self, node: NodeId, state: State) {
        if let Some(link) = self.links.get_mut(&node) {
            link.state = state;
        }
    }

    fn fail(&mut self, node: NodeId, now: Time, why: impl Explain, at_least: Duration) {
        self.report(node, why);
        self.pause(node, now, at_least);
    }

    fn report(&mut self, node: NodeId, why: impl Explain) {
        let Some(link) = self.links.get_mut(&node) else { return };
        link.why_down = why.explain();
        let why = link.why_down.to_string();
        link.mismatch = None;
        if link.reported.len() == REPORTED_MAX {
            link.reported.clear();
        }
        // Of two addresses two things may be said by turns.
        if link.reported.insert(format!("{}: {why}", link.address())) {
            tracing::warn!(peer = %node, address = %link.address(), why, "no link to a peer");
        }
    }

    fn pause(&mut self, node: NodeId, now: Time, at_least: Duration) {
        let Some(link) = self.links.get_mut(&node) else { return };
        (self.has_news, link.was_tried, link.has_rival) = (true, true, false);
        let was_linked = matches!(link.state, State::Linked { .. });
        // Who refuses at one address may be a stranger there, and the peer at the other.
        let at_least = if link.addresses.len() > 1 { PAUSE_MIN } else { at_least };
        if !was_linked {
            link.addresses.rotate_left(1);
        }
        let pause = link.pause.max(at_least);
        link.pause = (link.pause * 2).min(PAUSE_MAX);
        // Between half and all of it: nodes that failed together do not come back together.
        let ns = palisade_types::time::nanos(pause);
        let jittered = Duration::from_nanos(self.rng.between(ns / 2, ns));
        link.state = State::Pausing { until: now + jittered };
    }
}

impl Link {
    fn new(addresses: VecDeque<String>) -> Link {
        let state = State::Pausing { until: Time::ZERO };
        Link {
            addresses,
            state,
            pause: PAUSE_MIN,
            turn: 0,
            reported: BTreeSet::new(),
            fallback: None,
            why_down: "still connecting".into(),
            seen_at: None,
            mismatch: None,
            was_tried: false,
            has_rival: false,
            loss: Loss::default(),
        }
    }

    /// The address that is tried, or has worked.
    fn address(&self) -> &String {
        &self.addresses[0]
    }

    /// The same link, which may be made at these addresses from here on.
    fn moved(mut self, mut addresses: VecDeque<String>) -> Link {
        while addresses[0] != *self.address() {
            addresses.rotate_left(1);
        }
        self.addresses = addresses;
        self
    }

    /// A peer that connects from another address may have moved.
    fn describe_failure(&self) -> Diagnostic {
        match self.seen_at.zip(self.address().parse::<SocketAddr>().ok()) {
            Some((seen, dialed)) if seen != dialed.ip() && !seen.is_loopback() => {
                self.why_down.context(format!("the peer connects from {seen}, but its address is {dialed}"))
            }
            _ => self.why_down.clone(),
        }
    }

    fn hurry(&mut self, now: Time) {
        self.pause = PAUSE_MIN;
        if let State::Pausing { until } = &mut self.state {
            *until = now.min(*until);
        }
    }

    fn due(&self) -> Time {
        match self.state {
            State::Pausing { until } | State::LookingUp { until } | State::Dialling { until, .. } => until,
            State::Linked { .. } => Time::FAR,
        }
    }
}
