//! Whom sessions belong to.

use alloc::sync::Arc;
use alloc::vec;
use palisade_types::Caller;
use palisade_types::access::{Rule, Verb};

use super::*;
use crate::{Deed, Named};

pub(super) fn caller(names: &[&str]) -> Caller {
    Caller::new(names.iter().map(|text| name(text)).collect(), Some(name("192.0.2.1:7"))).unwrap()
}

pub(super) fn deed(caller: &Caller, deed: Deed<'_>) -> Command {
    Command::Named { bytes: Named { caller: Arc::new(caller.clone()), deed }.to_bytes() }
}

pub(super) fn by(caller: &Caller, command: &Command) -> Command {
    deed(caller, Deed::Plain(command.as_ref()))
}

pub(super) fn open(caller: &Caller, token: u128) -> Command {
    by(
        caller,
        &Command::OpenSession { token: SessionToken(token), ttl_ms: 0, owner: None, incarnation: None },
    )
}

pub(super) fn attach(caller: &Caller, session: SessionId, token: u128) -> Command {
    deed(caller, Deed::TakeOver { session, token: SessionToken(token) })
}

/// A world without a document, and a session of each name. Tokens count from 1.
pub(super) fn world<const N: usize>(names: [&str; N]) -> (World, [SessionId; N]) {
    let mut w = World::with(random::small());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ACCESS });
    let sessions = core::array::from_fn(|n| w.open_as(&caller(&[names[n]]), n as u128 + 1));
    (w, sessions)
}

impl World {
    pub(super) fn open_as(&mut self, caller: &Caller, token: u128) -> SessionId {
        match self.reply(&open(caller, token)) {
            Reply::Opened { session, .. } => session,
            other => panic!("expected a session, not {other:?}"),
        }
    }
}

#[test]
fn a_stolen_token_neither_opens_nor_attaches_even_without_a_document() {
    let (mut w, [a]) = world(["cn:a"]);
    let below = caller(&["cn:a"]).delegate(&name("cn:a/x")).unwrap();
    for thief in [caller(&["cn:b"]), caller(&["dns:a"]), caller(&[]), rights::admin(), below] {
        w.forbids(&open(&thief, 1));
        w.forbids(&attach(&thief, a, 1));
    }
    assert!(!w.refusal(&attach(&caller(&["cn:a"]), a, 2)).is_not_allowed(), "the name alone is not enough");
    assert_eq!(w.open_as(&caller(&["cn:a"]), 1), a);
}

#[test]
fn an_anonymous_session_is_taken_over_once_on_record_and_keeps_its_locks() {
    let (mut w, [s]) = world(["anonymous"]);
    let a = caller(&["cn:a"]);
    w.take(s, 1, "k");
    w.does(&attach(&a, s, 1));
    let row = w.machine.audited().unwrap();
    assert_eq!((&*row.what, row.session, &*row.detail), ("session-taken-over", Some(s), "from anonymous"));
    w.does(&attach(&a, s, 1));
    assert_eq!(w.machine.audited(), None);
    w.forbids(&attach(&caller(&["cn:b"]), s, 1));
    w.forbids(&attach(&caller(&[]), s, 1));
    assert_eq!((w.holder("k"), w.machine.owner_of(s)), (Some(s), Some(&a)));
}

#[test]
fn a_session_follows_the_other_names_of_its_certificate_and_keeps_its_own() {
    let (mut w, [s]) = world(["cn:a"]);
    w.allow("dns:host", Verb::Lock, "");
    w.does(&attach(&caller(&["dns:host", "cn:a"]), s, 1));
    w.take(s, 1, "k");
    w.forbids(&attach(&caller(&["dns:host"]), s, 1));
    w.does(&attach(&caller(&["cn:a"]), s, 1));
    w.forbids(&acquire(s, 2, "l", false));
}

#[test]
fn a_delegated_session_has_the_rights_of_its_name_while_its_agent_may_delegate() {
    let (mut w, []) = world([]);
    let (agent, folders) =
        (caller(&["cn:agent"]), Rule::new(&["cn:agent/{job}"], &[Verb::Lock], &["{job}/"]));
    w.enact(vec![folders.clone(), Rule::new(&["cn:agent"], &[Verb::Delegate], &[])], vec![]);
    let job = agent.delegate(&name("cn:agent/x")).unwrap();
    let s = w.open_as(&job, 1);
    w.does(&attach(&agent, s, 1));
    w.take(s, 1, "x/k");
    w.forbids(&acquire(s, 2, "y/k", false));
    w.enact(vec![folders], vec![]);
    w.forbids(&acquire(s, 3, "x/l", false));
    w.forbids(&open(&job, 2));
}
