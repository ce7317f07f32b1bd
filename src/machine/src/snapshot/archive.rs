//! Taking a snapshot: the state is fixed at once and given chunk by chunk, between commands.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use palisade_types::{ClusterVersion, Key, Members, Mutant, OperatorAct};
use rkyv::api::high::HighSerializer;
use rkyv::rancor;
use rkyv::ser::allocator::ArenaHandle;
use rkyv::util::AlignedVec;

use super::{code, format_at, frame, records, roll, seal, section, v1, v2, v3, v4, v5, v6, v8, v9};
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::acts;
use crate::records::packed::By;
use crate::records::values::Registration;

/// A chunk ends with the record that fills it: about so many bytes. The largest record, a campaign with two
/// values of 16 KiB, still leaves it far below the most that a chunk may have.
const BYTES: usize = 24 << 10;
/// The most places of records that are looked at for a chunk.
const PLACES: u32 = 2_048;
/// Slots of a chunk of nothing but slots.
const SLOTS: usize = 4_096;

/// The same two limits for the chunks of keys and claims. These are most of a snapshot, and each chunk costs a write, so
/// format 6 makes them larger.
fn limits_of_keys(format: u16) -> (usize, u32) {
    if format >= 6 { (96 << 10, 1_024) } else { (BYTES, PLACES) }
}

/// What a machine that is being archived knows of it.
pub(crate) struct Freeze {
    section: u16,
    head: Option<v1::Head>,
    /// A copy: sweeps keep it short.
    due: Vec<Slot>,
    due_given: usize,
    roll: Option<roll::Roll>,
    format: u16,
    kept: Option<v2::Counts>,
    access: Option<v3::Access>,
    limits: Option<v4::Limits>,
    longest_ttl_ms: Option<u32>,
    writes: Option<v5::Writes>,
    service: Option<v5::Service>,
    service_acts: Option<u32>,
    packed: Option<u32>,
    v8_counts: Option<v8::Counts>,
    leaps: Option<v9::Leaps>,
    /// Chunks of sessions that are made, and not given yet.
    sessions: VecDeque<Vec<u8>>,
}

impl Machine {
    /// Fixes the state as it is now, to be given by [`Machine::next_chunk`]. What changes from now on is
    /// copied before its first change.
    ///
    /// # Panics
    /// When it is frozen already.
    pub fn freeze(&mut self) {
        assert!(!self.is_frozen(), "one snapshot at a time");
        let is_leaky = self.mutants.has(Mutant::SnapshotNotFrozen);
        let head = self.snapshot_head();
        let due: Vec<Slot> = self.due.iter().copied().collect();
        let (section, roll) = (section::HEAD, self.frozen_roll());
        let format = format_at(ClusterVersion(head.version as u16));
        let kept = (format >= 2).then(|| self.note_and_job_records());
        let access = (format >= 3).then(|| self.access_record());
        self.frozen = Some(Box::new(Freeze {
            section,
            head: Some(head),
            due,
            due_given: 0,
            roll,
            format,
            kept,
            access,
            limits: (format >= 4).then(|| self.limits_record()),
            longest_ttl_ms: (format >= 5).then_some(self.seen_ttl_ms),
            writes: (format >= 5).then(|| self.writes_record()),
            service: (format >= 5).then(|| self.service_record()),
            service_acts: (format >= 6).then(|| self.service.acts.len() as u32),
            packed: (format >= 7).then(|| self.locks.packed.count(By::Key) as u32),
            v8_counts: (format >= 8).then(|| self.v8_counts()),
            leaps: (format >= 9).then(|| self.leaps_record()),
            sessions: VecDeque::new(),
        }));
        self.sessions.records.freeze(is_leaky);
        self.locks.freeze(is_leaky);
        self.claims.records.freeze(is_leaky);
        self.claims.explained.freeze();
        self.holders.freeze(is_leaky);
        self.candidates.freeze();
        self.ended.freeze();
        self.acts.freeze();
        self.values.freeze();
        self.resources.by_age.freeze();
        self.roll.freeze();
        self.notes.by_key.freeze();
        self.jobs.freeze();
        self.access.callers.freeze();
        self.lost.freeze();
        self.receipts.freeze();
        self.pools.sizes.freeze();
        self.service.marks.freeze();
        self.service.acts.freeze();
        self.reservations.by_key.freeze();
        self.expectations.by_key.freeze();
        self.changes.freeze();
    }

