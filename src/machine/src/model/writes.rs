//! Guarded writes, as plainly as the rest of the model. It keeps every write that has ever succeeded.

use palisade_types::access::Verb;
use palisade_types::write::{Change, FailedGuard, Guard, Write};

use super::notes_and_jobs::quota;
use super::values::{LASTING, cost, other};
use super::*;

/// A write that has succeeded.
#[derive(Clone, Debug)]
pub(super) struct Success {
    session: SessionId,
    ticket: Ticket,
    revision: Revision,
    write: Write,
}

fn key_of(text: &str) -> Key {
    Key::new(text).expect("a write has valid keys")
}

impl Model {
    pub(super) fn write(&mut self, session: SessionId, ticket: Ticket, write: Write) -> Reply {
        match self.not_new(session, ticket) {
            Some(Reply::Refused(Refusal::TicketFinished { outcome, .. })) => {
                return self.retried(session, ticket, &write, outcome);
            }
            Some(reply) => return reply,
            None => {}
        }
        if let Some(reply) = self.no_write(session, ticket, &write) {
            self.finish(session, ticket, Outcome::Refused);
            return reply;
        }
        self.finish(session, ticket, Outcome::Done);
        for change in write.as_ref().changes() {
            match change {
                Change::Lasting { key, value } => self.set(session, LASTING, key_of(key), value),
                Change::Ephemeral { key, value } => self.set(session, session, key_of(key), value),
                Change::Delete { key } => _ = self.unset(session, &key_of(key)),
            }
        }
        self.successes.push(Success { session, ticket, revision: self.now, write });
        Reply::Written { session, ticket, revision: self.now }
    }

    /// The answer to a write whose ticket has finished in this way.
    fn retried(&self, session: SessionId, ticket: Ticket, write: &Write, outcome: Outcome) -> Reply {
        let newest_first = || self.successes.iter().rev().filter(|it| it.session == session);
        let finished = |outcome| Reply::Refused(Refusal::TicketFinished { ticket, outcome });
        let may_be_forgotten = newest_first().skip(256).any(|it| it.ticket >= ticket);
        match (newest_first().take(256).find(|it| it.ticket == ticket), outcome) {
            (Some(it), _) if it.write == *write => Reply::Written { session, ticket, revision: it.revision },
            (Some(_), _) | (None, Outcome::Done) => Reply::Refused(Refusal::TicketMismatch { ticket }),
            (None, Outcome::Unknown) if !may_be_forgotten => finished(Outcome::Refused),
            (None, outcome) => finished(outcome),
        }
    }

    /// The first right that a write needs and its session lacks.
    pub(super) fn may_not_write(&self, session: SessionId, write: &Write) -> Option<Refusal> {
        let lacks = |verb, key| self.lacks(self.caller_of(session), Need::Key(verb, key));
        write.as_ref().changes().find_map(|change| lacks(Verb::Put, change.key())).or_else(|| {
            write.as_ref().guards().find_map(|guard| match guard {
                Guard::Revision { key, .. } => lacks(Verb::Read, key),
                Guard::Held { key, .. } => lacks(Verb::Read, key).and(lacks(Verb::Lock, key)),
            })
        })
    }

    /// The answer to a new write that changes nothing.
    fn no_write(&self, session: SessionId, ticket: Ticket, write: &Write) -> Option<Reply> {
        for (guard, condition) in (0..).zip(write.as_ref().guards()) {
            if let Some(modified) = self.contradiction(condition) {
                return Some(Reply::GuardFailed { session, ticket, failed: FailedGuard { guard, modified } });
            }
        }
        let refusal = write.as_ref().changes().find_map(|change| self.may_not_change(session, write, change));
        refusal.or_else(|| self.no_room_for(session, write)).map(Reply::Refused)
    }

    /// If a guard is false, the revision that its answer shows.
    fn contradiction(&self, guard: Guard<'_>) -> Option<Revision> {
        match guard {
            Guard::Revision { key, modified } => {
                Some(self.values.find(key).map_or(Revision(0), |row| row.modified))
                    .filter(|it| *it != modified)
            }
            Guard::Held { key, epoch } => {
                let mut holders = self.locks.get(key).into_iter().flat_map(Lock::granted);
                let is_held = holders.any(|it| it.epoch == epoch.0 && self.live(it.session).is_some());
                (!is_held).then_some(Revision(0))
            }
        }
    }

    fn may_not_change(&self, session: SessionId, write: &Write, change: Change<'_>) -> Option<Refusal> {
        let row = self.values.find(change.key())?;
        if change.value().is_some() && matches!(change, Change::Lasting { .. }) != (row.session == LASTING) {
            return Some(Refusal::other_kind(&row.key, row.session == LASTING));
        }
        let is_named =
            write.as_ref().guards().any(|it| it == Guard::Revision { key: &row.key, modified: row.modified });
        let may_take = is_named && self.live(row.session).is_some();
        (![LASTING, session].contains(&row.session) && !may_take).then(|| other(row))
    }

    /// Only what a write adds is counted, and nothing that it frees.
    fn no_room_for(&self, session: SessionId, write: &Write) -> Option<Refusal> {
        // The keys that their new sessions do not have yet, and by how much each key grows.
        let (mut new, mut growth, mut charges) = (Vec::new(), Vec::new(), Vec::new());
        for change in write.as_ref().changes() {
            let (key, of, value) = match change {
                Change::Lasting { key, value } => (key, LASTING, value),
                Change::Ephemeral { key, value } => (key, session, value),
                Change::Delete { .. } => continue,
            };
            let row = self.values.find(key);
            new.extend(row.is_none_or(|row| row.session != of).then(|| (of, key_of(key))));
            let own = row.filter(|row| row.session == of).map_or(0, |row| cost(key, &row.value));
            charges.push((
                key_of(key),
                cost(key, value).saturating_sub(own),
                Some(of).filter(|of| *of != LASTING),
            ));
            growth.push((of, cost(key, value).saturating_sub(row.map_or(0, |row| cost(key, &row.value)))));
        }
        let count = |of| new.iter().filter(|it| it.0 == of).count();
        let bytes = |of| growth.iter().filter(|it| it.0 == of).map(|it| it.1).sum::<u64>();
        if let Some(others) = count(session).checked_sub(1)
            && let Some(refusal) = self.full_with(session, others)
        {
            return Some(refusal);
        }
        if count(LASTING) > 0 && (self.values.of(LASTING) + count(LASTING)) as u64 > self.lasting_keys {
            return Some(quota("the number of lasting keys", self.lasting_keys));
        }
        let (share, more) = (self.limits.state_bytes / 4, bytes(LASTING) + bytes(session));
        if bytes(LASTING) > 0 && self.values.lasting_cost() + bytes(LASTING) > share {
            return Some(quota("the size of all lasting keys in bytes", share));
        }
        self.over_quota(more)
            .filter(|_| more > 0)
            .or_else(|| {
                new.iter().enumerate().find_map(|(at, (of, key))| {
                    let before: Vec<&Key> =
                        new[..at].iter().filter(|it| it.0 == *of).map(|it| &it.1).collect();
                    match *of {
                        LASTING => self.too_many_kept(key, &before),
                        _ => self.too_many_keys(session, key, &before),
                    }
                })
            })
            .or_else(|| (0..charges.len()).find_map(|at| self.too_many_bytes(&charges[at], &charges[..at])))
    }
}
