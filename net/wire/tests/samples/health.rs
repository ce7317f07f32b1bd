//! What version 7 adds: a node's verdict.

use palisade_types::health::{Health, Reason};
use palisade_types::reply::{Consistency, HostStatus, LinkStatus, TlsStatus};
use palisade_types::{NodeId, Reply, RequestId};
use palisade_wire::{Query, Request};

use super::Message;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, mut bad) = (RequestId(0xa1b2), Box::<Health>::default());
    bad.node = Some(Reason::DiskStalled.because("stalled"));
    bad.warning = Some(Reason::Degraded.because("node 2"));
    let ask = Request::Read { consistency: Consistency::Stale, query: Query::Health };
    let mut tls = TlsStatus::new("accept".into(), 0, None);
    tls.due = vec![("node certificate".into(), -1)];
    let links = vec![LinkStatus::up(NodeId(2), true), LinkStatus::down(NodeId(3), "refused".into())];
    let host = HostStatus::new("threads".into(), "why".into()).with_tls(Some(tls)).with_links(links);
    vec![
        ("reply host, with links".into(), Message::Reply(id, Reply::Host(Box::new(host)))),
        ("request health".into(), Message::Request(id, ask)),
        ("reply health".into(), Message::Reply(id, Reply::Health(Box::default()))),
        ("reply health, bad".into(), Message::Reply(id, Reply::Health(bad))),
    ]
}
