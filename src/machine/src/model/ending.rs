//! Ends of sessions and sweeps, as plainly as the rest of the model.

use super::*;
use crate::records::past::When;

impl Model {
    fn is_wanted(&self, key: &Key) -> bool {
        !self.locks[key].queue.is_empty() || self.pool_of(key).is_some() || self.locks[key].size.is_some()
    }

    /// Keys of the dead that somebody waits for stand before those nobody waits for; what changes sides
    /// goes to the end, of one key in the order of the epochs.
    pub(super) fn sort_backlog(&mut self) {
        let awaited = |left: &Left| self.is_wanted(&left.key);
        let mut up: Vec<_> = self.unwanted.iter().filter(|l| awaited(l)).cloned().collect();
        let mut down: Vec<_> = self.wanted.iter().filter(|l| !awaited(l)).cloned().collect();
        self.unwanted.retain(|left| !up.contains(left));
        self.wanted.retain(|left| !down.contains(left));
        up.sort_by_key(|left| left.epoch);
        down.sort_by_key(|left| left.epoch);
        self.wanted.extend(up);
        self.unwanted.extend(down);
    }

    pub(super) fn end(
        &mut self,
        at: When,
        session: SessionId,
        cause: Cause,
        now: u32,
        effects: &mut Vec<Effect>,
    ) {
        let Some(place) = self.sessions.iter().position(|s| s.id == session) else {
            let closed = self.ended(session) == Some(Cause::Closed);
            let reply = if closed { Reply::SessionClosed { session } } else { self.gone(session) };
            return effects.push(Effect::Reply(reply));
        };
        effects.push(Effect::Reply(Reply::SessionClosed { session }));
        self.end_session_at(at, place, cause, now, effects);
    }

    pub(super) fn end_session_at(
        &mut self,
        at: When,
        place: usize,
        cause: Cause,
        now: u32,
        effects: &mut Vec<Effect>,
    ) {
        let session = self.sessions[place].id;
        effects.push(Effect::SessionEnded { session, cause });
        let dead = self.sessions.remove(place);
        self.tell(None, session, dead.owner.as_ref(), Happened::SessionEnded { cause });
        let is_unused = dead.finished.is_empty() && self.claims_of(session).is_empty();
        if is_unused && matches!(cause, Cause::Expired { .. }) && self.version.0 >= 7 {
            self.unused.push(session);
        }
        self.ended.push((session, dead.token, cause));
        self.ended.drain(..limits::evictions(self.ended.len(), self.limits.ended_sessions));
        let mut left = Vec::new();
        for (ticket, ..) in self.claims_of(session) {
            if let Some((key, place)) = self.awaited_by(session, ticket) {
                self.locks.get_mut(&key).expect("found").queue.remove(place);
                self.sort_backlog();
                left.push(key);
            }
        }
        for key in left {
            self.admit(at, &key, effects);
        }
        let closes = matches!(cause, Cause::Expired { .. } | Cause::Evicted { .. });
        let mut is_closed = false;
        for claim in self.locks.values_mut().flat_map(|l| &mut l.holders).filter(|c| c.session == session) {
            if closes && claim.on_death == OnDeath::Quarantine && !claim.on_offer {
                claim.standing = Standing::Quarantined;
                is_closed = true;
            }
        }
        if is_closed {
            self.quarantined.push(dead);
            self.quarantined.sort_by_key(|s| s.id);
        }
        let left = self.release_some(at, session, cause, now, effects);
        for row in self.values.end(session, cause, left) {
            self.tell(Some(&row.key), session, row.owner.as_ref(), Happened::Vanished { cause });
        }
    }

    /// Frees what a dead session holds, but what is in quarantine or waits for a sweep already. Returns
    /// how many more it might have freed.
    pub(super) fn release_some(
        &mut self,
        at: When,
        session: SessionId,
        cause: Cause,
        now: u32,
        effects: &mut Vec<Effect>,
    ) -> usize {
        let mut keys = self.claims_of(session);
        keys.retain(|(_, key, epoch)| {
            let mut holders = self.locks[key].holders.iter();
            holders.any(|c| c.epoch == *epoch && c.standing == Standing::Live)
        });
        keys.sort_by_key(|(ticket, key, _)| (!self.is_wanted(key), *ticket));
        let left = (now.min(50) as usize).saturating_sub(keys.len());
        for (i, (_, key, epoch)) in keys.into_iter().enumerate() {
            if i < now.min(50) as usize {
                self.free(at, &key, epoch, TransitionKind::SessionEnded(cause), effects);
                continue;
            }
            let lock = self.locks.get_mut(&key).expect("a held key");
            lock.holders.iter_mut().filter(|c| c.epoch == epoch).for_each(|c| c.standing = Standing::Ending);
            let list = if self.is_wanted(&key) { &mut self.wanted } else { &mut self.unwanted };
            list.push(Left { key, epoch, cause });
        }
        left
    }

    pub(super) fn sweep(&mut self, at: When, releases: u32, effects: &mut Vec<Effect>) {
        for key in self.due.clone() {
            self.admit(at, &key, effects);
            if self.due.contains(&key) {
                break;
            }
        }
        for _ in 0..releases.min(50) {
            let list = if self.wanted.is_empty() { &mut self.unwanted } else { &mut self.wanted };
            if list.is_empty() {
                if let Some((row, cause)) = self.values.sweep() {
                    self.tell(Some(&row.key), row.session, row.owner.as_ref(), Happened::Vanished { cause });
                }
                continue;
            }
            let Left { key, epoch, cause } = list.remove(0);
            self.free(at, &key, epoch, TransitionKind::SessionEnded(cause), effects);
        }
    }

    /// Keys of ended sessions still to be released.
    pub fn backlog_len(&self) -> usize {
        self.wanted.len() + self.unwanted.len() + self.values.ending()
    }
}
