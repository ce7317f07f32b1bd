//! Hosts that run a scheduled job once for each slot. Each comes for every slot, late by a time of its own. As under a
//! persistent timer that restarts on failure, it comes again until the cluster says that the slot is done or given up.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::BTreeSet;

use palisade_client_core::{ClaimId, ClaimResult, Event as Told, OnceSpec, WriteId};
use palisade_types::{Rng, RunState, Time};
use palisade_wire::Wait;

use crate::check::Checked;
use crate::check::tally::Rule;
use crate::runs::options::Options;
use crate::workloads::kept::{NIGHTLY, name};
use crate::world::World;

/// The longest run of the job.
const RUN_MS_MAX: u64 = 1_500;

/// When hosts come, and for what.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The first so many clients are hosts.
    pub hosts: usize,
    /// The number of slots.
    pub slots: u64,
    /// The time from one slot to the next.
    pub period: Duration,
    /// How late a host comes at most.
    pub late_max: Duration,
    /// How many tries a slot has.
    pub tries: NonZeroU16,
}

#[derive(Clone, Copy)]
enum Stage {
    Waiting,
    Running { until: Time },
    Reporting { write: WriteId, status: u8 },
}

/// A host's attempt at the first slot that it has due.
#[derive(Clone, Copy)]
struct Attempt {
    life: u64,
    claim: ClaimId,
    stage: Stage,
}

/// A host's timer, which outlives its process.
pub(crate) struct Host {
    due: BTreeSet<(Time, u64)>,
    tries: NonZeroU16,
    attempt: Option<Attempt>,
}

impl Host {
    /// The timer of a client, if it is a host.
    pub(crate) fn draw(client: usize, options: &Options) -> Option<Host> {
        let schedule = options.workload.schedule.filter(|schedule| client < schedule.hosts)?;
        let mut rng = Rng::new(options.seed ^ (0x4057 + client as u64) << 32);
        let due = (0..schedule.slots).map(|slot| {
            // Many come on time, so that they meet a run under way.
            let most = if rng.per_mille(400) { RUN_MS_MAX } else { schedule.late_max.as_millis() as u64 };
            (Time::from_millis(rng.between(0, most)) + schedule.period * slot as u32, slot)
        });
        Some(Host { due: due.collect(), tries: schedule.tries, attempt: None })
    }
}

impl World {
    /// A host asks for a slot that is due, or its job exits.
    pub(crate) fn host_step(&mut self, client: usize) {
        let (now, session) = (self.now, self.draw_session(client));
        let c = &mut self.clients[client];
        let Some(host) = &mut c.host else { return };
        let Some(&(_, slot)) = host.due.first().filter(|(at, _)| *at <= now) else { return };
        let (life, tries) = (c.life, host.tries);
        // The job is killed with its process, and when its claim is lost.
        let attempt =
            host.attempt.filter(|attempt| attempt.life == life && c.claims.contains_key(&attempt.claim));
        let attempt = match (attempt, session) {
            (None, Some(session)) => {
                let spec = OnceSpec {
                    key: name(NIGHTLY),
                    slot: name(&format!("slot-{slot}")),
                    tries,
                    wait: Wait::Forever,
                };
                self.once(client, session, spec).map(|claim| Attempt { life, claim, stage: Stage::Waiting })
            }
            (Some(Attempt { claim, stage: Stage::Running { until }, .. }), _) if until <= now => {
                let status = if c.rng.per_mille(250) { c.rng.between(1, 255) as u8 } else { 0 };
                self.ledger.on_exit(slot, status);
                let write = self.end_run(client, claim, status);
                write.map(|write| Attempt { life, claim, stage: Stage::Reporting { write, status } })
            }
            _ => attempt,
        };
        if let Some(host) = &mut self.clients[client].host {
            host.attempt = attempt;
        }
    }

    /// A host enters into the ledger what its core tells it.
    pub(crate) fn tell_host(&mut self, client: usize, event: &Told) -> Checked {
        let c = &mut self.clients[client];
        let Some(Host { due, attempt: Some(attempt), .. }) = &mut c.host else { return Ok(()) };
        let Some(&(_, slot)) = due.first().filter(|_| attempt.life == c.life) else { return Ok(()) };
        match (event, attempt.stage) {
            (Told::ClaimGranted { claim, fence }, Stage::Waiting) if *claim == attempt.claim => {
                attempt.stage =
                    Stage::Running { until: self.now + Duration::from_millis(c.rng.below(RUN_MS_MAX)) };
                let ousted = !self.tally.judges(Rule::O4, !self.witness.ousted(fence));
                self.ledger.on_begun(slot, ousted)?;
            }
            (Told::ClaimDone { claim, result: ClaimResult::SlotOver(run) }, _) if *claim == attempt.claim => {
                due.pop_first();
                if run.state == RunState::Done {
                    self.ledger.skipped += 1;
                    self.ledger.on_done(slot)?;
                }
            }
            (Told::WriteDone { write: done, result: Ok(()) }, Stage::Reporting { write, status: 0 })
                if *done == write =>
            {
                due.pop_first();
                self.ledger.on_done(slot)?;
            }
            _ => {}
        }
        Ok(())
    }
}
