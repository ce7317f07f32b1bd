//! What may stand between clients and nodes: a mapped port for each node or a load balancer before all, which fail and
//! lose answers; nodes whose own addresses clients cannot reach; and TLS handshakes that wait in a queue.

use core::ops::Range;
use core::time::Duration;

use palisade_client_core::LinkId;
use palisade_types::{ConnId, Rng, Time};

use crate::check::Violation;
use crate::environment::links::address;
use crate::environment::network::Shape;
use crate::runs::options::{FaultOptions, Options, Rate};
use crate::world::{ClientInput, Event, NodeInput, Phase, World};

/// When a node gives signs of life to a handshake that waits, as the server does.
const SIGNS: [Duration; 3] = [Duration::from_millis(200), Duration::from_secs(2), Duration::from_secs(6)];
/// The time of a handshake that does not wait, and of an answer that comes from a proxy itself.
const MOMENT: Duration = Duration::from_millis(2);
const BALANCER: &str = "balancer:7400";

/// How an address fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Connections are refused or reset.
    Refuses,
    /// Packets vanish.
    Drops,
}

/// How clients reach the nodes, if not directly.
#[derive(Clone, Copy, Debug)]
pub struct ProxyOptions {
    /// One load balancer takes the nodes in turn. Otherwise each node has a port.
    pub is_balancer: bool,
    /// What a client meets at the addresses that the nodes announce. `None`: the nodes.
    pub announced: Option<Outage>,
    /// Of a thousand answers in the storm, so many are lost with their connection.
    pub loss_per_mille: u64,
    /// Of each proxy.
    pub outages: Rate,
    /// With TLS: how often each node is too busy for handshakes.
    pub backlogs: Option<Rate>,
}

/// Which cases a run has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProxyCounts {
    /// Connections through a mapped port.
    pub mapped: u64,
    /// Connections through the load balancer.
    pub balanced: u64,
    /// Dials of an announced address that clients cannot reach.
    pub unreachable: u64,
    /// Dials and connections that met the outage of a proxy.
    pub failed: u64,
    /// Connections that a proxy accepted although its node was down.
    pub orphaned: u64,
    /// Answers that were lost with their connection.
    pub lost: u64,
    /// Signs of life from a queue of handshakes.
    pub queued: u64,
    /// Handshakes that were completed.
    pub secured: u64,
}

/// The proxies of a run. They draw from a generator of their own.
pub(crate) struct Proxies {
    rng: Rng,
    /// Of each port, or at index 0 of the load balancer.
    outages: Vec<Vec<(Range<Time>, Outage)>>,
    /// Of each node.
    backlogs: Vec<Vec<Range<Time>>>,
    pub(crate) counts: ProxyCounts,
}

/// Bends a draw towards proxies, with leases that are long enough for S12 to judge them.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    let is_balancer = rng.per_mille(350);
    options.proxies = Some(ProxyOptions {
        is_balancer,
        announced: [None, Some(Outage::Refuses), Some(Outage::Drops)][rng.below(3) as usize],
        // Behind a load balancer, each loss begins a new search.
        loss_per_mille: if is_balancer { rng.below(20) } else { [0, 50, 250][rng.below(3) as usize] },
        outages: Rate::draw(rng, (8_000, 20_000), 100, 8_000),
        backlogs: rng.per_mille(600).then(|| Rate::draw(rng, (4_000, 12_000), 300, 8_000)),
    });
    options.nodes = if !is_balancer && rng.per_mille(200) { 5 } else { 3 };
    options.faults = FaultOptions {
        crashes: Some(Rate::draw(rng, (8_000, 20_000), 50, 5_000)),
        cuts: Some(Rate::draw(rng, (10_000, 25_000), 500, 8_000)),
        shapes: Shape::ALL.to_vec(),
        hand_overs: Some(Rate::draw(rng, (5_000, 15_000), 1, 1)),
        client_crashes: Some(Rate::draw(rng, (4_000, 12_000), 50, 3_000)),
        leader_per_mille: 800,
        ..FaultOptions::default()
    };
    options.workload.watchers = 1;
    options.workload.ttl_min = Duration::from_secs(8);
    options.workload.ttl_max = Duration::from_secs(10);
}

