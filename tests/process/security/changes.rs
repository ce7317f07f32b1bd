//! A change of access is checked beforehand and kept on record, and one name can be evicted.

use serde_json::json;

use super::access::secured;
use crate::support::shell::{has, line_with};
use crate::support::{Cluster, finish, one_cluster};

const POLICY: &str = r#"allow = [
    { who = ["cn:root"], may = ["read", "put", "operate", "access"], keys = [""] },
    { who = ["token:alice"], may = ["lock", "read"], keys = ["alice/"] },
    { who = ["token:bob"], may = ["lock", "read"], keys = ["bob/"] },
]"#;

fn with_policy() -> Cluster {
    let cluster = secured();
    std::fs::write(cluster.path("access.toml"), POLICY).expect("a file");
    cluster.prints("./as root access apply access.toml");
    cluster
}

fn hold(name: &str, key: &str) -> String {
    format!(
        "palisade --credentials narrow --token-file {name} lock --advisory {key} -- sh -c 'echo holding; exec sleep 600'"
    )
}

#[test]
fn a_misspelled_name_is_reported_and_every_change_stays_among_the_actions() {
    let _one = one_cluster();
    let cluster = with_policy();
    // The certificate has no permissions, so everything depends on the client's second name.
    let mut holder = cluster.spawn(&hold("bob", "bob/primary"));
    line_with(&mut holder, "holding");
    cluster.prints(
        "sed s/token:bob/token:bbo/ access.toml > typo.toml; sed s/alice/carol/ access.toml > idle.toml",
    );
    let shown = cluster.prints("./as root access show");
    for (option, result) in [("--dry-run", "not applied"), ("", "applied: ")] {
        assert_eq!(cluster.prints("./as root access show"), shown);
        let idle = cluster.object("--credentials root access apply idle.toml --dry-run");
        assert_eq!((&idle["changed"], &idle["losses"]), (&json!(false), &json!([])));
        let end = finish(&mut cluster.shell(&format!("./as root access apply typo.toml {option}")));
        assert!(end.code == Some(0) && end.stdout.starts_with(result), "{}", end.stderr);
        has(&end.stderr, r#"- [[allow]] who = ["token:bob"]"#);
        has(&end.stderr, r#"+ [[allow]] who = ["token:bbo"]"#);
        has(&end.stderr, "cn:narrow has 1 session, and loses all permissions");
        assert_eq!(end.stderr.lines().count(), 3, "{}", end.stderr);
    }
    cluster.ends("./as root access apply access.toml --dry-run --if-revision 0", 1, "not 0");
    cluster.ends("./as lock access apply access.toml --dry-run", 77, "`access`");

    cluster.prints("./as root limits set sessions=5000");
    let acts = cluster.prints("./as root acts");
    assert_eq!(acts.matches("ago: access-applied by cn:root: rules: 3, limits: 0").count(), 2, "{acts}");
    has(&acts, "ago: limits-changed by cn:root: sessions from ");
}

#[test]
fn evicting_a_name_ends_its_sessions_and_no_others() {
    let _one = one_cluster();
    let cluster = secured();
    let hold = |name: &str, key| {
        let mut holder = cluster
            .spawn(&format!("./as {name} lock --advisory {key} -- sh -c 'echo holding; exec sleep 600'"));
        line_with(&mut holder, "holding");
        holder
    };
    let _holders = [hold("lock", "a"), hold("put", "b"), hold("lock", "c")];
    let evict = "./as root evict --reason leaked";
    let said = cluster.prints(&format!("{evict} --name cn:lock"));
    has(&said, "\n2 sessions ended; to repeat this eviction, add --as-of ");
    assert_eq!(cluster.object("sessions")["name"], "cn:put");

    let _successor = hold("lock", "d");
    let as_of = said.rsplit(' ').next().expect("a revision");
    for options in
        [format!("--name cn:lock --as-of {as_of}"), "--name 'cn:*'".into(), "--name anonymous".into()]
    {
        has(&cluster.prints(&format!("{evict} {options} 2>&1")), "no session was evicted");
    }
    assert_eq!(cluster.prints("palisade sessions").lines().count(), 2);
    cluster.ends(&format!("{evict} --name lock"), 64, "has no kind");
    cluster.ends(&format!("{evict} cn:lock"), 64, "use --name");
}
