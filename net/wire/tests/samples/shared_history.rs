//! What version 9 adds: the state of a node's history, and periods of which a selection remains.

use palisade_types::history::{GapCause, HistoryGap, HistoryPage, HistoryStatus, HistoryStop};
use palisade_types::reply::{HostStatus, TlsStatus};
use palisade_types::{ClusterIdentity, NodeId, Reply, RequestId};

use super::{Message, read};

pub(crate) fn all() -> Vec<(String, Message)> {
    let (tls, mut history) = (TlsStatus::new("off".into(), 0, None), HistoryStatus::default());
    (history.bytes, history.reach_s, history.notable_reach_s) = (4_096, 60, 86_400);
    (history.is_copying, history.stopped) = (true, Some(HistoryStop::WriteFailed));
    let mut host = HostStatus::new("threads".into(), "why".into()).with_tls(Some(tls)).with_links(vec![]);
    (host.settings, host.history) = (Some("history_days = 1\n".into()), Some(history));
    let mut page = Box::new(HistoryPage::empty(ClusterIdentity(7), NodeId(2)));
    page.gaps.push(HistoryGap { from_ms: 5, until_ms: 9, why: GapCause::Thinned });
    [
        ("reply host, with history", Reply::Host(Box::new(host))),
        ("reply history, thinned", Reply::History { read: read(), page }),
    ]
    .map(|(name, reply)| (name.to_owned(), Message::Reply(RequestId(0xa1b2), reply)))
    .into()
}
