//! Socket cores. A client that is let in moves to the core that its connection's number names. All between that core and
//! the shard goes through two queues, which keep their order and delay at will. A core may stall while the others run.
//!
//! Delays and stalls are drawn apart, so a run with one core is not changed by them.

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use palisade_shard::{Actions, CoreId, DrainId, Input, Shard};
use palisade_types::{ConnId, Rng, SessionId, Time};

use crate::check::tally::{Rule, Tally};
use crate::check::{Checked, demand};
use crate::nodes::sockets::renewed_in;
use crate::runs::options::{FaultOptions, Options, Profile, Rate};
use crate::world::{ClientInput, NodeInput, World};

/// How long a stalled core may hold up the sessions of other cores.
const HELD_MAX: Duration = Duration::from_millis(250);
/// What queues, timers and a round of confirmation may add to that in the profile `cores`.
const GRACE: Duration = Duration::from_millis(50);

/// Bends a draw towards sessions that fall due while a core stalls. All else is quick and whole, so S14 can time them.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.faults = FaultOptions {
        client_pauses: Some(Rate::draw(rng, (500, 2_000), 500, 9_000)),
        client_crashes: Some(Rate::draw(rng, (500, 2_000), 50, 1_000)),
        ..FaultOptions::default()
    };
    (options.network.ordered, options.network.loss_per_mille) = (true, 0);
    (options.network.floor, options.network.tail) = (Duration::from_micros(200), Duration::from_micros(300));
    (options.disk.spread, options.turn) = (Duration::from_millis(1), Duration::ZERO);
    options.snapshots.every_bytes = 0;
    options.shard.in_hand_max = 1_000;
    options.heal_quorum_first = false;
    options.upgrades.clear();
    options.workload.ttl_max = Duration::from_secs(3);
}

impl Options {
    /// Gives each node so many cores. By default, every third seed and the profile `cores` have three.
    pub(crate) fn set_cores(&mut self, cores: Option<u16>) {
        let is_aimed = self.profile == Profile::Cores;
        self.cores = cores.unwrap_or(if is_aimed || self.seed % 3 == 2 { 3 } else { 1 });
        if self.cores == 1 {
            return;
        }
        let mut rng = Rng::new(self.seed ^ 0xc04e_5eed);
        let is_slow = !is_aimed && rng.per_mille(300);
        self.core_delay = Duration::from_micros(rng.between(10, if is_slow { 30_000 } else { 2_000 }));
        // A storm that spares the nodes stays so, because S10 and S13 are judged during it.
        if is_aimed || !self.faults.spares_nodes() && rng.per_mille(700) {
            let gap = Duration::from_millis(rng.between(2_000, if is_aimed { 6_000 } else { 15_000 }));
            self.faults.core_stalls =
                Some(Rate { gap, low: Duration::from_millis(10), high: Duration::from_secs(7) });
        }
    }
}

/// What the consensus core tells a socket core.
enum Order {
    Send(ConnId, ClientInput),
    Drain(DrainId),
}

/// What a socket core tells the consensus core.
enum News {
    Client(NodeInput, Vec<Renewal>),
    Drained(DrainId),
}

/// A renewal that has reached a socket where the leader must expect it.
struct Renewal {
    session: SessionId,
    conn: ConnId,
    /// By the node's clock.
    arrived: Time,
    /// The stalls that the shard had credited by then.
    stalled_ms: u64,
}

/// A socket core. Only the first entry of a queue can leave it, at the true time beside it.
struct Core {
    id: CoreId,
    rng: Rng,
    delay_max: Duration,
    /// In true time, in order.
    stalls: Vec<Range<Time>>,
    orders: VecDeque<(Time, Order)>,
    news: VecDeque<(Time, News)>,
    /// When each session was last attached here, by the node's clock. Kept only for S14.
    sessions: BTreeMap<SessionId, Time>,
    /// The end of its newest stall, likewise.
    stalled_until: Time,
}

impl Core {
    /// The first time from this one at which it runs.
    fn runs_at(&self, at: Time) -> Time {
        self.stalls.iter().find(|stall| stall.contains(&at)).map_or(at, |stall| stall.end)
    }

    fn delay(&mut self) -> Duration {
        let most = if self.rng.per_mille(200) { self.delay_max } else { self.delay_max / 10 };
        Duration::from_nanos(self.rng.between(0, most.as_nanos() as u64))
    }

