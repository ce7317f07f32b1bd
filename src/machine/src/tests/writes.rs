//! Lasting keys and guarded writes.

use alloc::{format, vec};

use palisade_types::access::{Rule, Verb};
use palisade_types::limits::{OUTCOMES_KEPT, RECEIPTS_KEPT, VALUE_COST};
use palisade_types::write::{Change, FailedGuard, Guard, Write};
use palisade_types::{ClusterLimit, Epoch, LimitKind, OperatorAct};

use super::rights::{admin, put};
use super::*;

const EXPIRED: Cause = Cause::Expired { silent_ms: 1 };

pub(super) fn write(
    session: SessionId,
    ticket: u64,
    guards: &[Guard<'_>],
    changes: &[Change<'_>],
) -> Command {
    Command::Write { session, ticket: Ticket(ticket), write: Write::new(guards, changes).unwrap() }
}

pub(super) fn set(key: &str) -> Change<'_> {
    Change::Lasting { key, value: b"v" }
}

fn ephemeral(key: &str) -> Change<'_> {
    Change::Ephemeral { key, value: b"v" }
}

fn at(key: &str, modified: u64) -> Guard<'_> {
    Guard::Revision { key, modified: Revision(modified) }
}

fn held(fence: &Fence) -> Guard<'_> {
    Guard::Held { key: fence.key(), epoch: fence.epoch() }
}

fn world() -> (World, SessionId, SessionId) {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::WRITES });
    let (a, b) = (w.open(1), w.open(2));
    (w, a, b)
}

impl World {
    #[track_caller]
    fn writes(&mut self, command: &Command) -> u64 {
        let reply = self.reply(command);
        self.compare(&[]);
        let Reply::Written { revision, .. } = reply else { panic!("expected a write, not {reply:?}") };
        revision.0
    }

    /// The position of the false guard, and the revision that is reported.
    #[track_caller]
    fn is_stopped(&mut self, command: &Command) -> (u8, u64) {
        let reply = self.reply(command);
        assert!(self.machine.news().is_empty());
        let Reply::GuardFailed { failed: FailedGuard { guard, modified }, .. } = reply else {
            panic!("{reply:?}")
        };
        (guard, modified.0)
    }

    #[track_caller]
    fn reaches(&mut self, command: &Command) -> Option<LimitKind> {
        let refusal = self.refusal(command);
        assert!(self.machine.news().is_empty());
        self.compare(&[]);
        refusal.limit_kind()
    }

    fn modified(&self, key: &str) -> Option<u64> {
        self.machine.get(&name(key)).map(|row| row.modified.0)
    }

    fn set_limit(&mut self, limit: ClusterLimit, value: u64) {
        self.does(&set_limits::set(&admin(), &[(limit, value)], self.machine.limits().revision.0));
    }
}

#[test]
fn a_lasting_key_outlives_its_writer_and_an_ephemeral_one_of_the_same_write_does_not() {
    let (mut w, a, b) = world();
    let first =
        w.writes(&write(a, 1, &[], &[Change::Lasting { key: "empty", value: b"" }, ephemeral("member")]));
    let spaces: Vec<_> = w.machine.news().iter().map(|event| (event.space(), event.revision.0)).collect();
    assert_eq!(spaces, [("lasting", first), ("ephemeral", first)]);
    w.end(a, Cause::Closed, 50);
    assert_eq!((w.modified("empty"), w.modified("member")), (Some(first), None));
    let second = w.writes(&write(b, 1, &[at("empty", first)], &[set("empty")]));
    let row = w.machine.get(&name("empty")).unwrap();
    assert!(row.is_lasting());
    assert_eq!((row.created.0, row.modified.0, row.owner), (first, second, Some(name("owner 2"))));
}

#[test]
fn one_false_guard_stops_all_changes_and_names_the_present_revision() {
    let (mut w, a, _) = world();
    let revision = w.writes(&write(a, 1, &[at("x", 0)], &[set("x")]));
    let changes = [set("y"), Change::Delete { key: "x" }];
    assert_eq!(w.is_stopped(&write(a, 2, &[at("y", 0), at("x", 0)], &changes)), (1, revision));
    assert_eq!(w.is_stopped(&write(a, 3, &[at("y", revision), at("x", 0)], &changes)), (0, 0));
    assert_eq!((w.modified("x"), w.modified("y")), (Some(revision), None));
    let next = w.writes(&write(a, 4, &[at("y", 0), at("x", revision)], &changes));
    assert_eq!((w.modified("x"), w.modified("y")), (None, Some(next)));
}