/// The times of the storm in which a fault of this rate lasts.
fn spans(rate: Option<Rate>, calm: Time, rng: &mut Rng) -> Vec<Range<Time>> {
    let (mut spans, mut until) = (Vec::new(), Time::ZERO);
    while let Some(rate) = rate.filter(|_| until < calm) {
        let from = until + rate.next_gap(rng);
        until = calm.min(from + rate.next_length(rng));
        spans.push(from..until);
    }
    spans
}

impl Proxies {
    pub(crate) fn new(options: &Options) -> Proxies {
        let (mut rng, calm) = (Rng::new(options.seed ^ 0x9207_1e55), Time::ZERO + options.storm);
        let (mut outages, mut backlogs) = (Vec::new(), Vec::new());
        for _ in 0..options.nodes {
            backlogs.push(spans(options.proxies.and_then(|o| o.backlogs), calm, &mut rng));
            let spans = spans(options.proxies.map(|o| o.outages), calm, &mut rng).into_iter();
            let mut kind = || if rng.per_mille(500) { Outage::Refuses } else { Outage::Drops };
            outages.push(spans.map(|span| (span, kind())).collect());
        }
        Proxies { rng, outages, backlogs, counts: ProxyCounts::default() }
    }

    fn outage(&self, proxy: usize, now: Time) -> Option<Outage> {
        self.outages[proxy].iter().find(|(span, _)| span.contains(&now)).map(|(_, outage)| *outage)
    }

    /// Until when a node is too busy for handshakes, if it is.
    fn backlog(&self, node: usize, now: Time) -> Option<Time> {
        self.backlogs[node].iter().find(|span| span.contains(&now)).map(|span| span.end)
    }
}

fn port(node: usize) -> String {
    format!("port-{}:7400", node + 1)
}

