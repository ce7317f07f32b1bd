//! Hosts of their own on this machine: three network namespaces, one with the nodes of a cluster and two for
//! their clients, each client joined to the nodes by a wire that can be cut. Or any number of hosts on a
//! switch. Gone when dropped.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::support::{finish, note};

/// Where the nodes listen, whatever becomes of the wires.
pub(crate) const NODES: &str = "10.77.0.1";

/// A network namespace: what runs in it sees its own links and addresses, and no others.
pub(crate) struct Host(String);

impl Host {
    fn make(name: &str) -> Result<Host, String> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let name = format!("palisade-{}-{}-{name}", std::process::id(), MADE.fetch_add(1, Ordering::Relaxed));
        ip(&["netns", "add", &name])?;
        let host = Host(name);
        host.ip("link set lo up")?;
        Ok(host)
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// The command, to be run here.
    pub(crate) fn runs(&self, command: &Command) -> Command {
        run_at(&self.0, command)
    }

    fn ip(&self, words: &str) -> Result<(), String> {
        let words: Vec<&str> = ["-n", &self.0].into_iter().chain(words.split(' ')).collect();
        ip(&words)
    }
}

/// The command, to be run at a host. The process that is started becomes the command.
pub(crate) fn run_at(host: &str, command: &Command) -> Command {
    let mut there = Command::new("ip");
    there.args(["netns", "exec", host]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => there.env(name, value),
            None => there.env_remove(name),
        };
    }
    there
}

/// The calling thread is at a host from now on.
pub(crate) fn enter(host: &str) {
    let namespace = std::fs::File::open(format!("/run/netns/{host}")).expect("`ip` has made it");
    crate::support::sys::enter_network(&namespace).expect("who can make a namespace can enter it");
}

impl Drop for Host {
    fn drop(&mut self) {
        // Its links go with it.
        let _ = ip(&["netns", "delete", &self.0]);
    }
}

fn ip(words: &[&str]) -> Result<(), String> {
    let end = Command::new("ip")
        .args(words)
        .output()
        .map_err(|e| format!("ip (the Debian package iproute2): {e}"))?;
    match end.status.success() {
        true => Ok(()),
        false => Err(format!("ip {}: {}", words.join(" "), String::from_utf8_lossy(&end.stderr).trim())),
    }
}

/// Where a wire is cut. Neither end hears of it: nothing is refused, it is silence.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// The client's host takes its own link down.
    Near,
    /// The link at the nodes goes down.
    Far,
}

/// The three hosts.
pub(crate) struct Network {
    pub(crate) nodes: Host,
    pub(crate) first: Host,
    pub(crate) second: Host,
}

impl Network {
    /// Makes them; where that is not possible, says what is SKIPPED and why.
    pub(crate) fn make() -> Option<Network> {
        let make = || {
            let network = Network {
                nodes: Host::make("nodes")?,
                first: Host::make("first")?,
                second: Host::make("second")?,
            };
            network.nodes.ip(&format!("addr add {NODES}/32 dev lo"))?;
            for (number, client) in [(1, &network.first), (2, &network.second)] {
                ip(&[
                    "link",
                    "add",
                    "wire",
                    "netns",
                    &client.0,
                    "type",
                    "veth",
                    "peer",
                    "name",
                    &format!("wire{number}"),
                    "netns",
                    &network.nodes.0,
                ])?;
                client.ip(&format!("addr add 10.77.{number}.2/24 dev wire"))?;
                network.nodes.ip(&format!("addr add 10.77.{number}.1/24 dev wire{number}"))?;
                network.join(number, client)?;
            }
            Ok(network)
        };
        make().map_err(|why: String| note(&format!("SKIPPED: no network namespaces: {why}"))).ok()
    }

    fn join(&self, number: u8, client: &Host) -> Result<(), String> {
        self.nodes.ip(&format!("link set wire{number} up"))?;
        client.ip("link set wire up")?;
        client.ip(&format!("route replace {NODES} via 10.77.{number}.1"))
    }

    /// Cuts the wire of the first client.
    pub(crate) fn cut(&self, place: Cut) {
        let cut = match place {
            Cut::Near => self.first.ip("link set wire down"),
            Cut::Far => self.nodes.ip("link set wire1 down"),
        };
        cut.expect("a wire that was up");
    }

    /// The first client's attempts to connect to this port fail immediately, and its connections there fall silent.
    pub(crate) fn refuse_port(&self, port: u16) {
        self.first.ip(&format!("rule add ipproto tcp dport {port} prohibit")).expect("a rule");
    }

    /// All that this port sends to the first client vanishes.
    pub(crate) fn drop_port(&self, port: u16) {
        self.nodes.ip(&format!("rule add to 10.77.1.2 ipproto tcp sport {port} blackhole")).expect("a rule");
    }

    pub(crate) fn mend(&self) {
        self.join(1, &self.first).expect("a wire as it was");
    }

    /// Runs a command to its end among the nodes.
    pub(crate) fn asked(&self, command: &Command) -> String {
        finish(&mut self.nodes.runs(command)).stdout
    }
}

/// A bridge in a namespace of its own. The hosts on it reach each other and nothing else.
pub(crate) struct Switch(Host);

impl Switch {
    pub(crate) fn make() -> Result<Switch, String> {
        let host = Host::make("switch")?;
        host.ip("link add name lan up type bridge")?;
        host.ip("link add name island up type bridge")?;
        Ok(Switch(host))
    }

    /// From now on the host with this address reaches only others that are cut off. Nobody is told.
    #[allow(dead_code, reason = "only libraries.rs uses it")]
    pub(crate) fn cut_off(&self, address: &str) {
        self.0.ip(&format!("link set {address} master island")).expect("a host on the switch");
    }

    #[allow(dead_code, reason = "only libraries.rs uses it")]
    pub(crate) fn mend(&self, address: &str) {
        self.0.ip(&format!("link set {address} master lan")).expect("a host on the switch");
    }

    /// Makes a host with this IPv4 address in a /24 network.
    pub(crate) fn plug(&self, address: &str) -> Result<Host, String> {
        let host = Host::make(address)?;
        self.0.ip(&format!(
            "link add name {address} up master lan type veth peer name wire netns {}",
            host.0
        ))?;
        host.ip(&format!("addr add {address}/24 dev wire"))?;
        host.ip("link set wire up")?;
        Ok(host)
    }
}
