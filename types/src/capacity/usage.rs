//! Who uses how much of the resources that all clients share (`docs/security/access.md`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;
use core::ops::{Index, IndexMut};

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::layout::Field;
use crate::base::name::Name;
use crate::{CompactSort, LimitKind, NodeId, Refusal, layout};

/// Something that is counted for each account, and that the access policy can limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Quota {
    /// Live sessions.
    Sessions,
    /// Keys that are held, awaited or put.
    Keys,
    /// Waiters in lock queues.
    Waiters,
    /// Notes, jobs, pools and lasting keys.
    StoredKeys,
    /// The size of values, notes and jobs.
    Bytes,
    /// Open watches at one node.
    Watches,
    /// Connections to one node.
    Connections,
    /// Requests per second at one node.
    Requests,
}

impl Quota {
    /// All quotas. A quota's position in this list is its number in the protocol.
    pub const ALL: &'static [Quota] = &[
        Quota::Sessions,
        Quota::Keys,
        Quota::Waiters,
        Quota::StoredKeys,
        Quota::Bytes,
        Quota::Watches,
        Quota::Connections,
        Quota::Requests,
    ];

    /// The quota's name in JSON and in metrics.
    pub fn word(self) -> &'static str {
        match self {
            Quota::StoredKeys => "stored_keys",
            _ => self.setting(),
        }
    }

    /// Finds the quota that has this [`Quota::word`].
    pub fn named(word: &str) -> Option<Quota> {
        Quota::ALL.iter().copied().find(|quota| quota.word() == word)
    }

    /// The setting of a `[[limit]]` that sets this quota.
    pub fn setting(self) -> &'static str {
        match self {
            Quota::Sessions => "sessions",
            Quota::Keys | Quota::StoredKeys => "keys",
            Quota::Waiters => "waiters",
            Quota::Bytes => "bytes",
            Quota::Watches => "watches",
            Quota::Connections => "connections",
            Quota::Requests => "requests_per_second",
        }
    }

    /// Creates the refusal for a request that would take an account over this quota.
    #[cold]
    pub fn exceeded(self, kind: AccountKind, account: &str, limit: u64) -> Refusal {
        Refusal::QuotaExceeded { what: self.of_account(kind, account), limit }
    }

    /// Names this quota of an account, as [`Refusal::QuotaExceeded`] does.
    pub fn of_account(self, kind: AccountKind, account: &str) -> String {
        let what = match self {
            Quota::StoredKeys => "notes, jobs and lasting keys",
            Quota::Requests => "requests per second",
            _ => self.setting(),
        };
        let of = if kind == AccountKind::Prefix { "under" } else { "of" };
        LimitKind::AccessDocument.labelled(format!("the number of {what} {of} {account:?}"))
    }
}

/// A number for each [`Quota`]. `None` means that there is no limit, or that nothing is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts([Option<u64>; Quota::ALL.len()]);

impl Amounts {
    /// Asks a function for each number.
    pub fn of(amount: impl Fn(Quota) -> Option<u64>) -> Amounts {
        Amounts(core::array::from_fn(|at| amount(Quota::ALL[at])))
    }
}

impl Index<Quota> for Amounts {
    type Output = Option<u64>;

    fn index(&self, quota: Quota) -> &Option<u64> {
        &self.0[quota as usize]
    }
}

impl IndexMut<Quota> for Amounts {
    fn index_mut(&mut self, quota: Quota) -> &mut Option<u64> {
        &mut self.0[quota as usize]
    }
}

impl<'a> Field<'a> for Amounts {
    fn put(&self, w: &mut Writer<'_>) {
        self.0.iter().for_each(|amount| amount.put(w));
    }

    fn take(r: &mut Reader<'a>, what: &'static str) -> Result<Amounts, DecodeError> {
        let mut amounts = Amounts::default();
        for amount in &mut amounts.0 {
            *amount = Field::take(r, what)?;
        }
        Ok(amounts)
    }
}

/// What an account stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum AccountKind {
    /// A client's authenticated name. Under an access policy, `anonymous` is such a name too.
    Name,
    /// A key prefix that the access policy limits.
    Prefix,
    /// The owner tag of anonymous sessions, in a cluster without an access policy.
    Owner,
    /// The IP address of anonymous connections, in a cluster without an access policy.
    Address,
}

impl AccountKind {
    /// All kinds, in the order of the accounts.
    pub const ALL: [AccountKind; 4] = [Self::Name, Self::Prefix, Self::Owner, Self::Address];

