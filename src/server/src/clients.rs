//! The node's clients: requests on their way to the group and answers on their way back, whichever core has the socket.

mod admission;
mod bulk;
mod relays;
mod rights;
pub(crate) mod socket_cores;

use std::sync::Arc;

use palisade_client::upstream::AddressBook;
use palisade_shard::admission_queue::AdmissionQueue;
use palisade_shard::{Actions, Announcement, Input};
use palisade_types::reply::{Difference, LinkStatus};
use palisade_types::{Class, ConnId, Fence, Name, Reply, RequestId, Time};
use palisade_wire::{Push, Query, Request, ServerHello};

use self::bulk::BulkReplies;
use self::relays::Followed;
use self::socket_cores::SocketCores;
use crate::group::Group;
use crate::metrics::Metrics;
use crate::signing::{fence_of_push, fence_of_reply};
use crate::sockets::{News, Order, Sockets};
use crate::tls::Rights;

pub(crate) struct Clients {
    pub(crate) cores: SocketCores,
    /// Decides who is let in, and who is told first of a new leader.
    queue: AdmissionQueue,
    bulk: BulkReplies,
    /// What a client is greeted with, but for its version and the leader.
    hello: ServerHello,
    announcement: Announcement,
    /// Tells the HTTP threads of the members, even while those threads have no connection.
    addresses: AddressBook,
    cluster_name: Name,
    /// The clients in this slot and behind it are still to be told of the members.
    telling_members: Option<usize>,
    /// What the administration was last told of the access document.
    rights: Option<Rights>,
    /// These wait for the health status, which only the node can make.
    asks_health: Vec<(ConnId, RequestId)>,
    /// Those to the other members, for whoever asks.
    pub(crate) links: Vec<LinkStatus>,
    /// The settings in which they differ from this node, likewise.
    pub(crate) differences: Vec<Difference>,
    /// This node's configuration, for whoever adds a member or takes a backup.
    pub(crate) settings: String,
    metrics: Arc<Metrics>,
}

impl Clients {
    /// With room for `max`.
    pub(crate) fn new(
        cores: SocketCores,
        max: usize,
        hello: ServerHello,
        announcement: Announcement,
        addresses: AddressBook,
        cluster_name: Name,
        metrics: Arc<Metrics>,
    ) -> Clients {
        let queue = AdmissionQueue::new(hello.node, max);
        let mut clients = Clients {
            cores,
            queue,
            bulk: BulkReplies::default(),
            hello,
            announcement,
            addresses,
            cluster_name,
            telling_members: None,
            rights: None,
            asks_health: Vec::new(),
            links: Vec::new(),
            differences: Vec::new(),
            settings: String::new(),
            metrics,
        };
        clients.update_hello();
        clients
    }

    /// How many clients are connected, without standbys.
    pub(crate) fn count(&self) -> usize {
        self.queue.clients().min(self.capacity())
    }

    /// How many clients this node admits. Operators get in beyond that number.
    pub(crate) fn capacity(&self) -> usize {
        self.queue.clients_max()
    }

    /// Hands the group what the sockets of any core report, and empties `news`.
    pub(crate) fn take(&mut self, news: &mut Vec<News>, now: Time, sockets: &mut Sockets, group: &mut Group) {
        for news in news.drain(..) {
            match news {
                News::Request(conn, id, Request::Read { query: Query::Host, .. }) => {
                    group.reply(conn, id, self.host_reply(conn, sockets, group));
                }
                News::Request(conn, id, Request::Read { query: Query::Health, .. }) => {
                    self.asks_health.push((conn, id));
                }
                News::Request(conn, id, Request::Status)
                    if group.shard().is_none()
                        && let Some(refusal) = rights::status_refusal(conn, sockets) =>
                {
                    group.reply(conn, id, Reply::Refused(refusal));
                }
                News::Request(conn, id, request) => {
                    if let Request::Renew { .. } | Request::RenewWithTokens { .. } = request {
                        self.metrics.renewals.one();
                    }
                    group.request(now, conn, id, request);
                }
                News::Standby(conn, is_standby) => {
                    sockets.count_as_standby(conn, is_standby);
                    if is_standby { self.queue.stands_by(conn) } else { self.queue.uses(now, conn) }
                }
                News::Congestion(conn, true) => group.handle(now, Input::Congested { conn }),
                News::Congestion(conn, false) => group.handle(now, Input::Cleared { conn }),
                News::Closed(conn) => sockets.lent_is_closed(conn),
                News::Drained(core, drain) => group.handle(now, Input::Drained { core, drain }),
            }
        }
    }

