//! The shell examples of the guides to locks, keys, jobs, pools and reservations, and of the HTTP reference.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use super::readme::examples;
use crate::proxy::kit::Proxy;
use crate::support::numbers::epoch_in;
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster};

/// The user's programs that the guides run.
const PROGRAMS: [&str; 6] =
    ["make-report", "sync-mirror", "scheduler", "web-server", "backup", "import-part"];

/// A page's commands as one script, without the watches, which never end, and those that need a gate.
fn script(page: &str) -> String {
    let commands = examples(page, &["sh", "console"]).into_iter().map(|example| example.command);
    Vec::from_iter(commands.filter(|command| !command.contains("watch ") && !command.contains("--fence-at")))
        .join("\n")
}

#[test]
fn the_commands_of_the_guides_succeed() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    for name in PROGRAMS {
        std::fs::write(cluster.path(name), format!("#!/bin/sh\necho {name} has run")).unwrap();
        std::fs::set_permissions(cluster.path(name), Permissions::from_mode(0o755)).unwrap();
    }
    let said = ["locks", "keys", "once", "reservations"].into_iter().map(|guide| {
        let script = script(&format!("docs/use/{guide}.md")).replace("/usr/local/bin/", "./");
        cluster.prints(&format!("PATH=$PWD:$PATH\n{script}"))
    });
    let said: String = said.collect();
    PROGRAMS.iter().for_each(|name| has(&said, &format!("{name} has run")));
    assert_eq!(cluster.prints("palisade get orders/next; echo; palisade get '{import}/checkpoint'"), "2\n42");
    has(&cluster.prints("palisade note get import-day"), " 100");
}

#[test]
fn the_requests_of_the_http_reference_succeed() {
    if !crate::support::requirements::installed(&["curl", "jq"]) {
        return;
    }
    let _one = one_cluster();
    let cluster = crate::proxy::cluster();
    let proxy = Proxy::start(&cluster, "proxy", "");
    proxy.holder("ready");
    // A pipeline hides curl's status.
    let curl = r#"curl() { command curl --noproxy '*' --fail "$@" || echo "curl $*" >>refused; }"#;
    let script = script("docs/reference/http.md").replace("localhost:7701", &proxy.address);
    let plain = Vec::from_iter(script.lines().filter(|line| !line.contains("https://"))).join("\n");
    let said = cluster.prints(&format!("{curl}\n: >refused\n{plain}"));
    let (first, last) = (epoch_in(&said, r#""fence":"report"#), cluster.last_epoch("report"));
    assert!(first < last, "the page takes the lock twice: {said}");
    has(&said, &format!(r#""fence":"report@{last}/{last}""#));
    assert_eq!(cluster.prints("cat refused"), "");
}
