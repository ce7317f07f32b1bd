//! A session belongs to the name that opened it.

use alloc::format;
use alloc::sync::Arc;

use palisade_types::{BadRequestKind, Caller, Explain, Refusal, Reply, SessionId, SessionToken};

use crate::machine::Machine;

/// How a caller that may use a session stands to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tie {
    /// The session has the caller's names.
    Same,
    /// The session is anonymous, or its owner's certificate has gained or lost other names. The log must record the
    /// caller first, because commands are judged by the names of their session.
    Changed,
}

impl Machine {
    /// How a caller that shows a token stands to a session.
    ///
    /// # Errors
    /// When the session has ended, has another token, or belongs to another name.
    pub fn tie(&self, caller: &Caller, session: SessionId, token: SessionToken) -> Result<Tie, Refusal> {
        let slot = self.find_session(session).ok_or_else(|| self.gone(session))?;
        if self.sessions.records[slot].token != token {
            return Err(BadRequestKind::WrongToken.into());
        }
        let owner = self.access.caller_of(slot);
        let holds_all = |a: &Caller, b: &Caller| b.names().iter().all(|name| a.holds(name));
        let is_direct = caller.via().is_none();
        let is_equal = owner.via() == caller.via() && holds_all(owner, caller) && holds_all(caller, owner);
        if is_equal || (is_direct && owner.via().is_some_and(|via| caller.holds(via))) {
            return Ok(Tie::Same);
        }
        if is_direct && (owner.is_anonymous() || caller.holds(owner.name())) {
            return Ok(Tie::Changed);
        }
        Err(Refusal::not_allowed(
            format!("session {session} does not belong to {caller}")
                .hint("connect with the credentials that opened the session, or open a new session"),
        ))
    }

    /// Records the caller's names as those of a session, if they differ. Returns the session's TTL.
    pub(crate) fn take_over(
        &mut self,
        caller: &Caller,
        session: SessionId,
        token: SessionToken,
    ) -> Result<u32, Refusal> {
        let tie = self.tie(caller, session, token)?;
        let slot = self.find_session(session).expect("it has a tie");
        if tie == Tie::Changed {
            let before = self.access.caller_of(slot).name().clone();
            let caller = caller.known_as(&before);
            let row = self.audit("session-taken-over", &caller);
            (row.session, row.detail) = (Some(session), format!("from {before}"));
            self.count_session(slot, -1);
            self.access.accounts.leave(slot);
            self.access.assign(slot, Arc::new(caller));
            self.join_account(slot);
        }
        Ok(self.sessions.records[slot].ttl_ms())
    }

    /// The answer to [`super::Deed::TakeOver`].
    pub(crate) fn attach(&mut self, caller: &Caller, session: SessionId, token: SessionToken) -> Reply {
        self.take_over(caller, session, token)
            .map_or_else(Reply::Refused, |ttl_ms| Reply::Attached { session, ttl_ms })
    }
}
