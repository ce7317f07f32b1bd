//! Requests of clients: status, watches and reads are served by every node, all others by the leader.

use alloc::boxed::Box;

use palisade_types::{ConnId, Refusal, Reply, RequestId, Time};
use palisade_wire::Request;

use crate::action::Actions;
use crate::refusals::bad;
use crate::replica::queries::Read;
use crate::shard::Shard;
use crate::watch::Wish;

impl Shard {
    /// Takes a request; every one gets exactly one answer, now or later.
    pub(crate) fn handle_request(
        &mut self,
        now: Time,
        conn: ConnId,
        id: RequestId,
        request: Request,
        out: &mut Actions,
    ) {
        if let Request::Status = request {
            out.replies.push((conn, id, Reply::Status(Box::new(self.status()))));
            return;
        }
        if let Request::Watch { .. } | Request::Unwatch { .. } = request {
            let reply = self.take_watch(now, conn, request);
            out.replies.push((conn, id, reply));
            return;
        }
        let taken = match (request, &mut self.lead) {
            (Request::Read { consistency, query }, _) => {
                self.take_read(now, consistency, Read { conn, id, query, arrived: now }, out)
            }
            (request, Some(lead)) => lead.take_request(&mut self.replica, now, conn, id, request),
            (_, None) => Err(Refusal::NotLeader { leader: self.replica.leader_hint() }),
        };
        if let Err(refusal) = taken {
            if matches!(
                refusal,
                Refusal::Busy { .. } | Refusal::QuotaExceeded { .. } | Refusal::DiskFull { .. }
            ) {
                self.replica.counters.turned_away += 1;
            }
            out.replies.push((conn, id, Reply::Refused(refusal)));
        }
    }

    /// Watches are served by every node, from what it applies.
    fn take_watch(&mut self, now: Time, conn: ConnId, request: Request) -> Reply {
        match request {
            // Whatever it told could be old for ever.
            Request::Watch { .. } if self.leader().is_none() || self.replica.shows_nothing() => {
                Reply::Refused(Refusal::NotLeader { leader: self.leader() })
            }
            Request::Watch { watch, selector, present, cursor } => {
                let wish = Wish { watch, selector, present, cursor };
                self.watches.watch(now, self.replica.applied, conn, wish)
            }
            Request::Unwatch { watch } => self.watches.unwatch(conn, watch),
            _ => Reply::Refused(bad("this is no request about a watch")),
        }
    }
}
