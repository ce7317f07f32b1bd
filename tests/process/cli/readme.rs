//! The commands of the README and of the manual, read out of them and run: what they tell a newcomer to type works, and
//! shows what they say.

use std::path::Path;
use std::process::Command;

use crate::support::{Process, finish, free_ports, manual, note, one_cluster, palisade, until};

/// A command of a page, and what the page says that it prints.
pub(crate) struct Example {
    /// The prose between the previous block and this one.
    pub(crate) introduction: String,
    pub(crate) command: String,
    pub(crate) shows: String,
}

/// The examples in a page's blocks of these kinds: `sh` has commands alone, `console` has each behind a dollar sign and before
/// its output. Continued lines are joined.
pub(crate) fn examples(page: &str, kinds: &[&str]) -> Vec<Example> {
    let text = manual::page(page);
    let mut examples: Vec<Example> = Vec::new();
    let (mut block, mut prose, mut goes_on) = (None, Vec::new(), false);
    for line in text.lines().map(str::trim) {
        if let Some(fence) = line.strip_prefix("```") {
            match block.take() {
                Some(_) => prose.clear(),
                None => block = Some(fence),
            }
            continue;
        }
        let Some(kind) = block.filter(|kind| kinds.contains(kind)) else {
            prose.push(line);
            continue;
        };
        let begins = if kind == "console" { line.strip_prefix("$ ") } else { Some(line) };
        match (begins.filter(|_| !goes_on), examples.last_mut()) {
            (Some(command), _) => examples.push(Example {
                introduction: prose.join(" ").trim().to_owned(),
                command: command.to_owned(),
                shows: String::new(),
            }),
            (None, Some(last)) if goes_on => last.command.push_str(line),
            (None, Some(last)) => last.shows.extend([line, "\n"]),
            (None, None) => panic!("{page} shows an output without a command: {line}"),
        }
        goes_on = match examples.last_mut() {
            Some(last) if last.shows.is_empty() && last.command.ends_with('\\') => {
                last.command.pop().is_some()
            }
            _ => false,
        };
    }
    examples
}

/// The command as a user types it, with the binary of this build as `palisade`.
pub(crate) fn typed(command: &str, endpoints: &str) -> Command {
    let ours = palisade();
    let dir = Path::new(ours.get_program()).parent().expect("a binary is in a directory");
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(command);
    for (name, _) in ours.get_envs() {
        shell.env_remove(name);
    }
    let path = std::env::var("PATH").unwrap_or_default();
    shell.env("PATH", format!("{}:{path}", dir.display())).env("PALISADE_ENDPOINTS", endpoints);
    shell
}

/// A line for `sh` that runs the command at a terminal, where listings are tables. Both of the command's streams arrive
/// on stdout.
pub(crate) fn at_a_terminal(command: &str) -> String {
    let quoted = command.replace('\'', r"'\''");
    format!("SHELL=/bin/sh script --quiet --return --command '{quoted}' /dev/null")
}

/// What is the same in every run: numbers, names with numbers, units, who leads and a host's `io` are not.
pub(crate) fn gist(text: &str) -> String {
    let word = |word: &str| match word.trim_end_matches([',', ';', ':']) {
        word if word.contains(|c: char| c.is_ascii_digit()) => "#".to_owned(),
        "ms" | "s" => "s".to_owned(),
        "leader" | "follower" => "role".to_owned(),
        word => word.to_owned(),
    };
    let lines = text.lines().map(|line| line.split_once("  io ").map_or(line, |(before, _)| before));
    lines.flat_map(str::split_whitespace).map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_readme_says_how_to_install_run_and_test() {
    let commands: Vec<String> = examples("README.md", &["sh"]).into_iter().map(|e| e.command).collect();
    // `tests/fencing/test_postgres.py` runs the first command.
    assert!(commands[0].starts_with("palisade sql postgres "));
    assert_eq!(commands[1..], ["cargo install --locked --path . && palisade dev", "cargo test"]);
}

#[test]
fn the_examples_of_the_quick_start_show_what_the_page_says() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    let base = free_ports();
    let mut dev =
        Process::start(palisade().args(["dev", "--port", &base.to_string(), "--dir"]).arg(dir.path()));
    let endpoints: Vec<String> = (1..=3).map(|n| format!("127.0.0.1:{}", base + n)).collect();
    let endpoints = endpoints.join(",");
    assert_eq!(dev.line(), format!("ready: {endpoints}"));

    let mut all = examples("docs/start/quickstart.md", &["console"]);
    all.extend(examples("README.md", &["console"]));
    assert!(all.len() >= 10, "the tour has become short: {} commands", all.len());
    for Example { command, shows, .. } in &all {
        let mut seen = String::new();
        // Again, for what the nodes say of a leader that is new to them.
        until(&format!("{command}\nshows\n{shows}"), || {
            let end = finish(&mut typed(&at_a_terminal(command), &endpoints));
            let refused = shows.starts_with("palisade: ");
            assert_eq!(end.code, Some(i32::from(refused)), "{command}\n{}\n{}", end.stdout, end.stderr);
            let said = gist(&format!("{}\n{}", end.stdout, end.stderr));
            let is_shown = said == gist(shows) || !manual::is_current();
            if !is_shown && said != seen {
                note(&format!("{command}\nsays\n{}\n{}", end.stdout, end.stderr));
                seen.clone_from(&said);
            }
            is_shown.then_some(())
        });
    }
}

#[test]
fn the_nodes_of_the_deployment_page_are_formatted_as_one_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut clusters = Vec::new();
    let all = examples("docs/deploy/hosts.md", &["sh"]);
    for Example { command, .. } in all.iter().filter(|e| e.command.contains("palisade format")) {
        let target = dir.path().join(clusters.len().to_string());
        let command = command.strip_prefix("sudo -u palisade ").expect("the user of the service");
        let command = command.replace("/var/lib/palisade", &target.to_string_lossy());
        let end = finish(&mut typed(&command, ""));
        assert_eq!(end.code, Some(0), "{command}\n{}", end.stderr);
        assert!(target.join("IDENTITY").exists() && target.join("palisade.toml").exists());
        let (_, cluster) = end.stdout.split_once("(cluster ").expect("the identity of the cluster");
        clusters.push(cluster.split(',').next().map(str::to_owned));
    }
    assert_eq!(clusters.len(), 3);
    assert!(clusters.iter().all(|cluster| *cluster == clusters[0]), "{clusters:?}");
}
