//! Members of a pool, and how they divide its places.

use alloc::collections::BTreeMap;

use palisade_types::pool::{MEMBERS_MAX, Share, place_of};
use palisade_types::{PoolSize, Rng};

use super::notes::{EXPIRED, retire};
use super::pools::{claim, resize};
use super::rights::admin;
use super::*;

const TTL_MS: u64 = 30_000;

pub(super) fn join(session: SessionId, ticket: u64, size: u16, max_places: u16) -> Command {
    let [size, max_places] = [size, max_places].map(|it| PoolSize::new(it).unwrap());
    let (ticket, key, class) = (Ticket(ticket), name("orders"), Class::Advisory);
    Command::JoinPool { session, ticket, key, class, resource: None, size, max_places }
}

/// Members that do as they are told.
struct Fleet {
    w: World,
    size: u16,
    /// The ticket of each place that a member holds.
    members: BTreeMap<SessionId, BTreeMap<u16, u64>>,
    /// Members that have stopped renewing, with the time at which they did.
    silent: BTreeMap<SessionId, u64>,
    tickets: BTreeMap<SessionId, u64>,
}

impl Fleet {
    fn new(size: u16) -> Fleet {
        let mut w = World::new();
        w.apply(&Command::RaiseVersion { version: ClusterVersion::FLEETS });
        Fleet { w, size, members: BTreeMap::new(), silent: BTreeMap::new(), tickets: BTreeMap::new() }
    }

    /// A balanced fleet whose members have settled.
    fn of(size: u16, ceilings: &[u16]) -> (Fleet, Vec<SessionId>) {
        let mut fleet = Fleet::new(size);
        let members = ceilings.iter().map(|ceiling| fleet.join(*ceiling)).collect();
        fleet.after(TTL_MS);
        (fleet, members)
    }

    fn join(&mut self, ceiling: u16) -> SessionId {
        let session = self.w.open(self.w.index.into());
        self.w.does(&join(session, 1, self.size, ceiling));
        self.members.insert(session, BTreeMap::new());
        self.tickets.insert(session, 1);
        session
    }

    fn leave(&mut self, member: SessionId) {
        self.w.end(member, Cause::Closed, 50);
        self.members.remove(&member);
    }

    fn ask(&self, member: SessionId) -> Result<Share, Refusal> {
        let silence_ms = |it| Some(self.silent.get(&it).map_or(0, |since| self.w.clock_ms - since));
        self.w.machine.share((member, Ticket(1)), &name("orders"), self.w.now(), silence_ms)
    }

    /// Lets time pass and the members act, and returns how often work has started.
    fn after(&mut self, ms: u64) -> usize {
        self.w.clock_ms += ms;
        let mut starts = 0;
        let active: Vec<_> =
            self.members.keys().copied().filter(|it| !self.silent.contains_key(it)).collect();
        for member in active.repeat(3) {
            let Share { take, free, give_back, of, .. } = self.ask(member).unwrap();
            let (own, ticket) =
                (self.members.get_mut(&member).unwrap(), self.tickets.get_mut(&member).unwrap());
            for _ in 0..take.saturating_sub(own.len() as u16).min(free) {
                *ticket += 1;
                let Reply::Granted { fence, .. } = self.w.reply(&claim(member, *ticket, "orders", of)) else {
                    panic!("a free place was not granted");
                };
                own.insert(place_of(fence.key()).unwrap().1, *ticket);
                starts += 1;
            }
            give_back.iter().for_each(|place| _ = self.w.release(member, own.remove(place).unwrap()));
        }
        self.w.machine.check();
        starts
    }

    fn split(&self) -> Vec<usize> {
        self.members.values().map(BTreeMap::len).collect()
    }
}

#[test]
fn places_whose_work_always_fails_do_not_keep_the_others_from_their_turn() {
    for failing in [0..1, 0..5, 2..7, 8..9] {
        let mut fleet = Fleet::new(9);
        let member = fleet.join(256);
        let mut working = 0;
        for ticket in 2..40 {
            let Reply::Granted { fence, .. } = fleet.w.reply(&claim(member, ticket, "orders", 9)) else {
                panic!("a free place was not granted");
            };
            if failing.contains(&place_of(fence.key()).unwrap().1) {
                fleet.w.release(member, ticket);
            } else {
                working += 1;
            }
        }
        assert_eq!(working, 9 - failing.len(), "{failing:?}");
    }
}

