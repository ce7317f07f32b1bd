//! The first part of docs/security/tls.md, run on one machine and on free ports.

use std::fs::File;
use std::io::Write;
use std::process::Command;

use crate::cli::readme::{Example, examples, gist, typed};
use crate::support::{Process, finish, free_ports, manual, one_cluster, until};

/// What the page says of its policy: the arguments of a command, and what the command prints.
const PERMISSIONS: [(&str, &str); 4] = [
    ("--credentials reports lock --advisory reports/daily", "it works"),
    ("--authorities ca/ca.crt --token-file nightly.token lock --advisory reports/daily", "it works"),
    ("--credentials reports once reports/nightly --schedule @daily", "it works"),
    (
        "--credentials reports lock --advisory billing",
        "palisade: not allowed: cn:reports lacks the permission `lock` for the key \"billing\"\n\
         hint: ask an administrator to add a rule to the access policy (`palisade access apply`)",
    ),
];

/// The file into which the reader is told to save this line.
fn saved_as(example: &Example) -> Option<&str> {
    let (_, name) = example.introduction.strip_suffix("`:")?.rsplit_once(" as `")?;
    Some(name)
}

/// Repeats a command until it prints what the page shows and has this status, because nodes need a moment to start.
fn comes_to_show(command: &mut Command, shows: &str, status: i32) {
    let mut seen = String::new();
    until(&format!("{command:?} shows\n{shows}"), || {
        let end = finish(command);
        // A command says what it is about to do before it prints its result.
        let said = format!("{}\n{}", end.stderr, end.stdout);
        if said != seen {
            eprintln!("{said}");
            seen = said;
        }
        let is_shown = gist(&seen) == gist(shows) || !manual::is_current();
        (is_shown && end.code == Some(status)).then_some(())
    });
}

/// The lines that do on one machine what this line does on three hosts. Those for the hosts begin with `sudo`.
fn on_one_machine(line: &str) -> Vec<String> {
    let line = (1..=3).fold(line.replace("10.0.0.$n", "127.0.0.1"), |line, node| {
        line.replace(&format!("10.0.0.{node}:7400"), &format!("127.0.0.1:740{node}"))
    });
    if !line.starts_with("sudo ") {
        return vec![line];
    }
    let on_host = |node: u16| {
        line.trim_start_matches("sudo ")
            .trim_start_matches("-u palisade ")
            .replace("systemctl enable --now palisade", "palisade serve /var/lib/palisade &")
            .replace("chown -R palisade:", "chown -R $(id -u)")
            .replace("/var/lib/palisade", &format!("node-{node}"))
            .replace("--node 1", &format!("--node {node}"))
            .replace("tls-1", &format!("tls-{node}"))
    };
    (1..=3).map(on_host).collect()
}

#[test]
fn the_guide_gives_a_cluster_that_refuses_plain_clients_and_keys_without_a_rule() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    let base = free_ports();
    let (mut exports, mut nodes, mut statuses) =
        (String::new(), Vec::new(), [0, 77, 0, 0, 0, 77].into_iter());
    let mut all = examples("docs/security/tls.md", &["sh", "console", "toml"]);
    let second_part = "## Use your own CA";
    all.truncate(all.iter().position(|it| it.introduction.contains(second_part)).expect(second_part));
    all.extend(PERMISSIONS.map(|(command, shows)| Example {
        introduction: String::new(),
        command: format!("palisade {command} -- echo it works"),
        shows: shows.to_owned(),
    }));
    let lines = all.iter().flat_map(|it| on_one_machine(&it.command).into_iter().map(move |line| (it, line)));
    for (example, line) in lines {
        let line = (1..=3_u16)
            .fold(line, |line, node| line.replace(&format!(":740{node}"), &format!(":{}", base + node)));
        let shell = |line: &str| {
            let mut shell = typed(&format!("set -e\n{exports}{line}"), "");
            shell.current_dir(dir.path()).env_remove("PALISADE_ENDPOINTS");
            shell
        };
        if let Some(name) = saved_as(example) {
            let mut file = File::options().create(true).append(true).open(dir.path().join(name)).unwrap();
            writeln!(file, "{line}").unwrap();
        } else if line.starts_with("export ") {
            exports.extend([line.as_str(), "\n"]);
        } else if let Some(serve) = line.strip_suffix(" &") {
            nodes.push(Process::start(&mut shell(&format!("exec {serve}"))));
        } else if example.shows.is_empty() {
            let end = finish(&mut shell(&line));
            assert_eq!(end.code, Some(0), "{line}\n{}", end.stderr);
        } else {
            comes_to_show(&mut shell(&line), &example.shows, statuses.next().expect("a status"));
        }
    }
    assert_eq!(nodes.len(), 3);
    assert_eq!(statuses.next(), None);
}