    /// Whether a snapshot is being taken.
    pub fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    /// Gives a freeze up: what was copied for it goes, see [`Machine::has_garbage`].
    pub fn thaw(&mut self) {
        self.frozen = None;
        let garbage = &mut self.garbage;
        self.sessions.records.thaw(garbage);
        self.locks.thaw(garbage);
        self.claims.records.thaw(garbage);
        self.claims.explained.thaw(garbage);
        self.holders.thaw(garbage);
        self.candidates.thaw(garbage);
        self.ended.thaw(garbage);
        self.acts.thaw(garbage);
        self.values.thaw(garbage);
        self.resources.by_age.thaw(garbage);
        self.roll.thaw(garbage);
        self.notes.by_key.thaw(garbage);
        self.jobs.thaw(garbage);
        self.access.callers.thaw(garbage);
        self.lost.thaw(garbage);
        self.receipts.thaw(garbage);
        self.pools.sizes.thaw(garbage);
        self.service.marks.thaw(garbage);
        self.service.acts.thaw(garbage);
        self.reservations.by_key.thaw(garbage);
        self.expectations.by_key.thaw(garbage);
        self.changes.thaw(garbage);
    }

    /// The next chunk of the state as it was at the freeze: at most
    /// [`palisade_types::SNAPSHOT_CHUNK_MAX`] bytes. `None` when all were given: the freeze is over. The same
    /// state gives the same chunks on every replica, whatever commands come between.
    ///
    /// A call does bounded work: it archives at most some 96 KiB or looks at some 2,000 places.
    pub fn next_chunk(&mut self) -> Option<Vec<u8>> {
        let mut freeze = self.frozen.take()?;
        while freeze.section <= section::LAST {
            if let Some(chunk) = self.chunk_of(&mut freeze) {
                let chunk = seal(chunk, freeze.format);
                self.frozen = Some(freeze);
                return Some(chunk);
            }
            freeze.section += 1;
        }
        self.thaw();
        None
    }

    fn snapshot_head(&self) -> v1::Head {
        let l = &self.limits_past.formatted;
        let numbers =
            [l.sessions, l.keys_per_session, l.waiters_per_key, l.idle_keys, l.claims, l.ended_sessions];
        let mut limits = [0; 8];
        for (to, from) in limits.iter_mut().zip(numbers) {
            *to = u64::from(from);
        }
        (limits[6], limits[7]) = (l.state_bytes, u64::from(l.resource_claims));
        let is_missing = |mutant| self.mutants.has(mutant);
        v1::Head {
            shard: u64::from(self.shard.0),
            applied: self.applied.0,
            version: if is_missing(Mutant::SnapshotLacksVersion) { 1 } else { u64::from(self.version.0) },
            epoch_floor: if is_missing(Mutant::SnapshotLacksEpochFloor) {
                0
            } else {
                self.locks.epoch_floor.0
            },
            resources_last: self.resources.last(),
            wanted: records::list(&self.wanted),
            unwanted: records::list(&self.unwanted),
            members_at: self.members_at().0,
            members: self.members().map(Members::to_bytes).unwrap_or_default(),
            limits,
            counts: self.snapshot_counts(),
        }
    }

