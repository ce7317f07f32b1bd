//! The manual's page on teams, command by command, and the quotas that a node enforces at its door.

use std::sync::LazyLock;

use palisade_client::blocking::Client;
use palisade_client::{ClientConfig, ClusterVersion, Credentials};

use crate::support::asking::{all_at, run};
use crate::support::shell::has;
use crate::support::{Cluster, manual, one_cluster, until};

static PAGE: LazyLock<String> = LazyLock::new(|| manual::page("docs/security/access.md"));
const SETTINGS: &str = r#"tls = "accept"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
admins = ["cn:ops"]"#;

/// The first block of the page that has this language and this text.
fn block(language: &str, text: &str) -> &'static str {
    let mut blocks = PAGE.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.find(|block| block.contains(text)).expect("a block")
}

/// A cluster with the page's policy, and with further limits.
fn shared(limits: &str) -> Cluster {
    let mut cluster = Cluster::format_steady(SETTINGS);
    std::fs::write(cluster.path("teams.toml"), [block("toml", "[[allow]]"), limits].concat())
        .expect("a file");
    cluster.prints(
        "palisade certs init ca; palisade certs node --ca ca --host 127.0.0.1 node; cp ca/ca.crt .
        for name in ops a b; do palisade certs client --ca ca $name $name; done",
    );
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster.prints("palisade --credentials ops access apply teams.toml");
    cluster
}

#[test]
fn a_team_is_added_and_removed_as_the_manual_says() {
    let _one = one_cluster();
    let cluster = shared("");
    let as_operator =
        |text| cluster.prints(&format!("export PALISADE_CREDENTIALS=ops\n{}", block("sh", text)));
    let lock = block("sh", "--token-file").trim();
    as_operator("token add");
    until("every node knows the token", || {
        cluster.prints(&format!("{lock} && echo ok || true")).contains("ok").then_some(())
    });
    cluster.ends(&lock.replace("teams/reports/", "teams/other/"), 77, "token:reports");
    has(&as_operator("palisade usage"), "token:reports");
    as_operator("token revoke");
    until("no node takes the token", || {
        cluster.prints(&format!("{lock} || echo no")).contains("no").then_some(())
    });
}

#[test]
fn a_team_that_has_all_its_connections_keeps_its_locks_and_shuts_nobody_else_out() {
    let _one = one_cluster();
    let mut cluster = shared("[[limit]]\nwho = [\"cn:a\"]\nconnections = 1");
    let mut config = ClientConfig::new(cluster.endpoints());
    config.credentials = Some(Credentials::from_dir(cluster.path("a")).expect("a certificate"));
    config.standbys = false;
    let holder = Client::connect(config).expect("a client");
    let session = holder.session().ttl(std::time::Duration::from_secs(300)).open().expect("a session");
    let guard = session.advisory("teams/a/k").acquire().expect("a lock");
    let command = "--timeout 3s lock --advisory teams/TEAM/other -- true";
    let of_team = |team| format!("palisade --credentials {team} {}", command.replace("TEAM", team));
    cluster.ends(&of_team("a"), 69, r#"connections of "cn:a" has reached its limit of 1"#);
    cluster.prints(&of_team("b").replace("3s", "1m"));
    has(&cluster.prints("palisade --credentials a usage"), "cn:a");

    std::fs::write(
        cluster.path("none.toml"),
        [block("toml", "[[allow]]"), "[[limit]]\nwho = [\"cn:a\"]\nconnections = 0"].concat(),
    )
    .expect("a file");
    cluster.prints("palisade --credentials ops access apply none.toml");
    cluster.kill_all();
    cluster.start_all();
    guard.release().expect("the holder gets in again");
}

#[test]
fn a_team_at_its_quotas_can_delete_keys_and_is_told_at_once_why_it_gets_no_watch() {
    let _one = one_cluster();
    let cluster = shared(
        "[[limit]]\nwho = [\"cn:a\"]\nsessions = 1\nconnections = 0\n[[limit]]\nwho = [\"cn:b\"]\nsessions = 1\nwatches = 0",
    );
    cluster.prints("for team in a b; do palisade --credentials ops set teams/$team/k 1; done");
    cluster.prints("palisade --timeout 1m --credentials a delete teams/a/k");
    let under_lock = "palisade --credentials b lock --advisory teams/b/l -- palisade --credentials b";
    cluster.ends(&format!("{under_lock} set teams/b/k 2"), 69, r#"sessions of "cn:b" has reached"#);
    cluster.prints(&format!("{under_lock} delete teams/b/k"));
    assert_eq!(cluster.prints("palisade --credentials ops ls teams/"), "");
    for command in ["watch teams/b/", "observe teams/b/leader"] {
        let command = format!("palisade --timeout 1h --credentials b {command}");
        cluster.ends(&command, 69, r#"watches of "cn:b" has reached its limit of 0"#);
    }
}

#[test]
fn a_reservation_belongs_to_its_name_and_ends_with_the_eviction_of_that_name() {
    let _one = one_cluster();
    let cluster = shared("[[allow]]\nwho = [\"cn:b\"]\nmay = [\"lock\"]\nkeys = [\"teams/a/\"]");
    let [a, b, ops] = ["a", "b", "ops"].map(|name| format!("palisade --credentials {name}"));
    let reserve = "reserve teams/a/k --advisory --reservation run --reason release";
    let (step, end) =
        ("lock teams/a/k --advisory --reservation run -- true", "unreserve teams/a/k --reservation run");
    cluster.prints(&format!("{a} {reserve}; {a} {step}"));
    for command in [reserve, step, end] {
        cluster.ends(&format!("{b} {command}"), 77, "does not belong to cn:b");
    }
    has(&cluster.prints(&format!("{ops} {end} >/dev/null; {ops} acts")), "unreserve run");
    cluster.prints(&format!("{a} {reserve}; {b} {}", reserve.replace("a/k", "b/k")));
    cluster.prints(&format!("{ops} evict --name cn:a --reason gone"));
    cluster.ends(&format!("{a} {step}"), 84, "no reservation run");
    cluster.prints(&format!("{b} {}", step.replace("a/k", "b/k")));
}
