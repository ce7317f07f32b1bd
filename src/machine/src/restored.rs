//! Makes the state of a new cluster from the backup of another (`docs/operate/backup.md`).
//!
//! A backup knows nothing of later grants. So all sessions and holds of the old cluster end, and the new cluster
//! begins with a leap, which passes the numbers that the old one has used since. A key whose holder asked for
//! quarantine goes into quarantine: no fence protects its resource, and the old holder may still be at work.
//!
//! A restore is also how a cluster gets more shards: each new one starts from an old one, and keeps its [`Share`].

use alloc::format;
use alloc::vec::Vec;

use palisade_types::limits::RELEASES_PER_ENTRY;
use palisade_types::shards::shard_of;
use palisade_types::{
    Cause, ClusterVersion, Epoch, LogIndex, Mutant, Name, OperatorAct, Revision, ShardId, TransitionKind,
    explain,
};

use crate::command::{Command, CommandRef};
use crate::containers::slab::{NONE, Slot};
use crate::handlers::leaps::{TOLERANCE, number_of};
use crate::machine::{Applied, Machine};
use crate::records::acts::Record;
use crate::records::claims::State;
use crate::records::past::When;
use crate::records::roll::Roll;

/// Why a state cannot be that of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FloorError {
    /// So high a floor leaves too few epochs.
    TooHigh(Epoch),
}

explain!(FloorError {
    Self::TooHigh(epoch) => format!("the epochs would start above {epoch}, which leaves too few epochs below 2^63")
        .hint("check the value of --epoch-floor"),
});

/// What a restore made of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The floor of all epochs: every grant of the new cluster has a higher one.
    pub floor: Epoch,
    /// Sessions that lived, and were ended.
    pub sessions: u64,
    /// Keys that were held and are free.
    pub released: u64,
    /// Keys that are closed, until a death report or a forced release names their old holder.
    pub quarantined: u64,
    /// Claims that stood in queues.
    pub waits: u64,
    /// Ephemeral keys that went with their sessions.
    pub values: u64,
}

/// How far the epochs of a state are ahead of the date. Leads can be compared without a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochLead {
    date: u64,
    ahead: u64,
}

impl EpochLead {
    /// If `other` is further ahead, the floor with which a restore of this state is as far ahead.
    pub fn floor_to_match(self, other: EpochLead) -> Option<Epoch> {
        (other.ahead > self.ahead + TOLERANCE).then(|| Epoch(self.date.saturating_add(other.ahead)))
    }
}

/// One shard of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    pub shard: ShardId,
    /// How many the new cluster has.
    pub shards: u32,
}

impl Share {
    fn has(self, key: &str) -> bool {
        shard_of(key, self.shards) == self.shard
    }
}

/// The highest floor of a restore. A floor of 2^62 leaves room for later restores, and nearly half of all epochs are left.
pub const RESTORE_FLOOR_MAX: Epoch = Epoch((1 << 62) + (1 << 56));

