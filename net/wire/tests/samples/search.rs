//! What version 8 adds: the search by a part of a key or of an owner tag.

use palisade_types::search::{Claimant, Match, Matches, Search};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, id, read) = (session(), RequestId(0xa1b2), read());
    let (text, prefix, after) = (Some(name("run")), Some(name("a/")), Some(name("a/b")));
    let query = Query::Search(Search { values: false, text, prefix, after, rows: 25 }.into());
    let lock = LockRow {
        key: name("a/c"),
        class: Class::Fenced,
        epoch: Epoch(7),
        holding: 0,
        holder: None,
        waiting: 2,
    };
    let value = ValueRow {
        key: name("a/run"),
        value: [].into(),
        session,
        owner: None,
        created: Revision(3),
        modified: Revision(4),
        ending: false,
    };
    let claimant = Claimant { session, owner: name("runner:1"), is_waiting: true };
    let rows = vec![Match::Lock(lock, Some(claimant)), Match::Value(value)];
    let matches = Matches { rows, next: Some(name("a/z")), crowded: vec![name("a/hot")] }.into();
    let all = [
        ("request search", Message::Request(id, Request::Read { consistency: read.consistency, query })),
        ("reply matches", Message::Reply(id, Reply::Matches { read, matches })),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}
