//! What version 12 adds for accounts and their quotas.

use std::sync::Arc;

use palisade_types::access::{Document, Limit, Rule, Verb};
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::usage::{
    Account, AccountKind, Amounts, NearLimit, PeerUsage, Quota, UsagePage, UsageRow,
};
use palisade_types::{Name, NodeId, Reply, RequestId, Revision};
use palisade_wire::{Push, Query, Request};

use super::{Message, read_of};

fn policy() -> Arc<Document> {
    let (mut rule, mut limit) = (Rule::new(&["cn:{team}"], &[Verb::Lock], &["{team}/"]), Limit::default());
    rule.except.push("cn:gone".into());
    (limit.who, limit.except) = (vec!["*".into()], vec!["cn:big".into()]);
    (limit.bounds.bytes, limit.bounds.watches, limit.bounds.connections) = (Some(1), Some(2), Some(3));
    Arc::new(Document::new(vec![rule], vec![limit]).expect("a policy"))
}

pub(super) fn all() -> Vec<(String, Message)> {
    let id = RequestId(0xa1b2);
    let row = |kind| {
        let mut row = UsageRow::new(Account::new(kind, "a"));
        row.other_names.extend(Name::new("cn:b").ok().filter(|_| kind == AccountKind::Name));
        (row.used[Quota::Keys], row.quotas[Quota::Watches], row.refusals) = (Some(1), Some(2), 3);
        row
    };
    let mut page = UsagePage::default();
    page.rows =
        [AccountKind::Name, AccountKind::Prefix, AccountKind::Owner, AccountKind::Address].map(row).into();
    (page.node, page.more, page.capacity) = (NodeId(7), true, Amounts::of(|quota| Some(quota as u64)));
    page.near_limits = Quota::ALL.iter().map(|quota| NearLimit::new("x", *quota)).collect();
    let read = ReadMark { consistency: Consistency::Stale, revision: Revision(5) };
    let usage = Query::Usage { own: false, after: Some(Account::new(AccountKind::Prefix, "")), rows: 9 };
    let over_rate = Push::OverRate { what: Quota::Requests.of_account(AccountKind::Name, "cn:a"), limit: 5 };
    [
        ("request usage", Message::Request(id, read_of(usage))),
        (
            "request set access, with exceptions",
            Message::Request(id, Request::SetAccess { if_revision: None, document: policy() }),
        ),
        ("reply usage", Message::Reply(id, Reply::Usage { read, page: page.into(), peers: None })),
        ("push over rate", Message::Push(over_rate)),
    ]
    .map(|(name, message)| (name.to_owned(), message))
    .into()
}

/// What version 13 adds.
pub(super) fn with_peers() -> Vec<(String, Message)> {
    let Some((_, Message::Reply(id, Reply::Usage { read, page, .. }))) =
        all().into_iter().find(|(name, _)| name == "reply usage")
    else {
        unreachable!()
    };
    let peers = PeerUsage { heard: vec![NodeId(8)], missing: vec![NodeId(9)], rows: page.rows[..1].into() };
    let reply = Reply::Usage { read, page, peers: Some(peers.into()) };
    vec![("reply usage, with peers".into(), Message::Reply(id, reply))]
}
