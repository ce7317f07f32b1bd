//! Lists of keys that show one moment of each shard.
//!
//! Pages that have the same revision show one moment. If the revisions differ, the list comes from a watch instead,
//! because a watch also reports the changes to rows that it has already listed.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_client_core::Query;
use palisade_client_core::scatter::{joined, split};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::reply::ReadMark;
use palisade_types::{Event, Happened, Key, Revision, Selector, ShardId, ValueRow};

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::queries::reads::range;
use crate::queries::scatter::all_of;
use crate::system::clock;
use crate::views::Page;
use crate::watch::{WatchItem, Watched};

/// The result of [`Client::list_range`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyList {
    /// The keys, in order.
    pub page: Page<ValueRow>,
    /// Whether the list shows one moment of each shard. This is `false` only if a shard changed during the call, and
    /// the nodes rejected the watch that the client then needs.
    pub is_one_moment: bool,
}

impl Client {
    /// Reads all ephemeral and lasting keys under `prefix` in key order, for example to discover a service's instances.
    ///
    /// The list shows one moment of each shard. To read a long list while a shard is changing, the client briefly opens
    /// a watch. If the nodes reject that watch, the client logs a warning, and the list may show part of a write.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<ValueRow>, CallError> {
        let list = self.list_range(prefix, None, usize::MAX, PAGE_ROWS_MAX).await?;
        if !list.is_one_moment {
            tracing::warn!(prefix, "the list may not show one moment, because the nodes rejected a watch");
        }
        Ok(list.page.rows)
    }

    /// Reads up to `most` keys under `prefix`, starting after the key `after`, with up to `page_rows` keys in each
    /// request. Unlike [`Client::list`], the result says whether it shows one moment.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn list_range(
        &self,
        prefix: &str,
        after: Option<&str>,
        most: usize,
        page_rows: u32,
    ) -> Result<KeyList, CallError> {
        let (name, _) = range(prefix, after)?;
        let selector = &name.clone().map_or(Selector::Keys, Selector::Prefix);
        let shards =
            self.shards_for(Query::ListValues { prefix: name, after: None, rows: page_rows }).await?;
        let read = |shard| {
            ShardListing { client: self.shard(shard), prefix, selector, after, most, page_rows }.read()
        };
        let lists = all_of(shards.into_iter().map(read).collect()).await?;
        let is_one_moment = lists.iter().all(|list| list.is_one_moment);
        let read = joined(lists.iter().map(|list| list.page.read));
        let is_cut = lists.iter().any(|list| list.page.more);
        let mut rows: Vec<ValueRow> = lists.into_iter().flat_map(|list| list.page.rows).collect();
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        let more = is_cut || rows.len() > most;
        rows.truncate(most);
        Ok(KeyList { page: Page { rows, more, read }, is_one_moment })
    }

    async fn shards_for(&self, query: Query) -> Result<Vec<ShardId>, CallError> {
        if let Some(shard) = self.named_shard() {
            return Ok(vec![shard]);
        }
        let shards = self.layout_for((self.read)(query.clone())).await?.shards;
        Ok(split(&query, shards).into_iter().flatten().map(|(shard, _)| shard).collect())
    }
}

/// The part of a list that one shard has.
struct ShardListing<'a> {
    client: Client,
    prefix: &'a str,
    selector: &'a Selector,
    after: Option<&'a str>,
    most: usize,
    page_rows: u32,
}

impl ShardListing<'_> {
    async fn read(self) -> Result<KeyList, CallError> {
        let (mut all, mut is_one_moment) = (self.page_after(&[]).await?, true);
        while all.more && all.rows.len() < self.most {
            let next = self.page_after(&all.rows).await?;
            if is_one_moment && next.read.revision != all.read.revision {
                match self.watch(all.read).await? {
                    Some(page) => return Ok(KeyList { page, is_one_moment }),
                    None => is_one_moment = false,
                }
            }
            all.more = next.more;
            all.rows.extend(next.rows);
        }
        Ok(KeyList { page: all, is_one_moment })
    }

    async fn page_after(&self, rows: &[ValueRow]) -> Result<Page<ValueRow>, CallError> {
        let after = rows.last().map(|row| row.key.as_str()).or(self.after);
        let left = u32::try_from(self.most - rows.len()).unwrap_or(u32::MAX);
        let page = self.client.values(self.prefix, after, left.min(self.page_rows).max(1)).await?;
        Ok(Page { more: page.more && !page.rows.is_empty(), ..page })
    }

    /// Returns a watch's listing that is no older than the first page, or `None` if the nodes reject the watch.
    async fn watch(&self, first: ReadMark) -> Result<Option<Page<ValueRow>>, CallError> {
        let (shared, began) = (&self.client.shared, clock::now());
        let start = || self.client.watch(self.selector.clone()).unless_full().start();
        let (mut watch, mut rows, mut listings) = (start(), BTreeMap::new(), 0);
        loop {
            let next = shared.limit(Duration::MAX, async { Ok(watch.next_with_notes().await) }).await?;
            let Ok(watched) = next else { return Ok(None) };
            match watched {
                Watched::Item(WatchItem::Listing(_)) => {
                    // A listing that keeps starting again is never silent, so it needs a limit of its own.
                    let waited = clock::now().since(began);
                    if listings > 1 && waited > shared.given.call_timeout {
                        return Err(shared.diagnosis.unavailable(waited));
                    }
                    listings += 1;
                    rows.clear();
                }
                Watched::Item(WatchItem::Row(event) | WatchItem::Change { event, .. }) => {
                    if event.key.as_deref() > self.after {
                        apply(&mut rows, event);
                    }
                }
                Watched::Item(WatchItem::Listed { cursor }) => {
                    let revision = cursor.revisions.first().map_or(Revision(0), |(_, revision)| *revision);
                    if revision >= first.revision {
                        let read = ReadMark { revision, ..first };
                        return Ok(Some(Page { rows: rows.into_values().collect(), more: false, read }));
                    }
                    // This node lags. A new watch chooses its node at random.
                    shared.runtime.sleep(shared.given.backoff_min).await;
                    watch = start();
                }
                Watched::Item(WatchItem::Progress { .. }) | Watched::Note(_) => {}
            }
        }
    }
}

fn apply(rows: &mut BTreeMap<Key, ValueRow>, event: Event) {
    let Event { key: Some(key), revision, session, owner, what } = event else { return };
    let (created, modified, ending, value) = match what {
        Happened::Stands { created, modified, ending, value } => (created, modified, ending, value),
        Happened::Put { created, value } => (created, revision, false, value),
        Happened::Deleted | Happened::Vanished { .. } => return drop(rows.remove(&key)),
        _ => return,
    };
    rows.insert(key.clone(), ValueRow { key, value, session, owner, created, modified, ending });
}
