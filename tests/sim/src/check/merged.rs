//! The watch rules for a watch of any number of shards: each shard's share of the items must be a correct [`Stream`] of
//! that shard's log. Only W8 differs, because all shards list again if one must.

use palisade_client_core::{NoteItem, WatchItem};
use palisade_types::shards::{all_shards, shard_of};
use palisade_types::{Cursor, Event, Selector, ShardId};

use super::watches::{Committed, Stream};
use super::{Checked, Violation, demand};

/// What one watch has been told. Its methods take the committed logs of all shards, in their order.
#[derive(Debug)]
pub(crate) struct Merged {
    streams: Vec<(ShardId, Stream)>,
}

impl Merged {
    /// A watch that has no cursor yet.
    pub(crate) fn new(selector: &Selector, shards: u32) -> Merged {
        let has_some = |shard: &ShardId| match selector {
            Selector::Key(key) => shard_of(key, shards) == *shard,
            _ => true,
        };
        let stream = |shard| (shard, Stream::new(selector.clone(), None));
        Merged { streams: all_shards(shards).filter(has_some).map(stream).collect() }
    }

    fn each<'a>(
        &'a mut self,
        logs: &'a [Committed],
    ) -> impl Iterator<Item = (ShardId, &'a mut Stream, &'a Committed)> {
        self.streams.iter_mut().map(|(shard, stream)| (*shard, stream, &logs[shard.0 as usize]))
    }

    /// As [`Stream::restart`].
    pub(crate) fn restart(&mut self, logs: &[Committed], cursor: &Cursor) {
        for (shard, stream, log) in self.each(logs) {
            stream.restart(log, cursor.revision(shard).unwrap_or_default());
        }
    }

    /// As [`Stream::keeps`]. An election lies in one shard.
    pub(crate) fn keeps(&self, cursor: Option<Cursor>) -> Option<Cursor> {
        self.streams[0].1.keeps(cursor)
    }

    /// As [`Stream::observed`].
    pub(crate) fn observed(&self) -> u64 {
        self.streams[0].1.observed()
    }

    pub(crate) fn on_item(&mut self, logs: &[Committed], item: &WatchItem) -> Checked {
        match item {
            WatchItem::Listing(why) => {
                let is_needed = self.each(logs).any(|(_, stream, log)| stream.may_list(log, *why));
                demand(is_needed, "W8", || format!("a watch begins anew ({why:?}) without need: {self:?}"))?;
            }
            WatchItem::Row(event) => return self.on_event(logs, event, item, None),
            WatchItem::Change { event, cursor, .. } => {
                return self.on_event(logs, event, item, cursor.as_ref());
            }
            WatchItem::Listed { .. } | WatchItem::Progress { .. } => {}
        }
        self.each(logs).try_for_each(|(_, stream, log)| stream.on_item(log, item))
    }

    /// An item of one shard. Its cursor marks the progress of the others.
    fn on_event(
        &mut self,
        logs: &[Committed],
        event: &Event,
        item: &WatchItem,
        cursor: Option<&Cursor>,
    ) -> Checked {
        // A free key and a lasting key name no session.
        let of = match (&self.streams[..], &event.key) {
            ([(only, _)], _) => *only,
            (_, Some(key)) if event.is_lasting() => shard_of(key, logs.len() as u32),
            _ => event.session.shard,
        };
        for (_, stream, log) in self.each(logs).filter(|(shard, ..)| *shard != of) {
            cursor.map_or(Ok(()), |cursor| stream.on_passing_cursor(log, cursor))?;
        }
        let own = self.each(logs).find(|(shard, ..)| *shard == of);
        let (_, stream, log) =
            own.ok_or_else(|| Violation::new("W1", format!("{item:?} was not asked for")))?;
        stream.on_item(log, item)
    }

    /// Only the world of one shard has notes.
    pub(crate) fn on_note(&mut self, logs: &[Committed], item: &NoteItem) -> Checked {
        self.each(logs).try_for_each(|(_, stream, log)| stream.on_note(log, item))
    }

    /// As [`Stream::finish`].
    pub(crate) fn finish(&self, logs: &[Committed]) -> Checked {
        self.streams.iter().try_for_each(|(shard, stream)| stream.finish(&logs[shard.0 as usize]))
    }
}

#[cfg(test)]
mod tests {
    use palisade_client_core::Listing;
    use palisade_types::{ClusterIdentity, Revision};

    use super::*;
    use crate::nodes::node::{SHARD, limits};

    #[test]
    fn a_stream_that_begins_anew_without_need_is_found() {
        let logs = [Committed::new(limits(), SHARD, 16)];
        let rule =
            |watch: &mut Merged, why| watch.on_item(&logs, &WatchItem::Listing(why)).map_err(|e| e.rule);
        for why in [Listing::Asked, Listing::Interrupted, Listing::Compacted, Listing::Lagged] {
            let mut known = Merged::new(&Selector::Keys, 1);
            known.restart(&logs, &Cursor::new(ClusterIdentity(1), SHARD, Revision(0)));
            assert_eq!(rule(&mut known, why), Err("W8"), "{why:?}");
        }
        let mut new = Merged::new(&Selector::Keys, 1);
        assert_eq!(rule(&mut new, Listing::Interrupted), Err("W8"));
        assert_eq!(rule(&mut new, Listing::Asked), Ok(()));
        assert_eq!(rule(&mut new, Listing::Interrupted), Ok(()), "the connection broke before it was whole");
        assert_eq!(rule(&mut new, Listing::Asked), Err("W8"));
    }
}
