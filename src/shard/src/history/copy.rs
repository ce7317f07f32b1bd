//! Copying between nodes. A node lists what it lacks, and a peer answers with one piece of that.
//!
//! The files are the only record of the progress, so a copy continues after a restart, and with any peer.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{NodeId, Revision, Time};
use palisade_wire::BODY_BYTES_MAX;

use super::catalog::Lack;
use super::file::{Header, Load, Piece, Span, put_encoded, tenures};
use super::stream::Stream;

/// A piece ends with the revision at which it reaches this size. Messages of Raft wait behind a piece on the same link.
const PIECE_BYTES: usize = 64 << 10;
/// The rest after each piece, which limits a copy to about 30 MB per second.
const REST: Duration = Duration::from_millis(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// When a peer that is behind is asked again.
const SOON: Duration = Duration::from_millis(200);
/// A peer that is silent or behind for so long counts as having nothing. Such peers are asked again after this time.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Peer {
    ask_at: Time,
    /// The stream of its last piece, so it has nothing more valuable.
    offers: Option<Stream>,
    stalled_since: Option<Time>,
    is_exhausted: bool,
}

/// Decides which peer is asked, and when. One question is open at a time.
#[derive(Default)]
pub struct Copier {
    peers: BTreeMap<NodeId, Peer>,
    asked: Option<NodeId>,
    /// The end of the wait for an answer, or of the rest after a piece.
    busy_until: Time,
}

impl Copier {
    pub fn set_peers(&mut self, linked: &[NodeId]) {
        self.peers.retain(|node, _| linked.contains(node));
        linked.iter().for_each(|node| _ = self.peers.entry(*node).or_default());
    }

    /// The node has a new gap. The answer to an open question says nothing about that gap.
    pub fn start_over(&mut self) {
        self.peers.values_mut().for_each(|peer| *peer = Peer::default());
        (self.asked, self.busy_until) = (None, Time::ZERO);
    }

    /// Whether a peer may have something that this node lacks.
    pub fn is_copying(&self) -> bool {
        self.peers.values().any(|peer| !peer.is_exhausted)
    }

    pub fn next_deadline(&self) -> Time {
        self.peers.values().map(|peer| peer.ask_at).min().unwrap_or(Time::FAR).max(self.busy_until)
    }

    /// The peer to ask now.
    pub fn ask(&mut self, now: Time) -> Option<NodeId> {
        if now < self.busy_until {
            return None;
        }
        if let Some(silent) = self.asked {
            self.put_off(now, silent, 2 * ANSWER_WITHIN, false);
        }
        let due = self.peers.iter().filter(|(_, peer)| peer.ask_at <= now);
        self.asked = Some(*due.min_by_key(|(_, peer)| peer.offers)?.0);
        self.busy_until = now + ANSWER_WITHIN;
        self.asked
    }

    pub fn on_piece(&mut self, now: Time, from: NodeId, stream: Stream) {
        if self.asked == Some(from) {
            (self.asked, self.busy_until) = (None, now + REST);
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            *peer = Peer { offers: Some(stream), ..Peer::default() };
        }
    }

    /// A peer has nothing to give. That is not final if the peer has yet to write the revisions in question.
    pub fn on_nothing(&mut self, now: Time, from: NodeId, is_final: bool) {
        if self.asked == Some(from) {
            self.put_off(now, from, SOON, is_final);
        }
    }

    fn put_off(&mut self, now: Time, node: NodeId, pause: Duration, is_final: bool) {
        (self.asked, self.busy_until) = (None, now);
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.is_exhausted |= is_final || now >= *peer.stalled_since.get_or_insert(now) + PATIENCE;
            (peer.ask_at, peer.offers) = (now + if peer.is_exhausted { PATIENCE } else { pause }, None);
        }
    }
}

/// Cuts pieces for other nodes.
#[derive(Default)]
pub struct Giver {
    /// The file that was read last, its intact stretch and its rows. The next piece usually comes from there too.
    last: Option<(Header, Span, Vec<u8>)>,
}

impl Giver {
    /// The first piece that fills some of the lacks, from a file that ends at `since_ms` or later.
    pub fn give(&mut self, lacks: &[Lack], since_ms: u64, files: &[Header], load: Load<'_>) -> Option<Piece> {
        for lack in lacks {
            let helps = |Header { stream, span, .. }: &&Header| {
                *stream == lack.stream
                    && span.after < lack.upto
                    && lack.after < span.upto
                    && span.upto_ms >= since_ms
            };
            for file in files.iter().filter(helps) {
                self.last.take_if(|(known, ..)| known != file);
                let (_, intact, rows) = self.last.get_or_insert_with(|| {
                    let (intact, rows) = file.rows(&load(file).unwrap_or_default());
                    (*file, intact, rows)
                });
                let (mut after, upto) = (lack.after.max(intact.after), lack.upto.min(intact.upto));
                while after < upto {
                    let (span, rows) = cut(*intact, rows, after, upto);
                    if rows.len() < BODY_BYTES_MAX - 1_024 {
                        return Some(Piece { stream: file.stream, span, omitted: file.omitted, rows });
                    }
                    // One command has ended more grants than a frame holds, so this stretch remains a gap.
                    after = span.upto;
                }
            }
        }
        self.last = None;
        None
    }
}

/// The first rows of a file after a revision. Within the file, only the rows tell the dates of revisions.
fn cut(file: Span, all: &[u8], after: Revision, upto: Revision) -> (Span, Vec<u8>) {
    let mut span = Span { upto, upto_ms: file.after_ms, ..Span::empty(after) };
    let (mut rows, mut first_ms) = (Vec::new(), None);
    for (head, row) in tenures(all) {
        let revision = head.position.revision;
        if revision > after {
            first_ms.get_or_insert(head.until_ms);
            if revision > span.upto {
                break;
            }
            put_encoded(&mut rows, row);
            span.earliest_ms = span.earliest_ms.min(head.from_ms);
            if rows.len() >= PIECE_BYTES {
                span.upto = revision;
            }
        }
        span.upto_ms = span.upto_ms.max(head.until_ms);
    }
    span.after_ms = if after == file.after { file.after_ms } else { first_ms.unwrap_or(file.upto_ms) };
    if span.upto == file.upto {
        span.upto_ms = file.upto_ms;
    }
    (span, rows)
}
