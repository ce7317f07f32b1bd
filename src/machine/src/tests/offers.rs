//! An offer is shown as a wait until it is accepted.

use palisade_types::access::Verb;
use palisade_types::findings::LockState;
use palisade_types::{Epoch, OperatorAct, Rng, Selector};

use super::snapshot::{chunks, restore};
use super::*;
use crate::Place;

const TICKET: Ticket = Ticket(1);
const EXPIRED: Cause = Cause::Expired { silent_ms: 40_000 };
const KEYS: [&str; 5] = ["e", "k", "p", "p#0", "p#1"];

type Claim = fn(SessionId, u64) -> Command;

const CAMPAIGN: Claim = |session, ticket| elections::campaign(session, ticket, "v");
const LOCK: Claim = |session, ticket| quarantine::closed(session, ticket, "k");
const PLACE: Claim = |session, ticket| pools::claim_until(session, ticket, "p", 1, OnDeath::Quarantine);
const SHARED: Claim = |session, ticket| {
    let mut command = LOCK(session, ticket);
    if let Command::Acquire { mode, .. } = &mut command {
        *mode = Mode::Shared;
    }
    command
};
/// A key, the claim of its holder, and the claim of its waiter.
const KINDS: [(&str, Claim, Claim); 4] =
    [("e", CAMPAIGN, CAMPAIGN), ("k", LOCK, LOCK), ("k", LOCK, SHARED), ("p", PLACE, PLACE)];

fn restart(w: &mut World) {
    w.machine = restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
    w.compare(&KEYS.map(name));
}

/// The first holder has released its key, and the machine has restarted from a snapshot. Returns the waiters.
fn offered<const N: usize>(version: ClusterVersion, first: Claim, next: Claim) -> (World, [SessionId; N]) {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version });
    let holder = w.open(100);
    w.apply(&first(holder, 1));
    let waiters = core::array::from_fn(|n| {
        let session = w.open(n as u128 + 1);
        w.apply(&next(session, 1));
        w.apply(&Command::ExpectOffer { session, ticket: TICKET });
        session
    });
    w.apply(&Command::Release { session: holder, ticket: TICKET });
    restart(&mut w);
    assert_eq!(w.machine.open_offers().collect::<Vec<_>>(), waiters.map(|session| (session, TICKET)));
    (w, waiters)
}

/// The epochs of the grants and releases that watchers were just told.
fn announced(w: &World) -> Vec<u64> {
    w.machine.news().iter().filter_map(|event| Some(event.what.grant()?.0.0)).collect()
}

#[test]
fn no_read_shows_a_holder_until_the_offer_is_accepted() {
    for (key, first, next) in KINDS {
        let (mut w, [waiter]) = offered(ClusterVersion::NEWEST, first, next);
        let shown = w.describe(key);
        assert_eq!((shown.holding, shown.value, shown.waiters[0].session), (0, None, waiter));
        assert_eq!((shown.transitions.len(), w.machine.recent_tenures(&name(key), 0).len()), (2, 1));
        assert_eq!(w.machine.find_locks(LockState::Led, "", |_| true, 9, 0).0, []);
        assert_eq!(
            (w.machine.load(0).held, w.machine.describe_session(waiter, 0).claims[0].epoch),
            (0, None)
        );
        let mut rows = Vec::new();
        w.machine.present(&Selector::Key(name(key)), &Place::Start, 9, |row| rows.push(row.what));
        assert_eq!(rows, [Happened::Free { epoch: Epoch(1) }]);

        w.apply(&next(waiter, 1));
        assert_eq!((announced(&w), w.holder(key)), ([2].into(), Some(waiter)));
        w.apply(&next(waiter, 1));
        assert_eq!((announced(&w).len(), w.machine.open_offers().count()), (0, 0));
    }
}

#[test]
fn an_offer_that_is_not_accepted_leaves_no_event_and_no_history() {
    let ends: [fn(SessionId) -> Command; 5] = [
        |session| Command::WithdrawOffer { session, ticket: TICKET },
        |session| Command::Release { session, ticket: TICKET },
        |session| Command::Cancel { session, ticket: TICKET, timeout: false },
        |session| Command::EndSession { session, cause: EXPIRED, release_now: 1, outage: None },
        |session| Command::EndSession { session, cause: EXPIRED, release_now: 0, outage: None },
    ];
    for ((key, first, next), end) in KINDS.into_iter().flat_map(|kind| ends.map(|end| (kind, end))) {
        let (mut w, [waiter]) = offered(ClusterVersion::NEWEST, first, next);
        for command in [end(waiter), Command::Sweep { releases: 1 }] {
            w.apply(&command);
            assert!(announced(&w).is_empty() && !w.machine.has_ended_tenures(), "{command:?}");
            restart(&mut w);
            assert_eq!((w.holder(key), w.describe(key).transitions.len()), (None, 2));
        }
        assert_eq!(w.machine.counts().claims, 0);
    }
}