#[test]
fn waiters_come_and_go_while_a_dead_member_waits_for_its_sweep() {
    let (mut fleet, members) = Fleet::of(1, &[256; 2]);
    fleet.w.end(members[1], EXPIRED, 0);
    let session = fleet.w.open(999);
    assert!(matches!(fleet.w.reply(&claim(session, 1, "orders", 1)), Reply::Queued { .. }));
    fleet.w.machine.check();
    fleet.w.apply(&Command::Cancel { session, ticket: Ticket(1), timeout: false });
    fleet.w.machine.check();
}

#[test]
fn a_join_or_a_leave_moves_the_fewest_places_and_shares_differ_by_at_most_one() {
    let mut rng = Rng::new(128);
    for size in [1, 2, 7, 12, 31] {
        let (mut fleet, _) = Fleet::of(size, &[256]);
        for _ in 0..25 {
            let members = Vec::from_iter(fleet.members.keys().copied());
            if members.len() > 1 && rng.per_mille(400) {
                let leaver = members[rng.below(members.len() as u64) as usize];
                let had = fleet.members[&leaver].len();
                fleet.leave(leaver);
                assert_eq!(fleet.after(0), had);
            } else {
                fleet.join(256);
                assert_eq!(fleet.after(TTL_MS), usize::from(size) / (members.len() + 1));
            }
            let split = fleet.split();
            assert_eq!(split.iter().sum::<usize>(), size.into());
            assert!(split.iter().max().unwrap() - split.iter().min().unwrap() <= 1, "{split:?}");
        }
    }
}

#[test]
fn a_rolling_deploy_starts_each_place_once() {
    let (mut fleet, old) = Fleet::of(24, &[256; 6]);
    let mut starts = 0;
    for member in old {
        fleet.join(256);
        starts += fleet.after(TTL_MS - 1);
        fleet.leave(member);
        starts += fleet.after(0);
    }
    assert_eq!((starts, fleet.split()), (24, [4; 6].into()));
}

#[test]
fn a_newcomer_that_has_stopped_renewing_takes_nothing() {
    let (mut fleet, _) = Fleet::of(12, &[256; 3]);
    let crashed = fleet.join(256);
    fleet.silent.insert(crashed, fleet.w.clock_ms + TTL_MS - 1);
    assert_eq!((fleet.after(TTL_MS * 3 / 2), fleet.split()), (0, [4, 4, 4, 0].into()));
}

#[test]
fn a_new_fleet_gathers_for_a_tenth_of_the_ttl_but_not_for_ever() {
    let mut fleet = Fleet::new(12);
    for _ in 0..3 {
        fleet.join(256);
        assert_eq!(fleet.after(TTL_MS / 10 - 1), 0);
    }
    assert_eq!((fleet.after(1), fleet.split()), (12, [4; 3].into()));

    let mut fleet = Fleet::new(12);
    let starts = (0..11).map(|_| (fleet.join(256), fleet.after(TTL_MS / 10 - 1)).1);
    assert_eq!(starts.sum::<usize>(), 12);
}

#[test]
fn others_take_what_is_above_a_ceiling_and_the_rest_is_reported() {
    let (mut fleet, members) = Fleet::of(12, &[2, 256, 5, 256]);
    assert_eq!((fleet.split(), fleet.w.machine.unassigned_places()), ([2, 4, 3, 3].into(), 0));
    fleet.leave(members[1]);
    fleet.leave(members[3]);
    fleet.after(0);
    assert_eq!((fleet.split(), fleet.w.machine.unassigned_places()), ([2, 5].into(), 5));
    assert_eq!(fleet.ask(members[0]).unwrap().unassigned, 5);
    let shown = fleet.w.machine.pool_members(&name("orders"), fleet.w.now());
    assert_eq!(
        Vec::from_iter(shown.iter().map(|it| (it.held, it.share, it.max_places))),
        [(2, 2, 2), (5, 5, 5)]
    );
    fleet.leave(members[0]);
    fleet.leave(members[2]);
    assert_eq!(fleet.w.machine.unassigned_places(), 0);
}