#[test]
fn a_fence_guards_a_write_only_while_a_live_session_has_that_grant() {
    type End = fn(&mut World, SessionId, &Fence);
    let ends: [End; 5] = [
        |w, holder, _| _ = w.release(holder, 1),
        |w, session, _| _ = w.apply(&Command::Downgrade { session, ticket: Ticket(2), holds: Ticket(1) }),
        |w, holder, _| _ = w.end(holder, EXPIRED, 50),
        // The key still waits for a sweep.
        |w, holder, _| _ = w.end(holder, Cause::Closed, 0),
        |w, _, fence| {
            let act = OperatorAct::ForceRelease { key: fence.key().clone(), epoch: fence.epoch() };
            w.apply(&Command::Operator { by: name("ops"), reason: name("test"), act, release_now: 0 });
        },
    ];
    for (end, on_death) in
        ends.into_iter().flat_map(|end| [(end, OnDeath::Release), (end, OnDeath::Quarantine)])
    {
        let (mut w, holder, writer) = world();
        let mut command = acquire(holder, 1, "lock", false);
        if let Command::Acquire { on_death: asked, .. } = &mut command {
            *asked = on_death;
        }
        let Reply::Granted { fence, .. } = w.reply(&command) else { panic!("no grant") };
        w.queue(writer, 1, "lock");
        w.writes(&write(writer, 2, &[held(&fence)], &[set("x")]));
        end(&mut w, holder, &fence);
        assert_eq!(w.is_stopped(&write(writer, 3, &[held(&fence)], &[set("x")])), (0, 0));
    }
}

#[test]
fn each_shared_holder_has_a_guard_of_its_own() {
    let (mut w, a, _) = world();
    (1..=3).for_each(|ticket| w.does(&acquire_as(a, ticket, "lock", Mode::Shared, false)));
    w.release(a, 2);
    for (epoch, is_held) in [(0, false), (1, true), (2, false), (3, true), (4, false)] {
        let command = write(a, 4 + epoch, &[Guard::Held { key: "lock", epoch: Epoch(epoch) }], &[set("x")]);
        assert_eq!(matches!(w.reply(&command), Reply::Written { .. }), is_held, "epoch {epoch}");
    }
}

#[test]
fn the_key_of_another_session_changes_only_under_a_guard_on_its_revision() {
    let (mut w, a, b) = world();
    let revision = w.writes(&write(a, 1, &[], &[ephemeral("x"), ephemeral("y"), ephemeral("z")]));
    let owned = Refusal::OwnedByOther { session: a, owner: Some(name("owner 1")) };
    assert_eq!(w.refusal(&write(b, 1, &[at("y", revision)], &[Change::Delete { key: "x" }])), owned);
    assert_eq!(w.refusal(&write(b, 2, &[], &[ephemeral("x")])), owned);
    w.writes(&write(
        b,
        3,
        &[at("x", revision), at("y", revision)],
        &[Change::Delete { key: "x" }, ephemeral("y")],
    ));
    w.end(a, Cause::Closed, 0);
    assert_eq!(w.refusal(&write(b, 4, &[at("z", revision)], &[ephemeral("z")])), owned, "a sweep is due");
    w.apply(&Command::Sweep { releases: 50 });
    assert_eq!(
        ["x", "y", "z"].map(|key| w.machine.get(&name(key)).map(|row| row.session)),
        [None, Some(b), None]
    );
}

#[test]
fn a_key_keeps_its_kind() {
    let (mut w, a, _) = world();
    let revision = w.writes(&write(a, 1, &[], &[set("lasting"), ephemeral("ephemeral")]));
    for command in [
        write(a, 2, &[at("lasting", revision)], &[ephemeral("lasting")]),
        write(a, 3, &[at("ephemeral", revision)], &[set("ephemeral")]),
        put(a, 4, "lasting"),
        Command::Delete { session: a, ticket: Ticket(5), key: name("lasting") },
    ] {
        assert!(w.refusal(&command).is_other_kind(), "{command:?}");
    }
}