#[test]
fn an_offer_of_an_older_cluster_version_stays_a_grant_after_the_upgrade() {
    for ((key, first, next), accepts) in KINDS.into_iter().flat_map(|kind| [(kind, true), (kind, false)]) {
        let (mut w, [session]) = offered(ClusterVersion::OFFERS, first, next);
        w.apply(&Command::RaiseVersion { version: ClusterVersion::NEWEST });
        assert_eq!(w.holder(key), Some(session));
        w.apply(&if accepts { next(session, 1) } else { Command::WithdrawOffer { session, ticket: TICKET } });
        assert_eq!(announced(&w).len(), usize::from(!accepts));
        restart(&mut w);
    }
}

#[test]
fn a_waiter_that_has_lost_its_permission_cannot_accept() {
    for (_, first, next) in KINDS {
        let (mut w, [waiter]) = offered(ClusterVersion::NEWEST, first, next);
        w.allow("cn:other", Verb::Lock, "");
        w.forbids(&next(waiter, 1));
        assert_eq!(w.machine.counts().claims, 0);
    }
}

#[test]
fn shared_offers_are_granted_with_rising_epochs_in_any_order() {
    let (mut w, [a, b, c]) = offered(ClusterVersion::NEWEST, LOCK, SHARED);
    for (session, epoch) in [(c, 4), (a, 5), (b, 6)] {
        w.apply(&SHARED(session, 1));
        assert_eq!(announced(&w), [epoch]);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_model_agrees_on_random_commands_around_offers_and_an_upgrade() {
    let wide: Claim = |session, ticket| pools::claim_until(session, ticket, "p", 2, OnDeath::Quarantine);
    let mut offers = 0;
    for seed in 0..20 {
        let (mut w, mut rng) = (World::new(), Rng::new(seed));
        let mut claims: Vec<(SessionId, Claim)> = Vec::new();
        w.apply(&Command::RaiseVersion { version: ClusterVersion::OFFERS });
        for step in 2..400 {
            w.clock_ms += 7;
            claims
                .retain(|(it, _)| w.machine.claim(*it, TICKET).is_some() || !w.machine.has_seen(*it, TICKET));
            if claims.len() < 12 {
                let (session, claim) = (
                    w.open(step.into()),
                    [CAMPAIGN, LOCK, SHARED, SHARED, wide, wide][rng.below(6) as usize],
                );
                w.apply(&claim(session, 1));
                w.apply(&Command::ExpectOffer { session, ticket: TICKET });
                claims.push((session, claim));
            }
            let ((session, claim), ticket) = (claims[rng.below(claims.len() as u64) as usize], Ticket(step));
            let offer = w.machine.offer_of(session, TICKET);
            offers += u32::from(offer.is_some());
            let cause = if offer.is_some() { EXPIRED } else { Cause::Closed };
            w.apply(&match (rng.below(11), offer) {
                _ if step == 100 => Command::RaiseVersion { version: ClusterVersion::NEWEST },
                (0, _) => Command::WithdrawOffer { session, ticket: TICKET },
                (1, _) => Command::Release { session, ticket: TICKET },
                (2, _) => Command::Cancel { session, ticket: TICKET, timeout: false },
                (3, _) => {
                    Command::EndSession { session, cause, release_now: rng.below(2) as u32, outage: None }
                }
                (4, _) => Command::Sweep { releases: 1 },
                (5, _) => Command::Proclaim { session, ticket, leads: TICKET, value: [1].into() },
                (6, Some(_)) => Command::Downgrade { session, ticket, holds: TICKET },
                (7, Some(fence)) => quarantine::order(OperatorAct::ForceRelease {
                    key: fence.key().clone(),
                    epoch: fence.epoch(),
                }),
                _ => claim(session, 1),
            });
            w.machine.check();
            w.apply(&Command::Release { session, ticket });
            if step % 10 == 0 {
                restart(&mut w);
            }
        }
    }
    assert!(offers > 500, "{offers}");
}

#[test]
fn a_place_that_is_drained_or_removed_during_its_offer_is_not_granted() {
    let admin = rights::admin();
    for (order, is_granted) in [
        (service::order(&admin, "p", Some(1), false, 0), false),
        (service::order(&admin, "p", Some(0), false, 0), true),
        (pools::resize(&admin, "p", 2, 1), false),
        (pools::resize(&admin, "p", 2, 3), true),
    ] {
        let claim = |session| pools::claim_until(session, 1, "p", 2, OnDeath::Quarantine);
        let mut w = World::new();
        w.apply(&Command::RaiseVersion { version: ClusterVersion::NEWEST });
        let sessions @ [_, leaver, waiter] = [1, 2, 3].map(|token| w.open(token));
        sessions.into_iter().for_each(|session| _ = w.apply(&claim(session)));
        w.apply(&Command::ExpectOffer { session: waiter, ticket: TICKET });
        w.apply(&Command::Release { session: leaver, ticket: TICKET });
        w.apply(&order);
        w.apply(&claim(waiter));
        restart(&mut w);
        assert_eq!(
            (w.holder("p#1"), w.describe("p").waiting),
            (is_granted.then_some(waiter), u32::from(!is_granted))
        );
    }
}
