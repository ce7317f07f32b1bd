//! Names of sessions, and the right that each command needs, as plainly as the rest of the model.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;

use palisade_types::access::{Document, Need, Verb};
use palisade_types::schedules::JobChange;
use palisade_types::{Actor, Explain};

use super::*;
use crate::handlers::{changes, expectations};
use crate::records::past::When;

impl Model {
    /// See `Machine::access`.
    pub fn access(&self) -> Option<&InForce> {
        self.in_force.as_ref()
    }

    /// The caller that a session belongs to, or belonged to at its end.
    pub fn caller_of(&self, session: SessionId) -> &Caller {
        self.callers.get(&session).unwrap_or(&self.nobody)
    }

    /// The refusal of a caller that lacks a right.
    pub(super) fn lacks(&self, caller: &Caller, need: Need<'_>) -> Option<Refusal> {
        (!allows(self.access().map(|it| &*it.document), caller, need)).then(|| need.refusal(caller))
    }

    pub(super) fn may_not_lock(&self, session: SessionId, key: &str) -> Option<Refusal> {
        self.lacks(self.caller_of(session), Need::Key(Verb::Lock, key))
    }

    /// Refuses a command for lack of a right. Opens and claims are judged where they are carried out.
    pub(super) fn forbid(&mut self, caller: &Caller, command: &Command) -> Option<Refusal> {
        self.access()?;
        let (session, ticket, verb, key) = match command.clone() {
            Command::ClaimResource { key, .. } => return self.lacks(caller, Need::Key(Verb::Lock, &key)),
            Command::Operator { act, .. } => return self.forbid_act(caller, &act),
            Command::Delete { session, key, .. }
                if self.get(&key).is_some_and(|row| row.session == session) =>
            {
                return None;
            }
            Command::Put { session, ticket, key, .. }
            | Command::Register { session, ticket, key, .. }
            | Command::Delete { session, ticket, key } => (session, ticket, Verb::Put, key),
            Command::Write { session, ticket, write } => {
                return self.forbid_ticket(session, ticket, self.may_not_write(session, &write)?);
            }
            Command::Downgrade { session, ticket, holds }
            | Command::Proclaim { session, ticket, leads: holds, .. }
            | Command::SetNote { session, ticket, holds, .. } => (
                session,
                ticket,
                Verb::Lock,
                self.claims_of(session).into_iter().find(|claim| claim.0 == holds)?.1,
            ),
            _ => return None,
        };
        self.forbid_ticket(session, ticket, self.lacks(self.caller_of(session), Need::Key(verb, &key))?)
    }

    /// Only a new ticket is refused for lack of a right.
    fn forbid_ticket(&mut self, session: SessionId, ticket: Ticket, refusal: Refusal) -> Option<Refusal> {
        if self.not_new(session, ticket).is_some() {
            return None;
        }
        self.finish(session, ticket, Outcome::Refused);
        Some(refusal)
    }

    fn forbid_act(&self, caller: &Caller, act: &OperatorAct) -> Option<Refusal> {
        let need = match act {
            OperatorAct::ReportDead { session } if self.is_own_run(caller, *session) => return None,
            OperatorAct::ForceRelease { key, .. } | OperatorAct::Retire { key, .. } => {
                Need::Key(Verb::Operate, key)
            }
            OperatorAct::ReportDead { .. } | OperatorAct::Evict { .. } | OperatorAct::Restore { .. } => {
                Need::All(Verb::Operate)
            }
            _ => Need::All(Verb::Members),
        };
        self.lacks(caller, need)
    }

    /// Whether a live session is the caller's, and has nothing but a claim to a job that the caller may run.
    pub fn is_own_run(&self, caller: &Caller, session: SessionId) -> bool {
        let [(_, key, _)] = &self.claims_of(session)[..] else { return false };
        self.live(session).is_some()
            && caller.holds(self.caller_of(session).name())
            && self.values.of(session) == 0
            && !self.locks[key].runs.is_empty()
            && self.lacks(caller, Need::Key(Verb::Lock, key)).is_none()
    }

