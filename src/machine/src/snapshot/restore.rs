//! A machine from the chunks of a snapshot. Bytes are checked first (checksum, format, archive), then every
//! field by itself, and at the end everything against everything.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::{
    ClusterLimits, ClusterVersion, Epoch, Incarnation, Key, LogIndex, Members, Mutants, Name, NodeId,
    OperatorAct, Revision, SessionId, SessionToken, ShardId, Term, Ticket, Value,
};
use rkyv::option::ArchivedOption;
use rkyv::string::ArchivedString;
use rkyv::util::AlignedVec;
use rkyv::vec::ArchivedVec;

use super::taker::{FIELD, Taker, records};
use super::{
    SnapshotFault, code, explained, format_at, roll, section, unframe, v1, v2, v3, v4, v5, v6, v7, v8, v9,
};
use crate::TICKET_MAX;
use crate::containers::slab::Slot;
use crate::containers::steps::{Steps, at_once};
use crate::machine::Machine;
use crate::records::acts;
use crate::records::claims::{Claim, List};
use crate::records::ended::EndedSession;
use crate::records::holders::{Group, Hold};
use crate::records::idle::Rank;
use crate::records::locks::{Lock, Locks, Role, mark};
use crate::records::open::Open;
use crate::records::past::{History, Tenure, When};
use crate::records::session::{Life, Session};
use crate::records::tickets::Tickets;
use crate::records::values;

/// Takes the chunks of a snapshot, in their order, and makes the machine of them.
pub struct Restore {
    /// Every record is in its place as soon as it has come.
    pub(super) machine: Machine,
    /// Chunks taken so far.
    chunks: u32,
    section: u16,
    has_head: bool,
    /// How many records of each section are still to come.
    missing: [u64; SECTIONS],
    pub(super) seen: Seen,
    ranges: LowRanges,
    /// The first contradiction between records. Said at the end: chunks that are missing explain more.
    wrong: Option<&'static str>,
}

/// Ticket ranges that have come ahead of their sessions: see [`v9::Ranges`].
pub(super) type LowRanges = BTreeMap<Slot, Vec<(u64, u64)>>;

/// What the widest field of an archive needs.
const ALIGNMENT: usize = 16;
const SECTIONS: usize = section::LAST as usize + 1;

/// What must be known of the records so far that the machine does not keep.
#[derive(Default)]
pub(super) struct Seen {
    /// Sessions that have ended, and are there for their keys.
    pub(super) dead: BTreeSet<Revision>,
    /// Keys that are due.
    pub(super) due: BTreeSet<Slot>,
    /// Ephemeral keys on the list of those that wait for a sweep, and how many of them should be.
    pub(super) ending: BTreeSet<Key>,
    pub(super) waiting: usize,
    /// The number of the last claim to a resource.
    pub(super) resources_last: u64,
}

const POOL: &str = "a pool does not match its key";

impl Restore {
    /// For a machine with these limits, see [`Machine::new`].
    pub fn new(limits: ClusterLimits, shard: ShardId, hash_seed: u64, mutants: Mutants) -> Restore {
        Restore {
            machine: Machine::new(limits, shard, hash_seed, mutants),
            chunks: 0,
            section: section::HEAD,
            has_head: false,
            missing: [0; SECTIONS],
            seen: Seen::default(),
            ranges: LowRanges::new(),
            wrong: None,
        }
    }