    fn order(&mut self, now: Time, order: Order) {
        let at = now + self.delay();
        self.orders.push_back((self.runs_at(at), order));
    }

    fn report(&mut self, now: Time, news: News) {
        let at = self.runs_at(now) + self.delay();
        self.news.push_back((at, news));
    }
}

/// Whether a leader must expect a session's renewals on this connection.
fn is_awaited(shard: &Shard, session: SessionId, conn: ConnId) -> bool {
    shard.conn_of(session) == Some(conn) || shard.roams(session)
}

fn pop_due<T>(queue: &mut VecDeque<(Time, T)>, now: Time) -> Option<T> {
    queue.front().filter(|(at, _)| *at <= now)?;
    queue.pop_front().map(|(_, entry)| entry)
}

/// The socket cores of one process. A node with one core has none.
#[derive(Default)]
pub(crate) struct Cores {
    all: Vec<Core>,
    /// S14 is judged.
    is_timed: bool,
}

impl Cores {
    /// For a process that starts now. All stalls end with the storm.
    pub(crate) fn start(options: &Options, seed: u64, now: Time) -> Cores {
        let (mut seeds, calm) = (Rng::new(!seed), Time::ZERO + options.storm);
        let start = |number| {
            let (mut rng, mut stalls, mut until) = (seeds.fork(), Vec::new(), now);
            while let Some(rate) = options.faults.core_stalls.filter(|_| until < calm) {
                let from = until + rate.next_gap(&mut rng);
                until = calm.min(from + rate.next_length(&mut rng));
                stalls.extend((from < until).then_some(from..until));
            }
            Core {
                id: CoreId(number),
                rng,
                delay_max: options.core_delay,
                stalls,
                orders: VecDeque::new(),
                news: VecDeque::new(),
                sessions: BTreeMap::new(),
                stalled_until: Time::ZERO,
            }
        };
        Cores { all: (1..options.cores).map(start).collect(), is_timed: options.profile == Profile::Cores }
    }

    fn place_of(&self, conn: ConnId) -> Option<usize> {
        usize::from(CoreId::of(conn, self.all.len() as u16 + 1).0).checked_sub(1)
    }

    /// Whether the core of a connection stands still. Without one, whether any does: a new connection may get any core.
    pub(crate) fn is_stalled(&self, conn: Option<ConnId>, now: Time) -> bool {
        let stands = |core: &Core| core.runs_at(now) > now;
        match conn.and_then(|conn| self.place_of(conn)) {
            Some(at) => stands(&self.all[at]),
            None => self.all.iter().any(stands),
        }
    }

    /// The shard asks for a mark.
    pub(crate) fn ask(&mut self, now: Time, drain: DrainId) {
        self.all.iter_mut().for_each(|core| core.order(now, Order::Drain(drain)));
    }

    /// When something leaves a queue next.
    pub(crate) fn next_due(&self) -> Time {
        let firsts =
            |core: &Core| [core.orders.front().map(|first| first.0), core.news.front().map(|first| first.0)];
        self.all.iter().flat_map(firsts).flatten().min().unwrap_or(Time::FAR)
    }

    /// The renewals that the shard would accept and has not seen, with their arrival. A credited stall of the whole node
    /// moves deadlines, so it moves arrivals too.
    pub(crate) fn renewals(&self, shard: &Shard) -> impl Iterator<Item = (SessionId, Time)> {
        let news = self.all.iter().flat_map(|core| &core.news);
        news.flat_map(|(_, news)| if let News::Client(_, renewals) = news { &renewals[..] } else { &[] })
            .filter(|r| is_awaited(shard, r.session, r.conn))
            .map(|r| {
                (r.session, r.arrived + Duration::from_millis(shard.counters().stalled_ms - r.stalled_ms))
            })
    }

    /// The shard has decided an expiry. Both times are by the node's clock.
    ///
    /// # Errors
    /// S14 when it is late, and no stall of the session's own core explains that.
    pub(crate) fn on_expiry(
        &self,
        session: SessionId,
        deadline: Time,
        decided: Time,
        tally: &Tally,
    ) -> Checked {
        let own =
            self.all.iter().filter(|core| core.sessions.get(&session).is_some_and(|seen| *seen >= deadline));
        let held = decided.since(own.map(|core| core.stalled_until).fold(deadline, Time::max));
        let is_judged = tally.judges(Rule::S14, self.is_timed);
        demand(!is_judged || held <= HELD_MAX + GRACE, "S14", || {
            format!("{session} was due at {deadline}, and was held up for {held:?} while its core ran")
        })
    }
}

