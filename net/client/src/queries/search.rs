//! Searches for locks by a substring of the key or of an owner tag.

use palisade_client_core::Query;
use palisade_types::reply::ReadMark;
use palisade_types::search::{Match, Matches, Search};
use palisade_types::{Key, LockRow};

use crate::cluster::client::Client;
use crate::errors::error::{CallError, name};
use crate::queries::reads::range;
use crate::views::{Answer, Source};

/// The result of one call to [`Client::search_locks`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchStep {
    /// The matching locks, in key order.
    pub rows: Vec<LockRow>,
    /// The key to pass as `after` in the next call, or `None` if the search is complete. This can be set even if `rows`
    /// is empty.
    pub next: Option<Key>,
    /// Locks that may also match, but have more holders and waiters than one call examines.
    pub crowded: Vec<Key>,
    /// The consistency level and revision of this read.
    pub read: ReadMark,
}

impl Client {
    /// Searches the locks under `prefix` for `text` in the key, or in the owner tag of a holder or waiter. The search
    /// ignores case, and also finds jobs that are expected but have never run, as rows with the epoch 0.
    ///
    /// One call returns at most 250 rows, and examines about 2,000 keys and owner tags per shard. Keep calling until
    /// [`SearchStep::next`] is `None`.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn search_locks(
        &self,
        text: &str,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<SearchStep, CallError> {
        let text = (!text.is_empty()).then(|| name("search text", text)).transpose()?;
        let (prefix, after) = range(prefix, after)?;
        let query = Query::Search(Search { values: false, text, prefix, after, rows }.into());
        let Answer { value: Matches { rows, next, crowded }, read } = self.fetch(query).await?;
        let lock = |row| if let Match::Lock(lock, _) = row { Some(lock) } else { None };
        Ok(SearchStep { rows: rows.into_iter().filter_map(lock).collect(), next, crowded, read })
    }
}
