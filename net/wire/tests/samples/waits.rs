//! What version 8 adds for the search for deadlocks.

use palisade_types::waits::{ClaimState, GrantId, Held, HeldGrants, SessionGroup, WaitRow};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, session, ticket) = (RequestId(0xa1b2), session(), Ticket(7));
    // These also pin the two hash functions, on which clients and nodes of different builds must agree.
    let holding = HeldGrants::new([GrantId::new("a", Epoch(5))]);
    let group = SessionGroup::of(SessionToken(1));
    let row =
        |state| WaitRow { key: name("gpus"), session, group, owner: Some(name("ann")), for_ms: 9, state };
    let held = Held { epoch: Epoch(3), mode: Mode::Exclusive, standing: Standing::Live, place: Some((1, 2)) };
    let rows = vec![
        row(ClaimState::Holds(held)),
        row(ClaimState::Waits { holding: None }),
        row(ClaimState::Waits { holding: Some(holding.clone()) }),
    ];
    let query = Query::ListWaits { also: Some(name("a")), from: 500 };
    let all = [
        (
            "request list waits",
            Message::Request(id, Request::Read { consistency: Consistency::Stale, query }),
        ),
        ("request explain wait", Message::Request(id, Request::ExplainWait { session, ticket, holding })),
        (
            "reply waits",
            Message::Reply(id, Reply::Waits { read: read(), rows, next: Some(1_000), is_partial: true }),
        ),
        ("reply wait explained", Message::Reply(id, Reply::WaitExplained)),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}
