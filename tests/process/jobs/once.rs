//! `palisade once`: who runs a slot, what the others do, and the status of each.

use rustix::process::Signal;
use serde_json::json;

use crate::storage::backup::restore_all;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{Cluster, Process, one_cluster, until};

/// A run of the slot `s` of the job `j`, which succeeds when the test lets it.
fn running(cluster: &Cluster, options: &str) -> Process {
    let mut run =
        cluster.spawn(&format!("palisade once j --slot s {options} -- sh -c 'echo up; {UNTIL_GO}'"));
    assert_eq!(run.line(), "up");
    run
}

#[test]
fn one_host_runs_a_slot_and_waiting_or_late_hosts_succeed_in_silence() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut first = running(&cluster, "--owner first");
    let again = "palisade once j --slot s -- echo again";
    let waiters = [cluster.spawn(again), cluster.spawn(again)];
    cluster.until_waiting("j", 2);
    cluster.ends("palisade once j --slot s -n -- echo again", 1, "held by first");
    cluster.ends("palisade once j --slot s -w 2s -E 9 -- echo again", 9, "timed out waiting for the lock");
    cluster.prints("touch go");
    assert!(first.wait().success());
    for mut other in waiters.into_iter().chain([cluster.spawn(again)]) {
        let status = other.wait();
        let end = other.finished(status);
        assert_eq!((end.code, &*end.stdout, &*end.stderr), (Some(0), "", ""));
    }
    cluster.ends("palisade once j --slot s -v -- echo again", 0, "slot s is done (");
    let job = cluster.object("describe j");
    assert_eq!(json!([job["class"], job["slots"][0]["state"]]), json!(["once", "done"]));
    assert_eq!(job["epoch"], job["slots"][0]["epoch"], "no waiter got a grant");
    assert_eq!(job["slots"][0]["tries"], 1);
    has(&cluster.prints("palisade describe j"), "last slots, newest first\n  s done (");
    cluster.prints("palisade lock --resource r k -- true; palisade once l --slot s -- palisade check");
    assert_eq!(cluster.prints("palisade locks --page 2 | awk '{print $2}'"), "once\nfenced\nonce");
    assert_eq!(cluster.object("locks l")["class"], "once");
    cluster.ends("palisade once k --slot s -- echo ran", 64, "palisade retire k");
    cluster.ends("palisade lock --resource r j -- echo ran", 64, "is a job");
    cluster.ends("palisade once j --slot daily -- echo ran", 64, "once and never again");
    assert_eq!(cluster.object("retire j")["removed_slots"], 1);
    assert_eq!(cluster.prints(again), "again");
    // These zones never have the same date.
    for zone in ["EAST-14", "WEST+12"] {
        let day = "palisade once j --slot day -- printenv PALISADE_SLOT";
        let said = cluster.prints(&format!("export TZ={zone}; date +%F; {day}; date +%F"));
        let days: Vec<&str> = said.lines().collect();
        assert!([days[0], days[2]].contains(&days[1]), "{said}");
    }
}

#[test]
fn a_slot_that_has_had_its_tries_is_given_up_with_its_last_status() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut first = running(&cluster, "");
    let mut second = cluster.spawn("palisade once j --slot s -- ./missing");
    cluster.until_waiting("j", 1);
    let mut third = cluster.spawn("palisade once j --slot s -- true");
    cluster.until_waiting("j", 2);
    first.signal(Signal::USR1);
    assert_eq!(
        [&mut first, &mut second, &mut third].map(|host| host.wait().code()),
        [138, 127, 127].map(Some)
    );
    has(&third.last_words(), "--tries 3");
    let mut taken = running(&cluster, "--tries 3");
    cluster.force_release("j");
    assert_eq!(taken.wait().code(), Some(84));
    cluster.ends(
        "palisade once j --slot s -- echo ran",
        84,
        "has no attempts left; last run: ended without a result",
    );
    assert_eq!(cluster.prints("palisade once j --slot s --tries 4 -- echo ran"), "ran");
}

#[test]
fn a_success_that_cannot_be_recorded_is_84_and_a_waiter_outlasts_the_outage() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let mut first = running(&cluster, "--ttl 4s");
    let mut evicted = cluster.spawn("palisade once j --slot s -- true");
    cluster.until_waiting("j", 1);
    let session = cluster.object("describe j")["waiters"][0]["session"].to_string();
    cluster.prints(&format!("palisade evict {session} --reason drill"));
    assert_eq!(evicted.wait().code(), Some(69));
    // Its first session would outlive that of the run, and get the last try.
    let mut waiter = cluster.spawn("palisade once j --slot s -v --ttl 5s --timeout 2s -- echo ran");
    cluster.until_waiting("j", 1);
    cluster.kill_all();
    cluster.prints("touch go");
    assert_eq!(first.wait().code(), Some(84));
    has(&first.last_words(), "succeeded, but may run again because the result could not be recorded");
    until("a new session fails too", || waiter.stderr().contains("no usable cluster").then_some(()));
    cluster.start_all();
    assert_eq!(waiter.line(), "ran");
    assert!(waiter.wait().success());
}

#[test]
fn a_restore_keeps_the_notes_and_slots_of_its_backup() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    cluster.prints("palisade once j --slot before -- palisade note set kept");
    let mut run = running(&cluster, "");
    cluster.prints("palisade backup saved; touch go");
    assert!(run.wait().success());
    restore_all(&mut cluster, "saved");
    assert_eq!(cluster.prints("palisade once j --slot before -- echo again"), "");
    assert_eq!(cluster.prints("palisade once j --slot s -- palisade note get"), "kept");
}

#[test]
fn a_limited_wait_ends_in_an_outage_however_long_its_session_lives() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let mut processes = Vec::new();
    for (key, command) in [("j", "once j --slot s"), ("k", "lock --advisory k"), ("e", "elect --value v e")] {
        let mut holder = cluster.spawn(&format!("palisade {command} -- sh -c 'echo up; {UNTIL_GO}'"));
        assert_eq!(holder.line(), "up");
        processes.push((holder, key, command));
    }
    let wait = |command| cluster.spawn(&format!("palisade {command} -w 8s --timeout 3s --ttl 5m -- true"));
    let waiters: Vec<Process> = processes.iter().map(|(_, _, command)| wait(command)).collect();
    processes.iter().for_each(|(_, key, _)| cluster.until_waiting(key, 1));
    cluster.kill_all();
    for mut waiter in waiters {
        assert_eq!(waiter.wait().code(), Some(69));
    }
}

#[test]
fn the_advice_for_a_slot_that_is_given_up_can_be_pasted() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let slot = "it's e\u{301} * !";
    let fails = format!("palisade once j --slot \"{slot}\" --tries 1 -- false");
    let said = cluster.prints(&format!("! {fails}; ! {fails} 2>&1"));
    let (_, advice) = said.split_once("again, use ").expect(&said);
    assert_eq!(cluster.prints(&format!("palisade once j {advice} -- printenv PALISADE_SLOT")), slot);
}
