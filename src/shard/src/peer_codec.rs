//! Raft messages as bytes: the opaque body of a peer frame. Little-endian; described in
//! `net/PROTOCOL.md`, section "Peers".

use alloc::vec::Vec;
use bytes::Bytes;
use core::time::Duration;

use palisade_raft::{
    Append, AppendReply, AppendResult, AskId, Condition, Doubt, DoubtReply, Mended, Mending, Message,
    PreVote, PreVoteReply, ReadIndex, ReadIndexReply, Snapshot, SnapshotReply, Standing, TimeoutNow, Vote,
    VoteReply,
};
use palisade_types::block::{Block, BlockError};
use palisade_types::layout::{Custom, Field, Implied, Present, Usual, Variants};
use palisade_types::overview::Overview;
use palisade_types::time::nanos;
use palisade_types::{
    DecodeError, LogIndex, NodeId, Reader, SNAPSHOT_CHUNK_MAX, ShardId, SnapshotId, Term, Writer, variants,
};

use crate::input::Input;
use crate::replica::access::MeterPage;
use crate::replica::agreement::{Compared, StateReport};
use crate::replica::fitness::{Fact, Profile};
use crate::replica::reports::HealthReport;

struct RaftMessages;

variants! {
    impl RaftMessages for Message: u8, "peer message kind" {
        1 => PreVote(PreVote { term, last_term, last_index }),
        2 => PreVoteReply(PreVoteReply { term, asked, granted as BOOLEAN }),
        3 => Vote(Vote { term, last_term, last_index, invited as BOOLEAN }),
        4 => VoteReply(VoteReply { term, granted as BOOLEAN }),
        8 => ReadIndex(ReadIndex { term, ask as ASK }),
        9 => ReadIndexReply(ReadIndexReply { term, ask as ASK, index as Present }) if index.is_some(),
        10 => ReadIndexReply(ReadIndexReply { term, ask as ASK, index as Implied(None) }),
        12 => SnapshotReply(SnapshotReply { term, round, id, have }),
        16 => TimeoutNow(TimeoutNow { term, last_index }),
        25 => Mended(Mended { term, start, index }),
        26 => Doubt(Doubt { start, term, index }),
        27 => DoubtReply(DoubtReply { start, holds as BOOLEAN }),
    }
    // These share the bytes of their frame, or have several kinds.
    except Append, AppendReply, Snapshot, Mending;
}

const BOOLEAN: Usual = Usual("boolean");
const ASK: Custom<AskId> =
    Custom(|w, ask| (ask.boot, ask.count).put(w), |r| Ok(AskId { boot: r.u64()?, count: r.u64()? }));

// The kinds that have no row.
const SNAPSHOT: u8 = 11;
const APPEND: u8 = 13;
const APPEND_ACCEPTED: u8 = 14;
const APPEND_REJECTED: u8 = 15;
// The kinds 14 and 15 from a node that has watchers.
const APPEND_ACCEPTED_WATCHED: u8 = 17;
const APPEND_REJECTED_WATCHED: u8 = 18;
const MENDING: u8 = 24;
const REPORT: u8 = 32;
const DATE: u8 = 33;
const HEALTH: u8 = 41;
const OVERVIEW: u8 = 42;
const SETTINGS: u8 = 43;
const METERS: u8 = 44;
/// A [`crate::history::Message`], which the driver passes to the keeper of the history and not to the shard.
pub(crate) const HISTORY: u8 = 36;
/// For [`crate::RejoinTokens`], which the driver holds.
pub(crate) const REJOIN_TOKENS: u8 = 40;

/// Bytes that are no peer message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerCodecError {
    /// A field does not decode.
    #[error(transparent)]
    Field(#[from] DecodeError),
    /// A block does not decode.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// A block belongs to another shard than the message.
    #[error("a message for shard {1} contains a block of shard {0}")]
    OtherShard(ShardId, ShardId),
}

