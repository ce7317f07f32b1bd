//! The one loop over sockets. The consensus core and the socket cores all run it: [`Sockets::poll`] waits,
//! [`Sockets::next_arrival`] serves what is ready, and [`Sockets::end_poll`] says whether all has been read.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use palisade_shard::{CoreId, DrainId};
use palisade_types::{ConnId, NodeId, Time};

use super::acceptor::LISTENER;
use super::conn::Role;
use super::drain::Drain;
use super::{Chunk, News, Sockets, WAKE};
use crate::sys::{BROKEN, READ, WRITE};

/// What can be served without waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ready {
    Listener,
    Conn {
        id: ConnId,
        /// Bytes, or the end, can be received.
        read: bool,
        /// Bytes can be sent, or an attempt to connect has ended.
        write: bool,
    },
    /// Frames that were held back for lack of room may be taken now.
    Resumed(ConnId),
}

/// What a core has to look at before the next socket is served.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// A client's requests were added to the news. A socket core gets nothing else.
    Requests,
    /// Bytes of a peer, or of somebody who is not let in yet. Return them with [`Sockets::give_back`].
    Frames(ConnId, Chunk),
    /// An attempt to connect to a peer has ended.
    Dialled(ConnId, NodeId, io::Result<()>),
}

#[derive(Debug, Default)]
pub(super) struct Poll {
    pub(super) ready: VecDeque<Ready>,
    /// More may be readable than this poll has served.
    more: bool,
    drain: Option<Drain>,
    /// The newest drain that is not begun. If it replaced the one under way, none might ever end.
    next_drain: Option<DrainId>,
}

impl Sockets {
    /// Whether the next poll must not wait.
    pub(crate) fn has_work(&self) -> bool {
        !self.resumable.is_empty()
            || !self.congestion.is_empty()
            || self.poll.drain.as_ref().is_some_and(Drain::wants_poll)
    }

    /// When to poll in any case.
    pub(crate) fn next_deadline(&self) -> Time {
        let drain = self.poll.drain.as_ref().map_or(Time::FAR, Drain::next_deadline);
        drain.min(self.acceptor.next_deadline()).min(self.secure.next_deadline())
    }

    /// Waits until something is ready or the time is over, and notes at most one turn's worth of sockets. Returns
    /// whether there is something to serve.
    pub(crate) fn poll(&mut self, timeout: Duration) -> io::Result<bool> {
        let n = self.epoll.wait(&mut self.events, timeout)?;
        for event in &self.events[..n] {
            let (events, token) = (event.events, event.u64);
            // A broken connection is read: the error or the end is found there.
            let read = events & (READ | BROKEN) != 0;
            let write = events & (WRITE | BROKEN) != 0;
            match token {
                // Whoever waits looks at the disk and the inbox after every wait.
                WAKE => {}
                LISTENER => self.poll.ready.push_back(Ready::Listener),
                conn => self.poll.ready.push_back(Ready::Conn { id: ConnId(conn), read, write }),
            }
        }
        self.poll.ready.extend(self.resumable.drain(..).map(Ready::Resumed));
        self.poll.more = n == self.events.len();
        if self.poll.more && self.core == CoreId::CONSENSUS {
            self.poll_peers()?;
        }
        Ok(!self.poll.ready.is_empty())
    }

    /// Epoll reports ready sockets in turn, so a follower's acknowledgment could wait behind thousands of clients.
    fn poll_peers(&mut self) -> io::Result<()> {
        let n = self.peers.wait(&mut self.events, Duration::ZERO)?;
        for event in &self.events[..n] {
            self.poll.ready.push_front(Ready::Conn { id: ConnId(event.u64), read: true, write: false });
        }
        Ok(())
    }

    /// Serves the ready sockets, with one send and one receive each, up to the next that has brought something.
    pub(crate) fn next_arrival(&mut self, now: Time, news: &mut Vec<News>) -> Option<Arrival> {
        loop {
            let (id, chunk) = match self.poll.ready.pop_front()? {
                Ready::Listener => {
                    self.accept(now);
                    continue;
                }
                Ready::Resumed(id) => (id, self.held(id)),
                Ready::Conn { id, read, write } => {
                    let Some(conn) = self.get(id) else { continue };
                    if conn.is_connecting() {
                        let result = conn.attempt_error().map_or(Ok(()), Err);
                        match conn.role {
                            _ if result.is_ok() && !write => {}
                            Role::Dialled(node) => return Some(Arrival::Dialled(id, node, result)),
                            _ => self.relay_dialled(id, result),
                        }
                        continue;
                    }
                    if write {
                        self.send(id);
                    }
                    (id, if read { self.receive(id) } else { None })
                }
            };
            let Some(chunk) = chunk else { continue };
            self.poll.more |= chunk.full;
            match self.get(id).map(|conn| conn.role) {
                Some(Role::Client) => {
                    self.take_requests(id, chunk, news);
                    return Some(Arrival::Requests);
                }
                Some(Role::Relay(other)) => self.relay(id, other, chunk),
                _ => return Some(Arrival::Frames(id, chunk)),
            }
        }
    }

    /// All arrivals of a poll were taken. Adds to the news if that completes a drain, and returns whether there may be
    /// more to read.
    pub(crate) fn end_poll(&mut self, now: Time, news: &mut Vec<News>) -> bool {
        let more = std::mem::take(&mut self.poll.more);
        if let Some(drained) =
            self.poll.drain.as_mut().and_then(|drain| drain.polled(now, !more, &self.unread))
        {
            news.push(News::Drained(self.core, drained));
            self.poll.drain = None;
            if let Some(next) = self.poll.next_drain.take() {
                self.begin_drain(next, now);
            }
        }
        more
    }

    /// Call it between two polls: only one that began afterwards counts for the drain.
    pub(super) fn begin_drain(&mut self, id: DrainId, now: Time) {
        match self.poll.drain {
            Some(_) => self.poll.next_drain = Some(id),
            None => {
                self.poll.drain = Some(Drain::begin(id, now, &self.unread, self.len(), self.events.len()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::sockets::SocketLimits;

    #[test]
    fn a_peer_is_read_in_the_next_turn_however_many_clients_were_ready_before_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let limits = SocketLimits { pending: 1, in_flight: 16, hello: Duration::from_secs(600), per_turn: 4 };
        let mut sockets = Sockets::with(None, limits, Default::default()).unwrap();
        let mut ready = |role| {
            let mut far = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (near, remote) = listener.accept().unwrap();
            far.write_all(&[0]).unwrap();
            near.peek(&mut [0]).unwrap();
            (sockets.insert(near, remote, role, READ).unwrap(), far)
        };
        let _clients = [Role::Client; 20].map(&mut ready);
        let (peer, _far) = ready(Role::Dialled(NodeId(2)));
        sockets.connected(peer);
        sockets.introduce(peer, Role::PeerOut(NodeId(2)));
        sockets.poll(Duration::ZERO).unwrap();
        let first = sockets.next_arrival(Time::ZERO, &mut Vec::new());
        assert!(matches!(first, Some(Arrival::Frames(id, _)) if id == peer));
    }
}
