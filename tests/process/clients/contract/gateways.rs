//! What a gateway in front of the proxies may do.

use std::collections::BTreeSet;

use serde_json::json;

use super::row::Row;
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, WATCH, all};
use crate::clients::scene::HOUR;
use crate::shell::has;

rows!(
    http;
    every_request_declines_compression,
    a_candidate_outlasts_a_gateways_errors_at_its_start,
    the_hint_after_a_redirect_names_the_redirect,
);

fn every_request_declines_compression(row: &Row) {
    let (meddler, client) = row.meddled(HOUR);
    let locks: Vec<_> = (0..20).map(|n| client.wait_for(&row.key(&n.to_string()))).collect();
    locks.into_iter().for_each(|lock| drop(lock.done()));
    client.run("read", json!({ "what": "list", "key": row.key("") }));
    let watches = meddler.trap(WATCH);
    client.ask("follow", json!({ "prefix": row.key("") }));
    drop(watches.next());
    let requests = meddler.exchanges().into_iter().map(|seen| seen.request);
    let wrong = requests.filter(|request| request.header("accept-encoding") != Some("identity"));
    assert_eq!(wrong.map(|request| request.path).collect::<BTreeSet<_>>(), BTreeSet::new());
}

fn a_candidate_outlasts_a_gateways_errors_at_its_start(row: &Row) {
    let (meddler, client) = row.meddled(HOUR);
    let outage = meddler.rule(|_: &Call| true, |call| call.answer(Answer::page(404)));
    let candidate = client.ask("lead", json!({ "key": row.key("k"), "value": "v" })).done();
    client.until_logged("404");
    drop(outage);
    candidate.until_begun(1);
}

fn the_hint_after_a_redirect_names_the_redirect(row: &Row) {
    let (meddler, client) = row.meddled(HOUR);
    let redirect = Answer::page(308).with("location", &format!("https://{}/", meddler.doors[0]));
    let _moved = meddler.rule(all, move |call| call.answer(redirect.clone()));
    let (_, message) = client.ask_lock(&row.key("k"), false, Some(0)).end().err().expect("an error");
    has(&message, "redirect");
    assert!(!message.contains(" port"), "{message}");
}
