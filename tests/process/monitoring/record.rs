//! The record says what happened: on the command line, by HTTP and in the web UI.

use serde_json::json;

use crate::monitoring::history::{fields, read_at};
use crate::support::browser::{Browser, section};
use crate::support::night::{give_up_a_job, holder, newest_cluster, quarantine, waiter};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, half_the_host, one_cluster, until};

fn pause_and_drain_for_a_night(cluster: &Cluster) {
    give_up_a_job(cluster, "nightly");
    cluster.prints(
        "palisade lock --advisory --of 2 gpus -- true && palisade job pause nightly --reason INC-41 --by ann && \
         palisade pool drain gpus 1 --reason INC-42 --by bob && palisade job resume nightly && \
         palisade pool undrain gpus 1",
    );
}

#[test]
fn a_row_names_a_failed_slot_a_run_over_its_time_and_a_quarantine() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    give_up_a_job(&cluster, "nightly");
    cluster.ends("palisade once slow --slot s --max-time 100ms -- sleep 600", 124, "");
    has(&cluster.prints("palisade history nightly"), "slot tonight failed with status 1, released");
    has(&cluster.prints("palisade history slow"), "slot s failed with status 124 (over --max-time");
    let run = json!({ "slot": "tonight", "state": "failed", "status": 1 });
    assert_eq!(cluster.object("history nightly")["run"], run);
    let session = quarantine(&cluster, "payout");
    has(&cluster.prints("palisade history payout"), "), in quarantine");
    cluster.prints(&format!("palisade report-dead --session {session} --evidence off"));
    has(&cluster.prints("palisade history payout"), "then in quarantine until reported dead");
    if is_installed("curl") {
        let row = |key| read_at(&cluster, 1, "locks/history", json!({ "key": key }))["items"][0].clone();
        until("node 1 has the quarantine", || {
            (row("payout")["quarantine"]["cause"] == "expired").then_some(())
        });
        until("node 1 has the run", || (row("nightly")["run"] == run).then_some(()));
    }
}

#[test]
fn pauses_and_drains_are_among_the_acts_after_they_have_ended() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    pause_and_drain_for_a_night(&cluster);
    assert_eq!(
        fields(&cluster, "acts", &["what", "key", "place"]),
        json!([
            ["pause", "nightly", null],
            ["drain", "gpus", 1],
            ["resume", "nightly", null],
            ["undrain", "gpus", 1]
        ])
    );
    let said = cluster.prints("palisade acts");
    has(&said, "pause nightly by ann: INC-41");
    has(&said, "drain gpus#1 by bob: INC-42");
}

#[test]
fn the_page_shows_pauses_and_drains_and_the_details_of_a_row() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    pause_and_drain_for_a_night(&cluster);
    quarantine(&cluster, "payout");
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    browser.sees(&section("Operator actions"), &["undrain", "gpus#1", "INC-42", "INC-41"]);
    browser.value("location.hash = '#/key/nightly?at=latest'");
    browser.sees(&section("History"), &["failed with status 1", "slot tonight"]);
    browser.value("location.hash = '#/key/payout?at=latest'");
    browser.sees(&section("History"), &["in quarantine", "expired"]);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn the_list_of_awaited_locks_has_their_waits_and_can_begin_with_the_longest() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let _all = ["b", "c", "a"].map(|key| {
        let both = (holder(&cluster, "first", key), waiter(&cluster, "second", key));
        cluster.until_waiting(key, 1);
        both
    });
    for (list, keys) in [("--waiting", "abc"), ("--waiting c", "c"), ("--longest", "bca")] {
        let rows = fields(&cluster, &format!("locks {list}"), &["key", "waited_ms"]);
        let timed = rows.as_array().unwrap().iter().filter(|row| row[1].is_u64());
        assert_eq!(timed.filter_map(|row| row[0].as_str()).collect::<String>(), keys);
    }
    has(&cluster.prints("palisade locks --longest --limit 1"), " (longest wait ");
}

#[test]
fn status_and_metrics_warn_before_a_limit_of_lasting_keys_is_reached() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let status = || cluster.prints("palisade status 2>&1 || true");
    let until_said = |words| until(words, || status().contains(words).then_some(()));
    cluster.prints("palisade limits set lasting-keys=6; for key in a b c d; do palisade set $key v; done");
    assert!(!status().contains("of its limit"));
    cluster.prints(&format!("palisade set e {}", "x".repeat(13_000)));
    until_said("the number of lasting keys is at 83% of its limit");
    cluster.prints("palisade limits set lasting-keys=100 state-bytes=64KiB");
    let config = palisade_client::ClientConfig::new(cluster.endpoints());
    let client = palisade_client::blocking::Client::connect(config).expect("a client");
    let (session, mut keys) = (client.session().open().expect("a session"), 0..);
    until_said("the size of the lasting keys is at");
    let metric = |name| cluster.metric(1, name);
    until("the metrics", || {
        let limits = ["palisade_lasting_keys_limit", "palisade_lasting_limit_bytes"].map(metric);
        // Only the record of a key that was locked once, and briefly, is dropped to make room.
        drop(session.advisory(format!("free {}", keys.next()?)).acquire().ok()?);
        let omits_free_key =
            (1..metric("palisade_state_bytes")).contains(&metric("palisade_state_live_bytes"));
        (limits == [100, 16 << 10] && omits_free_key).then_some(())
    });
}
