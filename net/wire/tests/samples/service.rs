//! What version 8 adds: drained places, paused jobs, and the failures of jobs.

use palisade_types::findings::JobResult;
use palisade_types::{LimitKind, OutOfService, PoolRow, PoolSize, RunState, ServiceOrder, SlotRun};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, read) = (RequestId(0xa1b2), read());
    let order = |key, place, in_service| {
        let (key, as_of, by, reason) = (name(key), Revision(0x0a0b), name("ann"), name("repairs"));
        let order = ServiceOrder { key, place, in_service, as_of, by, reason };
        Message::Request(id, Request::SetService(Box::new(order)))
    };
    let out = OutOfService::new(name("ann"), name("repairs"), 900);
    let mut pool = PoolRow::new(name("gpus"), PoolSize::MAX, 1, 2);
    pool.drained = vec![(0, out.clone()), (9_999, out.clone())];
    let run = |slot, state, epoch| SlotRun {
        key: name("job"),
        slot: name(slot),
        state,
        tries: 1,
        epoch: Epoch(epoch),
        owner: None,
        ago_ms: 40,
    };
    let mut job = JobResult::new(run("tue", RunState::Running, 8), None, 0);
    (job.failure, job.paused, job.first_run_ago_ms) =
        (Some(run("mon", RunState::Lost, 7)), Some(out), Some(70));
    let reply = |reply| Message::Reply(id, reply);
    let all = [
        ("request set service, drain", order("gpus", Some(3), false)),
        ("request set service, resume", order("job", None, true)),
        ("reply pools, drained", reply(Reply::Pools { read, rows: vec![pool], more: false })),
        ("reply job results, paused", reply(Reply::JobResults { read, rows: vec![job], more: true })),
        ("reply paused", reply(Reply::Refused(Refusal::paused("ann", "repairs")))),
        ("reply overtaken", reply(Reply::Refused(ServiceOrder::overtaken()))),
        ("reply limit DrainedPlaces", reply(Reply::Refused(LimitKind::DrainedPlaces.exceeded(1000u32)))),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}

#[test]
fn the_row_of_a_pool_fits_a_frame_with_the_most_drained_places_and_the_longest_names() {
    let long = name(&"x".repeat(512));
    let mut pool = PoolRow::new(long.clone(), PoolSize::MAX, 0, 0);
    let out = OutOfService::new(long.clone(), long, 0);
    pool.drained =
        (0..palisade_types::limits::DRAINED_PLACES_MAX as u16).map(|place| (place, out.clone())).collect();
    let message = Message::Reply(RequestId(1), Reply::Pools { read: read(), rows: vec![pool], more: false });
    assert!(Message::decode(&only_frame(&message.encode())).unwrap() == message);
}
