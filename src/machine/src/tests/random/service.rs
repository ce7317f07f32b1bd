//! Random orders to drain places and to pause jobs.

use palisade_types::ServiceOrder;

use super::*;
use crate::tests::service::order;

/// What [`Run::note_service`] counts.
const CASES: [&str; 8] = [
    "place-drained",
    "place-undrained",
    "job-paused",
    "job-resumed",
    "order overtaken",
    "paused job refused",
    "all places drained",
    "failure behind a newer run",
];

impl Run {
    /// Replaces a command by an order, now and then by one that comes late.
    pub(super) fn serviced(&mut self, shape: &Shape, command: Command) -> Command {
        let rng = &mut self.rng;
        if self.sessions.is_empty() || !rng.per_mille(shape.service) {
            return command;
        }
        // The second and the third key are mostly pools, and every third is mostly a job.
        let (key, place) = match rng.below(10) {
            0..=5 => (rng.between(1, 2), Some(rng.below(4) as u16)),
            6..=8 => (rng.below(shape.keys) / 3 * 3, None),
            _ => (rng.below(shape.keys), rng.per_mille(500).then_some(0)),
        };
        let as_of = self.world.index.saturating_sub(if rng.per_mille(250) { rng.below(200) } else { 0 });
        order(&rights::admin(), &self.keys[key as usize], place, rng.per_mille(500), as_of)
    }

    pub(super) fn note_service(&mut self, effects: &[Effect]) {
        let machine = &self.world.machine;
        let of_reply = match effects.first() {
            Some(Effect::Reply(Reply::Refused(refusal))) if refusal.is_paused() => "paused job refused",
            Some(Effect::Reply(Reply::Refused(refusal))) if *refusal == ServiceOrder::overtaken() => {
                "order overtaken"
            }
            Some(Effect::Reply(Reply::Queued { holder, .. })) if holder.session == SessionId::default() => {
                "all places drained"
            }
            _ => machine
                .audited()
                .map(|row| row.what.as_str())
                .filter(|what| CASES.contains(what))
                .unwrap_or(""),
        };
        let (jobs, _) = machine.list_job_results(true, "", None, 9, 0);
        let is_behind = jobs.iter().any(|job| job.failure.as_ref() != Some(&job.newest));
        for case in [of_reply].into_iter().chain(is_behind.then_some("failure behind a newer run")) {
            *self.reached.entry(case.into()).or_insert(0) += 1;
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn random_drains_and_pauses_have_the_same_effects_as_in_the_model() {
    let shape = shapes().into_iter().find(|shape| shape.service > 0).unwrap();
    let runs: Vec<_> = (0..20).map(|seed| run(seed, &shape)).collect();
    for case in CASES {
        let count: u64 = runs.iter().filter_map(|reached| reached.get(case)).sum();
        assert!(count >= 20, "{case} was reached {count} times only");
    }
}
