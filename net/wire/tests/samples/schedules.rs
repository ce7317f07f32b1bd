//! What version 12 adds for the schedules of jobs.

use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::schedules::{
    Expectation, JobChange, JobRecord, JobSchedule, JobUpdate, Remark, RemarkKind, RunTimes,
};
use palisade_types::{Epoch, Name, Reply, RequestId, Revision, RunState};
use palisade_wire::{Query, Request};

use super::{Message, read_of};

pub(super) fn all() -> Vec<(String, Message)> {
    let (id, name) = (RequestId(0xa1b2), |text| Name::new(text).expect("a name"));
    let schedule = JobSchedule::new(name("0 4 * * *"), Some(name("Europe/Berlin")), Some(7));
    let update = |change| Request::UpdateJob(Box::new(JobUpdate { key: name("nightly"), change }));
    let requests = [
        ("announce schedule", update(JobChange::Announce { schedule: schedule.clone(), replaces: true })),
        ("declare schedule", update(JobChange::Declare { schedule: Some(schedule.clone()) })),
        ("declare no schedule", update(JobChange::Declare { schedule: None })),
        ("undeclare schedule", update(JobChange::Undeclare)),
        (
            "note processes",
            update(JobChange::Processes { epoch: Epoch(3), are_alive: true, names: name("dump") }),
        ),
        ("job record", read_of(Query::JobRecord { key: name("nightly") })),
        (
            "list job records",
            read_of(Query::ListJobRecords { expected: true, prefix: Some(name("n")), after: None, rows: 9 }),
        ),
    ];
    let remarks = [RemarkKind::NotStarted, RemarkKind::Killed, RemarkKind::Unkillable].map(|kind| Remark {
        kind,
        slot: name("mon"),
        at_ms: 2,
        processes: Some(name("dump")),
    });
    let record = JobRecord {
        key: name("nightly"),
        now_ms: Some(9),
        is_paused: false,
        expectation: Expectation {
            schedule: Some(schedule),
            is_declared: true,
            since_ms: 1,
            remarks: remarks.into(),
        },
        runs: vec![RunTimes { slot: name("mon"), state: RunState::Lost, first_ms: 3, last_ms: 4 }],
        has_older_runs: true,
    };
    let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(5) };
    let reply = Message::Reply(id, Reply::JobRecords { read, rows: vec![record], more: true });
    let requests = requests.map(|(name, request)| (format!("request {name}"), Message::Request(id, request)));
    requests.into_iter().chain([("reply job records".to_owned(), reply)]).collect()
}
