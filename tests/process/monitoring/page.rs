//! The live page in a browser, at the administration port and at a proxy.

use palisade_types::ClusterVersion;
use rustix::process::Signal;
use serde_json::json;

use crate::support::asking::{all_at, run};
use crate::support::browser::{Browser, section};
use crate::support::night::{followers, give_up_a_job, holder, newest_cluster, quarantine, waiter};
use crate::support::requirements::is_installed;
use crate::support::sharing::free_ports;
use crate::support::shell::has;
use crate::support::{Cluster, Process, half_the_host, palisade, until};

const MARKUP: &str = r#"-<img src=x onerror="document.title='taken'">'$(touch taken)</td>&amp;#/%zz"#;

#[test]
fn without_a_reload_it_shows_a_lock_change_hands_and_a_node_die_and_markup_stays_text() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let mut cluster = Cluster::start_with("admin_port_values = true");
    run(all_at(&cluster, ClusterVersion::NEWEST));
    let [shown, dying] = followers(&cluster);
    let first = holder(&cluster, "first", "k");
    let _second = waiter(&cluster, "second", "k");
    cluster.until_waiting("k", 1);
    let _third = waiter(&cluster, "third", "k");
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.base() + 100 + shown));
    browser.sees("#verdict", &["Healthy: 3 of 3"]);
    until("three safe restarts", || {
        (browser.sees(".members", &["leader"]).matches("Safe to restart now").count() == 3).then_some(())
    });
    browser.value("window.isFirstLoad = true");

    browser.sees(&section("Locks with waiters"), &["first"]);
    first.signal(Signal::TERM);
    browser.sees(&section("Locks with waiters"), &["second"]);
    give_up_a_job(&cluster, "nightly");
    browser.sees(&section("Jobs"), &["nightly", "tonight", "failed with status 1", "never"]);
    quarantine(&cluster, "q");
    browser.sees(&section("Quarantined locks"), &["crashed"]);
    let _others = ["elect e --value v --owner chief", "lock --advisory --of 8 gpus --hold"]
        .map(|line| cluster.spawn(&format!("palisade {line}")));
    browser.sees("main", &["chief", "1 of 8 held"]);
    // A node that hangs keeps its connections, so only the leader knows.
    cluster.signal_node(dying, Signal::STOP);
    browser.sees("h1", &["Degraded: 2 of 3 voters are up"]);
    browser.sees("#problems", &[&format!("Node {dying} does not answer"), "degraded", "seen by node"]);
    browser.sees("#problems", &["job_failed", "quarantine"]);
    cluster.kill_node(dying);
    assert_eq!(browser.sees(".members", &["down", "majority"]).matches("Do not restart").count(), 2);

    // By the keyboard alone: to the key, and on to its holder's session.
    browser.presses("/");
    browser.types("k");
    browser.presses("Enter");
    browser.sees(&section("Keys"), &["second"]);
    ["Tab", "Enter"].into_iter().for_each(|key| browser.presses(key));
    browser.sees(&section("Timeline"), &["second", "still held", "first", "released"]);
    ["Tab", "Enter"].into_iter().for_each(|key| browser.presses(key));
    browser.sees("main", &["Session", "second", "Held locks"]);

    // A lasting key outlives its writer's session, so the only link in its row is its own.
    cluster.prints("palisade set saved/step '<b>7</b>'");
    browser.value("location.hash = '#/find/saved'");
    browser.sees(&section("Keys with values"), &["saved/step", "lasting"]);
    assert_eq!(browser.value("document.querySelectorAll('main a').length"), 1);
    browser.value("document.querySelector('main a').click()");
    browser.sees(&section("Lasting key"), &["<b>7</b>", "Revision", "Last writer"]);
    assert_eq!(browser.value("document.querySelectorAll('main a:not(.question a)').length"), 0);

    let mut marked = Process::start(
        cluster
            .command(["lock", "--advisory", "--hold"])
            .args([format!("--owner={MARKUP}"), format!("--key={MARKUP}")]),
    );
    marked.line();
    browser.value(&format!("location.hash = '#/key/' + encodeURIComponent({})", json!(MARKUP)));
    browser.sees(&section("Holders"), &[MARKUP]);
    browser.set_width(360);
    assert_eq!(browser.value("document.documentElement.scrollWidth <= innerWidth"), true);
    let command = browser.value("document.querySelectorAll('button[data-copy]')[1].dataset.copy");
    cluster.prints(command.as_str().expect("a command"));
    assert_eq!(marked.wait().code(), Some(84));
    browser.sees(&section("Timeline"), &[MARKUP, "force-released"]);
    browser.value("location.hash = ''");
    browser.sees(&section("Operator actions"), &["force-release", MARKUP]);
    assert_eq!(
        browser.value("[isFirstLoad, document.images.length, document.title.includes('taken')]"),
        json!([true, 1, false])
    );
    assert!(!cluster.path("taken").exists());
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);

    cluster.kill_node(shown);
    browser.sees("#verdict", &["try another node"]);
    assert_eq!(browser.value("document.body.innerText.includes('restart')"), false);
}

