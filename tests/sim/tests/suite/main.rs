//! The quick tests of the simulator. `seeds.rs` and `mutants.rs` beside this folder are the slow ones.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod copies;
mod determinism;
mod elections;
mod mutant_table;
mod once;
mod scenarios;
mod slewed;

use std::time::Duration;

use palisade_sim::world::World;

const SECOND: Duration = Duration::from_secs(1);

fn serving(seed: u64, nodes: usize, clients: usize) -> World {
    let mut world = World::by_hand(seed, nodes, clients);
    assert!(world.pass_until(10 * SECOND, |w| w.serving().is_some()).unwrap(), "somebody serves");
    world
}
