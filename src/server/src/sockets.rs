//! All sockets of one core, clients and peers, in one epoll set. One task works them in
//! bounded turns: one receive and one send per connection and turn, all that a turn has to say to a
//! connection in one buffer. Connections live in a slab; a name that outlived its connection finds
//! nothing.

mod acceptor;
mod bulk;
mod clients;
pub(crate) mod conn;
mod drain;
mod lending;
mod poll;
mod relay;
mod secure;
mod sys;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use palisade_fence::Signer;
use palisade_shard::{CoreId, SLOT_BITS};
use palisade_tls::is_tls;
use palisade_types::{ConnId, Explain, NodeId};
use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};

use crate::metrics::Metrics;
use crate::sockets::conn::{
    CLIENT_UNSENT_MAX, Conn, PEER_UNSENT_MAX, Received, Role, Sent, WATCH_UNSENT_MAX,
};
use crate::sys::{Epoll, Event, NO_EVENT, READ, WRITE};
use acceptor::Acceptor;

pub(crate) use acceptor::SILENCE_MAX;
pub(crate) use clients::{News, Order};
pub(crate) use poll::Arrival;
pub(crate) use secure::{DialEnded, Secure};

/// Room to receive into behind what is left of the last receive.
const RECEIVE_BYTES: usize = 256 << 10;
/// The backlog of the listener: as many as connect at once must not wait for a retransmission.
pub(crate) const BACKLOG: i32 = 4_096;
/// How long unacknowledged bytes keep a client's connection alive.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a peer's: a partition that heals must not wait for TCP's retransmissions.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

const WAKE: u64 = u64::MAX - 1;

/// Bounds, from the configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SocketLimits {
    /// Connections that were accepted and are not let in yet.
    pub(crate) pending: usize,
    /// Requests in flight per client.
    pub(crate) in_flight: usize,
    /// How long a connection may take to introduce itself.
    pub(crate) hello: Duration,
    /// Ready sockets served in one turn.
    pub(crate) per_turn: usize,
}

/// Bytes of one connection, taken out of the set while they are worked on.
#[derive(Debug)]
pub(crate) struct Chunk {
    buffer: Vec<u8>,
    len: usize,
    /// The receive filled all room: there may be more.
    full: bool,
}

impl Chunk {
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.len]
    }
}

/// The set.
pub(crate) struct Sockets {
    epoll: Epoll,
    /// The peers once more, so that they can be found without going through all clients that are ready.
    peers: Epoll,
    acceptor: Acceptor,
    secure: Secure,
    limits: SocketLimits,
    metrics: Arc<Metrics>,
    slots: Vec<Option<Box<Conn>>>,
    free: Vec<usize>,
    /// By slot, the clients that socket cores have.
    lent: Vec<Option<lending::Lent>>,
    /// Whose set this is. The consensus core gives out the slots of all.
    core: CoreId,
    poll: poll::Poll,
    /// Set once it is known which cluster this is, if fences are signed.
    pub(super) signer: Arc<OnceLock<Signer>>,
    bulk: Option<bulk::Bulk>,
    sequence: u64,
    events: Vec<Event>,
    buffer: Vec<u8>,
    /// Connections with something to send, each once.
    dirty: Vec<ConnId>,
    /// Connections whose held-back frames may be taken now.
    resumable: Vec<ConnId>,
    /// Clients that are not read at present: too much in flight, or they do not take their answers.
    unread: BTreeSet<ConnId>,
    /// Closed since the last report, with what they were.
    closed: Vec<(ConnId, Role)>,
    /// Connections with watches that take no more, or do again, since the last report.
    congestion: Vec<(ConnId, bool)>,
    /// Connections that are an end of a relay.
    relay_ends: usize,
    /// Links to peers that were closed because their packets went unacknowledged.
    timed_out: BTreeSet<ConnId>,
}

