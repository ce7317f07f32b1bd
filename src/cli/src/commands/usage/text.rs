//! Accounts for people: a table for a terminal, and one line for each account elsewhere.

use palisade_client::{AccountKind, NearLimit, Quota, UsageRow};

use crate::output::table::Table;
use crate::output::{size, word};

const HEADINGS: &[&str] =
    &["ACCOUNT", "SESSIONS", "KEYS", "STORED", "WAITERS", "BYTES", "WATCHES", "CONNS", "REQ/S", "REFUSED"];

/// The quotas under those headings.
const COLUMNS: [Quota; Quota::ALL.len()] = [
    Quota::Sessions,
    Quota::Keys,
    Quota::StoredKeys,
    Quota::Waiters,
    Quota::Bytes,
    Quota::Watches,
    Quota::Connections,
    Quota::Requests,
];

fn account(row: &UsageRow) -> String {
    match row.account.kind {
        AccountKind::Name => word(&row.account.name).into_owned(),
        _ => row.account.to_string(),
    }
}

fn amount(quota: Quota, value: u64) -> String {
    if quota == Quota::Bytes { size(value) } else { value.to_string() }
}

/// The use, such as `3`, and the quota, such as `/10`. The quota is empty if there is none.
fn used_and_quota(row: &UsageRow, quota: Quota) -> (String, String) {
    let used = row.used[quota].map_or_else(|| "-".to_owned(), |used| amount(quota, used));
    (used, row.quotas[quota].map_or(String::new(), |limit| format!("/{}", amount(quota, limit))))
}

fn fact(row: &UsageRow, quota: Quota) -> String {
    let (used, limit) = used_and_quota(row, quota);
    format!("{} {used}{limit}", quota.word().replace('_', " "))
}

pub(super) fn line(row: &UsageRow) -> String {
    let counted = COLUMNS.into_iter().filter(|&quota| row.used[quota].or(row.quotas[quota]).is_some());
    let facts: String = counted.map(|quota| fact(row, quota) + ", ").collect();
    format!("{}: {facts}refused {}", account(row), row.refusals)
}

/// Each quota follows its use. If a row then needs more than one line, the quotas get lines of their own.
pub(super) fn table(rows: &[&UsageRow]) -> Vec<String> {
    let lines = |is_narrow: bool| {
        let mut all = Vec::new();
        for row in rows {
            let cells = COLUMNS.map(|quota| used_and_quota(row, quota));
            let first = cells.iter().map(|(used, limit)| used.clone() + if is_narrow { "" } else { limit });
            all.push([vec![account(row)], first.collect(), vec![row.refusals.to_string()]].concat());
            if is_narrow && cells.iter().any(|(_, limit)| !limit.is_empty()) {
                let second = cells.map(|(_, limit)| limit).to_vec();
                all.push([vec![String::new()], second, vec![String::new()]].concat());
            }
        }
        Table::new(HEADINGS).lines(all)
    };
    Some(lines(false)).filter(|wide| wide.len() <= rows.len() + 1).unwrap_or_else(|| lines(true))
}

pub(super) fn largest_user(limit: &NearLimit, row: &UsageRow) -> String {
    let (what, who, uses) = (&limit.what, account(row), fact(row, limit.quota));
    format!("{what} is at or near its limit, and the largest user is {who} ({uses})")
}

#[cfg(test)]
mod tests {
    use palisade_client::{Account, Amounts};
    use unicode_width::UnicodeWidthStr;

    use super::*;
    use crate::output::table::WIDTH;

    fn row(kind: AccountKind, name: &str, used: u64, quota: Option<u64>) -> UsageRow {
        let mut row = UsageRow::new(Account::new(kind, name));
        (row.used, row.quotas) = (Amounts::of(|_| Some(used)), Amounts::of(|_| quota));
        row
    }

    #[test]
    fn quotas_move_to_their_own_line_before_a_number_is_cut() {
        let words = |line: &String| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let small = table(&[&row(AccountKind::Name, "token:alpha", 3, Some(10))]);
        assert_eq!(words(&small[1])[..3], ["token:alpha", "3/10", "3/10"]);
        let large = table(&[&row(AccountKind::Name, "token:alpha", 99_999, Some(100_000))]);
        assert_eq!(large.len(), 3, "{large:#?}");
        assert_eq!(words(&large[1])[..2], ["token:alpha", "99999"]);
        assert_eq!(words(&large[2])[..5], ["/100000", "/100000", "/100000", "/100000", "/97.6KiB"]);
    }

    #[test]
    fn any_name_stays_text_and_fits_the_terminal() {
        for name in ["\u{1b}[2J\n\u{202e}", "a: sessions 9", &"鍵".repeat(170)] {
            for kind in [AccountKind::Name, AccountKind::Owner] {
                let row = row(kind, name, 1, None);
                assert!(line(&row).contains(&format!("{name:?}: sessions 1, ")), "{}", line(&row));
                let is_fine = |line: &String| line.width() <= WIDTH && !line.contains(char::is_control);
                assert!(table(&[&row]).iter().all(is_fine), "{:#?}", table(&[&row]));
            }
        }
    }
}
