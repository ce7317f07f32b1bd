//! The seeds that continuous integration plays: whole clusters and Raft alone, with no rule broken;
//! and enough happens in them to mean something.

#[path = "seeds/disasters.rs"]
mod disasters;
#[path = "seeds/fleets.rs"]
mod fleets;
#[path = "seeds/maintenance.rs"]
mod maintenance;
#[path = "seeds/notes.rs"]
mod notes;
#[path = "seeds/operators.rs"]
mod operators;
#[path = "seeds/pools.rs"]
mod pools;
#[path = "seeds/reservations.rs"]
mod reservations;
#[path = "seeds/rights.rs"]
mod rights;
#[path = "seeds/writes.rs"]
mod writes;

use std::sync::OnceLock;
use std::time::Duration;

use palisade_sim::check::outcomes::{OUTCOMES, RARE, RARELY_SERVED, SERVED, scarcest, shortcomings};
use palisade_sim::check::tally::Totals;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;
use palisade_sim::runner::{Job, run, run_all, threads};
use palisade_sim::trace::Story;

const RAFT_EACH: u64 = 56;
const SHARDED: u64 = 150;
/// Each command must have got each of its answers so often, all seeds together.
const EACH_ANSWER: u64 = 100;
/// Lines of the story shown for a failing seed.
const LINES: usize = 60;

/// How many seeds of whole clusters are played.
fn seeds(profile: Profile) -> u64 {
    match profile {
        Profile::Swarm => 260,
        // Enough for each answer.
        Profile::Rough => 100,
        Profile::Operators | Profile::Maintenance => 100,
        Profile::Rights => 24,
        Profile::Pools | Profile::Reservations => 24,
        Profile::Fleets => 12,
        Profile::Tokens => 30,
        Profile::Stalls => 20,
        Profile::Invitations | Profile::Floods => 5,
        // Twice each profile that it builds on.
        Profile::Writes => 26,
        _ => 40,
    }
}

/// The reports of the seeds that passed, and the stories of those that failed.
type Played = (Vec<Report>, String);

/// Plays the jobs, with `SEED_OFFSET` added to their seeds.
fn play(jobs: impl Iterator<Item = Job>) -> Played {
    let offset: u64 =
        std::env::var("SEED_OFFSET").map_or(0, |it| it.parse().expect("SEED_OFFSET is a number"));
    let jobs: Vec<Job> = jobs.map(|job| Job { seed: job.seed + offset, ..job }).collect();
    let (mut reports, mut failed) = (Vec::new(), String::new());
    for (job, outcome) in run_all(&jobs, threads()) {
        match outcome {
            Ok(report) => reports.push(report),
            Err(failure) => {
                // With `--nocapture` this shows minutes before the test ends.
                println!("{failure}\n  replay: {job}");
                let story = run(job, Story::Keep).err().map(|f| f.story).unwrap_or_default();
                let from = story.len().saturating_sub(LINES);
                failed += &format!("{}\n{failure}\n  replay: {job}\n", story[from..].join("\n"));
            }
        }
    }
    (reports, failed)
}

/// The seeds of a profile are played once for all tests.
fn played(profile: Profile) -> &'static Played {
    static PLAYED: [OnceLock<Played>; Profile::ALL.len()] = [const { OnceLock::new() }; _];
    let jobs = (0..seeds(profile)).map(|seed| Job::new(profile, seed));
    PLAYED[profile as usize].get_or_init(|| play(jobs))
}

/// The reports of a profile's seeds, which must all pass.
fn reports(profile: Profile) -> &'static [Report] {
    let (reports, failed) = played(profile);
    assert!(failed.is_empty(), "{failed}");
    reports
}

#[test]
fn no_profile_breaks_a_rule_and_each_rule_is_checked_often_enough() {
    let all = Profile::ALL.map(played);
    let totals: Totals = all.iter().flat_map(|(reports, _)| reports).map(|report| report.coverage).sum();
    println!("{}", totals.table());
    let failed = all.map(|(_, failed)| failed.as_str()).concat();
    assert!(failed.is_empty(), "{failed}");
    assert_eq!(totals.below_minimum(), [], "checked too seldom");
}

