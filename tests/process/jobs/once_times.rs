//! `palisade once` and the clock: schedules, zones, pauses, runs that hang, and times of day. And a cluster that is full.

use palisade_types::ClusterVersion;
use serde_json::json;

use crate::storage::backup::now;
use crate::support::asking::{all_at, run};
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster, until};

#[test]
fn a_schedule_names_the_slot_in_a_zone_that_is_never_guessed() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let job = "palisade once j --schedule '0 0 29 2 *' -- printenv PALISADE_SLOT";
    let slot = cluster.prints(&format!("TZ=Asia/Tokyo {job}"));
    assert!(slot.ends_with("-02-28T15:00Z"), "{slot}");
    for zone in [":Asia/Tokyo", "posix/Asia/Tokyo", "/usr/share/zoneinfo/Asia/Tokyo", "JST-9"] {
        assert_eq!(cluster.prints(&format!("TZ={zone} {job}")), "", "{zone}");
    }
    assert_eq!(cluster.prints(&format!("palisade once j --slot {slot} -- echo again")), "");
    for zone in ["Asia/Tokio", "Asia", "/etc/passwd", "JST"] {
        cluster.ends(&format!("TZ={zone} {job}"), 78, "cannot be loaded");
        cluster.ends(&format!("TZ={zone} palisade once j --slot day -- true"), 78, "tzdata");
    }
    assert_eq!(cluster.prints("TZ=Asia/Tokio palisade once named --slot v1 -- echo ran"), "ran");
    cluster.ends("palisade once j --schedule '0 4 * *' -- true", 64, "has 4");
    cluster.ends("palisade once j --slot '0 4 * * *' -- true", 64, "--schedule");
    cluster.ends("palisade once j --slot day --schedule @daily -- true", 64, "cannot be used with");

    assert_eq!(
        cluster.prints("palisade jobs --page 1 | awk '{print $1, $2, $6}'"),
        format!("j {slot} done\nnamed v1 done")
    );
    let row = cluster.object("jobs na");
    assert_eq!(json!([row["key"], row["slot"], row["status"]]), json!(["named", "v1", 0]));
}

#[test]
fn a_run_that_hangs_is_ended_and_the_next_waits_for_its_pause() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let deaf = "sh -c 'trap \"\" TERM; sleep 600'";
    cluster.ends(
        &format!("palisade once j --slot s --max-time 1s --kill-after 100ms -- {deaf}"),
        124,
        "--max-time",
    );
    assert_eq!(cluster.object("jobs")["status"], 124);
    for wait in ["-n", "-w 5m"] {
        cluster.ends(
            &format!("palisade once j --slot s --retry-after 1h {wait} -E 0 -- true"),
            124,
            "next attempt is due",
        );
    }
    // The pause is no outage, although it is longer than --timeout.
    let said = cluster
        .prints("palisade once j --slot s --retry-after 8s --timeout 3s --max-time 1h -v -- true 2>&1");
    has(&said, "running slot s");
    let row = cluster.object("jobs");
    assert_eq!(json!([row["state"], row["tries"]]), json!(["done", 2]));
}

#[test]
fn a_full_cluster_is_never_taken_for_a_run_elsewhere() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster.prints("palisade limits set state-bytes=16KiB");
    cluster.prints("n=0; while palisade once -n j$n --slot s -- true 2>/dev/null; do n=$((n + 1)); done");
    for options in ["", "-n", "-w 3", "-w 3 -q -E 0"] {
        cluster.ends(
            &format!("palisade once {options} one-job-too-many --slot s -- true"),
            69,
            "quota exceeded",
        );
    }
}

#[test]
fn runs_acts_and_the_audit_have_their_times_also_after_all_nodes_were_down() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    // The first records may come before the leader has told the date.
    until("a dated row", || {
        cluster
            .prints("palisade lock --advisory k -- true; palisade audit")
            .contains(r#""time":"2"#)
            .then_some(())
    });
    let before = now();
    cluster.prints("palisade once j --slot s -- true; palisade retire k");
    let after = now();
    let of = |cluster: &Cluster, rows: &str| {
        let row: serde_json::Value =
            serde_json::from_str(&cluster.prints(&format!("palisade --json {rows} | tail -1")))
                .expect("JSON");
        cluster.prints(&format!("date +%s -d {}", row["time"])).parse::<u64>().expect("seconds")
    };
    assert!((before - 1..=after + 1).contains(&of(&cluster, "audit")));
    cluster.kill_all();
    until("an outage that would show", || (now() > after + 3).then_some(()));
    cluster.start_all();
    for rows in ["jobs", "acts"] {
        until(rows, || (before - 1..=after + 1).contains(&of(&cluster, rows)).then_some(()));
    }
    has(&cluster.prints("TZ=Asia/Tokyo palisade jobs"), " JST ");
}
