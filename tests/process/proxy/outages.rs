//! What a proxy reports when it has no cluster, and when its cluster is at a limit.

use super::kit::Proxy;
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster, until};

const LOST: &str = "this proxy cannot reach the cluster";
const BACK: &str = "this proxy reaches the cluster again";

fn until_logged(proxy: &Proxy, words: &str) -> String {
    until(words, || Some(proxy.process.stderr()).filter(|log| log.contains(words)))
}

#[test]
fn a_proxy_without_a_cluster_says_why_and_shows_details_only_to_known_callers() {
    let _one = one_cluster();
    let mut cluster = super::cluster();
    let early = Proxy::start(&cluster, "early", "");
    assert_eq!(early.tcp().retrying().metric("ready"), 1);
    cluster.kill_all();
    let late = Proxy::start(&cluster, "late", "");
    for proxy in [&early, &late] {
        let log = until_logged(proxy, LOST);
        (1..=3).for_each(|node| has(&log, &format!("{}: ", cluster.endpoint(node))));
        assert_eq!(proxy.tcp().metric("ready"), 0);
        let probe = proxy.get("/readyz");
        has(&probe.text, "can connect to 0 of 3 node addresses");
        assert!(probe.status == 503 && !probe.text.contains("127.0.0.1"), "{probe:?}");
    }
    has(&early.get("/status").ok()["outage"].to_string(), &cluster.endpoint(2));
    has(&early.get("/metrics").text, "palisade_proxy_connections ");
    for mut unknown in [late.tcp(), early.tcp().with("Authorization: Bearer unknown")] {
        let text = unknown.get("/metrics").text;
        let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(series, ["palisade_proxy_ready 0"]);
    }

    cluster.start_all();
    for proxy in [&early, &late] {
        let log = until_logged(proxy, BACK);
        assert_eq!([LOST, BACK].map(|line| log.matches(line).count()), [1, 1], "{log}");
        assert_eq!(proxy.tcp().retrying().metric("ready"), 1);
    }
}

#[test]
fn a_limit_is_a_warning_and_takes_no_proxy_out_of_its_load_balancer() {
    let _one = one_cluster();
    let cluster = super::cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    cluster.prints("palisade limits set sessions=1");
    proxy.holder("only");
    let probe =
        until("a warning", || Some(proxy.get("/readyz")).filter(|it| it.text.starts_with("warning: ")));
    assert!(probe.status == 200 && probe.text.ends_with("\nready\n"), "{probe:?}");
    assert_eq!(proxy.get("/readyz/traffic").text, "ready\n");
    assert_eq!(proxy.tcp().metric("ready"), 1);
}

#[test]
fn a_proxy_that_finds_the_leader_at_its_connection_limit_still_takes_traffic() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("connections_max = 8");
    let hold = |n| cluster.spawn(&format!("palisade --timeout 600s lock --advisory job{n} -- sleep 600"));
    let _holders: Vec<_> = (0..12).map(hold).collect();
    // A proxy that connects before the holders gets a connection.
    let proxy = until("a proxy is rejected", || {
        let proxy = Proxy::start(&cluster, "a", "");
        (0..3).any(|_| proxy.get("/readyz").text.contains("not ready: the leader is at its")).then_some(proxy)
    });
    until("it takes traffic", || (proxy.get("/readyz/traffic").status == 200).then_some(()));
}