#[test]
fn members_follow_a_resize_and_give_back_a_drained_place() {
    let (mut fleet, members) = Fleet::of(6, &[256; 2]);
    fleet.w.does(&resize(&admin(), "orders", 6, 10));
    assert_eq!((fleet.after(0), fleet.split()), (4, [5, 5].into()));
    fleet.w.does(&service::order(&admin(), "orders", Some(1), false, fleet.w.index));
    let holder = members.iter().find(|member| fleet.members[member].contains_key(&1)).unwrap();
    assert_eq!(fleet.ask(*holder).unwrap().give_back, [1]);
    fleet.w.does(&resize(&admin(), "orders", 10, 5));
    fleet.after(0);
    let mut held = Vec::from_iter(fleet.members.values().flat_map(BTreeMap::keys).copied());
    held.sort_unstable();
    assert_eq!((held, fleet.split()), ([0, 2, 3, 4].into(), [2, 2].into()));
}

#[test]
fn the_newest_places_are_given_back_and_a_member_that_lacks_places_asks_sooner() {
    let (mut fleet, members) = Fleet::of(6, &[256]);
    let newcomer = fleet.join(256);
    fleet.w.clock_ms += TTL_MS;
    let (old, new) = (fleet.ask(members[0]).unwrap(), fleet.ask(newcomer).unwrap());
    let tickets = Vec::from_iter(old.give_back.iter().map(|place| fleet.members[&members[0]][place]));
    assert_eq!((tickets, old.next_ms, new.take, new.free, new.next_ms), ([7, 6, 5].into(), 1_000, 3, 0, 250));
}

#[test]
fn a_place_in_another_pool_does_not_count_against_a_share() {
    let (mut fleet, members) = Fleet::of(2, &[256]);
    fleet.w.does(&claim(members[0], 50, "orders-eu", 1));
    assert!(fleet.ask(members[0]).unwrap().give_back.is_empty());
}

#[test]
fn a_member_may_name_any_size_from_the_smallest_to_the_present_and_joins_once() {
    let (mut fleet, members) = Fleet::of(6, &[256]);
    fleet.w.does(&resize(&admin(), "orders", 6, 9));
    for (size, joins) in [(5, false), (6, true), (7, true), (9, true), (10, false)] {
        let session = fleet.w.open(size.into());
        assert_eq!(
            matches!(fleet.w.reply(&join(session, 1, size, 1)), Reply::Granted { .. }),
            joins,
            "{size}"
        );
    }
    assert!(matches!(fleet.w.reply(&join(members[0], 1, 6, 256)), Reply::Granted { .. }));
    assert!(matches!(fleet.w.refusal(&join(members[0], 1, 6, 1)), Refusal::TicketMismatch { .. }));
    let twice = fleet.w.refusal(&join(members[0], 50, 6, 256));
    assert_eq!(twice.bad_request_kind(), Some(palisade_types::BadRequestKind::NotAdmitted));
}

#[test]
fn a_member_keeps_its_pool_from_retiring_and_nobody_from_a_place() {
    let mut fleet = Fleet::new(1);
    let (member, [a, b]) = (fleet.join(1), [100, 101].map(|token| fleet.w.open(token)));
    let epoch = fleet.w.describe("orders").epoch.0;
    assert_eq!(fleet.w.refusal(&retire("orders", epoch)), Refusal::InUse);
    fleet.w.does(&claim(a, 1, "orders", 1));
    fleet.w.does(&claim(b, 1, "orders", 1));
    fleet.join(1);
    assert_eq!(fleet.w.holder("orders"), Some(a));
    assert_eq!(fleet.w.release(a, 1), [(b, Ticket(1))]);

    fleet.w.does(&operators::force("orders", epoch));
    assert!(matches!(fleet.ask(member), Err(Refusal::TicketFinished { outcome: Outcome::Forced, .. })));
    assert_eq!(fleet.ask(b), Err(Refusal::TicketMismatch { ticket: Ticket(1) }));
}

#[test]
fn a_dead_member_has_no_share_while_it_waits_for_its_sweep() {
    let (mut fleet, members) = Fleet::of(4, &[256; 2]);
    fleet.w.end(members[0], EXPIRED, 0);
    assert_eq!(fleet.ask(members[1]).map(|it| (it.take, it.free)), Ok((4, 0)));
}

#[test]
fn a_pool_has_at_most_a_thousand_members() {
    let mut machine = snapshot::new(ClusterLimits::default(), Mutants::NONE);
    machine.raise_version(ClusterVersion::FLEETS);
    for n in 0..=MEMBERS_MAX {
        let token = SessionToken(n.into());
        notes::alone(
            &mut machine,
            &Command::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None },
        );
        let session = machine.session_by_token(token).unwrap().session;
        assert_eq!(notes::alone(&mut machine, &join(session, 1, 10, 1)).is_some(), n == MEMBERS_MAX);
    }
}
