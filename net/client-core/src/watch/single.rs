//! One watch, as the case of many.

use palisade_types::{Actor, Cursor, Mutants, Selector, ShardId, Time};

use super::{WatchAction, WatchEvent, WatchFrom, WatchId, WatchNews, Watches};
use crate::channel::{Owner, drive, driven};
use crate::config::{CoreConfig, NoEndpoints};
use crate::io::Output;

const ID: WatchId = WatchId(1);

/// A watch with connections of its own. An application that does not read it holds up nothing else: the I/O driver then
/// stops reading, and the server makes do. Where the nodes have no room for it, it waits.
#[derive(Debug)]
pub struct Watch {
    watches: Watches,
    /// Of the item or note that was polled last.
    actor: Option<Actor>,
}

driven!(Watch, watches => WatchEvent);

impl Watch {
    /// A watch that has not begun. The seed is for jitter, and for which node is asked first.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(
        config: CoreConfig,
        selector: Selector,
        from: WatchFrom,
        seed: u64,
        now: Time,
    ) -> Result<Watch, NoEndpoints> {
        let mut watches = Watches::new(config, seed)?;
        watches.subscriptions.is_single = true;
        watches.add(now, ID, selector, from);
        Ok(Watch { watches, actor: None })
    }

    /// For the simulator. Call it before the first input.
    #[doc(hidden)]
    pub fn set_mutants(&mut self, mutants: Mutants) {
        self.watches.set_mutants(mutants);
    }

    /// Where to go on, as far as is known.
    pub fn cursor(&self) -> Option<Cursor> {
        self.watches.cursor(ID)
    }

    /// The first of [`Watch::endpoints`].
    pub fn endpoint(&self) -> Option<&str> {
        self.endpoints().next().map(|(_, endpoint)| endpoint)
    }

    /// The endpoint of each shard's connection, once the node there has accepted the hello.
    pub fn endpoints(&self) -> impl Iterator<Item = (ShardId, &str)> {
        self.watches.channel.peers().map(|(shard, endpoint, _)| (shard, endpoint))
    }

    /// As [`Watches::shard_at`].
    pub fn shard_at(&self, endpoint: &str) -> ShardId {
        self.watches.shard_at(endpoint)
    }

    /// The owner of the session in the item or note that [`Watch::poll_action`] returned last, if it has a name.
    pub fn actor(&self) -> Option<&Actor> {
        self.actor.as_ref()
    }

    /// [`crate::Driven::poll`] at the time of the last input.
    pub fn poll_action(&mut self) -> Option<WatchAction> {
        let now = self.watches.channel.now;
        loop {
            let WatchEvent { news, actor, .. } = match drive::poll(&mut self.watches, now)? {
                Output::Dial { link, endpoint } => return Some(WatchAction::Dial { link, endpoint }),
                Output::Hangup { link } => return Some(WatchAction::Hangup { link }),
                Output::Send { link, bytes } => return Some(WatchAction::Send { link, bytes }),
                Output::Down { endpoint, error, .. } => {
                    return Some(WatchAction::LinkDown { endpoint, error });
                }
                Output::Up { .. } => continue,
                Output::Event(event) => event,
            };
            let action = match news {
                WatchNews::Item(item) => WatchAction::Item(item),
                WatchNews::Note(note) => WatchAction::Note(note),
                WatchNews::Failed(error) => return Some(WatchAction::Failed(error)),
                WatchNews::Broken => continue,
            };
            self.actor = actor;
            return Some(action);
        }
    }
}
