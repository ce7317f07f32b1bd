//! Pages of accounts. A row joins what the state machine counts with what this node counts.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::usage::{Account, AccountKind, Amounts, Quota, UsagePage, UsageRow};
use palisade_types::{CompactSort, ConnId, Name, Time};

use crate::shard::Shard;

/// A page ends when its names have this size, so that it fits a frame.
const PAGE_NAME_BYTES_MAX: usize = 256 << 10;
/// Roughly what a node serves. It only ranks the accounts that have no quota of requests.
const REQUESTS_PER_SECOND: u64 = 50_000;

/// The accounts of one kind with exactly this name, or with all names that begin so.
struct Range {
    kind: AccountKind,
    name: String,
    is_exact: bool,
}

impl Shard {
    pub(super) fn usage_page(
        &mut self,
        now: Time,
        conn: ConnId,
        (own, after, rows): (bool, Option<&Account>, u32),
    ) -> Box<UsagePage> {
        self.replica.follow_accounts(&mut self.watches);
        let mut page = Box::<UsagePage>::default();
        page.node = self.replica.config.node;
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
        let mut found = ranges.flat_map(|range| {
            let after = after.filter(|after| after.kind == range.kind).map(|after| after.name.as_str());
            self.rows_in(now, range, after)
        });
        let mut bytes = 0;
        while page.rows.len() < rows.min(PAGE_ROWS_MAX) as usize
            && bytes < PAGE_NAME_BYTES_MAX
            && let Some(row) = found.next()
        {
            bytes += row.account.name.len() + row.other_names.iter().map(|name| name.len()).sum::<usize>();
            page.rows.push(self.with_quotas(row));
        }
        page.more = found.next().is_some();
        page
    }

    /// What a caller may see, in the order of the accounts.
    fn ranges(&mut self, conn: ConnId, own: bool, is_complete: bool) -> Vec<Range> {
        let range = |kind, name: &str, is_exact| Range { kind, name: name.into(), is_exact };
        if is_complete {
            let kinds = [AccountKind::Name, AccountKind::Prefix, AccountKind::Owner, AccountKind::Address];
            return kinds.map(|kind| range(kind, "", false)).into();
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

    fn rows_in<'a>(
        &'a self,
        now: Time,
        Range { kind, name, is_exact }: &'a Range,
        after: Option<&str>,
    ) -> impl Iterator<Item = UsageRow> + use<'a> {
        let mut replicated = self.replica.machine.usage(*kind, name, after).peekable();
        let mut local = self.replica.clients.meters.rows(now, *kind, name, after).peekable();
        let joined = core::iter::from_fn(move || {
            let Some(mut row) =
                replicated.next_if(|row| local.peek().is_none_or(|it| row.account <= it.account))
            else {
                return local.next();
            };
            if let Some(same) = local.next_if(|it| it.account == row.account) {
                row.merge(same);
            }
            Some(row)
        });
        joined.take_while(move |row| !is_exact || row.account.name == *name)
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
            (AccountKind::Owner, _) => quota <= Quota::Bytes,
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
