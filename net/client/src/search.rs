//! The search for locks by a part of a key or of an owner tag.

use palisade_client_core::Query;
use palisade_types::reply::ReadMark;
use palisade_types::search::{Match, Matches, Search};
use palisade_types::{Key, LockRow, Reply};

use crate::client::{Client, unexpected};
use crate::error::{CallError, name};
use crate::reads::range;

/// What one step of [`Client::search_locks`] has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchStep {
    /// The locks that match, in the order of their keys.
    pub rows: Vec<LockRow>,
    /// Unless the search is complete, call again with this key as `after`. A step without rows can have it too.
    pub next: Option<Key>,
    /// Locks that may match too: they have more holders and waiters than one step examines.
    pub crowded: Vec<Key>,
    /// The consistency of this step, and the revision it describes.
    pub read: ReadMark,
}

impl Client {
    /// Searches the locks under `prefix` for those with `text` in their key, or in the owner tag of a holder or waiter.
    /// The case of ASCII letters is ignored. One call returns at most 250 rows, and examines about 10,000 keys and owner
    /// tags in each shard, so continue until [`SearchStep::next`] is `None`.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn search_locks(
        &self,
        text: &str,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<SearchStep, CallError> {
        let text = (!text.is_empty()).then(|| name("search text", text)).transpose()?;
        let (prefix, after) = range(prefix, after)?;
        match self.gather(Query::Search(Search { values: false, text, prefix, after, rows }.into())).await? {
            Reply::Matches { read, matches } => {
                let Matches { rows, next, crowded } = *matches;
                let lock = |row| if let Match::Lock(lock, _) = row { Some(lock) } else { None };
                Ok(SearchStep { rows: rows.into_iter().filter_map(lock).collect(), next, crowded, read })
            }
            other => Err(unexpected(&other)),
        }
    }
}
