//! Rolling upgrades from the last release, and a rollback to it, while the command and all libraries work.

mod load;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use palisade_client::ClientConfig;
use palisade_client::blocking::Client;
use rustix::process::Signal;

use self::load::{Load, TTL, under_load};
use super::driver::Driver;
use super::language::{Language, in_tree, succeeds};
use super::rust;
use super::stage::Proxy;
use crate::support::asking::until_newest;
use crate::support::releases::last_release;
use crate::support::shell::has;
use crate::support::{Cluster, PATIENCE, finish, half_the_host, our_program, program, until};

/// The log is short, so that a node which was away needs a snapshot.
const SETTINGS: &str = "snapshot_bytes = 262144\nsegment_bytes = 1048576";
/// The cluster version of the last release.
const HOLD: &str = "hold_version = 12\n";
const AGREED: &str = "palisade_states_agreed_total";

#[test]
#[ignore = "needs the last release"]
fn an_upgrade_under_load_costs_no_holder_its_lock() {
    upgrade(1, None);
}

#[test]
#[ignore = "needs the last release"]
fn an_upgrade_of_two_shards_costs_no_holder_its_lock() {
    upgrade(2, None);
}

#[test]
#[ignore = "needs the last release"]
fn an_upgrade_of_a_restored_cluster_costs_no_holder_its_lock() {
    upgrade(1, Some(""));
}

#[test]
#[ignore = "needs the last release"]
fn an_upgrade_of_a_cluster_that_is_far_ahead_of_the_date_costs_no_holder_its_lock() {
    upgrade(2, Some(&format!("--epoch-floor {}", 1_u64 << 60)));
}

/// Lets the release restore the cluster from a backup, with these options.
fn restore(cluster: &mut Cluster, release: &Path, options: &str) {
    (1..=3).for_each(|node| cluster.start_node_of(node, &release.join("palisade")));
    cluster.prints("./old --timeout 1m set kept v; ./old backup first");
    cluster.kill_all();
    let peers = [1, 2, 3].map(|node| format!("{node}={}", cluster.endpoint(node))).join(",");
    cluster.prints(&format!(
        "for n in 1 2 3; do
            ./old restore first {options} --keep-old --no-wait --cluster test --peers {peers} --node $n node-$n
        done"
    ));
}

/// The numbers rise across the upgrade, and after each rollback to volumes from before or after it.
fn upgrade(shards: u16, restore_options: Option<&str>) {
    let Some(release) = last_release() else { return };
    let (source, ours) = (released_drivers(&release), Path::new(our_program()));
    let _half = half_the_host();
    let mut cluster = Cluster::format_released(&release, shards, SETTINGS);
    if let Some(options) = restore_options {
        restore(&mut cluster, &release, options);
    }
    let mut site = Site::start(cluster, &release);
    let used = site.cluster.use_numbers();
    site.cluster.save_volumes("before");
    let mut drivers = site.http_drivers(source);
    drivers.push(Driver::start(&mut site.with_endpoints(&release.join("rust-driver")), "Rust", TTL));
    under_load(&mut site, "./old", &drivers, |site, load| {
        site.roll_nodes(ours, load);
        until_newest(&site.cluster, shards.into());
        load.until_renewed();
        site.roll_proxies(ours, load);
    });

    let mut used = site.cluster.use_numbers_above(&used);
    site.cluster.save_volumes("after");
    for volumes in ["after", "before"] {
        let lost = site.cluster.use_numbers_above(&used);
        site.cluster.roll_back(volumes, &[1, 2, 3]);
        until_newest(&site.cluster, shards.into());
        used = site.cluster.use_numbers_above(&lost);
    }
}

/// This load has today's command and libraries, so they also meet the release's nodes and proxies.
#[test]
#[ignore = "needs the last release"]
fn a_rollback_with_hold_version_keeps_the_holders_and_what_the_new_nodes_wrote() {
    let Some(release) = last_release() else { return };
    let (old, ours) = (release.join("palisade"), Path::new(our_program()));
    let _half = half_the_host();
    let cluster = Cluster::format_released(&release, 1, SETTINGS);
    let file = cluster.node_dir(2).join("palisade.toml");
    std::fs::write(&file, HOLD.to_owned() + &std::fs::read_to_string(&file).unwrap()).unwrap();
    let mut site = Site::start(cluster, &release);
    let (mut drivers, endpoints) = (site.http_drivers(&in_tree(".")), site.cluster.endpoints());
    drivers.push(Driver::on_thread(
        |input, output| rust::serve(false, endpoints, input, output),
        "Rust",
        TTL,
        serde_json::json!({}),
    ));
    under_load(&mut site, "palisade", &drivers, |site, load| {
        site.roll_nodes(ours, load);
        site.roll_proxies(ours, load);
        site.cluster.prints(
            "palisade set mode safe; palisade once nightly --slot a -- palisade note set done
            palisade once paused --slot a -- true; palisade job pause paused --reason moving
            palisade reserve deploy --advisory --reservation run-7 --reason release; palisade backup saved",
        );
        site.roll_nodes(&old, load);
        load.until_renewed();
        site.roll_proxies(&old, load);
    });
    let cluster = &site.cluster;
    let read = "./old get mode; echo; ./old once nightly --slot a -- echo again; ./old note get nightly";
    assert_eq!(cluster.prints(read), "safe\ndone");
    cluster.ends("./old once paused --slot b -- echo ran", 75, "moving");
    cluster.ends("./old lock -n --advisory deploy -- echo ran", 1, "run-7");
    has(&cluster.prints("./old backup --verify saved"), "can be restored");
}