#[test]
fn a_warning_is_not_green_and_a_node_that_is_alone_calls_no_member_down() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let mut cluster = newest_cluster();
    cluster.prints("palisade limits set lasting-keys=7; for n in 1 2 3 4 5 6; do palisade set k$n v; done");
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    browser.sees(".verdict.warn", &["Healthy", "with warnings"]);
    browser.sees("#problems", &["warning", "lasting keys", "Hint: "]);

    cluster.kill_node(2);
    cluster.kill_node(3);
    browser.sees(".verdict.unknown", &["Unknown: node 1 cannot see the cluster"]);
    let members = browser.sees(".members", &["unknown"]);
    assert_eq!(members.matches("Unknown whether a restart is safe").count(), 3);
    assert!(!members.contains("down"), "{members}");
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

/// Runs the command that the page offers under this heading, and whose purpose has these words.
fn run_offered(cluster: &Cluster, browser: &mut Browser, title: &str, purpose: &str) {
    let button = json!(format!("{} button[aria-label*='{purpose}']", section(title)));
    let offered = || {
        browser.value(&format!("document.querySelector({button})?.dataset.copy")).as_str().map(str::to_owned)
    };
    cluster.prints(&until(purpose, offered));
}

#[test]
fn a_deadlock_comes_first_and_its_command_ends_it_and_the_history_says_who_did() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let _scripts = [("ledger", "eur", "usd"), ("payout", "usd", "eur")].map(|(owner, held, awaited)| {
        let inner = format!("touch {held}; until [ -e {awaited} ]; do sleep 0.1; done; palisade lock --advisory {awaited} -- true");
        cluster.spawn(&format!("palisade lock --advisory --owner {owner} {held} -- sh -c '{inner}'"))
    });
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    browser.sees(
        "#view > :first-child",
        &[
            "Deadlock",
            "ledger holds eur and waits for usd",
            "payout holds usd and waits for eur",
            "may keep running",
        ],
    );
    browser.value("location.hash = '#/key/eur'");
    browser.sees(&section("Who waits for whom"), &["held by ledger", "waits for usd", "held by payout"]);
    browser.value(&format!("document.querySelector({}).click()", json!(format!("{} a", section("Holders")))));
    browser.sees(&section("Nested commands waiting"), &["usd"]);

    browser.value("location.hash = ''");
    let taken = if browser.sees("#view > :first-child code", &["force-release"]).contains("eur") {
        "eur"
    } else {
        "usd"
    };
    run_offered(&cluster, &mut browser, "Deadlocks", "ends the deadlock");
    browser.value(&format!("location.hash = '#/key/{taken}'"));
    browser.sees(&section("Timeline"), &["force-released", ": deadlock"]);
    browser.value("document.querySelector('.question a').click()");
    browser.sees(&section("History"), &["force-released", ": deadlock"]);
    browser.value("const form = document.querySelector('.question'); form.at.value = '2001-02-03T04:05'; form.requestSubmit()");
    browser.sees(&section("History"), &["No holders or changes are recorded for that minute"]);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn the_page_of_a_lasting_key_lists_its_writers() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    cluster.prints("palisade set k 1; palisade delete k");
    let revision = cluster.prints("palisade set k 2").trim().to_owned();
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/#/key/k", cluster.port(1) + 100));
    browser.sees(&section("History"), &["All holders and changes"]);
    browser.value("document.querySelector('.question a').click()");
    browser.sees(&section("History"), &["Writer", &revision, "delete"]);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn a_possible_deadlock_is_shown_without_a_command() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    // This process stands for a library: it is the owner of the lock, and its child is not told so.
    let owner = format!("$(uname -n):{}", std::process::id());
    let mut holder = cluster
        .spawn(&format!("palisade lock --advisory --owner {owner} k -- sh -c 'echo held; exec sleep 600'"));
    holder.line();
    let _child = cluster.spawn("palisade lock --advisory k -- true");
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    let shown = browser.sees(&section("Possible deadlocks"), &["holds k and may be waiting for k"]);
    assert!(!shown.contains("force-release"), "{shown}");
    browser.value("location.hash = '#/key/k'");
    browser.sees(&section("Possible deadlock"), &["may just be slow"]);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn its_commands_drain_a_place_and_pause_a_job_and_bring_both_back() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    cluster.prints(
        "palisade lock --advisory --of 2 --key=-gpus -- true; palisade once --key=-nightly --slot s -- true",
    );
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    for (key, list, state, [out, back]) in [
        ("-gpus", "Pools", "drained", ["Take place 0", "Return place 0"]),
        ("-nightly", "Jobs", "paused", ["Pause the job", "Resume the job"]),
    ] {
        browser.value(&format!("location.hash = '#/key/{key}'"));
        run_offered(&cluster, &mut browser, "Operator commands", out);
        browser.sees("main", &[&format!("{state} for"), ": why"]);
        browser.value("location.hash = ''");
        browser.sees(&section(list), &[state]);
        browser.value(&format!("location.hash = '#/key/{key}'"));
        run_offered(&cluster, &mut browser, "Operator commands", back);
        browser.sees(&section("Operator commands"), &[out]);
    }
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