    /// Takes the next chunk. Costs time in proportion to its bytes.
    ///
    /// # Errors
    /// When it is not the next chunk of a snapshot of this machine's shard; this is of no use then.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), SnapshotFault> {
        let number = self.chunks;
        let (format, at, count, archive) = unframe(number, chunk)?;
        // A chunk in a file's page is aligned already. A chunk in a message may not be.
        let mut copy = AlignedVec::<ALIGNMENT>::new();
        let archive = if archive.as_ptr().addr().is_multiple_of(ALIGNMENT) {
            archive
        } else {
            copy.extend_from_slice(archive);
            &copy[..]
        };
        self.chunks = number.saturating_add(1);
        if (number, at) == (0, section::PROVISIONAL) {
            self.machine.provisional_since = Some(v8::provisional_since(format, count, archive)?);
            return Ok(());
        }
        let misplaced = |what| SnapshotFault::Misplaced { chunk: number, what };
        if self.has_head == (at == section::HEAD) {
            return Err(misplaced("the header must come first, and only once"));
        }
        let is_ranges = at == section::RANGES && format >= 9;
        let place = if is_ranges { section::SESSIONS } else { at };
        if place < self.section || place > section::LAST {
            return Err(misplaced("its section is out of order"));
        }
        self.section = place;
        let len = match at {
            section::HEAD => self.take_head(number, archive)?,
            _ => self.take(at, number, archive)?,
        };
        if len != count as usize {
            return Err(SnapshotFault::Damaged { chunk: number, what: "its record count does not match" });
        }
        if format != format_at(self.machine.version) {
            return Err(misplaced("its format does not match the cluster version"));
        }
        if is_ranges {
            return Ok(());
        }
        let missing = &mut self.missing[usize::from(at)];
        *missing =
            missing.checked_sub(len as u64).ok_or(misplaced("more records than the header declares"))?;
        Ok(())
    }

    /// The machine of all chunks, made at once.
    ///
    /// # Errors
    /// When some are missing, or the records contradict each other.
    pub fn finish(self) -> Result<Machine, SnapshotFault> {
        at_once(self.complete())
    }

    /// The same, made in steps.
    pub fn finish_in_steps(self) -> Steps<Result<Machine, SnapshotFault>> {
        Steps::new(self.complete())
    }

    async fn complete(self) -> Result<Machine, SnapshotFault> {
        let missing = |what| SnapshotFault::Misplaced { chunk: self.chunks, what };
        if !self.has_head {
            return Err(missing("the snapshot has no chunks"));
        }
        if self.missing != [0; SECTIONS] || !self.ranges.is_empty() {
            return Err(missing("fewer records than the header declares"));
        }
        if let Some(what) = self.wrong {
            return Err(SnapshotFault::Contradiction(what));
        }
        let Restore { mut machine, seen, .. } = self;
        machine.join(seen).await?;
        Ok(machine)
    }

    /// What has come so far, for [`Machine::discard`].
    pub fn give_up(self) -> Machine {
        let Restore { mut machine, seen, .. } = self;
        machine.garbage.add(seen.dead);
        machine.garbage.add(seen.ending);
        machine
    }

    fn take_head(&mut self, chunk: u32, archive: &[u8]) -> Result<usize, SnapshotFault> {
        let heads = records::<v1::ArchivedHead>(chunk, archive)?;
        let [head] = heads.as_slice() else {
            return Err(SnapshotFault::Damaged { chunk, what: "it must contain exactly one header" });
        };
        let l = &self.machine.limits_past.formatted;
        let limits = [
            u64::from(l.sessions),
            u64::from(l.keys_per_session),
            u64::from(l.waiters_per_key),
            u64::from(l.idle_keys),
            u64::from(l.claims),
            u64::from(l.ended_sessions),
            l.state_bytes,
            u64::from(l.resource_claims),
        ];
        if head.shard.to_native() != u64::from(self.machine.shard.0) {
            return Err(SnapshotFault::Foreign("its shard"));
        }
        if head.limits.map(|limit| limit.to_native()) != limits {
            return Err(SnapshotFault::Foreign("a limit of its cluster"));
        }
        let version = head.version.to_native();
        if version > u64::from(ClusterVersion::NEWEST.0) {
            return Err(SnapshotFault::Ahead { version });
        }
        let floor = head.epoch_floor.to_native();
        if floor > Epoch::MAX.0 || version == 0 {
            return Err(SnapshotFault::Damaged { chunk, what: FIELD });
        }
        let members = match head.members.as_slice() {
            [] => None,
            bytes => {
                Some(Members::from_bytes(bytes).map_err(|_| SnapshotFault::Damaged { chunk, what: FIELD })?)
            }
        };
        let machine = &mut self.machine;
        machine.members = members.map(|members| (LogIndex(head.members_at.to_native()), members));
        machine.applied = Revision(head.applied.to_native());
        machine.version = ClusterVersion(version as u16);
        machine.locks.epoch_floor = Epoch(floor);
        (machine.wanted, machine.unwanted) = (list(&head.wanted), list(&head.unwanted));
        self.seen.resources_last = head.resources_last.to_native();
        let counts = head.counts.map(|count| count.to_native());
        self.missing[usize::from(section::HEAD)] = 1;
        self.missing[1..=section::COUNTED].copy_from_slice(&counts);
        // Each of these has one record, which counts the sections behind it.
        self.missing[usize::from(section::ROLL)] = u64::from(self.machine.calls_roll());
        self.missing[usize::from(section::KEPT)] = u64::from(format_at(self.machine.version) >= 2);
        self.missing[usize::from(section::ACCESS)] = u64::from(format_at(self.machine.version) >= 3);
        self.missing[usize::from(section::LIMITS)] = u64::from(format_at(self.machine.version) >= 4);
        self.missing[usize::from(section::LONGEST_TTL)] = u64::from(format_at(self.machine.version) >= 5);
        self.missing[usize::from(section::WRITES)] = u64::from(format_at(self.machine.version) >= 5);
        self.missing[usize::from(section::SERVICE)] = u64::from(format_at(self.machine.version) >= 5);
        self.missing[usize::from(section::SERVICE_ACT_COUNT)] =
            u64::from(format_at(self.machine.version) >= 6);
        self.missing[usize::from(section::PACKED_COUNT)] = u64::from(format_at(self.machine.version) >= 7);
        self.missing[usize::from(section::V8_COUNTS)] = u64::from(format_at(self.machine.version) >= 8);
        self.missing[usize::from(section::LEAPS)] = u64::from(format_at(self.machine.version) >= 9);
        self.has_head = true;
        Ok(1)
    }

    /// Takes the records of a chunk; how many there were.
    fn take(&mut self, at: u16, chunk: u32, archive: &[u8]) -> Result<usize, SnapshotFault> {
        const PLACES: &str = "a table entry is both used and free, or neither";
        let Restore { machine: m, seen, wrong, missing, ranges, .. } = self;
        let slot = |slot: &rkyv::Archived<u32>| Some(slot.to_native());
        let (mut to, format) = (Taker { chunk, archive, wrong }, format_at(m.version));
        match at {
            section::FREE_SESSIONS => to.all(PLACES, slot, |slot| m.sessions.records.restore_free(slot)),
            section::FREE_LOCKS => to.all(PLACES, slot, |slot| m.locks.restore_free(slot)),
            section::FREE_CLAIMS => to.all(PLACES, slot, |slot| m.claims.records.restore_free(slot)),
            section::FREE_HOLDS => to.all(PLACES, slot, |slot| m.holders.holds_mut().restore_free(slot)),
            section::FREE_GROUPS => to.all(PLACES, slot, |slot| m.holders.groups_mut().restore_free(slot)),
            section::RANGES => to.all(FIELD, v9::ranges, |(session, more)| {
                ranges.entry(session).or_default().extend(more);
                true
            }),
            section::SESSIONS => {
                let low = core::mem::take(ranges);
                let mut unused = low.len();
                let what = "two sessions have the same ID, token or position";
                let put = |(slot, session): (_, Session)| {
                    unused -= usize::from(unused > 0 && low.contains_key(&slot));
                    let is_new = session.is_live() || seen.dead.insert(session.opened);
                    is_new && m.sessions.restore(slot, session)
                };
                let taken = match format {
                    5.. => to.all(what, |it| v5::session(it, &low), put),
                    _ => to.all(what, |it| session(it, &low), put),
                };
                if unused > 0 {
                    to.wrong.get_or_insert("ticket ranges have no session");
                }
                taken
            }
            section::LOCKS => {
                let what = "two records have the same key, registered resource or position";
                let put = |locks| m.locks.restore(locks);
                if format >= 6 { to.together(what, v6::lock, put) } else { to.together(what, lock, put) }
            }
            section::HISTORIES => {
                to.all(PLACES, history, |(slot, history)| m.locks.histories_mut().restore(slot, history))
            }
            section::CLAIMS => {
                to.all(PLACES, |it| claim(it, &m.locks), |(slot, claim)| m.claims.restore(slot, claim))
            }
            section::HOLDS => to.all(PLACES, hold, |(slot, hold)| m.holders.holds_mut().restore(slot, hold)),
            section::GROUPS => {
                to.all(PLACES, group, |(slot, group)| m.holders.groups_mut().restore(slot, group))
            }
            section::CANDIDATES => to.all(
                "a candidate has no claim, or two share a claim",
                candidate,
                |(claim, campaign, proclaimed)| {
                    m.claims.records.get(claim).is_some() && m.candidates.restore(claim, campaign, proclaimed)
                },
            ),
            section::IDLE => {
                to.all("the list of idle keys does not match the keys without holders", slot, |slot| {
                    m.locks.restore_idle(slot)
                })
            }
            section::DUE => to.all("a key is listed twice as due", slot, |slot| {
                m.due.push_back(slot);
                seen.due.insert(slot)
            }),
            section::ENDED => {
                let what =
                    "two ended sessions have the same ID or token, or a token is wrongly marked as reusable";
                let put =
                    |it: EndedSession| (!it.frees_token || m.may_free_token(it.cause)) && m.ended.restore(it);
                if format >= 5 { to.all(what, v5::ended, put) } else { to.all(what, ended, put) }
            }
            section::ACTS => {
                to.all("there are too many actions, or they are not in order", act, |act| m.acts.restore(act))
            }
            section::VALUES => {
                let what = "ephemeral keys are not in order";
                let put = |(key, value): (_, values::Value)| {
                    seen.waiting += usize::from(value.ending.is_some());
                    m.values.restore(key, value)
                };
                if format >= 9 { to.all(what, v9::value, put) } else { to.all(what, ephemeral, put) }
            }
            section::ENDING_VALUES => to.all("a key is wrongly queued for removal", ending, |key: Key| {
                seen.ending.insert(key.clone()) && m.values.restore_ending(key)
            }),
            section::RESOURCES => {
                to.all("claims to resources are not in order", resource, |(number, resource, key)| {
                    m.locks.registered_for(&resource).is_none() && m.resources.restore(number, resource, key)
                })
            }
            _ => take_uncounted(at, to, m, missing),
        }
    }
}

