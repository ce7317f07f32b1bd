//! Accepts connections, and bounds those that are pending: accepted, and not let in yet.
//!
//! So many may be pending, and as many more as the node has room for clients: many whose own host is slow to greet do
//! not keep others out while there is room. At the bound nobody else is accepted, and the system's backlog holds them.
//! Nobody is closed whose hello has arrived; whoever says nothing makes room for the backlog after a second, and
//! leaves after the configured time in any case.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use palisade_types::{ConnId, Time};

use super::conn::{Conn, Role};
use super::{CLIENT_TIMEOUT, Sockets, prepare};
use crate::sys::{self, Epoll};
use crate::warnings::Seldom;

/// Connections accepted in one turn.
const ACCEPTS_PER_TURN: usize = 64;
/// How long anybody may say nothing while others wait outside.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Nobody is accepted for so long after the system had no descriptor, or no memory, for a connection.
const RECOVERY: Duration = Duration::from_millis(50);

/// The epoll set's name for the listener.
pub(super) const LISTENER: u64 = u64::MAX;

pub(super) struct Acceptor {
    listener: Option<TcpListener>,
    /// So many may be pending in any case.
    pending_max: usize,
    /// So many more clients would have room, so as many more may be pending.
    spare: usize,
    /// So many are silent, in a handshake or in the admission queue.
    pending: usize,
    /// How long anybody may say nothing.
    hello: Duration,
    /// When they were accepted, oldest first; some have greeted or are gone by now.
    accepted: VecDeque<(Time, ConnId)>,
    /// The system could not accept: until then nobody tries.
    recovers: Option<Time>,
    /// That has happened since somebody last asked.
    was_short: bool,
    warned: Seldom,
    /// The epoll set tells only once that somebody is outside.
    is_shut: bool,
    /// Somebody is outside while it is shut.
    is_awaited: bool,
}

impl Acceptor {
    /// With room for so many, who may be silent for so long.
    pub(super) fn new(listener: Option<TcpListener>, pending_max: usize, hello: Duration) -> Acceptor {
        Acceptor {
            listener,
            pending_max,
            spare: 0,
            pending: 0,
            hello,
            accepted: VecDeque::new(),
            recovers: None,
            was_short: false,
            warned: Seldom::default(),
            is_shut: false,
            is_awaited: false,
        }
    }

    /// A pending connection was let in, or is gone.
    pub(super) fn leave(&mut self) {
        self.pending -= 1;
    }

    /// The time for a connection's hello begins.
    pub(super) fn await_hello(&mut self, id: ConnId, now: Time) {
        self.accepted.push_back((now, id));
    }

    fn has_room(&self) -> bool {
        self.pending < self.pending_max + self.spare && self.recovers.is_none()
    }

    fn patience(&self) -> Duration {
        if self.is_awaited { self.hello.min(SILENCE_MAX) } else { self.hello }
    }

    /// When [`Sockets::tend_pending`] is due.
    pub(super) fn next_deadline(&self) -> Time {
        let silent = self.accepted.front().map_or(Time::FAR, |(since, _)| *since + self.patience());
        silent.min(self.recovers.unwrap_or(Time::FAR))
    }

    /// The next from the backlog, if there is room.
    fn accept(&mut self, now: Time) -> Option<(TcpStream, SocketAddr)> {
        for _ in 0..ACCEPTS_PER_TURN {
            if !self.has_room() {
                self.is_awaited = true;
                return None;
            }
            match self.listener.as_ref()?.accept() {
                Ok(accepted) => return Some(accepted),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return None,
                Err(e) if concerns_one(&e) => {}
                Err(error) => {
                    if self.warned.is_time(now) {
                        tracing::warn!(%error, "cannot accept connections at the moment");
                    }
                    (self.recovers, self.was_short) = (Some(now + RECOVERY), true);
                }
            }
        }
        None
    }

    /// Has the epoll set tell of everybody outside while there is room, and else only once that somebody is.
    fn watch(&mut self, epoll: &Epoll, now: Time) {
        self.recovers = self.recovers.filter(|until| now < *until);
        let shut = !self.has_room();
        let Some(listener) = self.listener.as_ref().filter(|_| shut != self.is_shut) else { return };
        let interest = if shut { sys::READ | sys::ONCE } else { sys::READ };
        match epoll.modify(listener, interest, LISTENER) {
            Ok(()) => (self.is_shut, self.is_awaited) = (shut, false),
            // It is tried again in the next turn.
            Err(error) => tracing::warn!(%error, "cannot register the listening socket with epoll"),
        }
    }
}

/// Whether accept(2) has failed for one connection only, which is gone: who comes next may well be accepted. Errors that
/// a connection has met before it was accepted are reported by that call too.
fn concerns_one(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(
            libc::EINTR
                | libc::ECONNABORTED
                | libc::EPROTO
                | libc::ENOPROTOOPT
                | libc::EOPNOTSUPP
                | libc::ENETDOWN
                | libc::ENETUNREACH
                | libc::EHOSTDOWN
                | libc::EHOSTUNREACH
                | libc::ENONET
        )
    )
}

