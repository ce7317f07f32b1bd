//! The accounts that have series in a scrape.

use std::cmp::Reverse;
use std::sync::Arc;

use palisade_client::views::{self, Counted};
use palisade_listener::metrics::{Reading, each};
use palisade_types::usage::{Amounts, Quota, Usage, UsageRow};
use palisade_types::{Caller, CompactSort};

use super::CoreView;
use super::reads::Local;

/// So many of the largest accounts have series.
const LARGEST: usize = 20;
/// So many other accounts have series because they are refused.
const REFUSED: usize = 30;

pub(super) struct Accounts {
    /// The number of accounts that the scraper may see.
    pub(super) count: usize,
    rows: Vec<UsageRow>,
}

impl Accounts {
    /// Each page is one short turn of a core, and the accounts are sorted on another thread.
    pub(super) async fn gather(cores: Vec<&CoreView>, caller: &Arc<Caller>) -> Option<Accounts> {
        cores.first()?;
        let usage = views::usage(&Local { cores, caller: Some(caller) }, Counted::AtNode).await.ok()?;
        tokio::task::spawn_blocking(move || Accounts::of(&usage)).await.ok()
    }

    fn of(usage: &Usage) -> Accounts {
        let mut largest = usage.largest_first(None);
        let count = largest.len();
        let mut refused = largest.split_off(count.min(LARGEST));
        refused.retain(|row| row.refusals > 0);
        refused.compact_sort_by_key(|row| Reverse(row.refusals));
        Accounts {
            count,
            rows: largest.into_iter().chain(refused.into_iter().take(REFUSED)).cloned().collect(),
        }
    }

    pub(super) fn per_quota(&self, amounts: fn(&UsageRow) -> &Amounts) -> Reading {
        each(self.rows.iter().flat_map(|row| {
            let (kind, name) = (row.account.kind.word(), row.account.name.as_str());
            Quota::ALL
                .iter()
                .filter_map(move |&quota| Some(([kind, name, quota.word()], amounts(row)[quota]?)))
        }))
    }

    pub(super) fn refusals(&self) -> Reading {
        each(self.rows.iter().map(|row| ([row.account.kind.word(), row.account.name.as_str()], row.refusals)))
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::usage::{Account, AccountKind, UsagePage};

    use super::*;

    #[test]
    fn only_the_largest_and_the_most_refused_accounts_have_series() {
        let row = |n: u64| {
            let mut row = UsageRow::new(Account::new(AccountKind::Name, &n.to_string()));
            (row.used[Quota::Sessions], row.quotas[Quota::Sessions]) = (Some(n), Some(1_000));
            row.refusals = 100_u64.saturating_sub(n);
            row
        };
        let (mut page, mut usage) = (UsagePage::default(), Usage::default());
        page.rows = (0..1_000).map(row).collect();
        usage.add(page);
        let Accounts { count, rows } = Accounts::of(&usage);
        assert_eq!((count, rows), (1_000, (980..1_000).rev().chain(0..30).map(row).collect()));
    }
}
