//! The thread of a socket core.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_os::clock;
use palisade_types::Time;
use palisade_wire::Request;

use crate::heartbeat::Heartbeat;
use crate::inbox::{Event, Inbox};
use crate::mailbox::{Mailbox, URGENT};
use crate::sockets::{News, Order, Sockets};
use crate::sys;

/// An idle core shows this often that it runs, and looks whether credentials were withdrawn.
const SLEEP_MAX: Duration = Duration::from_millis(250);

pub(super) enum Mail {
    /// All that one turn of the consensus core has for this core.
    Orders(Vec<Order>),
    Stop,
}

pub(super) struct Worker {
    sockets: Sockets,
    pub(super) mailbox: Arc<Mailbox<Mail>>,
    pub(super) heartbeat: Arc<Heartbeat>,
    consensus: Arc<Inbox>,
    spin: Duration,
    /// Of this turn.
    news: Vec<News>,
    is_stopping: bool,
}

impl Worker {
    pub(super) fn new(sockets: Sockets, consensus: Arc<Inbox>, spin: Duration) -> io::Result<Worker> {
        let (mailbox, heartbeat) = (Arc::new(Mailbox::new()?), Arc::new(Heartbeat::every(SLEEP_MAX)));
        heartbeat.start();
        sockets.wake_for(&*mailbox, sys::READ | sys::EDGE)?;
        Ok(Worker { sockets, mailbox, heartbeat, consensus, spin, news: Vec::new(), is_stopping: false })
    }

    pub(super) fn run(mut self) -> io::Result<()> {
        let mut spins_until = Time::ZERO;
        while !self.is_stopping {
            let now = clock::now();
            self.heartbeat.beat(now);
            let sleeps = now >= spins_until && !self.sockets.has_work() && self.mailbox.may_sleep(1);
            let limit =
                if sleeps { self.sockets.next_deadline().since(now).min(SLEEP_MAX) } else { Duration::ZERO };
            if self.turn(limit)? {
                spins_until = clock::now() + self.spin;
            }
        }
        Ok(())
    }

    /// Sleeps for so long at most, and works what has come. Returns whether there was anything.
    fn turn(&mut self, limit: Duration) -> io::Result<bool> {
        let is_ready = self.sockets.poll(limit)?;
        self.mailbox.woke();
        let now = clock::now();
        self.sockets.close_lapsed(now);
        while self.sockets.next_arrival(now, &mut self.news).is_some() {}
        self.sockets.end_poll(now, &mut self.news);
        self.report();
        let mail = self.mailbox.take();
        let has_mail = !mail.is_empty();
        for mail in mail {
            match mail {
                Mail::Orders(orders) => orders.into_iter().for_each(|order| self.sockets.obey(order, now)),
                Mail::Stop => self.is_stopping = true,
            }
        }
        self.sockets.flush();
        self.report();
        Ok(has_mail || is_ready)
    }

    /// Hands the news to the consensus core. Acquires and releases need not wake it while it gathers a block.
    fn report(&mut self) {
        self.sockets.report_congestion(&mut self.news);
        self.news.extend(self.sockets.take_closed().into_iter().map(|(conn, _)| News::Closed(conn)));
        let count = self.news.len();
        if count > 0 {
            let can_wait = |news: &News| {
                let News::Request(_, _, request) = news else { return false };
                matches!(request.inner(), Request::Acquire { .. } | Request::Release { .. })
            };
            let weight = if self.news.iter().all(can_wait) { count } else { URGENT };
            let news = std::mem::replace(&mut self.news, Vec::with_capacity(count));
            self.consensus.send_weighed(Event::Clients(news), weight);
        }
    }
}

#[cfg(test)]
mod tests;
