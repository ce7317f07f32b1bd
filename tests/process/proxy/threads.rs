//! The requests of one session, on different threads of a proxy.

use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::kit::{Caller, Proxy, includes, waiting_for};
use crate::support::shell::has;
use crate::support::{Cluster, until};

pub(super) const OPTION: &str = "--threads 3";
const ACQUIRE: &str = "/v1/locks/acquire";

/// A connection to each thread, because the threads get new connections in turn.
fn callers(proxy: &Proxy) -> [Caller<TcpStream>; 3] {
    [(); 3].map(|()| proxy.tcp().retrying())
}

fn release(proxy: &Proxy, session: &Value) {
    proxy.tcp().retrying().post("/v1/release", &json!({"session": session, "ticket": 1})).ok();
}

pub(super) fn each_thread_renews_and_none_acknowledges_an_ended_session(proxy: &Proxy) {
    let (body, mut callers) = (json!({"session": proxy.holder("renewed")}), callers(proxy));
    for caller in &mut callers {
        caller.post("/v1/sessions/renew", &body).ok();
    }
    callers[0].post("/v1/sessions/close", &body).ok();
    for caller in &mut callers {
        caller.post("/v1/sessions/renew", &body).is(410, "session_ended");
    }
    has(&callers[0].get("/metrics").text, r#"{route="/v1/sessions/renew",status="200"} 3"#);
}

/// The leader pushes a grant only to the connection that last asked for the claim.
pub(super) fn a_grant_reaches_every_request_that_waits_for_it(cluster: &Cluster, proxy: &Proxy) {
    let (holder, session, mut callers) = (proxy.holder("wanted"), proxy.holder("own"), callers(proxy));
    let claim =
        json!({"session": session, "ticket": 2, "key": "wanted", "advisory": true, "wait_ms": 60_000});
    for caller in &mut callers {
        caller.send(ACQUIRE, &claim);
    }
    cluster.until_waiting("wanted", 1);
    release(proxy, &holder);
    for caller in &mut callers {
        includes(&caller.answer().ok(), json!({"state": "granted", "key": "wanted"}));
    }
}

pub(super) fn a_shared_wait_ends_the_previous_one_and_gets_the_grant(proxy: &Proxy) {
    let (holder, session) = (proxy.holder("awaited"), proxy.holder("other"));
    let [mut first, mut second, mut third] = callers(proxy);
    let claim = json!({"session": session, "ticket": 2, "key": "awaited", "advisory": true, "wait_ms": 1});
    assert_eq!(first.post(ACQUIRE, &claim).status, 202);
    let wait = |ms: u32| json!({"session": session, "tickets": [2], "wait_ms": ms});
    std::thread::scope(|scope| {
        let replaced = scope.spawn(|| second.post("/v1/wait", &wait(60_000)).ok());
        until("the long wait is replaced", || {
            third.post("/v1/wait", &wait(0)).ok();
            replaced.is_finished().then_some(())
        });
        includes(&replaced.join().expect("an answer"), json!({"granted": []}));
    });
    third.send("/v1/wait", &wait(60_000));
    release(proxy, &holder);
    includes(&third.answer().ok(), json!({"granted": [{"key": "awaited"}]}));
}

pub(super) fn a_stop_answers_the_waits_and_watches_of_all_threads(cluster: &Cluster, mut proxy: Proxy) {
    let (mut watchers, mut waiters) = ([callers(&proxy), callers(&proxy)], callers(&proxy));
    for watcher in watchers.as_flattened_mut() {
        assert_eq!(watcher.post("/v1/watch", &json!({"key": "kept"})).status, 200);
    }
    until("one feed on each thread", || {
        (proxy.tcp().retrying().metric("upstream_watches") == 3).then_some(())
    });
    let holder = proxy.holder("kept");
    for waiter in &mut waiters {
        waiter.send(ACQUIRE, &waiting_for("kept"));
    }
    cluster.until_waiting("kept", 3);
    proxy.process.signal(Signal::TERM);
    for waiter in &mut waiters {
        waiter.answer().is(503, "unavailable");
    }
    watchers.as_flattened_mut().iter_mut().for_each(|watcher| has(&watcher.rest(), "event: error"));
    assert!(proxy.process.wait().success());
    Proxy::start(cluster, "next", "")
        .tcp()
        .retrying()
        .post("/v1/sessions/renew", &json!({"session": holder}))
        .ok();
}