impl Machine {
    /// Makes this the first state of a new cluster, as of the next index: ends all sessions, which empties all
    /// queues, releases all holds that did not ask for quarantine, and removes all ephemeral keys. The state gets the
    /// version with leaps and has no birth, and every later grant is above `floor` and above all epochs there are.
    ///
    /// Keeps lasting keys, records of keys with their classes, pasts, notes, slots and sizes, what is out of service,
    /// reservations, the registry of resources, the access document, the limits, and what operators did. Equal states
    /// and arguments give equal states. Unlike a command it does as much work as there is state.
    ///
    /// If `share` is given, only that share of the state is kept, and this becomes that shard. The counts are of the
    /// whole state.
    ///
    /// # Errors
    /// [`FloorError`] when the floor would be above [`RESTORE_FLOOR_MAX`]; nothing has changed then.
    ///
    /// # Panics
    /// When the index is not above all before it, or a snapshot is being taken.
    pub fn restore_share(
        &mut self,
        at: Applied,
        floor: Epoch,
        by: Name,
        reason: Name,
        share: Option<Share>,
    ) -> Result<Restored, FloorError> {
        let at = When { revision: Revision(at.index.0 + self.leaps.offset), clock_ms: at.clock_ms };
        assert!(at.revision > self.applied && !self.is_frozen(), "a restore comes behind everything else");
        let floor = self.highest_epoch().max(floor);
        if floor > RESTORE_FLOOR_MAX {
            return Err(FloorError::TooHigh(floor));
        }
        self.applied = at.revision;
        let at = When { clock_ms: self.stamp(at.clock_ms), ..at };
        self.raise_version(ClusterVersion::LEAPS);
        // They are those of the old cluster.
        (self.members, self.leaps.birth, self.leaps.shown) = (None, None, None);
        self.roll = Roll::default();
        // A record that loses its holder below is notable, and so is not packed again.
        self.locks.unpack_all();
        let (sessions, values) = (self.sessions.live() as u64, self.values.ephemeral().keys);
        let held = self.held_keys();
        let waits = self.drop_queues(at);
        self.end_all(at);
        if self.mutants.has(Mutant::RestoreLiftsQuarantine) {
            self.open_quarantine(at);
        }
        let quarantined = self.held_keys();
        if let Some(share) = share {
            self.keep_only(at, share);
        }
        if !self.mutants.has(Mutant::RestoreKeepsEpochs) {
            self.leaps.floor = floor;
        }
        let act = OperatorAct::Restore { floor };
        self.acts.push(Record { revision: at.revision, clock_ms: at.clock_ms, act, by, reason });
        self.clear_news();
        Ok(Restored { floor, sessions, released: held - quarantined, quarantined, waits, values })
    }

    /// [`Machine::restore_share`] of the whole state, with the same errors and panics.
    #[cfg(any(test, feature = "sim"))]
    pub fn restore_as_new(
        &mut self,
        at: Applied,
        floor: Epoch,
        by: Name,
        reason: Name,
    ) -> Result<Restored, FloorError> {
        self.restore_share(at, floor, by, reason, None)
    }

    /// The last date that this state knows, at this reading of the cluster clock.
    pub fn last_date_ms(&self, clock_ms: u64) -> Option<u64> {
        self.date(clock_ms).max(self.provisional_since)
    }

    /// Keeps all later leaps as far ahead of their dates as this state is ahead of this date. The old cluster has gone
    /// on counting from there, so a leap to the date alone would not pass its numbers.
    pub fn stay_ahead(&mut self, date_ms: u64) -> EpochLead {
        self.keep_lead(date_ms, self.highest_epoch());
        EpochLead { date: number_of(date_ms), ahead: self.leaps.epoch_lead }
    }

    /// The time of the restore, if this state was read from a snapshot that a restore of release 0.1.5 has written. The
    /// nodes of such a restore have different states, whose numbers are those of their times.
    pub fn provisional_since(&self) -> Option<u64> {
        self.provisional_since
    }

