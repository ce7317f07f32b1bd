//! What belongs to one client alone: its own tests, each against a cluster of its own, and its package.

use std::path::Path;
use std::process::Command;

use super::language::{Language, in_tree, java, start_quickly, succeeds};
use super::stage::Stage;
use crate::support::requirements::works;
use crate::support::{half_the_host, note, one_cluster, our_program, program, shards};

fn command(folder: &Path, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = program(words.next().expect("a program"));
    command.args(words).current_dir(folder);
    command
}

/// Runs tests that must pass, and repeats what they have skipped.
fn passes(tests: &mut Command) {
    succeeds(tests).lines().filter(|line| line.contains("SKIPPED")).for_each(note);
}

fn pass_against_a_cluster(language: Language, mut tests: Command) {
    if language.is_ready() {
        let stage = Stage::start(shards(), one_cluster());
        tests.env("PALISADE_URL", stage.urls()).env("PALISADE_BIN", our_program());
        start_quickly(&mut tests);
        let endpoints = stage.cluster().endpoints().join(",");
        passes(tests.env("PALISADE_ENDPOINTS", endpoints));
    }
}

#[test]
fn the_tests_of_the_python_client_pass() {
    pass_against_a_cluster(Language::PythonSync, command(&in_tree("net/python"), "python3 -m unittest"));
}

#[test]
fn the_tests_of_the_node_client_pass() {
    pass_against_a_cluster(Language::Node, command(&in_tree("."), "npm test"));
}

/// They also install the module into an empty project.
#[test]
fn the_tests_of_the_go_client_pass() {
    pass_against_a_cluster(
        Language::Go,
        command(&in_tree("net/go"), "go test -v -count=1 -timeout 15m ./..."),
    );
}

#[test]
fn the_tests_of_the_java_client_pass() {
    let mut tests = java(&in_tree("."), "palisade.test.Tests");
    tests.current_dir(in_tree("net/java"));
    pass_against_a_cluster(Language::Java, tests);
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn the_python_package_installs_into_an_empty_project() {
    if Language::PythonSync.is_ready() && works(&["python3", "-m", "pip", "--version"], "pip") {
        let _half = half_the_host();
        passes(&mut command(&in_tree("net/python"), "python3 tests/check_package.py"));
    }
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn the_node_package_installs_into_an_empty_project() {
    if Language::Node.is_ready() {
        let _half = half_the_host();
        // Packing writes the compiled client anew, which other tests read meanwhile.
        let clone = tempfile::tempdir().unwrap();
        succeeds(command(&in_tree("."), "git clone -q .").arg(clone.path()));
        std::os::unix::fs::symlink(in_tree("node_modules"), clone.path().join("node_modules")).unwrap();
        succeeds(&mut command(clone.path(), "npm run prepare"));
        passes(&mut command(clone.path(), "npm run test:package"));
    }
}
