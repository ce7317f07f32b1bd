//! One connection: its socket, what it is, and its buffers.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use palisade_types::{ConnId, NodeId, RequestId};
use palisade_wire::VERSION_MIN;

use crate::tls::{Channel, Pass, Session};

/// A client whose unsent answers exceed this does not read them and is closed.
pub(crate) const CLIENT_UNSENT_MAX: usize = 32 << 20;
/// Watches push no more to a client whose unsent bytes exceed this, until all is sent.
pub(crate) const WATCH_UNSENT_MAX: usize = 64 << 10;
/// Messages to a peer whose unsent bytes exceed this are dropped; Raft sends them again.
pub(crate) const PEER_UNSENT_MAX: usize = 16 << 20;
/// A buffer that grew beyond this is given back once it is empty.
const BUFFER_KEPT: usize = 256 << 10;

/// What a connection is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Accepted, has not introduced itself.
    New,
    /// It has introduced itself and waits to be let in: a client in line, or a peer for the disk.
    Waiting,
    /// A client.
    Client,
    /// A peer that dialled this node: its messages arrive here, and leave here while there is no link to it.
    PeerIn(NodeId),
    /// A peer being dialled: the connection is not established, or the answer to the hello is out.
    Dialled(NodeId),
    /// A peer that answered: messages to it leave here, and arrive from one that cannot reach this node otherwise.
    PeerOut(NodeId),
    /// One end of a relay between a client and the leader, with the other end.
    Relay(ConnId),
}

impl Role {
    /// Whether another node is at the other end.
    pub(crate) fn is_peer(self) -> bool {
        matches!(self, Role::PeerIn(_) | Role::Dialled(_) | Role::PeerOut(_))
    }

    /// Whether it was accepted and is not let in yet.
    pub(crate) fn is_pending(self) -> bool {
        matches!(self, Role::New | Role::Waiting)
    }
}

/// A connection.
#[derive(Debug)]
pub(crate) struct Conn {
    /// Its name; never reused.
    pub(crate) id: ConnId,
    pub(crate) role: Role,
    /// The version of the protocol that was agreed on with a client.
    pub(crate) version: u16,
    pub(crate) stream: TcpStream,
    /// The address of the other side.
    pub(crate) remote: SocketAddr,
    /// Present after a handshake. `rest` and `out` hold plain bytes either way. A box would cost a cache miss.
    pub(crate) tls: Option<Session>,
    /// Present for a client, from its hello on.
    pub(crate) pass: Option<Box<Pass>>,
    /// Received, not yet a whole frame, or not taken because too much is in flight.
    pub(crate) rest: Vec<u8>,
    pub(crate) out: Vec<u8>,
    pub(crate) sent: usize,
    /// What the epoll set watches it for.
    pub(crate) interest: u32,
    /// It is in the list of connections with something to send.
    pub(crate) dirty: bool,
    /// Frames may wait in `rest` for room.
    pub(crate) paused: bool,
    /// There is room for those frames, and the next poll takes them. The socket stays unread until then, or `rest`
    /// would grow faster than it is used.
    pub(crate) is_resuming: bool,
    /// Nothing more is read; it is closed once all is sent.
    pub(crate) closing: bool,
    /// The attempt to connect has not ended.
    pub(crate) connecting: bool,
    /// Watches push here.
    pub(crate) watched: bool,
    /// Its watches push no more until it has taken what they have pushed.
    pub(crate) congested: bool,
    /// It only waits for news of a leader, and keeps no buffer meanwhile.
    pub(crate) is_standby: bool,
    /// It has said that it comes without a session, and not as an operator.
    pub(crate) is_visitor: bool,
    in_flight: usize,
    /// Requests in flight whose answers may be large, with a weight of their own.
    heavy: Vec<RequestId>,
    /// What one of these weighs.
    heavy_weight: usize,
}

/// How sending went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// Nothing is left.
    All,
    /// The socket takes no more now.
    Stuck,
}

/// What one receive has brought.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Received {
    /// Plain bytes.
    pub(crate) bytes: usize,
    /// The socket may hold more.
    pub(crate) full: bool,
}

/// One read, of no bytes if none are there. The orderly end is the error `UnexpectedEof`.
pub(crate) fn read_some(mut socket: impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    match socket.read(buffer) {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        result => result.or_else(none_for_now),
    }
}

/// One write, of no bytes if the socket is full.
pub(crate) fn write_some(mut socket: impl Write, bytes: &[u8]) -> io::Result<usize> {
    socket.write(bytes).or_else(none_for_now)
}

fn none_for_now(error: io::Error) -> io::Result<usize> {
    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
        Ok(0)
    } else {
        Err(error)
    }
}

impl Drop for Conn {
    fn drop(&mut self) {
        if let Some(tls) = &mut self.tls {
            // The other side may be gone.
            let _ = tls.close(&self.stream);
        }
    }
}

