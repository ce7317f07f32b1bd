//! What the verbs that only look share: how they ask, and how they list page by page.

use palisade_client::{CallError, Client, Consistency, Name, Page, ReadMark};
use palisade_os::stdio;
use palisade_types::{Diagnostic, Explain};
use serde::Serialize;

use crate::args::{Global, How, Paging};
use crate::connect::{self, shards};
use crate::exit::Failure;
use crate::output::row::Brief;
use crate::output::table::Table;
use crate::output::{self, MarkJson, Output};
use crate::process;

/// Why a key may be missing.
pub(super) const ORIGIN: &str = "`palisade set` creates a lasting (persistent) key, and `palisade put` creates an \
    ephemeral key that exists while the command runs";

/// A client whose reads have the consistency that the flags ask for.
pub(super) fn client(global: &Global, how: How) -> Result<Client, Failure> {
    Ok(how.of(&connect::client(global)?))
}

/// Checks a key or a prefix that a view takes. The empty prefix is `None`.
pub(super) fn name(what: &'static str, text: Option<&str>) -> Result<Option<Name>, CallError> {
    let text = text.filter(|text| what != "prefix" || !text.is_empty());
    text.map(|text| Name::new(text).map_err(|error| CallError::Name { what, error })).transpose()
}

/// A listing that is printed page by page.
pub(super) struct Listing {
    paging: Paging,
    /// At a terminal, in the place of the lines that scripts read.
    table: Option<Table>,
    pub(super) shown: u64,
    said: Option<ReadMark>,
    out: Output,
}

impl Listing {
    pub(super) fn new(global: &Global, paging: Paging, headings: &'static [&'static str]) -> Listing {
        let table = Listing::is_table(global).then(|| Table::fitted(headings));
        Listing { paging, table, shown: 0, said: None, out: Output::new(global.json) }
    }

    fn is_table(global: &Global) -> bool {
        !global.json && process::shows_stdout()
    }

    /// Rows to ask for next; none when enough are shown.
    pub(super) fn ask(&self) -> Option<u32> {
        let left = self.paging.limit.map_or(u64::MAX, |limit| limit - self.shown);
        let rows = u64::from(self.paging.page).min(left);
        u32::try_from(rows).ok().filter(|rows| *rows > 0)
    }

    /// Rows that may still be shown, if that is bounded.
    pub(super) fn left(&self) -> Option<usize> {
        self.paging.limit.map(|limit| usize::try_from(limit - self.shown).unwrap_or(usize::MAX))
    }

    /// Prints a page; whether there is more to show.
    pub(super) fn show<T, J: Serialize>(
        &mut self,
        page: &Page<T>,
        json: impl Fn(&T) -> J,
        text: impl Fn(&T) -> String,
        cells: impl Fn(&T) -> Vec<String>,
    ) -> Result<bool, Failure> {
        say_how(&mut self.out, page.read, &mut self.said)?;
        match &mut self.table {
            Some(table) => self.out.lines(table.lines(page.rows.iter().map(cells).collect()))?,
            None => page.rows.iter().try_for_each(|row| self.out.line(json(row), || text(row)))?,
        }
        self.out.flush()?;
        self.shown += page.rows.len() as u64;
        Ok(page.more && !page.rows.is_empty())
    }

    /// The limit was reached: says where to go on.
    pub(super) fn say_next(mut self, after: Option<String>) -> Result<u8, Failure> {
        let after = after.unwrap_or_default();
        self.out
            .line(Brief::Next { next: &after }, || format!("there are more: go on with --after {after}"))?;
        self.out.flush()?;
        Ok(0)
    }

    /// Whether the list is empty, and the user probably expected some keys.
    pub(super) fn wants_hint(&self, global: &Global, prefix: &str) -> bool {
        self.shown == 0 && !global.json && (!prefix.is_empty() || process::shows_stderr())
    }

    /// All is shown: says so if that is nothing.
    pub(super) async fn say_if_none(
        &self,
        global: &Global,
        client: &Client,
        why: impl Explain,
    ) -> Result<u8, Failure> {
        let is_empty = self.shown == 0 && !global.json;
        // A list leaves out the keys that may not be read.
        if is_empty && client.read_stale().whoami().await.is_ok_and(|me| me.value.revision.0 > 0) {
            stdio::say("none that you may read");
        } else {
            output::say_if_none(global, is_empty, why);
        }
        Ok(0)
    }
}

