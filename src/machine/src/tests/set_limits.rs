//! Changes of the cluster's limits.

use alloc::format;

use palisade_types::access::Verb;
use palisade_types::{Caller, ClusterLimit, Epoch, LimitChanges, LimitKind};

use super::names::{caller, deed};
use super::rights::admin;
use super::*;
use crate::Deed;

pub(super) fn set(caller: &Caller, values: &[(ClusterLimit, u64)], if_revision: u64) -> Command {
    let changes = LimitChanges::new(values.iter().copied()).unwrap();
    deed(caller, Deed::SetLimits { changes, if_revision: Revision(if_revision) })
}

fn world() -> World {
    let mut w = World::with(random::small());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::LIMITS });
    w
}

impl World {
    fn set_limits(&mut self, values: &[(ClusterLimit, u64)]) {
        self.does(&set(&admin(), values, self.machine.limits().revision.0));
    }

    fn used(&self, limit: ClusterLimit) -> u64 {
        self.compare(&[]);
        self.machine.limits().rows[limit as usize].used.unwrap()
    }

    pub(super) fn restored(&mut self) -> Machine {
        let chunks = snapshot::chunks(&mut self.machine);
        snapshot::restore(random::small(), &chunks, 5, Mutants::NONE).unwrap()
    }
}

/// The state of the golden snapshot: a limit that was raised, one that is below its use, and lost claims.
pub(super) fn some_of_everything() -> World {
    let mut w = rights::some_of_everything();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::LIMITS });
    let session = w.machine.session_by_token(SessionToken(1)).unwrap().session;
    for ticket in [11, 10] {
        let epoch = w.take(session, ticket, "taken").epoch();
        w.does(&names::by(&caller(&["cn:a"]), &operators::force("taken", epoch.0)));
    }
    w.set_limits(&[(ClusterLimit::Sessions, 2), (ClusterLimit::StateBytes, 5 << 30)]);
    w
}

#[test]
fn a_raised_limit_makes_room_and_a_lowered_one_takes_nothing_away() {
    let mut w = world();
    w.set_limits(&[(ClusterLimit::Sessions, 8)]);
    let sessions: Vec<SessionId> = (1..=8).map(|token| w.open(token)).collect();
    let one_more = names::open(&admin(), 9);
    assert_eq!(w.refusal(&one_more), LimitKind::Sessions.exceeded(8_u32));
    for ticket in 1..=2 {
        let key = format!("{ticket}");
        w.take(sessions[0], ticket, &key);
        sessions[1..4].iter().for_each(|session| _ = w.queue(*session, ticket, &key));
    }
    let least: Vec<_> = ClusterLimit::ALL
        .iter()
        .filter(|it| **it != ClusterLimit::TtlMax)
        .map(|&limit| (limit, *limit.bounds().start()))
        .collect();
    w.set_limits(&least);
    assert_eq!((w.used(ClusterLimit::Sessions), w.used(ClusterLimit::Claims)), (8, 8));
    assert_eq!(w.refusal(&one_more), LimitKind::Sessions.exceeded(1_u32));
    assert_eq!(w.release(sessions[0], 1), [(sessions[1], Ticket(1))]);
    let mut restored = w.restored();
    restored.check();
    assert_eq!((restored.limits(), restored.digest()), (w.machine.limits(), w.machine.digest()));
    let at = Applied { index: restored.index().next(), clock_ms: 0 };
    restored.restore_as_new(at, Epoch(100), name("ops"), name("test")).unwrap();
    assert_eq!(restored.limits, w.machine.limits, "a cluster that is made from a backup keeps them");
}