/// A copy of the release's source, in which the drivers of its HTTP libraries are built.
fn released_drivers(release: &Path) -> &'static Path {
    static SOURCE: OnceLock<PathBuf> = OnceLock::new();
    SOURCE.get_or_init(|| {
        let source = Path::new(env!("CARGO_TARGET_TMPDIR")).join("released");
        let script = r#"rm -rf "$0"; mkdir "$0"; cp -r package.json net "$0"; ln -s "$1" "$0""#;
        let mut copy = program("sh");
        copy.args(["-ec", script]).arg(&source).arg(in_tree("node_modules"));
        succeeds(copy.current_dir(release.join("source")));
        Language::installed().into_iter().for_each(|language| language.build(&source));
        source
    })
}

/// Three nodes and two proxies.
struct Site {
    cluster: Cluster,
    proxies: Vec<Proxy>,
}

impl Site {
    fn start(mut cluster: Cluster, release: &Path) -> Site {
        let old = release.join("palisade");
        (1..=3).for_each(|node| cluster.start_node_of(node, &old));
        let mut site = Site { cluster, proxies: Vec::new() };
        site.until_ready();
        // The load has more keys than these limits, so both builds evict records.
        site.until_succeeds("./old limits set idle-keys=20 resource-claims=40");
        site.proxies = [5, 6].map(|place| site.proxy(&old, site.cluster.endpoint(place))).into();
        site
    }

    fn with_endpoints(&self, build: &Path) -> Command {
        let mut command = program(build);
        command.env("PALISADE_ENDPOINTS", self.cluster.endpoints().join(","));
        command
    }

    fn proxy(&self, build: &Path, address: String) -> Proxy {
        let mut proxy = Proxy::start(self.with_endpoints(build), address);
        proxy.until_serving();
        proxy
    }

    fn http_drivers(&self, source: &Path) -> Vec<Driver> {
        let urls = Vec::from_iter(self.proxies.iter().map(|proxy| format!("http://{}", proxy.address)));
        let start = |language: Language| {
            let mut driver = language.driver_of(source);
            Driver::start(driver.env("PALISADE_URL", urls.join(",")), &format!("{language:?}"), TTL)
        };
        Language::installed().into_iter().map(start).collect()
    }

    fn until_succeeds(&self, line: &str) {
        until(line, || (finish(&mut self.cluster.shell(line)).code == Some(0)).then_some(()));
    }

    fn until_ready(&self) {
        for node in 1..=3 {
            self.cluster.until_listening(node);
            until("a node is ready", || self.cluster.ask(node, "/readyz").contains(" 200 ").then_some(()));
        }
    }

    /// Restarts each node with this build, as the manual says. Both builds lead the mixed cluster, and the first node
    /// gets a snapshot from the other build.
    fn roll_nodes(&mut self, build: &Path, load: &Load) {
        for (node, leader) in [(1, 1), (2, 3), (3, 1)] {
            self.until_succeeds(&format!("./old status --may-restart {node}"));
            self.cluster.stop_node(node);
            if node == 1 {
                self.write_ballast(600);
            }
            self.cluster.start_node_of(node, build);
            self.until_ready();
            if node == 1 {
                self.until_rises(node, "palisade_snapshots_installed_total", 0);
            }
            // Under load, a transfer can fail.
            self.until_succeeds(&format!("./old transfer --to {leader}"));
            load.until_further();
            // A node whose state differs from that of the others stops.
            let agreed = [1, 2, 3].map(|node| (node, self.cluster.metric(node, AGREED)));
            self.write_ballast(40);
            agreed.into_iter().for_each(|(node, before)| self.until_rises(node, AGREED, before));
        }
    }

    /// Each value adds 15 kB to the log.
    fn write_ballast(&self, values: usize) {
        let mut config = ClientConfig::new(self.cluster.endpoints());
        config.call_timeout = PATIENCE;
        let client = Client::connect(config).expect("a client");
        let session = client.default_session().expect("a session");
        (0..values).for_each(|value| session.put("ballast", vec![value as u8; 15_000]).expect("a put"));
        client.close().expect("a close");
    }

    fn until_rises(&self, node: u16, metric: &str, before: u64) {
        until(metric, || (self.cluster.metric(node, metric) > before).then_some(()));
    }

    fn roll_proxies(&mut self, build: &Path, load: &Load) {
        for index in 0..self.proxies.len() {
            let Proxy { process, address, .. } = &mut self.proxies[index];
            process.signal(Signal::TERM);
            assert!(process.wait().success(), "{}", process.stderr());
            let address = address.clone();
            self.proxies[index] = self.proxy(build, address);
            load.until_further();
        }
    }
}