impl Sockets {
    /// An empty set over a bound listener, which starts to listen only with [`Sockets::open`].
    pub(crate) fn new(
        listener: TcpListener,
        limits: SocketLimits,
        metrics: Arc<Metrics>,
    ) -> io::Result<Sockets> {
        Sockets::with(Some(listener), limits, metrics)
    }

    fn with(
        listener: Option<TcpListener>,
        limits: SocketLimits,
        metrics: Arc<Metrics>,
    ) -> io::Result<Sockets> {
        Ok(Sockets {
            epoll: Epoll::new()?,
            peers: Epoll::new()?,
            acceptor: Acceptor::new(listener, limits.pending, limits.hello),
            secure: Secure::default(),
            events: vec![NO_EVENT; limits.per_turn],
            limits,
            metrics,
            slots: Vec::new(),
            free: Vec::new(),
            lent: Vec::new(),
            core: CoreId::CONSENSUS,
            poll: poll::Poll::default(),
            signer: Arc::default(),
            bulk: None,
            sequence: 0,
            buffer: Vec::new(),
            dirty: Vec::new(),
            resumable: Vec::new(),
            unread: BTreeSet::new(),
            closed: Vec::new(),
            congestion: Vec::new(),
            relay_ends: 0,
            timed_out: BTreeSet::new(),
        })
    }

    /// Lets a descriptor that is no socket end a wait.
    ///
    /// # Errors
    /// As epoll_ctl(2).
    pub(crate) fn wake_for(&self, fd: &impl std::os::fd::AsRawFd, interest: u32) -> io::Result<()> {
        self.epoll.add(fd, interest, WAKE)
    }

    /// How many connections are open, those that are lent included. For a socket core it is an upper bound.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Starts to connect to a peer.
    ///
    /// # Errors
    /// When the attempt fails at once.
    pub(crate) fn dial(&mut self, node: NodeId, address: SocketAddr) -> io::Result<ConnId> {
        self.connect(address, Role::Dialled(node), PEER_TIMEOUT)
    }