    /// A caller shows the token of a session. Returns the TTL.
    pub(super) fn attach(
        &mut self,
        caller: &Caller,
        session: SessionId,
        token: SessionToken,
    ) -> Result<u32, Reply> {
        let &Session { token: own, ttl_ms, .. } = self.live(session).ok_or_else(|| self.gone(session))?;
        if own != token {
            return Err(Reply::Refused(Refusal::bad_request("the token does not belong to this session")));
        }
        let owner = self.caller_of(session).clone();
        let same_names = BTreeSet::from_iter(owner.names()) == BTreeSet::from_iter(caller.names());
        match (owner.via(), caller.via()) {
            (a, b) if a == b && same_names => {}
            (Some(agent), None) if caller.holds(agent) => {}
            (_, None) if owner.is_anonymous() || caller.holds(owner.name()) => {
                self.callers.insert(session, caller.known_as(owner.name()));
            }
            _ => {
                return Err(Reply::Refused(Refusal::not_allowed(
                    format!("session {session} does not belong to {caller}")
                        .hint("connect with the credentials that opened the session, or open a new session"),
                )));
            }
        }
        Ok(ttl_ms)
    }

    pub(super) fn record_change(&mut self, at: When, caller: &Caller, setting: Setting, detail: &str) {
        if self.version >= ClusterVersion::ACCOUNTS {
            let (action, by) = (Action::Configured(setting), caller.name().clone());
            let reason = changes::shortened(detail);
            self.changes.push(ActionRow { revision: at.revision, action, by, reason, ago_ms: at.clock_ms });
        }
    }

    fn set_access(
        &mut self,
        at: When,
        caller: &Caller,
        document: Arc<Document>,
        if_revision: Option<Revision>,
    ) -> Reply {
        let present = self.access().map_or(Revision(0), |it| it.revision);
        if self.access().is_some_and(|it| document.repeats(&it.document) && caller.holds(&it.by.name)) {
            return Reply::OperatorDone { action: present };
        }
        if let Some(refusal) = self.lacks(caller, Need::All(Verb::Access)) {
            return Reply::Refused(refusal);
        }
        let expected = if_revision.unwrap_or(present);
        if expected != present {
            let reason = format!("the access policy has revision {present}, not {expected}")
                .hint("check the current policy with `palisade access show`");
            return Reply::Refused(Refusal::BadRequest { reason });
        }
        let before = self.access().map(|it| &*it.document);
        let document = match document.replacing(before) {
            Ok(document) => document,
            Err(why) => return Reply::Refused(Refusal::bad_request(why)),
        };
        let detail = changes::access_detail(before, &document);
        self.record_change(at, caller, Setting::Access, &detail);
        self.in_force = Some(InForce { revision: self.now, document, by: Actor::of(caller) });
        Reply::OperatorDone { action: self.now }
    }

    pub(super) fn named(
        &mut self,
        at: When,
        bytes: &[u8],
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApplyError> {
        let malformed = |error| ApplyError::Malformed { index: self.index(), error };
        let Named { caller, deed } = Named::decode(bytes).map_err(malformed)?;
        let first = effects.len();
        let reply = match deed {
            Deed::Plain(command) => {
                return self.carry_out(at, &caller, command.to_command().map_err(malformed)?, effects);
            }
            Deed::TakeOver { session, token } => self
                .attach(&caller, session, token)
                .map_or_else(|no| no, |ttl_ms| Reply::Attached { session, ttl_ms }),
            Deed::ExplainWait { session, ticket, holding } => self.explain_wait(session, ticket, holding),
            Deed::SetAccess { document, if_revision } => self.set_access(at, &caller, document, if_revision),
            Deed::SetLimits { changes, if_revision } => self.set_limits(at, &caller, &changes, if_revision),
            Deed::SetService(order) => self
                .set_service(at, &caller, order, effects)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            // No grant depends on a schedule, so the model keeps none.
            Deed::UpdateJob(_) if self.version < ClusterVersion::SCHEDULES => {
                Reply::Refused(expectations::too_early())
            }
            Deed::UpdateJob(update) => {
                let is_a_lock = matches!(update.change, JobChange::Declare { schedule: Some(_) })
                    && self.locks.get(&update.key).is_some_and(|lock| lock.runs.is_empty());
                let refusal = self.lacks(&caller, update.need()).or(is_a_lock.then(expectations::is_a_lock));
                refusal.map_or(Reply::OperatorDone { action: at.revision }, Reply::Refused)
            }
            Deed::Reserve { session, holds, new } => {
                self.make_reservation(at, (session, holds), new, effects)
            }
            Deed::ChangeReservation(order) => self.change_reservation(at, &caller, order, effects),
            Deed::ResizePool { key, from, to } => self.resize(at, &caller, &key, [from, to], effects),
        };
        effects.insert(first, Effect::Reply(reply));
        Ok(())
    }
}
