//! Drained places, paused jobs, and when a job counts as failed.

use palisade_client::{Client, ClientConfig, OnceError};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::monitoring::on_call::post;
use crate::proxy::kit::Proxy;
use crate::support::asking::{run, until_newest};
use crate::support::night::newest_cluster;
use crate::support::requirements::is_installed;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{Cluster, one_cluster, until};

/// Waits until the first item of a list at the administration port has this value.
fn until_listed(cluster: &Cluster, path: &str, pointer: &str, value: &str) {
    let first = || post(cluster, 1, path, r#"-d '{"consistency": "stale"}'"#).1["items"][0].take();
    until(pointer, || first().pointer(pointer).is_some_and(|found| found == value).then_some(()));
}

fn until_metric(cluster: &Cluster, line: &str) {
    until(line, || cluster.ask(1, "/metrics").contains(&format!("\n{line}")).then_some(()));
}

#[test]
fn a_drained_place_stays_with_its_holder_and_a_waiter_gets_it_after_its_return() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let lock = "palisade lock --resource gpus --of 2 gpus";
    let mut holder = cluster.spawn(&format!("{lock} --owner trainer --hold"));
    holder.line();
    has(&cluster.prints("palisade pool drain gpus 0 --by ann --reason 'ECC errors'"), "finishes: trainer");
    holder.signal(Signal::TERM);
    assert!(holder.wait().success(), "{}", holder.stderr());
    assert_eq!(cluster.prints(&format!("{lock} -- printenv PALISADE_PLACE")), "1");
    has(&cluster.prints("palisade pool list"), "drained #0");
    has(&cluster.prints("palisade describe gpus"), "by ann: ECC errors");
    assert_eq!(cluster.object("describe 'gpus#0'")["drained"]["by"], "ann");
    until_listed(&cluster, "pools/list", "/drained/0/reason", "ECC errors");
    until_metric(&cluster, "palisade_places_drained{core=\"0\"} 1");

    assert_eq!(cluster.object("pool drain 'gpus#1' --reason fan")["holder"], Value::Null);
    cluster.ends(&format!("{lock} -n -- true"), 1, "places are drained");
    let mut waiter = cluster.spawn(&format!("{lock} -- printenv PALISADE_PLACE"));
    cluster.until_waiting("gpus", 1);
    cluster.prints("palisade pool undrain gpus 0");
    assert_eq!(waiter.line().trim(), "0");
    assert_eq!(cluster.object("pool list")["drained"][0]["place"], 1);
    let audit = cluster.prints("palisade audit");
    ["place-drained", "by ann: ECC errors", "place-undrained"]
        .into_iter()
        .for_each(|words| has(&audit, words));

    cluster.ends("palisade pool drain gpus 2 --reason r", 1, "its last place is 1");
    cluster.ends(
        "palisade pool drain gpus 10000 --reason r",
        1,
        "the highest possible place in a pool is 9999",
    );
    cluster.ends("palisade pool drain cpus 0 --reason r", 1, "not a pool");
    cluster.ends("palisade pool drain gpus --reason r", 64, "no place was given");
    cluster.ends("palisade job pause gpus --reason r", 1, "not a job");
}

#[test]
fn a_paused_job_finishes_its_run_and_tells_every_other_caller_why_it_does_not_start() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let once = "palisade once nightly --tries 1 -E 0 --slot";
    let mut runner = cluster.spawn(&format!("{once} mon --owner first -- sh -c 'echo; {UNTIL_GO}'"));
    runner.line();
    let mut waiter = cluster.spawn(&format!("{once} tue -- echo ran"));
    cluster.until_waiting("nightly", 1);
    has(&cluster.prints("palisade job pause nightly --by ann --reason moving"), "continues: first");
    assert_eq!(waiter.wait().code(), Some(75), "{}", waiter.stderr());
    cluster.prints("touch go");
    assert!(runner.wait().success(), "{}", runner.stderr());
    cluster.prints(&format!("{once} mon -- false"));
    cluster.ends(
        &format!("{once} tue -- echo ran"),
        75,
        "slot tue was not started: the job is paused by ann: moving",
    );
    has(&cluster.prints("palisade jobs"), "by ann: moving");
    assert_eq!(cluster.object("describe nightly")["paused"]["reason"], "moving");
    until_listed(&cluster, "jobs/results", "/paused/by", "ann");
    until_metric(&cluster, "palisade_job_paused{key=\"nightly\"} 1");
    let refused =
        Proxy::start(&cluster, "proxy", "").post("/v1/jobs/once", &json!({"key": "nightly", "slot": "tue"}));
    assert_eq!(json!([refused.status, refused.json()["code"]]), json!([409, "paused"]));

    cluster.prints("palisade job resume nightly");
    assert_eq!(cluster.prints(&format!("{once} tue -- echo ran")), "ran");
    let audit = cluster.prints("palisade audit");
    ["job-paused", "job-resumed"].into_iter().for_each(|words| has(&audit, words));
}

#[test]
fn a_failure_shows_until_its_slot_or_a_newer_one_succeeds() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    for slot in ["wed", "thu"] {
        cluster.ends(&format!("palisade once report --slot {slot} --tries 1 -- false"), 1, "");
    }
    until_metric(&cluster, "palisade_job_first_run_timestamp_seconds{key=\"report\"} 1");
    cluster.prints("palisade once report --slot wed -- true");
    let job = cluster.object("jobs");
    assert_eq!(json!([job["slot"], job["state"], job["failure"]["slot"]]), json!(["wed", "done", "thu"]));
    has(&cluster.prints("palisade jobs"), "; slot thu failed with status 1");
    until_listed(&cluster, "jobs/results", "/newest/state", "done");
    until_listed(&cluster, "jobs/results", "/failure/slot", "thu");
    has(&cluster.ask(1, "/metrics"), "\npalisade_job_failed{key=\"report\"} 1");
    cluster.prints("palisade once report --slot fri -- true");
    until_metric(&cluster, "palisade_job_failed{key=\"report\"} 0");
}

#[test]
fn an_operator_pauses_jobs_in_all_shards_while_it_resumes_others() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(2);
    until_newest(&cluster, 2);
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
        let (session, operator) = (client.session().open().await.expect("a session"), client.operator("ann"));
        let operator = operator.expect("a name");
        for n in 0..8 {
            let [old, new] = ["old", "new"].map(|key| format!("{{{n}}}{key}"));
            let once =
                async |key: &str, slot: &str| session.once(key, slot, async |_| Ok::<(), ()>(())).await;
            assert!(once(&old, "mon").await.is_ok() && once(&new, "mon").await.is_ok());
            operator.pause(&old, "a test").await.expect("a pause");
            let (resumed, paused) =
                tokio::join!(operator.resume(&old, "a test"), operator.pause(&new, "a test"));
            assert!(resumed.is_ok() && paused.is_ok(), "{resumed:?} {paused:?}");
            assert!(once(&old, "tue").await.is_ok());
            assert!(once(&new, "tue").await.as_ref().is_err_and(OnceError::is_paused));
        }
        let jobs = client.job_results("", None, 100).await.expect("a page").rows;
        assert_eq!(jobs.iter().filter(|job| job.paused.is_some()).count(), 8);
    });
}