/// Takes a section that the head does not count. The one record of some of them counts those behind it.
fn take_uncounted(
    at: u16,
    mut to: Taker<'_>,
    m: &mut Machine,
    missing: &mut [u64; SECTIONS],
) -> Result<usize, SnapshotFault> {
    match at {
        section::ROLL => to.all("leaderships are not in order", roll::roll, |(roll, len)| {
            missing[usize::from(section::HEARD)] = len;
            m.restore_roll(roll)
        }),
        section::HEARD => {
            to.all("a session in the roll call has ended, or is out of order", roll::heard, |heard| {
                m.restore_heard(heard)
            })
        }
        section::KEPT => to.all(FIELD, v2::counts, |counts| {
            missing[usize::from(section::NOTES)..=usize::from(section::BIDS)].copy_from_slice(&counts);
            true
        }),
        section::NOTES => to.all("a note does not match its key", v2::note, |note| m.restore_note(note)),
        section::RUNS => {
            let (what, format) = ("a run does not match its job", format_at(m.version));
            let put = |run| m.restore_run(run);
            if format >= 5 { to.all(what, v5::run, put) } else { to.all(what, v2::run, put) }
        }
        section::BIDS => to.all("a bid does not match its claim", v2::bid, |bid| m.restore_bid(bid)),
        section::ACCESS => {
            to.all("the access policy is newer than the snapshot", v3::access, |(owners, in_force)| {
                missing[usize::from(section::OWNERS)] = owners;
                m.restore_access(in_force)
            })
        }
        section::OWNERS => {
            to.all("an owner does not match its session", v3::owner, |owner| m.restore_owner(owner))
        }
        section::LIMITS => to.all("the limits do not match the initial limits", v4::limits, |said| {
            missing[usize::from(section::LOST)..=usize::from(section::POOLS)].copy_from_slice(&said.counts);
            m.restore_limits(said)
        }),
        section::POOLS if format_at(m.version) >= 9 => to.all(POOL, v9::pool, |pool| m.restore_pool(pool)),
        section::POOLS => to.all(POOL, v4::pool, |pool| m.restore_pool(pool)),
        section::LONGEST_TTL => to.all(FIELD, v5::longest_ttl, |ms| {
            m.seen_ttl_ms = ms;
            true
        }),
        section::WRITES => to.all(FIELD, v5::writes, |(lasting_keys_max, counts)| {
            missing[usize::from(section::RECEIPTS)..=usize::from(section::EXPLAINED)]
                .copy_from_slice(&counts);
            m.lasting_keys_max = lasting_keys_max;
            true
        }),
        section::EXPLAINED => {
            to.all("an explained wait has no waiting claim", explained::record, |it| m.restore_explained(it))
        }
        section::SERVICE => {
            to.all("a return to service is newer than the snapshot", v5::service, |(returned, marks)| {
                missing[usize::from(section::OUT_OF_SERVICE)] = marks;
                m.service.returned = returned;
                returned <= m.applied
            })
        }
        section::OUT_OF_SERVICE => {
            to.all("a drained place or paused job does not match its key", v5::mark, |it| m.restore_mark(it))
        }
        section::SERVICE_ACT_COUNT => to.all(FIELD, v6::service_act_count, |count| {
            missing[usize::from(section::SERVICE_ACTS)] = count;
            true
        }),
        section::SERVICE_ACTS => {
            to.all("pauses and drains are not in order", v6::service_act, |it| m.restore_service_act(it))
        }
        section::RECEIPTS => {
            to.all("write receipts do not match their session", v5::receipts, |it| m.restore_receipts(it))
        }
        section::PACKED_COUNT => to.all(FIELD, v7::count, |count| {
            missing[usize::from(section::PACKED)] = count.into();
            true
        }),
        section::PACKED => to.together("a packed key or its resource has another record", v7::packed, |it| {
            m.restore_packed(&it)
        }),
        section::V8_COUNTS => to.all(FIELD, v8::counts, |(expectations, changes)| {
            missing[usize::from(section::EXPECTATIONS)] = expectations.into();
            missing[usize::from(section::CHANGES)] = changes.into();
            true
        }),
        section::CHANGES => {
            to.all("changes of settings are not in order", v8::change, |it| m.restore_change(it))
        }
        section::EXPECTATIONS => {
            to.all("schedules are not in order", v8::expectation, |it| m.restore_expectation(it))
        }
        section::LEAPS => {
            to.all("a leap is newer than the snapshot", v9::leaps, |(leaps, ttl_max_ms, counts)| {
                missing[usize::from(section::TRACES)..=usize::from(section::RESERVATIONS)]
                    .copy_from_slice(&counts);
                m.restore_leaps(leaps, ttl_max_ms)
            })
        }
        section::TRACES => {
            to.all("forgotten slots do not match their job", v9::trace, |it| m.restore_trace(it))
        }
        section::RESERVATIONS => m.take_reservations(to),
        _ => to.all("lost claims do not match their session", v4::lost, |lost| m.restore_lost(lost)),
    }
}