/// Why a list is empty. The user may not know that the argument was read as a prefix.
pub(super) fn why_none(prefix: &str, why: &str) -> Diagnostic {
    match prefix {
        "" => why.into(),
        _ => why.hint(format!("only keys that start with {} were searched", output::word(prefix))),
    }
}

/// Says of a page that it is weaker than linearizable, before its rows, unless the page before was the same.
pub(crate) fn say_how(out: &mut Output, read: ReadMark, said: &mut Option<ReadMark>) -> Result<(), Failure> {
    if read.consistency == Consistency::Linearizable || said.replace(read) == Some(read) {
        return Ok(());
    }
    out.line(MarkJson::new(read), || output::mark_text(read))
}

/// A listing of one kind of key.
pub(super) struct Kind<T, J> {
    pub(super) headings: &'static [&'static str],
    pub(super) cells: fn(&T) -> Vec<String>,
    /// Why there may be none.
    pub(super) origin: &'static str,
    pub(super) key: fn(&T) -> &str,
    pub(super) json: fn(&T) -> J,
    pub(super) text: fn(&T) -> String,
}

impl<T, J: Serialize> Kind<T, J> {
    pub(super) async fn list(
        self,
        global: &Global,
        (prefix, paging, mut after, how): (&str, Paging, Option<String>, How),
        read: impl AsyncFn(&Client, Option<&str>, u32) -> Result<Page<T>, CallError>,
    ) -> Result<u8, Failure> {
        let client = shards::for_prefix(client(global, how)?, prefix).await?;
        let mut listing = Listing::new(global, paging, self.headings);
        while let Some(rows) = listing.ask() {
            let page = read(&client, after.as_deref(), rows).await?;
            if !listing.show(&page, self.json, self.text, self.cells)? {
                return listing.say_if_none(global, &client, why_none(prefix, self.origin)).await;
            }
            after = page.rows.last().map(|row| (self.key)(row).to_owned());
        }
        listing.say_next(after)
    }
}

/// A key such that all keys with this prefix are behind it, and few others; none where there is none.
pub(super) fn before(prefix: &str) -> Option<String> {
    let last = prefix.chars().next_back()?;
    let stem = &prefix[..prefix.len() - last.len_utf8()];
    let lower = char::from_u32(u32::from(last).saturating_sub(1)).map(|lower| format!("{stem}{lower}~"));
    lower.into_iter().chain([stem.to_owned()]).find(|key| palisade_types::name::check(key).is_ok())
}

/// Whether a key comes after all that have this prefix.
pub(super) fn is_behind(key: &str, prefix: &str) -> bool {
    !key.starts_with(prefix) && key > prefix
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_of_a_prefix_begins_before_its_first_key_and_ends_behind_its_last() {
        for prefix in ["a", "jobs/", "é", "!", " ", "a ", "a\u{2029}", "\u{1}"] {
            let before = before(prefix);
            assert!(before.is_none_or(|before| &*before < prefix), "{prefix:?}");
        }
        assert_eq!(before("jobs/"), Some("jobs.~".to_owned()));
        assert_eq!(before(""), None);
        assert!(is_behind("b", "a") && is_behind("jobs0", "jobs/"));
        assert!(!is_behind("jobs/1", "jobs/") && !is_behind("jobs", "jobs/") && !is_behind("z", ""));
    }
}
