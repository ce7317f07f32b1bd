//! Each limit is put into a cluster in another network namespace, and the report must name it. Other load on the machine
//! would be a limit too, so these tests run alone.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use palisade_disk_faults::Disk;
use rustix::process::Signal;
use serde_json::Value;

use super::{APPLY, SETTINGS, TOKEN, bench, figures, start_with_credentials};
use crate::support::network::{Host, NODES, Network};
use crate::support::{Cluster, Process, finish, note, until};

const RATE: u64 = 500;
/// A stalled part stops and works in turn, for these times.
const STALL: Duration = Duration::from_millis(200);
const WORK: Duration = Duration::from_millis(50);

struct Site {
    cluster: Cluster,
    disks: Vec<Disk>,
    network: Network,
}

impl Site {
    fn start(has_faulty_disks: bool) -> Option<Site> {
        let network = Network::make()?;
        let cluster = Cluster::format_within(&network.nodes, NODES, SETTINGS);
        let mut site = Site { cluster, disks: Vec::new(), network };
        site.cluster.prints(r#"sed -i "/^insecure/d; s|\"\.\./|\"$PWD/|" node-?/palisade.toml"#);
        for node in (1..=3).filter(|_| has_faulty_disks) {
            let (at, below) = (site.cluster.node_dir(node), site.cluster.path(&format!("disk-{node}")));
            fs::create_dir(&below)
                .and_then(|()| fs::rename(&at, below.join(Disk::NAMED)))
                .expect("a directory");
            fs::create_dir(&at).expect("a directory");
            site.disks.push(
                Disk::mount(&below, &at).map_err(|why| note(&format!("SKIPPED: no FUSE: {why}"))).ok()?,
            );
        }
        start_with_credentials(&mut site.cluster, NODES);
        let apply = site.cluster.shell(APPLY);
        until("the policy", || (finish(&mut site.at_client(&apply)).code == Some(0)).then_some(()));
        Some(site)
    }

    fn at_client(&self, command: &Command) -> Command {
        let mut command = self.network.first.runs(command);
        command.current_dir(self.cluster.path("."));
        command
    }

    /// `limit` is called again and again, from the end of the first counted second to the end of the last.
    fn is_limited_by(&self, cause: &str, mut limit: impl FnMut(&Process)) -> Value {
        let work = format!("sustain small {TOKEN} --rate {RATE} --setup-rate 5000 --duration 6 --json");
        let mut run = Process::start(&mut self.at_client(&bench(&self.cluster, &work)));
        until("the first second", || {
            (run.stderr().contains("cycles/s") || run.ended().is_some()).then_some(())
        });
        while run.ended().is_none() && !run.stderr().contains("closing") {
            limit(&run);
            sleep(WORK);
        }
        let status = run.wait();
        let report = figures(&run.finished(status));
        println!("{}", report["limit"]);
        assert_eq!((status.code(), report["limit"]["cause"].as_str()), (Some(3), Some(cause)), "{report}");
        report
    }

    fn is_limited_by_link(&self, host: &Host, link: &str) -> Value {
        let mut shape = Some(format!("tc qdisc add dev {link} root tbf rate 600kbit burst 64kb limit 1mb"));
        self.is_limited_by("network", |_| {
            if let Some(shape) = shape.take() {
                let end = finish(&mut host.runs(&self.cluster.shell(&shape)));
                assert_eq!(end.code, Some(0), "{}", end.stderr);
            }
        })
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.cluster.kill_all();
        self.disks.clear();
    }
}

fn stall(process: &Process) {
    process.signal(Signal::STOP);
    sleep(STALL);
    process.signal(Signal::CONT);
}

#[test]
#[ignore = "needs root and an idle machine: .ci/long calls it"]
fn slow_disks_are_named() {
    let Some(site) = Site::start(true) else { return };
    site.is_limited_by("disk", |_| {
        site.disks.iter().for_each(|disk| disk.hang("wal-"));
        sleep(STALL);
        site.disks.iter().for_each(Disk::heal);
    });
}

#[test]
#[ignore = "needs root and an idle machine: .ci/long calls it"]
fn a_narrow_link_between_the_nodes_is_named() {
    let Some(site) = Site::start(false) else { return };
    let limit = &site.is_limited_by_link(&site.network.nodes, "lo")["limit"];
    assert!(limit["peer_network_ms"].as_f64() > limit["client_network_ms"].as_f64());
}

#[test]
#[ignore = "needs root and an idle machine: .ci/long calls it"]
fn a_narrow_link_to_the_leader_is_named() {
    let Some(site) = Site::start(false) else { return };
    let limit = &site.is_limited_by_link(&site.network.first, "wire")["limit"];
    assert!(limit["client_network_ms"].as_f64() > limit["peer_network_ms"].as_f64());
}

#[test]
#[ignore = "needs root and an idle machine: .ci/long calls it"]
fn a_leader_that_lacks_cpu_time_is_named() {
    let Some(site) = Site::start(false) else { return };
    let status =
        finish(&mut site.at_client(&site.cluster.shell("palisade --credentials team --json status")));
    let mut nodes = status.stdout.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let leader = nodes.find(|node| node["role"] == "leader").and_then(|node| node["node"].as_u64());
    site.is_limited_by("thread", |_| stall(site.cluster.process(leader.expect("a leader") as u16)));
}

#[test]
#[ignore = "needs root and an idle machine: .ci/long calls it"]
fn a_generator_that_lacks_cpu_time_is_named_and_does_not_catch_up() {
    let Some(site) = Site::start(false) else { return };
    let report = site.is_limited_by("generator", stall);
    assert!(report["skipped"].as_u64() > Some(RATE), "{report}");
}