pub(super) fn name(text: &ArchivedString) -> Option<Name> {
    Name::new(text.as_str()).ok()
}

/// A name that may be absent; `None` when it is there and no name.
pub(super) fn maybe(text: &ArchivedOption<ArchivedString>) -> Option<Option<Name>> {
    match text {
        ArchivedOption::None => Some(None),
        ArchivedOption::Some(text) => Some(Some(name(text)?)),
    }
}

/// The same, but without a copy if it equals a name that is in memory already.
fn shared(text: &ArchivedOption<ArchivedString>, known: Option<&Name>) -> Option<Option<Name>> {
    if text.as_deref() == known.map(Name::as_str) { Some(known.cloned()) } else { maybe(text) }
}

pub(super) fn value(bytes: &ArchivedVec<u8>) -> Option<Value> {
    (bytes.len() <= VALUE_BYTES_MAX).then(|| Value::from(bytes.as_slice()))
}

fn list(list: &v1::ArchivedList) -> List {
    List { head: list.head.to_native(), tail: list.tail.to_native(), len: list.len.to_native() }
}

type Pair = rkyv::Archived<(u64, u64)>;

fn when(when: &Pair) -> When {
    When { revision: Revision(when.0.to_native()), clock_ms: when.1.to_native() }
}

pub(super) fn session(s: &v1::ArchivedSession, low: &LowRanges) -> Option<(Slot, Session)> {
    let life = match (s.life, s.detail.to_native()) {
        (0, ttl_ms) => Life::Live { ttl_ms: u32::try_from(ttl_ms).ok()?, values: 0 },
        (cause, detail) => Life::Ended(code::to_cause(cause, detail)?),
    };
    let run = |run: &v1::ArchivedRun| {
        Some((run.last.to_native(), run.len.to_native(), code::to_outcome(run.outcome)?))
    };
    let runs: Option<Vec<_>> = s.older.iter().chain([&s.newest]).map(run).collect();
    let mut ranges = low.get(&s.slot.to_native()).cloned().unwrap_or_default();
    ranges.extend(s.ranges.iter().map(|range| (range.0.to_native(), range.1.to_native())));
    let record = Session {
        opened: Revision(s.opened.to_native()),
        open: Open::default(),
        tickets: Tickets::restored(s.low.to_native(), ranges, runs?)?,
        life,
        token: SessionToken(s.token.to_native()),
        owner: maybe(&s.owner)?,
        incarnation: maybe(&s.incarnation)?,
    };
    Some((s.slot.to_native(), record))
}

