//! Pages of accounts. A row joins what the state machine counts with what this node counts. The other members'
//! counts are kept apart, because the metrics show only those of this node.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter::Peekable;

use palisade_types::access::{Need, Verb};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::usage::{Account, AccountKind, Amounts, PeerUsage, Quota, UsagePage, UsageRow};
use palisade_types::{CompactSort, ConnId, Name, NodeId, Time};

use crate::MeterPage;
use crate::replica::access::take_page;
use crate::shard::Shard;

/// A page ends when its names have this size, so that it fits a frame.
const PAGE_NAME_BYTES_MAX: usize = 128 << 10;
/// Roughly what a node serves. It only ranks the accounts that have no quota of requests.
const REQUESTS_PER_SECOND: u64 = 50_000;

/// The accounts of one kind with exactly this name, or with all names that begin so.
struct Range {
    kind: AccountKind,
    name: String,
    is_exact: bool,
}

/// Takes the account's row from each list that begins with it.
fn merged(lists: &mut [Peekable<impl Iterator<Item = UsageRow>>], account: &Account) -> Option<UsageRow> {
    let rows = lists.iter_mut().filter_map(|list| list.next_if(|row| row.account == *account));
    rows.reduce(|mut all, row| {
        all.merge(row);
        all
    })
}

impl Shard {
    /// The next page of what this node counts, for the other members.
    pub fn next_meter_page(&mut self, now: Time) -> MeterPage {
        self.replica.follow_accounts(&mut self.watches);
        self.replica.next_meter_page(now)
    }

    pub(super) fn usage_page(
        &mut self,
        now: Time,
        conn: ConnId,
        (own, after, rows): (bool, Option<&Account>, u32),
    ) -> (Box<UsagePage>, Box<PeerUsage>) {
        self.replica.follow_accounts(&mut self.watches);
        let (mut page, mut peers) = (Box::<UsagePage>::default(), Box::<PeerUsage>::default());
        page.node = self.replica.config.node;
        let members = self.replica.members().into_iter().flat_map(|it| it.nodes()).map(|it| it.node);
        let is_heard = |node: &NodeId| {
            self.replica.report_of(*node).is_some() && self.replica.clients.exchange.has_heard(*node)
        };
        (peers.heard, peers.missing) = members.filter(|node| *node != page.node).partition(is_heard);
        // This read needs no permission, so a node that may have missed a revocation shows only the caller's own name.
        let own = own || self.replica.has_old_rights();
        page.is_complete = !own
            && [Verb::Read, Verb::Access].into_iter().any(|verb| self.replica.may(conn, Need::All(verb)));
        page.capacity = self.capacity();
        if page.is_complete {
            page.near_limits = self.near_limits();
        }
        let ranges = self.ranges(conn, own, page.is_complete);
        let ranges = ranges.iter().filter(|range| after.is_none_or(|after| after.kind <= range.kind));
        let heard = peers.heard.clone();
        let mut found = ranges.flat_map(|range| {
            let after = after.filter(|after| after.kind == range.kind).map(|after| after.name.as_str());
            self.rows_in(now, range, after, &heard)
        });
        let most = rows.min(PAGE_ROWS_MAX) as usize;
        for (row, of_peers) in take_page(&mut found, |(row, _)| row, most, PAGE_NAME_BYTES_MAX) {
            let row = self.with_quotas(row);
            peers.rows.extend(of_peers.map(|mut it| {
                it.used = Amounts::of(|quota| row.used[quota].and(it.used[quota]));
                it
            }));
            page.rows.push(row);
        }
        page.more = found.next().is_some();
        (page, peers)
    }

    /// What a caller may see, in the order of the accounts.
    fn ranges(&mut self, conn: ConnId, own: bool, is_complete: bool) -> Vec<Range> {
        let range = |kind, name: &str, is_exact| Range { kind, name: name.into(), is_exact };
        if is_complete {
            return AccountKind::ALL.map(|kind| range(kind, "", false)).into();
        }
        let caller = self.replica.clients.caller(conn);
        let names = if own { &caller.names()[..1] } else { caller.names() };
        let mut ranges: Vec<_> = names.iter().map(|name| range(AccountKind::Name, name, true)).collect();
        ranges.compact_sort_by(|a, b| a.name.cmp(&b.name));
        ranges.dedup_by(|a, b| a.name == b.name);
        if let Some(in_force) = self.replica.machine.access().filter(|_| !own) {
            let keys = self.replica.clients.rights(conn, in_force).keys(Verb::Read);
            ranges.extend(keys.iter().map(|prefix| range(AccountKind::Prefix, prefix, false)));
        }
        ranges
    }

