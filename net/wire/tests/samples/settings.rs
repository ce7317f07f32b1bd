//! What version 8 adds: the settings of a node, and those in which members differ.

use palisade_types::health::{Health, Reason};
use palisade_types::reply::{Difference, HostStatus, TlsStatus};
use palisade_types::{NodeId, Reply, RequestId};

use super::Message;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, mut health) = (RequestId(0xa1b2), Box::<Health>::default());
    health.warning = Some(Reason::Settings.because("`http` differs"));
    let tls = TlsStatus::new("off".into(), 0, None);
    let mut host = HostStatus::new("threads".into(), "why".into()).with_tls(Some(tls)).with_links(vec![]);
    host.differences = vec![Difference::new("http".into(), vec![NodeId(3)], "`http` differs".into())];
    host.settings = Some("lease_reads = true\n".into());
    vec![
        ("reply host, with settings".into(), Message::Reply(id, Reply::Host(Box::new(host)))),
        ("reply health, settings differ".into(), Message::Reply(id, Reply::Health(health))),
    ]
}