pub(super) fn lock(l: &v1::ArchivedLock) -> Option<(Slot, Lock)> {
    let (epoch, key) = (Epoch(l.epoch.to_native()), name(&l.key)?);
    let record = Lock {
        resource: shared(&l.resource, Some(&key))?,
        key,
        epoch,
        holder: l.holder.to_native(),
        queue: list(&l.queue),
        chunk_or_group: l.group.to_native(),
        class: code::to_class(l.class)?,
        marks: if l.is_due { mark::DUE } else { 0 },
        rank: Rank::Reused,
        role: Role::Lock,
    };
    (epoch > Epoch(0) && epoch <= Epoch::MAX).then_some((l.slot.to_native(), record))
}

fn history(h: &v1::ArchivedHistory) -> Option<(Slot, History)> {
    let mut history = History::EMPTY;
    let mut last = None;
    for t in h.tenures.iter() {
        let tenure = Tenure {
            session: Revision(t.session.to_native()),
            epoch: Epoch(t.epoch.to_native()),
            granted: when(&t.granted),
            ended: when(&t.ended),
            how: code::to_how(t.how, t.detail.to_native())?,
        };
        let place = Some(history.record(tenure));
        if place <= last {
            return None;
        }
        last = place;
    }
    Some((h.slot.to_native(), history))
}

