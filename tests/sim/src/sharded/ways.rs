//! The streams between clients and shards. The *way* of one client to one shard can be slow or cut, whatever the others are.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use palisade_client_core::{Driven, Input, LinkId, Output};
use palisade_types::{ConnId, ShardId, Time};

use super::FIRST_PORT;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    App(usize),
    Watcher(usize),
    Proxy(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Parcel {
    Open,
    /// Whole frames.
    Bytes(Vec<u8>),
    End,
}

type Stream = VecDeque<(Time, Parcel)>;

pub(super) struct Conn {
    pub(super) peer: Peer,
    pub(super) shard: ShardId,
    /// `None` once the client is done with it.
    link: Option<LinkId>,
    to_shard: Stream,
    to_client: Stream,
}

#[derive(Clone, Copy, Default)]
struct Way {
    delay: Duration,
    slow_until: Time,
    cut_until: Time,
}

#[derive(Default)]
pub(super) struct Ways {
    conns: BTreeMap<ConnId, Conn>,
    /// Those on which something may be under way.
    busy: BTreeSet<ConnId>,
    dials: u64,
    /// Nothing listens at the ports of further shards.
    pub(super) shards: u32,
    ways: BTreeMap<(Peer, ShardId), Way>,
}

impl Ways {
    pub(super) fn slow(&mut self, peer: Peer, shard: ShardId, delay: Duration, until: Time) {
        let way = self.ways.entry((peer, shard)).or_default();
        (way.delay, way.slow_until) = (delay, until);
    }

    /// What is sent meanwhile arrives afterwards, as with TCP.
    pub(super) fn cut(&mut self, peer: Peer, shard: ShardId, until: Time) {
        self.ways.entry((peer, shard)).or_default().cut_until = until;
    }

    /// Both ends learn at once that these connections are broken.
    pub(super) fn close(&mut self, now: Time, is_meant: impl Fn(&Conn) -> bool) {
        for (id, conn) in self.conns.iter_mut().filter(|(_, conn)| is_meant(conn)) {
            self.busy.insert(*id);
            conn.to_shard = [(now, Parcel::End)].into();
            conn.to_client = [(now, Parcel::End)].into();
        }
    }

    /// Drives a state machine up to its next event: it dials, sends, takes what has arrived, and runs its timers.
    pub(super) fn drive<M: Driven + ?Sized>(
        &mut self,
        now: Time,
        peer: Peer,
        machine: &mut M,
    ) -> Option<M::Event> {
        let mut has_ticked = false;
        loop {
            match machine.poll(now) {
                Some(Output::Dial { link, endpoint }) => self.dial(now, peer, link, &endpoint),
                Some(Output::Hangup { link }) => self.hang_up(now, peer, link),
                Some(Output::Send { link, bytes }) => self.send(now, peer, link, bytes),
                Some(Output::Up { .. } | Output::Down { .. }) => {}
                Some(Output::Event(event)) => return Some(event),
                None => match self.for_client(now, peer) {
                    Some((link, Parcel::Open)) => machine.handle(now, Input::Connected { link }),
                    Some((link, Parcel::Bytes(bytes))) => {
                        machine.handle(now, Input::Received { link, bytes: &bytes })
                    }
                    Some((link, Parcel::End)) => machine.handle(now, Input::Disconnected { link }),
                    None if has_ticked || machine.next_deadline() > now => return None,
                    None => {
                        has_ticked = true;
                        machine.handle(now, Input::Tick);
                    }
                },
            }
        }
    }

    fn dial(&mut self, now: Time, peer: Peer, link: LinkId, endpoint: &str) {
        let port: u16 = endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port");
        let shard = ShardId(u32::from(port - FIRST_PORT));
        // A process that was killed has drawn the same numbers.
        self.conns
            .values_mut()
            .for_each(|conn| _ = conn.link.take_if(|old| (conn.peer, *old) == (peer, link)));
        self.dials += 1;
        let conn = Conn { peer, shard, link: Some(link), to_shard: Stream::new(), to_client: Stream::new() };
        self.conns.insert(ConnId(self.dials), conn);
        match shard.0 < self.shards {
            true => self.post(now, ConnId(self.dials), Parcel::Open, |conn| &mut conn.to_shard),
            false => self.answer(now, ConnId(self.dials), Parcel::End),
        }
    }

    fn send(&mut self, now: Time, peer: Peer, link: LinkId, bytes: Vec<u8>) {
        if let Some(id) = self.find(peer, link) {
            self.post(now, id, Parcel::Bytes(bytes), |conn| &mut conn.to_shard);
        }
    }

    fn hang_up(&mut self, now: Time, peer: Peer, link: LinkId) {
        if let Some(id) = self.find(peer, link) {
            self.post(now, id, Parcel::End, |conn| &mut conn.to_shard);
            self.conns.entry(id).and_modify(|conn| conn.link = None);
        }
    }

    pub(super) fn answer(&mut self, now: Time, id: ConnId, parcel: Parcel) {
        self.post(now, id, parcel, |conn| &mut conn.to_client);
    }

    /// Forgets the connections that both ends are done with.
    pub(super) fn tidy(&mut self) {
        self.busy.retain(|id| {
            let Some(conn) = self.conns.get(id) else { return false };
            if conn.link.is_none() && conn.to_shard.is_empty() {
                self.conns.remove(id);
                return false;
            }
            !conn.to_shard.is_empty() || !conn.to_client.is_empty()
        });
    }

    pub(super) fn for_shard(&mut self, now: Time, shard: ShardId) -> Option<(ConnId, Peer, Parcel)> {
        self.busy.iter().find_map(|id| {
            let conn = self.conns.get_mut(id).filter(|conn| conn.shard == shard)?;
            Some((*id, conn.peer, due(&mut conn.to_shard, now)?))
        })
    }

    fn for_client(&mut self, now: Time, peer: Peer) -> Option<(LinkId, Parcel)> {
        self.busy.iter().find_map(|id| {
            let conn = self.conns.get_mut(id).filter(|conn| conn.peer == peer)?;
            let arrival = (conn.link?, due(&mut conn.to_client, now)?);
            conn.link.take_if(|_| arrival.1 == Parcel::End);
            Some(arrival)
        })
    }

    /// The shards to which a client has a connection.
    pub(super) fn used_by(&self, peer: Peer) -> impl Iterator<Item = ShardId> {
        self.conns
            .values()
            .filter(move |conn| conn.peer == peer && conn.link.is_some())
            .map(|conn| conn.shard)
    }

    fn find(&self, peer: Peer, link: LinkId) -> Option<ConnId> {
        self.conns.iter().find(|(_, conn)| (conn.peer, conn.link) == (peer, Some(link))).map(|(id, _)| *id)
    }

    fn post(&mut self, now: Time, id: ConnId, parcel: Parcel, stream: fn(&mut Conn) -> &mut Stream) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        let way = self.ways.get(&(conn.peer, conn.shard)).copied().unwrap_or_default();
        let delay = if now < way.slow_until { way.delay } else { Duration::ZERO };
        let stream = stream(conn);
        self.busy.insert(id);
        if stream.back().is_none_or(|(_, last)| *last != Parcel::End) {
            stream.push_back(((now + delay).max(way.cut_until), parcel));
        }
    }
}

fn due(stream: &mut Stream, now: Time) -> Option<Parcel> {
    stream.pop_front_if(|(at, _)| *at <= now).map(|(_, parcel)| parcel)
}
