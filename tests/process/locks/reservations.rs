//! Reservations from the command line and over HTTP.

use serde_json::json;

use crate::proxy::kit::{Proxy, includes};
use crate::support::night::newest_cluster;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{Cluster, one_cluster, until};

const RESERVE: &str = "palisade reserve k --advisory --by ann --reason release";
const LOCK: &str = "palisade lock k --advisory";
const SUMMARY: &str = "reservation run-1 by ann: release";

#[test]
fn a_reservation_keeps_others_out_until_it_is_ended_or_expires() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    bad_input_changes_nothing(&cluster);
    a_failed_step_keeps_the_key(&cluster);
    the_end_spares_the_running_step_and_refuses_the_waiting_one(&cluster);
    a_freeze_ends_automatically(&cluster);
}

fn bad_input_changes_nothing(cluster: &Cluster) {
    cluster.prints("palisade lock --advisory --of 2 gpus -- true; palisade once job --slot a -- true");
    for (command, status, words) in [
        (format!("{RESERVE} --reservation ''"), 64, "--reservation"),
        (format!("{RESERVE} --for 0s"), 64, "cannot last"),
        (format!("{RESERVE} --for 9000h"), 64, "366 days"),
        ("palisade reserve k --reason r".into(), 64, "--resource or --advisory"),
        ("palisade reserve k --reservation none --extend --for 1h".into(), 84, "no reservation none"),
        (format!("{LOCK} --reservation none -- true"), 84, "no reservation none"),
        (format!("{LOCK} --reservation run-1 --of 2 -- true"), 64, "--of"),
        ("palisade reserve gpus --advisory --reason r".into(), 64, "pool"),
        ("palisade reserve job --advisory --reason r".into(), 64, "job"),
    ] {
        cluster.ends(&command, status, words);
    }
    assert!(!cluster.prints("palisade locks").contains("reservation"));
}

fn a_failed_step_keeps_the_key(cluster: &Cluster) {
    (0..2).for_each(|_| assert_eq!(cluster.prints(&format!("{RESERVE} --reservation run-1")), "run-1"));
    cluster.ends(&format!("{LOCK} --reservation run-1 -- sh -c 'exit 3'"), 3, "");
    cluster.ends(&format!("{LOCK} -n -- true"), 1, SUMMARY);
    cluster.ends(&format!("{RESERVE} -n"), 1, SUMMARY);
    has(&cluster.prints("palisade unreserve k --reservation run-2"), SUMMARY);
    has(&cluster.prints("palisade unreserve typo --reservation run-1"), "nothing has changed");
    for view in ["describe k", "locks", "why k", "history k"] {
        has(&cluster.prints(&format!("palisade {view}")), SUMMARY);
    }
    let metric = "\npalisade_reservations{core=\"0\"} 1";
    until(metric, || cluster.ask(1, "/metrics").contains(metric).then_some(()));
}

fn the_end_spares_the_running_step_and_refuses_the_waiting_one(cluster: &Cluster) {
    let mut next = cluster.spawn(&format!("{RESERVE} --reservation run-2"));
    cluster.until_waiting("k", 1);
    let step = format!("{LOCK} --reservation run-1 --");
    let mut running = cluster.spawn(&format!("{step} sh -c 'echo runs; {UNTIL_GO}; palisade check'"));
    running.line();
    cluster.ends(&format!("{LOCK} --reservation run-1 -w 1ms -- true"), 1, "session");
    let mut waiting = cluster.spawn(&format!("{step} true"));
    cluster.until_waiting("k", 2);
    until("both say why they wait", || {
        (next.stderr().contains(SUMMARY) && waiting.stderr().contains("waiting")).then_some(())
    });
    has(&cluster.prints("palisade unreserve k --reservation run-1"), "no longer reserved");
    assert_eq!(waiting.wait().code(), Some(84), "{}", waiting.stderr());
    cluster.prints("touch go");
    assert!(running.wait().success(), "{}", running.stderr());
    assert_eq!(next.line().trim(), "run-2");
}

fn a_freeze_ends_automatically(cluster: &Cluster) {
    let extend = "palisade reserve k --reservation run-2 --extend --for";
    cluster.prints(&format!("{extend} 12h"));
    has(&cluster.prints("palisade describe k"), "ends in 1");
    cluster.prints(&format!("{extend} 1s; {LOCK} -- true"));
    has(&cluster.prints("palisade audit"), "reservation-expired");
}

#[test]
fn a_reservation_is_made_used_extended_and_ended_over_http() {
    let _one = one_cluster();
    let cluster = crate::proxy::cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    let post = |path: &str, body| proxy.post(&format!("/v1/locks/{path}"), &body);
    let new = |id| json!({"key": "k", "advisory": true, "reservation": id, "reason": "release"});
    let step = |id| json!({"key": "k", "advisory": true, "reservation": id});
    let made = post("reserve", new("run-1")).ok();
    assert_eq!((&made["state"], &made), (&json!("reserved"), &post("reserve", new("run-1")).ok()));
    assert_eq!(cluster.prints("palisade --json sessions"), "", "the reservation needs no session");
    let held = json!({"cause": "reserved", "holder": {"session_id": "0-0", "incarnation": "run-1"}});
    includes(&post("reserve", new("run-2")).is(409, "held"), held);
    includes(&post("acquire", step("run-2")).is(409, "not_held"), json!({"cause": "not_reserved"}));
    post("acquire", json!({"key": "k", "advisory": true, "reservation": "run-1", "of": 2}))
        .is(400, "bad_request");

    let mut next = new("run-2");
    next["wait_ms"] = json!(1);
    let queued = post("reserve", next.clone());
    assert_eq!(queued.status, 202, "{}", queued.text);
    let granted = post("acquire", step("run-1")).ok();
    proxy.post("/v1/sessions/close", &json!({"session": granted["session"]})).ok();
    post("unreserve", json!({"key": "k", "reservation": "run-1"})).ok();
    (next["session"], next["ticket"]) = (queued.json()["session"].take(), json!(1));
    assert_eq!(post("reserve", next).ok()["state"], "reserved");

    let extend =
        |id, for_ms| post("extend-reservation", json!({"key": "k", "reservation": id, "for_ms": for_ms}));
    extend("run-1", 1).is(409, "not_held");
    extend("run-2", 0).is(400, "bad_request");
    extend("run-2", 1).ok();
    cluster.prints(&format!("{LOCK} -- true"));
}
