//! The profile `floods`: many connections ask for more than the leader can commit, beside two modest clients. Disks are
//! slow and blocks are small, so one round of turns takes longer than a request may wait, and a run is still cheap.

use core::time::Duration;

use palisade_client_core::AcquireSpec;
use palisade_types::{Class, Rng, Time};

use crate::progress::calm::free_key;
use crate::runs::options::{FaultOptions, Options, Rate};
use crate::world::World;

/// The first so many clients only keep a session, until L2 has them ask for a lock.
const MODEST: usize = 2;
/// The requests that each other client has under way.
const UNDER_WAY: usize = 4;
/// The flood begins so long before the calm.
const LEAD: Duration = Duration::from_secs(8);

/// Bends a draw towards a flood.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.nodes = 3;
    options.storm = 2 * LEAD;
    options.faults = FaultOptions {
        hand_overs: Some(Rate::draw(rng, (6_000, 20_000), 1, 1)),
        client_crashes: Some(Rate::draw(rng, (2_000, 8_000), 50, 3_000)),
        leader_per_mille: 900,
        ..FaultOptions::default()
    };
    options.upgrades.clear();
    (options.network.ordered, options.network.loss_per_mille) = (true, 0);
    options.disk.floor = Duration::from_millis(rng.between(100, 140));
    let raft = &mut options.raft;
    [raft.heartbeat, raft.election_min, raft.election_max] = [100, 1_000, 2_000].map(Duration::from_millis);
    (options.shard.in_hand_max, options.shard.deferred_bytes_max) = (2, 1 << 20);
    (options.limits.sessions, options.limits.claims, options.limits.state_bytes) = (200, 400, 1 << 20);
    let load = &mut options.workload;
    (load.clients, load.readers, load.sessions) = (rng.between(16, 24) as usize, 0, 1);
    [load.gap, load.ttl_min, load.ttl_max] = [300, 9_000, 10_000].map(Duration::from_millis);
}

impl World {
    /// A client of the flood releases the locks that it has got, and asks for another free one.
    pub(crate) fn flood_step(&mut self, client: usize) {
        if self.clients[client].sessions.is_empty() {
            self.open_session(client);
        }
        while let Some(claim) = self.draw_held(client, |_| true) {
            self.calm.probes.on_lock(client, self.clients[client].claims[&claim].since);
            self.release(client, claim);
        }
        let floods = client >= MODEST && self.now + LEAD >= Time::ZERO + self.options.storm;
        if floods
            && self.clients[client].claims.len() < UNDER_WAY
            && let Some(session) = self.draw_session(client)
        {
            self.acquire(client, session, AcquireSpec::new(free_key(client, self.now), Class::Advisory));
        }
    }
}
