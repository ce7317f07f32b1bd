//! The threads that make handshakes, each with an epoll set of its own.
//!
//! Those for clients run at a low priority. One more serves members at the usual priority, so that neither a crowd nor
//! a busy host delays an election. A connection keeps its place at the door while it is here, which bounds their number.
//! Standbys have a backlog of their own, which moves only while the other is empty.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use palisade_os::clock;
use palisade_types::Time;
use palisade_types::members::MEMBERS_MAX;
use rustix::event::{EventfdFlags, eventfd};

use super::backlog::Backlog;
use super::handshake::{BUFFER_BYTES, Failure, Finished, Handshake, Purpose};
use super::{Guard, lower_priority};
use crate::exit::fatal;
use crate::inbox::{Event, Inbox};
use crate::sockets::SILENCE_MAX;
use crate::sockets::conn::Conn;
use crate::sys::{self, Epoll};

/// Clients get a thread for every two CPUs, and at most so many.
pub(super) const CLIENT_THREADS_MAX: usize = 4;
/// Anybody can claim to be a member. Beyond so many at once they queue with the clients, and this node's own dials
/// stay quick.
const CLAIMS_MAX: usize = 4 * MEMBERS_MAX;
/// A turn continues so many handshakes …
const STEPS_PER_TURN: usize = 32;
/// … and begins fewer, so that in a crowd the first are done early, and not all of them late.
const STARTS_PER_TURN: usize = 8;
/// The longest sleep. Nothing wakes a thread when the door gets crowded.
const SLEEP_MAX: Duration = Duration::from_millis(250);
const BELL: u64 = 0;

/// The threads of one set of sockets. They run until the process ends.
pub(crate) struct Handshakes {
    members: Queue,
    clients: Vec<Queue>,
    next: usize,
    is_crowded: Arc<AtomicBool>,
}

struct Queue {
    sender: Sender<(Time, Handshake)>,
    /// Watched edge-triggered and never read.
    bell: OwnedFd,
    /// Handshakes queued or under way, without those of standbys.
    load: Arc<AtomicUsize>,
}

impl Queue {
    fn push(&self, arrived: Time, handshake: Handshake) {
        self.load.fetch_add(usize::from(!handshake.is_of_standby()), Relaxed);
        if self.sender.send((arrived, handshake)).is_err() {
            fatal("a TLS handshake thread has exited");
        }
        // Only a count that overflows could be refused.
        let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
    }
}

impl Handshakes {
    /// Starts the threads, which inherit the CPUs of the caller's. A handshake may take as long as `patience`.
    ///
    /// # Errors
    /// When the system refuses a thread or a descriptor.
    pub(crate) fn start(
        guard: &Arc<Guard>,
        inbox: &Arc<Inbox>,
        patience: Duration,
    ) -> io::Result<Handshakes> {
        let is_crowded = Arc::new(AtomicBool::new(false));
        let start = |name: String, prepare: fn()| -> io::Result<Queue> {
            let (sender, queue) = channel();
            let (epoll, bell) = (Epoll::new()?, eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
            epoll.add(&bell, sys::READ | sys::EDGE, BELL)?;
            let load = Arc::default();
            let worker = Worker {
                epoll,
                queue,
                backlog: Backlog::new(),
                standbys: Backlog::new(),
                load: Arc::clone(&load),
                guard: Arc::clone(guard),
                inbox: Arc::clone(inbox),
                patience,
                is_crowded: Arc::clone(&is_crowded),
                buffer: vec![0; BUFFER_BYTES],
                under_way: BTreeMap::new(),
                sequence: BELL,
                finished: Vec::new(),
            };
            std::thread::Builder::new().name(name).spawn(move || {
                prepare();
                worker.run();
            })?;
            Ok(Queue { sender, bell, load })
        };
        let threads = *crate::process::affinity::CPUS / 2;
        let clients = (0..threads.clamp(1, CLIENT_THREADS_MAX))
            .map(|n| start(format!("tls-clients-{n}"), lower_priority));
        let clients = clients.collect::<io::Result<_>>()?;
        Ok(Handshakes { members: start("tls-members".to_owned(), || ())?, clients, next: 0, is_crowded })
    }

    /// Takes a connection that is in no epoll set. It comes back as [`Event::Handshakes`].
    pub(crate) fn begin(&mut self, conn: Conn, purpose: Purpose) {
        let queue = match purpose {
            Purpose::Dial(_) => &self.members,
            Purpose::Member if self.members.load.load(Relaxed) < CLAIMS_MAX => &self.members,
            Purpose::Member | Purpose::Client | Purpose::Standby => {
                self.next = (self.next + 1) % self.clients.len();
                &self.clients[self.next]
            }
        };
        queue.push(clock::now(), Handshake::new(conn, purpose));
    }

    /// The clients whose handshakes are queued or under way.
    #[cfg(test)]
    fn clients(&self) -> usize {
        self.clients.iter().map(|queue| queue.load.load(Relaxed)).sum()
    }

    /// While others wait outside, a stalled handshake has as little time as a silent connection.
    pub(crate) fn set_crowded(&self, is_crowded: bool) {
        self.is_crowded.store(is_crowded, Relaxed);
    }
}

struct Worker {
    epoll: Epoll,
    queue: Receiver<(Time, Handshake)>,
    backlog: Backlog<Handshake>,
    standbys: Backlog<Handshake>,
    load: Arc<AtomicUsize>,
    guard: Arc<Guard>,
    inbox: Arc<Inbox>,
    patience: Duration,
    is_crowded: Arc<AtomicBool>,
    buffer: Vec<u8>,
    /// Oldest first, with the time of the first step. The wait in the queue is not the other side's fault.
    under_way: BTreeMap<u64, (Time, Handshake)>,
    sequence: u64,
    finished: Vec<Finished>,
}

impl Worker {
    fn run(mut self) {
        let mut events = [sys::NO_EVENT; STEPS_PER_TURN];
        let mut sleep = Duration::ZERO;
        loop {
            let ready = self.epoll.wait(&mut events, sleep);
            let ready = ready.unwrap_or_else(|error| {
                fatal(format!("a TLS handshake thread cannot poll its sockets: {error}"))
            });
            events[..ready].iter().for_each(|event| self.step(event.u64));
            self.deliver();
            self.tend_backlog();
            self.start_some();
            let next_end = self.end_overdue();
            self.deliver();
            sleep =
                if self.backlog.is_empty() && self.standbys.is_empty() { next_end } else { Duration::ZERO };
        }
    }

