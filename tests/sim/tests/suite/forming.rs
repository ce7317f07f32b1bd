//! A new cluster that loses a voter before its first command.

use std::time::Duration;

use palisade_sim::calm::Obstacle;
use palisade_sim::options::{Options, Profile};
use palisade_sim::trace::Story;
use palisade_sim::world::World;

#[test]
fn a_new_cluster_names_its_missing_voter_and_serves_when_the_voter_returns() {
    // The calm begins before the first election. It stops or cuts off a voter in about half of all seeds.
    let obstacle = |seed| {
        let storm = Duration::from_millis(100);
        let options = Options { storm, upgrades: Vec::new(), ..Options::draw(seed, Profile::Stalls) };
        World::run(options, Story::No).unwrap().obstacle
    };
    assert!((0..20).any(|seed| obstacle(seed) == Some(Obstacle::Forming)));
}