    /// The kind's name in tables, JSON and metrics.
    pub fn word(self) -> &'static str {
        match self {
            AccountKind::Name => "name",
            AccountKind::Prefix => "prefix",
            AccountKind::Owner => "owner",
            AccountKind::Address => "address",
        }
    }
}

/// To whom usage is charged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Account {
    pub kind: AccountKind,
    /// The name, prefix, owner tag or address.
    pub name: String,
}

impl Account {
    /// Creates an account of this kind.
    pub fn new(kind: AccountKind, name: &str) -> Account {
        Account { kind, name: name.into() }
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            AccountKind::Name => f.write_str(&self.name),
            kind => write!(f, "{} {:?}", kind.word(), self.name),
        }
    }
}

/// What one account uses, and may use.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageRow {
    pub account: Account,
    /// The further names of a client that uses this account, such as the other names in its certificate.
    pub other_names: Vec<Name>,
    /// What is in use. The rate of requests is the average of the last 10 to 20 seconds.
    pub used: Amounts,
    /// The quotas that the access policy sets.
    pub quotas: Amounts,
    /// Requests and connections that were refused because of a quota, a limit, overload or a missing permission. A node
    /// forgets the count when the account has had no connection for ten minutes.
    pub refusals: u64,
}

impl UsageRow {
    /// Creates the row of an account that uses nothing, and has no quotas.
    pub fn new(account: Account) -> UsageRow {
        let none = Amounts::default();
        UsageRow { account, other_names: Vec::new(), used: none, quotas: none, refusals: 0 }
    }

    /// Adds what another node or shard reports of the same account. A quota applies to each of those separately, so the
    /// highest usage counts.
    pub fn merge(&mut self, other: UsageRow) {
        self.used = Amounts::of(|quota| self.used[quota].max(other.used[quota]));
        self.quotas = Amounts::of(|quota| self.quotas[quota].or(other.quotas[quota]));
        self.refusals = self.refusals.saturating_add(other.refusals);
        if self.other_names.is_empty() {
            self.other_names = other.other_names;
        }
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        core::iter::once(self.account.name.as_str()).chain(self.other_names.iter().map(Name::as_str))
    }

    /// The largest share that the account uses of any quota, in millionths. Where the account has no quota, the limit
    /// in `capacity` counts.
    pub fn largest_share(&self, capacity: &Amounts) -> u64 {
        let share = |&quota: &Quota| {
            let limit = self.quotas[quota].or(capacity[quota])?;
            Some(self.used[quota]?.saturating_mul(1_000_000) / limit.max(1))
        };
        Quota::ALL.iter().filter_map(share).max().unwrap_or(0)
    }
}

/// A limit that all clients share, and that is reached or nearly reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NearLimit {
    /// What is limited, such as "the number of sessions". The text of the limit's problem begins with these words.
    pub what: String,
    /// The quota that keeps one account from using up this limit.
    pub quota: Quota,
}

impl NearLimit {
    /// Describes a limit by its words and its quota.
    pub fn new(what: &str, quota: Quota) -> NearLimit {
        NearLimit { what: what.into(), quota }
    }
}

/// A page of the accounts that one node has in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsagePage {
    /// The node that answers.
    pub node: NodeId,
    /// In the order of their accounts.
    pub rows: Vec<UsageRow>,
    /// More rows follow.
    pub more: bool,
    /// Whether the caller may see all accounts. Otherwise the rows are only its own.
    pub is_complete: bool,
    /// The limits of the shard and the node.
    pub capacity: Amounts,
    pub near_limits: Vec<NearLimit>,
}

/// What the other members have told a node about the accounts of a [`UsagePage`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerUsage {
    /// The members whose counts are in the rows.
    pub heard: Vec<NodeId>,
    /// The members from which the node has no current counts.
    pub missing: Vec<NodeId>,
    /// The merged counts of those members.
    pub rows: Vec<UsageRow>,
}

/// The accounts of any number of pages, from any nodes and shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    rows: BTreeMap<Account, UsageRow>,
    nodes: BTreeSet<NodeId>,
    missing: BTreeSet<NodeId>,
    is_partial: bool,
    capacity: Amounts,
    near_limits: Vec<NearLimit>,
}

impl Usage {
    /// Adds a page. Returns the account after which the next page begins, if there is one.
    pub fn add(&mut self, page: UsagePage) -> Option<Account> {
        let next = page.rows.last().filter(|_| page.more).map(|row| row.account.clone());
        self.nodes.insert(page.node);
        self.merge(page.rows, !page.is_complete, page.capacity, page.near_limits);
        next
    }