impl World {
    /// The addresses that clients are given.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        match self.options.proxies {
            None => self.members().into_iter().map(address).collect(),
            Some(ProxyOptions { is_balancer: true, .. }) => vec![BALANCER.to_string()],
            Some(_) => (0..self.nodes.len()).map(port).collect(),
        }
    }

    /// A client or a watcher dials.
    pub(crate) fn dial(
        &mut self,
        client: usize,
        life: u64,
        link: LinkId,
        to: &str,
    ) -> Result<ConnId, Violation> {
        let find = |name: fn(usize) -> String| (0..self.nodes.len()).find(|node| name(*node) == to);
        let (node, proxy) = match (find(address), find(port)) {
            (Some(node), _) => (node, None),
            (_, Some(node)) => (node, Some(node)),
            // In turn for each client, so that S12 has a bound.
            _ if to == BALANCER => ((client + self.links.proxied(client)) % self.nodes.len(), Some(0)),
            // A client that has met no node looks for further shards, at whose ports nothing listens.
            _ if !to.ends_with(":7400") => {
                let conn = self.links.dial(client, life, link, 0);
                self.sever(conn, Outage::Refuses);
                return Ok(conn);
            }
            _ => return Err(Violation::new("codec", format!("client {client} dials {to}"))),
        };
        self.trace.line(|| format!("c{client} dials {to}"));
        let conn = self.links.dial(client, life, link, node);
        self.links.get_mut(conn).proxy = proxy.map(|proxy| (proxy, self.now));
        let outage = self.outage_at(conn);
        let counts = &mut self.proxies.counts;
        match (proxy, outage) {
            (None, None) => {}
            (None, Some(_)) => counts.unreachable += 1,
            (Some(_), Some(_)) => counts.failed += 1,
            (Some(_), None) if to == BALANCER => counts.balanced += 1,
            (Some(_), None) => counts.mapped += 1,
        }
        match outage {
            None => self.send_to_node(conn, NodeInput::Connect { conn }),
            Some(outage) => self.sever(conn, outage),
        }
        Ok(conn)
    }

    /// How the address that a connection has dialed fails now.
    pub(crate) fn outage_at(&self, conn: ConnId) -> Option<Outage> {
        match self.links.get(conn).proxy {
            Some((proxy, _)) => self.proxies.outage(proxy, self.now),
            None => self.options.proxies.and_then(|o| o.announced),
        }
    }

    /// Whether what is sent on a connection, in either direction, gets past its proxy.
    pub(crate) fn passes_proxy(&mut self, conn: ConnId, is_answer: bool) -> bool {
        let (Some((proxy, dialed)), Some(o)) = (self.links.get(conn).proxy, self.options.proxies) else {
            return true;
        };
        if let Some(outage) = self.proxies.outage(proxy, self.now) {
            self.proxies.counts.failed += 1;
            self.sever(conn, outage);
        } else if is_answer && self.phase == Phase::Storm && self.proxies.rng.per_mille(o.loss_per_mille) {
            self.proxies.counts.lost += 1;
            self.keeping.on_lost_answer(self.now, self.links.get(conn).client, conn, dialed);
            self.sever(conn, Outage::Refuses);
        } else {
            return true;
        }
        false
    }

    /// Nothing more passes. The node learns of it, and the client does unless packets vanish.
    fn sever(&mut self, conn: ConnId, outage: Outage) {
        let c = self.links.get_mut(conn);
        (c.up_dead, c.down_dead) = (true, true);
        let node = c.node;
        self.queue.push(self.now + MOMENT, Event::Node { node, life: 0, input: NodeInput::Closed { conn } });
        if outage == Outage::Refuses {
            self.tell_client(conn, self.now + MOMENT, ClientInput::Closed { conn });
        }
    }

    fn tell_client(&mut self, conn: ConnId, at: Time, input: ClientInput) {
        let c = self.links.get(conn);
        self.queue.push(at, Event::Client { client: c.client, life: c.client_life, input });
    }

    /// The node of a connection is down. A proxy has accepted the connection before it finds that out.
    pub(crate) fn refuse(&mut self, conn: ConnId) {
        if self.links.get(conn).proxy.is_some() {
            self.proxies.counts.orphaned += 1;
            self.send_to_client(conn, |conn| ClientInput::Connected { conn });
        }
        self.send_to_client(conn, |conn| ClientInput::Refused { conn });
    }

    /// Plays the TLS handshake of a connection, by what arrives at its client. Returns whether that still arrives.
    pub(crate) fn shake_hands(&mut self, input: &ClientInput) -> bool {
        let (conn, now) = (input.conn(), self.now);
        match input {
            ClientInput::Connected { .. } if self.options.proxies.is_some_and(|o| o.backlogs.is_some()) => {
                let c = self.links.get_mut(conn);
                c.unsent = Some(Vec::new());
                let done = self.proxies.backlog(c.node, now).unwrap_or(now) + MOMENT;
                for at in SIGNS.map(|after| now + after).into_iter().filter(|at| *at < done) {
                    self.tell_client(conn, at, ClientInput::Queued { conn });
                }
                self.tell_client(conn, done, ClientInput::Secured { conn });
            }
            ClientInput::Queued { .. } | ClientInput::Secured { .. } if !self.links.stands(conn) => {
                return false;
            }
            ClientInput::Queued { .. } => self.proxies.counts.queued += 1,
            ClientInput::Secured { .. } => {
                self.proxies.counts.secured += 1;
                let bytes = self.links.get_mut(conn).unsent.take().unwrap_or_default();
                self.send_to_node(conn, NodeInput::Bytes { conn, bytes });
            }
            _ => {}
        }
        true
    }

    /// Whether a new connection to a node would fail at its proxy, or wait for its handshake.
    pub(crate) fn is_obstructed(&self, node: usize) -> bool {
        let proxy = self.options.proxies.map(|o| if o.is_balancer { 0 } else { node });
        proxy.is_some_and(|proxy| self.proxies.outage(proxy, self.now).is_some())
            || self.proxies.backlog(node, self.now).is_some()
    }
}
