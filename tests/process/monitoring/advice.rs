//! Faults that leave a cluster serving are listed, and the advice on restarts heeds them.

use std::fs;

use palisade_tls::issue::create_token;

use crate::cluster::forming::until_says;
use crate::support::night::{followers, holder, newest_cluster, waiter};
use crate::support::shell::has;
use crate::support::tls_kit::{FILES, authority, certify, certify_client, configure};
use crate::support::{Cluster, finish, one_cluster, until};

/// Repeats a command until it prints these words.
pub(crate) fn until_printed(cluster: &Cluster, command: &str, words: &str) -> String {
    until(words, || {
        let end = finish(&mut cluster.shell(command));
        Some(end.stdout + &end.stderr).filter(|it| it.contains(words))
    })
}

pub(crate) fn until_advised(cluster: &Cluster, node: u16, words: &str) {
    until_printed(cluster, &format!("palisade status --may-restart {node}"), words);
}

const GUARDED: &str = "/readyz/traffic?guard=evictions";

#[test]
fn a_node_whose_log_was_deleted_is_neither_restarted_nor_counted_on_and_can_be_backed_up() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("palisade set k v");
    let [hurt, other] = followers(&cluster);
    cluster.prints(&format!("mkdir aside && mv node-{hurt}/shard-0000/wal-* aside"));
    has(&until_printed(&cluster, "palisade status", "is missing"), "[files");
    until_advised(&cluster, hurt, "could not return with its data");
    until_advised(&cluster, other, &format!("cannot count on node {hurt}"));
    until_says(cluster.port(other), GUARDED, "unready to block evictions");
    has(&cluster.ask(other, "/readyz/traffic"), " 200 ");
    has(&cluster.ask(6 - hurt - other, GUARDED), " 200 ");
    cluster.ends(&format!("palisade --timeout 1m member remove {other}"), 1, "add --force");
    cluster.prints(&format!("mv aside/* node-{hurt}/shard-0000"));
    until_advised(&cluster, other, "may be restarted");
    (1..=3).for_each(|node| until_says(cluster.port(node), GUARDED, " 200 "));

    cluster.prints(&format!("rm node-{hurt}/shard-0000/wal-*"));
    until_advised(&cluster, other, "cannot count on");
    cluster
        .prints("rm node-?/shard-0000/wal-* && palisade backup rescued && palisade backup --verify rescued");
}

#[test]
fn a_leader_is_kept_while_the_others_would_refuse_its_clients() {
    for (setting, lesser, credentials, words) in [
        ("tokens", "../no-tokens", "--authorities ca/ca.crt --token-file token", "use token:app"),
        ("client_certificates", "required", "--authorities ca/ca.crt", "neither a certificate nor"),
        ("tls", "require", "", "use no TLS"),
        ("tls_authorities", "../ca/ca.crt", "--credentials bob", "a certificate from the CA"),
    ] {
        let _one = one_cluster();
        let lenient = "tls = \"accept\"\ntokens = \"../tokens\"\nclient_certificates = \"optional\"";
        let mut cluster = Cluster::format_steady(&format!("{lenient}\n{FILES}"));
        let ca = authority(&cluster, "ca");
        (1..=3).for_each(|node| drop(certify(&cluster, &ca, node, 90)));
        certify_client(&cluster, &ca, "ops", 3_600);
        certify_client(&cluster, &authority(&cluster, "other"), "bob", 3_600);
        let token = create_token(&cluster.path("token")).expect("a token");
        fs::write(cluster.path("tokens"), format!("app {}\n", token.hash())).expect("a list");
        cluster.prints("echo '#' > no-tokens; cat ca/ca.crt other/ca.crt | tee bob/ca.crt node-?/tls/ca.crt");
        configure(&cluster, 3, setting, lesser);
        cluster.start_all();
        let ops = |command: &str| format!("palisade --credentials ops --timeout 1m {command}");
        until_printed(&cluster, &ops("transfer --to 1"), "node 1 leads");
        until_printed(&cluster, &ops("status"), &format!("`{setting}` differs"));
        until_printed(&cluster, &ops("status --may-restart 1"), "may be restarted");

        let lock = format!("--endpoints {} {credentials} lock --advisory k --hold", cluster.endpoint(1));
        let mut app = cluster.spawn(&format!("palisade {lock}"));
        app.line();
        has(&until_printed(&cluster, &ops("status --may-restart 1"), words), "do not restart node 1");
        until_printed(&cluster, &ops("status --may-restart 3"), "may be restarted");
        cluster.ends(&ops("transfer --to 3"), 1, "if node 3 became the leader");
        until_printed(&cluster, &ops("transfer --to 3 --force"), "node 3 leads");
    }
}

#[test]
fn a_follower_with_too_few_connections_for_the_clients_is_named() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady("connections_max = 100");
    cluster.prints("sed -i 's/^connections_max = 100/connections_max = 4/' node-3/palisade.toml");
    cluster.start_all();
    until_printed(&cluster, "palisade transfer --to 1", "node 1 leads");
    let _holders = ["a", "b", "c", "d", "e"].map(|key| holder(&cluster, "app", key));
    until_advised(&cluster, 1, "if node 3 became the leader, it would refuse all but 4");
}

#[test]
fn a_full_queue_is_listed_with_its_key() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("palisade limits set waiters-per-key=1");
    let _claims = [holder(&cluster, "has", "hot"), waiter(&cluster, "wants", "hot")];
    cluster.until_waiting("hot", 1);
    let _refused = waiter(&cluster, "late", "hot");
    until_printed(&cluster, "palisade status", r#"the queue of the key "hot" was full"#);
}

#[test]
fn a_clone_of_the_leader_is_listed_and_the_leader_is_not_restarted() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let leader = cluster.leader_of("k");
    cluster.prints(&format!("cp -a node-{leader} node-4"));
    configure(&cluster, 4, "listen", &cluster.endpoint(4));
    let _clone = cluster.spawn("palisade serve node-4");
    until_printed(&cluster, "palisade status", &format!("keeps connecting as node {leader}"));
    until_advised(&cluster, leader, "the second process");
}

#[test]
fn a_removal_that_one_shard_cannot_afford_changes_no_shard() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(2);
    until_advised(&cluster, 1, "may be restarted");
    cluster.prints("rm node-3/1/shard-0001/wal-*");
    until_advised(&cluster, 1, "cannot count on node 3");
    cluster.ends("palisade member remove 1", 1, "shard 1: a majority needs");
    assert_eq!(cluster.prints("palisade member list").matches("voter").count(), 6);
}
