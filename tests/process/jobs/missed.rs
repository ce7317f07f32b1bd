//! Stored schedules, missed runs and killed work, as the command line, the metrics and the web UI show them.

use palisade_client::{Client, ClientConfig, Once, Schedule};
use palisade_types::limits::JOBS_MAX;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::cli::readme::{at_a_terminal, examples, gist};
use crate::proxy::kit::{Proxy, includes};
use crate::storage::backup::{now, restore_all};
use crate::support::asking::{eventually, run};
use crate::support::browser::{Browser, section};
use crate::support::night::newest_cluster;
use crate::support::requirements::is_installed;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{Cluster, half_the_host, one_cluster, until};

/// A daily schedule in UTC that is due in about three hours.
fn tonight() -> String {
    format!("'0 {} * * *'", (now() / 3_600 + 3) % 24)
}

pub(crate) fn schedule_of(cluster: &Cluster, key: &str) -> Value {
    cluster.object(&format!("--timeout 1m jobs --expected {key}"))["schedule"].clone()
}

/// Waits until a job that is due every minute has missed a slot, however short its grace is.
fn until_a_minute_begins() {
    let minute = now() / 60;
    until("half a minute", || (now() >= minute * 60 + 30).then_some(()));
    until("the next minute", || (now() / 60 > minute).then_some(()));
}

/// The words of a table without its numbers and units, sorted, because cells wrap differently in every run.
fn words_of(table: &str) -> Vec<String> {
    let gist = gist(table);
    let words = gist.split(' ').filter(|word| !["#", "s", "min", "h"].contains(word));
    let mut words: Vec<String> = words.map(String::from).collect();
    words.sort();
    words
}

#[test]
fn a_run_that_no_host_started_is_reported_until_a_slot_starts() {
    if !is_installed("chromium") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let expect = |key| format!("palisade job expect {key} --schedule '* * * * *' --zone UTC --grace 1s");
    cluster.prints("palisade once sync --slot 2026-01-01T00:00Z -- true");
    cluster.prints("! palisade once sync --slot 2026-01-02T00:00Z --tries 1 -- false");
    cluster.prints("palisade once paused --slot a -- true; palisade job pause paused --reason r");
    has(&cluster.prints(&expect("never")), "no job with this key has run yet");
    let page = examples("docs/use/once.md", &["console"]);
    let shown = |start: &str| page.iter().find(|it| it.command.starts_with(start)).expect("an example");
    let (once, jobs) = (shown("palisade once nightly"), shown("palisade jobs nightly"));
    // A long host name would wrap inside a word, and a run just before the night's slot would hide the miss.
    let once = once.command.replace("-- /usr/local/bin/backup", "--owner host-3:812 -- true");
    cluster.prints(&format!("TZ=UTC PALISADE_MAX_EARLY=1s {once}"));
    cluster.prints(&["nightly", "sync", "paused"].map(expect).join("; "));
    let missed = || cluster.object("jobs sync")["missed"]["slot"].as_str().map(String::from);
    until_a_minute_begins();
    let slot = until("a miss", missed);
    has(&cluster.prints("palisade jobs sync"), &format!("; missed slot {slot}"));
    assert_eq!(words_of(&cluster.prints(&at_a_terminal(&jobs.command))), words_of(&jobs.shows));
    has(&cluster.prints("palisade describe sync"), "job expect sync --none");
    has(&cluster.prints("palisade describe never"), "next due");
    for node in 1..=3 {
        until("the metric", || (cluster.metric(node, "palisade_jobs_missed") == 3).then_some(()));
        has(&cluster.ask(node, "/metrics"), "\npalisade_job_missed{key=\"sync\"} 1\n");
    }
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    browser.sees("main", &["sync", &slot, "never"]);
    browser.sees(&section("Jobs"), &["has never run", "missed"]);
    browser.value("location.hash = '#/key/sync'");
    browser.sees("main", &["* * * * *"]);
    has(&browser.sees(".strip", &["–"]).replace('\n', ""), "✓✕–");

    cluster.prints("palisade job expect never --none");
    cluster.prints("TZ=UTC palisade once sync --schedule '* * * * *' -- true");
    assert_eq!(
        (missed(), cluster.prints("palisade jobs --expected never 2>/dev/null")),
        (None, String::new())
    );
}

