//! What version 7 adds: the reads that find the parts of a session.

use palisade_types::findings::SessionPart;

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, token, id, read) = (session(), SessionToken(0xabcd << 100 | 7), RequestId(0xa1b2), read());
    let ask = |query| Message::Request(id, Request::Read { consistency: read.consistency, query });
    let answer = |part| Message::Reply(id, Reply::Part { read, part });
    let all = [
        ("request part by id", ask(Query::PartById { session })),
        ("request part by token", ask(Query::PartByToken { token })),
        ("reply part", answer(Some(Box::new(SessionPart { session, token, is_last_trace: true })))),
        ("reply part, none", answer(None)),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}
