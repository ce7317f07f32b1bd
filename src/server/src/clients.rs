//! Requests on their way to the shard, and answers on their way back, whichever core has the client's socket.

mod admission;
mod rights;
pub(crate) mod socket_cores;

use palisade_shard::Input;
use palisade_types::{ConnId, Refusal, Reply, RequestId, Time};
use palisade_wire::{Push, Query, Request};

use crate::clients::socket_cores::{News, Order};
use crate::node::Core;
use crate::signing::{fence_of_push, fence_of_reply};
use crate::sockets::Chunk;

impl Core {
    /// Takes what a client of this core has sent.
    pub(super) fn take_requests(&mut self, conn: ConnId, chunk: Chunk, now: Time) {
        let mut requests = std::mem::take(&mut self.requests);
        self.sockets.take_requests(conn, chunk, |id, request| requests.push((id, request)));
        requests.drain(..).for_each(|(id, request)| self.request(conn, id, request, now));
        self.requests = requests;
    }

    /// Takes what a socket core reports.
    pub(super) fn take_news(&mut self, news: Vec<News>, now: Time) {
        // What this core has said of congestion comes before the answer to it.
        self.note_congestion(now);
        for news in news {
            match news {
                News::Request(conn, id, request) => self.request(conn, id, request, now),
                News::Congestion(conn, is_congested) => self.tell_shard(now, congestion(conn, is_congested)),
                News::Closed(conn) => self.sockets.lent_is_closed(conn),
                News::Drained(core, drain) => self.tell_shard(now, Input::Drained { core, drain }),
            }
        }
    }

    /// Tells the shard whose connections take no more of what watches push, and whose do again.
    pub(super) fn note_congestion(&mut self, now: Time) {
        for (conn, is_congested) in self.sockets.take_congestion() {
            self.tell_shard(now, congestion(conn, is_congested));
        }
    }

    pub(super) fn tell_shard(&mut self, now: Time, input: Input) {
        if let Some(shard) = &mut self.shard {
            shard.handle(now, input, &mut self.actions);
        }
    }

    #[inline]
    fn request(&mut self, conn: ConnId, id: RequestId, request: Request, now: Time) {
        if let Request::Renew { .. } = request {
            self.metrics.renewals.one();
        }
        let reply = match (&mut self.shard, &request) {
            (_, Request::Read { query: Query::Host, .. }) => self.host_reply(conn),
            (Some(shard), _) => {
                return shard.handle(now, Input::Request { conn, id, request }, &mut self.actions);
            }
            (None, Request::Status) => Reply::Status(Box::new(self.status())),
            (None, _) => Reply::Refused(Refusal::NotLeader { leader: None }),
        };
        self.actions.replies.push((conn, id, reply));
    }

    #[inline]
    pub(super) fn answer(&mut self, conn: ConnId, id: RequestId, reply: Reply) {
        match &reply {
            Reply::Opened { .. } | Reply::Attached { .. } => self.reception.keeps(conn),
            Reply::AttachedMany { .. } if self.has_sessions(conn) => self.reception.keeps(conn),
            Reply::SessionClosed { .. } if !self.has_sessions(conn) => self.reception.keeps_nothing(conn),
            Reply::Refused(refusal) => self.note_refusal(conn, refusal),
            _ => {}
        }
        let is_signed = self.signs(|| fence_of_reply(&reply));
        match self.client_cores.of(conn) {
            None => self.sockets.reply(conn, id, &reply, is_signed),
            Some(orders) => orders.push(Order::Reply { conn, id, reply, is_signed }),
        }
    }

    pub(super) fn push(&mut self, conn: ConnId, push: Push) {
        // A client that has no session left can be asked to make room.
        if matches!(push, Push::SessionEnded { .. }) && !self.has_sessions(conn) {
            self.reception.keeps_nothing(conn);
        }
        let is_signed = self.signs(|| fence_of_push(&push));
        let Some(orders) = self.client_cores.of(conn) else {
            return self.sockets.push(conn, &push, is_signed);
        };
        let owes = matches!(&push, Push::Events { events, .. } if self.sockets.owes_confirmation(conn, events.bytes().len()));
        orders.push(Order::Push { conn, push, is_signed });
        orders.extend(owes.then_some(Order::ConfirmSent(conn)));
    }

    /// A client was let in: it moves to its socket core, if there are any.
    pub(super) fn place_client(&mut self, conn: ConnId) {
        if let Some(orders) = self.client_cores.of(conn) {
            orders.extend(self.sockets.lend(conn).map(Order::Adopt));
        }
    }

    /// Closes a client that was let in.
    pub(super) fn shed_client(&mut self, conn: ConnId, why: &'static str) {
        match self.client_cores.of(conn) {
            None => self.sockets.shed(conn, why),
            Some(orders) => orders.push(Order::Shed(conn, why)),
        }
    }

    /// Sends all that this turn has to say so far.
    pub(super) fn flush(&mut self) {
        self.sockets.flush();
        self.client_cores.flush();
    }

    fn has_sessions(&self, conn: ConnId) -> bool {
        self.shard.as_ref().is_some_and(|shard| shard.has_sessions(conn))
    }
}

fn congestion(conn: ConnId, is_congested: bool) -> Input {
    if is_congested { Input::Congested { conn } } else { Input::Cleared { conn } }
}
