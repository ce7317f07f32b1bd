//! What the web UI shows is true now, or is marked as old. These tests use a phone's width, and the keyboard.

use rustix::process::Signal;
use serde_json::json;

use crate::proxy::kit::Proxy;
use crate::support::asking::{leader, run};
use crate::support::browser::{Browser, section};
use crate::support::night::{followers, give_up_a_job, holder, newest_cluster, quarantine, waiter};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, half_the_host, until};

const FITS: &str = "document.documentElement.scrollWidth <= document.documentElement.clientWidth";

fn phone_at(cluster: &Cluster, node: u16) -> Browser {
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.set_width(375);
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(node) + 100));
    browser.sees("#verdict", &["Healthy"]);
    browser
}

fn follow(browser: &mut Browser, selector: &str) {
    browser.tabs_to(selector);
    browser.presses("Enter");
}

fn search(browser: &mut Browser, text: &str) {
    browser.presses("/");
    browser.types(text);
    browser.presses("Enter");
    browser.sees(".subject", &[text]);
}

#[test]
fn each_problem_is_in_the_banner_and_the_title_and_leads_to_its_cause() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let mut browser = phone_at(&cluster, 1);
    let mut running = cluster.spawn("palisade once sync --slot s1 -- sh -c 'echo runs; exec sleep 600'");
    running.line();
    cluster.prints("for slot in s2 s3; do ! palisade once sync --slot $slot --wait 200ms -- true; done");
    browser.sees("#verdict .warn", &["with warnings (job_missed)"]);
    browser.until("/^\\(1\\) .*job_missed/.test(document.title)");
    give_up_a_job(&cluster, "nightly");
    quarantine(&cluster, "payout");
    let _conflict = ["a", "b"].map(|key| cluster.spawn(&format!("palisade lock --resource db --hold {key}")));
    browser.sees("#verdict", &["job_missed", "job_failed", "quarantine", "conflict"]);
    // The home page makes one request, without the reads that examine all jobs or all waits.
    browser.sees(&section("Jobs"), &["nightly"]);
    for batch in browser.batches(2) {
        assert_eq!(batch.iter().filter(|path| *path == "/v1/jobs/reports").count(), 1, "{batch:?}");
        assert!(!batch.iter().any(|path| path == "/v1/deadlocks/list"), "{batch:?}");
    }

    for (reason, title, cause) in [
        ("job_failed", "Failed jobs", "nightly"),
        ("quarantine", "Quarantined locks", "payout"),
        ("conflict", "Resource conflicts", "db"),
        ("job_missed", "Missed runs", "s3"),
    ] {
        follow(&mut browser, &format!("#problems a[href$='/{reason}']"));
        browser.sees(&format!("#view > {}:only-child", section(title)), &[cause]);
        assert_eq!(browser.value(FITS), true, "{reason}");
    }
    follow(&mut browser, "main a[href='#/key/sync']");
    let slots = browser.sees(&format!("{} tbody", section("Slots")), &["s1", "running", "s2", "s3"]);
    assert_eq!(slots.matches("given up").count(), 2, "{slots}");
    assert_eq!(browser.value(FITS), true);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn the_banner_waits_for_no_other_read_and_old_data_is_marked_at_the_end_of_the_page() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let mut cluster = newest_cluster();
    let ([shown, other], leading) = (followers(&cluster), run(leader(&cluster)));
    let _held = holder(&cluster, "deploy", "k");
    let mut browser = phone_at(&cluster, shown);
    let is_all_safe = "document.querySelector('.members')?.innerText.match(/Safe to restart/g)?.length === 3";
    browser.until(is_all_safe);
    browser.sees(&section("Jobs"), &[]);

    browser.hold_batches(true);
    cluster.signal_node(other, Signal::STOP);
    browser.sees("#verdict", &["Degraded: 2 of 3"]);
    browser.sees(&format!(".members li:nth-child({shown})"), &["Do not restart"]);
    browser.until("document.title.includes('Degraded')");
    browser.sees("#stale", &["may be out of date"]);
    browser.hold_batches(false);
    follow(&mut browser, &format!("#problems a[href='#/node/{other}']"));
    browser.sees(".members .current", &[&format!("Node {other}"), "down"]);

    browser.go("key", "k");
    browser.sees(&section("Holders"), &["deploy"]);
    browser.until("document.querySelector('#stale p, #view.old') === null");
    let command = browser.value("document.querySelectorAll('button[data-copy]')[1].dataset.copy");
    browser.value("scrollTo(0, document.body.scrollHeight)");
    cluster.signal_node(leading, Signal::STOP);
    browser.sees("#stale", &["may be out of date", "cannot see the cluster"]);
    let in_sight = "['#verdict', '#stale p'].map((it) => document.querySelector(it).getBoundingClientRect())\
        .map(({ top, bottom }) => bottom > 0 && top < innerHeight)";
    assert_eq!(browser.value(in_sight), json!([false, true]));

    // The command outlives the node whose page suggested it.
    for node in [other, leading] {
        cluster.signal_node(node, Signal::CONT);
    }
    cluster.kill_node(shown);
    browser.sees("#stale", &["is not responding"]);
    cluster.prints(command.as_str().expect("a command"));
    assert_eq!(cluster.object("describe k")["holders"], json!([]));
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn a_page_shows_one_moment_and_a_selection_never_moves_to_another_target() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let first = holder(&cluster, "first", "k");
    let _waiters = [(1, "second"), (2, "third")].map(|(count, owner)| {
        let waiter = waiter(&cluster, owner, "k");
        cluster.until_waiting("k", count);
        waiter
    });
    let mut browser = phone_at(&cluster, 1);
    browser.go("key", "k");
    browser.sees(&section("Who waits for whom"), &["held by first"]);
    // The holders and the chain come in one request. This port has refused to show the key's value.
    for batch in browser.batches(2) {
        assert_eq!(batch, ["/v1/locks/view", "/v1/locks/why"]);
    }

    // While the target stays, so do the focus and the selection.
    follow(&mut browser, "button[data-copy*='report-dead']");
    let chosen = "[getSelection().toString(), document.activeElement.dataset.copy ?? ''].map((it) => it.includes('report-dead'))";
    browser.batches(2);
    assert_eq!(browser.value(chosen), json!([true, true]));
    first.signal(Signal::TERM);
    browser.sees(&section("Holders"), &["second"]);
    assert_eq!(browser.value(chosen), json!([false, false]));
    browser.sees(&section("Who waits for whom"), &["held by second"]);

    // The focus follows a link that moves down its list.
    search(&mut browser, "k");
    browser.tabs_to("main a[href='#/key/k']");
    let _earlier = holder(&cluster, "fourth", "a-k");
    browser.sees(&section("Keys"), &["a-k"]);
    assert_eq!(browser.value("document.activeElement.hash"), "#/key/k");
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn the_search_finds_what_is_asked_and_back_returns_to_the_earlier_question() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let _held = holder(&cluster, "deploy", "Ärger/Überweisung");
    cluster.prints("palisade job expect yearly-audit --schedule @yearly --zone UTC");
    let mut browser = phone_at(&cluster, 1);
    search(&mut browser, "äRGER/ü");
    browser.sees(&format!("{} mark", section("Keys")), &["Ärger/Ü"]);
    search(&mut browser, "audit");
    browser.sees(&section("Keys"), &["yearly-audit", "has never run"]);
    follow(&mut browser, "main a[href='#/key/yearly-audit']");
    browser.sees("main dl", &["job", "has never run", "@yearly"]);
    let session = cluster.object("describe Ärger/Überweisung")["holders"][0]["session"].clone();
    search(&mut browser, session.as_str().expect("a session"));
    follow(&mut browser, &format!("{} a", section("Session")));
    follow(&mut browser, &format!("{} a", section("Held locks")));

    browser.set_zone("UTC");
    browser.sees(".question", &[]);
    let ask = |minute: &str| {
        format!(
            "{{ const form = document.querySelector('.question'); form.at.value = {minute}; form.requestSubmit() }}"
        )
    };
    browser.value(&ask("'2001-02-03T04:05'"));
    browser.sees(&section("History"), &["3 Feb 2001", "No holders or changes are recorded"]);
    browser.value(&ask("new Date().toISOString().slice(0, 16)"));
    browser.sees(&section("History"), &["deploy", "still held"]);
    browser.hold_batches(true);
    browser.value("history.back()");
    browser.until(&format!(
        "!document.querySelector({}).innerText.includes('deploy')",
        json!(section("History"))
    ));
    browser.hold_batches(false);
    browser.sees(&section("History"), &["3 Feb 2001", "No holders or changes are recorded"]);
    assert_eq!(browser.value("document.querySelector('.question').at.value"), "2001-02-03T04:05");
    assert_eq!(browser.value(FITS), true);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn a_follower_ranks_the_owner_behind_the_load_on_the_leader_first() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let _idle = ["a", "b"].map(|key| holder(&cluster, "idle", key));
    let mut browser = phone_at(&cluster, followers(&cluster)[0]);
    browser.go("usage", "requests_per_second");
    browser.sees(&section("Usage"), &["idle", "nodes 1, 2, 3"]);
    let proxy = Proxy::start(&cluster, "p", "");
    let session =
        proxy.post("/v1/sessions/open", &json!({"ttl_ms": 300_000, "owner": "heavy"})).ok()["session"]
            .clone();
    let mut tickets = 1..;
    let first_owner =
        "[...document.querySelectorAll('tbody tr')].find((it) => it.innerText.includes('owner '))?.innerText";
    let row = until("the heavy owner comes first", || {
        for ticket in tickets.by_ref().take(5) {
            let claim =
                json!({"session": session, "ticket": ticket, "key": format!("k{ticket}"), "advisory": true});
            proxy.post("/v1/locks/acquire", &claim).ok();
        }
        let rate = browser.value("document.querySelector('td[data-label=\"Requests/s\"]').innerText");
        let row = browser.value(first_owner).as_str()?.to_owned();
        (row.contains("heavy") && rate != "0" && rate != "").then_some(row)
    });
    has(&row, "B\n");
    assert_eq!(browser.value(FITS), true);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