    fn connect(&mut self, address: SocketAddr, role: Role, timeout: Duration) -> io::Result<ConnId> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        match socket.connect(&address.into()) {
            Ok(()) => {}
            Err(e) if e.raw_os_error() == Some(libc::EINPROGRESS) => {}
            Err(e) => return Err(e),
        }
        let stream = TcpStream::from(socket);
        prepare(&stream, timeout)?;
        self.insert(stream, address, role, WRITE)
            .ok_or_else(|| io::Error::other("cannot register the connection with epoll"))
    }

    fn insert(&mut self, stream: TcpStream, remote: SocketAddr, role: Role, interest: u32) -> Option<ConnId> {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        let id = self.name(slot);
        if let Err(error) = self.epoll.add(&stream, interest, id.0) {
            tracing::warn!(%error, "cannot register a connection with epoll");
            self.free.push(slot);
            return None;
        }
        let mut conn = Conn::new(id, role, stream, remote, (self.limits.in_flight / 16).max(1));
        conn.interest = interest;
        conn.connecting = matches!(role, Role::Dialled(_) | Role::Relay(_));
        self.slots[slot] = Some(Box::new(conn));
        Some(id)
    }

    /// A name that no connection has had, for one in this slot.
    fn name(&mut self, slot: usize) -> ConnId {
        self.sequence += 1;
        ConnId(self.sequence << SLOT_BITS | slot as u64)
    }

    fn slot(id: ConnId) -> usize {
        (id.0 & ((1 << SLOT_BITS) - 1)) as usize
    }

    /// A connection, if it still is.
    pub(crate) fn get(&self, id: ConnId) -> Option<&Conn> {
        self.slots.get(Self::slot(id))?.as_deref().filter(|c| c.id == id)
    }

    /// The clients in so many slots from this one on, and the next slot, if there is one.
    pub(crate) fn clients_from(&self, at: usize, slots: usize) -> (Vec<ConnId>, Option<usize>) {
        let conns = self.slots.iter().skip(at).take(slots).flatten();
        let clients = conns.filter(|c| c.role == Role::Client).map(|c| c.id);
        let lent = self.lent.iter().skip(at).take(slots).flatten().map(|c| c.id);
        (clients.chain(lent).collect(), Some(at + slots).filter(|next| *next < self.slots.len()))
    }

    /// The same, to change it.
    pub(crate) fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        Self::find(&mut self.slots, id)
    }

    fn find(slots: &mut [Option<Box<Conn>>], id: ConnId) -> Option<&mut Conn> {
        slots.get_mut(Self::slot(id))?.as_deref_mut().filter(|c| c.id == id)
    }

    /// Closes a connection, if it still is. Its end is reported by [`Sockets::take_closed`].
    pub(crate) fn close(&mut self, id: ConnId) {
        if self.get(id).is_none() {
            return;
        }
        let slot = Self::slot(id);
        if let Some(conn) = self.slots[slot].take() {
            if self.core == CoreId::CONSENSUS {
                self.free.push(slot);
            }
            if conn.role.is_pending() {
                self.acceptor.leave();
            }
            self.unread.remove(&id);
            self.secure.forget(&conn);
            // Closing the descriptor takes it out of the set: it was never duplicated.
            self.closed.push((id, conn.role));
        }
    }

    /// Closes a connection for a fault of the other side.
    pub(crate) fn shed(&mut self, id: ConnId, why: impl Explain) {
        if let Some(conn) = self.get(id) {
            tracing::debug!(
                conn = %id,
                role = ?conn.role,
                why = why.explain().to_string(),
                "closing a connection"
            );
            self.metrics.shed.one();
            self.close(id);
        }
    }

    fn fail(&mut self, id: ConnId, error: &io::Error) {
        tracing::trace!(conn = %id, %error, "a connection ended");
        if error.kind() == io::ErrorKind::TimedOut
            && self.get(id).is_some_and(|it| matches!(it.role, Role::PeerOut(_)))
        {
            self.timed_out.insert(id);
        }
        self.close(id);
    }

    /// Whether a closed link to a peer had timed out.
    pub(crate) fn take_timeout(&mut self, id: ConnId) -> bool {
        self.timed_out.remove(&id)
    }

    /// See [`crate::sys::packet_counts`].
    pub(crate) fn packet_counts(&self, id: ConnId) -> Option<(u32, u32)> {
        crate::sys::packet_counts(&self.get(id)?.stream)
    }

    /// What was closed since the last call.
    pub(crate) fn take_closed(&mut self) -> Vec<(ConnId, Role)> {
        std::mem::take(&mut self.closed)
    }

    /// One receive, behind what the connection still held. `None` when there is nothing to work on;
    /// a connection that ended is closed. Hand the chunk back with [`Sockets::give_back`].
    fn receive(&mut self, id: ConnId) -> Option<Chunk> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let Some(conn) = Self::find(&mut self.slots, id).filter(|c| !c.closing) else {
            self.buffer = buffer;
            return None;
        };
        let held = conn.rest.len();
        if buffer.len() < held + RECEIVE_BYTES {
            buffer.resize(held + RECEIVE_BYTES, 0);
        }
        buffer[..held].copy_from_slice(&conn.rest);
        let is_undecided = conn.role == Role::New && conn.tls.is_none();
        match conn.receive(&mut buffer[held..held + RECEIVE_BYTES]) {
            Ok(Received { bytes: 0, full: false }) => {
                self.buffer = buffer;
                None
            }
            Ok(Received { bytes, .. }) if is_undecided && is_tls(&buffer[..held + bytes]) == Some(true) => {
                self.accept_tls(id, &buffer[..held + bytes]);
                self.buffer = buffer;
                None
            }
            Ok(Received { bytes, full }) => {
                conn.rest.clear();
                Some(Chunk { buffer, len: held + bytes, full })
            }
            Err(error) => {
                self.secure.note_failure(conn, &error);
                self.buffer = buffer;
                self.fail(id, &error);
                None
            }
        }
    }

    /// What a connection still holds, without a receive: for one that was held back.
    fn held(&mut self, id: ConnId) -> Option<Chunk> {
        if let Some(conn) = self.get_mut(id).filter(|conn| conn.is_resuming) {
            (conn.paused, conn.is_resuming) = (false, false);
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let Some(conn) = self.get_mut(id).filter(|c| !c.closing && !c.rest.is_empty()) else {
            self.buffer = buffer;
            // Nothing was held back but the reading itself.
            self.update_interest(id);
            return None;
        };
        let len = conn.rest.len();
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        buffer[..len].copy_from_slice(&conn.rest);
        conn.rest.clear();
        Some(Chunk { buffer, len, full: false })
    }

    /// Ends the work on a chunk: what was not consumed stays with the connection. `held_back` says
    /// that whole frames may be in it, for which there was no room.
    pub(crate) fn give_back(&mut self, id: ConnId, chunk: Chunk, consumed: usize, held_back: bool) {
        if let Some(conn) = self.get_mut(id) {
            conn.rest.extend_from_slice(&chunk.buffer[consumed..chunk.len]);
            if conn.rest.is_empty() && (conn.is_standby || conn.rest.capacity() > RECEIVE_BYTES) {
                conn.rest = Vec::new();
            }
            conn.paused = held_back;
        }
        self.buffer = chunk.buffer;
        self.update_interest(id);
    }

    /// Appends to what a connection is to send. `None` when it is gone, or does not read: a client
    /// is closed then, a peer's message is dropped.
    pub(crate) fn out(&mut self, id: ConnId) -> Option<&mut Vec<u8>> {
        let conn = self.get(id)?;
        if conn.closing {
            return None;
        }
        let peer = conn.role.is_peer();
        if conn.unsent() > if peer { PEER_UNSENT_MAX } else { CLIENT_UNSENT_MAX } {
            if !peer {
                self.shed(id, "the client is not reading its replies");
            }
            return None;
        }
        let dirty = self.get_mut(id).is_some_and(|c| !std::mem::replace(&mut c.dirty, true));
        if dirty {
            self.dirty.push(id);
        }
        self.get_mut(id).map(|c| &mut c.out)
    }

    /// A connection reads no more and is closed once all is sent.
    pub(crate) fn close_when_sent(&mut self, id: ConnId) {
        if let Some(conn) = self.get_mut(id) {
            conn.closing = true;
            if !std::mem::replace(&mut conn.dirty, true) {
                self.dirty.push(id);
            }
        }
    }

    /// One send for one connection.
    pub(crate) fn send(&mut self, id: ConnId) {
        let Some(conn) = Self::find(&mut self.slots, id) else { return };
        conn.dirty = false;
        if conn.connecting {
            return;
        }
        match conn.send(&mut self.secure.scratch) {
            Ok(Sent::All) if conn.closing => self.close(id),
            Ok(sent) => {
                if conn.watched {
                    self.look_at_congestion(id);
                } else if let (Role::Relay(other), Sent::All) = (conn.role, sent) {
                    self.resume_relay(other);
                }
                self.update_interest(id);
            }
            Err(error) => {
                self.fail(id, &error);
            }
        }
    }

    fn look_at_congestion(&mut self, id: ConnId) {
        let Some(conn) = self.get_mut(id) else { return };
        let unsent = conn.unsent();
        let changes = if conn.congested { unsent == 0 } else { unsent > WATCH_UNSENT_MAX };
        if changes {
            conn.congested = !conn.congested;
            let congested = conn.congested;
            self.congestion.push((id, congested));
        }
    }

    /// An attempt to connect has succeeded: from now on it is read.
    pub(crate) fn connected(&mut self, id: ConnId) {
        if let Some(conn) = self.get_mut(id) {
            conn.connecting = false;
            self.set_interest(id, READ);
        }
    }

    /// Back-pressure: nothing is read from a connection that does not take its answers or has as much
    /// in flight as it may.
    fn update_interest(&mut self, id: ConnId) {
        let Some(conn) = self.get(id) else { return };
        let stuck = conn.unsent() > 0;
        let write = if stuck { WRITE } else { 0 };
        // Were both sides to wait until the other reads, neither would.
        let reads_on = conn.role.is_peer() || matches!(conn.role, Role::Relay(_));
        let read = if conn.paused || conn.closing || (stuck && !reads_on) { 0 } else { READ };
        if conn.connecting {
            return;
        }
        if conn.interest != read | write {
            self.set_interest(id, read | write);
        }
    }

    fn set_interest(&mut self, id: ConnId, interest: u32) {
        let Some(conn) = self.slots.get_mut(Self::slot(id)).and_then(Option::as_mut) else { return };
        conn.interest = interest;
        if conn.role == Role::Client && interest & READ == 0 && !conn.closing {
            self.unread.insert(id);
        } else if !self.unread.is_empty() {
            self.unread.remove(&id);
        }
        if let Err(error) = self.epoll.modify(&conn.stream, interest, id.0) {
            tracing::warn!(conn = %id, %error, "cannot register a connection with epoll");
            self.close(id);
        }
    }

    /// A connection has introduced itself, or is let in.
    pub(crate) fn introduce(&mut self, id: ConnId, role: Role) {
        let Some(conn) = Self::find(&mut self.slots, id) else { return };
        let before = std::mem::replace(&mut conn.role, role);
        if let Role::PeerIn(_) = role {
            // Peers are few and talk all the time: notice a dead one soon.
            let _ = prepare(&conn.stream, PEER_TIMEOUT);
        }
        if role.is_peer() {
            // If this fails, the peer is read in its turn among the clients.
            let _ = self.peers.add(&conn.stream, READ, id.0);
        }
        if role.is_pending() || !before.is_pending() {
            return;
        }
        self.secure.plain_clients += usize::from(conn.is_plain_client());
        // What it has sent meanwhile was held back.
        let resumes = std::mem::take(&mut conn.paused);
        self.acceptor.leave();
        if resumes {
            self.resumable.push(id);
            if role == Role::Client {
                self.unread.insert(id);
            }
        }
    }
}