    fn snapshot_counts(&self) -> [u64; section::COUNTED] {
        let (holds, groups) = (self.holders.holds(), self.holders.groups_slab());
        let ended = if self.mutants.has(Mutant::SnapshotLacksEndedSessions) { 0 } else { self.ended.len() };
        [
            self.sessions.records.free_len(),
            self.locks.records.free_len(),
            self.claims.records.free_len(),
            holds.free_len(),
            groups.free_len(),
            self.sessions.records.len(),
            self.locks.records.len(),
            self.locks.records.len(),
            self.claims.records.len(),
            holds.len(),
            groups.len(),
            self.candidates.len(),
            self.locks.idle_slots() as usize,
            self.due.len(),
            ended,
            self.acts.len(),
            self.values.len(),
            self.values.ending_len(),
            self.resources.len(),
        ]
        .map(|count| count as u64)
    }

    /// The next chunk of the section that is being given, `None` when it is over.
    fn chunk_of(&mut self, freeze: &mut Freeze) -> Option<Vec<u8>> {
        let at = freeze.section;
        match at {
            section::HEAD => freeze.head.take().map(|head| chunk(at, &[head].into())),
            section::FREE_SESSIONS => self.sessions.records.give_free(SLOTS).map(|v| chunk(at, &v)),
            section::FREE_LOCKS => self.locks.records.give_free(SLOTS).map(|v| chunk(at, &v)),
            section::FREE_CLAIMS => self.claims.records.give_free(SLOTS).map(|v| chunk(at, &v)),
            section::FREE_HOLDS => self.holders.holds_mut().give_free(SLOTS).map(|v| chunk(at, &v)),
            section::FREE_GROUPS => self.holders.groups_mut().give_free(SLOTS).map(|v| chunk(at, &v)),
            section::SESSIONS => {
                if freeze.sessions.is_empty() {
                    freeze.sessions = self.session_chunks(freeze.format)?;
                }
                freeze.sessions.pop_front()
            }
            section::LOCKS => self.lock_chunk(freeze.format),
            section::HISTORIES => {
                let (bytes, places) = limits_of_keys(freeze.format);
                self.locks.histories_mut().give(bytes, places, records::history_size).map(|v| chunk(at, &v))
            }
            section::CLAIMS => self.claim_chunk(freeze.format),
            section::HOLDS => self.holders.holds_mut().give(BYTES, PLACES, |_| 40).map(|v| chunk(at, &v)),
            section::GROUPS => self.holders.groups_mut().give(BYTES, PLACES, |_| 20).map(|v| chunk(at, &v)),
            section::CANDIDATES => {
                let record = |claim, campaign, proclaimed| v1::Candidate { claim, campaign, proclaimed };
                self.candidates.give(BYTES, record).map(|v| chunk(at, &v))
            }
            section::IDLE => self.locks.give_idle(SLOTS).map(|v| chunk(at, &v)),
            section::DUE => {
                let (from, to) = (freeze.due_given, freeze.due.len().min(freeze.due_given + SLOTS));
                freeze.due_given = to;
                (from < to).then(|| chunk(at, &freeze.due[from..to].to_vec()))
            }
            section::ROLL => freeze.roll.take().map(|roll| chunk(at, &[roll].into())),
            section::HEARD => self.heard_chunk(BYTES),
            section::KEPT => freeze.kept.take().map(|counts| chunk(at, &Vec::from([counts]))),
            section::NOTES => self.note_chunk(BYTES),
            section::RUNS => self.run_chunk(BYTES, freeze.format),
            section::BIDS => self.bid_chunk(BYTES),
            section::ACCESS => freeze.access.take().map(|access| chunk(at, &Vec::from([access]))),
            section::OWNERS => self.owner_chunk(BYTES),
            section::LIMITS => freeze.limits.take().map(|limits| chunk(at, &Vec::from([limits]))),
            section::LOST => self.lost_chunk(BYTES),
            section::POOLS if freeze.format >= 9 => {
                self.pool_records(BYTES, v9::Pool::new).map(|it| chunk(at, &it))
            }
            section::POOLS => self.pool_records(BYTES, |pool, _| pool).map(|it| chunk(at, &it)),
            section::VALUES if freeze.format >= 9 => {
                self.value_records(v9::Value::new).map(|it| chunk(at, &it))
            }
            section::VALUES => self.value_records(|value, _| value).map(|it| chunk(at, &it)),
            section::LONGEST_TTL => freeze.longest_ttl_ms.take().map(|ms| chunk(at, &Vec::from([ms]))),
            section::WRITES => freeze.writes.take().map(|writes| chunk(at, &Vec::from([writes]))),
            section::RECEIPTS => self.receipt_chunk(BYTES),
            section::EXPLAINED => self.explained_chunk(BYTES),
            section::SERVICE => freeze.service.take().map(|service| chunk(at, &Vec::from([service]))),
            section::OUT_OF_SERVICE => self.mark_chunk(BYTES),
            section::SERVICE_ACT_COUNT => {
                freeze.service_acts.take().map(|count| chunk(at, &Vec::from([count])))
            }
            section::SERVICE_ACTS => self.service_act_chunk(BYTES),
            section::PACKED_COUNT => freeze.packed.take().map(|count| chunk(at, &Vec::from([count]))),
            section::PACKED => self.packed_chunk(),
            section::V8_COUNTS => freeze.v8_counts.take().map(|counts| chunk(at, &Vec::from([counts]))),
            section::EXPECTATIONS => self.expectation_chunk(BYTES),
            section::CHANGES => self.change_chunk(BYTES),
            section::LEAPS => freeze.leaps.take().map(|leaps| chunk(at, &Vec::from([leaps]))),
            section::TRACES => self.trace_chunk(BYTES),
            section::RESERVATIONS => self.reservation_chunk(BYTES),
            section::ENDED => self.ended_chunk(freeze.format),
            _ => self.plain_chunk(at),
        }
    }