impl Sockets {
    /// Starts to listen.
    pub(crate) fn open(&mut self) -> io::Result<()> {
        let Some(listener) = &self.acceptor.listener else { return Ok(()) };
        self.epoll.add(listener, sys::READ, LISTENER)
    }

    /// Stops listening; what is connected stays.
    pub(crate) fn stop_listening(&mut self) {
        // Closing the descriptor takes it out of the set.
        self.acceptor.listener = None;
    }

    /// So many more clients would have room.
    pub(crate) fn set_spare(&mut self, clients: usize) {
        self.acceptor.spare = clients;
    }

    /// Whether the system has just had no descriptor, or no memory, for a connection. It says so once.
    pub(crate) fn take_shortage(&mut self) -> bool {
        std::mem::take(&mut self.acceptor.was_short)
    }

    /// Takes in those who connect.
    pub(super) fn accept(&mut self, now: Time) {
        for _ in 0..ACCEPTS_PER_TURN {
            let Some((stream, from)) = self.acceptor.accept(now) else { return };
            self.metrics.accepted.one();
            if let Err(error) = prepare(&stream, CLIENT_TIMEOUT) {
                tracing::debug!(%error, "a connection closed before it was set up");
                continue;
            }
            if let Some(id) = self.insert(stream, from, Role::New, sys::READ) {
                self.acceptor.pending += 1;
                self.acceptor.await_hello(id, now);
            }
        }
    }

    /// Closes pending connections that have said nothing for too long, and pauses or resumes accepting.
    pub(crate) fn tend_pending(&mut self, now: Time) {
        while let Some(&(since, id)) = self.acceptor.accepted.front() {
            let is_silent = self.get(id).is_some_and(|conn| conn.role == Role::New);
            if is_silent && now < since + self.acceptor.patience() {
                break;
            }
            self.acceptor.accepted.pop_front();
            // After a pause of this process, or in a crowd, its hello may have arrived and wait to be read.
            if is_silent && self.get(id).is_some_and(Conn::has_unread) {
                self.acceptor.await_hello(id, now);
            } else if is_silent {
                self.shed(id, "no hello was received in time");
            }
        }
        self.acceptor.watch(&self.epoll, now);
        if let Some(handshakes) = &self.secure.handshakes {
            handshakes.set_crowded(self.acceptor.is_awaited);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use super::*;
    use crate::metrics::Metrics;
    use crate::sockets::poll::Ready;
    use crate::sockets::{SocketLimits, bind};

    const HELLO: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> Time {
        Time::from_millis(seconds * 1_000)
    }

    /// With room for so many pending connections, and with these outside.
    fn sockets(pending: usize, outside: usize) -> (Sockets, Vec<TcpStream>) {
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let limits = SocketLimits { pending, in_flight: 1, hello: HELLO, per_turn: 8 };
        let mut sockets = Sockets::new(listener, limits, Arc::new(Metrics::default())).unwrap();
        sockets.open().unwrap();
        (sockets, (0..outside).map(|_| TcpStream::connect(address).unwrap()).collect())
    }

    /// What is ready, once something is.
    fn ready(sockets: &mut Sockets) -> Vec<Ready> {
        while !sockets.poll(Duration::from_secs(10)).unwrap() {}
        sockets.poll.ready.drain(..).collect()
    }

    #[test]
    fn at_the_bound_one_is_told_once_that_somebody_is_outside_and_the_silent_leave() {
        let (mut sockets, _outside) = sockets(1, 2);
        let mut turn = |now| {
            assert_eq!(ready(&mut sockets), [Ready::Listener]);
            sockets.accept(now);
            sockets.tend_pending(now);
            sockets.len()
        };
        assert_eq!(turn(at(0)), 1, "there is room for one");
        assert_eq!(turn(at(0)), 1, "the other one is outside");
        assert!(!sockets.poll(Duration::ZERO).unwrap(), "the loop sleeps meanwhile");
        assert_eq!(sockets.next_deadline(), at(1));
        sockets.tend_pending(at(1));
        assert_eq!((sockets.len(), ready(&mut sockets)), (0, vec![Ready::Listener]));
    }

    #[test]
    fn nobody_is_closed_for_silence_whose_hello_waits_to_be_read() {
        let (mut sockets, mut outside) = sockets(8, 2);
        while sockets.len() < 2 {
            ready(&mut sockets);
            sockets.accept(at(0));
        }
        outside[0].write_all(b"hello").unwrap();
        let [Ready::Conn { id, .. }] = ready(&mut sockets)[..] else { panic!("nothing has arrived") };
        sockets.tend_pending(at(60));
        assert!(sockets.len() == 1 && sockets.get(id).is_some());
        assert!(sockets.receive(id).is_some());
        sockets.tend_pending(at(120));
        assert_eq!(sockets.len(), 0, "it was no whole hello");
    }
}
