//! A node without consensus, log and state: it answers every request at once, through the same
//! sockets and frames as a real one. What it reaches is what the rest of the path leaves
//! over; benches hold results against it. It grants everything to everybody and is of no other use.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use palisade_os::clock;
use palisade_types::{
    ClusterId, ConnId, Epoch, Fence, Key, NodeId, Outcome, Refusal, Reply, Revision, SessionId, ShardId,
    Term, Ticket,
};
use palisade_wire::{FRAME_BYTES_MAX, Frames, Member, Request, ServerHello, VERSION_MAX, negotiate};

use crate::error::{CoreError, ServeError};
use crate::metrics::Metrics;
use crate::sockets::conn::Role;
use crate::sockets::{self, Arrival, Chunk, News, Order, SocketLimits, Sockets};

/// The defaults of the configuration that matter here.
const LIMITS: SocketLimits =
    SocketLimits { pending: 4_096, in_flight: 1_024, hello: Duration::from_secs(5), per_turn: 48 };

/// One sleep, at most; it ends as soon as a socket is ready.
const WAIT: Duration = Duration::from_secs(1);

/// Answers requests on an address until the process ends.
///
/// # Errors
/// When the port is taken or the host refuses a socket.
pub fn echo(address: SocketAddr) -> Result<(), ServeError> {
    let listener = sockets::bind(address).map_err(|error| ServeError::Listen { address, error })?;
    Ok(Echo::new(listener, address)?.run()?)
}

struct Echo {
    sockets: Sockets,
    hello: ServerHello,
    sessions: u64,
    grants: u64,
}

impl Echo {
    fn new(listener: std::net::TcpListener, address: SocketAddr) -> Result<Echo, CoreError> {
        let node = NodeId(1);
        Ok(Echo {
            sockets: Sockets::new(listener, LIMITS, Arc::new(Metrics::default()))?,
            hello: ServerHello {
                version: VERSION_MAX,
                node,
                cluster: ClusterId(0),
                shards: 1,
                shard: ShardId(0),
                leader: Some(node),
                members: vec![Member { node, address: address.to_string() }],
                members_at: None,
                frame_bytes_max: FRAME_BYTES_MAX as u32,
                inflight_max: LIMITS.in_flight as u32,
                election_timeout_ms: 1_000,
                term: Term(0),
                identity: Some(palisade_types::ClusterIdentity(1)),
            },
            sessions: 0,
            grants: 0,
        })
    }

    fn run(mut self) -> Result<(), CoreError> {
        self.sockets.open()?;
        let mut news = Vec::new();
        loop {
            self.sockets.poll(if self.sockets.has_work() { Duration::ZERO } else { WAIT })?;
            let now = clock::now();
            while let Some(arrival) = self.sockets.next_arrival(now, &mut news) {
                if let Arrival::Frames(id, chunk) = arrival {
                    self.greet(id, chunk);
                }
                for news in news.drain(..) {
                    let News::Request(conn, id, request) = news else { continue };
                    let reply = self.reply(request);
                    self.sockets.obey(Order::Reply { conn, id, reply, is_signed: false }, now);
                }
            }
            self.sockets.flush();
            self.sockets.tend_pending(now);
            self.sockets.take_closed();
        }
    }

    fn greet(&mut self, id: ConnId, chunk: Chunk) {
        let mut frames = Frames::new(chunk.bytes());
        let version = frames.next_frame().map(|frame| frame.map(|frame| negotiate(&frame).ok()));
        let consumed = frames.consumed();
        // Requests behind the hello are held back until the connection is a client's.
        self.sockets.give_back(id, chunk, consumed, matches!(version, Ok(Some(Some(_)))));
        match (version, self.sockets.get_mut(id)) {
            (Ok(None), _) => {}
            (Ok(Some(Some(version))), Some(conn)) => {
                (conn.version, self.hello.version) = (version, version);
                self.sockets.introduce(id, Role::Client);
                self.sockets.out(id).into_iter().for_each(|out| self.hello.encode(out));
            }
            _ => self.sockets.close(id),
        }
    }

    fn reply(&mut self, request: Request) -> Reply {
        match request {
            Request::OpenSession { ttl_ms, .. } => {
                self.sessions += 1;
                let session = SessionId { shard: ShardId(0), opened: Revision(self.sessions) };
                Reply::Opened { session, ttl_ms, gone_within_ms: u64::from(ttl_ms), short_ttl: false }
            }
            Request::Attach { session, .. } => Reply::Attached { session, ttl_ms: 30_000 },
            Request::Renew { .. } => Reply::Renewed { refused: Vec::new() },
            Request::CloseSession { session } => Reply::SessionClosed { session },
            Request::Acquire { session, ticket, key, .. } => self.grant(session, ticket, key),
            Request::Release { session, ticket } | Request::Cancel { session, ticket } => {
                Reply::Finished { session, ticket, outcome: Outcome::Released }
            }
            _ => Reply::Refused(Refusal::bad_request("an echo server has no state to read")),
        }
    }

    fn grant(&mut self, session: SessionId, ticket: Ticket, key: Key) -> Reply {
        self.grants += 1;
        let epoch = Epoch(self.grants);
        match Fence::new(key, epoch, epoch) {
            Ok(fence) => Reply::Granted { session, ticket, fence },
            Err(error) => Reply::Refused(Refusal::bad_request(error.to_string())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Class, Mode, OnDeath, SessionToken};
    use palisade_wire::Wait;

    #[test]
    fn it_opens_grants_and_releases() {
        let listener = sockets::bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let address = listener.local_addr().unwrap();
        let mut echo = Echo::new(listener, address).unwrap();
        let open =
            Request::OpenSession { token: SessionToken(1), ttl_ms: 500, owner: None, incarnation: None };
        let Reply::Opened { session, .. } = echo.reply(open) else { panic!("not opened") };
        let key = Key::new("k").unwrap();
        let acquire = |ticket| Request::Acquire {
            session,
            ticket: Ticket(ticket),
            key: key.clone(),
            class: Class::Advisory,
            resource: None,
            mode: Mode::Exclusive,
            on_death: OnDeath::Release,
            wait: Wait::No,
        };
        let epochs: Vec<_> = [1, 2].into_iter().map(|t| echo.reply(acquire(t))).collect();
        assert!(matches!(&epochs[..], [Reply::Granted { fence: a, .. }, Reply::Granted { fence: b, .. }]
            if a.epoch() < b.epoch()));
        let release = Request::Release { session, ticket: Ticket(1) };
        assert!(matches!(echo.reply(release), Reply::Finished { .. }));
    }
}