impl Conn {
    pub(crate) fn new(
        id: ConnId,
        role: Role,
        stream: TcpStream,
        remote: SocketAddr,
        heavy_weight: usize,
    ) -> Conn {
        Conn {
            id,
            role,
            version: VERSION_MIN,
            stream,
            remote,
            tls: None,
            pass: None,
            rest: Vec::new(),
            out: Vec::new(),
            sent: 0,
            interest: 0,
            dirty: false,
            paused: false,
            is_resuming: false,
            closing: false,
            connecting: false,
            watched: false,
            congested: false,
            is_standby: false,
            is_visitor: false,
            in_flight: 0,
            heavy: Vec::new(),
            heavy_weight,
        }
    }

    /// Bytes encoded and not yet taken by the socket.
    pub(crate) fn unsent(&self) -> usize {
        self.out.len() - self.sent + self.tls.as_ref().map_or(0, |tls| tls.unsent())
    }

    /// How it is protected.
    pub(crate) fn channel(&self) -> &Channel {
        self.tls.as_ref().map_or(&Channel::Plain, |tls| &tls.channel)
    }

    pub(crate) fn is_plain_client(&self) -> bool {
        self.role == Role::Client && self.tls.is_none()
    }

    /// Whether the attempt to connect has not ended.
    pub(crate) fn is_connecting(&self) -> bool {
        self.connecting
    }

    /// Whether it is closed once all is sent.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    /// How much is in flight, by weight.
    pub(crate) fn load(&self) -> usize {
        self.in_flight
    }

    /// A request was taken. A listing weighs more: its answer may fill a frame.
    pub(crate) fn took(&mut self, id: RequestId, heavy: bool) {
        if heavy {
            self.heavy.push(id);
            self.in_flight += self.heavy_weight;
        } else {
            self.in_flight += 1;
        }
    }

    /// A request was answered. Returns its weight.
    pub(crate) fn answered(&mut self, id: RequestId) -> usize {
        let weight = match self.heavy.iter().position(|h| *h == id) {
            Some(at) => {
                self.heavy.swap_remove(at);
                self.heavy_weight
            }
            None => 1,
        };
        self.in_flight = self.in_flight.saturating_sub(weight);
        weight
    }

    /// Whether bytes have arrived that were not received.
    pub(crate) fn has_unread(&self) -> bool {
        self.stream.peek(&mut [0]).is_ok_and(|n| n > 0)
    }

    /// One receive into the buffer.
    ///
    /// # Errors
    /// When the connection is over; its orderly end is `UnexpectedEof`.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Received> {
        let Some(tls) = &mut self.tls else {
            return read_some(&self.stream, buffer)
                .map(|bytes| Received { bytes, full: bytes == buffer.len() });
        };
        let received = tls.receive(&self.stream, buffer)?;
        self.notice_close();
        Ok(received)
    }

    /// After close_notify the other side may leave its socket open. This makes epoll report the end all the same.
    pub(crate) fn notice_close(&self) {
        if self.tls.as_ref().is_some_and(|tls| tls.records.is_over()) {
            // It fails only on a broken socket, which epoll reports too.
            let _ = self.stream.shutdown(Shutdown::Read);
        }
    }

    /// One send of what is unsent.
    ///
    /// # Errors
    /// When the connection is over.
    pub(crate) fn send(&mut self, scratch: &mut Vec<u8>) -> io::Result<Sent> {
        if self.unsent() > 0 {
            let plain = &self.out[self.sent..];
            self.sent += match &mut self.tls {
                None => write_some(&self.stream, plain)?,
                Some(tls) => tls.send(&self.stream, plain, scratch)?,
            };
        }
        if self.unsent() > 0 {
            // What is sent must not pile up in front of what is not.
            if self.sent > self.out.len() / 2 {
                self.out.drain(..self.sent);
                self.sent = 0;
            }
            return Ok(Sent::Stuck);
        }
        self.sent = 0;
        self.out.clear();
        if self.is_standby || self.out.capacity() > BUFFER_KEPT {
            self.out = Vec::new();
        }
        Ok(Sent::All)
    }

    /// Appends what is unsent as it goes on the wire, for the caller to send.
    pub(crate) fn take_unsent(&mut self, wire: &mut Vec<u8>) {
        let plain = &self.out[self.sent..];
        self.sent += match &mut self.tls {
            None => write_some(wire, plain),
            Some(tls) => tls.hand_out(plain, wire),
        }
        // The bytes stay, and `send` meets the error.
        .unwrap_or(0);
    }

    /// The socket has not taken this end of [`Conn::take_unsent`].
    pub(crate) fn put_back(&mut self, wire: &[u8]) {
        match &mut self.tls {
            None => self.sent -= wire.len(),
            Some(tls) => tls.put_back(wire),
        }
    }

    /// The error a failed connection attempt left, if any.
    pub(crate) fn attempt_error(&self) -> Option<io::Error> {
        match self.stream.take_error() {
            Ok(error) => error,
            Err(error) => Some(error),
        }
    }
}
