//! What version 7 adds: a node's verdict.

use palisade_types::health::{Health, Reason};
use palisade_types::reply::Consistency;
use palisade_types::{Reply, RequestId};
use palisade_wire::{Query, Request};

use super::Message;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, mut bad) = (RequestId(0xa1b2), Box::<Health>::default());
    bad.node = Some(Reason::DiskStalled.because("stalled"));
    bad.warning = Some(Reason::Degraded.because("node 2"));
    let ask = Request::Read { consistency: Consistency::Stale, query: Query::Health };
    vec![
        ("request health".into(), Message::Request(id, ask)),
        ("reply health".into(), Message::Reply(id, Reply::Health(Box::default()))),
        ("reply health, bad".into(), Message::Reply(id, Reply::Health(bad))),
    ]
}
