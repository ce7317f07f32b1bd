//! `palisade proxy` in front of a real cluster.

mod batches;
mod deaths;
pub(crate) mod kit;
mod limits;
mod openapi;
mod outages;
mod pins;
mod quarantine;
mod routes;
mod secured;
mod teams;
mod threads;
mod ties;
mod views;
pub(crate) mod watches;

use std::os::unix::fs::PermissionsExt;

use palisade_types::ClusterVersion;
use rustix::process::Signal;
use serde_json::json;

use self::kit::Proxy;
use crate::support::asking::{all_at, run};
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster, until};

pub(crate) fn cluster() -> Cluster {
    let mut cluster = Cluster::format_steady("");
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster
}

#[test]
fn every_request_may_be_repeated_at_another_proxy() {
    let _one = one_cluster();
    let cluster = cluster();
    let both = routes::Both([Proxy::start(&cluster, "a", ""), Proxy::start(&cluster, "b", "")]);
    routes::sessions_are_opened_renewed_and_closed(&cluster, &both);
    routes::locks_are_granted_queued_and_denied(&cluster, &both);
    routes::an_acquire_opens_its_session(&cluster, &both.0[0]);
    routes::elections_and_keys_have_values(&both);
    routes::a_job_runs_once(&both);
    routes::a_cycle_is_two_entries_of_the_log(&cluster, &both.0[0]);
}

#[test]
fn only_the_end_of_the_caller_breaks_a_tie() {
    let _one = one_cluster();
    let mut cluster = cluster();
    ties::a_killed_caller_loses_its_lock(&cluster);
    ties::the_end_of_a_proxy_frees_nothing(&cluster);
    ties::the_close_outlasts_an_outage(&mut cluster);
}

#[test]
fn what_is_beyond_a_limit_is_refused_and_others_are_served() {
    let _one = one_cluster();
    let cluster = cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    let slow = limits::begin_slowly(&proxy);
    limits::bad_requests_are_told_why(&proxy);
    limits::a_flood_leaves_room_for_renewals(&cluster, "");
    limits::a_rate_binds_its_caller_alone(&cluster);
    limits::slow_senders_are_cut_off(slow);
}

#[test]
fn a_proxy_with_several_threads_acts_as_one_proxy() {
    let _one = one_cluster();
    let cluster = cluster();
    let proxy = Proxy::start(&cluster, "a", threads::OPTION);
    threads::each_thread_renews_and_none_acknowledges_an_ended_session(&proxy);
    threads::a_grant_reaches_every_request_that_waits_for_it(&cluster, &proxy);
    threads::a_shared_wait_ends_the_previous_one_and_gets_the_grant(&proxy);
    threads::a_stop_answers_the_waits_and_watches_of_all_threads(&cluster, proxy);
    limits::a_flood_leaves_room_for_renewals(&cluster, threads::OPTION);
    Proxy::start(&cluster, "b", "--threads auto").holder("auto");
    cluster.ends("palisade proxy --threads 0", 64, "from 1 to 64, or auto");
}

#[test]
fn a_proxy_starts_only_where_it_may_and_is_ready_only_with_a_leader() {
    let _one = one_cluster();
    let mut cluster = cluster();
    let mut proxy = Proxy::start(&cluster, "a", "--socket-mode 600");
    assert_eq!(std::fs::metadata(&proxy.socket).unwrap().permissions().mode() & 0o777, 0o600);
    cluster.ends("palisade proxy --listen unix:a.sock", 78, "another process is listening");
    cluster.ends("echo kept > file; palisade proxy --listen unix:file", 78, "is not a socket");
    cluster.ends(&format!("palisade proxy --listen {}", proxy.address), 78, "cannot listen");
    cluster.ends("palisade proxy --listen 0.0.0.0:0", 78, "add --tls-certificate, or add --insecure");
    cluster.ends("palisade proxy --endpoints http://a:1/", 64, "expected HOST:PORT");
    assert_eq!(proxy.get("/readyz").text, "ready\n");
    assert_eq!(proxy.get("/status").json()["ready"], true);

    cluster.kill_all();
    proxy.post("/v1/sessions/open", &json!({})).is(503, "unavailable");
    assert_eq!([proxy.get("/healthz").status, proxy.get("/readyz").status], [200, 503]);
    has(&proxy.get("/metrics").text, r#"requests_total{route="/v1/sessions/open",status="503"} 1"#);
    cluster.start_all();
    until("the proxy is ready again", || (proxy.get("/readyz").status == 200).then_some(()));

    proxy.process.signal(Signal::TERM);
    assert!(proxy.process.wait().success() && !proxy.socket.exists());
}
