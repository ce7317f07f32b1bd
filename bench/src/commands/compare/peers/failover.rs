//! A peer as the victim. Its client has the best place there is: it is connected to the followers alone, and tries
//! again with another key as soon as an answer is late.

use std::time::Duration;

use tokio::runtime::Runtime;

use super::PeerError;
use super::servers::Servers;
use crate::commands::compare::failover::Victim;
use crate::commands::compare::presets::Arrangement;
use crate::commands::compare::systems::SystemError;
use crate::measure::probe::{Probe, Pulse};

/// etcd drops a request that a follower has passed to a dead leader, and would say so only after seconds.
const TRY: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_millis(2);

pub(super) struct Nodes<'a> {
    pub(super) servers: &'a mut Servers,
    pub(super) runtime: &'a Runtime,
    pub(super) probe: Option<Probe>,
}

impl Victim for Nodes<'_> {
    fn settle(&mut self) -> Result<usize, SystemError> {
        self.probe = None;
        self.runtime.block_on(self.servers.wait())?;
        let followers = self.runtime.block_on(self.servers.arranged(Arrangement::Followers))?;
        let leader = self.servers.endpoints().iter().position(|endpoint| !followers.contains(endpoint));
        self.probe = Some(self.servers.start_probe(followers)?);
        Ok(leader.expect("one of them leads"))
    }

    fn probes(&self) -> &[Probe] {
        self.probe.as_slice()
    }

    fn pids(&self) -> Vec<u32> {
        self.servers.pids()
    }

    fn restart(&mut self, node: usize) -> Result<(), SystemError> {
        Ok(self.servers.restart(node)?)
    }

    fn term(&self, leader: usize) -> Result<u64, SystemError> {
        Ok(self.runtime.block_on(self.servers.term(leader))?)
    }
}

/// Takes and leaves one numbered lock after the other, for ever.
pub(super) async fn persist(
    pulse: &Pulse,
    take: impl AsyncFn(u64) -> Result<(), PeerError>,
    leave: impl AsyncFn(u64) -> Result<(), PeerError>,
) -> Result<(), PeerError> {
    for number in 0..=u64::MAX {
        if let Ok(Ok(())) = tokio::time::timeout(TRY, take(number)).await {
            pulse.granted().await;
            // A lock that stays is in nobody's way.
            let _ = tokio::time::timeout(TRY, leave(number)).await;
        } else {
            tokio::time::sleep(RETRY).await;
        }
    }
    Ok(())
}
