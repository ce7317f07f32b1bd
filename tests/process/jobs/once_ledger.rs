//! Twenty slots while hosts, nodes and jobs die at random, judged by a ledger that the jobs write.

use palisade_types::random::Rng;

use crate::storage::backup::now;
use crate::support::{Cluster, Process, half_the_host, until};

const SLOTS: u64 = 20;

/// The job does as the test says in a file that is named after its epoch.
const JOB: &str = r#"echo "began $PALISADE_EPOCH $1" >> "ledger-$PALISADE_SLOT"
until [ -s "fate-$PALISADE_EPOCH" ]; do sleep 0.01; done
. "./fate-$PALISADE_EPOCH"
echo "succeeded $PALISADE_EPOCH" >> "ledger-$PALISADE_SLOT"
"#;

fn host(cluster: &Cluster, slot: u64, number: usize) -> Process {
    cluster.spawn(&format!("palisade once j --slot {slot} --tries 100 --ttl 1s -- sh job {number}"))
}

fn ledger(cluster: &Cluster, slot: u64) -> String {
    std::fs::read_to_string(cluster.path(&format!("ledger-{slot}"))).unwrap_or_default()
}

/// The epoch and the host of each run that began.
fn runs(ledger: &str) -> Vec<(u64, usize)> {
    let runs = ledger.lines().filter_map(|line| line.strip_prefix("began ")?.split_once(' '));
    runs.map(|(epoch, host)| (epoch.parse().expect("an epoch"), host.parse().expect("a host"))).collect()
}

/// Starts hosts until one reports a success. The first run meets `first_fate`.
fn run_slot(cluster: &mut Cluster, rng: &mut Rng, slot: u64, first_fate: u64) {
    let mut hosts: Vec<Process> = (0..3).map(|number| host(cluster, slot, number)).collect();
    let mut judged = 0;
    until("a success of the slot", || {
        if let Some(&(epoch, runner)) = runs(&ledger(cluster, slot)).get(judged) {
            let fate = match if judged == 0 { first_fate } else { rng.below(16) } {
                0 => "exit 3",
                1 => "kill -9 $$",
                2 => {
                    hosts[runner].kill();
                    "true"
                }
                3 => {
                    cluster.kill_and_restart(rng.between(1, 3) as u16);
                    "true"
                }
                _ => "true",
            };
            std::fs::write(cluster.path(&format!("fate-{epoch}")), fate).expect("a file");
            judged += 1;
            hosts.push(host(cluster, slot, hosts.len()));
        }
        let ends: Vec<_> = hosts.iter_mut().map(Process::ended).collect::<Option<_>>()?;
        if ends.iter().any(|end| end.success()) {
            return Some(());
        }
        hosts.push(host(cluster, slot, hosts.len()));
        None
    });
    let ledger = ledger(cluster, slot);
    let runs = runs(&ledger);
    let ((last, _), earlier) = runs.split_last().expect("a run");
    assert!(runs.is_sorted() && ledger.contains(&format!("succeeded {last}\n")), "slot {slot}: {ledger}");
    for (epoch, runner) in earlier {
        assert!(!hosts[*runner].wait().success(), "a run began behind the acknowledged {epoch}: {ledger}");
    }
    for host in &mut hosts {
        assert!(matches!(host.wait().code(), None | Some(0 | 3 | 84 | 137)), "{}", host.last_words());
    }
    let record = &cluster.object("describe j")["slots"][0];
    assert!(record["state"] == "done" && record["epoch"] == *last, "{record}: {ledger}");
}

#[test]
fn every_slot_succeeds_and_no_run_begins_behind_an_acknowledged_success() {
    let _half = half_the_host();
    let mut cluster = Cluster::start();
    std::fs::write(cluster.path("job"), JOB).expect("a file");
    let seed = now();
    println!("seed {seed}");
    let mut rng = Rng::new(seed);
    // Every seed has each kind of death, in an order of its own.
    let mut fates: Vec<u64> = (0..SLOTS).map(|slot| slot % 4).collect();
    for slot in 0..SLOTS {
        let fate = fates.swap_remove(rng.below(SLOTS - slot) as usize);
        run_slot(&mut cluster, &mut rng, slot, fate);
    }
    cluster.kill_all();
    cluster.start_all();
    for slot in 0..SLOTS {
        assert_eq!(cluster.prints(&format!("palisade once j --slot {slot} --tries 100 -- echo again")), "");
    }
}
