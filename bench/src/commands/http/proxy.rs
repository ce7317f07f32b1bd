//! A `palisade proxy` beside the cluster of a run.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use crate::cluster::others::free_ports;
use crate::cluster::{Cluster, READY_TIME};
use crate::error::{BenchError, Result};
use crate::measure::cpu;
use crate::process::{Process, log_tail, poll};

/// Dropping it kills it.
pub(crate) struct Proxy {
    pub(crate) address: String,
    process: Process,
}

impl Proxy {
    pub(crate) fn start(cluster: &Cluster) -> Result<Proxy> {
        Proxy::at(cluster, format!("127.0.0.1:{}", free_ports(1)?[0]))
    }

    /// Starts one that listens on a Unix socket.
    pub(super) fn local(cluster: &Cluster) -> Result<Proxy> {
        Proxy::at(cluster, format!("unix:{}", cluster.dir().join("proxy.sock").display()))
    }

    fn at(cluster: &Cluster, address: String) -> Result<Proxy> {
        let (mut command, log) = (cluster.command(), cluster.dir().join("proxies.log"));
        command.args(["proxy", "--listen", &address]);
        let mut process = Process::logged(&mut command, &log)?;
        let listens = || match address.strip_prefix("unix:") {
            Some(path) => UnixStream::connect(path).is_ok(),
            None => TcpStream::connect(&address).is_ok(),
        };
        let settled = || process.status().map(|_| false).or(listens().then_some(true));
        match poll(READY_TIME, Duration::from_millis(5), settled) {
            Some(true) => Ok(Proxy { address, process }),
            _ => Err(BenchError::Cluster(format!("the proxy does not listen\n{}", log_tail(&log)))),
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// The CPU time that it has used so far.
    pub(super) fn cpu_seconds(&self) -> f64 {
        cpu::total_seconds(&[self.pid()])
    }
}
