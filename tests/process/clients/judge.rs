//! Whether the grants of one key exclude each other. All instants are of the test's clock, and each errs in favour of
//! the clients, so a slow machine can hide a fault but cannot feign one.

use std::time::{Duration, Instant};

pub(super) struct Grant {
    pub(super) worker: String,
    pub(super) epoch: u64,
    pub(super) is_shared: bool,
    /// It was granted between these two.
    pub(super) asked: Instant,
    pub(super) received: Instant,
    /// The latest end that the worker has named for its belief, or when it was told to release if that came first.
    pub(super) believed_until: Option<Instant>,
}

/// The two, with their times in seconds after the first was asked for.
fn tell(fault: &str, first: &Grant, second: &Grant) -> String {
    let one = |grant: &Grant| {
        let after = |instant: Instant| (instant - first.asked).as_secs_f64();
        let (received, believed) = (after(grant.received), grant.believed_until.map(after));
        format!(
            "{} got epoch {} at {received:.3} and believed until {believed:.3?}",
            grant.worker, grant.epoch
        )
    };
    format!("{fault}: {}; {}", one(first), one(second))
}

pub(super) const TWO_BELIEVERS: &str = "two believers";
const FENCE_FELL: &str = "a fence has not risen";

/// Every grant that breaks a rule.
pub(super) fn judge(grants: &[Grant]) -> Vec<String> {
    let mut by_epoch: Vec<&Grant> = grants.iter().collect();
    by_epoch.sort_by_key(|grant| grant.epoch);
    let mut faults = Vec::new();
    // Of the grants with lower epochs: who was asked for last, who believes longest, and who does so exclusively.
    let (mut last_asked, mut believer, mut exclusive) = (None::<&Grant>, None::<&Grant>, None::<&Grant>);
    for (index, grant) in by_epoch.iter().copied().enumerate() {
        let twin = by_epoch[..index].last().copied().filter(|before| before.epoch == grant.epoch);
        if let Some(other) = twin.or(last_asked.filter(|lower| lower.asked > grant.received)) {
            faults.push(tell(FENCE_FELL, other, grant));
        }
        let rival = if grant.is_shared { exclusive } else { believer };
        if let Some(other) = rival.filter(|other| other.believed_until > Some(grant.received)) {
            faults.push(tell(TWO_BELIEVERS, other, grant));
        }
        last_asked = last_asked.into_iter().chain([grant]).max_by_key(|one| one.asked);
        believer = believer.into_iter().chain([grant]).max_by_key(|one| one.believed_until);
        if !grant.is_shared {
            exclusive = exclusive.into_iter().chain([grant]).max_by_key(|one| one.believed_until);
        }
    }
    faults
}

#[test]
fn the_judge_finds_overlaps_and_falling_fences_and_lets_the_rest_pass() {
    let start = Instant::now();
    let at = |second| start + Duration::from_secs(second);
    // Epoch, whether shared, when received, and until when believed. Each was asked for a second before.
    let verdict = |grants: &[(u64, bool, u64, u64)]| {
        let grant = |&(epoch, is_shared, received, until): &(u64, bool, u64, u64)| Grant {
            worker: String::new(),
            epoch,
            is_shared,
            asked: at(received - 1),
            received: at(received),
            believed_until: (until > 0).then(|| at(until)),
        };
        let faults = judge(&grants.iter().map(grant).collect::<Vec<_>>());
        faults.iter().filter_map(|fault| fault.split(':').next()).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(verdict(&[(2, false, 5, 9), (1, false, 1, 5)]), "");
    assert_eq!(verdict(&[(1, true, 1, 9), (2, true, 2, 8), (3, false, 9, 10)]), "");
    assert_eq!(verdict(&[(1, false, 3, 0), (2, false, 2, 5)]), "", "a late grant that is not believed");
    assert_eq!(verdict(&[(1, false, 1, 6), (2, false, 5, 9)]), TWO_BELIEVERS);
    assert_eq!(verdict(&[(1, false, 1, 6), (2, true, 5, 9)]), TWO_BELIEVERS);
    assert_eq!(verdict(&[(1, true, 1, 9), (2, true, 2, 3), (3, false, 5, 6)]), TWO_BELIEVERS);
    assert_eq!(verdict(&[(2, false, 1, 2), (1, false, 5, 0)]), FENCE_FELL);
    assert_eq!(verdict(&[(1, false, 1, 2), (1, false, 5, 6)]), FENCE_FELL);
}