/// Appends the bytes of a message of a shard.
pub fn encode(shard: ShardId, message: &Message, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    match message {
        Message::Append(m) => encode_append(&mut w, m),
        Message::AppendReply(m) => encode_append_reply(&mut w, m),
        Message::Snapshot(m) => {
            w.u8(SNAPSHOT);
            w.u64(m.term.0);
            w.u64(m.round);
            m.id.encode(&mut w);
            w.u32(m.chunk);
            w.bytes(&m.data);
        }
        Message::Mending(m) => {
            w.u8(MENDING);
            w.u64(m.start);
            encode_append_reply(&mut w, &m.reply);
        }
        _ => {
            w.u8(RaftMessages.tag(message));
            RaftMessages.put_fields(&mut w, message);
        }
    }
}

fn encode_append(w: &mut Writer<'_>, m: &Append) {
    w.u8(APPEND);
    w.u64(m.term.0);
    w.u64(m.prev_term.0);
    w.u64(m.prev_index.0);
    w.u64(m.commit.0);
    w.u64(m.round);
    w.u64(m.leader_commit.0);
    w.u64(nanos(m.promise));
    w.u32(m.blocks.len() as u32);
    for block in &m.blocks {
        w.0.extend_from_slice(block.bytes());
    }
}

fn encode_append_reply(w: &mut Writer<'_>, m: &AppendReply) {
    let (accepted, rejected) = match m.condition.is_watched {
        true => (APPEND_ACCEPTED_WATCHED, APPEND_REJECTED_WATCHED),
        false => (APPEND_ACCEPTED, APPEND_REJECTED),
    };
    let (kind, a, b, c) = match m.result {
        AppendResult::Accepted { verified, durable } => (accepted, verified.0, durable.0, None),
        AppendResult::Rejected { prev_index, hint_index, hint_term } => {
            (rejected, prev_index.0, hint_index.0, Some(hint_term.0))
        }
    };
    w.u8(kind);
    w.u64(m.term.0);
    w.u64(m.round);
    w.bool(m.condition.is_full);
    w.bool(m.condition.is_stalled);
    w.bool(m.condition.standing.is_fit);
    w.u16(m.condition.standing.stranded);
    w.u64(a);
    w.u64(b);
    if let Some(c) = c {
        w.u64(c);
    }
}

/// Appends the bytes of what a replica of a shard has come to.
pub fn encode_report(shard: ShardId, report: &StateReport, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    w.u8(REPORT);
    w.bool(report.what == Compared::Snapshot);
    w.u64(report.index.0);
    w.u128(report.hash);
}

/// Appends what this node's wall clock shows, in seconds since 1970.
pub fn encode_date(shard: ShardId, today: i64, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    w.u8(DATE);
    w.u64(today.cast_unsigned());
}

/// Appends a leader's overview.
pub fn encode_overview(shard: ShardId, overview: &Overview, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    w.u8(OVERVIEW);
    palisade_wire::put_overview_with_problems(&mut w, overview);
}

/// Appends a report on this node's health.
pub fn encode_health(shard: ShardId, report: &HealthReport, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    w.u8(HEALTH);
    report.put(&mut w);
}

/// Appends a page of what this node counts for its own clients.
pub fn encode_meters(shard: ShardId, page: &MeterPage, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    w.u8(METERS);
    page.put(&mut w);
}

/// Appends how this node is configured.
pub fn encode_settings(shard: ShardId, profile: &Profile, out: &mut Vec<u8>) {
    let mut w = Writer(out);
    w.u32(shard.0);
    w.u8(SETTINGS);
    w.bool(profile.signs);
    w.bool(profile.is_fit);
    let count = u8::try_from(profile.settings.len()).unwrap_or(u8::MAX);
    w.u8(count);
    for (key, value) in &profile.settings[..usize::from(count)] {
        w.name(key);
        w.name(value);
    }
    profile.accepts.put(&mut w);
}

