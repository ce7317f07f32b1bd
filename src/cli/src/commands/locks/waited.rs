//! How long the oldest waiter of each key has waited, for `palisade locks --waiting` and `--longest`.

use std::collections::BTreeMap;

use palisade_client::views::{self, Role};
use palisade_client::{Client, FoundLock, Key, LockRow, Page};
use palisade_types::Explain;
use palisade_types::limits::PAGE_ROWS_MAX;

use super::LocksArgs;
use crate::args::Global;
use crate::commands::reads::Listing;
use crate::exit::Failure;
use crate::output::row::{Brief, merged};
use crate::output::{self, columns, remark, span};

/// The keys with the longest waits, longest first.
pub(super) async fn longest(global: &Global, client: &Client, args: &LocksArgs) -> Result<u8, Failure> {
    let mut listing = Listing::new(global, args.paging, columns::AWAITED_LOCKS);
    let rows = args.paging.limit.unwrap_or(u64::MAX).min(PAGE_ROWS_MAX.into()) as u32;
    let page = client.longest_waits(&args.prefix, rows).await?;
    let locks: Vec<LockRow> = page.rows.iter().map(|row| row.lock.clone()).collect();
    show(&mut listing, &page, &views::roles(client, None, &locks).await?)?;
    if page.more {
        remark("more keys may have waiters".hint("to list them all, use --waiting without --longest"));
        return Ok(0);
    }
    listing.say_if_none(global, client, "no lock has a waiter").await
}

/// Adds the waits to the rows of a listing. One read has the longest waits, and any other key takes a read of its own.
pub(super) async fn add(
    client: &Client,
    args: &LocksArgs,
    rows: Vec<LockRow>,
) -> Result<Vec<FoundLock>, Failure> {
    let mut known = BTreeMap::new();
    if rows.len() > 1 {
        let page = client.longest_waits(&args.prefix, PAGE_ROWS_MAX).await?;
        known.extend(page.rows.into_iter().map(|row| (row.lock.key, row.waited_ms)));
    }
    let mut found = Vec::new();
    for lock in rows {
        let waited_ms = match known.get(&lock.key) {
            Some(waited_ms) => *waited_ms,
            None => {
                let answer = client.describe(&lock.key).await?;
                answer.value.waiters.first().map(|waiter| waiter.waited_ms)
            }
        };
        found.push(FoundLock { lock, waited_ms });
    }
    Ok(found)
}

pub(super) fn show(
    listing: &mut Listing,
    page: &Page<FoundLock>,
    roles: &BTreeMap<Key, Role>,
) -> Result<bool, Failure> {
    let role = |row: &FoundLock| roles.get(row.lock.key.as_str()).copied().unwrap_or_default();
    let json = |row: &FoundLock| {
        merged(output::LockJson::new(&row.lock, role(row)), Brief::Waited { waited_ms: row.waited_ms })
    };
    let text = |row: &FoundLock| {
        let wait = row.waited_ms.map(|ms| format!(" (longest wait {})", span(ms)));
        output::lock_text(&row.lock, role(row)) + &wait.unwrap_or_default()
    };
    listing.show(page, json, text, |row| columns::awaited_lock(row, role(row)))
}
