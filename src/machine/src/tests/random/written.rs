//! Random guarded writes, their retries, and what snapshots and restores make of them.

use alloc::boxed::Box;

use palisade_types::shards::{all_shards, shard_of};
use palisade_types::write::{Change, Guard, Write};
use palisade_types::{HolderInfo, LimitKind, ValueRow};

use super::*;
use crate::Share;

/// What [`Run::cases_of_write`] counts, and the limits that only writes meet.
pub(super) const CASES: [&str; 27] = [
    "written",
    "written with several changes",
    "written under a revision",
    "written under an absence",
    "written under its own fence",
    "written under another session's fence",
    "written under a shared fence",
    "wrong revision",
    "false guard after a true one",
    "fence of a grant that is over",
    "fence in quarantine",
    "fence that waits for a sweep",
    "lasting key deleted",
    "ephemeral key taken over",
    "ephemeral key of another session deleted",
    "write meets another session's key",
    "write meets the other kind",
    "put meets a lasting key",
    "write not allowed",
    "write fills its session",
    "write is another request",
    "retry of a success",
    "retry of a failure",
    "retry of a success whose outcome is forgotten",
    "retry whose receipt may be forgotten",
    "the number of lasting keys",
    "the size of all lasting keys in bytes",
];

/// The same, of which fewer are demanded.
pub(super) const RARE: [&str; 3] = [
    "retry of a failure whose outcome is forgotten",
    "write exceeds the state",
    "write exceeds the document",
];

/// What a write finds before it is applied.
pub(super) struct Before {
    /// For each guard on a lock, the holder that it names.
    holders: Vec<Option<HolderInfo>>,
    /// For each change, the key.
    rows: Vec<Option<Box<ValueRow>>>,
    is_forgotten: bool,
}

impl Run {
    /// Replaces a command by a write, by the retry of one, or by a change of the limit of lasting keys.
    pub(super) fn written(&mut self, shape: &Shape, command: Command) -> Command {
        if self.sessions.is_empty() || !self.rng.per_mille(shape.writes) {
            return command;
        }
        let revision = self.world.machine.limits().revision.0;
        let (session, ticket) = match self.rng.below(100) {
            0 if shape.changing => {
                let limit = (ClusterLimit::LastingKeys, self.rng.between(1, shape.keys));
                return set_limits::set(&rights::admin(), &[limit], revision);
            }
            1..=12 if let Some(earlier) = self.earlier_write() => return earlier,
            13..=15 => {
                let at = self.session();
                (self.sessions[at].0, self.rng.below(self.sessions[at].1))
            }
            _ => {
                // The oldest session writes most, so that it forgets outcomes and receipts.
                let oldest =
                    self.world.machine.sessions_iter().next().filter(|_| self.rng.per_mille(shape.writes));
                let oldest = oldest.and_then(|view| self.sessions.iter().position(|it| it.0 == view.session));
                let at = oldest.unwrap_or_else(|| self.session());
                self.sessions[at].1 += 1;
                (self.sessions[at].0, self.sessions[at].1 - 1)
            }
        };
        Command::Write { session, ticket: Ticket(ticket), write: self.draw_write() }
    }

    /// Half of them are recent, and half of any age.
    fn earlier_write(&mut self) -> Option<Command> {
        let span = if self.rng.per_mille(500) { 20 } else { self.world.index };
        let older = self.world.log.iter().rev().skip(self.rng.below(span) as usize);
        older
            .filter_map(|(_, bytes)| Command::decode(bytes).ok())
            .find(|it| matches!(it, Command::Write { .. }))
    }