#[test]
fn what_is_only_remembered_shrinks_to_a_lowered_limit_a_record_at_a_time() {
    let remembered = [ClusterLimit::IdleKeys, ClusterLimit::EndedSessions, ClusterLimit::ResourceClaims];
    let one_more = |w: &mut World, n: u128| {
        let (session, key) = (w.open(n), format!("{n}"));
        w.take(session, 1, &key);
        w.apply(&Command::ClaimResource { resource: name(&key), key: name(&key) });
        w.end(session, Cause::Closed, 50);
    };
    let mut w = world();
    w.set_limits(&remembered.map(|limit| (limit, 7)));
    (1..=9).for_each(|n| one_more(&mut w, n));
    w.set_limits(&remembered.map(|limit| (limit, 4)));
    for (n, expected) in (10..).zip([7, 6, 5, 4, 4]) {
        assert_eq!(remembered.map(|limit| w.used(limit)), [expected; 3]);
        assert_eq!(w.restored().digest(), w.machine.digest());
        one_more(&mut w, n);
    }
}

#[test]
fn a_repetition_is_answered_as_the_first_and_undoes_no_later_change() {
    let mut w = world();
    let first = set(&admin(), &[(ClusterLimit::Sessions, 10_000_000)], 0);
    let done = w.reply(&first);
    let row = w.machine.audited().unwrap();
    assert_eq!((&row.what[..], &row.detail[..]), ("limits-changed", "sessions from 6 to 10000000"));
    assert!(w.reply(&first) == done && w.machine.audited().is_none());
    w.set_limits(&[(ClusterLimit::Sessions, 6)]);
    assert!(matches!(w.refusal(&first), Refusal::BadRequest { .. }));
    assert_eq!(w.machine.limits, random::small());
}

#[test]
fn a_change_needs_the_right_to_the_access_document() {
    let mut w = world();
    let change = set(&caller(&["cn:a"]), &[(ClusterLimit::Claims, 99)], 0);
    w.allow("cn:a", Verb::Operate, "");
    w.forbids(&change);
    w.enact([palisade_types::access::Rule::new(&["cn:a"], &[Verb::Access], &[])].into(), Vec::new());
    w.does(&change);
}

#[test]
fn changes_of_the_limits_and_the_policy_outlast_any_number_of_other_actions_and_a_snapshot() {
    let changes = |machine: &Machine| {
        let (mut all, mut after) = (Vec::new(), Some(Revision(0)));
        while let Some(from) = after {
            let (rows, more) = machine.list_all_actions(from, 1_000, 0);
            after = rows.last().filter(|_| more).map(|row| row.revision);
            let rows = rows.into_iter().filter(|row| row.action.act().is_none());
            all.extend(rows.map(|row| format!("{} by {}: {}", row.action.verb(), row.by, row.reason)));
        }
        all
    };
    let mut w = world();
    w.set_limits(&[(ClusterLimit::Sessions, 7)]);
    assert!(changes(&w.machine).is_empty(), "replicas of older builds keep none");
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ACCOUNTS });
    let rule = palisade_types::access::Rule::new(&["*", "anonymous"], Verb::ALL, &[""]);
    let document = palisade_types::access::Document::new(alloc::vec![rule], Vec::new()).unwrap();
    for _repeated in 0..2 {
        w.set_limits(&[(ClusterLimit::Sessions, 8)]);
        w.does(&deed(&admin(), Deed::SetAccess { document: document.clone().into(), if_revision: None }));
    }
    for term in 1..=1_001 {
        let act = palisade_types::OperatorAct::Transfer { term: palisade_types::Term(term), to: None };
        w.does(&Command::Operator { by: name("ann"), reason: name("a drill"), act, release_now: 0 });
    }
    let by = admin().name().clone();
    let kept = [
        format!("limits-changed by {by}: sessions from 7 to 8"),
        format!("access-applied by {by}: rules: 1, limits: 0"),
    ];
    w.compare_service();
    assert_eq!([changes(&w.machine), changes(&w.restored())], [kept.clone(), kept]);

    (9..1_010).for_each(|sessions| w.set_limits(&[(ClusterLimit::Sessions, sessions)]));
    w.compare_service();
    assert_eq!(changes(&w.restored()).len(), 1_000);
}
