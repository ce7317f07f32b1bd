//! Pools, by the command line and the Rust client.

use std::collections::BTreeMap;

use palisade_client::{AcquireError, CallError, Client, ClientConfig, Refusal, blocking};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::proxy::kit::Proxy;
use crate::storage::backup::restore_all;
use crate::support::asking::{leader, run};
use crate::support::night::newest_cluster;
use crate::support::shell::{has, line_with};
use crate::support::{Cluster, Process, half_the_host, one_cluster, until};

fn asks(cluster: &Cluster, options: &str) -> Process {
    cluster.spawn(&format!("palisade lock --resource gpus {options} gpus --hold"))
}

/// The place and the epoch.
fn grant(holder: &mut Process) -> (u64, u64) {
    let line: Value = serde_json::from_str(&holder.line()).expect("JSON");
    assert_eq!(line["key"], format!("gpus#{}", line["place"]));
    (line["place"].as_u64().expect("a place"), line["epoch"].as_u64().expect("an epoch"))
}

fn lets_go(mut holder: Process) {
    holder.signal(Signal::TERM);
    assert!(holder.wait().success(), "{}", holder.stderr());
}

#[test]
fn a_pool_names_its_places_keeps_its_size_and_changes_it_for_an_operator() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let show = "sh -c 'palisade check && echo $PALISADE_PLACE $PALISADE_FENCE'";
    assert_eq!(
        cluster.prints(&format!("palisade lock --resource gpus --of 2 gpus -- {show}")),
        format!("0 gpus#0@{0}/{0}", cluster.last_epoch("gpus#0"))
    );
    let mut watch = cluster.spawn("palisade watch gpus");
    line_with(&mut watch, "changes:");
    let [first, second] = [0, 1].map(|place| {
        let mut holder = asks(&cluster, "--of 2");
        assert_eq!(grant(&mut holder).0, place);
        line_with(&mut watch, &format!("gpus#{place} granted"));
        holder
    });
    cluster.ends("palisade lock -n --resource gpus --of 9 gpus -- true", 1, "has size 2");
    cluster.ends("palisade lock --resource gpus --of 1 gpus -- true", 64, "shrink the pool to 1");
    let one = json!({"key": "gpus", "resource": "gpus", "of": 1});
    let refused = Proxy::start(&cluster, "proxy", "").post("/v1/locks/acquire", &one).json();
    assert_eq!(json!([refused["code"], refused["cause"]]), json!(["class_mismatch", "pool_too_large"]));
    cluster.ends("palisade lock --resource gpus gpus -- true", 64, "is a pool");
    cluster.ends("palisade lock --resource gpus 'gpus#7' -- true", 64, "place in a pool");
    assert_eq!(cluster.prints("palisade resources --conflicts"), "");
    cluster.ends("palisade lock --advisory --of 2 -s other -- true", 64, "cannot be used with");
    cluster.ends("palisade lock --advisory --of 10001 other -- true", 64, "1 to 10,000");
    let mut third = asks(&cluster, "--of 2");
    cluster.until_waiting("gpus", 1);
    assert_eq!(cluster.object("pool list"), json!({ "key": "gpus", "size": 2, "held": 2, "waiting": 1 }));
    let seen = cluster.object("describe gpus");
    assert_eq!(json!([seen["class"], seen["size"], seen["holders"][1]["place"]]), json!(["pool", 2, 1]));
    assert_eq!(cluster.object("locks gpus --limit 1 | head -1")["class"], "pool");

    cluster.ends("palisade pool resize gpus 3 --from 5", 1, "has 2 places");
    cluster.ends("palisade pool resize cpus 3", 1, "is not a pool");
    cluster.prints("palisade pool resize gpus 3");
    let (place, last) = grant(&mut third);
    assert_eq!(place, 2);
    cluster.prints("palisade pool resize gpus 1");
    has(&cluster.prints("palisade audit"), "from 3 to 1");
    lets_go(first);
    lets_go(second);
    cluster.ends("palisade lock -n --resource gpus --of 1 gpus -- true", 1, "gpus");
    lets_go(third);
    cluster.prints("palisade retire gpus");
    let mut anew = [(); 3].map(|()| asks(&cluster, "--of 3"));
    assert!(anew.iter_mut().all(|holder| grant(holder).1 > last));
}

#[test]
fn a_place_stays_in_quarantine_also_through_a_restore_until_it_is_forced() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    let mut dead = asks(&cluster, "--of 2 --quarantine --ttl 2s");
    let (_, epoch) = grant(&mut dead);
    dead.kill();
    until("the quarantine", || {
        (cluster.object("describe gpus")["holders"][0]["standing"] == "quarantined").then_some(())
    });
    cluster.prints("palisade backup saved");
    restore_all(&mut cluster, "saved");
    let mut other = asks(&cluster, "--of 2");
    assert!(matches!(grant(&mut other), (1, newer) if newer > epoch));
    let mut waiter = asks(&cluster, "--of 2");
    cluster.until_waiting("gpus", 1);
    let held = &cluster.object("describe 'gpus#0'")["holders"][0]["epoch"];
    cluster.prints(&format!("palisade force-release 'gpus#0' --epoch {held} --reason drill"));
    assert!(matches!(grant(&mut waiter), (0, newer) if newer > epoch));
}