fn decode_profile(r: &mut Reader<'_>) -> Result<Profile, DecodeError> {
    let (signs, is_fit) = (r.bool("boolean")?, r.bool("boolean")?);
    let settings = (0..r.u8()?).map(|_| Ok((r.name()?, r.name()?))).collect::<Result<_, DecodeError>>()?;
    let accepts = Field::take(r, "acceptance")?;
    Ok(Profile { signs, is_fit, settings, accepts })
}

/// What a peer has sent, as an input of the shard that it names.
///
/// # Errors
/// When the bytes are no message of a shard, whatever they are instead.
pub fn decode_input(from: NodeId, bytes: &Bytes) -> Result<(ShardId, Input), PeerCodecError> {
    if !matches!(bytes.get(4), Some(&(REPORT | DATE | SETTINGS | HEALTH | OVERVIEW | METERS))) {
        return decode(bytes).map(|(shard, message)| (shard, Input::Peer { from, message }));
    }
    let mut r = Reader::new(bytes);
    let (shard, kind) = (ShardId(r.u32()?), r.u8()?);
    let input = if kind == DATE {
        Input::Fact(Fact::PeerDate { from, today: r.u64()?.cast_signed() })
    } else if kind == SETTINGS {
        Input::Fact(Fact::Settings { from, profile: decode_profile(&mut r)? })
    } else if kind == HEALTH {
        Input::Health { from, report: Field::take(&mut r, "report")? }
    } else if kind == METERS {
        Input::Meters { from, page: Field::take(&mut r, "meters")? }
    } else if kind == OVERVIEW {
        Input::Overview(palisade_wire::overview_with_problems(&mut r)?.into())
    } else {
        let what = if r.bool("boolean")? { Compared::Snapshot } else { Compared::Effects };
        Input::Report { from, report: StateReport { what, index: LogIndex(r.u64()?), hash: r.u128()? } }
    };
    r.finish()?;
    Ok((shard, input))
}

/// Takes a message of Raft apart; its blocks share the bytes given.
///
/// # Errors
/// When the bytes are no message of a shard, whatever they are instead.
pub fn decode(bytes: &Bytes) -> Result<(ShardId, Message), PeerCodecError> {
    let mut r = Reader::new(bytes);
    let shard = ShardId(r.u32()?);
    let kind = r.u8()?;
    let message = match kind {
        APPEND => return Ok((shard, Message::Append(decode_append(shard, bytes, r)?))),
        APPEND_ACCEPTED | APPEND_REJECTED | APPEND_ACCEPTED_WATCHED | APPEND_REJECTED_WATCHED => {
            Message::AppendReply(decode_append_reply(kind, &mut r)?)
        }
        MENDING => {
            let (start, kind) = (r.u64()?, r.u8()?);
            Message::Mending(Mending { start, reply: decode_append_reply(kind, &mut r)? })
        }
        SNAPSHOT => Message::Snapshot(decode_snapshot(bytes, &mut r)?),
        _ => RaftMessages.take_fields(kind, &mut r)?,
    };
    r.finish()?;
    Ok((shard, message))
}

fn decode_append_reply(kind: u8, r: &mut Reader<'_>) -> Result<AppendReply, DecodeError> {
    let (term, round) = (Term(r.u64()?), r.u64()?);
    let condition = Condition {
        is_full: r.bool("boolean")?,
        is_stalled: r.bool("boolean")?,
        standing: Standing { is_fit: r.bool("boolean")?, stranded: r.u16()? },
        is_watched: matches!(kind, APPEND_ACCEPTED_WATCHED | APPEND_REJECTED_WATCHED),
    };
    let (a, b) = (LogIndex(r.u64()?), LogIndex(r.u64()?));
    let result = match kind {
        APPEND_ACCEPTED | APPEND_ACCEPTED_WATCHED => AppendResult::Accepted { verified: a, durable: b },
        APPEND_REJECTED | APPEND_REJECTED_WATCHED => {
            AppendResult::Rejected { prev_index: a, hint_index: b, hint_term: Term(r.u64()?) }
        }
        other => return Err(DecodeError::Unknown { what: "append reply kind", value: u64::from(other) }),
    };
    Ok(AppendReply { term, round, condition, result })
}

