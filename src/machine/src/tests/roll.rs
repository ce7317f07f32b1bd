//! Roll calls: under which leadership sessions were last heard, and which leaderships are remembered.

use super::*;
use crate::{LEADERSHIPS_MAX, Leadership};
use alloc::vec;

fn raise(w: &mut World) {
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ROLL_CALL });
}

fn heard(w: &mut World, sessions: &[SessionId]) {
    let sessions = sessions.iter().map(|session| session.opened.0.to_le_bytes()).collect();
    w.apply(&Command::Heard { sessions });
}

#[test]
fn a_session_is_heard_when_it_is_opened_and_when_a_leader_says_so_and_each_leadership_begins_anew() {
    let mut w = World::new();
    let old = w.open(1);
    assert_eq!(w.lead(), [], "no version of the cluster, no roll call");
    raise(&mut w);
    assert!(
        w.machine.is_heard(old),
        "its leader acknowledges without a word in the log, up to the next leadership"
    );
    assert_eq!(w.lead(), [Effect::Leaderships]);
    let first = Revision(w.index);
    let new = w.open(2);
    assert!(!w.machine.is_heard(old) && w.machine.is_heard(new));
    assert_eq!((w.machine.last_heard(old), w.machine.last_heard(new)), (Revision(0), first));
    w.lead();
    let second = Revision(w.index);
    heard(&mut w, &[old]);
    assert!(w.machine.is_heard(old) && !w.machine.is_heard(new));
    w.end(old, Cause::Closed, 0);
    heard(&mut w, &[old, new]);
    assert_eq!(w.machine.last_heard(new), second);
    w.lead();
    heard(&mut w, &[]);
    assert!(w.machine.is_heard(new), "all who live");
    w.compare(&[]);
}

#[test]
fn the_repeat_of_an_open_says_nothing() {
    let mut w = World::new();
    raise(&mut w);
    w.lead();
    let session = w.open(1);
    w.lead();
    assert_eq!(w.open(1), session);
    assert!(!w.machine.is_heard(session), "its client counts from the first try");
}

#[test]
fn leaderships_are_known_by_what_is_written_of_them_and_forgotten_when_nothing_is() {
    let mut w = World::new();
    raise(&mut w);
    let began: Vec<Revision> = (0..4)
        .map(|_| {
            w.lead();
            Revision(w.index)
        })
        .collect();
    let told = |at: usize, ago_ms| Leadership { began: began[at], ago_ms };
    let mut tell = |leaderships: Vec<Leadership>| {
        let began = leaderships.into_iter().map(Leadership::to_bytes).collect();
        w.apply(&Command::Leaderships { began });
        w.machine.leaderships().to_vec()
    };
    assert_eq!(tell(vec![told(0, 900), told(2, 70)]), [told(0, 900), told(2, 70), told(3, 0)]);
    assert_eq!(tell(vec![told(0, 800), told(1, 7)]), [told(0, 900), told(3, 0)], "it was longer ago already");
}

#[test]
fn however_many_leaders_there_are_a_bounded_number_is_remembered_and_the_oldest_not_lost() {
    let mut w = World::new();
    raise(&mut w);
    let dead = w.open(1);
    for n in 1..=3 * LEADERSHIPS_MAX as u64 {
        w.lead();
        let known = w.machine.leaderships();
        assert!(known.len() <= LEADERSHIPS_MAX && known.last().is_some_and(|last| last.began.0 == w.index));
        // Every time that half are forgotten, silence counts from later, but not from much later.
        assert!(known[0].began.0 - dead.opened.0 <= 1 + n / 50, "{} after {n}", known[0].began);
    }
    w.compare(&[]);
}
