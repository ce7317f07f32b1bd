//! A seeded operator backs up, restores, repeats commands, takes the wrong file, and boots old hosts and copies, while
//! clients take locks and write keys. No fence or revision may repeat or go backwards, and the last good backup must
//! survive.
//!
//! The operator makes only mistakes that Palisade has the evidence to survive. For example, no client runs while the
//! cluster is empty, and every old copy meets a node that has seen what the copy lacks.
//!
//! Run N has the seed `TEST_RECOVERY_SEED` plus N. The seed decides the steps, but not the timing. To narrow a failure
//! down, set `TEST_RECOVERY_SKIP` to words, separated by commas. Steps that contain one of the words are left out.

mod backups;
mod clients;
mod copies;
mod hosts;
mod operator;
mod plan;
mod relay;
mod resource;
mod restores;

use std::time::Instant;

use palisade_types::Rng;

use self::operator::Operator;
use self::plan::{Step, plan};
use crate::support::{note, one_cluster};

const SEED: &str = "TEST_RECOVERY_SEED";
const SKIP: &str = "TEST_RECOVERY_SKIP";

/// Prints how to repeat a storm that has failed.
struct Replay {
    seed: u64,
    shards: u32,
    /// The steps that have begun.
    steps: Vec<Step>,
}

impl Drop for Replay {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Replay { seed, shards, steps } = self;
            eprintln!("the storm with seed {seed} (shards: {shards}) failed in the last of these steps:");
            steps.iter().zip(1..).for_each(|(step, number)| eprintln!("{number:>4}. {step:?}"));
            eprintln!(
                "to replay it: {SEED}={seed} cargo optimized --test process -- --ignored recovery_storm::run_0"
            );
        }
    }
}

fn storm(run: u64) {
    let _one = one_cluster();
    let seed = run + std::env::var(SEED).map_or(0, |text| text.parse().expect("a number"));
    let skipped = std::env::var(SKIP).unwrap_or_default();
    let is_skipped =
        |step: &Step| skipped.split_terminator(',').any(|word| format!("{step:?}").contains(word));
    let (shards, mut random, began) =
        (if seed.is_multiple_of(2) { 4 } else { 1 }, Rng::new(seed), Instant::now());
    let mut replay = Replay { seed, shards, steps: Vec::new() };
    let mut operator = Operator::begin(shards, random.fork());
    for step in plan(shards, seed / 2, &mut random) {
        // A step that is left out must not change the choices of later steps.
        let random = random.fork();
        if !is_skipped(&step) {
            eprintln!("seed {seed}, after {:.1?}: {step:?}", began.elapsed());
            replay.steps.push(step);
            operator.take(replay.steps.len(), step, random);
        }
    }
    let (steps, seen) = (replay.steps.len(), operator.end());
    note(&format!(
        "recoveries with seed {seed} (shards: {shards}): {steps} steps, {seen}, {:.0?}",
        began.elapsed()
    ));
}

/// Each run is a test, so that several run at a time.
macro_rules! runs {
    ($($name:ident = $run:literal),*) => {$(
        #[test]
        #[ignore = "slow: .ci/long asks for it"]
        fn $name() {
            storm($run);
        }
    )*};
}

runs! { run_0 = 0, run_1 = 1, run_2 = 2, run_3 = 3, run_4 = 4, run_5 = 5, run_6 = 6, run_7 = 7, run_8 = 8, run_9 = 9 }