#[test]
fn every_format_lists_the_jobs_that_have_never_run() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("for k in a b d e g; do palisade job expect $k --schedule @yearly --zone UTC; done");
    cluster.prints("for k in c f; do palisade once $k --slot s -- true; done");
    for page in [1, 2, 3, 100] {
        for listing in ["| cut -c1", "--expected | cut -c1", "--json | jq -r .key"] {
            assert_eq!(
                cluster.prints(&format!("palisade jobs --page {page} {listing} | paste -sd ''")),
                "abcdefg"
            );
        }
    }
    has(&cluster.prints("palisade jobs --limit 1"), "go on with --after a");
    has(&cluster.prints(&at_a_terminal("palisade jobs a")), "has never run");
}

#[test]
fn schedules_outlast_a_failover_and_a_restore() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    cluster.prints("TZ=Asia/Tokyo palisade once cron --schedule '0  4 * * *' -- true");
    cluster.prints("palisade job expect declared --schedule @monthly --zone Europe/Berlin --grace 2h");
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
        let (session, schedule) =
            (client.session().open().await.unwrap(), Schedule::in_zone("@daily", "UTC"));
        let job = session.job("rust", "s").schedule(&schedule.unwrap());
        assert!(matches!(job.run(async |_| std::io::Result::Ok(())).await, Ok(Once::Ran(()))));
        let reports = || client.job_reports("rust", None, 1);
        eventually("it is stored", || async { reports().await.ok()?.rows.pop()?.schedule }).await;
    });
    let stored = |cluster: &Cluster| ["cron", "declared", "rust"].map(|key| schedule_of(cluster, key));
    let wanted = [
        json!({ "expression": "0 4 * * *", "zone": "Asia/Tokyo", "declared": false }),
        json!({ "expression": "@monthly", "zone": "Europe/Berlin", "grace_ms": 7_200_000, "declared": true }),
        json!({ "expression": "@daily", "zone": "UTC", "declared": false }),
    ];
    assert_eq!(stored(&cluster), wanted);
    cluster.kill_node(cluster.leader_of("cron"));
    assert_eq!(stored(&cluster), wanted);
    cluster.prints("palisade backup saved");
    restore_all(&mut cluster, "saved");
    assert_eq!(stored(&cluster), wanted);
}

#[test]
fn a_wrong_schedule_is_refused_and_one_that_cannot_be_checked_says_so() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    for (options, words) in [
        ("--schedule '0 4 * *' --zone UTC", "has 4"),
        ("--schedule '0 4 30 2 *' --zone UTC", "never due"),
        ("--schedule @daily --zone Berlin", "--zone"),
        ("--none --grace 1h", "--grace"),
    ] {
        cluster.ends(&format!("palisade job expect j {options}"), 64, words);
    }
    assert_eq!(cluster.prints("TZ=JST-9 palisade once j --schedule @daily -- echo ran"), "ran");
    has(&cluster.prints("palisade jobs"), "; not monitored");
    let not_monitored = || cluster.metric(cluster.leader_of("j"), "palisade_jobs_not_monitored");
    until("the metric", || (not_monitored() == 1).then_some(()));
    // This schedule is too long to store.
    let minutes = ["0"; 300].join(",");
    assert_eq!(
        cluster.prints(&format!("palisade once long --schedule '{minutes} 4 * * *' -- echo ran")),
        "ran"
    );
}

#[test]
fn a_trial_gets_the_slot_that_has_passed_unless_max_early_allows_the_next() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let once = |key| format!("TZ=UTC palisade once {key} --schedule {} -- printenv PALISADE_SLOT", tonight());
    let [early, careful] = [format!("PALISADE_MAX_EARLY=4h {}", once("a")), once("b")];
    let [taken, passed] = [&early, &careful].map(|line| cluster.prints(line));
    let time = |slot: &str| slot.parse::<jiff::Timestamp>().unwrap().as_second() as u64;
    assert!(time(&passed) < now() && now() < time(&taken), "{passed}, {taken}");
    for line in [early, careful] {
        assert_eq!(cluster.prints(&format!("{line} 2>&1")), "");
    }
}

