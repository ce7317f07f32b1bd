//! A tie that breaks while a new leader cannot commit its first record, and so has not applied the log.

use palisade_types::ClusterVersion;
use serde_json::json;

use super::Machines;
use crate::proxy::kit::Proxy;
use crate::support::asking::{all_at, run};
use crate::support::{half_the_host, until};

#[test]
fn a_broken_tie_lifts_no_quarantine_at_a_leader_that_does_not_serve_yet() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start("") else { return };
    let proxy = Proxy::start(&machines.cluster, "ties", "");
    let post = |path: &str, body| proxy.tcp().retrying().post(path, &body).ok();
    run(all_at(&machines.cluster, ClusterVersion::NEWEST));
    // With its shorter log, this node never becomes a candidate.
    machines.cluster.kill_node(2);
    let claim = json!({"key": "k", "advisory": true, "quarantine": true, "open": {"ttl_ms": 300_000}});
    let (session, mut tie) = (post("/v1/locks/acquire", claim)["session"].take(), proxy.unix());
    assert_eq!(tie.post("/v1/sessions/tie", &json!({"session": session})).status, 200);

    machines.cluster.kill_all();
    machines.cluster.start_node(2);
    until("it has read its log", || machines.cluster.log_of(2).contains("participating").then_some(()));
    // It can still vote, but cannot accept a record.
    machines.disk(2).hang("wal-");
    machines.cluster.start_node(1);
    until("node 1 leads", || {
        let (hangs, leads) = (machines.disk(2).hanging() > 0, machines.cluster.log_of(1).contains("leading"));
        // A write from its start would hold back its vote.
        if hangs && !leads {
            machines.disk(2).heal();
            machines.disk(2).hang("wal-");
        }
        leads.then_some(())
    });
    let requests = || machines.cluster.metric(1, "palisade_requests_total");
    let before = requests();
    drop(tie);
    until("the proxy has tried to close", || (requests() > before).then_some(()));

    machines.disk(2).heal();
    until("the proxy has an answer", || (proxy.tcp().metric("ties") == 0).then_some(()));
    assert_eq!(post("/v1/locks/describe", json!({"key": "k"}))["holding"], 1);
}
