//! What version 7 adds: the limits of the cluster.

use palisade_types::{ClusterLimit, ClusterLimits, LimitChanges, LimitsReport, Reply, RequestId, Revision};
use palisade_wire::{Query, Request};

use super::{Message, read};

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, read, revision) = (RequestId(0xa1b2), read(), Revision(0x0a0b));
    let values = [(ClusterLimit::Sessions, 1_000_000), (ClusterLimit::StateBytes, 4 << 30)];
    let changes = LimitChanges::new(values).expect("within bounds");
    let used = |limit| (limit == ClusterLimit::Sessions).then_some(7);
    let mut report = LimitsReport::new(revision, &ClusterLimits::default().with(&changes), used);
    report.rows.retain(|row| row.limit.min_version() <= palisade_types::ClusterVersion::LIMITS);
    let report = Box::new(report);
    let limits = Request::Read { consistency: read.consistency, query: Query::Limits };
    vec![
        (
            "request set limits".into(),
            Message::Request(id, Request::SetLimits { changes, if_revision: revision }),
        ),
        ("request limits".into(), Message::Request(id, limits)),
        ("reply limits".into(), Message::Reply(id, Reply::Limits { read, report })),
    ]
}