    /// Each account with this node's counts, and with those of the `peers` if they have any.
    fn rows_in<'a>(
        &'a self,
        now: Time,
        Range { kind, name, is_exact }: &'a Range,
        after: Option<&str>,
        peers: &[NodeId],
    ) -> impl Iterator<Item = (UsageRow, Option<UsageRow>)> + use<'a> {
        let clients = &self.replica.clients;
        let own = [
            self.replica.machine.usage(*kind, name, after),
            Box::new(clients.meters.rows(now, *kind, name, after)),
        ];
        let mut own = own.map(Iterator::peekable);
        let mut peers: Vec<_> =
            peers.iter().map(|node| clients.exchange.rows(*node, *kind, name, after).peekable()).collect();
        let joined = core::iter::from_fn(move || {
            let heads = own.iter_mut().map(Peekable::peek).chain(peers.iter_mut().map(Peekable::peek));
            let account = heads.flatten().map(|row| &row.account).min()?.clone();
            let (own, mut of_peers) = (merged(&mut own, &account), merged(&mut peers, &account));
            // The names decide which quotas apply, and only a node with a connection may know them.
            let mut row = UsageRow::new(account);
            row.other_names =
                of_peers.as_mut().map(|it| core::mem::take(&mut it.other_names)).unwrap_or_default();
            own.into_iter().for_each(|own| row.merge(own));
            Some((row, of_peers))
        });
        let named = joined.take_while(move |(row, _)| !is_exact || row.account.name == *name);
        // The requests of an owner are remembered for longer than its sessions.
        named.filter(|(row, _)| row.account.kind != AccountKind::Owner || row.used[Quota::Sessions].is_some())
    }

    /// Adds the quotas, and a zero for all that is counted for this kind of account but not in use.
    fn with_quotas(&self, mut row: UsageRow) -> UsageRow {
        let Account { kind, name, .. } = &row.account;
        let document = self.replica.machine.access().map(|in_force| &in_force.document);
        let bounds = match (kind, document) {
            (AccountKind::Name, Some(document)) => {
                let names: Vec<Name> =
                    Name::new(name).into_iter().chain(row.other_names.iter().cloned()).collect();
                document.bounds_of(&names)
            }
            (AccountKind::Prefix, Some(document)) => document.bounds_under(name),
            _ => Default::default(),
        };
        let is_counted = |quota| match (kind, quota) {
            (AccountKind::Prefix, Quota::Requests) => bounds.requests_per_second.is_some(),
            (AccountKind::Prefix, _) => !matches!(quota, Quota::Sessions | Quota::Connections),
            (_, Quota::StoredKeys) => false,
            (AccountKind::Owner, _) => quota <= Quota::Bytes || quota == Quota::Requests,
            (AccountKind::Address, _) => quota > Quota::Bytes,
            _ => true,
        };
        row.used = Amounts::of(|quota| is_counted(quota).then(|| row.used[quota].unwrap_or(0)));
        row.quotas = Amounts::of(|quota| bounds.get(quota).filter(|_| is_counted(quota)));
        row
    }

    fn capacity(&self) -> Amounts {
        let machine = &self.replica.machine;
        let (limits, lasting) = (machine.limits_in_force(), machine.lasting_limits());
        Amounts::of(|quota| match quota {
            Quota::Sessions => Some(limits.sessions.into()),
            Quota::Keys => Some(limits.claims.into()),
            Quota::Waiters => Some(limits.waiters_per_key.into()),
            Quota::StoredKeys => Some(lasting.keys),
            Quota::Bytes => Some(lasting.bytes),
            Quota::Watches => Some(self.replica.config.watch.per_node as u64),
            Quota::Connections => Some(self.replica.config.connections_max as u64),
            Quota::Requests => Some(REQUESTS_PER_SECOND),
            _ => None,
        })
    }
}
