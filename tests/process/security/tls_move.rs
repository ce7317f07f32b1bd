//! A cluster under load goes from plain connections to required certificates, and then to another authority.

use std::cell::RefCell;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use palisade_client::{
    AuthenticationCause, CallError, Client, ClientConfig, CredentialFiles, Credentials, Selector, WatchItem,
    blocking,
};
use palisade_tls::issue::{Authority, create_token};
use rustix::process::Signal;

use crate::cluster::forming::until_says;
use crate::support::tls_kit::{
    FILES, Link, authority, certify, certify_client, configure, https, trust, until_logged,
};
use crate::support::{Cluster, finish, half_the_host, note, until};

/// A client that starts plain. It holds, awaits and watches one lock all the time, and takes another over and over.
struct Load {
    client: blocking::Client,
    progress: Arc<Progress>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Progress {
    cycles: AtomicU64,
    longest_ms: AtomicU64,
    stops: AtomicBool,
}

async fn work(client: &Client, key: &str, name: &str, progress: &Progress) {
    let open = async || client.session().ttl(Duration::from_secs(30)).open().await.expect("a session");
    let (session, rival) = (open().await, open().await);
    let held = session.advisory(key).acquire().await.expect("a grant");
    let (tell, mut queued) = tokio::sync::mpsc::unbounded_channel();
    let waiter = tokio::spawn(rival.advisory(key).on_queued(move |at| tell.send(at).unwrap_or(())).acquire());
    queued.recv().await.expect("a place");
    let mut watch = client.watch(Selector::prefix(key).expect("a prefix")).start();
    while !matches!(watch.next().await.expect("an item"), WatchItem::Listed { .. }) {}

    while !progress.stops.load(Relaxed) {
        let began = Instant::now();
        let guard = session.advisory("contended").acquire().await.expect("a grant");
        guard.release().await.expect("a release");
        assert!(held.is_valid() && !waiter.is_finished());
        progress.longest_ms.fetch_max(began.elapsed().as_millis() as u64, Relaxed);
        progress.cycles.fetch_add(1, Relaxed);
    }

    assert_eq!(client.describe(key).await.expect("an answer").value.epoch, held.fence().epoch());
    let actors = client.key_actors(key).await.expect("an answer").value;
    assert!(actors.len() == 2 && actors.iter().any(|(session, _)| *session == held.session()));
    assert!(actors.iter().all(|(_, actor)| actor.name.as_str() == name), "{actors:?}");
    held.release().await.expect("a release");
    let _next = waiter.await.expect("a task").expect("the wait was kept");
    loop {
        match watch.next().await.expect("the watch was kept") {
            WatchItem::Change { .. } => return,
            item => assert!(matches!(item, WatchItem::Progress { .. }), "{item:?}"),
        }
    }
}

impl Load {
    /// Its sessions must have this name in the end.
    fn start(cluster: &Cluster, key: &'static str, name: &'static str) -> Load {
        let client = blocking::Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
        let progress = Arc::<Progress>::default();
        let (clone, shared) = (client.clone(), Arc::clone(&progress));
        let thread =
            std::thread::spawn(move || clone.wait_for(async |client| work(client, key, name, &shared).await));
        let load = Load { client, progress, thread };
        load.goes_on();
        load
    }

    fn takes(&self, credentials: Credentials, name: &str) {
        self.client.use_credentials(credentials).expect("good credentials");
        let report = self.client.wait_for(async |client| client.whoami().await).expect("an answer");
        assert_eq!(report.value.caller.name().as_str(), name);
        self.goes_on();
    }

    fn refuses(&self, credentials: Credentials, cause: AuthenticationCause, text: &str) {
        let result = self.client.use_credentials(credentials);
        let Err(CallError::Authentication(error)) = result else { panic!("{text}: {result:?}") };
        assert!(error.cause == cause && error.text.to_string().contains(text), "{error:?}");
        self.goes_on();
    }

