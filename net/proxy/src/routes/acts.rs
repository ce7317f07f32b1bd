//! The record of what operators did.

use palisade_client::views::Source;
use palisade_types::actions::ActionRow;
use palisade_types::{OperatorAct, Revision};
use palisade_wire::Query;

use super::found::{Found, Page, page};
use crate::fields::{Digits, Name, SessionName};
use crate::objects::{list_requests, objects};
use crate::operation::Operation;
use crate::reader::Reader;
use crate::rows::time_ago;

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read("/v1/acts/list", "List operator actions, oldest first.", list)]
}

list_requests! {
    /// Each shard has its own list of actions, so name exactly one shard in `shards` if the cluster has several.
    struct ListActs {
        /// To get the next page, set this to the `action` of the last item of the previous page.
        after: Option<Digits>,
    }
}

objects! {
    /// An operator action.
    struct Act(row: ActionRow) {
        /// The revision of the action.
        action: Digits = Digits(row.revision.0),
        /// The command, such as `force-release`, `pause` or `drain`. A change of the access policy or the limits is
        /// `access-applied` or `limits-changed`.
        what: &'static str = row.action.verb(),
        /// The key.
        key: Option<Name> = row.action.key().cloned().map(Name),
        /// The place that was drained or undrained. `key` is then the pool.
        place: Option<u16> = row.action.place(),
        session_id: Option<SessionName> = row.action.act().and_then(OperatorAct::ends).map(SessionName),
        /// The nodes that the action applies to.
        nodes: Vec<u32> = nodes(row.action.act()),
        /// The operator who performed the action.
        by: Name = Name(row.by),
        /// The reason that the operator gave. For the access policy and the limits, a summary of the change.
        reason: Name = Name(row.reason),
        /// Milliseconds since the action.
        ago_ms: u64 = row.ago_ms,
        /// The moment of `ago_ms` as a UTC timestamp, such as 2026-10-25T04:00:07Z.
        time: String = time_ago(row.ago_ms),
    }
}

fn nodes(act: Option<&OperatorAct>) -> Vec<u32> {
    let nodes = match act {
        Some(&OperatorAct::Transfer { to, .. }) => [to, None],
        Some(&OperatorAct::AddMember { node, .. }) => [Some(node), None],
        Some(&OperatorAct::ChangeVoters { come, go }) => [come, go],
        _ => [None; 2],
    };
    nodes.into_iter().flatten().map(|node| node.0).collect()
}

async fn list(reader: Reader, request: ListActs) -> Found<Page<Act>> {
    let ((reader, rows), after) = (request.scope(reader), Revision(request.after.map_or(0, |after| after.0)));
    page(reader.fetch(Query::ListAllActions { after, rows }).await?, Act::new)
}
