//! One thread, one epoll set. Each turn it reads every readable connection once, hands all frames to a handler,
//! and writes once to every connection that the handler has something for.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::time::Duration;

use palisade_wire::{Frame, Frames};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;

use super::stream::{RECORD_ROOM, Stream};
use crate::clock::Clock;
use crate::error::{BenchError, Result};

/// How much is read at once; the largest frame fits.
const READ_BYTES: usize = palisade_wire::FRAME_BYTES_MAX + RECORD_ROOM;
/// How many readable connections are learnt of at once.
const EVENTS_MAX: usize = 1024;

/// Decides what is said on the connections.
pub(crate) trait Handler {
    /// A frame has arrived.
    fn on_frame(&mut self, connection: usize, frame: &Frame<'_>, now: u64, out: &mut Outbox) -> Result<()>;

    /// Everything that had arrived has been handed over: does what is due by the clock.
    fn on_turn(&mut self, now: u64, out: &mut Outbox) -> Result<Turn>;
}

/// What follows a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Another when something arrives, at this time at the latest.
    Until(u64),
    /// Nothing.
    Done,
}

/// What is to be written.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    connections: Vec<Pending>,
    dirty: Vec<usize>,
}

#[derive(Debug, Default)]
struct Pending {
    bytes: Vec<u8>,
    dirty: bool,
    /// The kernel's buffer is full: the connection is watched for room.
    blocked: bool,
}

impl Outbox {
    /// Where to append what a connection is to say; it leaves at the end of the turn.
    pub(crate) fn to(&mut self, connection: usize) -> &mut Vec<u8> {
        let out = &mut self.connections[connection];
        if !out.dirty {
            out.dirty = true;
            self.dirty.push(connection);
        }
        &mut out.bytes
    }
}

#[cfg(test)]
impl Outbox {
    /// One of so many connections, none of which exists.
    pub(crate) fn without_sockets(connections: u32) -> Outbox {
        Outbox { connections: (0..connections).map(|_| Pending::default()).collect(), dirty: Vec::new() }
    }

    /// Takes what would have been written to a connection.
    pub(crate) fn take(&mut self, connection: usize) -> Vec<u8> {
        self.dirty.retain(|&n| n != connection);
        let out = &mut self.connections[connection];
        out.dirty = false;
        std::mem::take(&mut out.bytes)
    }
}

struct Connection {
    stream: Stream,
    /// The beginning of a frame whose rest has not arrived.
    rest: Vec<u8>,
}

/// Connections and what is on its way through them.
pub(crate) struct Poller {
    epoll: OwnedFd,
    events: Vec<Event>,
    connections: Vec<Connection>,
    /// One for all connections: it stays in the CPU's caches.
    buffer: Vec<u8>,
    /// What the next turn writes.
    pub(crate) out: Outbox,
    clock: Clock,
}

impl Poller {
    /// Without connections.
    pub(crate) fn new(clock: Clock) -> Result<Poller> {
        let epoll = epoll::create(CreateFlags::CLOEXEC).map_err(|e| BenchError::io("epoll", e))?;
        Ok(Poller {
            epoll,
            events: Vec::with_capacity(EVENTS_MAX),
            connections: Vec::new(),
            buffer: vec![0; READ_BYTES],
            out: Outbox::default(),
            clock,
        })
    }

    /// Takes over a connection, of which these bytes have been read already.
    pub(crate) fn add(&mut self, stream: impl Into<Stream>, rest: Vec<u8>) -> Result<()> {
        let fail = |e: io::Error| BenchError::io("a socket", e);
        let stream: Stream = stream.into();
        stream.socket.set_nonblocking(true).map_err(fail)?;
        stream.socket.set_nodelay(true).map_err(fail)?;
        let data = EventData::new_u64(self.connections.len() as u64);
        epoll::add(&self.epoll, &stream.socket, data, EventFlags::IN).map_err(|e| fail(e.into()))?;
        self.connections.push(Connection { stream, rest });
        self.out.connections.push(Pending::default());
        Ok(())
    }

    /// Runs the handler until it is done, it fails, or a connection breaks ([`BenchError::Lost`]).
    pub(crate) fn drive(&mut self, handler: &mut impl Handler) -> Result<()> {
        loop {
            let now = self.clock.now();
            let turn = handler.on_turn(now, &mut self.out)?;
            self.flush()?;
            match turn {
                Turn::Done => return Ok(()),
                Turn::Until(at) => self.wait(at.saturating_sub(self.clock.now()))?,
            }
            for n in 0..self.events.len() {
                let event = self.events[n];
                let connection = event.data.u64() as usize;
                let flags = event.flags;
                if flags.contains(EventFlags::OUT) {
                    self.has_room(connection)?;
                }
                if flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR) {
                    self.read(connection, handler)?;
                }
            }
        }
    }

    fn wait(&mut self, nanos: u64) -> Result<()> {
        let timeout = Timespec::try_from(Duration::from_nanos(nanos)).ok();
        self.events.clear();
        match epoll::wait(&self.epoll, spare_capacity(&mut self.events), timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(e) => Err(BenchError::io("epoll", e)),
        }
    }

    fn read(&mut self, n: usize, handler: &mut impl Handler) -> Result<()> {
        let connection = &mut self.connections[n];
        let before = connection.rest.len();
        self.buffer[..before].copy_from_slice(&connection.rest);
        let arrived = match connection.stream.read(&mut self.buffer[before..]) {
            Ok(0) => return Err(BenchError::Lost("the server closed a connection".to_owned())),
            Ok(arrived) => arrived,
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => return Ok(()),
            Err(e) => return Err(BenchError::Lost(format!("a connection broke ({e})"))),
        };
        let (now, connection) = (self.clock.now(), &mut self.connections[n]);
        let mut frames = Frames::new(&self.buffer[..before + arrived]);
        // No frame is dropped after an error, so that the connection can still close its sessions.
        let mut handled = Ok(());
        while let Some(frame) = frames.next_frame()? {
            handled = handled.and(handler.on_frame(n, &frame, now, &mut self.out));
        }
        let taken = frames.consumed();
        connection.rest.clear();
        connection.rest.extend_from_slice(&self.buffer[taken..before + arrived]);
        handled
    }

    fn flush(&mut self) -> Result<()> {
        while let Some(n) = self.out.dirty.pop() {
            self.out.connections[n].dirty = false;
            if !self.out.connections[n].blocked {
                self.write(n)?;
            }
        }
        Ok(())
    }

    /// Writes once; what does not fit waits for room.
    fn write(&mut self, n: usize) -> Result<()> {
        let (connection, out) = (&mut self.connections[n], &mut self.out.connections[n]);
        let written = match connection.stream.write(&out.bytes) {
            Ok(written) => written,
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => 0,
            Err(e) => return Err(BenchError::Lost(format!("a connection broke ({e})"))),
        };
        let blocked = written < out.bytes.len();
        if blocked {
            out.bytes.drain(..written);
        } else {
            out.bytes.clear();
        }
        if blocked != out.blocked {
            out.blocked = blocked;
            let room = if blocked { EventFlags::OUT } else { EventFlags::empty() };
            let data = EventData::new_u64(n as u64);
            epoll::modify(&self.epoll, &connection.stream.socket, data, EventFlags::IN | room)
                .map_err(|e| BenchError::io("epoll", e))?;
        }
        Ok(())
    }

    fn has_room(&mut self, n: usize) -> Result<()> {
        if self.out.connections[n].blocked { self.write(n) } else { Ok(()) }
    }
}
