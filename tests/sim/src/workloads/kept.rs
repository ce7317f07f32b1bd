//! The profile `notes`: besides their usual work, clients write and read notes, run slots carelessly, and retire keys.
//! The hosts of `hosts.rs` run a scheduled job among them.

use core::num::NonZeroU16;
use core::time::Duration;

use palisade_client_core::{
    AcquireSpec, CallRequest, ClaimId, OnceSpec, Query, ReadFrom, Router, SessionHandle, WriteId, WriteSpec,
};
use palisade_types::{Class, Epoch, Key, Mode, Name, OperatorAct, Rng, Ticket, Time, Value};
use palisade_wire::Wait;

use crate::check::Checked;
use crate::clients::client::Claim;
use crate::runs::options::{Options, Rate};
use crate::workloads::hosts::Schedule;
use crate::workloads::workload::draw_key;
use crate::world::World;

/// The job of the hosts. It is never retired.
pub(crate) const NIGHTLY: &str = "job-nightly";
/// The job that all other clients ask for, and lock, downgrade, abandon and retire.
const ODD: &str = "job-odd";

/// How often the cases occurred that the rules of notes are about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NoteCounts {
    /// Grants that reached their application with a note.
    pub carried: u64,
    /// Writes that left a client after it was paused past its lease.
    pub zombies: u64,
    /// Notes that watchers were shown in a present state.
    pub listed: u64,
    /// Changes of notes that watchers were told.
    pub told: u64,
    /// Those of them that stood for others.
    pub coalesced: u64,
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// The keys that can be jobs, in order.
pub(crate) fn jobs() -> [Key; 2] {
    [NIGHTLY, ODD].map(name)
}

/// Bends a draw that has watchers towards notes and slots.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    let schedule = Schedule {
        hosts: 3,
        slots: 14,
        period: Duration::from_secs(3),
        late_max: Duration::from_secs(6),
        tries: draw_tries(rng),
    };
    options.workload.notes = true;
    options.workload.schedule = Some(schedule);
    options.workload.clients += schedule.hosts;
    options.workload.gap /= 2;
    options.faults.client_crashes = Some(Rate::draw(rng, (2_000, 6_000), 50, 3_000));
    options.faults.client_pauses = Some(Rate::draw(rng, (1_000, 4_000), 1_000, 12_000));
    if rng.per_mille(600) {
        options.limits.state_bytes *= 4;
    }
    let old = if rng.per_mille(500) { options.nodes } else { 0 };
    options.upgrades = (0..old).map(|_| Duration::from_millis(rng.between(1, 15_000))).collect();
}

fn draw_tries(rng: &mut Rng) -> NonZeroU16 {
    NonZeroU16::MIN.saturating_add(rng.below(3) as u16)
}

fn draw_note(rng: &mut Rng) -> Value {
    let len = match rng.below(20) {
        0 => rng.below(16_385),
        1..=3 => 0,
        _ => rng.between(1, 40),
    };
    vec![rng.below(256) as u8; len as usize].into()
}

fn draw_read(rng: &mut Rng, key: Key, epoch: Epoch) -> CallRequest {
    let rows = rng.between(1, 5) as u32;
    let mut maybe = |text| rng.per_mille(400).then(|| name(text));
    let queries = [
        Query::GetNote { key },
        Query::ListNotes { prefix: maybe("hot"), after: maybe("hot-0"), rows },
        Query::ListJobs { prefix: maybe("job-n"), after: maybe(NIGHTLY), rows },
        Query::ListRuns {
            key: maybe(ODD).unwrap_or_else(|| name(NIGHTLY)),
            before: (rows > 3 && epoch.0 > 0).then_some(epoch),
            rows,
        },
    ];
    let query = queries[rng.below(4) as usize].clone();
    draw_consistency(rng, query)
}

pub(crate) fn draw_consistency(rng: &mut Rng, query: Query) -> CallRequest {
    match rng.below(3) {
        0 => CallRequest::ReadStale { query },
        1 => CallRequest::ReadByLease { query },
        _ => CallRequest::Read { query, from: ReadFrom::Any },
    }
}

