//! The commands of docs/deploy/hosts.md and docs/operate/upgrade.md, run as they stand on three empty hosts with systemd.

use std::path::{Path, PathBuf};

use crate::cli::readme::{Example, examples, gist};
use crate::support::containers::{Container, disk_directory, output_of, packaging, root_file_system};
use crate::support::network::Switch;
use crate::support::{half_the_host, our_program, until};

const ADDRESSES: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
/// Prints the owner, mode, time and content of everything in a node's directory.
const DATA: &str = "sudo find /var/lib/palisade -printf '%p %u %m %T@\\n' -type f -exec cksum {} +";

/// Whether the last sentence before a command tells the reader to run it on this host.
fn is_for(example: &Example, address: &str) -> bool {
    let sentence = example.introduction.rsplit(". ").next().unwrap_or_default();
    ["each host", "any host", address].iter().any(|words| sentence.contains(words))
}

/// Runs commands of the page in their order. Returns its `export` lines, which a reader's shell would remember.
fn follow(hosts: &[Container], examples: &[Example]) -> String {
    let mut exports = String::new();
    for example in examples {
        let line = format!("{exports}{}\n", example.command);
        if example.command.starts_with("export ") {
            exports = line;
            continue;
        }
        let named: Vec<_> = hosts.iter().filter(|host| is_for(example, &host.address)).collect();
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

/// The commands of the pages: to deploy, to upgrade, to remove, and to install without the package.
fn parts_of_the_page() -> [Vec<Example>; 4] {
    let mut rest = examples("docs/deploy/hosts.md", &["sh", "console"]);
    let [by_hand, remove] = ["## Without the package", "## Remove"].map(|heading| {
        let first = rest.iter().position(|example| example.introduction.contains(heading));
        rest.split_off(first.expect(heading))
    });
    let mut upgrade = examples("docs/operate/upgrade.md", &["sh"]);
    // A second revision of the same package stands in for the new release.
    for example in &mut upgrade {
        example.command = example.command.replace("VERSION-1", "*-2");
    }
    [rest, upgrade, remove, by_hand]
}

fn package(revision: &str, out: &Path) -> PathBuf {
    let mut build = packaging("build-deb", out);
    build.env("DPKG_DEB_COMPRESSOR_TYPE", "gzip").env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
    output_of(build.env("DEB_REVISION", revision)).into()
}

fn unit(host: &Container, property: &str) -> String {
    host.output(&format!("systemctl show --value -p {property} palisade"))
}

fn await_ready(host: &Container) {
    let ready = format!("curl -sf http://{}:7500/readyz", host.address);
    until("the node is ready", || (host.run(&ready).code == Some(0)).then_some(()));
}

fn is_confined_and_restarted_after_a_crash(host: &Container) {
    assert_eq!(
        ["UnitFileState", "Type", "NRestarts"].map(|name| unit(host, name)),
        ["enabled", "notify", "0"]
    );
    assert_ne!(unit(host, "StatusText"), "");
    // In a container systemd silently drops the parts of a sandbox that it cannot set up.
    let pid = unit(host, "MainPID");
    host.output(&format!("grep 'Seccomp:.2' /proc/{pid}/status && sudo findmnt -N {pid} -O ro /"));
    host.output(&format!("sudo sh -c 'kill -KILL {pid}'"));
    until("systemd has restarted the node", || (unit(host, "NRestarts") == "1").then_some(()));
}

fn has_the_files_of_the_package(host: &Container) {
    assert_eq!(host.output("sudo dpkg --verify palisade"), "");
    assert_eq!(host.output("stat -c '%U:%G %a' /var/lib/palisade"), "palisade:palisade 700");
    assert!(unit(host, "Environment").contains("PALISADE_DEFAULT_CORES=auto"));
    host.output("palisade-bench sustain --help");
    host.output("zgrep advisory /usr/share/man/man1/palisade-lock.1.gz");
    host.output("bash -c '. /usr/share/bash-completion/completions/palisade && complete -p palisade'");
    host.output("grep '^palisade.*nofile' /etc/security/limits.d/palisade.conf");
    let settings = host.output("/lib/systemd/systemd-sysctl --cat-config | grep -v '^#'");
    assert!(!settings.contains("somaxconn") && !settings.contains("swappiness"), "{settings}");
    let notices = host.output("zcat /usr/share/doc/palisade/NOTICES.gz");
    for wanted in
        ["== ring ", "== bitmaps ", "Mozilla Public License", "== ed25519-dalek ", "Redistribution and use"]
    {
        assert!(notices.contains(wanted), "{wanted}");
    }
}

/// Takes a host whose package was removed through purge and a new installation.
fn keeps_its_data_without_the_package(host: &Container) {
    assert_eq!([unit(host, "LoadState"), unit(host, "MainPID")], ["not-found", "0"]);
    let data = host.output(DATA);
    assert!(data.contains("palisade.toml palisade"), "{data}");
    host.output("sudo apt-get purge -y palisade");
    assert_eq!(host.output("sudo find /etc /usr -name '*palisade*'"), "");
    assert_eq!(host.output(DATA), data);
    host.output("sudo dpkg -i palisade_*-1_*.deb && sudo dpkg -i palisade_*-2_*.deb");
    assert!(!unit(host, "Environment").contains("CORES"), "an existing node keeps its threads");
    assert_eq!(host.output(DATA), data);
}

#[test]
#[ignore = "needs root, runc and a root file system: .ci/long calls it"]
fn the_page_gives_a_cluster_whose_data_outlasts_crashes_an_upgrade_and_the_package() {
    let Some(rootfs) = root_file_system() else { return };
    let _half = half_the_host();
    let out = disk_directory();
    let [first, second] = ["1", "2"].map(|revision| package(revision, out.path()));
    if crate::support::requirements::installed(&["lintian"]) {
        // On a busy machine it takes longer than the tests wait for any other process.
        let mut lintian = std::process::Command::new("lintian");
        let end = lintian.args(["--allow-root", "--fail-on", "error"]).arg(&first).output().unwrap();
        assert!(end.status.success(), "{}", String::from_utf8_lossy(&[end.stdout, end.stderr].concat()));
    }
    let switch = Switch::make().unwrap();
    let hosts = ADDRESSES.map(|address| Container::boot(&rootfs, &switch, address, &[&first, &second]));
    for host in &hosts {
        host.output("findmnt -O ro /proc/sys && findmnt -O ro /sys");
    }
    let [deploy, upgrade, remove, _] = parts_of_the_page();

    let exports = follow(&hosts, &deploy);
    has_the_files_of_the_package(&hosts[0]);
    let lock = format!("{exports}palisade lock --timeout 50s --resource r k -- printenv PALISADE_EPOCH");
    let mut epoch = 0;
    let mut grants_a_higher_epoch = |host: &Container| {
        await_ready(host);
        let next: u64 = host.output(&lock).parse().unwrap();
        assert!(next > epoch, "epoch {next} after {epoch}");
        epoch = next;
    };
    for host in &hosts {
        is_confined_and_restarted_after_a_crash(host);
        grants_a_higher_epoch(host);
    }

    let [install, restart] = &upgrade[..] else { panic!("an upgrade has two commands") };
    for host in &hosts {
        let pid = unit(host, "MainPID");
        assert!(host.output(&install.command).contains("still runs the old program"));
        assert_eq!(unit(host, "MainPID"), pid);
        let restart = format!("{exports}{}", restart.command.replace("NODE", &host.address));
        until("a safe restart", || (host.run(&restart).code == Some(0)).then_some(()));
        assert_eq!(
            host.output(&format!("sudo readlink /proc/{}/exe", unit(host, "MainPID"))),
            "/usr/bin/palisade"
        );
        grants_a_higher_epoch(host);
    }

    follow(&hosts, &remove);
    for host in &hosts {
        keeps_its_data_without_the_package(host);
        host.output("sudo systemctl start palisade");
    }
    hosts.iter().for_each(grants_a_higher_epoch);
}

#[test]
#[ignore = "needs root, runc and a root file system: .ci/long calls it"]
fn a_node_that_is_installed_without_the_package_grants_locks() {
    let Some(rootfs) = root_file_system() else { return };
    let _half = half_the_host();
    let files = [our_program(), concat!(env!("CARGO_MANIFEST_DIR"), "/tuning/palisade.service")];
    let switch = Switch::make().unwrap();
    let host = Container::boot(&rootfs, &switch, ADDRESSES[0], &files.map(Path::new));
    let [.., by_hand] = parts_of_the_page();
    follow(std::slice::from_ref(&host), &by_hand);
    host.output(
        "sudo -u palisade palisade format --cluster c --node 1 --peers 1=127.0.0.1:7400 /var/lib/palisade",
    );
    host.output("sudo systemctl enable --now palisade");
    host.output("palisade lock --endpoints 127.0.0.1:7400 --timeout 50s --advisory k -- true");
}