    fn session_chunks(&mut self, format: u16) -> Option<VecDeque<Vec<u8>>> {
        let mut sessions = self.sessions.records.give(BYTES, PLACES, records::session_size)?;
        if self.mutants.has(Mutant::SnapshotLacksTickets) {
            for v5::Session { base: session, digests } in &mut sessions {
                (session.low, session.newest) = (0, v1::Run { last: 0, len: 0, outcome: 0 });
                session.ranges.clear();
                session.older.clear();
                digests.clear();
            }
        }
        let mut chunks =
            VecDeque::from_iter(sessions.iter_mut().flat_map(|it| v9::range_chunks(&mut it.base)));
        chunks.push_back(match format {
            5.. => chunk(section::SESSIONS, &sessions),
            _ => chunk(section::SESSIONS, &sessions.into_iter().map(|session| session.base).collect()),
        });
        Some(chunks)
    }

    fn ended_chunk(&mut self, format: u16) -> Option<Vec<u8>> {
        if self.mutants.has(Mutant::SnapshotLacksEndedSessions) {
            return None;
        }
        let records = self.ended.give(BYTES)?.into_iter().map(|ended| {
            let (cause, detail) = code::cause(ended.cause);
            let base = v1::Ended { opened: ended.opened.0, token: ended.token.0, cause, detail };
            v5::Ended { base, frees_token: ended.frees_token }
        });
        Some(match format {
            5.. => chunk(section::ENDED, &records.collect()),
            _ => chunk(section::ENDED, &records.map(|ended| ended.base).collect()),
        })
    }

    fn lock_chunk(&mut self, format: u16) -> Option<Vec<u8>> {
        let (bytes, places) = limits_of_keys(format);
        let mut locks = self.locks.records.give(bytes, places, records::lock_size)?;
        if self.mutants.has(Mutant::SnapshotReversesQueues) {
            let queues = locks.iter_mut().map(|lock| &mut lock.base.queue);
            queues.for_each(|queue| core::mem::swap(&mut queue.head, &mut queue.tail));
        }
        Some(match format {
            6.. => chunk(section::LOCKS, &locks.into_iter().map(v6::Lock::without_repeated_name).collect()),
            _ => chunk(section::LOCKS, &locks.into_iter().map(|lock| lock.base).collect()),
        })
    }