    /// What [`Machine::birth`] will be after these commands, which follow this state in the log.
    pub fn birth_after<'a>(&self, log: impl Iterator<Item = (LogIndex, &'a [u8])>) -> Option<Revision> {
        let mut bare = Machine::new(self.limits, self.shard, 0, self.mutants);
        (bare.version, bare.applied, bare.leaps) = (self.version, self.applied, self.leaps);
        for (index, command) in log {
            if bare.leaps.birth.is_some() {
                break;
            }
            bare.applied = Revision(index.0 + bare.leaps.offset);
            if let Some(version) = Command::raises_to(command) {
                bare.raise_version(version);
            } else if let Ok(CommandRef::Leap { date_ms }) = CommandRef::decode(command) {
                bare.leap(date_ms);
            }
        }
        bare.birth()
    }

    /// Drops what other shards keep. Only keys in quarantine are held by now. A session that has such keys in several
    /// shares is in each, with one token: a report of its death finds all, as it finds the parts of any session.
    fn keep_only(&mut self, at: When, share: Share) {
        self.retain_resources(|name| share.has(name));
        let claims = self.claims.records.iter();
        let others = claims.filter(|(_, claim)| !share.has(&self.locks.records[claim.lock].key));
        for (claim, session) in others.map(|(slot, claim)| (slot, claim.session)).collect::<Vec<_>>() {
            self.leave_quarantine(session, claim);
            self.end_hold(at, claim, TransitionKind::Forced, &mut Vec::new());
            self.clear_news();
        }
        let others = self.locks.records.iter().filter(|(_, lock)| !share.has(&lock.key));
        for (slot, key) in others.map(|(slot, lock)| (slot, lock.key.clone())).collect::<Vec<_>>() {
            self.forget_key(slot, &key);
        }
        let others = self.values.iter().map(|(key, _)| key).filter(|key| !share.has(key));
        for key in others.cloned().collect::<Vec<_>>() {
            self.remove_value(&key);
        }
        let others = self.expectations.by_key.keys().filter(|key| !share.has(key));
        for key in others.cloned().collect::<Vec<_>>() {
            let kept = self.kept();
            self.expectations.remove(&key);
            self.count_kept(&key, kept);
        }
        // Each action stays on record once. Those without a key name sessions and members of the old shard.
        let has_old_number = share.shard == self.shard;
        self.acts.retain(|act| act.key().map_or(has_old_number, |key| share.has(key)));
        if !has_old_number {
            self.changes = Default::default();
        }
        let others = self.service.acts.iter().filter(|(_, act)| !share.has(&act.target.0));
        for revision in others.map(|(revision, _)| *revision).collect::<Vec<_>>() {
            self.service.acts.remove(&revision);
        }
        // Records know sessions by their revisions alone, so this renames them all.
        self.shard = share.shard;
    }

    /// No grant so far has had a higher epoch.
    pub fn highest_epoch(&self) -> Epoch {
        let of_records = self.locks.records.iter().map(|(_, lock)| lock.epoch);
        let packed = self.locks.packed.iter().map(|at| self.locks.packed.get(at).0.epoch);
        of_records.chain(packed).fold(self.locks.epoch_floor.max(self.leaps.floor), Epoch::max)
    }

    fn held_keys(&self) -> u64 {
        self.locks.records.iter().filter(|(_, lock)| lock.holder != NONE).count() as u64
    }

    /// Before any session ends: a key that is released must find nobody to be granted to.
    fn drop_queues(&mut self, at: When) -> u64 {
        let slots = self.live_slots();
        let left: Vec<Slot> = slots.into_iter().flat_map(|slot| self.withdraw_waits(slot)).collect();
        let mut effects = Vec::new();
        for &lock in &left {
            self.admit(at, lock, &mut effects);
        }
        assert!(effects.is_empty() && self.due.is_empty(), "nobody is left to be let in");
        left.len() as u64
    }

    /// As an operator would evict them: keys in quarantine stay closed.
    fn end_all(&mut self, at: When) {
        let cause = Cause::Evicted { action: at.revision };
        let mut effects = Vec::new();
        for slot in self.live_slots() {
            self.end_live(at, slot, cause, RELEASES_PER_ENTRY, &mut effects);
            self.clear_news();
            effects.clear();
        }
        self.sweep_all(at);
    }

    fn sweep_all(&mut self, at: When) {
        let mut effects = Vec::new();
        while self.has_backlog() {
            self.sweep(at, RELEASES_PER_ENTRY, &mut effects);
            self.clear_news();
            effects.clear();
        }
    }

    fn live_slots(&self) -> Vec<Slot> {
        let ids = self.sessions.after(Revision(0)).map(|session| session.opened);
        ids.filter_map(|opened| self.sessions.find(opened)).collect()
    }

    /// The bug to be found.
    fn open_quarantine(&mut self, at: When) {
        let is_closed = |session: Slot, machine: &Machine| {
            let mut claims = machine.claims.records.iter();
            claims.any(|(_, claim)| claim.session == session && claim.state == State::Quarantined)
        };
        let slots: Vec<Slot> = self.sessions.records.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            if is_closed(slot, self) {
                let cause = Cause::Evicted { action: at.revision };
                self.release_quarantined(at, slot, cause, RELEASES_PER_ENTRY, &mut Vec::new());
            }
        }
        self.sweep_all(at);
    }
}
