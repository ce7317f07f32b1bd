//! What the access document allows, and how it is replaced.

use alloc::vec;
use palisade_types::access::{Document, Limit, Rule, Verb};
use palisade_types::{Caller, Epoch, OperatorAct};

use super::names::{by, caller, deed, open, world};
use super::*;
use crate::Deed;

pub(super) fn admin() -> Caller {
    caller(&["cn:root"]).with_admins(&[name("cn:root")])
}

pub(super) fn set(
    caller: &Caller,
    rules: Vec<Rule>,
    limits: Vec<Limit>,
    if_revision: Option<u64>,
) -> Command {
    let document = Document::new(rules, limits).unwrap().into();
    deed(caller, Deed::SetAccess { document, if_revision: if_revision.map(Revision) })
}

pub(super) fn put(session: SessionId, ticket: u64, key: &str) -> Command {
    Command::Put { session, ticket: Ticket(ticket), key: name(key), value: [1].into() }
}

impl World {
    pub(super) fn enact(&mut self, rules: Vec<Rule>, limits: Vec<Limit>) {
        self.does(&set(&admin(), rules, limits, None));
    }

    /// Applies a document with this one rule.
    pub(super) fn allow(&mut self, who: &str, verb: Verb, prefix: &str) {
        self.enact(vec![Rule::new(&[who], &[verb], &[prefix])], vec![]);
    }

