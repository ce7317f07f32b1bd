//! The systems of a comparison: how each is started, and how it is made to do a workload.

use std::path::Path;

use super::failover::{Nodes, Victim};
#[cfg(feature = "peers")]
pub(super) use super::peers::find;
use super::presets::{Arrangement, Peer};
use super::results::PALISADE;
use crate::cluster::{Cluster, Launch};
use crate::commands::load::{self, Workload};
use crate::commands::watch::changes;
use crate::driver::fill_caches;
use crate::error::BenchError;
use crate::idlers::Idlers;
use crate::keys::NEW_KEY_BYTES;
use crate::measure::Measured;
use crate::measure::cpu::Usage;
use crate::measure::delivery::{Deliveries, WatchLoad};

/// As many nodes as the peers have.
const NODES: usize = 3;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SystemError {
    /// Palisade, its load generator, or this machine.
    #[error(transparent)]
    Bench(#[from] BenchError),
    #[cfg(feature = "peers")]
    #[error(transparent)]
    Peer(#[from] super::peers::PeerError),
}

impl From<SystemError> for BenchError {
    fn from(error: SystemError) -> BenchError {
        match error {
            SystemError::Bench(error) => error,
            #[cfg(feature = "peers")]
            SystemError::Peer(error) => BenchError::Clients(error.to_string()),
        }
    }
}

/// A system that can be started, once a round.
pub(crate) trait System {
    /// None, and it is Palisade.
    fn peer(&self) -> Option<Peer>;

    fn name(&self) -> &'static str {
        self.peer().map_or(PALISADE, Peer::name)
    }

    fn version(&self) -> &str;

    /// Starts servers on a directory that is not there yet.
    fn start(&self, dir: &Path, tls: bool) -> Result<Box<dyn Running>, SystemError>;
}

/// Running servers; dropping them stops them.
pub(crate) trait Running {
    /// Opens so many idle sessions.
    fn idle(&self, sessions: u32) -> Result<Idlers, BenchError>;

    /// False if a warm-up was given up, so that the figures flatter the others.
    fn is_warm(&self) -> bool {
        true
    }

    /// Takes new keys until the caches of free keys are full. The peers have no such caches.
    fn fill(&self) -> Result<(), SystemError> {
        Ok(())
    }

    fn measure(&mut self, workload: &Workload, at: Arrangement) -> Result<Measured, SystemError>;

    fn watch(&mut self, load: &WatchLoad, at: Arrangement) -> Result<(Deliveries, Usage), SystemError>;

    fn victim(&mut self) -> Result<Box<dyn Victim + '_>, SystemError>;
}

#[cfg(not(feature = "peers"))]
pub(super) fn find(_: Peer, _: Option<&Path>) -> Result<Box<dyn System>, String> {
    Err("not built in: build with `--features peers`".to_owned())
}

impl System for Launch {
    fn peer(&self) -> Option<Peer> {
        None
    }

    fn version(&self) -> &str {
        env!("CARGO_PKG_VERSION")
    }

    fn start(&self, dir: &Path, tls: bool) -> Result<Box<dyn Running>, SystemError> {
        let mut cluster = Cluster::format(NODES, &Launch { dir: Some(dir.to_owned()), ..self.clone() }, tls)?;
        cluster.start_all()?;
        Ok(Box::new(cluster))
    }
}

impl Running for Cluster {
    fn idle(&self, sessions: u32) -> Result<Idlers, BenchError> {
        Idlers::of_palisade(sessions, &self.endpoints())
    }

    fn fill(&self) -> Result<(), SystemError> {
        Ok(fill_caches(&self.endpoints(), NEW_KEY_BYTES)?)
    }

    /// Sessions are always at the leader.
    fn measure(&mut self, workload: &Workload, _: Arrangement) -> Result<Measured, SystemError> {
        // The idle sessions are there already.
        let options = load::Options {
            idle: 0,
            is_filled: true,
            ..load::Options::of(workload, &self.endpoints(), &self.pids())
        };
        Ok(load::measure(&options)?.0)
    }

    fn watch(&mut self, load: &WatchLoad, at: Arrangement) -> Result<(Deliveries, Usage), SystemError> {
        Ok(changes::measure(load, at == Arrangement::Leader, &self.endpoints(), &self.pids())?)
    }

    fn victim(&mut self) -> Result<Box<dyn Victim + '_>, SystemError> {
        Ok(Box::new(Nodes::with_clients(self)?))
    }
}
