//! What version 7 adds: requests that show their session's token.

use palisade_types::{Cause, Refusal, Reply, RequestId, SessionId, SessionToken, Ticket};
use palisade_wire::Request;

use super::{Message, session};

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, session, other) = (RequestId(0xa1b2), session(), SessionId::default());
    let token = SessionToken(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
    let with_token = |request| Request::WithToken { token, request: Box::new(request) };
    let open = Request::OpenSession { token, ttl_ms: 30_000, owner: None, incarnation: None };
    let requests = [
        ("open, with token", with_token(open)),
        ("release, with token", with_token(Request::Release { session, ticket: Ticket(7) })),
        ("renew with tokens", Request::RenewWithTokens { sessions: vec![(token, session), (token, other)] }),
    ];
    let refused = vec![(other, Refusal::SessionEnded { session: other, cause: Cause::Forgotten })];
    let lost = vec![(session, Ticket(7)), (session, Ticket(9))];
    let replies = [
        ("renewed with tokens", Reply::RenewedWithTokens { refused: vec![], lost: vec![] }),
        ("renewed with tokens, but one; two claims are lost", Reply::RenewedWithTokens { refused, lost }),
    ];
    let requests = requests.map(|(name, request)| (format!("request {name}"), Message::Request(id, request)));
    let replies = replies.map(|(name, reply)| (format!("reply {name}"), Message::Reply(id, reply)));
    requests.into_iter().chain(replies).collect()
}