#[test]
fn a_pasted_line_replaces_no_schedule_and_a_scheduled_run_says_what_it_replaces() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("TZ=UTC palisade once j --schedule '0 0 29 2 *' -- true");
    let line = format!("TZ=UTC palisade once j --schedule {} -- true >log 2>&1", tonight());
    cluster.prints(&format!("script --quiet --return --command \"{line}\" /dev/null"));
    assert_eq!(cluster.prints("cat log"), "");
    assert_eq!(schedule_of(&cluster, "j")["expression"], "0 0 29 2 *");
    let edited = "TZ=Asia/Tokyo palisade once j --schedule '7 4 1 1 *' -- true";
    cluster.ends(edited, 0, "the schedule changes from '0 0 29 2 *' in UTC to '7 4 1 1 *' in Asia/Tokyo");
    assert_eq!(schedule_of(&cluster, "j")["zone"], "Asia/Tokyo");
}

#[test]
fn every_interface_joins_the_stored_zone_and_refuses_a_second_schedule() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let [own, other] = ["0 0 29 2 *", "0 0 29-30 2 *"];
    let once = |zone, schedule| {
        format!("TZ={zone} palisade once j --schedule '{schedule}' -- printenv PALISADE_SLOT")
    };
    let slot = cluster.prints(&once("Asia/Tokyo", own));
    assert_eq!(cluster.prints(&format!("{} 2>/dev/null", once("UTC", own))), "");
    cluster.ends(&once("Asia/Tokyo", other), 78, "two schedules share this key");
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
        let job = async |key, schedule, zone| {
            let schedule = Schedule::in_zone(schedule, zone).unwrap();
            let job = client.job(key, schedule.slot().unwrap()).schedule(&schedule);
            job.run(async |run| std::io::Result::Ok(run.slot().to_owned())).await
        };
        assert!(matches!(job("j", own, "UTC").await, Ok(Once::AlreadyDone(run)) if *run.slot == slot));
        assert_eq!(job("rust", own, "Asia/Tokyo").await.unwrap(), Once::Ran(slot.clone()));
        has(&job("rust", other, "Asia/Tokyo").await.unwrap_err().to_string(), "two schedules share this key");
    });
    let proxy = Proxy::start(&cluster, "a", "");
    let mut caller = proxy.tcp().retrying().with("Palisade-Job: j");
    let chosen = caller.post("/v1/jobs/slot", &json!({ "schedule": own, "zone": "UTC" })).ok();
    includes(&chosen, json!({ "slot": slot, "zone": "Asia/Tokyo" }));
    let mut claim = |key, schedule| {
        caller.post(
            "/v1/jobs/once",
            &json!({ "key": key, "slot": slot, "schedule": schedule, "zone": "Asia/Tokyo" }),
        )
    };
    includes(&claim("j", own).ok(), json!({ "state": "done" }));
    includes(
        &claim("j", other).json(),
        json!({ "code": "bad_request", "cause": "other_schedule", "field": "schedule" }),
    );
    includes(&claim("http", other).ok(), json!({ "state": "granted" }));
    assert_eq!(["j", "http"].map(|key| schedule_of(&cluster, key)["expression"].clone()), [own, other]);
}