#[test]
fn a_guard_knows_its_place_and_a_caller_learns_of_another_size() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let client = blocking::Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
    let session = client.session().open().expect("a session");
    let (told, sizes) = std::sync::mpsc::channel();
    let ask = |of| {
        let told = told.clone();
        let request =
            session.fenced("p", "r").of(of).on_other_size(move |has| told.send(has).expect("a receiver"));
        request.try_acquire().expect("an answer")
    };
    let guards = [ask(2), ask(2), ask(7)];
    assert_eq!(guards.each_ref().map(|guard| guard.as_ref()?.place()), [Some(0), Some(1), None]);
    assert_eq!(sizes.try_iter().collect::<Vec<_>>(), [2]);
    client.resize_pool("p", 2, 3).expect("a change");
    assert_eq!(ask(3).and_then(|guard| guard.place()), Some(2));
    assert_eq!(client.pools("", None, 10).expect("a page").rows[0].size, 3);
    assert_eq!(session.advisory("lock#0").acquire().expect("a lock").place(), None);
    for wrong in [session.advisory("q").of(0), session.advisory("q").of(2).shared()] {
        assert!(matches!(
            wrong.acquire(),
            Err(AcquireError::Call(CallError::Refused(Refusal::BadRequest { .. })))
        ));
    }
}

#[test]
fn of_two_callers_that_create_a_pool_at_the_same_moment_the_second_learns_its_size() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
        let (session, (told, sizes)) =
            (client.session().open().await.expect("a session"), std::sync::mpsc::channel());
        let ask = |of| {
            let told = told.clone();
            session
                .advisory("p")
                .of(of)
                .on_other_size(move |has| told.send(has).expect("a receiver"))
                .acquire()
        };
        let (one, other) = tokio::join!(ask(2), ask(3));
        assert!(one.is_ok() && other.is_ok());
        assert_eq!(sizes.try_iter().collect::<Vec<_>>(), [2]);
    });
    let calls = [2, 3]
        .map(|of| json!({"path": "/v1/locks/acquire", "body": {"key": "q", "advisory": true, "of": of}}));
    let answers = Proxy::start(&cluster, "proxy", "").post("/v1/batch", &json!({"calls": calls})).ok();
    let told: Vec<&Value> = (0..2).filter_map(|call| answers["answers"][call]["body"].get("of")).collect();
    assert_eq!(told, [&cluster.object("describe q")["size"]], "{answers}");
}

/// One write each, so the order of the lines is that of the events.
const WORK: &str = r#"echo "in $PALISADE_PLACE $PALISADE_EPOCH" >> ledger
until [ -e go ]; do sleep 0.2; done; sleep 0.2
echo "out $PALISADE_PLACE $PALISADE_EPOCH" >> ledger"#;

#[test]
#[ignore = "500 processes"]
fn five_hundred_processes_share_eight_places_while_leaders_are_killed() {
    const PROCESSES: usize = 500;
    let _half = half_the_host();
    let mut cluster = newest_cluster();
    std::fs::write(cluster.path("work"), WORK).expect("a file");
    let lock = "palisade lock --timeout 2m --ttl 2m --resource gpus --of 8 gpus -- sh work";
    let mut all = cluster.spawn(&format!("xargs -P {PROCESSES} -I % {lock} <<END\n$(seq {PROCESSES})\nEND"));
    cluster.until_waiting("gpus", PROCESSES as u32 - 8);
    cluster.prints("touch go");
    let ledger = |cluster: &Cluster| std::fs::read_to_string(cluster.path("ledger")).unwrap_or_default();
    for share in 1..=6 {
        until("more work", || (ledger(&cluster).lines().count() >= 2 * PROCESSES * share / 7).then_some(()));
        let leader = run(leader(&cluster));
        cluster.kill_and_restart(leader);
    }
    assert!(all.wait().success(), "{}", all.stderr());

    let (mut inside, mut last, mut most) = (BTreeMap::new(), BTreeMap::new(), 0);
    let ledger = ledger(&cluster);
    for line in ledger.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let [place, epoch] = [1, 2].map(|word| words[word].parse::<u64>().expect("a number"));
        if words[0] == "in" {
            assert_eq!(inside.insert(place, epoch), None, "two in one place: {line}");
            assert!(place < 8 && last.insert(place, epoch) < Some(epoch), "{line}");
            most = most.max(inside.len());
        } else {
            assert_eq!(inside.remove(&place), Some(epoch));
        }
    }
    assert_eq!((ledger.lines().count(), most), (2 * PROCESSES, 8));
}

#[test]
fn retiring_a_pool_removes_the_notes_of_its_places_even_without_the_pools_record() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("palisade lock --advisory --of 2 gpus -- palisade note set old");
    let mut watch = cluster.spawn("palisade watch 'gpus#'");
    line_with(&mut watch, "changes:");
    has(&cluster.prints("palisade retire gpus"), "removed the notes of its places");
    line_with(&mut watch, "gpus#0 retired");

    cluster.prints("palisade lock --advisory 'gpus#5' -- palisade note set other");
    cluster.ends("palisade lock --advisory --of 2 gpus -- true", 64, "gpus#5 has a note");
    has(&cluster.prints("palisade retire gpus"), "removed the notes of its places");
    assert_eq!(cluster.prints("palisade lock --advisory --of 2 gpus -- palisade note get"), "");
}
