//! No number repeats after a disaster, and each kind of disaster occurs.

use palisade_sim::DisasterCounts;
use palisade_sim::runner::Job;

const SEEDS: u64 = 100;

#[test]
fn no_number_repeats_after_a_disaster() {
    let (reports, failed) = super::play((0..SEEDS).map(Job::disasters));
    assert!(failed.is_empty(), "{failed}");
    let reached = |case: &str, count: fn(&DisasterCounts) -> u64| {
        let seeds = reports.iter().filter(|report| count(&report.disasters) > 0).count() as u64;
        println!("{seeds} of {SEEDS} seeds have {case}");
        assert!(seeds >= SEEDS / 10, "only {seeds} seeds have {case}");
    };
    reached("a loss of all volumes", |it| it.losses);
    reached("a rollback of all volumes", |it| it.rollbacks);
    reached("a resume with memory", |it| it.resumes);
    reached("a resume during a transfer", |it| it.resumed_in_transfer);
    reached("a restore", |it| it.restores);
    reached("a restore into more shards", |it| it.restores_into_more_shards);
    reached("a restore after all clocks were ahead", |it| it.restores_ahead);
    reached("a cursor that is one revision ahead of the copy", |it| it.cursors_one_ahead);
    reached("a watch that continues at another node", |it| it.moved_watches);
}
