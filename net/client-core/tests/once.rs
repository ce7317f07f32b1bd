//! Notes and jobs that run once: answers that get lost.

use palisade_client_core::{ClaimId, ClaimResult, Event, LostReason, OnceSpec, SessionHandle};
use palisade_types::{
    ClusterVersion, Epoch, NodeId, Note, NotedGrant, Outcome, Refusal, Reply, RequestId, RunState, SessionId,
    SlotRun, Ticket,
};
use palisade_wire::{Push, Request, Wait};

use crate::kit::{World, fence, holder, key, refused};

fn open() -> (World, SessionHandle, SessionId) {
    let mut w = World::new();
    let (handle, session) = w.open(30_000);
    (w, handle, session)
}

fn once(w: &mut World, handle: SessionHandle) -> ClaimId {
    let spec =
        OnceSpec { key: key("k"), slot: key("mon"), tries: 2.try_into().unwrap(), wait: Wait::Forever };
    w.core.once(w.now, handle, spec)
}

fn once_request(w: &mut World) -> (RequestId, Ticket) {
    match w.request() {
        (id, Request::OnceOnOffer { ticket, slot, .. }) if slot == key("mon") => (id, ticket),
        other => panic!("{other:?}"),
    }
}

fn fail_over(w: &mut World, session: SessionId) {
    w.take_events();
    w.cut();
    w.connect(2);
    w.reattach(session, 30_000);
}

fn not_yet(present: u16, held_by: Vec<NodeId>) -> Refusal {
    Refusal::NotYet { needed: ClusterVersion::NOTES, present: ClusterVersion(present), held_by }
}

#[test]
fn a_last_write_whose_answer_got_lost_is_repeated_and_ends_its_claim_without_a_release() {
    for is_note in [true, false] {
        let (mut w, handle, session) = open();
        let claim = once(&mut w, handle);
        let (id, ticket) = once_request(&mut w);
        w.reply(id, Reply::Granted { session, ticket, fence: fence(3) });
        let write = match is_note {
            true => w.core.set_note(w.now, claim, [1].into(), true),
            false => w.core.finish_run(w.now, claim, 0),
        };
        let (_, first) = w.request();
        fail_over(&mut w, session);
        let (id, again) = w.request();
        assert_eq!(again, first);
        w.reply(id, refused(Refusal::TicketFinished { ticket: Ticket(2), outcome: Outcome::Done }));
        assert_eq!(w.take_events(), [Event::WriteDone { write, result: Ok(()) }]);
        let write = w.core.finish_run(w.now, claim, 0);
        assert_eq!(w.take_events(), [Event::WriteLost { write, reason: LostReason::NoClaim }]);
        w.no_request();
    }
}

#[test]
fn a_grant_brings_its_note_and_a_refused_note_releases_nothing() {
    let (mut w, handle, session) = open();
    let (claim, ticket) = w.queued(handle, session, Wait::Forever);
    let note = Note { value: [1].into(), epoch: Epoch(2) };
    w.push(Push::GrantedWithNote(Box::new(NotedGrant {
        session,
        ticket,
        fence: fence(3),
        note: note.clone(),
    })));
    assert_eq!(w.take_events(), [Event::ClaimGranted { claim, fence: fence(3) }]);
    let write = w.core.set_note(w.now, claim, [2].into(), true);
    let ((id, _), full) = (w.request(), Refusal::DiskFull { node: NodeId(1) });
    w.reply(id, refused(full.clone()));
    assert_eq!(w.take_events(), [Event::WriteDone { write, result: Err(full) }]);
    let (id, release) = w.request();
    assert_eq!(release, Request::Release { session, ticket: Ticket(2) }, "the ticket of the write");
    w.reply(id, Reply::Finished { session, ticket: Ticket(2), outcome: Outcome::Cancelled });
    assert_eq!(w.core.note(claim), Some(&note));
}

#[test]
fn a_waiter_learns_that_its_slot_is_over_even_if_the_push_got_lost() {
    let (done, lost) = (RunState::Done, RunState::Lost);
    for (state, missed) in [(done, None), (done, Some(Outcome::Done)), (lost, Some(Outcome::Refused))] {
        let (mut w, handle, session) = open();
        let (slot, epoch) = (key("mon"), Epoch(3));
        let run = Box::new(SlotRun { key: key("k"), slot, state, tries: 2, epoch, owner: None, ago_ms: 0 });
        let (claim, result) = (once(&mut w, handle), ClaimResult::SlotOver(run.clone()));
        let (id, ticket) = once_request(&mut w);
        w.reply(id, Reply::Queued { session, ticket, place: 0, holder: holder() });
        w.take_events();
        if let Some(outcome) = missed {
            fail_over(&mut w, session);
            let (id, again) = once_request(&mut w);
            w.reply(id, refused(Refusal::TicketFinished { ticket, outcome }));
            w.advance(500);
            let (id, anew) = once_request(&mut w);
            assert!(again == ticket && anew > ticket);
            w.reply(id, Reply::SlotOver { session, ticket: anew, run });
        } else {
            w.push(Push::SlotOver { session, ticket, run });
        }
        assert_eq!(w.take_events(), [Event::ClaimDone { claim, result }]);
        w.no_request();
    }
}

