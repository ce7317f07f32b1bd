//! The watches of one identity: the task that drives them, with its connections.

use palisade_client_core::{self as core, Input, WatchError, WatchNews, WatchesAction};
pub use palisade_client_core::{WatchFrom, WatchId};
use palisade_types::{Refusal, Selector};
use tokio::sync::mpsc;

use super::{CLIENT, Failure, Identity};
use crate::clock::{self, Alarm};
use crate::config::ClientConfig;
use crate::driver::random;
use crate::error::ConnectError;
use crate::link::Dialer;
use crate::links::{Ended, Links};
use crate::rejections::{AuthenticationError, ShardRejections};
use crate::watch::{NoteItem, WatchItem};

/// Orders taken before what they ask is sent.
const ORDERS_PER_TURN: usize = 1_024;

/// What a watch tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// As from [`crate::Watch`].
    Item(WatchItem),
    /// A note that exists, was written, or was removed.
    Note(NoteItem),
    /// No node serves the watch at present. Its next item says that one does again.
    Broken,
    /// The watch is over.
    Failed(Failure),
}

enum Order {
    Add(WatchId, Selector, WatchFrom),
    Remove(WatchId),
}

/// Any number of watches, on a connection for each thousand in each shard. Each resumes by itself when its node is lost. Dropping
/// this ends them all.
pub struct Watches(mpsc::UnboundedSender<Order>);

impl Watches {
    /// Starts the task on the current tokio runtime. It gives `tell` the news of all watches, and reads on when that
    /// returns.
    ///
    /// # Errors
    /// [`ConnectError::Config`] when the configuration has a fault, or the system gives no timer.
    pub fn start(
        config: &ClientConfig,
        identity: Identity,
        tell: impl FnMut(Vec<(WatchId, News)>) + Send + 'static,
    ) -> Result<Watches, ConnectError> {
        let config = config.clone().settled();
        if let Some(fault) = config.fault() {
            return Err(ConnectError::Config(fault));
        }
        let unfit = |error: &dyn std::error::Error| ConnectError::Config(error.to_string());
        let seed = random().map(u64::from_le_bytes).map_err(|error| unfit(&error))?;
        let alarm = Alarm::new().map_err(|error| unfit(&error))?;
        let mut core = core::Watches::new(config.for_core(), seed).map_err(|error| unfit(&error))?;
        core.allow_side_links(config.side_links(*CLIENT));
        let links = Links::new(Dialer::for_identity(&config, identity));
        let (orders, inbox) = mpsc::unbounded_channel();
        let task =
            Task { core, links, rejections: ShardRejections::new(&config.endpoints), news: Vec::new() };
        tokio::spawn(task.run(inbox, alarm, tell));
        Ok(Watches(orders))
    }

    /// Begins a watch, under a number that was never used here.
    pub fn add(&self, id: WatchId, selector: Selector, from: WatchFrom) {
        // The task ends only with its runtime.
        let _ = self.0.send(Order::Add(id, selector, from));
    }

    /// Ends a watch. News of it that are under way still come.
    pub fn remove(&self, id: WatchId) {
        let _ = self.0.send(Order::Remove(id));
    }
}

struct Task {
    core: core::Watches,
    links: Links,
    rejections: ShardRejections,
    news: Vec<(WatchId, News)>,
}

impl Task {
    async fn run(
        mut self,
        mut inbox: mpsc::UnboundedReceiver<Order>,
        mut alarm: Alarm,
        mut tell: impl FnMut(Vec<(WatchId, News)>),
    ) {
        let mut orders = Vec::new();
        while alarm.set(self.core.next_deadline()).is_ok() {
            tokio::select! {
                ended = self.links.deliver(&mut self.core) => self.note_end(ended),
                Ok(()) = alarm.rung() => self.core.handle(clock::now(), Input::Tick),
                count = inbox.recv_many(&mut orders, ORDERS_PER_TURN) => {
                    if count == 0 {
                        return;
                    }
                    let now = clock::now();
                    orders.drain(..).for_each(|order| match order {
                        Order::Add(id, selector, from) => self.core.add(now, id, selector, from),
                        Order::Remove(id) => self.core.remove(now, id),
                    });
                }
            }
            self.act();
            if !self.news.is_empty() {
                tell(std::mem::take(&mut self.news));
                // A long listing must leave the thread to its readers, and to renewals.
                tokio::task::yield_now().await;
            }
        }
    }

    fn note_end(&mut self, ended: Option<Ended>) {
        if let Some((endpoint, end)) = ended {
            let rejection = self.rejections.of(self.core.shard_at(&endpoint)).ended(&endpoint, &end);
            self.reject(rejection);
        }
    }

    fn act(&mut self) {
        while let Some(action) = self.core.poll_action() {
            match action {
                WatchesAction::Dial { link, endpoint } => self.links.dial(link, endpoint, &self.core),
                WatchesAction::Hangup { link } => self.links.hang_up(link),
                WatchesAction::Send { link, bytes } => self.links.send(link, bytes, &self.core),
                WatchesAction::LinkUp { endpoint } => {
                    self.rejections.of(self.core.shard_at(&endpoint)).admitted(&endpoint)
                }
                WatchesAction::News(id, news) => self.news.push((id, news.into())),
                WatchesAction::LinkDown { endpoint, error } => {
                    tracing::debug!(endpoint, ?error, "watches lost their connection");
                    let rejection = self.rejections.of(self.core.shard_at(&endpoint)).left(&endpoint, &error);
                    self.reject(rejection);
                }
            }
        }
    }

    /// Ends all watches once authentication has failed for good.
    fn reject(&mut self, rejection: Option<AuthenticationError>) {
        let Some(failure) = rejection.map(Failure::from) else { return };
        let all = self.core.clear(clock::now());
        self.news.extend(all.into_iter().map(|id| (id, News::Failed(failure.clone()))));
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