#[test]
fn clients_of_several_shards_break_no_rule() {
    let (reports, failed) = play((0..SHARDED).map(Job::shards));
    assert!(failed.is_empty(), "{failed}");
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    let seen = [sum(|r| r.further_parts), sum(|r| r.lost), sum(|r| r.unreached), sum(|r| r.anew) - SHARDED];
    println!("further parts, lost sessions, shards not reached, listings anew: {seen:?}");
    assert!(seen.iter().all(|times| *times >= SHARDED / 4), "too little happens: {seen:?}");
    let seen = [
        sum(|r| r.http.renewals),
        sum(|r| r.http.grants),
        sum(|r| r.http.awaited),
        sum(|r| r.http.misrouted),
    ];
    println!("renewals, grants, awaited grants and wrong routings at proxies: {seen:?}");
    assert!(seen.iter().all(|times| *times >= SHARDED / 2), "proxies do too little: {seen:?}");
    let seen = [sum(|r| r.probed), sum(|r| r.resets.min(1))];
    assert!(
        seen.iter().all(|runs| *runs >= SHARDED / 8),
        "starts without shard 0, and replacements: {seen:?}"
    );
    let seen = [sum(|r| r.guarded.written), sum(|r| r.guarded.untold), sum(|r| r.told_lasting)];
    println!("guarded writes that were acknowledged, that were not, and their changes at watchers: {seen:?}");
    assert!(seen.iter().all(|times| *times >= SHARDED / 2), "too few guarded writes: {seen:?}");
    let anew = sum(|r| r.parts_anew);
    assert!(anew >= SHARDED / 20, "only {anew} sessions have used a shard again that they had given up");
}

#[test]
fn whole_clusters_break_no_rule() {
    use Profile::{Crowds, Elections, Leases, Pauses, Relays, Replays, Rot, Rough, SlowDisk, Swarm, Watches};
    let profiles = [Swarm, SlowDisk, Elections, Pauses, Replays, Leases, Watches, Rot, Crowds, Relays, Rough];
    let reports: Vec<&Report> = profiles.into_iter().flat_map(reports).collect();
    assert!(reports.len() >= 500, "only {} seeds", reports.len());
    for r in &reports {
        assert!(r.simulated >= Duration::from_secs(60), "too short: {r}");
        assert!(r.committed >= 150, "too little committed: {r}");
        assert!(r.fault_kinds >= 2, "too few kinds of fault: {r}");
    }
    // The first leader is no change of leader.
    let changed = reports.iter().filter(|r| r.leader_changes >= 2).count();
    assert!(
        changed * 5 >= reports.len() * 4,
        "the leader changed in {changed} of {} seeds only",
        reports.len()
    );
    let sum = |of: fn(&Report) -> u64| reports.iter().copied().map(of).sum::<u64>();
    let (zombies, refused) = (sum(|r| r.zombie_writes), sum(|r| r.zombies_refused));
    println!(
        "{} seeds, {} simulated s, {} committed, {} leader changes, {} strikes, {} grants, {} ousted, {} puts, {} over the quota, {} expired, {} reads \
         ({} by followers, {} by lease, {} stale), {} answers compared, {} writes, {refused} of {zombies} zombie writes refused",
        reports.len(),
        reports.iter().map(|r| r.simulated.as_secs()).sum::<u64>(),
        sum(|r| r.committed),
        sum(|r| r.leader_changes),
        sum(|r| r.strikes),
        sum(|r| r.grants),
        sum(|r| r.ousted),
        sum(|r| r.puts),
        sum(|r| r.over_quota),
        sum(|r| r.expired),
        sum(|r| r.reads),
        sum(|r| r.follower_reads),
        sum(|r| r.lease_reads),
        sum(|r| r.stale_reads),
        sum(|r| r.answers),
        sum(|r| r.writes),
    );
    assert!(refused > 0, "no zombie was refused: the runs prove nothing about fences");
    assert!(sum(|r| r.told) > 10_000 && sum(|r| r.coalesced) > 50, "watchers were told too little");
    assert!((20..2_000).contains(&sum(|r| r.anew)), "watches began anew {} times", sum(|r| r.anew));
    assert!(
        sum(|r| r.snapshots) > 5_000 && sum(|r| r.installs) > 100,
        "snapshots were taken or installed too seldom"
    );
    let (rots, repairs) = (sum(|r| r.rots), sum(|r| r.repairs));
    println!("{rots} disks harmed, {repairs} repairs");
    assert!(rots > 300 && repairs > 150, "{rots} disks were harmed and {repairs} nodes made whole");
    let crowds =
        reports.iter().map(|r| r.admission).filter(|counts| counts.turned_away > 10 && counts.replaced > 0);
    let crowds = crowds.count() as u64;
    assert!(
        crowds * 4 >= seeds(Crowds) * 3,
        "clients were turned away, and took visitors' places, in {crowds} seeds"
    );
    assert!(sum(|r| r.observed) > 100, "observers of elections were told too little");
    assert!(sum(|r| r.ousted) > 500, "operators did too little");
    assert!(sum(|r| r.puts) > 5_000, "too little was put");
    assert!(sum(|r| r.claims) > 10_000, "too few claims to resources");
    let read = sum(|r| r.claims_read);
    assert!(read > 2_000 && sum(|r| r.claims) - read > 2_000, "{read} claims were answered by a read");
    assert!(sum(|r| r.over_quota) > 500, "the quota was hardly ever reached");
    assert!(sum(|r| r.follower_reads) > 1_000, "followers answered too little");
    assert!(sum(|r| r.lease_reads) > 10_000, "leases answered too little");
    assert!(sum(|r| r.stale_reads) > 1_000, "too few stale reads");
    let (outcomes, served) = Report::counts(reports.iter().copied());
    println!("seen most seldom: {:?} {:?}", scarcest(&outcomes, OUTCOMES, 4), scarcest(&served, SERVED, 4));
    assert!(outcomes.get(&("offer", "withdrawn")) > Some(&20), "too few offers were withdrawn");
    let mut short = shortcomings(&outcomes, OUTCOMES, RARE, EACH_ANSWER);
    short.extend(shortcomings(&served, SERVED, RARELY_SERVED, EACH_ANSWER));
    assert!(short.is_empty(), "answers of the log and of nodes:\n{}", short.join("\n"));
    assert!(sum(|r| r.expired) > 500 && sum(|r| r.reads) > 10_000, "too little happened");
}

