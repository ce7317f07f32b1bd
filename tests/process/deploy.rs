//! The commands of docs/deploy.md, run as they stand on three empty hosts with systemd.

use std::path::Path;

use crate::containers::{Container, root_file_system};
use crate::network::Switch;
use crate::readme::{Example, examples, gist};
use crate::support::{one_cluster, until};

const ADDRESSES: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

/// Whether the last sentence before a command tells the reader to run it on this host.
fn is_for(example: &Example, address: &str) -> bool {
    let sentence = example.introduction.rsplit(". ").next().unwrap_or_default();
    ["each host", "any host", address].iter().any(|words| sentence.contains(words))
}

/// Runs the page from top to bottom. Returns its `export` lines, which a reader's shell would remember.
fn follow_the_page(hosts: &[Container]) -> String {
    let mut exports = String::new();
    for example in examples("docs/deploy.md", &["sh", "console"]) {
        let line = format!("{exports}{}\n", example.command);
        if example.command.starts_with("export ") {
            exports = line;
            continue;
        }
        let named: Vec<_> = hosts.iter().filter(|host| is_for(&example, &host.address)).collect();
        assert!(!named.is_empty(), "the page does not say where to run {}", example.command);
        for host in named {
            if line.contains("palisade doctor") {
                is_fit(host, &line);
            } else if example.shows.is_empty() {
                host.output(&line);
            } else {
                comes_to_show(host, &line, &example.shows);
            }
        }
    }
    exports
}

/// `doctor` must find nothing bad, apart from two timings that depend on how busy this machine is.
fn is_fit(host: &Container, line: &str) {
    let end = host.run(line);
    let report = end.stdout.to_lowercase();
    let bad: Vec<&str> = report.lines().filter(|row| row.starts_with("bad ")).collect();
    let is_timing =
        |row: &&str| row.contains("stolen time") || (row.contains("fdatasync") && !row.contains("failed"));
    assert!(bad.iter().all(is_timing), "{}", end.stdout);
    assert_eq!(end.code, Some(i32::from(!bad.is_empty())), "{}\n{}", end.stdout, end.stderr);
}

/// Repeats a command until it prints what the page shows: a node needs a moment to start.
fn comes_to_show(host: &Container, line: &str, shows: &str) {
    let mut seen = String::new();
    until(&format!("{line}shows\n{shows}"), || {
        let end = host.run(line);
        let said = format!("{}\n{}", end.stdout, end.stderr);
        if said != seen {
            eprintln!("on {}: {line}{said}", host.address);
            seen = said;
        }
        (end.code == Some(0) && gist(&seen) == gist(shows)).then_some(())
    });
}

#[test]
#[ignore = "needs root, runc and a root file system: .ci/run calls it"]
fn the_page_gives_a_cluster_that_grants_locks_and_whose_nodes_systemd_restarts() {
    let Some(rootfs) = root_file_system() else { return };
    let _one = one_cluster();
    let files =
        [env!("CARGO_BIN_EXE_palisade"), concat!(env!("CARGO_MANIFEST_DIR"), "/tuning/palisade.service")];
    let switch = Switch::make().unwrap();
    let hosts = ADDRESSES.map(|address| Container::boot(&rootfs, &switch, address, &files.map(Path::new)));
    for host in &hosts {
        host.output("findmnt -O ro /proc/sys && findmnt -O ro /sys");
    }

    let exports = follow_the_page(&hosts);
    let lock = format!("{exports}palisade lock --timeout 50s --advisory k -- printenv PALISADE_EPOCH");
    let mut epoch = 0;
    for host in &hosts {
        let unit = |property: &str| host.output(&format!("systemctl show --value -p {property} palisade"));
        assert_eq!([unit("UnitFileState"), unit("NRestarts")], ["enabled", "0"]);
        // In a container systemd silently drops the parts of a sandbox that it cannot set up.
        let pid = unit("MainPID");
        host.output(&format!("grep 'Seccomp:.2' /proc/{pid}/status && sudo findmnt -N {pid} -O ro /"));

        host.output(&format!("sudo sh -c 'kill -KILL {pid}'"));
        until("systemd has restarted the node, and it is ready", || {
            let ready = format!("curl -sf http://{}:7500/readyz", host.address);
            (unit("NRestarts") == "1" && host.run(&ready).code == Some(0)).then_some(())
        });
        let next: u64 = host.output(&lock).parse().unwrap();
        assert!(next > epoch, "epoch {next} after {epoch}");
        epoch = next;
    }
}
