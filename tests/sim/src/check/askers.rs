//! T2: the end of a claim that was queued by its token is pushed to the connection that last asked for it, and to the
//! one that last awaited it, unless that is closed or the leadership is over.
//! T4: a proxy says that a claim still waits only while it has a connection on which a leader has said so.

use std::collections::{BTreeMap, BTreeSet};

use palisade_machine::ClaimView;
use palisade_shard::Shard;
use palisade_types::{ConnId, Reply, SessionId, Term, Ticket};
use palisade_wire::{Push, Request};

use super::witness::Grant;
use super::{Checked, demand};

/// Who has asked for a claim under one leadership.
#[derive(Debug)]
struct Askers {
    first: ConnId,
    last: ConnId,
}

/// The claims that wait, by the terms of the leaders that said so.
#[derive(Debug, Default)]
pub struct AskersCheck {
    waiting: BTreeMap<Term, BTreeMap<(SessionId, Ticket), Askers>>,
    /// The last await of each session, with those of its claims that wait.
    awaits: BTreeMap<Term, BTreeMap<SessionId, (ConnId, Vec<Ticket>)>>,
    /// Who was told that a claim waits, or without a ticket that the claims of a session are awaited.
    told: BTreeMap<(SessionId, Option<Ticket>), BTreeSet<ConnId>>,
    /// Ends that were due at another connection than the first that asked.
    pub moved: u64,
}

fn ends(push: &Push, session: SessionId, ticket: Ticket) -> bool {
    match *push {
        Push::SessionEnded { session: ended, .. } => ended == session,
        Push::Finished { session: of, ticket: finished, .. }
        | Push::Offered { session: of, ticket: finished }
        | Push::SlotOver { session: of, ticket: finished, .. } => (of, finished) == (session, ticket),
        _ => Grant::of_push(push).is_some_and(|grant| (grant.session, grant.ticket) == (session, ticket)),
    }
}

impl AskersCheck {
    /// A node has taken a turn. `answers` are those to proxies, and `is_open` says whether the node still has a connection.
    ///
    /// # Errors
    /// T2.
    pub fn on_turn<'a>(
        &mut self,
        shard: &Shard,
        answers: impl Iterator<Item = (ConnId, Option<&'a Request>, &'a Reply)>,
        pushes: &[(ConnId, Push)],
        is_open: impl Fn(ConnId) -> bool,
    ) -> Checked {
        // A deposed leader may still answer, but owes no push.
        let (mut waiting, mut awaits) = (&mut BTreeMap::new(), &mut BTreeMap::new());
        // In the middle of a turn, Raft can already follow the leader of a later term.
        let serves = shard.is_serving() && shard.raft().status().role == palisade_raft::Role::Leader;
        if serves {
            let term = shard.raft().term();
            (waiting, awaits) = (self.waiting.entry(term).or_default(), self.awaits.entry(term).or_default());
        }
        for (conn, request, reply) in answers {
            match (request, reply) {
                (_, &Reply::Queued { session, ticket, .. }) => {
                    waiting.entry((session, ticket)).or_insert(Askers { first: conn, last: conn }).last =
                        conn;
                    self.told.entry((session, Some(ticket))).or_default().insert(conn);
                }
                (Some(Request::Await { session, tickets }), Reply::Awaiting { ask_again }) => {
                    let rest = tickets.iter().copied().filter(|ticket| !ask_again.contains(ticket));
                    awaits.insert(*session, (conn, rest.collect()));
                    self.told.entry((*session, None)).or_default().insert(conn);
                }
                _ => {}
            }
        }
        // The requests of closed connections are forgotten, but one of them may have replaced an await.
        for (conn, push) in pushes {
            if let Push::AwaitedElsewhere { session } = push {
                awaits.retain(|of, (awaiter, _)| (of, &*awaiter) != (session, conn));
            }
        }
        if !serves {
            return Ok(());
        }
        let is_over =
            |session, ticket| !matches!(shard.machine().claim(session, ticket), Some(ClaimView::Queued));
        let is_told = |conn, session, ticket| {
            let is_pushed = pushes.iter().any(|(to, push)| *to == conn && ends(push, session, ticket));
            demand(is_pushed || !is_open(conn), "T2", || {
                format!("{session}/{ticket} waits no more, and {conn} is not told: {pushes:?}")
            })
        };
        for ((session, ticket), Askers { first, last }) in
            waiting.extract_if(.., |claim, _| is_over(claim.0, claim.1))
        {
            self.moved += u64::from(first != last && is_open(last));
            is_told(last, session, ticket)?;
        }
        for (&session, (conn, tickets)) in awaits.iter_mut() {
            let mut over = tickets.extract_if(.., |ticket| is_over(session, *ticket));
            over.try_for_each(|ticket| is_told(*conn, session, ticket))?;
        }
        awaits.retain(|_, (_, tickets)| !tickets.is_empty());
        Ok(())
    }

    /// A proxy ends the wait for a claim, or without a ticket an await, and has no news. `has` says whether a connection is
    /// one that the proxy still has.
    ///
    /// # Errors
    /// T4.
    pub fn on_still_waiting(
        &self,
        claim: (SessionId, Option<Ticket>),
        has: impl Fn(ConnId) -> bool,
    ) -> Checked {
        demand(self.told.get(&claim).into_iter().flatten().any(|conn| has(*conn)), "T4", || {
            format!("a proxy has waited for {claim:?} although no leader would have told it of the end")
        })
    }
}
