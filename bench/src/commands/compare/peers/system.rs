//! The peers as systems of a comparison.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

use super::failover::Nodes;
use super::install::Program;
use super::servers::Servers;
use super::{PeerError, jit};
use crate::commands::compare::failover::Victim;
use crate::commands::compare::presets::{Arrangement, Peer};
use crate::commands::compare::systems::{Running, System, SystemError};
use crate::commands::load::Workload;
use crate::driver::Mix;
use crate::error::BenchError;
use crate::idlers::{Idlers, one_thread};
use crate::measure::Measured;
use crate::measure::cpu::Usage;
use crate::measure::delivery::{Deliveries, WatchLoad};

/// Threads of the generator: with servers on the same machine, more would only take turns.
const THREADS: usize = 2;
/// ZooKeeper is warm when its virtual machines' compilers have gone idle: when they use less than this
/// share of the servers' CPU time.
const COMPILERS_SHARE: f64 = 0.05;
/// The compilers are looked at after each stretch; but never less than 15 seconds, or more than two minutes.
const WARM_UP_STRETCH: Duration = Duration::from_secs(5);
const WARM_UP_STRETCHES: RangeInclusive<u32> = 3..=24;
/// Enough to keep all of its threads busy.
const WARM_UP_SESSIONS: u32 = 256;

/// A peer, from where peers are unpacked or installed; a sentence if it cannot be measured here.
pub(crate) fn find(peer: Peer, peers_dir: Option<&Path>) -> Result<Box<dyn System>, String> {
    let search = std::env::var_os("PATH").unwrap_or_default();
    let program = Program::find(peer, peers_dir, &search).map_err(|e| e.to_string())?;
    let version = program.version();
    Ok(Box::new(Installed { peer, program, version }))
}

/// A peer that can be started.
struct Installed {
    peer: Peer,
    program: Program,
    version: String,
}

impl System for Installed {
    fn version(&self) -> &str {
        &self.version
    }

    fn peer(&self) -> Option<Peer> {
        Some(self.peer)
    }

    fn start(&self, dir: &Path, tls: bool) -> Result<Box<dyn Running>, SystemError> {
        let runtime = Builder::new_multi_thread().worker_threads(THREADS).enable_all().build();
        let runtime = runtime.map_err(PeerError::Socket)?;
        let servers = runtime.block_on(Servers::start(self.program.clone(), dir.to_owned(), tls))?;
        Ok(Box::new(Started {
            servers,
            runtime,
            is_cold: self.peer == Peer::Zookeeper,
            still_compiles: false,
        }))
    }
}

/// Running servers and the runtime of their generator.
struct Started {
    servers: Servers,
    runtime: Runtime,
    /// It needs more than a workload's own warm-up.
    is_cold: bool,
    still_compiles: bool,
}

impl Started {
    fn endpoints(&self, at: Arrangement) -> Result<Vec<String>, SystemError> {
        Ok(self.runtime.block_on(self.servers.arranged(at))?)
    }

    fn warm_up(&mut self) -> Result<(), SystemError> {
        let workload =
            Workload::new(Mix::Cycle, WARM_UP_SESSIONS, WARM_UP_SESSIONS, Duration::ZERO, WARM_UP_STRETCH);
        let pids = self.servers.pids();
        let mut before = jit::compiled_seconds(&pids);
        for stretch in 1..=*WARM_UP_STRETCHES.end() {
            let usage = self.measure(&workload, Arrangement::All)?.usage;
            let now = jit::compiled_seconds(&pids);
            let is_idle = now - before < usage.servers.unwrap_or_default() * COMPILERS_SHARE;
            if is_idle && WARM_UP_STRETCHES.contains(&stretch) {
                return Ok(());
            }
            before = now;
        }
        println!("  not warm after two minutes: the virtual machines still compile");
        self.still_compiles = true;
        Ok(())
    }
}

impl Running for Started {
    fn is_warm(&self) -> bool {
        !self.still_compiles
    }

    fn idle(&self, sessions: u32) -> Result<Idlers, BenchError> {
        self.servers.idle(sessions)
    }

    fn measure(&mut self, workload: &Workload, at: Arrangement) -> Result<Measured, SystemError> {
        if std::mem::take(&mut self.is_cold) {
            self.warm_up()?;
        }
        let own = workload.client.then(one_thread).transpose()?;
        let runtime = own.as_ref().unwrap_or(&self.runtime);
        Ok(runtime.block_on(self.servers.run(workload, &self.endpoints(at)?))?)
    }

    fn watch(&mut self, load: &WatchLoad, at: Arrangement) -> Result<(Deliveries, Usage), SystemError> {
        Ok(self.runtime.block_on(self.servers.watch(load, &self.endpoints(at)?))?)
    }

    fn victim(&mut self) -> Result<Box<dyn Victim + '_>, SystemError> {
        Ok(Box::new(Nodes { servers: &mut self.servers, runtime: &self.runtime, probe: None }))
    }
}
