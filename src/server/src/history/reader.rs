//! The thread that reads the files: for this node's searches, and for the searches and copies of peers.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};

use palisade_os::clock;
use palisade_shard::history::file::Header;
use palisade_shard::history::{Giver, Lack, Merges, Message, Question, Search};
use palisade_types::history::HistoryPage;
use palisade_types::{ClusterIdentity, NodeId, Revision, Time};

use super::{Shared, Visitor};

/// The files as the writer had them, or `None` if the history is off. A header stays true unless its file is damaged.
pub(super) type Files = Option<Vec<Header>>;

pub(super) enum Read {
    Search { search: Box<Search>, visitor: Visitor, files: Files, peers: Vec<NodeId> },
    Merge { from: NodeId, number: u64, page: HistoryPage },
    Answer { to: NodeId, number: u64, question: Question, files: Files },
    Give { to: NodeId, lacks: Vec<Lack>, since_ms: u64, files: Files, upto: Revision },
}

/// Each read comes with the time at which it was queued. By that clock, a page that waits here is not late.
pub(super) fn run(shared: &Shared, reads: &Receiver<(Time, Read)>, seed: u64) {
    let (mut merges, mut giver) = (Merges::new(seed), Giver::default());
    loop {
        let reached = match reads.recv_timeout(merges.next_deadline().since(clock::now())) {
            Ok((queued, read)) => {
                serve(shared, read, &mut merges, &mut giver);
                queued
            }
            Err(RecvTimeoutError::Timeout) => clock::now(),
            Err(RecvTimeoutError::Disconnected) => return,
        };
        for (search, visitor) in merges.finished(reached) {
            shared.answer(search, visitor, Search::reply);
        }
    }
}

fn serve(shared: &Shared, read: Read, merges: &mut Merges<Visitor>, giver: &mut Giver) {
    let load = &mut |file: &Header| {
        let bytes = shared.settings.load(file);
        if file.read(bytes.as_deref().unwrap_or_default(), |_| ()) != *file {
            shared.suspects().insert(file.name(), *file);
        }
        bytes
    };
    let (to, answer) = match read {
        Read::Search { mut search, visitor, files, peers } => {
            search.run(files.as_deref(), load);
            if let Some(question) = merges.begin(clock::now(), *search, visitor, &peers) {
                peers.iter().for_each(|peer| shared.tell(*peer, &question));
            }
            return;
        }
        Read::Merge { from, number, page } => return merges.hear(from, number, page),
        Read::Answer { to, number, question, files } => {
            // Only members of one cluster have links, so the page need not name the cluster.
            let mut page = HistoryPage::empty(ClusterIdentity(0), shared.node);
            question.answer(&mut page, files.as_deref(), load);
            (to, Message::Page(number, page))
        }
        Read::Give { to, lacks, since_ms, files, upto } => {
            let piece = giver.give(&lacks, since_ms, &files.unwrap_or_default(), load);
            (to, piece.map_or(Message::Nothing { upto }, |piece| Message::Piece(Box::new(piece))))
        }
    };
    shared.questions.fetch_sub(1, Ordering::Relaxed);
    shared.tell(to, &answer);
}
