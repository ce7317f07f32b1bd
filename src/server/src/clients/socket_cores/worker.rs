//! The loop of a socket core.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::{CoreId, DrainId};
use palisade_types::{ConnId, Time};
use palisade_wire::Request;

use super::{News, Order};
use crate::heartbeat::Heartbeat;
use crate::inbox::{Event, Inbox};
use crate::mailbox::{Mailbox, URGENT};
use crate::sockets::drain::Mark;
use crate::sockets::{Chunk, Ready, Sockets};
use crate::sys;

/// An idle core shows this often that it runs, and looks whether credentials were withdrawn.
const SLEEP_MAX: Duration = Duration::from_millis(250);

pub(super) struct Worker {
    id: CoreId,
    sockets: Sockets,
    pub(super) mailbox: Arc<Mailbox<Vec<Order>>>,
    pub(super) heartbeat: Arc<Heartbeat>,
    consensus: Arc<Inbox>,
    spin: Duration,
    /// Of this turn.
    news: Vec<News>,
    mark: Option<Mark>,
    /// The newest mark that was asked for and is not begun. If it replaced the one under way, none might ever end.
    next_mark: Option<DrainId>,
    is_stopping: bool,
}

impl Worker {
    pub(super) fn new(
        id: CoreId,
        sockets: Sockets,
        consensus: Arc<Inbox>,
        spin: Duration,
    ) -> io::Result<Worker> {
        let (mailbox, heartbeat) = (Arc::new(Mailbox::new()?), Arc::new(Heartbeat::every(SLEEP_MAX)));
        heartbeat.start();
        sockets.wake_for(&*mailbox, sys::READ | sys::EDGE)?;
        Ok(Worker {
            id,
            sockets,
            mailbox,
            heartbeat,
            consensus,
            spin,
            news: Vec::new(),
            mark: None,
            next_mark: None,
            is_stopping: false,
        })
    }

    pub(super) fn run(mut self) -> io::Result<()> {
        let (mut ready, mut spins_until) = (Vec::new(), Time::ZERO);
        while !self.is_stopping {
            let now = clock::now();
            self.heartbeat.beat(now);
            let limit = if now < spins_until { Duration::ZERO } else { self.time_to_sleep(now) };
            if self.turn(limit, &mut ready)? {
                spins_until = clock::now() + self.spin;
            }
        }
        Ok(())
    }

    /// Sleeps for so long at most, and works what has come. Returns whether there was anything.
    fn turn(&mut self, limit: Duration, ready: &mut Vec<Ready>) -> io::Result<bool> {
        let more = self.sockets.wait(limit, ready)?;
        self.mailbox.woke();
        let (now, is_ready) = (clock::now(), !ready.is_empty());
        self.sockets.close_lapsed(now);
        let more = self.work_sockets(ready) || more;
        // Only a look that began after the mark counts for it, so orders come after this.
        if let Some(drain) = self.mark.as_mut().and_then(|mark| mark.looked_at(now, !more, &self.sockets)) {
            self.mark = None;
            self.news.push(News::Drained(self.id, drain));
        }
        self.report();
        let has_orders = self.obey(now);
        self.sockets.flush();
        self.report();
        Ok(has_orders || is_ready)
    }

    fn time_to_sleep(&self, now: Time) -> Duration {
        let mark = self.mark.as_ref();
        if self.sockets.has_resumable() || mark.is_some_and(Mark::wants_look) || !self.mailbox.may_sleep(1) {
            return Duration::ZERO;
        }
        self.sockets
            .next_deadline()
            .min(mark.map_or(Time::FAR, Mark::next_deadline))
            .since(now)
            .min(SLEEP_MAX)
    }

    /// Returns whether there may be more to read.
    fn work_sockets(&mut self, ready: &mut Vec<Ready>) -> bool {
        let mut more = false;
        for (n, event) in ready.iter().enumerate() {
            let Ready::Conn { id, read, write } = *event else { continue };
            if let Some(chunk) = self.sockets.serve(id, read, write) {
                self.sockets.expect(ready.get(n + 1));
                more |= chunk.full;
                self.decode(id, chunk);
            }
        }
        ready.clear();
        for id in self.sockets.take_resumable() {
            if let Some(chunk) = self.sockets.held(id) {
                self.decode(id, chunk);
            }
        }
        more
    }

    fn decode(&mut self, conn: ConnId, chunk: Chunk) {
        self.sockets
            .take_requests(conn, chunk, |id, request| self.news.push(News::Request(conn, id, request)));
    }

    /// Returns whether there were orders.
    fn obey(&mut self, now: Time) -> bool {
        let batches = self.mailbox.take();
        let has_orders = !batches.is_empty();
        for order in batches.into_iter().flatten() {
            match order {
                Order::Adopt(conn) => self.sockets.adopt(conn, now),
                Order::Reply { conn, id, reply, is_signed } => {
                    self.sockets.reply(conn, id, &reply, is_signed)
                }
                Order::Push { conn, push, is_signed } => self.sockets.push(conn, &push, is_signed),
                Order::ConfirmSent(conn) => self.sockets.confirm_sent(conn),
                Order::Shed(conn, why) => self.sockets.shed(conn, why),
                Order::Drain(drain) => self.next_mark = Some(drain),
                Order::Stop => self.is_stopping = true,
            }
        }
        if self.mark.is_none() {
            self.mark = self.next_mark.take().map(|drain| Mark::of(drain, now, &self.sockets));
        }
        has_orders
    }

    /// Hands the news to the consensus core. Acquires and releases need not wake it while it gathers a block.
    fn report(&mut self) {
        self.news
            .extend(self.sockets.take_congestion().into_iter().map(|(conn, is)| News::Congestion(conn, is)));
        self.news.extend(self.sockets.take_closed().into_iter().map(|(conn, _)| News::Closed(conn)));
        let count = self.news.len();
        if count > 0 {
            let can_wait = |news: &News| {
                matches!(news, News::Request(_, _, Request::Acquire { .. } | Request::Release { .. }))
            };
            let weight = if self.news.iter().all(can_wait) { count } else { URGENT };
            let news = std::mem::replace(&mut self.news, Vec::with_capacity(count));
            self.consensus.send_weighed(Event::Clients(news), weight);
        }
    }
}

#[cfg(test)]
mod tests;
