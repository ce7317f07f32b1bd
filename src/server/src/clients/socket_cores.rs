//! The socket cores, as the consensus core sees them (`docs/internals/cores.md`).
//!
//! A client that is let in moves to the core that its number names. From then on that core receives, decrypts and decodes,
//! and signs, encodes, encrypts and sends. All that a turn has for the other side goes there as one batch.

mod worker;

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use palisade_shard::{CoreId, DrainId};
use palisade_types::{ConnId, Explain, Time};

use self::worker::{Mail, Worker};
use crate::exit::{fatal, start_again};
use crate::heartbeat::Heartbeat;
use crate::mailbox::Mailbox;
use crate::process::affinity::pin;
use crate::sockets::{Order, Sockets};
use crate::views::CoreView;

/// The descriptors of one socket core: its epoll set, its bell and its ring.
pub(crate) const DESCRIPTORS: usize = 3;
/// How often the consensus core looks whether the others run.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// After so many looks in vain the node ends. The sessions of a core that is held up do not expire, so it must not last.
const LOOKS_MAX: u32 = 10;

struct Handle {
    mailbox: Arc<Mailbox<Mail>>,
    /// Of this turn.
    orders: Vec<Order>,
    heartbeat: Arc<Heartbeat>,
    looks_in_vain: u32,
    thread: JoinHandle<()>,
}

/// All socket cores. There are none by default: the consensus core then keeps its clients.
pub(crate) struct SocketCores {
    cores: Vec<Handle>,
    looks_at: Time,
}

impl SocketCores {
    /// Starts a thread for each entry, pinned if it names a CPU. The others run on the background CPUs.
    pub(crate) fn start(
        cpus: &[Option<usize>],
        spin: Duration,
        lender: &Sockets,
        view: &CoreView,
    ) -> io::Result<SocketCores> {
        let start = |(&cpu, number)| {
            let name = view.core_name(number);
            let worker = Worker::new(lender.borrower(CoreId(number))?, Arc::clone(&view.inbox), spin)?;
            let (mailbox, heartbeat) = (Arc::clone(&worker.mailbox), Arc::clone(&worker.heartbeat));
            let thread = std::thread::Builder::new().name(format!("core-{name}")).spawn(move || {
                pin(cpu);
                worker
                    .run()
                    .unwrap_or_else(|error| fatal(format!("socket I/O failed on core {name}: {error}")));
            })?;
            Ok(Handle { mailbox, orders: Vec::new(), heartbeat, looks_in_vain: 0, thread })
        };
        Ok(SocketCores {
            cores: cpus.iter().zip(1..).map(start).collect::<io::Result<_>>()?,
            looks_at: Time::ZERO,
        })
    }

    pub(crate) fn heartbeats(&self) -> Vec<Arc<Heartbeat>> {
        self.cores.iter().map(|core| Arc::clone(&core.heartbeat)).collect()
    }

    /// The orders for the core of a client. `None` if there are no socket cores.
    #[inline]
    pub(crate) fn of(&mut self, conn: ConnId) -> Option<&mut Vec<Order>> {
        let CoreId(number) = CoreId::of(conn, self.cores.len() as u16 + 1);
        Some(&mut self.cores[usize::from(number.checked_sub(1)?)].orders)
    }

    pub(crate) fn drain(&mut self, drain: DrainId) {
        self.cores.iter_mut().for_each(|core| core.orders.push(Order::Drain(drain)));
    }

    /// Hands each core its orders.
    pub(crate) fn flush(&mut self) {
        for core in self.cores.iter_mut().filter(|core| !core.orders.is_empty()) {
            let next = Vec::with_capacity(core.orders.len());
            core.mailbox.send(Mail::Orders(std::mem::replace(&mut core.orders, next)));
        }
    }

    /// Ends the process if a core has long stood still while this one ran. A pause of the whole process counts once.
    pub(crate) fn watch(&mut self, now: Time) {
        if now < self.looks_at {
            return;
        }
        self.looks_at = now + LOOK_EVERY;
        for (core, number) in self.cores.iter_mut().zip(1..) {
            let stands = core.heartbeat.age().is_none_or(|age| age > LOOK_EVERY);
            core.looks_in_vain = if stands { core.looks_in_vain + 1 } else { 0 };
            if core.looks_in_vain == LOOKS_MAX {
                start_again(
                    format!("core {number} has not run for {LOOKS_MAX} s")
                        .hint("check what else uses its CPU"),
                );
            }
        }
    }

    /// Waits until the cores have sent the last answers.
    pub(crate) fn stop(&mut self) {
        self.flush();
        self.cores.iter().for_each(|core| core.mailbox.send(Mail::Stop));
        // A panic has said all there is to say.
        self.cores.drain(..).for_each(|core| drop(core.thread.join()));
    }
}