    /// Adds the other members' counts for a page.
    pub fn add_peers(&mut self, peers: PeerUsage) {
        self.nodes.extend(peers.heard);
        self.missing.extend(peers.missing);
        self.merge(peers.rows, false, Amounts::default(), Vec::new());
    }

    fn merge(&mut self, rows: Vec<UsageRow>, is_partial: bool, capacity: Amounts, near: Vec<NearLimit>) {
        self.is_partial |= is_partial;
        self.capacity = Amounts::of(|quota| self.capacity[quota].into_iter().chain(capacity[quota]).min());
        for limit in near {
            if !self.near_limits.contains(&limit) {
                self.near_limits.push(limit);
            }
        }
        for row in rows {
            match self.rows.get_mut(&row.account) {
                Some(known) => known.merge(row),
                None => drop(self.rows.insert(row.account.clone(), row)),
            }
        }
    }

    /// The nodes that have answered. Watches, connections, requests and refusals cover only these nodes.
    pub fn nodes(&self) -> &BTreeSet<NodeId> {
        &self.nodes
    }

    /// The members whose counts are known to be missing in some shard.
    pub fn missing(&self) -> &BTreeSet<NodeId> {
        &self.missing
    }

    /// Whether the caller may see all accounts.
    pub fn is_complete(&self) -> bool {
        !self.is_partial
    }

    /// The lowest limits of any shard or node.
    pub fn capacity(&self) -> &Amounts {
        &self.capacity
    }

    /// All accounts, in the order of their kinds and names.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = &UsageRow> {
        self.rows.values()
    }

    /// All accounts, with the largest first: by their use of one quota, or else by [`UsageRow::largest_share`].
    pub fn largest_first(&self, by: Option<Quota>) -> Vec<&UsageRow> {
        let size = |row: &UsageRow| match by {
            Some(quota) => row.used[quota].unwrap_or(0),
            None => row.largest_share(&self.capacity),
        };
        let mut rows: Vec<_> =
            self.rows.values().map(|row| (Reverse((size(row), row.refusals)), row)).collect();
        rows.compact_sort_by(|a, b| a.0.cmp(&b.0));
        rows.into_iter().map(|(_, row)| row).collect()
    }

    /// Like [`Usage::largest_first`], but only the accounts that have this name, or else those with a name that contains
    /// it. `None` selects all accounts.
    pub fn select(&self, name: Option<&str>, by: Option<Quota>) -> Vec<&UsageRow> {
        let mut rows = self.largest_first(by);
        if let Some(name) = name {
            let is_exact = self.rows().any(|row| row.names().any(|own| own == name));
            rows.retain(|row| row.names().any(|own| if is_exact { own == name } else { own.contains(name) }));
        }
        rows
    }

    /// Each limit that is nearly reached, with its largest user. Empty unless the caller may see all accounts.
    pub fn largest_users(&self) -> impl Iterator<Item = (&NearLimit, &UsageRow)> {
        self.near_limits.iter().filter(|_| self.is_complete()).filter_map(|limit| {
            let users = self.rows.values().filter(|row| row.used[limit.quota] > Some(0));
            Some((limit, users.min_by_key(|row| Reverse(row.used[limit.quota]))?))
        })
    }
}

/// Merges what several nodes or shards have reported.
impl FromIterator<Usage> for Usage {
    fn from_iter<I: IntoIterator<Item = Usage>>(parts: I) -> Usage {
        let merge = |mut all: Usage, Usage { rows, nodes, missing, is_partial, capacity, near_limits }| {
            all.nodes.extend(nodes);
            all.missing.extend(missing);
            all.merge(rows.into_values().collect(), is_partial, capacity, near_limits);
            all
        };
        parts.into_iter().reduce(merge).unwrap_or_default()
    }
}

layout! {
    enum Quota: u8, "quota" {
        0 => Sessions, 1 => Keys, 2 => Waiters, 3 => StoredKeys, 4 => Bytes, 5 => Watches, 6 => Connections,
        7 => Requests,
    }
    enum AccountKind: u8, "kind of account" { 1 => Name, 2 => Prefix, 3 => Owner, 4 => Address, }
    struct Account { kind, name }
    struct UsageRow { account, other_names, used, quotas, refusals }
    struct NearLimit { what, quota }
    struct UsagePage { node, more, is_complete, capacity, near_limits, rows }
    struct PeerUsage { heard, missing, rows }
}
