//! What version 11 adds: lists of problems.

use palisade_types::health::{Health, Reason};
use palisade_types::overview::{MemberState, Overview};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{NodeId, Reply, RequestId};

use super::{Message, name};

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, own, peer) = (RequestId(0xa1b2), NodeId(1), NodeId(2));
    let mut tail = Problem::new(Reason::TailInDoubt, Severity::NotReady, Subject::Node(own), "tail");
    (tail.seen_by, tail.for_ms, tail.awaited) = (Some(own), 0x1234, vec![peer]);
    let link = Problem::new(Reason::Link, Severity::Degraded, Subject::Link(own, peer), "link");
    let problems =
        vec![Problem::new(Reason::Limit, Severity::Refusing, Subject::Cluster, "full"), tail, link];
    let members = [own, peer].map(|node| MemberState::new(node, name("a:1"), true, None));
    let mut overview = Overview::new(name("prod"), own, Some(own), members.into());
    overview.add_report(own, vec![peer], &problems);
    vec![
        (
            "reply health, with problems".into(),
            Message::Reply(id, Reply::Health(Health::of(problems).into())),
        ),
        ("reply overview, with problems".into(), Message::Reply(id, Reply::Overview(overview.into()))),
    ]
}