    fn draw_write(&mut self) -> Write {
        let (rng, machine, keys) = (&mut self.rng, &self.world.machine, &self.keys);
        let first = rng.below(keys.len() as u64) as usize;
        let count = [1, 1, 1, 2, 2, 3, 8][rng.below(7) as usize].min(keys.len());
        let bytes = [rng.below(250) as u8; 2_400];
        let (mut guards, mut changes) = (Vec::new(), Vec::new());
        for _ in 0..[0, 0, 1, 1, 2][rng.below(5) as usize] {
            guards.push(draw_fence(rng, machine, keys));
        }
        for key in keys.iter().cycle().skip(first).take(count) {
            let (row, value) =
                (machine.get(key), &bytes[..[0, 1, 9, 700, 2_400, 2_400][rng.below(6) as usize]]);
            // Mostly the kind that the key has, or else few writes of several keys would succeed.
            let kind = row.as_ref().filter(|_| rng.per_mille(930)).map(|row| row.is_lasting());
            changes.push(match kind.unwrap_or_else(|| rng.per_mille(500)) {
                _ if rng.per_mille(250) => Change::Delete { key },
                true => Change::Lasting { key, value },
                false => Change::Ephemeral { key, value },
            });
            let key = if rng.per_mille(900) { key } else { &keys[rng.below(keys.len() as u64) as usize] };
            let present = machine.get(key).map_or(0, |row| row.modified.0);
            let wrong = [0, present + 1, row.map_or(1, |row| row.created.0)][rng.below(3) as usize];
            let modified = Revision(if rng.per_mille(900) { present } else { wrong });
            guards.extend(rng.per_mille(600).then_some(Guard::Revision { key, modified }));
        }
        guards.truncate(8);
        Write::new(&guards, &changes).unwrap()
    }

    pub(super) fn before_write(&self, command: &Command) -> Option<Before> {
        let (Command::Write { session, ticket, write }, model) = (command, &self.world.model) else {
            return None;
        };
        let holder = |guard| match guard {
            Guard::Held { key, epoch } => {
                model.describe(&name(key), 0).holders.into_iter().find(|it| it.epoch == epoch)
            }
            Guard::Revision { .. } => None,
        };
        Some(Before {
            holders: write.as_ref().guards().map(holder).collect(),
            rows: write.as_ref().changes().map(|change| model.get(&name(change.key()))).collect(),
            is_forgotten: model.outcome_of(*session, *ticket) == Some(Outcome::Unknown),
        })
    }

    /// Counts the [`CASES`] of a command.
    pub(super) fn note_write(&mut self, before: Option<Before>, command: &Command, effects: &[Effect]) {
        let cases = match (before, command, effects) {
            (Some(before), Command::Write { session, write, .. }, [Effect::Reply(reply)]) => match reply {
                Reply::Written { revision, .. } if revision.0 == self.world.index => {
                    before.success(*session, write)
                }
                reply => Vec::from([before.no_change(write, reply)]),
            },
            (.., [Effect::Reply(Reply::Refused(refusal))]) if refusal.is_other_kind() => {
                Vec::from(["put meets a lasting key"])
            }
            _ => return,
        };
        cases.into_iter().for_each(|case| *self.reached.entry(case.into()).or_insert(0) += 1);
    }

    /// The machine goes on from its own snapshot, beside a twin and a model that take none.
    pub(super) fn restart(&mut self, shape: &Shape) {
        self.world.machine = self.copy(shape);
    }

    fn copy(&mut self, shape: &Shape) -> Machine {
        snapshot::restore(shape.limits, &snapshot::chunks(&mut self.world.machine), 3, Mutants::NONE).unwrap()
    }

    /// Restored into three shards, each has the model's lasting keys that belong to it, and no other key. The
    /// same holds for what is out of service.
    pub(super) fn compare_restored(&mut self, shape: &Shape) {
        let at = Applied { index: LogIndex(self.world.index + 1), clock_ms: self.world.clock_ms };
        for shard in all_shards(3) {
            let (mut machine, share) = (self.copy(shape), Some(Share { shard, shards: 3 }));
            machine.restore_share(at, Epoch(0), name("ops"), name("test"), share).unwrap();
            machine.check();
            let (mut rows, _) = self.world.model.list_values("", None, 1_000);
            rows.retain(|row| row.is_lasting() && shard_of(&row.key, 3) == shard);
            *self.reached.entry("lasting key restored".into()).or_insert(0) += rows.len() as u64;
            assert_eq!(machine.list_values("", None, 1_000), (rows, false));
            let marks = self.world.machine.service.marks.keys();
            assert!(machine.service.marks.keys().eq(marks.filter(|(key, _)| shard_of(key, 3) == shard)));
            let reserved = self.world.machine.reservations.by_key.keys();
            assert!(machine.reservations.by_key.keys().eq(reserved.filter(|key| shard_of(key, 3) == shard)));
        }
    }
}