#[test]
fn a_job_waits_for_the_cluster_unless_its_caller_has_asked_for_a_quick_answer() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    (1..=3).for_each(|node| cluster.kill_node(node));
    let once = |key, options| cluster.spawn(&format!("palisade once {key} {options} -- echo ran 2>&1"));
    let patient = [once("a", "--schedule '0 0 29 2 *'"), once("b", "--slot day")];
    let hasty = ["--slot s -n", "--slot s --timeout 1s", "--slot s --wait 11s", "--schedule @yearly -n"];
    let hasty = hasty.map(|options| once("c", options));
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = std::time::Duration::from_millis(100);
    let library = std::thread::spawn(move || {
        run(async {
            let (client, schedule) =
                (Client::connect(config).unwrap(), Schedule::in_zone("0 0 29 2 *", "UTC").unwrap());
            let jobs = [client.job("d", "s"), client.job("e", schedule.slot().unwrap()).schedule(&schedule)];
            let [d, e] = jobs.map(|job| job.run(async |_| std::io::Result::Ok(())));
            assert!(matches!(tokio::join!(d, e), (Ok(Once::Ran(())), Ok(Once::Ran(())))));
        });
    });
    assert_eq!(hasty.map(|mut host| host.wait().code()), [Some(69); 4]);
    let patient = patient.map(|mut host| {
        has(&host.line(), "the cluster is unavailable");
        host
    });
    (1..=3).for_each(|node| cluster.start_node(node));
    for mut host in patient {
        assert_eq!((host.line().trim(), host.wait().code()), ("ran", Some(0)));
    }
    library.join().unwrap();
}

#[test]
fn the_wait_for_the_cluster_ends_with_wait_or_at_the_next_slot_whichever_is_sooner() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    (1..=3).for_each(|node| cluster.kill_node(node));
    // A start takes the coming slot at most five minutes early, so its next slot is at most 15 minutes away.
    let hosts = [
        ("--schedule '*/10 * * * *' --wait 50m", 1..=15),
        ("--schedule '*/10 * * * *'", 1..=15),
        ("--schedule '0 0 29 2 *' --wait 50m", 40..=50),
        ("--slot s --wait 50m", 40..=50),
    ]
    .map(|(options, minutes)| {
        (cluster.spawn(&format!("palisade once j {options} -- true 2>&1")), options, minutes)
    });
    for (mut host, options, minutes) in hosts {
        let line = host.line();
        let wait = line.split_once("waiting for up to ").and_then(|(_, wait)| wait.split_once(" min"));
        let wait = wait.and_then(|(number, _)| number.parse::<u32>().ok());
        assert!(wait.is_some_and(|wait| minutes.contains(&wait)), "{options}: {line}");
    }
}

#[test]
fn the_record_names_killed_processes_and_slots_that_were_given_up() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let script = "sleep 600 & until grep -q sleep /proc/$!/comm; do :; done; exit 3";
    cluster.ends(
        &format!("palisade once j --slot a --kill-after 100ms -- sh -c '{script}'"),
        3,
        "sleep (pid",
    );
    has(&cluster.prints("palisade describe j"), "killed    in slot a: sleep (pid");
    let mut slow = cluster.spawn(&format!("palisade once j --slot b -- sh -c 'echo; {UNTIL_GO}'"));
    slow.line();
    cluster.ends("palisade once j --slot c -n -- true", 1, "slot c was not started here");
    cluster.prints("touch go");
    assert_eq!(slow.wait().code(), Some(0));
    has(&cluster.prints("palisade jobs"), "; given up slot c");
    cluster.prints("palisade once j --slot c -- true");
    assert_eq!(cluster.object("jobs")["missed"], Value::Null);
}

#[test]
fn a_request_for_a_slot_replaces_the_schedule_of_the_job_that_it_names() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    let mut caller = proxy.tcp().retrying().with("Palisade-Job: team%2Fj");
    for (expression, zone) in [("@daily", "UTC"), ("@weekly", "UTC"), ("@weekly", "Asia/Tokyo")] {
        let stored = json!({ "expression": expression, "zone": zone, "declared": false });
        until("the schedule is stored", || {
            caller.post("/v1/jobs/slot", &json!({ "schedule": expression, "zone": zone })).ok();
            let page = caller.post("/v1/jobs/reports", &json!({ "prefix": "team/j" })).ok();
            (page["items"][0]["schedule"] == stored).then_some(())
        });
    }
}