impl World {
    /// Gives what a client has sent to its socket core. Returns what the consensus core reads itself.
    pub(crate) fn reach_core(&mut self, node: usize, input: NodeInput) -> Option<NodeInput> {
        let (conn, bytes) = match &input {
            NodeInput::Bytes { conn, bytes } => (*conn, &bytes[..]),
            NodeInput::Closed { conn } | NodeInput::Congested { conn, .. } => (*conn, &[][..]),
            _ => return Some(input),
        };
        let n = &mut self.nodes[node];
        let place = n.cores.place_of(conn).filter(|_| self.links.get(conn).greeted);
        let Some((at, shard)) = place.zip(n.shard.as_ref()) else { return Some(input) };
        let (arrived, stalled_ms) = (n.clock.local(self.now), shard.counters().stalled_ms);
        let attached = renewed_in(bytes).into_iter().filter(|session| is_awaited(shard, *session, conn));
        let renewals = attached.map(|session| Renewal { session, conn, arrived, stalled_ms }).collect();
        n.cores.all[at].report(self.now, News::Client(input, renewals));
        let due = n.cores.next_due().max(self.now);
        self.schedule_turn(node, due);
        None
    }

    /// Something for a client, through the core that has its socket.
    pub(crate) fn send_to_client(&mut self, conn: ConnId, input: impl FnOnce(ConnId) -> ClientInput) {
        let c = self.links.get(conn);
        let cores = &mut self.nodes[c.node].cores;
        match cores.place_of(conn).filter(|_| c.greeted) {
            Some(at) => cores.all[at].order(self.now, Order::Send(conn, input(conn))),
            None => self.write_to_client(conn, input(conn)),
        }
    }

    /// The socket cores obey the orders that have reached them, and the shard takes the news that has reached it.
    pub(crate) fn run_cores(
        &mut self,
        node: usize,
        local: Time,
        shard: &mut Shard,
        out: &mut Actions,
    ) -> Checked {
        let now = self.now;
        if self.nodes[node].cores.is_timed {
            self.note_places(node, local, shard);
        }
        for at in 0..self.nodes[node].cores.all.len() {
            let core = self.nodes[node].cores.all[at].id;
            while let Some(order) = pop_due(&mut self.nodes[node].cores.all[at].orders, now) {
                match order {
                    Order::Send(conn, input) => self.write_to_client(conn, input),
                    Order::Drain(drain) => self.nodes[node].cores.all[at].report(now, News::Drained(drain)),
                }
            }
            while let Some(news) = pop_due(&mut self.nodes[node].cores.all[at].news, now) {
                match news {
                    News::Client(input, _) => self.hand_over(node, local, shard, input, out)?,
                    News::Drained(drain) => {
                        self.trace.line(|| format!("n{} core {} answers mark {}", node + 1, core.0, drain.0));
                        shard.handle(local, Input::Drained { core, drain }, out);
                    }
                }
            }
        }
        Ok(())
    }

    /// Notes for S14 where the sessions are, and which cores have stalled.
    fn note_places(&mut self, node: usize, local: Time, shard: &Shard) {
        let n = &mut self.nodes[node];
        for session in shard.machine().sessions_iter().map(|view| view.session) {
            if let Some(at) = shard.conn_of(session).and_then(|conn| n.cores.place_of(conn)) {
                n.cores.all[at].sessions.insert(session, local);
            }
        }
        for core in &mut n.cores.all {
            if let Some(stall) = core.stalls.iter().rfind(|stall| stall.start <= self.now) {
                core.stalled_until = n.clock.local(stall.end);
            }
        }
    }

    /// Puts the stalls of a process that has started into the story.
    pub(crate) fn tell_stalls(&mut self, node: usize) {
        for core in &self.nodes[node].cores.all {
            for Range { start, end } in &core.stalls {
                self.trace
                    .line(|| format!("n{} core {} will stall from {start} to {end}", node + 1, core.id.0));
            }
        }
    }
}
