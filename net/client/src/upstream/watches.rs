//! The watches of one identity: the task that drives them, with its connections.

use palisade_client_core::{self as core, WatchError, WatchEvent, WatchNews};
pub use palisade_client_core::{WatchFrom, WatchId};
use palisade_types::{Cursor, Diagnostic, Refusal, Selector, Time};
use tokio::sync::mpsc;

use super::Identity;
use super::failure::Failure;
use super::task::{ORDERS_PER_TURN, connect};
use crate::errors::error::ConnectError;
use crate::settings::config::ClientConfig;
use crate::system::clock;
use crate::transport::diagnosis::Diagnosis;
use crate::transport::links::{Links, Notice};
use crate::watch::{NoteItem, WatchItem};

/// An event from a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// An item of the kind that [`crate::Watch`] yields.
    Item(WatchItem),
    /// A note that exists, was written, or was removed.
    Note(NoteItem),
    /// No node is serving the watch. The next item indicates that the watch has resumed.
    Broken,
    /// The watch has ended with this error.
    Failed(Failure),
}

enum Order {
    Add(WatchId, Selector, WatchFrom),
    AddListing(WatchId, Selector, Cursor),
    Remove(WatchId),
}

/// Any number of watches, with one connection per thousand watches in each shard. A watch resumes automatically when
/// its node fails. Dropping this value ends all the watches.
pub struct Watches(mpsc::UnboundedSender<Order>, Diagnosis);

impl Watches {
    /// Starts the task on the current tokio runtime. The task passes the events of all watches to `tell`, and reads
    /// more only after `tell` returns.
    ///
    /// # Errors
    /// Returns [`ConnectError::Config`] if the configuration is invalid, and [`ConnectError::System`] if the operating
    /// system cannot provide a timer.
    pub fn start(
        config: &ClientConfig,
        identity: Identity,
        tell: impl FnMut(Vec<(WatchId, News)>) + Send + 'static,
    ) -> Result<Watches, ConnectError> {
        let (watches, links) = connect(config, identity, core::Watches::new)?;
        let (orders, inbox) = mpsc::unbounded_channel();
        let diagnosis = links.diagnosis.clone();
        tokio::spawn(run(watches, links, inbox, tell));
        Ok(Watches(orders, diagnosis))
    }

    /// Returns the words of a node that has just rejected a connection for lack of room, or because of a quota.
    pub fn rejection_at_limit(&self) -> Option<Diagnostic> {
        self.1.was_just_full().then(|| self.1.text())
    }

    /// Starts a watch. `id` must not have been used with this value before.
    pub fn add(&self, id: WatchId, selector: Selector, from: WatchFrom) {
        // The task ends only with its runtime.
        let _ = self.0.send(Order::Add(id, selector, from));
    }

    /// Starts a watch with a listing that is not older than `floor`.
    pub fn add_listing(&self, id: WatchId, selector: Selector, floor: Cursor) {
        let _ = self.0.send(Order::AddListing(id, selector, floor));
    }

    /// Ends a watch. Events that are already in flight are still delivered.
    pub fn remove(&self, id: WatchId) {
        let _ = self.0.send(Order::Remove(id));
    }
}

async fn run(
    mut watches: core::Watches,
    mut links: Links,
    mut inbox: mpsc::UnboundedReceiver<Order>,
    mut tell: impl FnMut(Vec<(WatchId, News)>),
) -> Option<()> {
    let mut orders = Vec::new();
    loop {
        tokio::select! {
            woken = links.wait(&mut watches, Time::FAR, Time::FAR) => woken.ok()?,
            count = inbox.recv_many(&mut orders, ORDERS_PER_TURN) => (count > 0).then_some(())?,
        }
        let (now, mut all) = (clock::now(), Vec::new());
        orders.drain(..).for_each(|order| match order {
            Order::Add(id, selector, from) => watches.add(now, id, selector, from),
            Order::AddListing(id, selector, floor) => watches.add_listing(now, id, selector, floor),
            Order::Remove(id) => watches.remove(now, id),
        });
        while let Some(notice) = links.poll(&mut watches, now) {
            match notice {
                Notice::Event(WatchEvent {
                    id, news: WatchNews::Failed(WatchError::Refused(why)), ..
                }) => {
                    all.push((id, News::Failed(Failure::of_refusal(why, &links.diagnosis))));
                }
                Notice::Event(WatchEvent { id, news, .. }) => all.push((id, news.into())),
                Notice::Rejected(_, error) => {
                    let failed = News::Failed(error.into());
                    all.extend(watches.clear(now).into_iter().map(|id| (id, failed.clone())));
                }
                Notice::Mixed(mixture) => {
                    let failed = News::Failed(Failure::Unavailable(mixture));
                    all.extend(watches.clear(now).into_iter().map(|id| (id, failed.clone())));
                }
                Notice::Up(..) => {}
            }
        }
        if !all.is_empty() {
            tell(all);
            // A long listing must leave the thread to its readers, and to renewals.
            tokio::task::yield_now().await;
        }
    }
}

impl From<WatchNews> for News {
    fn from(news: WatchNews) -> News {
        match news {
            WatchNews::Item(item) => News::Item(item),
            WatchNews::Note(note) => News::Note(note),
            WatchNews::Broken => News::Broken,
            WatchNews::Failed(WatchError::ClusterReset) => {
                News::Failed(Failure::Refused(Refusal::ClusterReset))
            }
            WatchNews::Failed(WatchError::Refused(refusal)) => News::Failed(Failure::Refused(refusal)),
        }
    }
}
