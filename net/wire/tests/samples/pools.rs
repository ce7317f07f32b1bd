//! What version 7 adds: pools, offered and stopped runs, and the times of audit rows.

use palisade_types::{AuditRow, Caller, PoolRow, PoolSize};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, ticket, id, read) = (session(), Ticket(0x0708), RequestId(0xa1b2), read());
    let (key, size) = (|| name("gpus"), PoolSize::new(8).unwrap());
    let place = |class, resource, size, wait, on_death| Request::AcquirePlace {
        session,
        ticket,
        key: key(),
        class,
        resource,
        size,
        wait,
        on_death,
    };
    let plain = place(Class::Advisory, None, size, Wait::No, OnDeath::Release);
    let full =
        place(Class::Fenced, Some(name("rack")), PoolSize::MAX, Wait::Millis(900), OnDeath::Quarantine);
    let (slot, tries) = (name("mon"), 3.try_into().unwrap());
    let once = Request::OnceOnOffer { session, ticket, key: name("job"), slot, tries, wait: Wait::Forever };
    let stop = Request::StopRun { session, ticket, holds: Ticket(5), status: 143 };
    let with_token = |request: &Request| Request::WithToken {
        token: SessionToken(0xabcd),
        request: Box::new(request.clone()),
    };
    let ask = |query| Request::Read { consistency: read.consistency, query };
    let requests = [
        ("once on offer, with token", with_token(&once)),
        ("stop run, with token", with_token(&stop)),
        ("acquire place, with token", with_token(&plain)),
        ("once on offer", once),
        ("stop run", stop),
        ("acquire place", plain),
        ("acquire place, with everything", full),
        ("resize pool", Request::ResizePool { key: key(), from: size, to: PoolSize::MAX }),
        ("pool", ask(Query::Pool { key: key() })),
        ("list pools", ask(Query::ListPools { prefix: None, after: None, rows: 100 })),
        (
            "list pools, further",
            ask(Query::ListPools { prefix: Some(name("g")), after: Some(key()), rows: 1 }),
        ),
    ];
    let pools = vec![PoolRow::new(key(), size, 9, 70_000), PoolRow::new(name("seats"), PoolSize::MAX, 0, 0)];
    let undated = AuditRow::new(Revision(0x0a0b), "pool-resized", &Caller::anonymous());
    let mut dated = undated.clone();
    dated.time = Some(1_800_000_000);
    let others = [
        ("reply pools", Message::Reply(id, Reply::Pools { read, rows: pools, more: true })),
        (
            "reply audit, with times",
            Message::Reply(id, Reply::Audit { read, rows: vec![undated, dated], more: false }),
        ),
        ("push offered", Message::Push(Push::Offered { session, ticket })),
    ];
    let requests = requests.map(|(name, request)| (format!("request {name}"), Message::Request(id, request)));
    requests.into_iter().chain(others.map(|(name, message)| (name.to_owned(), message))).collect()
}
