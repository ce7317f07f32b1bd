//! A cluster in which messages and syncs take their time, driven as a node drives its Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_raft::{Config, Raft};
use palisade_types::{NodeId, Rng, Time};

use crate::cluster::{Cluster, Packet};

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) struct Timed {
    pub(crate) cluster: Cluster,
    /// Dead, or stopped: what is sent to them waits.
    pub(crate) stopped: BTreeSet<u32>,
    /// Directions in which all is lost.
    pub(crate) cut: BTreeSet<(u32, u32)>,
    /// What a sync takes, where that is more than a millisecond. It varies by a tenth.
    pub(crate) sync: BTreeMap<u32, Duration>,
    /// A message takes up to so long.
    pub(crate) latency: Duration,
    /// What arrives, in order for each direction. Without a packet the connection ends.
    under_way: Vec<(Time, u32, u32, Option<Packet>)>,
    busy_until: BTreeMap<u32, Time>,
    rng: Rng,
}

impl Timed {
    /// So many voters, which have followed `leader` for a while.
    pub(crate) fn led_by(leader: u32, voters: usize, seed: u64, adjust: impl Fn(&mut Config)) -> Timed {
        let mut cluster = Cluster::with_logs(&vec![&[][..]; voters], seed, adjust);
        cluster.elect(leader, &cluster.ids());
        let mut timed = Timed {
            cluster,
            stopped: BTreeSet::new(),
            cut: BTreeSet::new(),
            sync: BTreeMap::new(),
            latency: ms(1),
            under_way: Vec::new(),
            busy_until: BTreeMap::new(),
            rng: Rng::new(seed),
        };
        timed.run(ms(100 + seed * 37 % 100));
        timed
    }

    pub(crate) fn raft(&mut self, id: u32) -> &mut Raft {
        &mut self.cluster.node(id).raft
    }

    pub(crate) fn set_syncs(&mut self, time: Duration) {
        self.sync = self.cluster.ids().into_iter().map(|id| (id, time)).collect();
    }

    /// The disk finishes its write now, and is quick from then on.
    pub(crate) fn end_stall(&mut self, id: u32) {
        self.sync.remove(&id);
        self.busy_until.entry(id).and_modify(|until| *until = self.cluster.now);
    }

    pub(crate) fn kill(&mut self, id: u32) {
        self.stopped.insert(id);
        self.cluster.ids().into_iter().for_each(|to| self.unlink(id, to));
    }

    pub(crate) fn unlink(&mut self, from: u32, to: u32) {
        self.send(from, to, None);
    }

    fn draw(&mut self, least: Duration, most: Duration) -> Time {
        self.cluster.now
            + Duration::from_nanos(self.rng.between(least.as_nanos() as u64, most.as_nanos() as u64))
    }

    fn send(&mut self, from: u32, to: u32, packet: Option<Packet>) {
        let before = self.under_way.iter().filter(|it| (it.1, it.2) == (from, to)).map(|it| it.0).max();
        let at = self.draw(self.latency / 10, self.latency).max(before.unwrap_or(Time::ZERO));
        if !self.cut.contains(&(from, to)) {
            self.under_way.push((at, from, to, packet));
        }
    }

    fn due(&self, id: u32) -> Time {
        let raft = &self.cluster.nodes[&NodeId(id)].raft;
        let arrivals = self.under_way.iter().filter(|it| it.2 == id).map(|it| it.0);
        let own = if raft.has_ready() { self.cluster.now } else { raft.next_deadline() };
        arrivals.chain(self.busy_until.get(&id).copied()).fold(own, Time::min)
    }

    fn turn(&mut self, id: u32) {
        let now = self.cluster.now;
        self.raft(id).wake(now);
        self.raft(id).lease_time(now);
        let arrived: Vec<_> = self.under_way.extract_if(.., |it| it.2 == id && it.0 <= now).collect();
        for (_, from, _, packet) in arrived {
            match packet {
                Some(packet) => self.cluster.deliver(packet),
                None => self.raft(id).on_unlinked(now, NodeId(from)),
            }
        }
        if self.busy_until.get(&id).is_some_and(|until| *until <= now) {
            self.busy_until.remove(&id);
            self.cluster.persist(id, 1);
        }
        self.cluster.tick(id);
        self.cluster.ready(id);
        for packet in self.cluster.take_packets(None, None) {
            self.send(id, packet.to.0, Some(packet));
        }
        if let (Some(persist), false) =
            (self.cluster.node(id).pending.front(), self.busy_until.contains_key(&id))
        {
            // Term and vote are written twice.
            let syncs = 2 * u32::from(persist.hard_state.is_some()) + u32::from(!persist.blocks.is_empty());
            let time = self.sync.get(&id).copied().unwrap_or(ms(1)) * syncs;
            let until = self.draw(time * 9 / 10, time);
            self.busy_until.insert(id, until);
        }
    }

    /// Runs until this holds, and says how long that took. None: longer than `most`.
    pub(crate) fn until(&mut self, most: Duration, holds: impl Fn(&Timed) -> bool) -> Option<Duration> {
        let start = self.cluster.now;
        while !holds(self) {
            let running = self.cluster.ids().into_iter().filter(|id| !self.stopped.contains(id));
            let next = running.map(|id| (self.due(id), id)).min().filter(|(at, _)| *at <= start + most);
            let Some((at, id)) = next else {
                self.cluster.now = start + most;
                return None;
            };
            self.cluster.now = self.cluster.now.max(at);
            self.turn(id);
        }
        Some(self.cluster.now.since(start))
    }

    pub(crate) fn run(&mut self, time: Duration) {
        self.until(time, |_| false);
    }

    /// Runs until a leader of a later term than the first has committed. Returns it, its term, and how long that took.
    pub(crate) fn fail_over(&mut self, most: Duration) -> Option<(u32, u64, Duration)> {
        let serving = |timed: &Timed| {
            let mut all = timed.cluster.leaders().into_iter().map(|id| timed.cluster.status(id));
            all.find(|status| status.term.0 > 1 && status.commit == status.last)
        };
        let took = self.until(most, |timed| serving(timed).is_some())?;
        serving(self).map(|status| (status.id.0, status.term.0, took))
    }

    /// Whether all are in the first term, and name this leader.
    pub(crate) fn all_follow(&self, leader: u32) -> bool {
        self.cluster.nodes.values().all(|n| n.raft.term().0 == 1 && n.raft.leader() == Some(NodeId(leader)))
    }
}
