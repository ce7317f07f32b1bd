//! What a gateway in front of the proxies may do.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::{TcpListener, ToSocketAddrs};

use serde_json::json;

use super::row::Row;
use crate::clients::driver::Driver;
use crate::clients::http::Answer;
use crate::clients::meddler::{Call, WATCH, all};
use crate::clients::scene::HOUR;
use crate::support::shell::has;
use crate::support::{PATIENCE, free_ports, until};

rows!(
    http;
    every_request_declines_compression,
    a_candidate_outlasts_a_gateways_errors_at_its_start,
    the_hint_after_a_redirect_names_the_redirect,
    a_name_without_a_dot_is_sent_as_sni,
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

fn a_name_without_a_dot_is_sent_as_sni(row: &Row) {
    let address = format!("localhost:{}", free_ports());
    let gateways: Vec<_> =
        address.to_socket_addrs().expect("addresses").flat_map(TcpListener::bind).collect();
    gateways.iter().for_each(|gateway| gateway.set_nonblocking(true).expect("a socket"));
    let mut driver = row.flavour.language().expect("a language").driver();
    let client = Driver::start(driver.env("PALISADE_URL", format!("https://{address}")), "client", HOUR);
    client.wait_for(&row.key("k"));
    let (mut socket, _) = until("a connection", || gateways.iter().find_map(|gateway| gateway.accept().ok()));
    let mut head = [0; 5];
    socket.set_read_timeout(Some(PATIENCE)).and(socket.read_exact(&mut head)).expect("a TLS record");
    let mut hello = vec![0; u16::from_be_bytes([head[3], head[4]]).into()];
    socket.read_exact(&mut hello).expect("a ClientHello");
    has(&String::from_utf8_lossy(&hello), "localhost");
}