fn claim(c: &v1::ArchivedClaim, locks: &Locks) -> Option<(Slot, Claim)> {
    let ticket = Ticket(c.ticket.to_native());
    if ticket == Ticket(0) || ticket > TICKET_MAX {
        return None;
    }
    let record = Claim {
        stands_by: false,
        session: c.session.to_native(),
        lock: c.lock.to_native(),
        ticket,
        state: code::to_state(c.state)?,
        flags: c.flags,
        prev: c.prev.to_native(),
        next: c.next.to_native(),
        chunk_or_hold: c.hold.to_native(),
        since: when(&c.since),
        resource: shared(
            &c.resource,
            locks.records.get(c.lock.to_native()).and_then(|it| it.resource.as_ref()),
        )?,
    };
    Some((c.slot.to_native(), record))
}

fn hold(h: &v1::ArchivedHold) -> Option<(Slot, Hold)> {
    let numbers = [h.epoch.to_native(), h.barrier.to_native(), h.was.to_native()];
    let hold = Hold::restored(h.claim.to_native(), numbers, h.prev.to_native(), h.next.to_native());
    Some((h.slot.to_native(), hold))
}

fn group(g: &v1::ArchivedGroup) -> Option<(Slot, Group)> {
    let (head, tail) = (g.head.to_native(), g.tail.to_native());
    Some((g.slot.to_native(), Group::restored(head, tail, g.len.to_native(), g.ending.to_native())))
}

