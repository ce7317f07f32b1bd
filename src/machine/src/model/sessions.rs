//! Opening and finding sessions, as plainly as the rest of the model.

use super::*;

impl Model {
    pub(super) fn open(&mut self, caller: &Caller, fresh: Session, effects: &mut Vec<Effect>) {
        let (session, ttl_ms) = (fresh.id, fresh.ttl_ms);
        if let Some(s) = self.sessions.iter().find(|s| s.token == fresh.token) {
            let session = s.id;
            let opened = |ttl_ms| Reply::Opened { session, ttl_ms, gone_within_ms: 0, short_ttl: false };
            let reply = self.attach(caller, session, fresh.token).map_or_else(|no| no, opened);
            return effects.push(Effect::Reply(reply));
        }
        let spent = self.ended.iter().find(|e| e.1 == fresh.token && !self.unused.contains(&e.0));
        let refusal = if let Some(&(session, _, cause)) = spent {
            Some(Refusal::SessionEnded { session, cause })
        } else if let Some(refusal) =
            self.lacks(caller, Need::Session).or(self.too_many_sessions(caller, &fresh))
        {
            Some(refusal)
        } else if !(500..=3_600_000).contains(&ttl_ms) {
            Some(Refusal::bad_request("the TTL must be between 500 ms and 1 h"))
        } else if let Some(refusal) = self.ttl_too_long(ttl_ms) {
            Some(refusal)
        } else if self.sessions.len() >= self.limits.sessions as usize {
            let what = "the number of live sessions".to_string();
            Some(Refusal::QuotaExceeded { what, limit: self.limits.sessions.into() })
        } else {
            self.over_quota(256 + len(&fresh.owner) + len(&fresh.incarnation)).filter(|_| self.version.0 < 8)
        };
        if let Some(refusal) = refusal {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        self.tell(None, session, fresh.owner.as_ref(), Happened::SessionOpened { ttl_ms });
        self.sessions.push(fresh);
        self.seen_ttls.extend((7..12).contains(&self.version.0).then_some(ttl_ms));
        self.callers.extend((!caller.is_anonymous()).then(|| (session, caller.clone())));
        self.hear(&[session.opened.0.to_le_bytes()]);
        effects.push(Effect::Reply(Reply::Opened { session, ttl_ms, gone_within_ms: 0, short_ttl: false }));
        effects.push(Effect::SessionOpened { session, ttl_ms });
    }

    pub(super) fn live(&self, session: SessionId) -> Option<&Session> {
        self.sessions.iter().find(|s| s.id == session)
    }

    /// Why a session ended, while that is remembered.
    pub fn ended(&self, session: SessionId) -> Option<Cause> {
        self.ended.iter().find(|e| e.0 == session).map(|e| e.2)
    }

    pub(super) fn gone(&self, session: SessionId) -> Reply {
        Reply::Refused(Refusal::SessionEnded {
            session,
            cause: self.ended(session).unwrap_or(Cause::Forgotten),
        })
    }

    /// See `Machine::lost`.
    pub fn lost(&self, session: SessionId) -> &[Ticket] {
        self.live(session).map_or(&[], |s| &s.lost)
    }
}
