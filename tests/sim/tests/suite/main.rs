//! The quick tests of the simulator. `seeds.rs` and `mutants.rs` beside this folder are the slow ones.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod announcements;
mod copies;
mod cut_from_leader;
mod deadlocks;
mod determinism;
mod dials;
mod elections;
mod forming;
mod incidents;
mod mutant_table;
mod once;
mod overload;
mod restarts;
mod scenarios;
mod slewed;
mod year;

use std::time::Duration;

use palisade_sim::options::Options;
use palisade_sim::trace::Story;
use palisade_sim::world::World;

const SECOND: Duration = Duration::from_secs(1);

fn serving(seed: u64, nodes: usize, clients: usize) -> World {
    serving_with(Options::by_hand(seed, nodes, clients))
}

fn serving_with(options: Options) -> World {
    let mut world = World::new(options, Story::Keep);
    world.begin();
    assert!(world.pass_until(10 * SECOND, |w| w.serving().is_some()).unwrap(), "somebody serves");
    world
}