fn candidate(c: &v1::ArchivedCandidate) -> Option<(Slot, Value, Option<Value>)> {
    let proclaimed = match &c.proclaimed {
        ArchivedOption::None => None,
        ArchivedOption::Some(bytes) => Some(value(bytes)?),
    };
    Some((c.claim.to_native(), value(&c.campaign)?, proclaimed))
}

pub(super) fn ended(e: &v1::ArchivedEnded) -> Option<EndedSession> {
    let cause = code::to_cause(e.cause, e.detail.to_native())?;
    let (opened, token) = (Revision(e.opened.to_native()), SessionToken(e.token.to_native()));
    Some(EndedSession { opened, token, cause, frees_token: false })
}

fn act(a: &v1::ArchivedAct) -> Option<acts::Record> {
    let number = a.number.to_native();
    let session = || -> Option<SessionId> {
        let shard = ShardId(a.place.to_native().try_into().ok()?);
        Some(SessionId { shard, opened: Revision(number) })
    };
    // None without a number; nothing where it is out of range.
    let node = |id: u64| Some(Some(NodeId(id.try_into().ok()?)).filter(|node| node.0 != 0));
    let incarnation = Incarnation(a.incarnation.to_native());
    let key = maybe(&a.key)?;
    let act = match (a.act, key) {
        (1, None) => OperatorAct::ReportDead { session: session()? },
        (2, None) => OperatorAct::Evict { session: session()? },
        (3, Some(key)) => OperatorAct::ForceRelease { key, epoch: Epoch(number) },
        (4, Some(key)) => OperatorAct::Retire { key, epoch: Epoch(number) },
        (5, None) => OperatorAct::Transfer { term: Term(number), to: node(a.place.to_native())? },
        (6, None) if a.place == 0 => OperatorAct::Restore { floor: Epoch(number) },
        (7, Some(address)) => {
            OperatorAct::AddMember { node: node(a.place.to_native())??, incarnation, address }
        }
        (8, None) => OperatorAct::ChangeVoters { come: node(a.place.to_native())?, go: node(number)? },
        _ => return None,
    };
    Some(acts::Record {
        revision: Revision(a.revision.to_native()),
        clock_ms: a.clock_ms.to_native(),
        act,
        by: name(&a.by)?,
        reason: name(&a.reason)?,
    })
}

pub(super) fn ephemeral(v: &v1::ArchivedEphemeral) -> Option<(Key, values::Value)> {
    let ending = match v.ending {
        0 => None,
        cause => Some(code::to_cause(cause, v.detail.to_native())?),
    };
    let record = values::Value {
        bytes: value(&v.value)?,
        session: Revision(v.session.to_native()),
        owner: maybe(&v.owner)?,
        created: Revision(v.created.to_native()),
        modified: Revision(v.modified.to_native()),
        ending,
        registration: None,
    };
    (record.created <= record.modified).then_some((name(&v.key)?, record))
}

fn ending(e: &v1::ArchivedEndingKey) -> Option<Key> {
    name(&e.key)
}

fn resource(claim: &v1::ArchivedResourceClaim) -> Option<(u64, Name, Key)> {
    let key = name(&claim.key)?;
    let resource = if claim.resource == claim.key { key.clone() } else { name(&claim.resource)? };
    Some((claim.number.to_native(), resource, key))
}
