//! The thread that reads the files: for this node's searches, and for the copies of peers.

use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;

use palisade_shard::history::file::Header;
use palisade_shard::history::{Giver, Lack, Message, Search};
use palisade_types::{NodeId, Revision};

use super::{Shared, Visitor};

pub(super) enum Read {
    Search(Box<Search>, Visitor),
    Give { to: NodeId, lacks: Vec<Lack>, since_ms: u64, upto: Revision },
}

/// Each read comes with the files as the writer had them. A header stays true unless its file is damaged.
pub(super) fn run(shared: &Shared, reads: Receiver<(Read, Vec<Header>)>) {
    let mut giver = Giver::default();
    let load = &mut |file: &Header| {
        let bytes = shared.settings.load(file);
        if file.read(bytes.as_deref().unwrap_or_default(), |_| ()) != *file {
            shared.suspects().insert(file.name(), *file);
        }
        bytes
    };
    for (read, files) in reads {
        match read {
            Read::Search(mut search, visitor) => {
                search.run(&files, load);
                shared.answer(*search, visitor, Search::reply);
            }
            Read::Give { to, lacks, since_ms, upto } => {
                let piece = giver.give(&lacks, since_ms, &files, load).map(Box::new);
                shared.questions.fetch_sub(1, Ordering::Relaxed);
                shared.tell(to, &piece.map_or(Message::Nothing { upto }, Message::Piece));
            }
        }
    }
}
