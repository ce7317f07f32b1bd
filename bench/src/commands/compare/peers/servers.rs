//! The servers of a peer: three nodes on loopback (Redis: one) with their syncs on.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::install::Program;
use super::{PeerError, etcd, etcd_watch, redis, zookeeper};
use crate::cluster::others::{Node, etcd_nodes, free_ports};
use crate::commands::compare::presets::{Arrangement, Peer};
use crate::commands::load::Workload;
use crate::error::BenchError;
use crate::idlers::Idlers;
use crate::measure::Measured;
use crate::measure::cpu::{Sampler, Usage};
use crate::measure::delivery::{Deliveries, WatchLoad};
use crate::measure::probe::Probe;
use crate::process::{Process, log_tail};
use crate::tls::Secured;

/// How long a cluster may take until each of its nodes takes a write.
const START: Duration = Duration::from_secs(60);
/// Between two attempts at a cluster that is starting.
const RETRY: Duration = Duration::from_millis(100);

/// A running cluster of a peer. Dropping it kills the servers; their data stays.
pub(crate) struct Servers {
    program: Program,
    commands: Vec<Command>,
    nodes: Vec<Process>,
    endpoints: Vec<String>,
    dir: PathBuf,
    _secured: Option<Secured>,
}

impl Servers {
    /// Starts a cluster in a directory that is not there yet, and waits until each node has taken a
    /// write. Call from the main thread: the servers end with the thread that started them.
    pub(crate) async fn start(program: Program, dir: PathBuf, tls: bool) -> Result<Servers, PeerError> {
        fs::create_dir_all(&dir).map_err(|e| BenchError::io(dir.display(), e))?;
        let _secured = tls.then(|| Secured::issue(&dir, 3)).transpose()?;
        let commands = match &program {
            Program::Etcd(path) => etcd_nodes(path, &dir, tls)?,
            Program::ZooKeeper(java, jars) => zookeeper_nodes(java, jars, &dir)?,
            Program::Redis(path) => redis_nodes(path, &dir)?,
        };
        Ok(Servers { _secured, ..Servers::launch(program, dir, commands).await? })
    }

    /// The same with these command lines, in a directory that exists.
    pub(super) async fn launch(
        program: Program,
        dir: PathBuf,
        commands: Vec<Node>,
    ) -> Result<Servers, PeerError> {
        let mut servers = Servers {
            program,
            commands: Vec::new(),
            nodes: Vec::new(),
            endpoints: Vec::new(),
            dir,
            _secured: None,
        };
        for (n, (mut command, port)) in commands.into_iter().enumerate() {
            servers.nodes.push(Process::logged(&mut command, &servers.log(n))?);
            servers.commands.push(command);
            servers.endpoints.push(format!("127.0.0.1:{port}"));
        }
        servers.wait().await?;
        Ok(servers)
    }

