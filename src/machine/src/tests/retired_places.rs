//! No note passes from a retired pool to a later pool or lock.

use alloc::string::ToString;
use alloc::{format, vec};

use palisade_types::access::{Rule, Verb};
use palisade_types::{BadRequestKind, Caller, Epoch, OperatorAct, PoolSize};

use super::notes::{alone, note, retire, set};
use super::pools::{claim, resize};
use super::rights::admin;
use super::*;

/// A free pool `p` of three places, each with a note. Its last epoch is 3.
fn world(version: ClusterVersion) -> (World, SessionId) {
    let (mut w, [a]) = notes::world(ClusterLimits::default());
    w.apply(&Command::RaiseVersion { version });
    // With a limit on the prefix, each comparison also checks the prefix's tally.
    w.enact(
        vec![Rule::new(&["*", "anonymous"], Verb::ALL, &[""])],
        vec![bounds::under("p", [Some(9), None])],
    );
    (1..=3).for_each(|ticket| w.does(&claim(a, ticket, "p", 3)));
    (1..=3).for_each(|holds| w.does(&set(a, 10 + holds, holds, b"old", true)));
    (w, a)
}

/// The same after a release without the rule has retired the pool.
fn world_with_leftovers() -> (World, SessionId) {
    let (mut w, a) = world(ClusterVersion::SCHEDULES);
    w.does(&retire("p", 3));
    w.apply(&Command::RaiseVersion { version: ClusterVersion::RETIRED_PLACES });
    (w, a)
}

impl World {
    fn noted_keys(&self) -> Vec<&str> {
        self.compare(&[]);
        self.machine.notes.by_key.keys().map(Key::as_str).collect()
    }

    fn lock_with_note(&mut self, session: SessionId, key: &str) -> u64 {
        let holds = 100 + 2 * self.index;
        let epoch = self.take(session, holds, key).epoch().0;
        self.does(&set(session, holds + 1, holds, b"own", true));
        epoch
    }
}

#[test]
fn a_pool_is_retired_with_all_places_that_it_ever_had_and_watchers_learn_of_each() {
    let (mut w, a) = world(ClusterVersion::RETIRED_PLACES);
    w.does(&resize(&admin(), "p", 3, 1));
    w.lock_with_note(a, "p#01");
    w.does(&retire("p", 3));
    let removed = w.machine.noted().iter().filter(|it| it.note.value.is_empty()).map(|it| it.key.as_str());
    assert_eq!(Vec::from_iter(removed), ["p#0", "p#1", "p#2"]);
    let retired = w.machine.news().iter().filter_map(|event| event.key.as_deref());
    assert_eq!(Vec::from_iter(retired), ["p#0", "p#1", "p#2", "p"]);
    assert_eq!((w.noted_keys(), w.machine.counts().keys), (vec!["p#01"], 1));
    assert!(w.take(a, 20, "p#2").epoch() > Epoch(3));
}

#[test]
fn a_refused_retirement_removes_no_note() {
    let (mut w, a) = world(ClusterVersion::RETIRED_PLACES);
    w.does(&claim(a, 20, "p", 3));
    assert_eq!(w.refusal(&retire("p", 4)), Refusal::InUse);
    w.release(a, 20);
    for epoch in [3, Epoch::MAX.0] {
        assert!(matches!(w.refusal(&retire("p", epoch)), Refusal::NotAtEpoch { .. }));
    }
    assert_eq!(w.noted_keys().len(), 3);
}

#[test]
fn below_its_version_a_new_pool_inherits_the_notes_as_on_older_nodes() {
    let (mut w, a) = world(ClusterVersion::SCHEDULES);
    w.does(&retire("p", 3));
    assert!(matches!(w.refusal(&retire("p", Epoch::MAX.0)), Refusal::NotAtEpoch { .. }));
    w.does(&claim(a, 20, "p", 1));
    assert_eq!(note(&w.machine, "p#0"), Some((&b"old"[..], 1)));
}

