//! Sessions that are tied to a connection. Their TTL is 5 minutes, so only a close ends them.

use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::kit::{Caller, Proxy, waiting_for};
use crate::support::{Cluster, program, until};

const TIE: &str = "/v1/sessions/tie";

pub(super) fn tie(proxy: &Proxy, session: &Value) -> Caller<UnixStream> {
    let mut caller = proxy.unix();
    assert_eq!(caller.post(TIE, &json!({"session": session})).text, "{}\n");
    caller
}

pub(super) fn renewal(proxy: &Proxy, session: &Value) -> u16 {
    proxy.post("/v1/sessions/renew", &json!({"session": session})).status
}

pub(super) fn until_closed(proxy: &Proxy, session: &Value) {
    until("the session is closed", || (renewal(proxy, session) == 410).then_some(()));
}

pub(super) fn a_killed_caller_loses_its_lock(cluster: &Cluster) {
    let proxy = Proxy::start(cluster, "a", "");
    let session = proxy.holder("tied");
    proxy.post(TIE, &json!({"session": session})).is(403, "not_allowed");
    for mark in
        ["Connection: Close", "Via: 1.1 relay", "Forwarded: for=192.0.2.1", "X-Forwarded-For: 192.0.2.1"]
    {
        proxy.unix().with(mark).post(TIE, &json!({"session": session})).is(403, "not_allowed");
    }
    let socket = tie(&proxy, &session).stream.into_inner();
    // Neither the end of its input nor the end of one of its two owners is the death of the caller.
    socket.shutdown(Shutdown::Write).expect("a half close");
    let mut child = program("sleep").arg("120").stdin(OwnedFd::from(socket)).spawn().expect("a child");
    let mut waiter = proxy.tcp();
    waiter.send("/v1/locks/acquire", &waiting_for("tied"));
    cluster.until_waiting("tied", 1);
    assert_eq!((renewal(&proxy, &session), proxy.tcp().metric("ties")), (200, 1));
    child.kill().and_then(|()| child.wait()).expect("its end");
    assert_eq!(waiter.answer().ok()["state"], "granted");
    proxy.unix().post(TIE, &json!({"session": session})).is(410, "session_ended");

    // This caller is gone before the proxy has read its request.
    let session = proxy.holder("hasty");
    proxy.process.signal(Signal::STOP);
    proxy.unix().send(TIE, &json!({"session": session}));
    proxy.process.signal(Signal::CONT);
    until_closed(&proxy, &session);
    until("no tie is left", || (proxy.tcp().metric("ties") == 0).then_some(()));
}

pub(super) fn the_end_of_a_proxy_frees_nothing(cluster: &Cluster) {
    let session = Proxy::start(cluster, "a", "").holder("kept");
    for signal in [Signal::KILL, Signal::TERM] {
        let mut proxy = Proxy::start(cluster, "a", "");
        let (mut tied, mut waiter) = (tie(&proxy, &session), proxy.tcp());
        let key = format!("awaited-{}", signal.as_raw());
        proxy.holder(&key);
        waiter.send("/v1/locks/acquire", &waiting_for(&key));
        cluster.until_waiting(&key, 1);
        proxy.process.signal(signal);
        tied.rest();
        drop(tied);
        if signal == Signal::TERM {
            waiter.answer().is(503, "unavailable");
        }
        assert_eq!(proxy.process.wait().success(), signal == Signal::TERM);
    }
    assert_eq!(renewal(&Proxy::start(cluster, "a", ""), &session), 200);
}

pub(super) fn the_close_outlasts_an_outage(cluster: &mut Cluster) {
    let proxy = Proxy::start(cluster, "a", "");
    let (dead, refused) = (proxy.holder("dead"), proxy.holder("refused"));
    let tied = tie(&proxy, &dead);
    cluster.kill_all();
    drop(tied);
    // This takes as long as the first try of the close. A caller that is told so may hang up.
    proxy.unix().post(TIE, &json!({"session": refused})).is(503, "unavailable");
    cluster.start_all();
    until_closed(&proxy, &dead);
    assert_eq!(renewal(&proxy, &refused), 200);
}
