//! Relays: leaders hand over more often than any TTL is long, and clients die or are paused. Nothing else happens to nodes, so that it
//! can be judged how long the dead live on.

use core::time::Duration;

use palisade_types::Rng;

use crate::environment::network::Shape;
use crate::runs::options::{FaultOptions, Options, Rate};

/// Bends a draw towards relays.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.nodes = if rng.per_mille(300) { 5 } else { 3 };
    options.faults = FaultOptions {
        shapes: Shape::ALL.to_vec(),
        client_pauses: Some(Rate::draw(rng, (1_000, 4_000), 500, 9_000)),
        client_crashes: Some(Rate::draw(rng, (1_000, 4_000), 50, 3_000)),
        hand_overs: Some(Rate::draw(rng, (400, 1_500), 1, 1)),
        leader_per_mille: 900,
        ..FaultOptions::default()
    };
    options.network.loss_per_mille = 0;
    options.workload.ttl_min = Duration::from_secs(2);
    options.workload.ttl_max = Duration::from_secs(6);
    options.clocks_ppm = 5_000;
}