#[test]
fn a_wait_that_ends_after_an_unheard_success_is_no_timeout() {
    let (mut w, handle, session) = open();
    let (tries, wait) = (2.try_into().unwrap(), Wait::Millis(300));
    w.core.once(w.now, handle, OnceSpec { key: key("k"), slot: key("mon"), tries, wait });
    let (id, ticket) = once_request(&mut w);
    w.reply(id, Reply::Queued { session, ticket, place: 0, holder: holder() });
    w.take_events();
    w.advance(300);
    let (id, cancel) = w.request();
    assert_eq!(cancel, Request::Cancel { session, ticket });
    w.reply(id, Reply::Finished { session, ticket, outcome: Outcome::Done });
    w.advance(500);
    w.no_event();
    let request = w.request().1;
    assert!(matches!(request, Request::OnceOnOffer { wait: Wait::No, .. }), "{request:?}");
}

#[test]
fn a_request_waits_for_the_raise_only_if_no_node_holds_it_back() {
    let (mut w, handle, _) = open();
    let claim = once(&mut w, handle);
    for held_by in [vec![], vec![NodeId(3)]] {
        w.advance(500);
        w.no_event();
        let (id, _) = once_request(&mut w);
        w.reply(id, refused(not_yet(3, held_by)));
    }
    let result = ClaimResult::Refused(not_yet(3, vec![NodeId(3)]));
    assert_eq!(w.take_events(), [Event::ClaimDone { claim, result }]);
}

/// A claim to a job that stands in the queue, and its request.
fn waiting() -> (World, ClaimId, SessionId, Request) {
    let (mut w, handle, session) = open();
    let claim = once(&mut w, handle);
    let (id, request) = w.request();
    w.reply(id, Reply::Queued { session, ticket: Ticket(1), place: 0, holder: holder() });
    w.take_events();
    (w, claim, session, request)
}

#[test]
fn an_offer_is_taken_by_asking_again_even_if_it_or_the_answer_got_lost() {
    for (is_pushed, is_cut) in [(true, false), (true, true), (false, true)] {
        let ((mut w, claim, session, first), ticket) = (waiting(), Ticket(1));
        assert!(matches!(first, Request::OnceOnOffer { .. }));
        if is_pushed {
            w.push(Push::Offered { session, ticket });
            w.no_event();
        }
        if is_cut {
            fail_over(&mut w, session);
        }
        let (id, again) = w.request();
        assert_eq!(again, first);
        w.reply(id, Reply::Granted { session, ticket, fence: fence(3) });
        // The push of a turn comes behind its replies.
        w.push(Push::Offered { session, ticket });
        assert_eq!(w.take_events(), [Event::ClaimGranted { claim, fence: fence(3) }]);
        w.no_request();
        w.core.stop_run(w.now, claim, 143);
        assert_eq!(
            w.request().1,
            Request::StopRun { session, ticket: Ticket(2), holds: ticket, status: 143 }
        );
    }
}

#[test]
fn an_offer_that_overtakes_the_place_in_the_queue_is_taken() {
    let (mut w, handle, session) = open();
    once(&mut w, handle);
    let (id, ticket) = once_request(&mut w);
    w.push(Push::Offered { session, ticket });
    w.reply(id, Reply::Queued { session, ticket, place: 0, holder: holder() });
    assert_eq!(once_request(&mut w).1, ticket);
    w.no_request();
}

#[test]
fn an_offer_to_a_claim_that_is_given_up_is_not_taken() {
    let ((mut w, claim, session, _), ticket) = (waiting(), Ticket(1));
    w.core.release(w.now, claim);
    assert_eq!(w.request().1, Request::Release { session, ticket });
    w.push(Push::Offered { session, ticket });
    w.no_request();
}

#[test]
fn a_waiter_takes_a_plain_grant_from_a_cluster_at_version_5() {
    let (mut w, claim, session, _) = waiting();
    w.push(Push::Granted { session, ticket: Ticket(1), fence: fence(3) });
    assert_eq!(w.take_events(), [Event::ClaimGranted { claim, fence: fence(3) }]);
    w.no_request();
}
