//! The profile `maintenance`, with the rules H5 to H9: no voluntary step stops a cluster that serves despite its faults.
//!
//! A run has no storm. Lasting faults and an operator's steps come one at a time, and the nodes have time to learn of each.
//! Whether the cluster serves is decided by a client that asks for locks, and never by what a node reports.

mod faults;
mod steps;

use core::time::Duration;

use palisade_client_core::SessionHandle;
use palisade_types::{NodeId, Rng};
use palisade_wire::Wait;

use self::faults::Fault;
use self::steps::Step;
use crate::check::{Checked, Violation, demand};
use crate::runs::options::{Options, Profile};
use crate::storm::operators::{OperatorOptions, id_of};
use crate::world::World;

const SECOND: Duration = Duration::from_secs(1);
/// The nodes must know a fault, or the result of a step, after this time.
const STABLE: Duration = Duration::from_secs(10);
/// The longest wait for a lock, if no disk is slow. It allows for three election timeouts and the client's search.
const LOCK_WITHIN: Duration = Duration::from_secs(8);
/// An election, the new leader's first entry and a grant take at most so many syncs.
const SYNCS: u32 = 10;
const TTL: Duration = Duration::from_secs(30);
/// The faults and steps that a run draws.
const DRAWS: u32 = 20;
const SPARE_HOSTS: usize = 3;
/// The numbers of the two clients.
const APPLICATION: usize = 0;
const OPERATOR: usize = 1;

pub(crate) fn draw(seed: u64) -> Options {
    let voters = [3, 3, 4, 5, 5][Rng::new(seed ^ 0x6d61_696e_7461_696e).below(5) as usize];
    let mut options = Options::by_hand(seed, voters + SPARE_HOSTS, 2);
    options.profile = Profile::Maintenance;
    options.operators = Some(OperatorOptions {
        initial_members: voters,
        orders: None,
        crash_loops: None,
        full_disks: None,
        damages_learners: false,
        restores: None,
    });
    // The limits on lag are constants, which are made for the server's own timeouts and windows.
    let raft = &mut options.raft;
    (raft.heartbeat, raft.election_min, raft.election_max) = (SECOND / 10, SECOND, 2 * SECOND);
    (raft.inflight_messages_max, raft.inflight_bytes_max, raft.append_bytes_max) = (64, 8 << 20, 512 << 10);
    (raft.disk_stall, options.snapshots.keep_bytes) = (2 * SECOND, 1 << 20);
    options.disk.segment_bytes = 128 << 10;
    options.limits.state_bytes = 1 << 20;
    options
}

struct Run<'a> {
    world: &'a mut World,
    rng: Rng,
    /// The application's only session. If it is lost, the cluster has not served.
    session: SessionHandle,
    faults: Vec<Fault>,
}

impl World {
    pub(crate) fn play_maintenance(&mut self) -> Checked {
        self.pass(3 * SECOND)?;
        let session = self.client_opens(APPLICATION, TTL)?;
        Run { rng: self.rng.fork(), world: self, session, faults: Vec::new() }.play()
    }
}

impl Run<'_> {
    fn play(&mut self) -> Checked {
        demand(self.keeps_serving()?, "L1", || "a new cluster does not serve".into())?;
        let learners = self.rng.below(3) as u32;
        // Most steps are harmless until the cluster has nearly as many faults as it can bear.
        let most = 3 * self.voters().len() as u64 - 5;
        let first_faults = if self.rng.per_mille(200) { 0 } else { self.rng.between(1, most) as u32 };
        for draw in 0..DRAWS {
            let Some(leader) = self.world.serving().map(id_of) else { break };
            if draw < learners {
                self.take(leader, Step::Add)?;
            } else if draw < learners + first_faults || self.rng.per_mille(250) {
                if !self.survives_fault(leader)? {
                    break;
                }
            } else {
                let step = self.draw_step(leader);
                self.take(leader, step)?;
            }
        }
        let world = &mut *self.world;
        world.witness.finish(world.raft.committed_blocks())
    }

    /// Whether the application gets a lock again and again, until the nodes know what has last happened.
    fn keeps_serving(&mut self) -> Result<bool, Violation> {
        if !self.gets_lock()? {
            return Ok(false);
        }
        let (mut leadership, mut since) = (self.world.raft.leader_changes, self.world.now);
        let latest = since + 6 * STABLE;
        while self.world.now < latest.min(since + STABLE) {
            self.world.pass(SECOND)?;
            if !self.gets_lock()? {
                return Ok(false);
            }
            // A new leader must learn the faults again.
            if leadership != self.world.raft.leader_changes {
                (leadership, since) = (self.world.raft.leader_changes, self.world.now);
            }
        }
        Ok(true)
    }

    fn gets_lock(&mut self) -> Result<bool, Violation> {
        let deadline = self.world.now + self.patience();
        let world = &mut *self.world;
        while world.now < deadline && world.clients[APPLICATION].sessions.contains_key(&self.session) {
            let key = format!("key-{}", world.now.0);
            let claim = world.client_acquires(APPLICATION, self.session, &key, Wait::No)?;
            let is_granted = |world: &World| world.fence(APPLICATION, claim).is_some();
            let is_answered = |world: &World| is_granted(world) || !world.has_claim(APPLICATION, claim);
            world.pass_until(deadline.since(world.now), is_answered)?;
            if is_granted(world) {
                return world.client_releases(APPLICATION, claim).map(|()| true);
            }
            world.pass(SECOND / 2)?;
        }
        Ok(false)
    }

    fn patience(&self) -> Duration {
        let slow = self.world.nodes.iter().map(|node| node.drag.extra(self.world.now)).max();
        LOCK_WITHIN + SYNCS * slow.unwrap_or_default()
    }

    fn voters(&self) -> Vec<NodeId> {
        self.world.raft.members().voters().collect()
    }

    fn members(&self) -> Vec<NodeId> {
        self.world.raft.members().nodes().iter().map(|it| it.node).collect()
    }

    fn any_of(&mut self, nodes: &[NodeId]) -> NodeId {
        nodes[self.rng.below(nodes.len() as u64) as usize]
    }

    fn count(&mut self, step: &'static str, outcome: &'static str) {
        *self.world.operators.maintenance.entry((step, outcome)).or_default() += 1;
    }

    fn describe(&self, leader: NodeId) -> String {
        format!("at {}, node {leader} leads {:?} with {:?}", self.world.now, self.voters(), self.faults)
    }
}