    fn claim_chunk(&mut self, format: u16) -> Option<Vec<u8>> {
        let (bytes, places) = limits_of_keys(format);
        let mut claims = self.claims.records.give(bytes, places, records::claim_size)?;
        if self.mutants.has(Mutant::SnapshotReversesQueues) {
            let queued = claims.iter_mut().filter(|claim| claim.state == 0);
            queued.for_each(|claim| core::mem::swap(&mut claim.prev, &mut claim.next));
        }
        Some(chunk(section::CLAIMS, &claims))
    }

    fn value_records<T>(&mut self, wrap: fn(v1::Ephemeral, Option<Registration>) -> T) -> Option<Vec<T>> {
        let archived = self.values.give(BYTES)?.into_iter().map(|(key, value)| {
            let (ending, detail) = value.ending.map_or((0, 0), code::cause);
            let base = v1::Ephemeral {
                key,
                value: value.bytes,
                session: value.session.0,
                owner: value.owner,
                created: value.created.0,
                modified: value.modified.0,
                ending,
                detail,
            };
            wrap(base, value.registration)
        });
        Some(archived.collect())
    }

    /// Of what is no slab.
    fn plain_chunk(&mut self, at: u16) -> Option<Vec<u8>> {
        match at {
            section::ACTS => self.acts.give(BYTES).map(|acts| chunk(at, &acts.iter().map(act).collect())),
            section::ENDING_VALUES => {
                let keys = self.values.give_ending(BYTES)?;
                Some(chunk(at, &keys.into_iter().map(|key: Key| v1::EndingKey { key }).collect()))
            }
            section::RESOURCES => {
                let claims = self.resources.give(BYTES)?;
                let archived = claims.into_iter();
                let archived =
                    archived.map(|(number, (resource, key))| v1::ResourceClaim { number, resource, key });
                Some(chunk(at, &archived.collect()))
            }
            _ => None,
        }
    }
}

fn act(record: &acts::Record) -> v1::Act {
    let (act, place, number, key) = match &record.act {
        OperatorAct::ReportDead { session } => (1, session.shard.0, session.opened.0, None),
        OperatorAct::Evict { session } => (2, session.shard.0, session.opened.0, None),
        OperatorAct::ForceRelease { key, epoch } => (3, 0, epoch.0, Some(key.clone())),
        OperatorAct::Retire { key, epoch } => (4, 0, epoch.0, Some(key.clone())),
        OperatorAct::Transfer { term, to } => (5, to.map_or(0, |node| node.0), term.0, None),
        OperatorAct::Restore { floor } => (6, 0, floor.0, None),
        OperatorAct::AddMember { node, address, .. } => (7, node.0, 0, Some(address.clone())),
        OperatorAct::ChangeVoters { come, go } => {
            (8, come.map_or(0, |node| node.0), go.map_or(0, |node| u64::from(node.0)), None)
        }
    };
    let incarnation = match &record.act {
        OperatorAct::AddMember { incarnation, .. } => incarnation.0,
        _ => 0,
    };
    v1::Act {
        revision: record.revision.0,
        clock_ms: record.clock_ms,
        act,
        number,
        place: u64::from(place),
        incarnation,
        key,
        by: record.by.clone(),
        reason: record.reason.clone(),
    }
}

/// A chunk of these records.
pub(super) fn chunk<T>(section: u16, records: &Vec<T>) -> Vec<u8>
where
    T: for<'a> rkyv::Serialize<HighSerializer<AlignedVec, ArenaHandle<'a>, rancor::Error>>,
{
    let archive = rkyv::to_bytes::<rancor::Error>(records).expect("memory takes what records have");
    frame(section, records.len() as u32, &archive)
}
