//! Five hosts on the loopback address, of which three are the cluster. A host's number is also the ID of its node.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;

use palisade_client::{Client, ClientConfig, NodeStatus, ShardId};
use rustix::process::Signal;
use tempfile::TempDir;

use super::relay::Relay;
use crate::support::asking::run;
use crate::support::{Finished, Process, finish, many_free_ports, our_program, palisade, program};

pub(super) type Host = u16;

pub(super) const HOSTS: [Host; 5] = [1, 2, 3, 4, 5];
/// The position of the ports on which a node listens while relays have its own.
const BEHIND_RELAYS: Host = 6;

/// Small files are quick to copy, and backups come to contain snapshots. Leaders must stay on a busy machine.
const SETTINGS: [(&str, &str); 3] = [
    ("PALISADE_SEGMENT_BYTES", "1048576"),
    ("PALISADE_SNAPSHOT_BYTES", "262144"),
    ("PALISADE_SUSPECT_AFTER_MS", "2000"),
];

pub(super) struct Hosts {
    pub(super) shards: u32,
    pub(super) members: [Host; 3],
    running: BTreeMap<Host, Process>,
    base: u16,
    dir: TempDir,
    /// Has the output of all starts of each host, and is kept after a failure.
    logs: TempDir,
}

impl Hosts {
    pub(super) fn new(shards: u32) -> Hosts {
        let [dir, logs] = [(); 2].map(|()| tempfile::tempdir().expect("a directory for temporary files"));
        Hosts { shards, members: [1, 2, 3], running: BTreeMap::new(), base: many_free_ports(), dir, logs }
    }

    fn port(&self, host: Host) -> u16 {
        self.base + 10 * host
    }

    fn endpoint(&self, host: Host) -> String {
        format!("127.0.0.1:{}", self.port(host))
    }

    pub(super) fn endpoints(&self, hosts: [Host; 3]) -> [String; 3] {
        hosts.map(|host| self.endpoint(host))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a script beside the data directories `node-N`, with the members as its endpoints.
    pub(super) fn attempt(&self, script: &str) -> Finished {
        let mut shell = program("bash");
        shell.args(["-e", "-o", "pipefail", "-c", &format!("palisade() {{ \"$0\" \"$@\"; }}; {script}")]);
        shell.arg(our_program()).current_dir(self.dir.path()).env("PALISADE_TIMEOUT", "45s");
        finish(shell.env("PALISADE_ENDPOINTS", self.endpoints(self.members).join(",")))
    }

    /// The same for a script that must succeed. Returns its stdout.
    #[track_caller]
    pub(super) fn run(&self, script: &str) -> String {
        let end = self.attempt(script);
        assert_eq!(end.code, Some(0), "{script}: {}\n{}", end.stdout, end.stderr);
        end.stdout
    }

    /// Deletes a member's data, and returns the arguments with which `format` or `restore` creates the node again.
    pub(super) fn wipe(&self, host: Host) -> String {
        self.run(&format!("rm -rf node-{host}"));
        let peers = self.members.map(|member| format!("{member}={}", self.endpoint(member))).join(",");
        format!("--cluster storm --node {host} --peers {peers} node-{host}")
    }

    /// Forms a cluster without data.
    pub(super) fn form(&mut self) {
        for host in self.members {
            self.run(&format!("palisade format --shards {} {}", self.shards, self.wipe(host)));
        }
        self.start(&self.members.clone());
    }

    pub(super) fn start(&mut self, hosts: &[Host]) {
        hosts.iter().for_each(|&host| self.serve(host, host));
    }

    /// Starts a node on the ports to which [`Hosts::relays`] forward.
    pub(super) fn start_behind_relays(&mut self, host: Host) {
        self.serve(host, BEHIND_RELAYS);
    }

    /// Takes over the ports of a stopped node.
    pub(super) fn relays(&self, host: Host) -> Vec<Relay> {
        let relay = |shard| Relay::start(self.port(host) + shard, self.port(BEHIND_RELAYS) + shard);
        (0..self.shards as u16).map(relay).collect()
    }

    fn serve(&mut self, host: Host, ports_of: Host) {
        let log = File::options().create(true).append(true).open(self.log(host)).expect("a log file");
        let mut serve = palisade();
        serve.arg("serve").arg(self.path(&format!("node-{host}")));
        serve.envs(SETTINGS).env("PALISADE_LISTEN", self.endpoint(ports_of));
        let earlier = self.running.insert(host, Process::start_saying(&mut serve, log.into()));
        assert!(earlier.is_none(), "host {host} was running");
    }

    fn log(&self, host: Host) -> PathBuf {
        self.logs.path().join(format!("host-{host}.log"))
    }

    pub(super) fn signal(&self, host: Host, signal: Signal) {
        self.running[&host].signal(signal);
    }

    /// Ends these nodes with a signal, and waits until they are gone.
    pub(super) fn end(&mut self, hosts: &[Host], signal: Signal) {
        hosts.iter().for_each(|&host| self.signal(host, signal));
        for host in hosts {
            self.running.remove(host).expect("the node runs").wait();
        }
    }

    /// Whether a node that must not run has exited. Fails if the exit status is not 78.
    pub(super) fn was_refused(&mut self, host: Host) -> bool {
        let Some(process) = self.running.get_mut(&host) else { return true };
        let Some(status) = process.ended() else { return false };
        assert_eq!(status.code(), Some(78), "the exit status of host {host}");
        self.running.remove(&host);
        true
    }

    /// Fails if a node has exited, other than these.
    pub(super) fn check_alive(&mut self, except: &[Host]) {
        for (host, process) in self.running.iter_mut().filter(|(host, _)| !except.contains(host)) {
            if let Some(status) = process.ended() {
                panic!("the node on host {host} has ended unexpectedly, with {status}");
            }
        }
    }

    pub(super) fn status(&self, host: Host, shard: u32) -> Option<NodeStatus> {
        run(self.client(host, shard).status())
            .ok()
            .filter(|status| u64::from(status.node.0) == u64::from(host))
    }

    /// The revision that this host has applied.
    pub(super) fn revision(&self, host: Host, shard: u32) -> Option<u64> {
        Some(run(self.client(host, shard).read_stale().whoami()).ok()?.read.revision.0)
    }

    fn client(&self, host: Host, shard: u32) -> Client {
        let mut config = ClientConfig::new([self.endpoint(host)]);
        config.call_timeout = std::time::Duration::from_secs(1);
        config.seeks_shards = false;
        Client::connect(config).expect("a client").shard(ShardId(shard))
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (host, log) in
                HOSTS.iter().filter_map(|&it| Some((it, fs::read_to_string(self.log(it)).ok()?)))
            {
                let lines = Vec::from_iter(log.lines());
                eprintln!("--- host {host}\n{}", lines[lines.len().saturating_sub(15)..].join("\n"));
            }
            self.logs.disable_cleanup(true);
            eprintln!("the whole logs are in {}", self.logs.path().display());
        }
    }
}
