//! The streams between clients and shards. The *way* of one client to one shard can be slow or cut, whatever the others are.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use palisade_client_core::{Input, LinkId};
use palisade_types::{ConnId, ShardId, Time};

use super::FIRST_PORT;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    App(usize),
    Watch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Parcel {
    Open,
    /// Whole frames.
    Bytes(Vec<u8>),
    End,
}

pub(super) struct Arrival(LinkId, Parcel);

impl Arrival {
    pub(super) fn input(&self) -> Input<'_> {
        match *self {
            Arrival(link, Parcel::Open) => Input::Connected { link },
            Arrival(link, Parcel::Bytes(ref bytes)) => Input::Received { link, bytes },
            Arrival(link, Parcel::End) => Input::Disconnected { link },
        }
    }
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
    dials: u64,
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
        for conn in self.conns.values_mut().filter(|conn| is_meant(conn)) {
            conn.to_shard = [(now, Parcel::End)].into();
            conn.to_client = [(now, Parcel::End)].into();
        }
    }

    pub(super) fn dial(&mut self, now: Time, peer: Peer, link: LinkId, endpoint: &str) {
        let port: u16 = endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port");
        let shard = ShardId(u32::from(port - FIRST_PORT));
        // A process that was killed has drawn the same numbers.
        self.conns
            .values_mut()
            .for_each(|conn| _ = conn.link.take_if(|old| (conn.peer, *old) == (peer, link)));
        self.dials += 1;
        let conn = Conn { peer, shard, link: Some(link), to_shard: Stream::new(), to_client: Stream::new() };
        self.conns.insert(ConnId(self.dials), conn);
        self.post(now, ConnId(self.dials), Parcel::Open, |conn| &mut conn.to_shard);
    }

    pub(super) fn send(&mut self, now: Time, peer: Peer, link: LinkId, bytes: Vec<u8>) {
        if let Some(id) = self.find(peer, link) {
            self.post(now, id, Parcel::Bytes(bytes), |conn| &mut conn.to_shard);
        }
    }

    pub(super) fn hang_up(&mut self, now: Time, peer: Peer, link: LinkId) {
        if let Some(id) = self.find(peer, link) {
            self.post(now, id, Parcel::End, |conn| &mut conn.to_shard);
            self.conns.entry(id).and_modify(|conn| conn.link = None);
        }
    }

    pub(super) fn answer(&mut self, now: Time, id: ConnId, parcel: Parcel) {
        self.post(now, id, parcel, |conn| &mut conn.to_client);
    }

    pub(super) fn for_shard(&mut self, now: Time, shard: ShardId) -> Option<(ConnId, Peer, Parcel)> {
        self.conns.retain(|_, conn| conn.link.is_some() || !conn.to_shard.is_empty());
        let mut there = self.conns.iter_mut().filter(|(_, conn)| conn.shard == shard);
        there.find_map(|(id, conn)| Some((*id, conn.peer, due(&mut conn.to_shard, now)?)))
    }

    pub(super) fn for_client(&mut self, now: Time, peer: Peer) -> Option<Arrival> {
        self.conns.values_mut().filter(|conn| conn.peer == peer).find_map(|conn| {
            let arrival = Arrival(conn.link?, due(&mut conn.to_client, now)?);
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
        if stream.back().is_none_or(|(_, last)| *last != Parcel::End) {
            stream.push_back(((now + delay).max(way.cut_until), parcel));
        }
    }
}

fn due(stream: &mut Stream, now: Time) -> Option<Parcel> {
    stream.pop_front_if(|(at, _)| *at <= now).map(|(_, parcel)| parcel)
}
