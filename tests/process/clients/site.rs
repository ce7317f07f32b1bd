//! Three nodes and four proxies, each on a host of its own, and what can befall them. The proxies listen on Unix
//! sockets, so the workers reach them also while they are cut off.

use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;

use super::stage::Proxy;
use crate::support::network::{Host, Switch};
use crate::support::{Process, finish, palisade, until};

const NODES: usize = 3;
/// Those that the workers use. One more serves a worker that is to be cut off with it.
pub(super) const PROXIES: usize = 3;
const PORT: u16 = 7400;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Killed,
    Paused,
    CutOff,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Victim {
    Node(usize),
    Proxy(usize),
}

impl Victim {
    pub(super) fn address(self) -> String {
        match self {
            Victim::Node(index) => format!("10.78.0.{}", 1 + index),
            Victim::Proxy(index) => format!("10.78.0.{}", 11 + index),
        }
    }
}

fn endpoint(node: usize) -> String {
    format!("{}:{PORT}", Victim::Node(node).address())
}

pub(super) fn endpoints() -> Vec<String> {
    (0..NODES).map(endpoint).collect()
}

fn with_endpoints() -> Command {
    let mut command = palisade();
    command.env("PALISADE_ENDPOINTS", endpoints().join(","));
    command
}

pub(super) struct Site<'a> {
    nodes: Vec<(Process, Command)>,
    proxies: Vec<Proxy>,
    hosts: Vec<Host>,
    switch: &'a Switch,
    _dir: tempfile::TempDir,
}

impl Site<'_> {
    pub(super) fn start(switch: &Switch) -> Site<'_> {
        let dir = tempfile::tempdir().expect("a directory");
        let all = (0..NODES).map(Victim::Node).chain((0..=PROXIES).map(Victim::Proxy));
        let hosts: Vec<Host> = all.map(|one| switch.plug(&one.address()).expect("a host")).collect();
        let peers: Vec<String> = (0..NODES).map(|node| format!("{}={}", node + 1, endpoint(node))).collect();
        let node = |index: usize| {
            let (number, peers) = ((index + 1).to_string(), peers.join(","));
            let format = ["format", "--insecure", "--cluster", "test", "--node", &number, "--peers", &peers];
            let end = finish(palisade().args(format).arg(dir.path().join(&number)));
            assert_eq!(end.code, Some(0), "{}", end.stderr);
            let mut serve = hosts[index].runs(palisade().arg("serve").arg(dir.path().join(&number)));
            (Process::start(&mut serve), serve)
        };
        let proxy = |index: usize| {
            let address = format!("unix:{}/proxy-{index}", dir.path().display());
            Proxy::start(hosts[NODES + index].runs(&with_endpoints()), address)
        };
        let (nodes, proxies) = ((0..NODES).map(node).collect(), (0..=PROXIES).map(proxy).collect());
        Site { nodes, proxies, hosts, switch, _dir: dir }
    }

    pub(super) fn proxy(&self, index: usize) -> String {
        self.proxies[index].address.clone()
    }

    /// Waits until all nodes follow one leader that all proxies reach, and returns it.
    pub(super) fn until_whole(&mut self) -> Victim {
        self.proxies[..PROXIES].iter_mut().for_each(Proxy::until_serving);
        until("a leader and two followers", || {
            let status = finish(&mut self.hosts[0].runs(with_endpoints().args(["--json", "status"]))).stdout;
            let nodes: Vec<Value> =
                status.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
            let followers = nodes.iter().filter(|node| node["role"] == "follower").count();
            let leader = nodes.iter().find(|node| node["role"] == "leader" && followers == NODES - 1)?;
            (0..NODES).find(|node| leader["endpoint"] == endpoint(*node)).map(Victim::Node)
        })
    }

    fn process(&mut self, victim: Victim) -> &mut Process {
        match victim {
            Victim::Node(index) => &mut self.nodes[index].0,
            Victim::Proxy(index) => &mut self.proxies[index].process,
        }
    }

    pub(super) fn begin(&mut self, fault: Fault, victim: Victim) {
        match fault {
            Fault::Killed => self.process(victim).kill(),
            Fault::Paused => self.process(victim).signal(Signal::STOP),
            Fault::CutOff => self.switch.cut_off(&victim.address()),
        }
    }

    pub(super) fn end(&mut self, fault: Fault, victim: Victim) {
        match (fault, victim) {
            (Fault::Killed, Victim::Node(index)) => {
                self.nodes[index].0 = Process::start(&mut self.nodes[index].1)
            }
            (Fault::Killed, Victim::Proxy(index)) => self.proxies[index].start_again(),
            (Fault::Paused, _) => self.process(victim).signal(Signal::CONT),
            (Fault::CutOff, _) => self.switch.mend(&victim.address()),
        }
    }

    /// The last lines of all logs.
    pub(super) fn logs(&self) -> String {
        let all =
            self.nodes.iter().map(|node| &node.0).chain(self.proxies.iter().map(|proxy| &proxy.process));
        let tail = |(process, host): (&Process, &Host)| {
            let log = process.stderr();
            let lines: Vec<&str> = log.lines().collect();
            format!("--- {}\n{}\n", host.name(), lines[lines.len().saturating_sub(15)..].join("\n"))
        };
        all.zip(&self.hosts).map(tail).collect()
    }
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}