#[test]
fn under_tls_it_asks_for_a_token_and_shows_what_that_may_read() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let (dir, port) = (tempfile::tempdir().expect("a directory"), free_ports());
    let mut dev = Process::start(
        palisade()
            .args(["dev", "--tls", "--nodes", "1", "--dir", "d", "--port", &port.to_string()])
            .current_dir(&dir),
    );
    dev.line();
    let said = until("what to try", || Some(dev.stderr()).filter(|said| said.contains("now try")));
    let behind = |words: &str| {
        said.split_once(words).expect(words).1.split_whitespace().next().expect("a word").trim_matches('\'')
    };
    let token = std::fs::read_to_string(behind("PALISADE_TOKEN_FILE=")).expect("a token");
    let client = |line: &str| {
        let mut command = palisade();
        command
            .env("PALISADE_CREDENTIALS", behind("PALISADE_CREDENTIALS="))
            .env("PALISADE_ENDPOINTS", format!("127.0.0.1:{}", port + 1));
        let mut process = Process::start(command.args(line.split(' ')).current_dir(&dir));
        assert!(process.wait().success(), "{line}: {}", process.stderr());
    };
    client("once ours/job --slot s -- true");
    client("once theirs/job --slot s -- true");
    let rules = "[[allow]]\nwho = [\"token:*\"]\nmay = [\"read\"]\nkeys = [\"ours/\"]\n\
        [[limit]]\nwho = [\"token:*\"]\nbytes = 3145728\n";
    std::fs::write(dir.path().join("access.toml"), rules).expect("a file");
    client("access apply access.toml");

    let mut browser = Browser::start(&dir.path().join("browser"));
    for url in [behind("web UI: "), behind("PALISADE_URL=")] {
        browser.open(url);
        browser.sees("#verdict", &["Access denied"]);
        browser.value("document.getElementById('token').focus()");
        browser.types(token.trim());
        browser.presses("Enter");
        let page = browser.sees("main", &["ours/job"]);
        assert!(!page.contains("theirs"), "{page}");
        has(&browser.sees(&section("Operator actions"), &[]), "lacks the permission");
        browser.sees(&section("Locks with waiters"), &["None that you have permission to read"]);
        // A refusal is charged to the token, so it is only repeated on request.
        let asks_for_acts = |batch: &Vec<String>| batch.iter().any(|path| path == "/v1/acts/list");
        assert!(!browser.batches(2).iter().any(asks_for_acts));
        browser.tabs_to(&format!("{} button", section("Operator actions")));
        browser.presses("Enter");
        until("another attempt", || browser.has_sent("/v1/acts/list").then_some(()));
        browser.go("usage", "");
        browser.sees(&section("Usage"), &["of 3 MiB"]);
        browser.value("location.hash = '#/find/job'");
        let found = browser.sees(&section("Keys"), &["ours/job"]);
        assert!(!found.contains("theirs"), "{found}");
    }
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