/// Options every connection gets: no waiting for full segments, and dead hosts are noticed.
fn prepare(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    let socket = socket2::SockRef::from(stream);
    socket.set_tcp_user_timeout(Some(timeout))?;
    let idle = (timeout / 2).max(Duration::from_secs(1));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(idle).with_interval(idle).with_retries(3))
}

/// Binds a listener: without SO_REUSEPORT, so that a second process on the port is refused. On `[::]` it takes IPv4 too, as is
/// usual: names stand for addresses of both kinds, and each client has its own preference.
///
/// # Errors
/// As bind(2).
pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() != IpAddr::V6(Ipv6Addr::UNSPECIFIED) {
        return bind_one(address, true);
    }
    match bind_one(address, false) {
        // There is no IPv6 on this host.
        Err(e) if [Some(libc::EAFNOSUPPORT), Some(libc::EADDRNOTAVAIL)].contains(&e.raw_os_error()) => {
            bind_one((Ipv4Addr::UNSPECIFIED, address.port()).into(), true)
        }
        // Another process may have the port of IPv4 alone.
        Err(e) if e.kind() == io::ErrorKind::AddrInUse => {
            let listener = bind_one(address, true)?;
            tracing::warn!(
                %address,
                "listening on IPv6 only, because another process uses this port on IPv4"
            );
            Ok(listener)
        }
        bound => bound,
    }
}

fn bind_one(address: SocketAddr, only_v6: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(only_v6)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
