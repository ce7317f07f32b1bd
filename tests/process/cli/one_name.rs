//! What `status` and errors say if the endpoints do not list each node, or if only this client has a problem.

use crate::monitoring::advice::{until_advised, until_printed};
use crate::support::network::{NODES, Network};
use crate::support::shell::has;
use crate::support::{Cluster, finish, one_cluster, until};

#[test]
fn a_name_with_several_addresses_gives_scripts_one_line_that_counts_every_node() {
    let _one = one_cluster();
    let Some(_privileged) = Network::make() else { return };
    let cluster = Cluster::start_steady("");
    until_advised(&cluster, 1, "may be restarted");
    for addresses in ["127.0.0.1 127.0.0.2", "127.0.0.1 ::1"] {
        let printed = cluster.prints(&format!(
            "printf '%s all.test\\n' {addresses} > hosts
            unshare --mount sh -ec 'mount --bind hosts /etc/hosts; palisade --endpoints all.test:{} --json status'",
            cluster.port(1)
        ));
        assert_eq!(printed.lines().count(), 1, "{printed}");
        has(&printed, "3 of 3 voters are up");
    }
}

#[test]
fn an_outage_is_counted_among_all_members_whatever_the_endpoints_are() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_steady("");
    until_advised(&cluster, 1, "may be restarted");
    cluster.kill_node(2);
    cluster.kill_node(3);
    let of_first = format!("palisade --timeout 1s --endpoints {}", cluster.endpoint(1));
    for command in ["status", "get k"] {
        let said = until_printed(&cluster, &format!("{of_first} {command}"), "1 of 3 nodes answers");
        has(&said, &cluster.endpoint(3));
    }
    assert_eq!(cluster.prints(&format!("{of_first} status | wc -l")), "1");
    cluster.kill_node(1);
    cluster.ends(
        &format!("{of_first} status >lines"),
        69,
        "this client cannot take a lock: no endpoint answers",
    );
}

fn healthy_leader(network: &Network, cluster: &Cluster) -> u16 {
    until("a healthy cluster", || {
        network.asked(&cluster.command(["status", "--may-restart", "1"])).contains("may be").then_some(())?;
        let status = network.asked(&cluster.command(["--json", "status"]));
        serde_json::from_str::<serde_json::Value>(status.lines().next()?).ok()?["leader"]
            .as_u64()?
            .try_into()
            .ok()
    })
}

#[test]
fn a_client_that_gets_no_answer_from_the_leader_does_not_call_the_cluster_down() {
    let _one = one_cluster();
    let Some(network) = Network::make() else { return };
    let cluster = Cluster::start_within(&network.nodes, NODES);
    network.drop_port(cluster.port(healthy_leader(&network, &cluster)));
    // A relay would help after a few seconds.
    let ask =
        |words| finish(&mut network.first.runs(&cluster.shell(&format!("palisade --timeout 1s {words}"))));
    for words in ["status", "status --may-restart 1"] {
        let end = ask(words);
        let said = end.stdout + &end.stderr;
        assert_ne!(end.code, Some(0), "{said}");
        assert!(!said.contains("grants no locks") && !said.contains("nothing can be locked"), "{said}");
    }
    let end = ask("--json status");
    has(&end.stderr, "this client cannot take a lock");
    has(&end.stderr, "a longer --timeout");
    has(&end.stdout, r#""summary":"unknown: "#);
}

#[test]
fn a_follower_that_only_this_client_cannot_reach_is_not_called_a_weakness_of_the_cluster() {
    let _one = one_cluster();
    let Some(network) = Network::make() else { return };
    let cluster = Cluster::start_within(&network.nodes, NODES);
    network.drop_port(cluster.port(healthy_leader(&network, &cluster) % 3 + 1));
    until("a status that blames the client's path", || {
        let end = finish(&mut network.first.runs(&cluster.shell("palisade --timeout 1s status")));
        end.stderr.contains("3 of 3 voters are up, but this client cannot reach all of them").then_some(())
    });
}
