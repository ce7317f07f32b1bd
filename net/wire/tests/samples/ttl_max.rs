//! What version 13 adds: the limit on TTLs, and the peers' usage.

use palisade_types::{ClusterLimit, ClusterLimits, LimitChanges, LimitsReport, Reply, RequestId, Revision};
use palisade_wire::Request;

use super::{Message, read};

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, revision) = (RequestId(0xa1b2), Revision(0x0a0b));
    let changes = LimitChanges::new([(ClusterLimit::TtlMax, 600_000)]).expect("within bounds");
    let request = Request::SetLimits { changes, if_revision: revision };
    let report = Box::new(LimitsReport::new(revision, &ClusterLimits::default(), |_| None));
    vec![
        ("request set limits, with the TTL".into(), Message::Request(id, request)),
        ("reply limits, with the TTL".into(), Message::Reply(id, Reply::Limits { read: read(), report })),
        super::accounts::with_peers().remove(0),
    ]
}