fn decode_snapshot(bytes: &Bytes, r: &mut Reader<'_>) -> Result<Snapshot, DecodeError> {
    let (term, round) = (Term(r.u64()?), r.u64()?);
    let (id, chunk) = (SnapshotId::decode(r)?, r.u32()?);
    let data = r.bytes("snapshot chunk", SNAPSHOT_CHUNK_MAX)?;
    Ok(Snapshot { term, round, id, chunk, data: bytes.slice_ref(data) })
}

fn decode_append(shard: ShardId, bytes: &Bytes, mut r: Reader<'_>) -> Result<Append, PeerCodecError> {
    let (term, prev_term, prev_index) = (Term(r.u64()?), Term(r.u64()?), LogIndex(r.u64()?));
    let (commit, round) = (LogIndex(r.u64()?), r.u64()?);
    let (leader_commit, promise) = (LogIndex(r.u64()?), Duration::from_nanos(r.u64()?));
    let count = r.u32()?;
    let mut blocks = Vec::new();
    for _ in 0..count {
        let at = bytes.len() - r.remaining();
        let len = Block::length_of(&bytes[at..])?;
        r.take(len)?;
        let block = Block::decode(bytes.slice(at..at + len))?;
        if block.shard() != shard {
            return Err(PeerCodecError::OtherShard(block.shard(), shard));
        }
        blocks.push(block);
    }
    r.finish()?;
    Ok(Append { term, prev_term, prev_index, commit, leader_commit, promise, round, blocks })
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::BlockBuilder;
    use palisade_types::block::Seal;

    fn block(first: u64) -> Block {
        let mut b = BlockBuilder::new();
        b.push(|v| v.extend_from_slice(b"command"));
        b.seal(Seal { shard: ShardId(4), term: Term(9), first: LogIndex(first), clock_ms: 1, prev_chain: 2 })
    }

    fn samples() -> Vec<Message> {
        let (term, last_term, last_index) = (Term(9), Term(8), LogIndex(7));
        let standing = Standing { is_fit: false, stranded: 0x0102 };
        let condition = Condition { is_full: true, is_stalled: true, standing, is_watched: true };
        let ask = AskId { boot: 3, count: 12 };
        let id = SnapshotId {
            last: LogIndex(7),
            term: last_term,
            chain: 5,
            clock_ms: 6,
            bytes: 900,
            chunks: 2,
            digest: 4,
        };
        alloc::vec![
            Message::PreVote(PreVote { term, last_term, last_index }),
            Message::PreVoteReply(PreVoteReply { term, asked: Term(10), granted: true }),
            Message::Vote(Vote { term, last_term, last_index, invited: true }),
            Message::VoteReply(VoteReply { term, granted: false }),
            Message::Append(Append {
                term,
                prev_term: last_term,
                prev_index: last_index,
                commit: LogIndex(3),
                leader_commit: LogIndex(0x20),
                promise: Duration::from_millis(200),
                round: 77,
                blocks: alloc::vec![block(8), block(9)],
            }),
            Message::AppendReply(AppendReply {
                term,
                round: 1,
                condition,
                result: AppendResult::Accepted { verified: LogIndex(5), durable: LogIndex(4) },
            }),
            Message::AppendReply(AppendReply {
                term,
                round: 1,
                condition,
                result: AppendResult::Rejected {
                    prev_index: LogIndex(5),
                    hint_index: LogIndex(4),
                    hint_term: Term(2),
                },
            }),
            Message::ReadIndex(ReadIndex { term, ask }),
            Message::ReadIndexReply(ReadIndexReply { term, ask, index: Some(LogIndex(7)) }),
            Message::ReadIndexReply(ReadIndexReply { term, ask, index: None }),
            Message::Snapshot(Snapshot { term, round: 3, id, chunk: 1, data: Bytes::from_static(b"chunk") }),
            Message::SnapshotReply(SnapshotReply { term, round: 3, id, have: 2 }),
            Message::TimeoutNow(TimeoutNow { term, last_index }),
            Message::Mending(Mending {
                start: 3,
                reply: AppendReply {
                    term,
                    round: 1,
                    condition,
                    result: AppendResult::Accepted { verified: LogIndex(5), durable: LogIndex(4) },
                },
            }),
            Message::Mended(Mended { term, start: 3, index: last_index }),
            Message::Doubt(Doubt { start: 3, term, index: last_index }),
            Message::DoubtReply(DoubtReply { start: 3, holds: true }),
        ]
    }

    #[test]
    fn every_message_comes_back_and_no_prefix_of_it_is_a_message() {
        for message in samples() {
            let mut bytes = Vec::new();
            encode(ShardId(4), &message, &mut bytes);
            let bytes = Bytes::from(bytes);
            assert_eq!(decode(&bytes), Ok((ShardId(4), message)));
            for len in 0..bytes.len() {
                assert!(decode(&bytes.slice(..len)).is_err());
            }
        }
    }

    #[test]
    fn appends_and_their_answers_keep_their_bytes() {
        let Message::Append(append) = &samples()[4] else { panic!("an append") };
        let beat = Message::Append(Append { blocks: Vec::new(), ..append.clone() });
        let (accepted, rejected, mending) = (&samples()[5], &samples()[6], &samples()[13]);
        let unwatched = |message: &Message| {
            let Message::AppendReply(mut reply) = message.clone() else { panic!("an answer") };
            reply.condition.is_watched = false;
            Message::AppendReply(reply)
        };
        // A dot stands for seven bytes of zeros.
        let golden = [
            (&beat, "0d 09. 08. 07. 03. 4d. 20. 00c2eb0b00000000 00000000"),
            (&unwatched(accepted), "0e 09. 01. 01 01 00 0201 05. 04."),
            (accepted, "11 09. 01. 01 01 00 0201 05. 04."),
            (&unwatched(rejected), "0f 09. 01. 01 01 00 0201 05. 04. 02."),
            (rejected, "12 09. 01. 01 01 00 0201 05. 04. 02."),
            (mending, "18 03. 11 09. 01. 01 01 00 0201 05. 04."),
        ];
        for (message, hex) in golden {
            let hex = alloc::format!("04000000{}", hex.replace('.', "00000000000000").replace(' ', ""));
            let mut bytes = Vec::new();
            encode(ShardId(4), message, &mut bytes);
            let bytes = Bytes::from(bytes);
            assert_eq!(alloc::format!("{bytes:x}"), hex, "{message:?}");
            assert_eq!(decode(&bytes), Ok((ShardId(4), message.clone())));
        }
    }

    #[test]
    fn the_largest_chunk_of_a_snapshot_fits_a_frame_and_a_larger_one_is_refused() {
        let Message::Snapshot(sample) = &samples()[10] else { panic!("a chunk") };
        for (len, fits) in [(SNAPSHOT_CHUNK_MAX, true), (SNAPSHOT_CHUNK_MAX + 1, false)] {
            let data = Bytes::from(alloc::vec![7; len]);
            let mut bytes = Vec::new();
            encode(ShardId(4), &Message::Snapshot(Snapshot { data, ..sample.clone() }), &mut bytes);
            assert!(bytes.len() < palisade_wire::FRAME_BYTES_MAX);
            assert_eq!(decode(&Bytes::from(bytes)).is_ok(), fits);
        }
    }

    #[test]
    fn what_a_replica_has_come_to_comes_back_and_no_prefix_of_it_does() {
        for what in [Compared::Effects, Compared::Snapshot] {
            let sent = StateReport { what, index: LogIndex(1 << 40), hash: 3 << 100 };
            let mut bytes = Vec::new();
            encode_report(ShardId(4), &sent, &mut bytes);
            let bytes = Bytes::from(bytes);
            let Ok((ShardId(4), Input::Report { from: NodeId(2), report })) = decode_input(NodeId(2), &bytes)
            else {
                panic!("no report");
            };
            assert_eq!(report, sent);
            for len in 0..bytes.len() {
                assert!(decode_input(NodeId(2), &bytes.slice(..len)).is_err());
            }
        }
    }

    #[test]
    fn a_date_keeps_its_bytes_and_no_prefix_of_it_is_a_message() {
        let mut bytes = Vec::new();
        encode_date(ShardId(4), 0x0102_0304, &mut bytes);
        assert_eq!(bytes, [4, 0, 0, 0, 33, 4, 3, 2, 1, 0, 0, 0, 0]);
        let (from, bytes) = (NodeId(2), Bytes::from(bytes));
        let Ok((ShardId(4), Input::Fact(fact))) = decode_input(from, &bytes) else { panic!("no date") };
        assert_eq!(fact, Fact::PeerDate { from, today: 0x0102_0304 });
        assert!((0..bytes.len()).all(|len| decode_input(from, &bytes.slice(..len)).is_err()));
    }

    #[test]
    fn settings_keep_their_bytes_and_no_prefix_of_them_is_a_message() {
        let setting = ["k", "v"].map(|text| palisade_types::Name::new(text).unwrap()).into();
        let (profile, mut bytes) = (
            Profile {
                signs: true,
                is_fit: false,
                settings: alloc::vec![setting],
                accepts: crate::Acceptance::default(),
            },
            Vec::new(),
        );
        encode_settings(ShardId(4), &profile, &mut bytes);
        assert_eq!(bytes, [4, 0, 0, 0, 43, 1, 0, 1, 1, 0, b'k', 1, 0, b'v', 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        let (from, bytes) = (NodeId(2), Bytes::from(bytes));
        let Ok((ShardId(4), Input::Fact(fact))) = decode_input(from, &bytes) else { panic!("no settings") };
        assert_eq!(fact, Fact::Settings { from, profile });
        assert!((0..bytes.len()).all(|len| decode_input(from, &bytes.slice(..len)).is_err()));
    }

    #[test]
    fn a_health_report_keeps_its_bytes_and_no_prefix_of_it_is_a_message() {
        let hex =
            "04000000 29 01. 02. 01000000 03000000 04. 05. 01 06. 01000000 07000000 00000000 01000000 08";
        let stamp = |boot, ms| crate::Stamp { boot, ms };
        let (echoes, reaches) = ([(NodeId(3), stamp(4, 5))].into(), [NodeId(7)].into());
        let sent = HealthReport {
            sent: stamp(1, 2),
            echoes,
            date_ms: Some(6),
            reaches,
            problems: Vec::new(),
            padding: [8].into(),
        };
        let mut bytes = Vec::new();
        encode_health(ShardId(4), &sent, &mut bytes);
        let (from, bytes) = (NodeId(2), Bytes::from(bytes));
        assert_eq!(alloc::format!("{bytes:x}"), hex.replace('.', "00000000000000").replace(' ', ""));
        assert!(
            matches!(decode_input(from, &bytes), Ok((_, Input::Health { report, .. })) if *report == sent)
        );
        assert!((0..bytes.len()).all(|len| decode_input(from, &bytes.slice(..len)).is_err()));
    }

    #[test]
    fn a_block_of_another_shard_is_refused() {
        let mut bytes = Vec::new();
        encode(ShardId(5), &samples()[4], &mut bytes);
        let refused = PeerCodecError::OtherShard(ShardId(4), ShardId(5));
        assert_eq!(decode(&Bytes::from(bytes)), Err(refused));
    }

    #[test]
    fn what_a_member_accepts_follows_its_settings() {
        let accepts = crate::Acceptance { clients_max: 7, credentials: Some([9].into()) };
        let (sent, mut bytes) = (Profile { accepts, ..Profile::default() }, Vec::new());
        encode_settings(ShardId(0), &sent, &mut bytes);
        assert_eq!(bytes[4..], [43, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0]);
        let read = decode_input(NodeId(1), &bytes.into());
        assert!(matches!(read, Ok((_, Input::Fact(Fact::Settings { profile, .. }))) if profile == sent));
    }
}