#[test]
fn leftover_notes_keep_a_new_pool_out_until_the_name_is_retired_again() {
    let (mut w, a) = world_with_leftovers();
    let refusal = w.refusal(&claim(a, 20, "p", 1));
    assert_eq!(refusal.bad_request_kind(), Some(BadRequestKind::PlaceNameTaken));
    assert!(refusal.to_string().contains("p#0 has a note"), "{refusal}");
    w.does(&retire("p", 3));
    assert_eq!(w.noted_keys().len(), 3, "a repetition does no more than the first action");

    let frees = |w: &World| w.machine.frees(&OperatorAct::Retire { key: name("p"), epoch: Epoch::MAX });
    w.take(a, 21, "p#7");
    assert_eq!((frees(&w), w.refusal(&retire("p", Epoch::MAX.0))), (false, Refusal::InUse));
    assert_eq!(w.noted_keys().len(), 3);
    w.release(a, 21);
    assert!(frees(&w));
    w.does(&retire("p", Epoch::MAX.0));
    assert_eq!((w.noted_keys().len(), w.machine.counts().keys), (0, 0));
    w.does(&claim(a, 22, "p", 1));
}

#[test]
fn leftovers_also_go_at_the_floor_but_jobs_and_pools_with_the_names_of_places_stay() {
    let (mut w, a) = world_with_leftovers();
    w.does(&once::once(a, 20, "p#5", "mon", 1));
    w.does(&set(a, 21, 20, b"job", false));
    w.does(&claim(a, 22, "p#6", 1));
    w.does(&set(a, 23, 22, b"inner", true));
    let floor = w.lock_with_note(a, "other");
    w.does(&retire("other", floor));
    w.does(&retire("p", floor));
    assert_eq!(w.noted_keys(), ["p#5", "p#6#0"]);
}

#[test]
fn the_note_of_an_ordinary_lock_passes_to_no_pool_and_outlasts_the_lock_of_its_prefix() {
    let (mut w, a) = world(ClusterVersion::RETIRED_PLACES);
    w.lock_with_note(a, "issue#12");
    assert!(w.refusal(&claim(a, 20, "issue", 2)).to_string().contains("issue#12 has a note"));
    let epoch = w.lock_with_note(a, "issue");
    (0..2).for_each(|_| w.does(&retire("issue", epoch)));
    assert_eq!(note(&w.machine, "issue#12").map(|(value, _)| value), Some(&b"own"[..]));
}

#[test]
fn the_largest_pool_is_retired_whole() {
    let (mut machine, most) = (snapshot::new(ClusterLimits::default(), Mutants::NONE), PoolSize::MAX.get());
    let mut bytes = Vec::new();
    Command::RaiseVersion { version: ClusterVersion::RETIRED_PLACES }.encode(&mut bytes);
    machine.apply(Applied { index: LogIndex(1), clock_ms: 0 }, &bytes, &mut Vec::new()).unwrap();
    let mut holds = Vec::new();
    for token in 0..u128::from(most / 500) {
        alone(&mut machine, &names::open(&Caller::anonymous(), token));
        let session = machine.session_by_token(SessionToken(token)).unwrap().session;
        holds.extend((1..=500).map(|ticket| (session, ticket)));
    }
    let claims = holds.iter().map(|&(session, ticket)| claim(session, ticket, "p", most));
    let notes = holds.iter().map(|&(session, ticket)| set(session, 500 + ticket, ticket, b"old", true));
    claims.chain(notes).for_each(|command| assert_eq!(alone(&mut machine, &command), None));
    assert!(note(&machine, &format!("p#{}", most - 1)).is_some());
    assert_eq!(alone(&mut machine, &retire("p", most.into())), None);
    machine.check();
    assert_eq!((machine.noted().len(), machine.counts().keys), (most.into(), 0));
}
