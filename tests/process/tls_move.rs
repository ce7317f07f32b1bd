//! A cluster under load goes from plain connections to required certificates, and then to another authority.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

use palisade_client::{Client, ClientConfig, Credentials};
use rustix::process::Signal;

use crate::forming::until_says;
use crate::snapshots::run;
use crate::support::{Cluster, finish, one_cluster, until};
use crate::tls_kit::{
    FILES, Link, authority, certify, certify_client, configure, https, trust, until_logged,
};

/// A client that holds one lock all the time, and takes another over and over.
struct Load {
    cycles: Arc<AtomicU64>,
    stops: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    fn start(cluster: &Cluster, credentials: Option<&'static str>) -> Load {
        let mut config = ClientConfig::new(cluster.endpoints());
        config.credentials =
            credentials.map(|dir| Credentials::from_dir(cluster.path(dir)).expect("credentials"));
        let (cycles, stops) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, stop) = (Arc::clone(&cycles), Arc::clone(&stops));
        let work = async move {
            let client = Client::connect(config).expect("a client");
            let session = client.session().ttl(Duration::from_secs(30)).open().await.expect("a session");
            let key = credentials.unwrap_or("plain");
            let held = session.advisory(key).acquire().await.expect("a grant");
            while !stop.load(Relaxed) {
                let guard = session.advisory("contended").acquire().await.expect("a grant");
                guard.release().await.expect("a release");
                assert!(held.is_valid());
                count.fetch_add(1, Relaxed);
            }
            let rival = client.session().open().await.expect("a session");
            assert!(
                rival.advisory(key).try_acquire().await.expect("an answer").is_none(),
                "it is still held"
            );
            held.release().await.expect("a release");
        };
        let load = Load { cycles, stops, thread: std::thread::spawn(|| run(work)) };
        load.goes_on();
        load
    }

    fn goes_on(&self) {
        let before = self.cycles.load(Relaxed);
        until("more grants", || {
            assert!(!self.thread.is_finished(), "a client has failed");
            (self.cycles.load(Relaxed) > before + 3).then_some(())
        });
    }

    fn end(self) {
        self.stops.store(true, Relaxed);
        self.thread.join().expect("no grant was lost");
    }
}

fn roll(cluster: &mut Cluster, key: &str, value: &str, loads: &[&Load]) {
    for node in 1..=3 {
        configure(cluster, node, key, value);
        cluster.stop_node(node);
        cluster.start_node(node);
        until_says(cluster.base() + node, "/readyz", " 200 ");
        until("both links", || (cluster.log_of(node).matches("linked to a peer").count() >= 2).then_some(()));
        let is_plain = cluster.log_of(node).contains("the link is plain");
        assert!(!is_plain || (value == "accept" && node < 3), "only a peer without TLS is dialled without");
        loads.iter().for_each(|load| load.goes_on());
    }
}

#[test]
fn no_grant_is_lost_on_the_way_to_required_certificates_and_to_another_authority() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_with(&format!("{FILES}client_certificates = \"optional\""));
    let (old, new) = (authority(&cluster, "old"), authority(&cluster, "new"));
    (1..=3).for_each(|node| drop(certify(&cluster, &old, node, 90)));
    certify_client(&cluster, &old, "app", 3_600);

    let plain = Load::start(&cluster, None);
    roll(&mut cluster, "tls", "accept", &[&plain]);
    let (anonymous, app) = (Load::start(&cluster, Some("old")), Load::start(&cluster, Some("app")));
    let without_plain_clients = || {
        let status = finish(cluster.command(["status", "--credentials"]).arg(cluster.path("app")));
        status.stdout.matches("tls accept (plain clients: 0,").count()
    };
    assert!(without_plain_clients() < 3);
    plain.end();
    until("no plain client is left", || (without_plain_clients() == 3).then_some(()));
    roll(&mut cluster, "tls", "require", &[&anonymous, &app]);
    anonymous.end();
    roll(&mut cluster, "client_certificates", "required", &[&app]);

    let mut left_behind =
        Link::client(&cluster.endpoint(1), &certify_client(&cluster, &old, "late", 3_600), "");
    let counts = |text| [1, 2, 3].map(|node| cluster.log_of(node).matches(text).count());
    let lost = counts("the link to a peer is lost");
    let on_each = |change: &dyn Fn(u16)| {
        for node in 1..=3 {
            let before = counts("new certificates are in use");
            change(node);
            cluster.signal_node(node, Signal::HUP);
            until("the new files", || (counts("new certificates are in use") != before).then_some(()));
            app.goes_on();
        }
    };
    trust(&cluster, &cluster.path("app"), &["old", "new"]);
    on_each(&|node| trust(&cluster, &cluster.node_dir(node).join("tls"), &["old", "new"]));
    let renewed = certify_client(&cluster, &new, "app", 3_600);
    let mut moved = Link::client(&cluster.endpoint(1), &renewed, "");
    on_each(&|node| drop(certify(&cluster, &new, node, 90)));
    assert!(left_behind.is_served());
    on_each(&|node| trust(&cluster, &cluster.node_dir(node).join("tls"), &["new"]));
    assert_eq!(left_behind.kind(), None);
    until_logged(&cluster, 1, "authority is no longer trusted");
    assert!(moved.is_served());
    let metrics = https(&cluster, 1, &renewed, "/metrics");
    assert!(metrics.contains(new.certificate().serial()) && !metrics.contains(old.certificate().serial()));
    assert_eq!(counts("the link to a peer is lost"), lost, "links made under the old authority stay");

    cluster.kill_and_restart(1);
    until_says(cluster.base() + 1, "/readyz", " 200 ");
    app.goes_on();
    app.end();
}
