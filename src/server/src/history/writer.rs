//! The thread that owns the files. It records, deletes, copies what the node lacks, and passes reads on to the reader.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::history::file::Header;
use palisade_shard::history::{Copier, Message, Stream};
use palisade_types::{NodeId, Revision, Time};

use super::reader::Read;
use super::store::Store;
use super::{Shared, Work};
use crate::disk::free_bytes;
use crate::repair::report_damage;

/// How often the selections are written, old files are deleted, and the free space is checked.
const TIDY_EVERY: Duration = Duration::from_secs(1);
/// So many questions of peers may wait for the reader. Further questions get no answer.
pub(super) const QUESTIONS_MAX: usize = 32;

struct Writer<'a> {
    shared: &'a Shared,
    reads: Sender<(Read, Vec<Header>)>,
    /// The first slice says which cluster this is. Until then nothing is written, so the directory still counts as unused.
    store: Option<Store>,
    copier: Copier,
    next_tidy: Time,
}

pub(super) fn run(shared: &Shared, waiting: &Receiver<Work>, reads: Sender<(Read, Vec<Header>)>) {
    let mut writer = Writer { shared, reads, store: None, copier: Copier::default(), next_tidy: Time::ZERO };
    loop {
        match waiting.recv_timeout(writer.look_after(clock::now()).since(clock::now())) {
            Ok(work) => {
                let cost = work.cost();
                writer.take(work);
                shared.waiting_bytes.fetch_sub(cost, Ordering::Relaxed);
            }
            // Only when no slice waits.
            Err(RecvTimeoutError::Timeout) => writer.store.iter_mut().for_each(Store::sift_next_file),
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

impl Writer<'_> {
    fn take(&mut self, work: Work) {
        match work {
            Work::Append(slice) => {
                let open = || Store::open(self.shared.settings.clone(), slice.cluster);
                self.store.get_or_insert_with(open).append(slice);
            }
            Work::Search(search, visitor) => self.pass(Read::Search(search, visitor)),
            Work::Hear(from, bytes) => match Message::decode(&bytes) {
                Ok(message) => self.hear(from, message),
                Err(error) => {
                    tracing::error!(peer = %from, %error, "a peer sent a malformed history message")
                }
            },
            Work::Peers(peers) => self.copier.set_peers(&peers),
        }
    }

    fn hear(&mut self, from: NodeId, message: Message) {
        match message {
            Message::Lacks { .. } if self.shared.questions.load(Ordering::Relaxed) >= QUESTIONS_MAX => {}
            Message::Lacks { since_ms, lacks } => {
                let without_store = Revision(if self.shared.settings.is_on() { 0 } else { u64::MAX });
                let upto = self.store.as_ref().map_or(without_store, Store::settled);
                self.shared.questions.fetch_add(1, Ordering::Relaxed);
                self.pass(Read::Give { to: from, lacks, since_ms, upto });
            }
            Message::Piece(piece) => {
                if self.store.as_mut().is_some_and(|store| store.fill(&piece)) {
                    self.copier.on_piece(clock::now(), from, piece.stream);
                } else {
                    self.copier.on_nothing(clock::now(), from, false);
                }
            }
            Message::Nothing { upto } => {
                let is_final = self.store.iter().flat_map(Store::lacks).all(|lack| lack.upto <= upto);
                self.copier.on_nothing(clock::now(), from, is_final);
            }
        }
    }

    fn pass(&self, read: Read) {
        let files = self.store.iter().flat_map(|store| store.catalog.files()).copied().collect();
        // The reader runs as long as this thread.
        let _ = self.reads.send((read, files));
    }

    /// Does what is due, and returns when to come again.
    fn look_after(&mut self, now: Time) -> Time {
        let (Some(store), Shared { settings, metrics, stop, .. }) = (&mut self.store, self.shared) else {
            return Time::FAR;
        };
        if !self.shared.suspects().is_empty() {
            // This comes first, so that the status never calls a damaged history complete.
            metrics.history_copying.set(1);
            let suspects = std::mem::take(&mut *self.shared.suspects());
            suspects.values().for_each(|file| store.verify(file));
        }
        if let Some(what) = store.disk_damage.take() {
            report_damage(&settings.shard_dir, metrics, &what);
        }
        let today_ms = self.shared.today_ms.get();
        if now >= self.next_tidy {
            self.next_tidy = now + TIDY_EVERY;
            store.tidy(today_ms, free_bytes(&settings.shard_dir));
        }
        let reach = |since_ms: Option<u64>| since_ms.map_or(0, |ms| today_ms.saturating_sub(ms) / 1_000);
        metrics.history_bytes.set(store.catalog.bytes());
        metrics.history_reach.set(reach(store.catalog.since_ms(Stream::ALL)));
        metrics.history_notable_reach.set(reach(store.catalog.notable_since_ms()));
        stop.set(store.stop().map_or(0, |stop| stop as u64));
        if store.has_unsifted_files {
            return now;
        }
        if std::mem::take(&mut store.has_new_gap) {
            self.copier.start_over();
        }
        while let Some(peer) = self.copier.ask(now) {
            let (since_ms, lacks) = (today_ms.saturating_sub(settings.age_max_ms), store.lacks());
            if lacks.is_empty() {
                self.copier.on_nothing(now, peer, true);
            } else {
                self.shared.tell(peer, &Message::Lacks { since_ms, lacks });
            }
        }
        // A node that has applied nothing does not know yet what it will lack.
        metrics.history_copying.set((self.copier.is_copying() || store.end == Revision(0)).into());
        self.next_tidy.min(self.copier.next_deadline())
    }
}