#[test]
fn the_pages_of_missed_jobs_leave_out_healthy_jobs() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("palisade job expect b --schedule @yearly --zone UTC");
    for key in ["a", "c"] {
        let mut slow = cluster.spawn(&format!("palisade once {key} --slot x -- sh -c 'echo; {UNTIL_GO}'"));
        slow.line();
        cluster.ends(&format!("palisade once {key} --slot y -n -- true"), 1, "was not started");
        cluster.prints("touch go");
        assert_eq!(slow.wait().code(), Some(0));
        cluster.prints("rm go");
    }
    let proxy = Proxy::start(&cluster, "a", "");
    for (after, key, more) in [("0", "a", true), ("a", "c", false)] {
        let request = json!({ "missed": true, "after": after, "limit": 1 });
        let page = proxy.tcp().retrying().post("/v1/jobs/reports", &request).ok();
        includes(&page, json!({ "items": [{ "key": key }], "more": more }));
    }
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_punctual_start_says_that_its_slot_has_run_early() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let due = (now() / 60 + 2) * 60;
    cluster.prints(&format!("palisade once j --slot $(date -u -d @{due} +%FT%RZ) -- true"));
    for ahead in [80, 40, 0] {
        until("the slot is nearer", || (now() >= due - ahead).then_some(()));
    }
    cluster.ends("palisade once j --schedule '* * * * *' -- false", 0, "nothing was run");
    assert_eq!(cluster.prints("palisade once j -q --schedule '* * * * *' -- false 2>&1"), "");
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn among_the_most_jobs_the_miss_of_the_last_one_is_named() {
    let _half = half_the_host();
    let cluster = newest_cluster();
    let key = |n: usize| format!("job/{n:05}");
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
        let mut workers = JoinSet::new();
        for first in 0..100 {
            let session = client.session().open().await.unwrap();
            workers.spawn(async move {
                for n in (first..JOBS_MAX).step_by(100) {
                    let schedule = Schedule::in_zone(&format!("{} {} 29 2 *", n % 60, n / 60 % 24), "UTC");
                    let job = session.job(key(n), "s").schedule(&schedule.unwrap());
                    job.run(async |_| std::io::Result::Ok(())).await.unwrap();
                }
            });
        }
        workers.join_all().await;
    });
    let last = key(JOBS_MAX - 1);
    assert_eq!(cluster.metric(1, "palisade_jobs_missed"), 0);
    cluster.prints(&format!("palisade job expect {last} --schedule '* * * * *' --zone UTC --grace 1s"));
    (0..2).for_each(|_| until_a_minute_begins());
    until("the miss", || (cluster.metric(1, "palisade_jobs_missed") == 1).then_some(()));
    has(&cluster.ask(1, "/metrics"), &format!("\npalisade_job_missed{{key=\"{last}\"}} 1\n"));
    assert_eq!(
        cluster.prints("palisade jobs | awk '/missed/ { print $1 } END { print NR }'"),
        format!("{last}\n{JOBS_MAX}")
    );
}

#[test]
fn the_many_jobs_of_one_team_leave_another_team_its_series() {
    let _half = half_the_host();
    let cluster = newest_cluster();
    cluster.prints("palisade once teams/bravo/nightly --slot monday -- true");
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
        let mut workers = JoinSet::new();
        for first in 0..100 {
            let session = client.session().open().await.unwrap();
            workers.spawn(async move {
                for n in (first..1_100).step_by(100) {
                    let job = session.job(format!("teams/alpha/mail-{n}"), "send");
                    job.run(async |_| std::io::Result::Ok(())).await.unwrap();
                }
            });
        }
        workers.join_all().await;
    });
    let node = cluster.leader_of("teams/bravo/nightly");
    assert_eq!(cluster.metric(node, "palisade_jobs_without_series"), 601);
    let metrics = cluster.ask(node, "/metrics");
    assert_eq!(metrics.matches("\npalisade_job_failed{").count(), 500);
    has(&metrics, "\npalisade_job_last_success_timestamp_seconds{key=\"teams/bravo/nightly\"}");
}
