//! A seed is a run: the same events, the same bytes, the same hash, every time.

use palisade_sim::options::Profile;
use palisade_sim::runner::{Job, run_all};

#[test]
fn seeds_run_twice_give_equal_traces() {
    run_twice(&[
        Job::new(Profile::Operators, 499),
        Job::new(Profile::Writes, 500),
        Job::shards(500),
        Job::disasters(500),
    ]);
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn seeds_of_every_profile_run_twice_give_equal_traces() {
    let mut jobs: Vec<Job> = (500..504).map(|seed| Job::new(Profile::Swarm, seed)).collect();
    for profile in Profile::ALL.into_iter().filter(|profile| *profile != Profile::Swarm) {
        // The second has socket cores.
        jobs.extend((499..501).map(|seed| Job::new(profile, seed)));
    }
    jobs.extend((500..503).map(Job::shards));
    jobs.extend((500..503).map(Job::disasters));
    run_twice(&jobs);
}

fn run_twice(jobs: &[Job]) {
    // Side by side and on one thread, so that neither threads nor addresses play a part.
    let (once, twice) = (run_all(jobs, 2), run_all(jobs, 1));
    assert_eq!((once.len(), twice.len()), (jobs.len(), jobs.len()));
    let mut hashes = std::collections::BTreeSet::new();
    for ((job, a), (_, b)) in once.into_iter().zip(twice) {
        let (a, b) = (a.expect("no rule is broken"), b.expect("no rule is broken"));
        assert_eq!(a, b, "{job}");
        hashes.insert(a.hash);
    }
    assert_eq!(hashes.len(), jobs.len(), "different seeds are different runs");
}