    #[track_caller]
    pub(super) fn does(&mut self, command: &Command) {
        let reply = self.reply(command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        self.machine.check();
    }

    #[track_caller]
    pub(super) fn forbids(&mut self, command: &Command) {
        let reply = self.reply(command);
        assert!(matches!(&reply, Reply::Refused(refusal) if refusal.is_not_allowed()), "{reply:?}");
        assert!(self.machine.news().is_empty() && self.machine.audited().is_none());
    }
}

/// A state with rules, limits, and owners of each kind. The golden snapshot of format 3 holds it.
pub(super) fn some_of_everything() -> World {
    let (mut w, [a, nobody, ended]) = world(["cn:a", "anonymous", "token:t"]);
    w.open_as(&caller(&["dns:b", "cn:b"]), 4);
    w.open_as(&caller(&["cn:a"]).delegate(&name("cn:a/x")).unwrap(), 5);
    w.take(a, 1, "a/k");
    w.does(&notes::set(a, 2, 1, b"v", false));
    w.queue(nobody, 1, "a/k");
    w.take(ended, 1, "a/l");
    w.end(ended, Cause::Closed, 0);
    w.enact(
        vec![Rule::new(&["cn:{team}"], &[Verb::Lock], &["{team}/"]), Rule::new(&["cn:a"], Verb::ALL, &[""])],
        vec![bounds::of("*", [Some(2), Some(3), None]), bounds::under("a/", [Some(4), Some(1)])],
    );
    w
}

#[test]
fn a_wait_is_judged_at_its_grant() {
    let (mut w, [a, b, c]) = world(["cn:a", "cn:b", "cn:c"]);
    w.take(a, 1, "k");
    w.queue(b, 1, "k");
    w.queue(c, 1, "k");
    w.queue(a, 2, "k");
    w.enact(vec![], vec![]);
    w.allow("cn:c", Verb::Lock, "k");
    let ticket = Ticket(1);
    let effects = w.apply(&Command::Release { session: a, ticket });
    assert_eq!(
        (&effects[1], granted(&effects)),
        (&Effect::Dismissed { session: b, ticket }, vec![(c, ticket)])
    );
    assert_eq!(
        w.refusal(&acquire(b, 1, "k", true)),
        Refusal::TicketFinished { ticket, outcome: Outcome::Refused }
    );
    assert_eq!(w.release(c, 1), []);
    assert_eq!((w.holder("k"), w.describe("k").epoch, w.machine.counts().idle_keys), (None, Epoch(2), 1));
}

#[test]
fn shared_waiters_enter_together_past_those_without_a_right() {
    let (mut w, [a, b]) = world(["cn:a", "cn:b"]);
    w.take(a, 1, "k");
    w.queue(b, 1, "k");
    for (session, ticket) in [(a, 2), (b, 2), (a, 3)] {
        w.does(&acquire_as(session, ticket, "k", Mode::Shared, true));
    }
    w.allow("cn:a", Verb::Lock, "");
    assert_eq!(w.release(a, 1), [(a, Ticket(2)), (a, Ticket(3))]);
    assert_eq!(w.describe("k").waiting, 0);
}

#[test]
fn what_a_session_has_stays_after_a_revocation_and_can_only_be_given_up() {
    let (mut w, [session]) = world(["cn:a"]);
    let delete = |ticket| Command::Delete { session, ticket: Ticket(ticket), key: name("v") };
    w.take(session, 1, "k");
    w.does(&put(session, 2, "v"));
    w.does(&once::once(session, 3, "job", "mon", 1));
    w.enact(vec![], vec![]);
    w.forbids(&notes::set(session, 4, 1, b"v", true));
    w.forbids(&Command::Downgrade { session, ticket: Ticket(5), holds: Ticket(1) });
    w.forbids(&put(session, 6, "v"));
    assert_eq!(w.holder("k"), Some(session));
    w.release(session, 1);
    w.does(&once::finish(session, 7, 3, 0));
    w.does(&delete(8));
    w.forbids(&delete(9));
}

#[test]
fn a_repetition_after_a_revocation_learns_what_became_of_the_first() {
    let (mut w, [a]) = world(["cn:a"]);
    let fence = w.take(a, 1, "k");
    w.queue(a, 2, "k");
    w.does(&put(a, 3, "v"));
    w.enact(vec![], vec![]);
    assert_eq!((w.take(a, 1, "k"), w.queue(a, 2, "k"), w.open_as(&caller(&["cn:a"]), 1)), (fence, 0, a));
    assert_eq!(
        w.refusal(&put(a, 3, "v")),
        Refusal::TicketFinished { ticket: Ticket(3), outcome: Outcome::Done }
    );
    w.forbids(&open(&caller(&["cn:a"]), 2));
    w.forbids(&put(a, 4, "v"));
    w.allow("cn:a", Verb::Put, "");
    assert_eq!(
        w.refusal(&put(a, 4, "v")),
        Refusal::TicketFinished { ticket: Ticket(4), outcome: Outcome::Refused }
    );
}

#[test]
fn a_runner_may_report_its_own_session_dead_if_that_has_nothing_but_the_job() {
    let (mut w, [session]) = world(["cn:a"]);
    let report = |who| by(&caller(&[who]), &notes::order(OperatorAct::ReportDead { session }));
    w.allow("*", Verb::Lock, "");
    w.take(session, 1, "k");
    w.forbids(&report("cn:a"));
    w.does(&once::once(session, 2, "job", "mon", 1));
    w.forbids(&report("cn:a"));
    w.release(session, 1);
    w.forbids(&report("cn:b"));
    w.forbids(&by(&caller(&["cn:a"]), &notes::order(OperatorAct::Evict { session })));
    w.allow("*", Verb::Lock, "k");
    w.forbids(&report("cn:a"));
    w.allow("*", Verb::Lock, "job");
    w.does(&report("cn:a"));
    assert!(matches!(w.machine.ended(session), Some(Cause::ReportedDead { .. })));
}

#[test]
fn a_document_replaces_only_the_revision_that_it_names_and_may_be_repeated() {
    let (mut w, []) = world([]);
    let (first, action) = (set(&caller(&["cn:a"]), vec![], vec![], Some(0)), Revision(w.index + 1));
    assert_eq!(w.reply(&first), Reply::OperatorDone { action });
    assert_eq!(w.reply(&first), Reply::OperatorDone { action }, "although it took the right away");
    for other in [0, action.0 + 1] {
        assert!(!w.refusal(&set(&admin(), vec![], vec![], Some(other))).is_not_allowed());
    }
    w.does(&set(&admin(), vec![], vec![], Some(action.0)));
    w.forbids(&first);
}

#[test]
fn an_administrator_may_always_replace_the_document_and_nothing_else() {
    let (mut w, []) = world([]);
    w.enact(vec![], vec![]);
    w.forbids(&open(&admin(), 1));
    w.forbids(&by(&admin(), &notes::retire("k", 0)));
    w.allow("cn:a", Verb::Access, "");
    w.forbids(&set(&caller(&["cn:root"]), vec![], vec![], None));
    w.does(&set(&caller(&["cn:a"]), vec![], vec![], None));
    assert_eq!(w.machine.access().unwrap().by.name, name("cn:a"));
}

#[test]
fn the_document_survives_the_restore_of_a_backup() {
    let mut w = some_of_everything();
    let mut new =
        snapshot::restore(random::small(), &snapshot::chunks(&mut w.machine), 5, Mutants::NONE).unwrap();
    let at = Applied { index: new.index().next(), clock_ms: 0 };
    new.restore_as_new(at, Epoch(100), name("ops"), name("test")).unwrap();
    new.check();
    assert_eq!(new.access(), w.model.access());
    assert!(notes::alone(&mut new, &open(&caller(&["token:t"]), 9)).unwrap().is_not_allowed());
    let opened = (10..14).filter(|token| notes::alone(&mut new, &open(&caller(&["cn:a"]), *token)).is_none());
    assert_eq!(opened.count(), 2, "the limit holds, and sessions of the old cluster do not count");
}
