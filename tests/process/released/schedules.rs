//! A nightly job while its hosts and its cluster are upgraded.

use palisade_client::ClusterVersion;
use serde_json::Value;

use super::Release::Seventh;
use super::{formatted, program_of};
use crate::cluster::kill::everybody_caught_up;
use crate::jobs::missed::schedule_of;
use crate::support::asking::{all_at, run};
use crate::support::half_the_host;

#[test]
#[ignore = "needs the released programs"]
fn a_job_of_the_seventh_release_keeps_its_slots_and_gets_its_schedule() {
    let Some(old) = program_of(Seventh) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    run(all_at(&cluster, ClusterVersion::OFFERS));
    let once =
        |program: &str, key: &str| format!("TZ=UTC {program} once {key} --schedule '0 0 29 2 *' -- echo ran");
    assert_eq!(cluster.prints(&once("./old", "j")), "ran");
    for node in 1..=3 {
        // The schedule cannot be stored yet, which no job notices.
        assert_eq!(cluster.prints(&format!("{} 2>&1", once("palisade", "j"))), "");
        assert_eq!(cluster.prints(&format!("{} 2>&1", once("palisade", &format!("new{node}")))), "ran");
        assert_eq!(schedule_of(&cluster, "j"), Value::Null);
        cluster.ends("palisade job expect j --none", 1, "version");
        cluster.stop_node(node);
        cluster.start_node(node);
        run(everybody_caught_up(&cluster));
    }
    run(all_at(&cluster, ClusterVersion::NEWEST));
    for program in ["palisade", "./old"] {
        assert_eq!(cluster.prints(&once(program, "j")), "");
        assert_eq!(schedule_of(&cluster, "j")["expression"], "0 0 29 2 *");
    }
    cluster.prints("palisade job expect never --schedule @daily --zone UTC");
    assert_eq!(cluster.prints("./old jobs | cut -d ' ' -f 1"), "j\nnew1\nnew2\nnew3");
}