#[test]
fn a_retry_learns_whether_its_write_was_applied_until_256_later_writes_have_succeeded() {
    let (mut w, a, _) = world();
    let (failed, done) = (write(a, 2, &[at("x", 7)], &[set("x")]), write(a, 1, &[], &[set("x")]));
    let finished = |ticket, outcome| Refusal::TicketFinished { ticket: Ticket(ticket), outcome };
    let revision = w.writes(&done);
    w.is_stopped(&failed);
    let mut tickets = 3..;
    for ticket in tickets.by_ref().take(OUTCOMES_KEPT) {
        w.is_stopped(&write(a, ticket, &[at("x", 0)], &[set("x")]));
    }
    for ticket in tickets.by_ref().take(RECEIPTS_KEPT - 1) {
        w.does(&write(a, ticket, &[], &[set("y")]));
    }
    assert_eq!((w.writes(&done), w.modified("x")), (revision, Some(revision)));
    assert_eq!(w.refusal(&write(a, 1, &[], &[set("other")])), Refusal::TicketMismatch { ticket: Ticket(1) });
    w.writes(&write(a, tickets.start, &[], &[set("y")]));
    assert_eq!(w.refusal(&done), finished(1, Outcome::Unknown));
    assert_eq!(w.refusal(&failed), finished(2, Outcome::Refused), "a later success would have a receipt");
}

#[test]
fn a_write_that_would_pass_a_limit_changes_nothing_and_what_adds_nothing_passes() {
    let (mut w, a, _) = world();
    w.set_limit(ClusterLimit::LastingKeys, 2);
    w.set_limit(ClusterLimit::KeysPerSession, 1);
    assert_eq!(w.reaches(&write(a, 1, &[], &["a", "b", "c"].map(set))), Some(LimitKind::LastingKeys));
    assert_eq!(w.reaches(&write(a, 2, &[], &["a", "b"].map(ephemeral))), Some(LimitKind::KeysPerSession));
    w.writes(&write(a, 3, &[], &[set("a"), set("b"), ephemeral("c")]));
    w.set_limit(ClusterLimit::LastingKeys, 1);
    w.set_limit(ClusterLimit::StateBytes, 16 << 10);
    let room = (4 << 10) - 2 * (VALUE_COST as usize + 1) - 1;
    let long =
        |ticket, length| write(a, ticket, &[], &[Change::Lasting { key: "a", value: &vec![0; length] }]);
    assert_eq!(w.reaches(&long(4, room + 1)), Some(LimitKind::LastingBytes));
    w.writes(&long(5, room));
    w.writes(&write(a, 6, &[], &[set("b"), ephemeral("c"), Change::Delete { key: "a" }]));
}

#[test]
fn a_write_needs_rights_for_its_changes_and_guards_and_counts_under_its_prefix() {
    let (mut w, a, _) = world();
    let rule = |verb, prefix| Rule::new(&["anonymous"], &[verb], &[prefix]);
    let limit = bounds::under("put/", [Some(2), None]);
    w.enact(vec![rule(Verb::Put, "put/"), rule(Verb::Read, "read/"), rule(Verb::Lock, "lock/")], vec![limit]);
    let fence = w.take(a, 1, "lock/k");
    let unheld = |key| Guard::Held { key, epoch: Epoch(1) };
    w.forbids(&write(a, 2, &[], &[set("put/a"), Change::Delete { key: "read/a" }]));
    w.forbids(&write(a, 3, &[at("put/a", 0)], &[set("put/a")]));
    w.forbids(&write(a, 4, &[unheld("put/k")], &[set("put/a")]));
    w.is_stopped(&write(a, 5, &[unheld("read/k")], &[set("put/a")]));
    let keys = [0, 1, 2].map(|n| format!("put/{n}"));
    let changes = keys.each_ref().map(|key| set(key));
    assert_eq!(w.reaches(&write(a, 6, &[], &changes)), Some(LimitKind::AccessDocument));
    w.writes(&write(a, 7, &[held(&fence), at("read/a", 0)], &changes[..2]));
    assert_eq!(w.reaches(&write(a, 8, &[], &changes[2..])), Some(LimitKind::AccessDocument));
}
