//! The keeper of a shard's history (`docs/internals/history.md`). One thread writes the files and another reads them, so
//! a search never delays the recording. The core waits for neither, and none of their errors ends the node.

mod reader;
mod store;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use palisade_listener::metrics::Metric;
use palisade_shard::history::file::Header;
use palisade_shard::history::{Job, Message, Search, Slice};
use palisade_types::history::{HistoryStatus, HistoryStop};
use palisade_types::{NodeId, Reply};
use tokio::sync::oneshot;

pub(crate) use self::store::Settings;
use crate::inbox::{Event, Inbox};
use crate::metrics::Metrics;
use crate::views::CoreView;

/// So many bytes may wait for the writer. Further slices are dropped, and become a gap.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// What any work for the writer counts beside its bytes.
const WORK_COST: usize = 256;
/// So many searches may be under way.
const WAITING_SEARCHES_MAX: usize = 8;

/// An answer goes to this visitor of the admin port, or else to the core's inbox.
type Visitor = Option<oneshot::Sender<Reply>>;

/// All work passes the writer, so a search finds every slice that came before it.
enum Work {
    Append(Slice),
    Search(Box<Search>, Visitor),
    /// An encoded [`Message`].
    Hear(NodeId, Vec<u8>),
    /// The peers that can be asked.
    Peers(Vec<NodeId>),
}

impl Work {
    fn cost(&self) -> usize {
        match self {
            Work::Append(Slice { rows: bytes, .. }) | Work::Hear(_, bytes) => WORK_COST + bytes.capacity(),
            Work::Search(..) | Work::Peers(_) => WORK_COST,
        }
    }
}

/// What the core and both threads use.
struct Shared {
    settings: Settings,
    inbox: Arc<Inbox>,
    metrics: Arc<Metrics>,
    waiting_bytes: AtomicUsize,
    searches: AtomicUsize,
    /// The questions of peers that wait for the reader.
    questions: AtomicUsize,
    /// The files that the reader could not read in full, by name, until the writer has checked them.
    suspects: Mutex<BTreeMap<String, Header>>,
    /// The number of the writer's [`HistoryStop`], or 0.
    stop: Metric,
    /// The date on which the voters agree. A wrong wall clock would falsify ages, and delete files early.
    today_ms: Metric,
}

impl Shared {
    fn suspects(&self) -> MutexGuard<'_, BTreeMap<String, Header>> {
        self.suspects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tell(&self, peer: NodeId, message: &Message) {
        self.inbox.send(Event::ForKeeper(peer, message.encode(self.settings.shard)));
    }

    fn answer(&self, search: Search, visitor: Visitor, reply: fn(Search) -> Reply) {
        self.searches.fetch_sub(1, Ordering::Relaxed);
        match visitor {
            // The visitor may have given up.
            Some(visitor) => drop(visitor.send(reply(search))),
            None => self.inbox.send(Event::Searched(search.conn, search.id, Box::new(reply(search)))),
        }
    }
}

/// The core's end. The threads end when this is dropped. If the history is off, they only tell peers that there is
/// nothing to copy.
pub(crate) struct Keeper {
    work: Sender<Work>,
    shared: Arc<Shared>,
}

impl Keeper {
    /// # Errors
    /// When a thread cannot be started.
    pub(crate) fn start(view: &CoreView, settings: Settings) -> io::Result<Keeper> {
        let ((work, to_write), (reads, to_read)) = (channel(), channel());
        view.metrics.history_copying.set(settings.is_on().into());
        let shared = Arc::new(Shared {
            settings,
            inbox: Arc::clone(&view.inbox),
            metrics: Arc::clone(&view.metrics),
            waiting_bytes: 0.into(),
            searches: 0.into(),
            questions: 0.into(),
            suspects: Mutex::default(),
            stop: Metric::default(),
            today_ms: Metric::default(),
        });
        let thread = |job| std::thread::Builder::new().name(view.thread_name(job));
        let (writing, reading) = (Arc::clone(&shared), Arc::clone(&shared));
        thread("history").spawn(move || writer::run(&writing, &to_write, reads))?;
        thread("history-read").spawn(move || reader::run(&reading, to_read))?;
        Ok(Keeper { work, shared })
    }

    /// Passes a job on without waiting. `visitor` is taken if the job is a search.
    pub(crate) fn take(&self, job: Job, visitor: &mut Visitor) {
        match job {
            Job::Append(_) if self.is_behind() => self.shared.metrics.history_dropped.one(),
            Job::Append(slice) => self.send(Work::Append(slice)),
            Job::Search(search) => {
                if self.shared.searches.fetch_add(1, Ordering::Relaxed) >= WAITING_SEARCHES_MAX
                    || self.is_behind()
                {
                    self.shared.answer(*search, visitor.take(), Search::give_up);
                } else {
                    self.send(Work::Search(search, visitor.take()));
                }
            }
        }
    }

    /// Passes on the message of a peer's keeper, which copes with a lost message.
    pub(crate) fn hear(&self, from: NodeId, message: &[u8]) {
        if !self.is_behind() {
            self.send(Work::Hear(from, message.to_vec()));
        }
    }

    pub(crate) fn set_date(&self, today_ms: u64) {
        self.shared.today_ms.set(today_ms);
    }

    pub(crate) fn set_peers(&self, peers: Vec<NodeId>) {
        self.send(Work::Peers(peers));
    }

    /// `None` if the history is off.
    pub(crate) fn status(&self) -> Option<HistoryStatus> {
        let (metrics, mut status) = (&self.shared.metrics, HistoryStatus::default());
        status.bytes = metrics.history_bytes.get();
        status.reach_s = metrics.history_reach.get();
        status.notable_reach_s = metrics.history_notable_reach.get();
        status.is_copying = !self.shared.suspects().is_empty() || metrics.history_copying.get() > 0;
        status.stopped = self.stop();
        self.shared.settings.is_on().then_some(status)
    }

    /// The core works this out, because a writer that hangs cannot say so.
    pub(crate) fn stop(&self) -> Option<HistoryStop> {
        let slow = self.is_behind().then_some(HistoryStop::DiskSlow);
        slow.or(HistoryStop::numbered(self.shared.stop.get() as u8))
    }

    fn is_behind(&self) -> bool {
        self.shared.waiting_bytes.load(Ordering::Relaxed) >= WAITING_BYTES_MAX
    }

    fn send(&self, work: Work) {
        self.shared.waiting_bytes.fetch_add(work.cost(), Ordering::Relaxed);
        // The threads run as long as this end lives.
        let _ = self.work.send(work);
    }
}
