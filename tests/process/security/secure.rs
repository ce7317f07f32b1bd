//! The first part of docs/security/tls.md, run as it stands but on free ports.

use std::fs::File;
use std::io::Write;
use std::process::Command;

use crate::cli::readme::{Example, examples, gist, typed};
use crate::support::{Process, finish, free_ports, manual, one_cluster, until};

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

#[test]
fn the_guide_gives_a_cluster_that_refuses_plain_clients_and_keys_without_a_rule() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    let base = free_ports();
    let (mut exports, mut nodes, mut statuses) =
        (String::new(), Vec::new(), [0, 77, 0, 0, 0, 77].into_iter());
    let all = examples("docs/security/tls.md", &["sh", "console", "toml"]);
    for example in all.iter().take_while(|example| !example.introduction.contains("## On real hosts")) {
        let line = (1..=3_u16).fold(example.command.clone(), |line, node| {
            line.replace(&format!(":740{node}"), &format!(":{}", base + node))
        });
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
