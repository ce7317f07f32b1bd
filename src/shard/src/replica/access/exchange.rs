//! Members tell each other what they count for their own clients, so that any node can show the cluster's usage.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use palisade_machine::with_prefix;
use palisade_types::usage::{Account, AccountKind, UsageRow};
use palisade_types::{NodeId, Time, layout};

use crate::replica::Replica;

/// A node sends one page with each report on its health, and builds the page while all requests wait.
const PAGE_ROWS: usize = 500;
const PAGE_NAME_BYTES_MAX: usize = 64 << 10;

/// All of a node's meters after one account and up to the last row, or up to the end if no more rows follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeterPage {
    /// The last account of the previous page.
    pub after: Option<Account>,
    /// Whether another page follows.
    pub more: bool,
    /// The meters, in the order of their accounts.
    pub rows: Vec<UsageRow>,
}

layout! {
    struct MeterPage { after, more, rows }
}

#[derive(Default)]
pub(crate) struct Exchange {
    /// Where this node's next page begins.
    after: Option<Account>,
    /// The rows of each peer, by kind and name.
    peers: BTreeMap<NodeId, BTreeMap<AccountKind, BTreeMap<String, UsageRow>>>,
}

impl Exchange {
    pub(crate) fn hear(&mut self, from: NodeId, MeterPage { after, more, rows }: MeterPage) {
        let kinds = self.peers.entry(from).or_default();
        let last = rows.last().filter(|_| more).map(|row| &row.account);
        for (kind, known) in
            kinds.iter_mut().filter(|(kind, _)| after.as_ref().is_none_or(|it| it.kind <= **kind))
        {
            let start = after.as_ref().filter(|it| it.kind == *kind).map(|it| it.name.clone());
            let following = known.range((start.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
            let replaced = following.take_while(|(_, row)| last.is_none_or(|last| row.account <= *last));
            for name in replaced.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                known.remove(&name);
            }
        }
        for row in rows {
            kinds.entry(row.account.kind).or_default().insert(row.account.name.clone(), row);
        }
    }

    pub(crate) fn has_heard(&self, node: NodeId) -> bool {
        self.peers.contains_key(&node)
    }

    /// A peer's accounts of one kind whose names begin with `prefix`, in order.
    pub(crate) fn rows<'a>(
        &'a self,
        node: NodeId,
        kind: AccountKind,
        prefix: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = UsageRow> + use<'a> {
        let known = self.peers.get(&node).and_then(|kinds| kinds.get(&kind));
        known.map(|rows| with_prefix(rows, prefix, after)).into_iter().flatten().map(|(_, row)| row.clone())
    }
}

impl Replica {
    /// The page after the last one, or the first page again.
    pub(crate) fn next_meter_page(&mut self, now: Time) -> MeterPage {
        self.clients.exchange.peers.retain(|node, _| self.reports.received.contains_key(node));
        let after = self.clients.exchange.after.take();
        let (rows, more) = {
            let kinds =
                AccountKind::ALL.into_iter().filter(|kind| after.as_ref().is_none_or(|it| it.kind <= *kind));
            let mut all = kinds.flat_map(|kind| {
                let after = after.as_ref().filter(|it| it.kind == kind).map(|it| it.name.as_str());
                self.clients.meters.rows(now, kind, "", after)
            });
            (take_page(&mut all, |row| row, PAGE_ROWS, PAGE_NAME_BYTES_MAX), all.next().is_some())
        };
        self.clients.exchange.after = rows.last().filter(|_| more).map(|row| row.account.clone());
        MeterPage { after, more, rows }
    }
}

/// Takes items until there are `rows` of them, or until their names have `bytes_max` together.
pub(crate) fn take_page<T>(
    all: &mut impl Iterator<Item = T>,
    row_of: fn(&T) -> &UsageRow,
    rows: usize,
    bytes_max: usize,
) -> Vec<T> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    while page.len() < rows
        && bytes < bytes_max
        && let Some(item) = all.next()
    {
        let UsageRow { account, other_names, .. } = row_of(&item);
        bytes += account.name.len() + other_names.iter().map(|name| name.len()).sum::<usize>();
        page.push(item);
    }
    page
}