/// Mostly of a holder, whose session may have ended. Otherwise of an earlier grant, or of one that is yet to come.
fn draw_fence<'a>(rng: &mut Rng, machine: &Machine, keys: &'a [Key]) -> Guard<'a> {
    let holders = |key: &'a Key| machine.describe(key, 0).holders.into_iter().map(move |it| (key, it.epoch));
    let held: Vec<_> = keys.iter().flat_map(holders).collect();
    let (key, epoch) = match held.len() as u64 {
        count @ 1.. if rng.per_mille(850) => held[rng.below(count) as usize],
        _ => {
            let key = &keys[rng.below(keys.len() as u64) as usize];
            (key, Epoch((machine.describe(key, 0).epoch.0 + 1).saturating_sub(rng.below(4))))
        }
    };
    Guard::Held { key, epoch }
}

impl Before {
    fn success(&self, session: SessionId, write: &Write) -> Vec<&'static str> {
        let mut cases = Vec::from(["written"]);
        cases.extend((self.rows.len() > 1).then_some("written with several changes"));
        cases.extend(write.as_ref().guards().zip(&self.holders).map(|found| match found {
            (_, Some(holder)) if holder.mode == Mode::Shared => "written under a shared fence",
            (_, Some(holder)) if holder.session == session => "written under its own fence",
            (_, Some(_)) => "written under another session's fence",
            (Guard::Revision { modified: Revision(0), .. }, _) => "written under an absence",
            _ => "written under a revision",
        }));
        cases.extend(write.as_ref().changes().zip(&self.rows).map(|found| match found {
            (Change::Delete { .. }, Some(row)) if row.is_lasting() => "lasting key deleted",
            (Change::Delete { .. }, Some(row)) if row.session != session => {
                "ephemeral key of another session deleted"
            }
            (Change::Ephemeral { .. }, Some(row)) if row.session != session => "ephemeral key taken over",
            _ => "",
        }));
        cases
    }

    fn no_change(&self, write: &Write, reply: &Reply) -> &'static str {
        match reply {
            Reply::Written { .. } if self.is_forgotten => "retry of a success whose outcome is forgotten",
            Reply::Written { .. } => "retry of a success",
            Reply::GuardFailed { failed, .. } => {
                let at = usize::from(failed.guard);
                match (write.as_ref().guards().nth(at), self.holders[at].as_ref().map(|it| it.standing)) {
                    (_, Some(Standing::Quarantined)) => "fence in quarantine",
                    (_, Some(Standing::Ending)) => "fence that waits for a sweep",
                    _ if at > 0 => "false guard after a true one",
                    (Some(Guard::Held { .. }), _) => "fence of a grant that is over",
                    _ => "wrong revision",
                }
            }
            Reply::Refused(refusal) => self.refused(refusal),
            other => panic!("a write got {other:?}"),
        }
    }

    fn refused(&self, refusal: &Refusal) -> &'static str {
        match (refusal, refusal.limit_kind()) {
            (Refusal::TicketFinished { outcome: Outcome::Unknown, .. }, _) => {
                "retry whose receipt may be forgotten"
            }
            (Refusal::TicketFinished { .. }, _) if self.is_forgotten => {
                "retry of a failure whose outcome is forgotten"
            }
            (Refusal::TicketFinished { .. }, _) => "retry of a failure",
            (Refusal::TicketMismatch { .. }, _) => "write is another request",
            (Refusal::OwnedByOther { .. }, _) => "write meets another session's key",
            (Refusal::SessionFull { .. }, _) => "write fills its session",
            (_, Some(LimitKind::StateBytes)) => "write exceeds the state",
            (_, Some(LimitKind::AccessDocument)) => "write exceeds the document",
            _ if refusal.is_other_kind() => "write meets the other kind",
            _ if refusal.is_not_allowed() => "write not allowed",
            _ => "",
        }
    }
}
