//! Requests of clients: status, watches and reads are served by every node, all others by the leader.

use alloc::boxed::Box;

use palisade_types::{ConnId, Refusal, Reply, RequestId, Time};
use palisade_wire::{Permission, Request};

use crate::action::Actions;
use crate::foreign;
use crate::lead::{Early, Lead, Proof};
use crate::refusals::{BUSY, bad};
use crate::replica::queries::Read;
use crate::shard::Shard;
use crate::watch::{Visibility, Wish};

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
        self.replica.meter_request(conn, &request);
        if let Request::Status = request {
            let status = self.replica.shows_status(conn).map(|()| Box::new(self.status()));
            out.replies.push((conn, id, status.map_or_else(Reply::Refused, Reply::Status)));
            return;
        }
        if let Request::StandBy | Request::Unreached { .. } = request {
            out.replies.push((conn, id, self.take_standby(now, conn, &request)));
            return;
        }
        if self.replica.config.wal.shards > 1
            && let Some(refusal) = foreign::refusal(&self.replica.config, &request)
        {
            return self.replica.refuse(conn, id, refusal, out);
        }
        if let Some(lead) = &mut self.lead {
            lead.succession.hear(now, conn);
        }
        if let Request::Watch { .. } | Request::Unwatch { .. } = request {
            let reply = self.take_watch(now, conn, request);
            if let Reply::Refused(refusal) = &reply {
                self.replica.meter_refusal(conn, refusal, out);
            }
            out.replies.push((conn, id, reply));
            return;
        }
        let is_read = matches!(request, Request::Read { .. });
        let copy = (!is_read && self.lead.as_ref().is_some_and(Lead::keeps_early)).then(|| request.clone());
        if let Err(refusal) = self.route(now, conn, id, request, out) {
            match self.lead.as_mut().zip(copy).filter(|_| refusal == BUSY) {
                Some((lead, request)) => lead.keep_early(Early { conn, id, request, arrived: now }),
                None => self.replica.refuse(conn, id, refusal, out),
            }
        }
    }

    /// Handles the requests again that came before this leader could decide them.
    pub(crate) fn retry_early(&mut self, now: Time, out: &mut Actions) {
        while let Some(Early { conn, id, request, .. }) = self.lead.as_mut().and_then(|it| it.take_early(now))
        {
            if let Err(refusal) = self.route(now, conn, id, request, out) {
                self.replica.refuse(conn, id, refusal, out);
            }
        }
    }

    #[inline(always)]
    fn route(
        &mut self,
        now: Time,
        conn: ConnId,
        id: RequestId,
        request: Request,
        out: &mut Actions,
    ) -> Result<(), Refusal> {
        match (request, &mut self.lead) {
            (Request::Read { consistency, query }, _) => {
                self.take_read(now, consistency, Read { conn, id, query, arrived: now }, out)
            }
            (_, Some(_)) if self.replica.awaits_raise() => Err(BUSY),
            (request, Some(lead)) => {
                lead.announce_registering(conn, &request, out);
                match request {
                    Request::WithToken { .. } | Request::RenewWithTokens { .. } => {
                        lead.take_by_token(&mut self.replica, now, (conn, id), request)
                    }
                    _ => lead.take_request(&mut self.replica, now, conn, id, Proof::Attachment, request),
                }
            }
            (_, None) => Err(Refusal::NotLeader { leader: self.replica.leader_hint() }),
        }
    }

    /// Every node takes what a client says that is not served here, and answers with who leads.
    fn take_standby(&mut self, now: Time, conn: ConnId, request: &Request) -> Reply {
        if let Request::Unreached { leader, client } = *request {
            match &mut self.lead {
                Some(lead) if self.replica.raft.leader() == Some(leader) => lead.succession.on_relayed(conn),
                _ => self.replica.note_unreached(now, conn, leader, client),
            }
        } else {
            self.watches.close(conn);
            if let Some(lead) = &mut self.lead {
                lead.on_standby(conn);
            }
        }
        Reply::Leader { term: self.replica.raft.term(), leader: self.leader() }
    }

    /// Watches are served by every node, from what it applies.
    fn take_watch(&mut self, now: Time, conn: ConnId, request: Request) -> Reply {
        // What such a node told could stay out of date permanently.
        if !matches!(request, Request::Unwatch { .. })
            && (self.leader().is_none()
                || self.replica.shows_nothing()
                || !self.replica.has_caught_up()
                || self.replica.is_left_behind()
                || self.replica.has_old_rights())
        {
            return Reply::Refused(Refusal::NotLeader { leader: self.leader() });
        }
        if let Permission::OfCaller(need) = request.permission()
            && let Err(refusal) =
                self.replica.must(conn, need).and_then(|()| self.replica.count_read(conn, need))
        {
            return Reply::Refused(refusal);
        }
        match request {
            Request::Watch { watch, selector, present, cursor } => {
                self.replica.follow_accounts(&mut self.watches);
                if let Err(refusal) = self.replica.admit_watch(conn, &selector) {
                    return Reply::Refused(refusal);
                }
                let visibility =
                    Visibility::of(&mut self.replica.clients, conn, self.replica.machine.access(), &selector);
                let wish = Wish { watch, selector: selector.clone(), present, cursor, visibility };
                let reply = self.watches.watch(now, self.replica.machine.revision(), conn, wish);
                if let Reply::Watching { .. } = reply {
                    self.replica.charge_watch(conn, &selector, 1);
                }
                reply
            }
            Request::Unwatch { watch } => self.watches.unwatch(conn, watch),
            _ => Reply::Refused(bad("expected a watch or unwatch request")),
        }
    }
}
