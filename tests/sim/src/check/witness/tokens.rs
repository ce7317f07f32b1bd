//! Requests that carry a token. With the right one they are judged like any other. T3: with a wrong one they are refused.

use std::collections::BTreeSet;

use palisade_machine::Command;
use palisade_types::{Cause, Refusal, Reply, SessionId, SessionToken, Ticket};
use palisade_wire::Request;

use super::{Witness, is_the_shards};
use crate::check::{Checked, demand};
use crate::environment::links::Asked;

impl Witness {
    /// Whether the log has released this claim by force.
    pub(crate) fn is_forced(&self, session: SessionId, ticket: Ticket) -> bool {
        self.forced.contains(&(session, ticket))
    }

    /// How many sessions were opened with the token of an earlier one.
    pub(crate) fn reopened(&self) -> u64 {
        (self.opened.len() - self.opened.values().collect::<BTreeSet<_>>().len()) as u64
    }

    /// A caller that has not begun to close its session hears of a grant.
    pub(crate) fn on_caller_granted(&mut self, session: SessionId, ticket: Ticket) {
        self.callers_grants.insert((session, ticket));
    }

    /// T5: no close frees such a grant if it has quarantine. The model has not applied the command yet.
    pub(super) fn judge_close(&self, command: &Command) -> Checked {
        let Command::EndSession { session, cause: Cause::Closed, .. } = *command else { return Ok(()) };
        let mut known = self.callers_grants.range((session, Ticket(0))..=(session, Ticket(u64::MAX)));
        let freed = known.find(|(_, ticket)| self.model.holds_with_quarantine(session, *ticket));
        demand(freed.is_none(), "T5", || format!("a proxy's close frees {freed:?}, which has quarantine"))
    }

    pub(super) fn on_reply_with_token(
        &mut self,
        asked: &Asked,
        token: SessionToken,
        reply: &Reply,
    ) -> Checked {
        let inner = Asked { request: asked.request.inner().clone(), committed: asked.committed };
        let refusal = if let Reply::Refused(refusal) = reply { Some(refusal) } else { None };
        if let Some(session) = asked.request.session() {
            self.judge_token(token, session, refusal)?;
        }
        match (&inner.request, refusal) {
            // The leader says so from its state, without an entry in the log.
            (request, Some(Refusal::SessionEnded { .. })) if request.session().is_some() => Ok(()),
            (&Request::CloseSession { session }, Some(refusal))
                if refusal.tickets_to_release().count() > 0 =>
            {
                let invented =
                    refusal.tickets_to_release().find(|it| !self.granted.contains_key(&(session, *it)));
                demand(invented.is_none(), "S8", || format!("{session} was never granted {invented:?}"))
            }
            _ => self.on_reply(&inner, reply),
        }
    }

    pub(super) fn renewed_with_tokens(
        &mut self,
        sessions: &[(SessionToken, SessionId)],
        refused: &[(SessionId, Refusal)],
        lost: &[(SessionId, Ticket)],
    ) -> Checked {
        for &(token, session) in sessions {
            let refusal = refused.iter().find(|(of, _)| *of == session).map(|(_, refusal)| refusal);
            let fits = matches!(refusal, None | Some(Refusal::Busy { .. } | Refusal::SessionEnded { .. }));
            demand(fits, "S8", || format!("a renewal of {session} got {refusal:?}"))?;
            self.judge_token(token, session, refusal)?;
        }
        let invented = lost.iter().find(|claim| !self.forced.contains(claim));
        demand(invented.is_none(), "S8", || {
            format!("{invented:?} is called lost, which is in no committed log")
        })
    }

    fn judge_token(&mut self, token: SessionToken, session: SessionId, refusal: Option<&Refusal>) -> Checked {
        let is_right = self.opened.get(&session) == Some(&token);
        match refusal {
            Some(Refusal::SessionEnded { cause: Cause::Forgotten, .. }) if !is_right => {
                self.forged += 1;
                Ok(())
            }
            Some(Refusal::SessionEnded { cause, .. }) => self.is_ended(session, *cause),
            _ => demand(is_right || refusal.is_some_and(is_the_shards), "T3", || {
                format!("a wrong token of {session} is not refused as such: {refusal:?}")
            }),
        }
    }
}
