//! `palisade dev`: its HTTP API, and what it does when its ports are taken.

use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;

use rustix::process::Signal;

use crate::support::{Process, finish, free_ports, one_cluster, palisade, until};

#[test]
fn a_port_that_is_taken_leaves_the_directory_as_it_was() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let dev = |port: u16| {
        let mut command = palisade();
        command.args(["dev", "--nodes", "1", "--port", &port.to_string(), "--dir"]).arg(dir.path());
        command
    };
    let (taken, free) = (free_ports(), free_ports());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, taken + 1)).expect("a free port");
    let end = finish(&mut dev(taken));
    assert!(end.code == Some(71) && end.stderr.contains("another --port"), "{}", end.stderr);
    let mut running = Process::start(&mut dev(free));
    assert_eq!(running.line(), format!("ready: 127.0.0.1:{}", free + 1));
    running.signal(Signal::TERM);
    running.wait();

    // Now there is data. A start that fails does not wipe it, and says which port it needs.
    let made = format!("made with --nodes 1 --port {free}");
    let end = finish(dev(taken).arg("--fresh"));
    assert!(end.code == Some(71) && end.stderr.contains(&made), "{}", end.stderr);
    drop(listener);
    let end = finish(&mut dev(taken));
    assert!(end.code == Some(78) && end.stderr.contains(&made), "{}", end.stderr);
}

/// What curl says, with the variables that `dev` has printed. Each node is asked once.
fn by_curl(options: &[&str], curl: &str) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mut command = palisade();
    command.args(["dev", "--port", &free_ports().to_string(), "--dir"]).arg(dir.path()).args(options);
    let mut dev = Process::start(&mut command);
    dev.line();
    let exports = until("the variables", || {
        Some(dev.stderr().split_once("by HTTP: ")?.1.split_once('\n')?.0.to_owned())
    });
    let script = format!(
        r#"{exports}; for url in $(echo "$PALISADE_URL" | tr , ' '); do
            {curl} --retry 9 -sS "$url/v1/locks/acquire" -d '{{"key": "k", "resource": "r"}}'; echo; done"#
    );
    let end = finish(Command::new("sh").args(["-c", &script]));
    dev.signal(Signal::TERM);
    assert!(dev.wait().success() && end.code == Some(0), "{}", end.stderr);
    end.stdout.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

#[test]
fn every_node_serves_the_http_api_and_with_tls_only_to_a_token() {
    let _one = one_cluster();
    let trusting = r#"curl --cacert "$PALISADE_AUTHORITIES""#;
    let with_token = format!(r#"{trusting} -H "Authorization: Bearer $(cat "$PALISADE_TOKEN_FILE")""#);
    for answers in [by_curl(&[], "curl"), by_curl(&["--tls"], &with_token)] {
        assert!(
            answers.iter().filter(|answer| answer.contains(r#""fence":"k@1/1""#)).count() == 1,
            "{answers:?}"
        );
        assert!(
            answers.iter().filter(|answer| answer.contains(r#""code":"held""#)).count() == 2,
            "{answers:?}"
        );
    }
    // The node's own certificate is lent to nobody.
    let answers = by_curl(&["--tls"], trusting);
    assert!(answers.iter().filter(|answer| answer.contains("unauthenticated")).count() == 3, "{answers:?}");
}

#[test]
fn a_taken_port_of_the_http_api_does_not_keep_the_cluster_from_starting() {
    let _one = one_cluster();
    let (dir, port) = (tempfile::tempdir().expect("a directory for temporary files"), free_ports());
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 301)).expect("a free port");
    let mut command = palisade();
    command.args(["dev", "--nodes", "1", "--port", &port.to_string(), "--dir"]).arg(dir.path());
    let mut dev = Process::start(&mut command);
    assert!(dev.line().starts_with("ready: "));
    until("its warning", || dev.stderr().contains("the HTTP API is off").then_some(()));
    dev.signal(Signal::TERM);
    dev.wait();
}