    fn goes_on(&self) {
        let before = self.progress.cycles.load(Relaxed);
        until("more grants", || {
            assert!(!self.thread.is_finished(), "a client has failed");
            (self.progress.cycles.load(Relaxed) > before + 3).then_some(())
        });
    }

    fn end(self) {
        self.progress.stops.store(true, Relaxed);
        until("the last checks", || self.thread.is_finished().then_some(()));
        self.thread.join().expect("no grant was lost");
    }
}

/// The files of a directory and a token, by their names in the cluster's directory.
fn files(cluster: &Cluster, dir: Option<&str>, token: Option<&str>) -> Credentials {
    let mut files = dir.map(|dir| CredentialFiles::in_dir(cluster.path(dir))).unwrap_or_default();
    files.token = token.map(|token| cluster.path(token));
    Credentials::read(files).expect("credentials")
}

/// Prints the longest cycle since the last report.
fn report(phase: &str, loads: &[&Load]) {
    loads.iter().for_each(|load| load.goes_on());
    let longest = loads.iter().map(|load| load.progress.longest_ms.swap(0, Relaxed)).fold(0, u64::max);
    note(&format!("longest interruption, {phase}: {longest} ms"));
}

fn restart(cluster: &mut Cluster, node: u16, key: &str, value: &str) {
    configure(cluster, node, key, value);
    cluster.stop_node(node);
    cluster.start_node(node);
    until_says(cluster.base() + node, "/readyz", " 200 ");
    until("both links", || (cluster.log_of(node).matches("linked to a peer").count() >= 2).then_some(()));
}

fn roll(cluster: &mut Cluster, key: &str, value: &str, loads: &[&Load]) {
    for node in 1..=3 {
        restart(cluster, node, key, value);
        let is_plain = cluster.log_of(node).contains("the link to a peer is not encrypted");
        assert!(!is_plain || (value == "accept" && node < 3), "only a peer without TLS is dialled without");
        loads.iter().for_each(|load| load.goes_on());
    }
    report(&format!("rolling restart with {key} = {value}"), loads);
}

#[test]
fn credentials_that_would_cost_the_locks_are_an_error_and_change_nothing() {
    use AuthenticationCause::{NoTls, Refused, Untrusted};
    let _half = half_the_host();
    let mut cluster = Cluster::format(&format!("{FILES}tls = \"accept\"\ntokens = \"../tokens\""));
    let (ca, foreign) = (authority(&cluster, "ca"), authority(&cluster, "foreign"));
    (1..=3).for_each(|node| drop(certify(&cluster, &ca, node, 90)));
    certify_client(&cluster, &ca, "app", 3_600);
    certify_client(&cluster, &foreign, "stranger", 3_600);
    trust(&cluster, &cluster.path("stranger"), &["ca"]);
    let [token, _] = ["token", "wrong"].map(|file| create_token(&cluster.path(file)).unwrap());
    fs::write(cluster.path("tokens"), format!("nightly {}\n", token.hash())).unwrap();
    cluster.start_all();
    let load = Load::start(&cluster, "job", "token:nightly");

    load.refuses(files(&cluster, Some("foreign"), None), Untrusted, "a CA that this client does not trust");
    load.refuses(files(&cluster, Some("stranger"), None), Refused, "certificate");
    load.refuses(files(&cluster, Some("ca"), Some("wrong")), Refused, "does not know the token");
    // One follower is enough to refuse, unless it is down.
    restart(&mut cluster, 3, "tls", "off");
    load.refuses(files(&cluster, Some("app"), None), NoTls, "TLS");
    cluster.stop_node(3);
    load.takes(files(&cluster, Some("ca"), Some("token")), "token:nightly");
    load.refuses(files(&cluster, None, Some("token")), NoTls, "cannot switch to unencrypted connections");
    load.refuses(files(&cluster, Some("app"), None), Refused, "the name token:nightly");
    load.end();
}

#[test]
fn no_grant_is_lost_on_the_way_to_required_certificates_and_to_another_authority() {
    let _half = half_the_host();
    let mut cluster =
        Cluster::start_with(&format!("tls = \"off\"\n{FILES}client_certificates = \"optional\""));
    let (old, new) = (authority(&cluster, "old"), authority(&cluster, "new"));
    (1..=3).for_each(|node| drop(certify(&cluster, &old, node, 90)));
    certify_client(&cluster, &old, "app", 3_600);

    let [app, stepwise] = ["app", "stepwise"].map(|key| Load::start(&cluster, key, "cn:app"));
    let loads = [&app, &stepwise];
    roll(&mut cluster, "tls", "off", &loads);
    roll(&mut cluster, "tls", "accept", &loads);
    let without_plain_clients = || {
        let status = finish(cluster.command(["status", "--credentials"]).arg(cluster.path("app")));
        status.stdout.matches("tls accept (plain clients: 0,").count()
    };
    assert!(without_plain_clients() < 3);
    app.takes(files(&cluster, Some("app"), None), "cn:app");
    stepwise.takes(files(&cluster, Some("old"), None), "anonymous");
    until("no plain client is left", || (without_plain_clients() == 3).then_some(()));
    report("clients move to TLS", &loads);
    roll(&mut cluster, "tls", "require", &loads);
    stepwise.takes(files(&cluster, Some("app"), None), "cn:app");
    report("a client gets a certificate", &loads);
    roll(&mut cluster, "client_certificates", "required", &loads);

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
            loads.iter().for_each(|load| load.goes_on());
        }
    };
    trust(&cluster, &cluster.path("app"), &["old", "new"]);
    on_each(&|node| trust(&cluster, &cluster.node_dir(node).join("tls"), &["old", "new"]));
    let renewed = certify_client(&cluster, &new, "app", 3_600);
    let mut moved = Link::client(&cluster.endpoint(1), &renewed, "");
    let serials = RefCell::new(Vec::new());
    on_each(&|node| serials.borrow_mut().push(certify(&cluster, &new, node, 90)));
    assert!(left_behind.is_served());
    until_logged(&cluster, 1, &format!("in use serial={:?} authorities=2", serials.borrow()[0]));
    let connections = |of: &Authority| {
        let series = format!("palisade_certificate_connections{{issuer={:?}}} ", of.certificate().label());
        let metrics = https(&cluster, 1, &renewed, "/metrics");
        metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok())
    };
    until("one client uses the old authority", || (connections(&old) == Some(1)).then_some(()));
    assert!(connections(&new) >= Some(1));
    cluster.signal_node(1, Signal::HUP);
    let late = left_behind.tls.sock.local_addr().unwrap();
    until_logged(&cluster, 1, &format!("connections=1 oldest=\"cn:late at {late}\""));
    assert_eq!(counts("the link to a peer is lost"), lost, "a new certificate ends no link");
    on_each(&|node| trust(&cluster, &cluster.node_dir(node).join("tls"), &["new"]));
    assert_eq!(left_behind.kind(), None);
    until_logged(&cluster, 1, "CA is no longer trusted");
    assert!(moved.is_served());
    until("none uses it", || connections(&old).is_none().then_some(()));
    let metrics = https(&cluster, 1, &renewed, "/metrics");
    assert!(metrics.contains(new.certificate().serial()) && !metrics.contains(old.certificate().serial()));
    until("every link of the old authority has ended", || {
        counts("the link to a peer is lost")
            .iter()
            .zip(lost)
            .all(|(now, before)| *now >= before + 2)
            .then_some(())
    });
    report("another authority", &loads);

    cluster.kill_and_restart(1);
    until_says(cluster.base() + 1, "/readyz", " 200 ");
    report("a node is killed", &loads);
    app.end();
    stepwise.end();
}
