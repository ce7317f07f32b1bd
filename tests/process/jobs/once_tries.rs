//! What counts as a try of a slot: a start, unless it is stopped from outside.

use palisade_types::limits::STOPS_MAX;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::night::newest_cluster;
use crate::support::shell::UNTIL_GO;
use crate::support::{Cluster, Process, one_cluster, until_state};

fn newest(cluster: &Cluster) -> Value {
    let run = cluster.object("jobs");
    json!([run["state"], run["tries"]])
}

fn running(cluster: &Cluster, options: &str) -> Process {
    let mut host =
        cluster.spawn(&format!("palisade once j {options} -- sh -c 'echo began; {UNTIL_GO}; exit 3'"));
    assert_eq!(host.line(), "began");
    host
}

#[test]
fn waiters_that_are_dead_or_stand_still_at_their_turn_use_no_try() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let mut first = running(&cluster, "--slot s");
    let [dead, still, mut living] = [(1, "4s"), (2, "4s"), (3, "1m")].map(|(place, ttl)| {
        let waiter = cluster.spawn(&format!("palisade once j --slot s --ttl {ttl} -- echo ran"));
        cluster.until_waiting("j", place);
        waiter
    });
    dead.signal(Signal::KILL);
    still.signal(Signal::STOP);
    cluster.prints("touch go");
    assert_eq!(first.wait().code(), Some(3));
    assert_eq!(living.line(), "ran");
    assert!(living.wait().success());
    assert_eq!(newest(&cluster), json!(["done", 2]));
}

#[test]
fn stops_are_no_tries_up_to_a_bound_and_never_for_work_that_must_not_begin_twice() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let stopped = |options: &str, signal: Signal| {
        let mut host = running(&cluster, options);
        host.signal(signal);
        assert_eq!(host.wait().code(), Some(128 + signal.as_raw()));
        newest(&cluster)
    };
    for signal in [Signal::TERM, Signal::INT, Signal::HUP].into_iter().cycle().take(STOPS_MAX.into()) {
        assert_eq!(stopped("--slot a --retry-after 1h", signal), json!(["failed", 0]), "{signal:?}");
    }
    assert_eq!(stopped("--slot a", Signal::TERM), json!(["failed", 1]));
    assert_eq!(stopped("--slot b --tries 1", Signal::TERM), json!(["failed", 1]));
    let line = "palisade once j --slot e --max-time 2s --kill-after 2s -- sh -c 'trap \"echo late\" TERM; while :; do sleep 0.02; done'";
    let mut hung = cluster.spawn(line);
    assert_eq!(hung.line(), "late");
    hung.signal(Signal::TERM);
    assert_eq!((hung.wait().code(), newest(&cluster)), (Some(124), json!(["failed", 1])));
    cluster.ends("palisade once j --slot c -- sh -c 'kill $$'", 143, "");
    assert_eq!(newest(&cluster), json!(["failed", 1]));
}

/// Exits with 0 halfway when it is told to stop.
const POLITE: &str = "trap \"exit 0\" TERM INT HUP QUIT; echo $$; echo $PPID; while :; do sleep 0.02; done";

#[test]
fn a_run_that_answers_a_stop_with_0_is_stopped_and_the_next_host_does_the_work() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    for signal in [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT] {
        for (options, reaches_all) in [("", false), ("", true), ("--leave", false)] {
            let slot = signal.as_raw();
            let mut host =
                cluster.spawn(&format!("palisade once j --slot {slot} {options} -- sh -c '{POLITE}'"));
            let others = [host.line(), host.line()].map(|pid| Pid::from_raw(pid.parse().expect("a number")));
            if reaches_all {
                // As a service manager signals, but the wrapper learns of its own signal only after the command's exit.
                host.signal(Signal::STOP);
                host.signal(signal);
                let [command, supervisor] = others.map(|pid| pid.expect("a process id"));
                [supervisor, command].into_iter().for_each(|pid| kill_process(pid, signal).expect("it runs"));
                until_state(supervisor, "Z");
                host.signal(Signal::CONT);
            } else {
                host.signal(signal);
            }
            assert_eq!(host.wait().code(), Some(128 + signal.as_raw()), "{options} {reaches_all}");
            assert_eq!(newest(&cluster), json!(["failed", 0]), "{signal:?} {options} {reaches_all}");
        }
    }
    assert_eq!(cluster.prints("palisade once j --slot 15 -- echo ran"), "ran");

    let mut lock = cluster.spawn(&format!("palisade lock --advisory k -- sh -c '{POLITE}'"));
    lock.line();
    lock.signal(Signal::TERM);
    assert_eq!(lock.wait().code(), Some(0), "`lock` keeps the command's status");
}

#[test]
fn an_ignored_hang_up_and_other_signals_do_not_stop_a_run() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let script = "trap \"exit 0\" USR1; echo; while :; do sleep 0.02; done";
    let mut host = cluster.spawn(&format!("nohup palisade once j --slot s -- sh -c '{script}'"));
    host.line();
    host.signal(Signal::HUP);
    host.signal(Signal::USR1);
    assert_eq!((host.wait().code(), newest(&cluster)), (Some(0), json!(["done", 1])));
}
