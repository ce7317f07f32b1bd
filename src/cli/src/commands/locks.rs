//! `palisade locks`: the keys that have a record, or a note.

mod waited;

use clap::Args;
use palisade_client::views;
use palisade_client::{CallError, Client, LockRow, NoteRow, Page};
use palisade_types::Explain;

use super::lookalikes::Lookalikes;
use super::reads::{self, Kind, Listing, before, is_behind, why_none};
use crate::args::{Global, How, Paging};
use crate::connect::shards;
use crate::exit::Failure;
use crate::output::{self, columns, remark, stored};

#[derive(Args, Debug)]
pub(crate) struct LocksArgs {
    /// The key prefix [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// List only locks whose key, holder or waiter contains this text.
    ///
    /// Holders and waiters are matched by their owner names. The search ignores case.
    #[arg(long, value_name = "TEXT", conflicts_with = "notes")]
    pub(crate) search: Option<String>,
    /// List only locks that are held.
    #[arg(long)]
    pub(crate) held: bool,
    /// List only locks that have waiters, and show how long the oldest waiter has waited.
    #[arg(long)]
    pub(crate) waiting: bool,
    /// List the locks with the longest waits first: at most 1,000, and no elections.
    #[arg(long, conflicts_with_all = ["search", "held", "notes", "after"])]
    pub(crate) longest: bool,
    /// List the keys that have a note, and print the notes.
    #[arg(long, conflicts_with_all = ["held", "waiting"])]
    pub(crate) notes: bool,
    /// Start after this key.
    #[arg(long, value_name = "KEY")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

/// The keys that have a record; of all, or of those that are asked for.
pub(crate) async fn locks(global: &Global, args: &LocksArgs) -> Result<u8, Failure> {
    if args.notes {
        return notes(global, args).await;
    }
    let client = shards::for_prefix(reads::client(global, args.how)?, &args.prefix).await?;
    if args.longest {
        return waited::longest(global, &client, args).await;
    }
    let headings = if args.waiting { columns::AWAITED_LOCKS } else { columns::LOCKS };
    let mut listing = Listing::new(global, args.paging, headings);
    let mut after = args.after.clone().max(before(&args.prefix));
    while let Some(rows) = listing.ask() {
        // Of a page that is looked through few rows may be left.
        let rows = if args.held || args.waiting { args.paging.page } else { rows };
        let (Page { rows, more, read }, next) = page_of_locks(&client, args, after.as_deref(), rows).await?;
        let start = std::mem::replace(&mut after, next);
        let is_over = rows.last().is_some_and(|row| is_behind(&row.key, &args.prefix));
        let wanted = |row: &LockRow| {
            row.key.starts_with(&args.prefix)
                && (row.holding > 0 || !args.held)
                && (row.waiting > 0 || !args.waiting)
        };
        let mut rows: Vec<LockRow> = rows.into_iter().filter(wanted).collect();
        let most = listing.left().filter(|most| *most < rows.len());
        if let Some(most) = most {
            rows.truncate(most);
            after = rows.last().map(|row| row.key.to_string());
        }
        let roles = views::roles(&client, reads::name("key", start.as_deref())?, &rows).await?;
        let role = |row: &LockRow| roles.get(row.key.as_str()).copied().unwrap_or_default();
        if args.waiting {
            let rows = waited::add(&client, args, rows).await?;
            waited::show(&mut listing, &Page { rows, more, read }, &roles)?;
        } else {
            listing.show(
                &Page { rows, more, read },
                |row| output::LockJson::new(row, role(row)),
                |row| output::lock_text(row, role(row)),
                |row| columns::lock(row, role(row)),
            )?;
        }
        if most.is_none() && (!more || is_over) {
            if listing.shown == 0 && !args.prefix.is_empty() {
                // The cluster lists locks without a prefix, and leaves out those that may not be read. This read has one.
                client.values(&args.prefix, None, 1).await?;
            }
            let why = match (args.waiting, args.held) {
                _ if args.search.is_some() => {
                    "no matching lock has that text in its key or in an owner's name"
                }
                (true, _) => "no lock has a waiter",
                (_, true) => "no lock is held",
                _ => "a key is listed from the first time it is locked until it is retired or reclaimed",
            };
            listing.say_if_none(global, &client, why_none(&args.prefix, why)).await?;
            let is_filtered = args.held || args.waiting || args.search.is_some() || args.after.is_some();
            if !is_filtered && listing.wants_hint(global, &args.prefix) {
                let values = Lookalikes::new(global, &client).values_under(&args.prefix).await;
                values.inspect(|step| remark("`locks` does not list keys with values".hint(step)));
            }
            return Ok(0);
        }
    }
    listing.say_next(after)
}

/// A page of all locks or one step of a search, and the key after which the next one begins.
async fn page_of_locks(
    client: &Client,
    args: &LocksArgs,
    after: Option<&str>,
    rows: u32,
) -> Result<(Page<LockRow>, Option<String>), CallError> {
    let Some(text) = &args.search else {
        let page = client.locks(after, rows).await?;
        let last = page.rows.last().map(|row| row.key.to_string());
        return Ok((page, last));
    };
    let step = client.search_locks(text, &args.prefix, after, rows).await?;
    for key in &step.crowded {
        remark(format!("{key} may also match: it has too many holders and waiters to search them all"));
    }
    let next = step.next.map(|key| key.to_string());
    Ok((Page { rows: step.rows, more: next.is_some(), read: step.read }, next))
}

/// The keys that have a note.
async fn notes(global: &Global, args: &LocksArgs) -> Result<u8, Failure> {
    let kind = Kind::<NoteRow, _> {
        headings: columns::NOTES,
        cells: columns::note,
        origin: "a holder writes a note with `palisade note set`",
        key: |row| &row.key,
        json: |row| stored::KeyNoteJson::new(&row.key, Some(&row.note)),
        text: stored::note_text,
    };
    let read =
        async |client: &Client, after: Option<&str>, rows| client.notes(&args.prefix, after, rows).await;
    kind.list(global, (&args.prefix, args.paging, args.after.clone(), args.how), read).await
}
