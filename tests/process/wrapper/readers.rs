//! Whoever reads what a process says may go, or stop reading: no node, no lock and no job ends or stands still for it.

use std::fs::File;
use std::io::{PipeReader, Write};
use std::process::{Command, Stdio};

use crate::support::{Cluster, Process, finish, one_cluster, our_program, until};

/// A stderr from which nobody reads any more.
fn unread() -> Stdio {
    Stdio::from(std::io::pipe().expect("a pipe").1)
}

/// A stderr that is full, and whose reader does not read.
fn full() -> (Stdio, PipeReader) {
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(&[b'\n'; 64 << 10]).expect("what a pipe holds");
    (Stdio::from(writer), reader)
}

fn holds(cluster: &Cluster, key: &str) -> bool {
    finish(&mut cluster.command(["describe", "--json", key])).stdout.contains(r#""holding":1"#)
}

/// A command under the lock k, until it is killed.
fn job(cluster: &Cluster) -> Process {
    let job = Process::start(&mut cluster.command(["lock", "--advisory", "k", "--", "sleep", "1000"]));
    until("the lock is held", || holds(cluster, "k").then_some(()));
    job
}

/// Another node leads, which each node has something to say about, and locks are to be had.
fn goes_on(cluster: &Cluster) {
    let end = finish(&mut cluster.command(["--timeout", "60s", "transfer"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    let end = finish(&mut cluster.command(["--timeout", "60s", "lock", "--advisory", "other", "--", "true"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
}

#[test]
fn nodes_whose_log_loses_its_reader_go_on_and_tell_the_next_one_what_it_has_missed() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady("");
    let log = cluster.path("log");
    assert!(Command::new("mkfifo").arg(&log).status().expect("mkfifo(1)").success());
    let read = || Process::start(Command::new("cat").arg(&log));
    let mut reader = read();
    for node in 1..=3 {
        let stderr = File::options().write(true).open(&log).expect("it has a reader");
        cluster.start_node_saying(node, stderr.into());
    }
    let mut job = job(&cluster);
    reader.kill();
    (0..2).for_each(|_| goes_on(&cluster));
    let mut reader = read();
    goes_on(&cluster);
    while !reader.line().contains("lost here because stderr was not being read") {}
    assert!(job.ended().is_none(), "the lock is held all the while: {}", job.stderr());
    (1..=3).for_each(|node| assert!(cluster.end_of(node).is_none()));
}

#[test]
fn nodes_whose_log_is_full_and_never_read_start_serve_and_stop() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady("");
    let readers = (1..=3).map(|node| {
        let (stderr, reader) = full();
        cluster.start_node_saying(node, stderr);
        reader
    });
    let readers: Vec<PipeReader> = readers.collect();
    let mut job = job(&cluster);
    (0..3).for_each(|_| goes_on(&cluster));
    assert!(job.ended().is_none(), "the lock is held all the while: {}", job.stderr());
    (1..=3).for_each(|node| drop(cluster.stop_node(node)));
    drop(readers);
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_wrapper_whose_remarks_nobody_reads_keeps_its_lock_and_the_status_of_its_command() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut busy = Process::start(&mut cluster.command(["lock", "--resource", "r", "--hold", "busy"]));
    busy.line();
    let left_behind = ["--advisory", "--kill-after", "100ms", "k", "--", "sh", "-c", "sleep 1000 & exit 3"];
    // Says that another key protects the same resource.
    let conflict = ["--resource", "r", "k2", "--", "sh", "-c", "sleep 1; exit 4"];
    let refused = ["-n", "-E", "7", "--resource", "r", "busy", "--", "true"];
    for (words, code) in [(&left_behind[..], 3), (&conflict, 4), (&refused, 7), (&["--nonsense"], 64)] {
        let (full, reader) = full();
        for stderr in [unread(), full] {
            let mut wrapper = Process::start_saying(cluster.command(["lock"]).args(words), stderr);
            assert_eq!(wrapper.wait().code(), Some(code), "{words:?}");
        }
        drop(reader);
    }
    assert!(!holds(&cluster, "k") && !holds(&cluster, "k2"), "each lock is given back");
}

#[test]
fn what_prints_as_it_comes_ends_when_its_reader_has_gone() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut leader = Process::start(&mut cluster.command(["elect", "--value", "here", "e"]));
    leader.line();
    for line in [
        "observe e",
        "watch --key e",
        "--json watch",
        "lock --advisory --hold k",
        "elect --value v f",
        "put p v",
    ] {
        let mut shell = Command::new("bash");
        let script = format!("set -o pipefail; \"$0\" {line} | head -n 1");
        shell.args(["-c", &script, our_program()]);
        let end = finish(shell.env("PALISADE_ENDPOINTS", cluster.endpoints().join(",")));
        assert_eq!((end.code, end.stderr.as_str()), (Some(128 + 13), ""), "{line}");
        assert_eq!(end.stdout.lines().count(), 1, "{line}");
    }
    assert!(!holds(&cluster, "k") && !holds(&cluster, "f"), "what was kept is given back");
}
