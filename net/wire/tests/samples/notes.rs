//! What version 5 adds: notes, jobs that run once, and how a node uses its host.

use palisade_types::reply::HostStatus;
use palisade_types::{AnyEvent, Note, NoteEvent, NoteRow, NotedGrant, RunState, SlotRun};

use super::*;

fn note(bytes: &[u8]) -> Note {
    Note { value: value(bytes), epoch: Epoch(0x11_2201) }
}

fn run(state: RunState) -> SlotRun {
    let owner = (state != RunState::Lost).then(|| name("host-1"));
    SlotRun { key: name("job"), slot: name("mon"), state, tries: 2, epoch: Epoch(9), owner, ago_ms: 1_500 }
}

fn events(present: bool, plain: Event) -> Push {
    let noted = |session, owner, bytes| {
        let (revision, key, note) = (Revision(0x0a0b), name("k"), note(bytes));
        AnyEvent::Note(NoteEvent { revision, key, session, owner, note, is_present: present })
    };
    let (plain, nobody) = (AnyEvent::Plain(plain), SessionId::default());
    let events = match present {
        true => Events::of([plain, noted(nobody, None, b"row 17")]),
        false => Events::of([noted(session(), Some(name("o")), b"row 17"), noted(nobody, None, b""), plain]),
    };
    Push::Events { watch: 7, present, coalesced: false, continued: false, upto: Revision(0x0a0b), events }
}

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, ticket, holds, id) = (session(), Ticket(5), Ticket(4), RequestId(0xa1b2));
    let key = || name("job");
    let grant = || Box::new(NotedGrant { session, ticket, fence: fence(), note: note(b"row 17") });
    let (read, epoch, signature) = (read(), Epoch(0x11_2233), Signature([9; 64]));
    let states = [RunState::Running, RunState::Done, RunState::of_status(255), RunState::Lost];
    let requests = [
        ("set note", Request::SetNote { session, ticket, holds, value: value(b"row 17"), release: true }),
        ("get note", read_of(Query::GetNote { key: key() })),
        ("list notes", read_of(Query::ListNotes { prefix: Some(name("j")), after: None, rows: 10 })),
        ("finish run", Request::FinishRun { session, ticket, holds, status: 3 }),
        ("list runs", read_of(Query::ListRuns { key: key(), before: None, rows: 10 })),
        ("list runs, further", read_of(Query::ListRuns { key: key(), before: Some(epoch), rows: 10 })),
        ("list jobs", read_of(Query::ListJobs { prefix: None, after: Some(key()), rows: 10 })),
        ("host", read_of(Query::Host)),
    ];
    let replies = [
        ("granted with note", Reply::GrantedWithNote(grant())),
        ("note", Reply::Note { read, note: Some(note(b"row 17")) }),
        ("note, none", Reply::Note { read, note: None }),
        ("notes", Reply::Notes { read, rows: vec![NoteRow { key: key(), note: note(b"v") }], more: true }),
        ("slot over", Reply::SlotOver { session, ticket, run: Box::new(run(RunState::Done)) }),
        ("runs", Reply::Runs { read, rows: states.map(run).into(), more: false }),
        ("host", Reply::Host(Box::new(HostStatus::new("threads".into(), "as configured".into())))),
    ];
    let pushes = [
        ("granted with note", Push::GrantedWithNote(grant())),
        ("slot over", Push::SlotOver { session, ticket, run: Box::new(run(RunState::Lost)) }),
        ("events, a note stands", events(true, event(Some("k"), None, Happened::Free { epoch }))),
        ("events, notes change", events(false, event(Some("k"), None, Happened::Retired { epoch }))),
    ];
    let signed = [
        ("reply", Message::SignedReply(id, Reply::GrantedWithNote(grant()), signature)),
        ("push", Message::SignedPush(Push::GrantedWithNote(grant()), signature)),
    ];
    let mut all = Vec::from(requests.map(|(n, r)| (format!("request {n}"), Message::Request(id, r))));
    all.extend(replies.map(|(n, r)| (format!("reply {n}"), Message::Reply(id, r))));
    all.extend(pushes.map(|(n, p)| (format!("push {n}"), Message::Push(p))));
    all.extend(signed.map(|(n, m)| (format!("{n} granted with note, signed"), m)));
    all
}
