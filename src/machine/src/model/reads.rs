//! Reads of the naive machine.

use super::*;

impl Lock {
    pub(super) fn granted(&self) -> impl Iterator<Item = &Claim> {
        self.holders.iter().filter(|claim| !claim.is_reserved)
    }
}

impl Model {
    /// The holders and the waiters that readers see. An offer counts as a wait.
    pub(super) fn shown(&self, key: &Key) -> (Vec<&Claim>, Vec<&Claim>) {
        let all = self.holders(key).into_iter().map(|(_, claim)| claim);
        let (mut waiters, holders): (Vec<_>, Vec<_>) = all.partition(|claim| claim.is_reserved);
        waiters.sort_by_key(|claim| claim.epoch);
        waiters.extend(&self.locks[key].queue);
        (holders, waiters)
    }

    /// Whether a claim of a live session has asked for quarantine, and has its key.
    pub fn holds_with_quarantine(&self, session: SessionId, ticket: Ticket) -> bool {
        self.live(session)
            .and(self.held_by(session, ticket))
            .is_some_and(|(_, it)| it.on_death == OnDeath::Quarantine)
    }

    /// See `Machine::describe`.
    pub fn describe(&self, key: &Key, clock_ms: u64) -> Description {
        let mut description = Description {
            key: key.clone(),
            class: None,
            resource: None,
            epoch: Epoch(self.epoch_floor),
            holding: 0,
            holders: Vec::new(),
            value: None,
            waiting: 0,
            waiters: Vec::new(),
            transitions: Vec::new(),
        };
        let Some(lock) = self.locks.get(key) else { return description };
        description.class = Some(lock.class);
        description.resource = lock.resource.clone();
        description.epoch = Epoch(lock.epoch);
        let (holders, waiters) = self.shown(key);
        let holders = self.infos(key, &holders, clock_ms);
        description.holding = holders.len() as u32;
        description.holders = holders.into_iter().take(100).collect();
        let leader = lock.granted().next().filter(|_| lock.class == Class::Election);
        description.value = leader.and_then(|c| c.proclaimed.clone().or(c.value.clone()));
        description.waiting = waiters.len() as u32;
        for claim in waiters.iter().take(100) {
            description.waiters.push(WaiterInfo {
                session: claim.session,
                owner: claim.owner.clone(),
                mode: claim.mode,
                waited_ms: clock_ms.saturating_sub(claim.since.1),
            });
        }
        let mut transitions = Vec::new();
        let mut add = |when: (Revision, u64), kind, session, epoch| {
            let ago_ms = clock_ms.saturating_sub(when.1);
            transitions.push(Transition { revision: when.0, kind, session, epoch: Epoch(epoch), ago_ms });
        };
        for claim in lock.granted() {
            add(claim.since, TransitionKind::Granted, claim.session, claim.epoch);
        }
        for tenure in &lock.tenures {
            add(tenure.granted, TransitionKind::Granted, tenure.session, tenure.epoch);
            add(tenure.ended, tenure.how, tenure.session, tenure.epoch);
        }
        transitions.sort_by_key(|t| (t.revision, t.epoch));
        description.transitions = transitions.into_iter().rev().take(8).collect();
        description
    }

    pub(super) fn holder(&self, key: &Key, clock_ms: u64) -> Option<HolderInfo> {
        self.holders(key).first().map(|(_, claim)| info(claim, clock_ms))
    }

    /// A reservation is shown as the first holder.
    fn infos(&self, key: &Key, holders: &[&Claim], clock_ms: u64) -> Vec<HolderInfo> {
        let stand_in = self.reservation(key, clock_ms).map(|it| it.holder());
        stand_in.into_iter().chain(holders.iter().map(|claim| info(claim, clock_ms))).collect()
    }

    /// The holder that the answer to a claim names.
    pub(super) fn in_the_way(&self, key: &Key, is_step: bool, clock_ms: u64) -> HolderInfo {
        (self.reservation(key, clock_ms).filter(|_| !is_step).map(|it| it.holder()))
            .or_else(|| self.holder(key, clock_ms))
            .unwrap_or_else(|| crate::handlers::pools::nobody(Epoch(self.locks[key].epoch)))
    }

    /// See `Machine::list_locks`.
    pub fn list_locks(&self, after: Option<&str>, rows: u32, clock_ms: u64) -> (Vec<LockRow>, bool) {
        let mut all: Vec<LockRow> = Vec::new();
        for (key, lock) in &self.locks {
            if after.is_none_or(|after| key.as_str() > after) {
                let (holders, waiters) = self.shown(key);
                let holders = self.infos(key, &holders, clock_ms);
                all.push(LockRow {
                    key: key.clone(),
                    class: lock.class,
                    epoch: Epoch(lock.epoch),
                    holding: holders.len() as u32,
                    holder: holders.first().cloned(),
                    waiting: waiters.len() as u32,
                });
            }
        }
        let rows = rows.min(1_000) as usize;
        let more = all.len() > rows;
        all.truncate(rows);
        (all, more)
    }

    /// See `Machine::list_sessions`.
    pub fn list_sessions(&self, after: Option<SessionId>, rows: u32) -> (Vec<SessionRow>, bool) {
        let mut all: Vec<SessionRow> = Vec::new();
        let both = self.sessions.iter().map(|s| (s, false)).chain(self.quarantined.iter().map(|s| (s, true)));
        for (s, quarantined) in both.filter(|(s, _)| after.is_none_or(|after| s.id > after)) {
            let holders = self.locks.values().flat_map(Lock::granted);
            let held = holders.filter(|c| c.session == s.id).count() as u32;
            all.push(SessionRow {
                session: s.id,
                owner: s.owner.clone(),
                incarnation: s.incarnation.clone(),
                ttl_ms: if quarantined { 0 } else { s.ttl_ms },
                held,
                waiting: self.claims_of(s.id).len() as u32 - held,
                quarantined,
                values: if quarantined { 0 } else { self.values.of(s.id) as u32 },
            });
        }
        all.sort_by_key(|row| row.session);
        let rows = rows.min(1_000) as usize;
        let more = all.len() > rows;
        all.truncate(rows);
        (all, more)
    }
}

fn info(claim: &Claim, clock_ms: u64) -> HolderInfo {
    HolderInfo {
        session: claim.session,
        owner: claim.owner.clone(),
        incarnation: claim.incarnation.clone(),
        epoch: Epoch(claim.epoch),
        mode: claim.mode,
        held_ms: if claim.is_reserved { 0 } else { clock_ms.saturating_sub(claim.since.1) },
        standing: claim.standing,
    }
}
