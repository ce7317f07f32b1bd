//! What version 6 adds: names, the access document, the audit, and a node's state of TLS.

use std::sync::Arc;

use palisade_types::access::{AccessReport, Document, Limit, Rule, Verb};
use palisade_types::reply::{HostStatus, TlsStatus};
use palisade_types::{Actor, AnyEvent, AuditRow, Caller, Note, NoteEvent, Writer};

use super::*;

fn caller() -> Caller {
    let names = vec![name("cn:ops"), name("token:t")];
    Caller::new(names, Some(name("10.0.0.7:5100"))).unwrap().with_admins(&[name("cn:ops")])
}

fn document() -> Arc<Document> {
    let (of_keys, others) = Verb::ALL.split_at(4);
    let rules = vec![
        Rule::new(&["cn:{team}"], of_keys, &["{team}/", ""]),
        Rule::new(&["cn:ops", "dns:*"], others, &[]),
    ];
    let (mut by_name, mut by_prefix) = (Limit::default(), Limit::default());
    (by_name.who, by_name.bounds.sessions, by_name.bounds.keys) = (vec!["*".into()], Some(1), Some(2));
    by_prefix.prefix = Some("p/".into());
    (by_prefix.bounds.waiters, by_prefix.bounds.requests_per_second) = (Some(3), Some(4));
    Arc::new(Document::new(rules, vec![by_name, by_prefix]).unwrap())
}

/// An event with an actor, one without, and a note's with one.
fn events(present: bool, what: Happened) -> Push {
    let (upto, note) = (Revision(0x0a0b), Note { value: value(b"v"), epoch: Epoch(9) });
    let noted = NoteEvent {
        revision: upto,
        key: name("k"),
        session: session(),
        owner: None,
        note,
        is_present: present,
    };
    let (plain, actor) = (AnyEvent::Plain(event(Some("k"), Some("o"), what)), Actor::of(&caller()).trailer());
    let mut bytes = Vec::new();
    for (event, trailer) in [(&plain, &actor[..]), (&plain, &[]), (&AnyEvent::Note(noted), &actor)] {
        event.encode(&mut Writer(&mut bytes));
        bytes.extend_from_slice(trailer);
    }
    let events = Events::new(3, bytes.into());
    Push::Events { watch: 7, present, coalesced: false, continued: false, upto, events }
}

fn audit_rows() -> Vec<AuditRow> {
    let mut full = AuditRow::new(Revision(0x0a0b), "released", &caller());
    (full.key, full.session, full.epoch) = (Some(name("k")), Some(session()), Some(Epoch(9)));
    full.detail = "forced".into();
    let mut bare = AuditRow::new(Revision(0x0a0b), "retired", &caller());
    bare.by = None;
    vec![full, bare]
}

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, token, id, read) = (session(), SessionToken(0xabcd), RequestId(0xa1b2), read());
    let (revision, epoch, barrier) = (Revision(0x0a00), Epoch(9), Epoch(7));
    let tags = Box::new([Some(name("o")), None]);
    let requests = [
        ("open session for", Request::OpenSessionFor { name: name("cn:ops/a"), token, ttl_ms: 30_000, tags }),
        ("set access", Request::SetAccess { document: document(), if_revision: Some(revision) }),
        ("set access, at any revision", Request::SetAccess { document: document(), if_revision: None }),
        ("access", read_of(Query::Access)),
        ("who am I", read_of(Query::WhoAmI)),
        ("key actors", read_of(Query::KeyActors { key: name("k") })),
        ("session actors", read_of(Query::SessionActors { sessions: vec![session] })),
        ("audit", read_of(Query::Audit { after: revision, skip: 2, rows: 10 })),
    ];
    let mut report = Box::new(AccessReport::new(caller(), revision));
    report.document = Some((document(), Actor::of(&caller())));
    let nobody = Box::new(AccessReport::new(Caller::anonymous(), Revision(0)));
    let host = |mode: &str, expiry| {
        let tls = Some(TlsStatus::new(mode.into(), 3, expiry));
        Reply::Host(Box::new(HostStatus::new("threads".into(), "as configured".into()).with_tls(tls)))
    };
    let replies = [
        ("access", Reply::Access { read, report }),
        ("access, no document", Reply::Access { read, report: nobody }),
        ("actors", Reply::Actors { read, rows: vec![(session, Actor::of(&caller()))] }),
        ("audit", Reply::Audit { read, rows: audit_rows(), more: true }),
        ("not allowed", Reply::Refused(Refusal::not_allowed("why"))),
        ("host, TLS off", host("off", None)),
        ("host, with TLS", host("accept", Some(("certificate".into(), -5)))),
    ];
    let pushes = [
        ("rows with actors", events(true, Happened::Held { epoch, barrier, ending: false })),
        ("changes with actors", events(false, Happened::Granted { epoch, barrier })),
    ];
    let mut all = Vec::from(requests.map(|(n, r)| (format!("request {n}"), Message::Request(id, r))));
    all.extend(replies.map(|(n, r)| (format!("reply {n}"), Message::Reply(id, r))));
    all.extend(pushes.map(|(n, p)| (format!("push events, {n}"), Message::Push(p))));
    all
}
