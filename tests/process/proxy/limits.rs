//! Requests that are malformed, too large, too slow or too many.

use std::net::TcpStream;

use serde_json::json;

use super::kit::{Caller, Proxy, request, waiting_for};
use crate::support::shell::has;
use crate::support::{Cluster, until};

const LIST: &str = "/v1/locks/list";

/// A head and a body that stop half way.
pub(super) fn begin_slowly(proxy: &Proxy) -> [Caller<TcpStream>; 2] {
    let (mut callers, whole) = ([proxy.tcp(), proxy.tcp()], request(LIST, "", "{}"));
    callers[0].write(&whole[..10]);
    callers[1].write(&whole[..whole.len() - 1]);
    callers
}

pub(super) fn slow_senders_are_cut_off([mut head, mut body]: [Caller<TcpStream>; 2]) {
    body.answer().is(408, "too_slow");
    assert_eq!([head.rest(), body.rest()], ["", ""]);
}

pub(super) fn bad_requests_are_told_why(proxy: &Proxy) {
    let (mut caller, session) = (proxy.tcp(), proxy.holder("any"));
    for (path, body, field) in [
        ("locks/acquire", json!({"key": "k"}), "resource"),
        ("locks/acquire", json!({"key": "k", "resource": "r", "advisory": true}), "advisory"),
        ("locks/acquire", json!({"key": "k", "resource": "r", "open": {"ttl_ms": 499}}), "open.ttl_ms"),
        ("locks/acquire", json!({"key": "k", "resource": "r", "quarantine": "yes"}), "quarantine"),
        ("elections/campaign", json!({"key": "k", "quarantine": true}), "quarantine"),
        ("jobs/once", json!({"key": "k", "slot": "s", "session": session}), "ticket"),
        ("jobs/once", json!({"key": "k", "slot": "s", "session": session, "ticket": 2, "open": {}}), "open"),
        ("keys/put", json!({"key": "k", "session": session, "ticket": 2}), "value"),
        ("release", json!({"session": session, "ticket": 1_u64 << 53}), "ticket"),
        ("sessions/renew-many", json!({"sessions": [session, "0-2"]}), "sessions[1]"),
    ] {
        assert_eq!(caller.post(&format!("/v1/{path}"), &body).is(400, "bad_request")["field"], field);
    }
    caller.get("/v1/secret-key").is(404, "no_route");
    has(&caller.get(LIST).head, "allow: POST");
    assert!(!caller.get("/metrics").text.contains("secret-key"));
    let chunked = format!("POST {LIST} HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n");
    caller.write(&format!("{chunked}4\r\n\u{feff}{{\r\n1\r\n}}\r\n0\r\n\r\n")).answer().ok();

    proxy.tcp().with("Origin: null").post(LIST, &json!({})).is(403, "foreign_origin");
    proxy.tcp().with("Host: example.org").post(LIST, &json!({})).is(403, "foreign_origin");
    proxy.unix().with("Host: example.org").post(LIST, &json!({})).ok();
    proxy.tcp().with("Authorization: Basic YTpi").post(LIST, &json!({})).is(401, "unauthenticated");
    proxy.tcp().with(&format!("Cookie: {}", "x".repeat(17 << 10))).get("/healthz").is(431, "too_large");
    let long = " ".repeat(200 << 10);
    proxy.tcp().write(&request(LIST, "", &long)).answer().is(413, "too_large");
    proxy.tcp().write(&format!("{chunked}{:x}\r\n{long}\r\n", long.len())).answer().is(413, "too_large");
}

pub(super) fn a_flood_leaves_room_for_renewals(cluster: &Cluster, options: &str) {
    let proxy = Proxy::start(cluster, "narrow", &format!("--connections-max 24 {options}"));
    let session = proxy.holder("flooded");
    let mut waiters: Vec<_> = (0..16).map(|_| proxy.tcp()).collect();
    for waiter in &mut waiters {
        waiter.send("/v1/locks/acquire", &waiting_for("flooded"));
    }
    cluster.until_waiting("flooded", 16);
    let refused = proxy.post(LIST, &json!({}));
    assert!(refused.is(429, "too_many_requests")["retry_after_ms"].is_u64());
    has(&refused.head, "retry-after: 1");

    let mut idle: Vec<_> = (0..40).map(|_| proxy.tcp()).collect();
    assert_eq!(idle[0].rest(), "");
    until("all were taken", || (proxy.tcp().metric("connections_displaced_total") >= 32).then_some(()));
    proxy.unix().post(LIST, &json!({})).ok();
    proxy.post("/v1/sessions/renew", &json!({"session": session})).ok();
    proxy.post("/v1/release", &json!({"session": session, "ticket": 1})).ok();
    proxy.post("/v1/sessions/close", &json!({"session": session})).ok();
    // No waiter had to make way.
    cluster.until_waiting("flooded", 15);
}

pub(super) fn a_rate_binds_its_caller_alone(cluster: &Cluster) {
    let proxy = Proxy::start(cluster, "slow", "--rate-max 2");
    let (mut flood, session) = (proxy.tcp(), proxy.holder("rated"));
    until("the rate is passed", || (0..3).find(|_| flood.post(LIST, &json!({"key": 1})).status == 429));
    flood.post("/v1/sessions/renew", &json!({"session": session})).ok();
    flood.post("/v1/sessions/close", &json!({"session": session})).ok();
    proxy.unix().post(LIST, &json!({})).ok();
}