impl World {
    /// A client does something about notes or slots.
    pub(crate) fn kept_step(&mut self, client: usize) {
        let Some(session) = self.draw_session(client) else { return };
        let held = self.draw_held(client, |_| true);
        let run = self.draw_held(client, |claim| claim.key.as_str() == ODD);
        let c = &mut self.clients[client];
        let (Some(core), rng, now) = (&mut c.core, &mut c.rng, c.clock.local(self.now)) else { return };
        let key = if rng.per_mille(250) { name(ODD) } else { draw_key(rng, &self.options.workload) };
        let (value, status, epoch) = (draw_note(rng), rng.below(2) as u8, self.witness.last_epoch(&key));
        match (rng.below(100), held, run) {
            (0..=29, _, Some(claim)) | (30, Some(claim), _) => {
                self.end_run(client, claim, status);
            }
            // The claim may be shared, downgraded, or taken by an operator.
            (0..=44, Some(claim), _) => {
                let write = core.set_note(now, claim, value, false);
                if rng.per_mille(100) {
                    core.drop_write(now, write);
                }
            }
            (45..=59, Some(claim), _) => {
                self.end_by_write(client, claim, |core, now| core.set_note(now, claim, value, true));
            }
            // Any ticket: one that waits, was released, or was replaced by a downgrade.
            (60..=64, ..) => {
                core.write(
                    now,
                    session,
                    WriteSpec::Note { holds: Ticket(rng.between(1, 12)), value, release: false },
                );
            }
            (65..=79, ..) => {
                let slot = name(&format!("slot-{}", self.now.since(Time::ZERO).as_secs() / 5 + rng.below(2)));
                let wait = [Wait::No, Wait::Millis(400), Wait::Forever, Wait::Forever][rng.below(4) as usize];
                let spec = OnceSpec { key: name(ODD), slot, tries: draw_tries(rng), wait };
                self.once(client, session, spec);
            }
            (80, ..) => {
                self.acquire(client, session, AcquireSpec::new(name(ODD), Class::Advisory));
            }
            (81..=84, ..) => {
                let act = OperatorAct::Retire { key, epoch };
                self.call(
                    client,
                    CallRequest::Operate { by: name("operator"), reason: name("a drill"), act },
                );
            }
            (85.., ..) => {
                let request = draw_read(rng, key, epoch);
                self.call(client, request);
            }
            _ => {}
        }
    }

    /// Asks to run a slot.
    pub(crate) fn once(&mut self, client: usize, session: SessionHandle, spec: OnceSpec) -> Option<ClaimId> {
        let (c, key, since) = (&mut self.clients[client], spec.key.clone(), self.now);
        let id = c.core.as_mut()?.once(c.clock.local(since), session, spec);
        c.claims.insert(
            id,
            Claim { session, key, mode: Mode::Exclusive, leads: false, fence: None, since, given_up: false },
        );
        Some(id)
    }

    /// Reports how a run has ended. In the profile `pools`, half of them were told to stop.
    pub(crate) fn end_run(&mut self, client: usize, claim: ClaimId, status: u8) -> Option<WriteId> {
        let is_stopped = self.options.workload.pools && self.clients[client].rng.per_mille(500);
        let end = if is_stopped { Router::stop_run } else { Router::finish_run };
        self.end_by_write(client, claim, |core, now| end(core, now, claim, status))
    }

    /// Makes a write that releases a claim: from this call on the application holds nothing.
    pub(crate) fn end_by_write(
        &mut self,
        client: usize,
        claim: ClaimId,
        write: impl FnOnce(&mut Router, Time) -> WriteId,
    ) -> Option<WriteId> {
        let c = &mut self.clients[client];
        c.claims.get_mut(&claim)?.given_up = true;
        let write = write(c.core.as_mut()?, c.clock.local(self.now));
        c.releasing.insert(write, claim);
        Some(write)
    }

    /// A write is answered. If it was to release a claim and is refused, a plain release follows.
    pub(crate) fn write_answered(&mut self, client: usize, write: WriteId, is_done: bool) {
        let Some(claim) = self.clients[client].releasing.remove(&write) else { return };
        if is_done {
            self.clients[client].claims.remove(&claim);
        } else {
            self.release(client, claim);
        }
    }

    /// The pause strikes after the core has accepted notes for all held keys, and before their bytes are sent.
    pub(crate) fn note_before_pause(&mut self, client: usize) {
        let c = &mut self.clients[client];
        let held: Vec<ClaimId> = c.held().map(|(claim, ..)| claim).collect();
        let Some(core) = &mut c.core else { return };
        for claim in held {
            core.set_note(c.clock.local(self.now), claim, draw_note(&mut c.rng), false);
        }
    }

    /// Those bytes leave, before the client looks at its clock.
    pub(crate) fn note_after_pause(&mut self, client: usize) -> Checked {
        let c = &self.clients[client];
        self.note_counts.zombies +=
            c.held().filter(|(_, claim, _)| !c.believes(claim.session, self.now)).count() as u64;
        self.after_client(client)
    }
}