    /// Carries out those of the group's actions that concern clients, and sends all that waits.
    pub(crate) fn carry_out(
        &mut self,
        actions: &mut Actions,
        now: Time,
        sockets: &mut Sockets,
        group: &Group,
    ) {
        for (conn, push) in actions.notices.drain(..) {
            self.push(conn, push, now, sockets, group);
        }
        self.metrics.replies.add(actions.replies.len() as u64);
        for (conn, id, reply) in actions.replies.drain(..) {
            match group.shard().filter(|_| BulkReplies::is_piece(&reply)) {
                Some(shard) => self.bulk.push(now, shard.applied(), (conn, id, reply)),
                None => self.answer(conn, id, reply, now, sockets, group),
            }
        }
        while let Some((conn, id, reply)) = self.bulk.pop(now) {
            self.order(conn, Order::Reply { conn, id, reply, is_signed: false }, now, sockets);
        }
        for (conn, push) in actions.pushes.drain(..) {
            self.push(conn, push, now, sockets, group);
        }
        for conn in actions.shed.drain(..) {
            self.order(
                conn,
                Order::Shed(conn, "this node is too far behind the leader to serve the client's watches"),
                now,
                sockets,
            );
        }
        if let Some(drain) = actions.drain.take() {
            sockets.obey(Order::Drain(drain), now);
            self.cores.drain(drain);
        }
        self.flush(sockets);
    }

    /// When [`Clients::carry_out`] has something to send, even without actions.
    pub(crate) fn next_deadline(&self) -> Time {
        self.bulk.next_deadline()
    }

    #[inline]
    fn answer(
        &mut self,
        conn: ConnId,
        id: RequestId,
        reply: Reply,
        now: Time,
        sockets: &mut Sockets,
        group: &Group,
    ) {
        match &reply {
            Reply::Opened { .. } | Reply::Attached { .. } => self.queue.keeps(conn),
            Reply::RenewedWithTokens { refused, .. } => {
                if group.has_sessions(conn) {
                    self.queue.keeps(conn);
                }
                refused.iter().for_each(|(_, refusal)| rights::note_refusal(conn, refusal, sockets));
            }
            Reply::SessionClosed { .. } if !group.has_sessions(conn) => self.queue.keeps_nothing(conn),
            Reply::Leader { leader: None, .. } => self.queue.answered_no_leader(conn),
            Reply::Refused(refusal) => rights::note_refusal(conn, refusal, sockets),
            _ => {}
        }
        let is_signed = signs(sockets, group, || fence_of_reply(&reply));
        self.order(conn, Order::Reply { conn, id, reply, is_signed }, now, sockets);
    }

    fn push(&mut self, conn: ConnId, push: Push, now: Time, sockets: &mut Sockets, group: &Group) {
        // A client that has no session left can be asked to make room.
        if matches!(push, Push::SessionEnded { .. }) && !group.has_sessions(conn) {
            self.queue.keeps_nothing(conn);
        }
        let is_signed = signs(sockets, group, || fence_of_push(&push));
        let owes = matches!(&push, Push::Events { events, .. } if sockets.owes_confirmation(conn, events.bytes().len()));
        self.order(conn, Order::Push { conn, push, is_signed }, now, sockets);
        if owes {
            self.order(conn, Order::ConfirmSent(conn), now, sockets);
        }
    }

    /// Gives an order to the core that has this client's socket.
    #[inline]
    fn order(&mut self, conn: ConnId, order: Order, now: Time, sockets: &mut Sockets) {
        match self.cores.of(conn) {
            None => sockets.obey(order, now),
            Some(orders) => orders.push(order),
        }
    }

    fn flush(&mut self, sockets: &mut Sockets) {
        sockets.flush();
        self.cores.flush();
    }
}

/// Whether a message holds a grant that is signed.
#[inline]
fn signs<'a>(sockets: &Sockets, group: &Group, fence: impl FnOnce() -> Option<&'a Fence>) -> bool {
    // A grant without a record is over, and so would be what is signed.
    let class = |_| group.shard()?.machine().class(fence()?.key());
    sockets.signer.get().and_then(class).is_some_and(|class| class != Class::Advisory)
}