    fn deliver(&mut self) {
        if !self.finished.is_empty() {
            self.inbox.send(Event::Handshakes(std::mem::take(&mut self.finished)));
        }
    }

    /// This takes microseconds for each, so it goes before all handshakes.
    fn tend_backlog(&mut self) {
        for (arrived, handshake) in self.queue.try_iter() {
            let backlog = if handshake.is_of_standby() { &mut self.standbys } else { &mut self.backlog };
            backlog.push(arrived, handshake);
        }
        let now = clock::now();
        for backlog in [&mut self.backlog, &mut self.standbys] {
            while let Some(handshake) = backlog.put_off(now) {
                self.guard.put_off.add(u64::from(!handshake.is_of_standby()));
                handshake.ask_to_wait();
            }
            while let Some(handshake) = backlog.remind(now) {
                handshake.ask_to_wait();
            }
        }
        // The first step finds the end, and computes nothing.
        while let Some(handshake) = self.backlog.pop_oldest_if(Handshake::is_abandoned) {
            self.start(handshake);
        }
        // Others may wait outside for the places of these.
        let is_crowded = self.is_crowded.load(Relaxed);
        while let Some(Handshake { conn, .. }) =
            self.standbys.pop_oldest_if(|it| is_crowded || it.is_abandoned())
        {
            let why = "dropped a standby connection that was waiting for its TLS handshake".to_owned();
            self.finished.push(Finished { conn, result: Err(why.into()) });
        }
    }

    /// Begins the handshakes of some clients, or else that of one standby.
    fn start_some(&mut self) {
        if self.backlog.is_empty()
            && let Some(handshake) = self.standbys.pop()
        {
            self.start(handshake);
        }
        for _ in 0..STARTS_PER_TURN {
            let Some(handshake) = self.backlog.pop() else { break };
            self.start(handshake);
        }
    }

    fn start(&mut self, handshake: Handshake) {
        self.sequence += 1;
        let watched = self.epoll.add(&handshake.conn.stream, handshake.interest(), self.sequence);
        self.under_way.insert(self.sequence, (clock::now(), handshake));
        match watched {
            Ok(()) => self.step(self.sequence),
            Err(error) => self.finish(self.sequence, Err(error.to_string().into())),
        }
    }

    fn step(&mut self, key: u64) {
        let Some((_, handshake)) = self.under_way.get_mut(&key) else { return };
        let before = handshake.interest();
        if let Some(result) = handshake.step(&self.guard, &mut self.buffer) {
            self.finish(key, result);
        } else if handshake.interest() != before
            && let Err(error) = self.epoll.modify(&handshake.conn.stream, handshake.interest(), key)
        {
            self.finish(key, Err(error.to_string().into()));
        }
    }

    fn finish(&mut self, key: u64, result: Result<(), Failure>) {
        let Some((_, handshake)) = self.under_way.remove(&key) else { return };
        self.load.fetch_sub(usize::from(!handshake.is_of_standby()), Relaxed);
        let conn = handshake.conn;
        // It fails only for a socket that could not be added.
        let _ = self.epoll.remove(&conn.stream);
        self.finished.push(Finished { conn, result });
    }

    /// Ends some handshakes that have taken too long. Returns how long the thread may sleep.
    fn end_overdue(&mut self) -> Duration {
        let patience =
            if self.is_crowded.load(Relaxed) { self.patience.min(SILENCE_MAX) } else { self.patience };
        for _ in 0..STEPS_PER_TURN {
            let Some((&key, &(since, _))) = self.under_way.first_key_value() else {
                return Duration::from_secs(3_600);
            };
            let left = (since + patience).since(clock::now());
            if !left.is_zero() {
                return left.min(SLEEP_MAX);
            }
            // Its answer may have arrived while this thread did not run.
            self.step(key);
            self.finish(key, Err("the TLS handshake timed out".to_owned().into()));
        }
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests;
