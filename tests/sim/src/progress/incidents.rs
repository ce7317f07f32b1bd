//! H1 to H4: what the nodes report about lasting faults is true. Each claim is put to the test.

use core::time::Duration;
use std::collections::BTreeSet;

use palisade_types::overview::{HealthStatus, Overview};
use palisade_types::restart::RestartAdvice;
use palisade_types::{NodeId, Rng};
use palisade_wire::Wait;

use crate::check::{Checked, Violation, demand};
use crate::runs::options::Options;
use crate::runs::trace::Story;
use crate::world::{NodeInput, World};

const SECOND: Duration = Duration::from_secs(1);
/// The reports must be true once the faults have been stable for this long.
const STABLE: u32 = 15;
/// A client needs a few seconds to leave each silent node.
const LOCK_WITHIN: Duration = Duration::from_secs(20);
/// The client that keeps the log busy. The other clients try one lock each.
const LOAD: usize = 0;

/// How often each claim was tested.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tested {
    pub healthy: u32,
    pub down: u32,
    /// Nodes that were stopped although the cluster had problems.
    pub risky_stops: u32,
}

/// Plays the incident of a seed: once to test the health status, and again for each node that is called safe to stop.
///
/// # Errors
/// The first rule that is broken.
pub fn play(seed: u64, tested: &mut Tested) -> Checked {
    let (mut world, faults) = World::in_incident(seed)?;
    let overviews = world.overviews();
    let says = |status| overviews.iter().find(|it| it.sees_cluster() && it.verdict() == status);
    let (healthy, down) = (says(HealthStatus::Healthy), says(HealthStatus::Down));
    tested.healthy += u32::from(healthy.is_some());
    tested.down += u32::from(down.is_some());
    let locks = world.can_lock(1)?;
    demand(locks || healthy.is_none(), "H1", || format!("with {faults:?}, no lock is granted: {healthy:?}"))?;
    demand(!locks || down.is_none(), "H3", || format!("with {faults:?}, a lock is granted: {down:?}"))?;
    for overview in &overviews {
        let is_quiet = overview.problems.is_empty();
        demand(is_quiet == faults.is_empty(), "H4", || format!("with {faults:?}: {overview:?}"))?;
    }
    let is_safe = |node: &NodeId| overviews.iter().any(|it| it.restart_advice(*node) == RestartAdvice::Safe);
    let safe: BTreeSet<NodeId> = world.nodes.iter().map(|node| node.id).filter(is_safe).collect();
    demand(!faults.is_empty() || safe.len() == world.nodes.len(), "H4", || {
        format!("only {safe:?} may stop")
    })?;
    for node in safe {
        let (mut world, _) = World::in_incident(seed)?;
        world.stop(node.0 as usize - 1)?;
        tested.risky_stops += u32::from(!faults.is_empty());
        // A session limit refuses new clients with or without that node, but the refusals are committed.
        let before = world.committed();
        let serves =
            world.can_lock(1)? || (faults.contains(&Fault::SessionLeak) && world.committed() > before);
        demand(serves, "H2", || {
            format!("with {faults:?}, stopping node {node} stops the cluster: {overviews:?}")
        })?;
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Crash(usize),
    Pause(usize),
    HungDisk(usize),
    Isolated(usize),
    Cut(usize, usize),
    OneWay(usize, usize),
    SlowLink(usize, usize),
    SessionLeak,
}

impl Fault {
    fn draw(rng: &mut Rng, nodes: usize) -> Fault {
        let node = rng.below(nodes as u64) as usize;
        let other = (node + 1 + rng.below(nodes as u64 - 1) as usize) % nodes;
        match rng.below(12) {
            0 => Fault::Crash(node),
            1 => Fault::Pause(node),
            2 | 3 => Fault::HungDisk(node),
            4 => Fault::Isolated(node),
            5..8 => Fault::Cut(node, other),
            8 | 9 => Fault::OneWay(node, other),
            10 => Fault::SlowLink(node, other),
            _ => Fault::SessionLeak,
        }
    }
}

impl World {
    fn in_incident(seed: u64) -> Result<(World, Vec<Fault>), Violation> {
        let mut rng = Rng::new(seed);
        let nodes = rng.between(3, 5) as usize;
        let faults: Vec<Fault> =
            (0..rng.below(nodes as u64 + 1)).map(|_| Fault::draw(&mut rng, nodes)).collect();
        let mut options = Options::by_hand(seed, nodes, 2);
        (options.limits.sessions, options.limits.state_bytes) = (10, 1 << 20);
        let mut world = World::new(options, Story::Keep);
        world.begin();
        world.pass(3 * SECOND)?;
        let leaked = if faults.contains(&Fault::SessionLeak) { 10 } else { 1 };
        let sessions: Vec<_> =
            (0..leaked).map(|_| world.client_opens(LOAD, 300 * SECOND)).collect::<Result<_, _>>()?;
        world.pass(3 * SECOND)?;
        faults.iter().try_for_each(|fault| world.cause(*fault))?;
        for _ in 0..STABLE {
            let claim = world.client_acquires(LOAD, sessions[0], "load", Wait::No)?;
            world.pass(SECOND)?;
            world.client_abandons(LOAD, claim)?;
        }
        Ok((world, faults))
    }

    fn cause(&mut self, fault: Fault) -> Checked {
        let mut directions = Vec::new();
        match fault {
            Fault::Crash(node) => self.crash_node(node, None)?,
            Fault::Pause(node) => self.pause_node(node, None),
            Fault::HungDisk(node) => self.nodes[node].drag.hang(self.now),
            Fault::Isolated(node) => directions = self.peer_directions(node),
            Fault::Cut(a, b) => directions = vec![(a, b), (b, a)],
            Fault::OneWay(from, to) => directions = vec![(from, to)],
            Fault::SlowLink(from, to) => self.network.set_slow(from, to, 6 * SECOND),
            Fault::SessionLeak => {}
        }
        self.cut_permanently(directions);
        Ok(())
    }

    /// What each node that runs would show.
    fn overviews(&self) -> Vec<Overview> {
        let awake = self.nodes.iter().filter(|node| !node.paused);
        awake.filter_map(|node| node.shard.as_ref()?.overview().cloned()).collect()
    }

    /// Stops a node as a service manager would, or as a power failure would.
    fn stop(&mut self, node: usize) -> Checked {
        if self.rng.per_mille(500) {
            self.arrive(node, 0, NodeInput::HandOver)?;
            self.pass(SECOND)?;
        }
        self.crash_node(node, None)
    }

    fn can_lock(&mut self, client: usize) -> Result<bool, Violation> {
        let session = self.client_opens(client, 60 * SECOND)?;
        let claim = self.client_acquires(client, session, "probe", Wait::Forever)?;
        self.pass_until(LOCK_WITHIN, |world| world.fence(client, claim).is_some())
    }
}