#[test]
fn stalled_cores_break_no_rule() {
    let expired: u64 = reports(Profile::Cores).iter().map(|r| r.expired).sum();
    assert!(expired > 20 * seeds(Profile::Cores), "only {expired} sessions expired");
}

#[test]
fn clients_behind_proxies_break_no_rule() {
    let reports = reports(Profile::Proxies);
    let reached = |case: &str, count: fn(&Report) -> u64| {
        let seeds = reports.iter().filter(|r| count(r) > 0).count() as u64;
        assert!(seeds >= reports.len() as u64 / 5, "only {seeds} seeds have {case}");
    };
    reached("mapped ports", |r| r.proxies.mapped);
    reached("a load balancer", |r| r.proxies.balanced);
    reached("announced addresses that are out of reach", |r| r.proxies.unreachable);
    reached("proxies that fail", |r| r.proxies.failed);
    reached("proxies whose node is down", |r| r.proxies.orphaned);
    reached("answers that are lost with their connection", |r| r.proxies.lost);
    reached("handshakes that wait", |r| r.proxies.queued);
    reached("handshakes that are completed", |r| r.proxies.secured);
    for r in reports {
        assert!(r.grants >= 20, "clients were hardly served: {r}");
    }
}

#[test]
fn callers_that_carry_their_tokens_break_no_rule() {
    let reports = reports(Profile::Tokens);
    let reached = |case: &str, least: u64, count: fn(&Report) -> u64| {
        let each = reports.iter().map(count).sum::<u64>() / reports.len() as u64;
        println!("{each} {case} in a run");
        assert!(each >= least, "only {each} {case} in a run");
    };
    reached("grants", 40, |r| r.http.grants);
    reached("renewals", 40, |r| r.http.renewals);
    reached("forced releases that a renewal had to tell of", 4, |r| r.http.forced);
    reached("waits that moved to another proxy", 4, |r| r.http.moved);
    reached("wrong tokens", 10, |r| r.http.forged);
    reached("reused tickets", 3, |r| r.http.mismatches);
    reached("tokens that opened a second session", 3, |r| r.http.reopened);
    reached("grants that ended a shared wait", 4, |r| r.http.awaited);
    reached("relayed connections of proxies", 1, |r| r.http.relayed);
    reached("killed proxies", 4, |r| r.http.kills);
    for r in reports {
        assert!(r.http.grants >= 5, "callers were hardly served: {r}");
    }
}

#[test]
fn raft_alone_breaks_no_rule() {
    let jobs = Profile::ALL
        .into_iter()
        .filter(|profile| !matches!(profile, Profile::Writes | Profile::Floods))
        .filter(|profile| {
            !matches!(
                profile,
                Profile::Operators | Profile::Maintenance | Profile::Reservations | Profile::Fleets
            )
        })
        .flat_map(|profile| (1_000..1_000 + RAFT_EACH).map(move |seed| Job::raft(profile, seed)));
    let (reports, failed) = play(jobs);
    assert!(failed.is_empty(), "{failed}");
    let changes: u64 = reports.iter().map(|r| r.leader_changes).sum();
    assert!(changes > reports.len() as u64 * 5, "only {changes} leader changes");
    let (snapshots, installs) = (reports.iter().map(|r| r.snapshots), reports.iter().map(|r| r.installs));
    let (snapshots, installs): (u64, u64) = (snapshots.sum(), installs.sum());
    assert!(snapshots > reports.len() as u64 * 20, "only {snapshots} snapshots");
    assert!(installs > reports.len() as u64, "only {installs} snapshots were installed");
}