    /// The nodes' processes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Process::pid).collect()
    }

    /// All nodes, by their client endpoints.
    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// The node that leads.
    pub(crate) async fn leader(&self) -> Result<String, PeerError> {
        match self.program {
            Program::Etcd(_) => etcd::leader(&self.endpoints).await,
            Program::ZooKeeper(..) => zookeeper::leader(&self.endpoints).await,
            Program::Redis(_) => Ok(self.endpoints[0].clone()),
        }
    }

    /// The endpoints that connections go to.
    pub(super) async fn arranged(&self, at: Arrangement) -> Result<Vec<String>, PeerError> {
        Ok(match at {
            Arrangement::Leader => vec![self.leader().await?],
            Arrangement::All => self.endpoints.clone(),
            Arrangement::Followers => {
                let leader = self.leader().await?;
                self.endpoints.iter().filter(|endpoint| **endpoint != leader).cloned().collect()
            }
        })
    }

    /// Does the workload at these endpoints.
    pub(crate) async fn run(&self, workload: &Workload, endpoints: &[String]) -> Result<Measured, PeerError> {
        let sampler = &Sampler::new(&self.pids());
        match self.program {
            Program::Etcd(_) => etcd::run(workload, endpoints, sampler).await,
            Program::ZooKeeper(..) => zookeeper::run(workload, endpoints, sampler).await,
            Program::Redis(_) => redis::run(workload, endpoints, sampler).await,
        }
    }

    /// Opens so many idle sessions, spread over the nodes.
    pub(super) fn idle(&self, sessions: u32) -> Result<Idlers, BenchError> {
        let (program, endpoints, next) = (self.program.clone(), self.endpoints.clone(), Cell::new(0));
        Idlers::start(sessions, async move |key, holds| {
            let endpoint = etcd::at(&endpoints, next.replace(next.get() + 1));
            Ok(match program {
                Program::Etcd(_) => etcd::idle(endpoint, key, holds).await,
                Program::ZooKeeper(..) => zookeeper::idle(&endpoint, &key, holds).await,
                Program::Redis(_) => redis::idle(endpoint, &key, holds).await,
            }?)
        })
    }

    /// Has a key watched at these endpoints and changed.
    pub(crate) async fn watch(
        &self,
        load: &WatchLoad,
        endpoints: &[String],
    ) -> Result<(Deliveries, Usage), PeerError> {
        match self.program {
            Program::Etcd(_) => {
                let leader = self.leader().await?;
                etcd_watch::run(load, &leader, endpoints, &Sampler::new(&self.pids())).await
            }
            Program::ZooKeeper(..) => Err(PeerError::NoSuchWorkload("ZooKeeper")),
            Program::Redis(_) => Err(PeerError::NoSuchWorkload("Redis")),
        }
    }

    /// A client that takes locks at these endpoints, whatever happens.
    pub(super) fn start_probe(&self, endpoints: Vec<String>) -> Result<Probe, PeerError> {
        Ok(match self.program {
            Program::Etcd(_) => {
                Probe::start(Peer::Etcd.name(), async move |pulse| etcd::persist(&endpoints, &pulse).await)?
            }
            Program::ZooKeeper(..) => Probe::start(Peer::Zookeeper.name(), async move |pulse| {
                zookeeper::persist(&endpoints, &pulse).await
            })?,
            Program::Redis(_) => return Err(PeerError::NoSuchWorkload("Redis")),
        })
    }

    /// The term that a node is in; ZooKeeper calls it the epoch.
    pub(super) async fn term(&self, node: usize) -> Result<u64, PeerError> {
        match self.program {
            Program::Etcd(_) => etcd::term(&self.endpoints[node]).await,
            Program::ZooKeeper(..) => zookeeper::epoch(&self.endpoints[node]).await,
            Program::Redis(_) => Err(PeerError::NoSuchWorkload("Redis")),
        }
    }

    /// Starts a node that was killed.
    pub(super) fn restart(&mut self, node: usize) -> Result<(), PeerError> {
        // It must have given up its ports and files.
        drop(self.nodes.remove(node));
        let log = self.log(node);
        self.nodes.insert(node, Process::logged(&mut self.commands[node], &log)?);
        Ok(())
    }

    /// Waits until each node has taken a write.
    pub(super) async fn wait(&mut self) -> Result<(), PeerError> {
        let deadline = Instant::now() + START;
        loop {
            let left = deadline.duration_since(Instant::now());
            let mut last = match tokio::time::timeout(left, self.probe()).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no answer".to_owned(),
            };
            let mut dead = false;
            for (n, node) in self.nodes.iter_mut().enumerate() {
                if let Some(status) = node.status() {
                    (dead, last) = (true, format!("node {} ended: {status}", n + 1));
                }
            }
            if dead || Instant::now() > deadline {
                return Err(PeerError::NotReady {
                    seconds: START.as_secs(),
                    last,
                    log: log_tail(&self.log(0)),
                });
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// There is a leader, and every node takes a write.
    async fn probe(&self) -> Result<(), PeerError> {
        self.leader().await?;
        for endpoint in &self.endpoints {
            match self.program {
                Program::Etcd(_) => etcd::probe(endpoint).await?,
                Program::ZooKeeper(..) => zookeeper::probe(endpoint).await?,
                Program::Redis(_) => redis::probe(endpoint).await?,
            }
        }
        Ok(())
    }

    fn log(&self, n: usize) -> PathBuf {
        self.dir.join(format!("{}.log", n + 1))
    }
}

fn zookeeper_nodes(java: &Path, jars: &str, dir: &Path) -> Result<Vec<Node>, PeerError> {
    let ports = free_ports(9)?;
    let mut ensemble = String::new();
    for (n, pair) in ports[3..].chunks(2).enumerate() {
        ensemble.push_str(&format!("server.{}=127.0.0.1:{}:{}\n", n + 1, pair[0], pair[1]));
    }
    let mut nodes = Vec::new();
    for (n, port) in (1..).zip(&ports[..3]) {
        let data = dir.join(format!("n{n}"));
        fs::create_dir(&data).map_err(|e| BenchError::io(data.display(), e))?;
        let settings = format!(
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\n\
             clientPort={port}\nclientPortAddress=127.0.0.1\nmaxClientCnxns=0\n\
             admin.enableServer=false\n4lw.commands.whitelist=srvr\n{ensemble}",
            data.display()
        );
        let path = dir.join(format!("n{n}.cfg"));
        for (path, text) in [(&data.join("myid"), format!("{n}\n")), (&path, settings)] {
            fs::write(path, text).map_err(|e| BenchError::io(path.display(), e))?;
        }
        let mut command = Command::new(java);
        command.args(["-Xms512m", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars]);
        command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(path);
        nodes.push((command, *port));
    }
    Ok(nodes)
}

fn redis_nodes(program: &Path, dir: &Path) -> Result<Vec<Node>, PeerError> {
    let port = free_ports(1)?[0];
    let mut command = Command::new(program);
    command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--daemonize", "no", "--save", ""]);
    command.args(["--appendonly", "yes", "--appendfsync", "always", "--dir"]).arg(dir);
    Ok(vec![(command, port)])
}
