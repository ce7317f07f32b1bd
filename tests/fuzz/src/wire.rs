//! The protocol: frames, the messages in them, and what nodes send to each other.

use bytes::{Bytes, BytesMut};
use palisade_shard::peer_codec::{self, decode_input};
use palisade_shard::{Fact, Input, MeterPage, RejoinTokens};
use palisade_types::{Edge, Incarnation, LogIndex, NodeId, Reply, RequestId, ShardId, Term, Writer};
use palisade_wal::snapshot_of;
use palisade_wire::{Frame, Frames, HEADER_BYTES, Kind, Push, take_frame};

use crate::checksums::{length_at, seal, seal_blocks};
use crate::state;
use samples::{Message, only_frame};

/// One of every kind of message: those of the golden files.
#[path = "../../../net/wire/tests/samples/mod.rs"]
mod samples;

/// The size of the pieces, then three frames.
pub(crate) fn streams() -> Vec<Vec<u8>> {
    let frames: Vec<Vec<u8>> = samples::all().iter().map(|(_, message)| message.encode()).collect();
    frames.chunks(3).zip(0..).map(|(three, piece)| [vec![piece], three.concat()].concat()).collect()
}

/// Both readers give the same frames and the same error, however the stream is split.
pub(crate) fn frames(input: &[u8]) -> bool {
    let Some((piece, stream)) = input.split_first() else { return false };
    let (mut stream, mut at) = (stream.to_vec(), 0);
    while let Some(length) = length_at(&stream, at).filter(|length| *length >= HEADER_BYTES)
        && let Some(frame) = stream.get_mut(at..at + length)
    {
        seal(frame, 16);
        at += length;
    }
    let (mut whole, mut buffer) = (Frames::new(&stream), BytesMut::new());
    for piece in stream.chunks(usize::from(*piece) + 1) {
        buffer.extend_from_slice(piece);
        while let Some(taken) = take_frame(&mut buffer).transpose() {
            assert_eq!(
                taken.as_ref().map(|frame| Some(frame.as_frame())).map_err(|e| *e),
                whole.next_frame()
            );
            if taken.is_err() {
                return false;
            }
        }
    }
    assert_eq!((whole.next_frame(), &buffer[..]), (Ok(None), &stream[whole.consumed()..]));
    buffer.is_empty()
}

/// The kind and the body of every sample.
pub(crate) fn messages() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (_, message) in samples::all() {
        let bytes = message.encode();
        seeds.push([&bytes[4..6], &bytes[HEADER_BYTES..]].concat());
    }
    seeds.dedup();
    seeds
}

/// A message that decodes is the same after another encoding. A request has only one encoding.
pub(crate) fn message(input: &[u8]) -> bool {
    let Some((kind, body)) = input.split_first_chunk() else { return false };
    let kind = Kind::from_number(u16::from_le_bytes(*kind));
    let Some(kind) = kind.filter(|kind| body.len() <= kind.body_bytes_max()) else { return false };
    let frame = Frame { kind, id: RequestId(0), body };
    let Ok(message) = Message::decode(&frame) else { return false };
    let again = message.encode();
    assert_eq!(Message::decode(&only_frame(&again)).as_ref(), Ok(&message));
    match message {
        Message::Request(..) => assert_eq!(only_frame(&again), frame),
        // Clients decode these later.
        Message::Push(Push::Events { events, .. }) => return events.decode_with_actors().is_ok(),
        _ => {}
    }
    true
}

/// Every kind of message between nodes: what decodes of a kind's number and a run of ones, and those with more inside.
pub(crate) fn peer_messages() -> Vec<Vec<u8>> {
    let plain = |kind: u8, length| [&[0, 0, 0, 0, kind][..], &vec![1; length]].concat();
    let mut seeds: Vec<Vec<u8>> = (0..64).flat_map(|kind| (0..64).map(move |n| plain(kind, n))).collect();
    seeds.retain(|seed| decode_input(NodeId(1), &Bytes::copy_from_slice(seed)).is_ok());
    let answer = [&plain(24, 8)[..], &plain(14, 37)[4..]].concat();
    seeds.push(answer);
    seeds.push([&plain(40, 0)[..], &[1], &[2; 32]].concat());
    seeds.push([&plain(43, 3)[..], b"\x03\0tls\x03\0off", &[0; 9]].concat());
    let id = snapshot_of(Edge { index: LogIndex(1), term: Term(1), ..Edge::default() }, [&b"chunk"[..]]);
    for (kind, rest) in [(11, &b"\0\0\0\0\x05\0\0\0chunk"[..]), (12, &[0; 4])] {
        let mut message = plain(kind, 16);
        id.encode(&mut Writer(&mut message));
        seeds.push([&message, rest].concat());
    }
    for two in state::blocks(&state::after(ShardId(0), 0)).as_chunks::<2>().0 {
        let mut append = plain(13, 56);
        Writer(&mut append).u32(2);
        two.iter().for_each(|block| append.extend_from_slice(block.bytes()));
        seeds.push(append);
    }
    for (_, message) in samples::all() {
        if let Message::Reply(_, Reply::Overview(overview)) = message {
            let [mut of_leader, mut health] = [const { Vec::new() }; 2];
            peer_codec::encode_overview(ShardId(0), &overview, &mut of_leader);
            let report = palisade_shard::HealthReport { problems: overview.problems, ..Default::default() };
            peer_codec::encode_health(ShardId(0), &report, &mut health);
            seeds.extend([of_leader, health]);
        } else if let Message::Reply(_, Reply::Usage { page, .. }) = message {
            let mut meters = Vec::new();
            peer_codec::encode_meters(
                ShardId(0),
                &MeterPage { rows: page.rows, ..Default::default() },
                &mut meters,
            );
            seeds.push(meters);
        }
    }
    seeds
}

/// A message that decodes is encoded to the same bytes.
pub(crate) fn peer(input: &[u8]) -> bool {
    if let Some(tokens) = input.get(5..).filter(|_| input[4] == 40) {
        return rejoin_tokens(tokens);
    }
    let mut bytes = input.to_vec();
    seal_blocks(&mut bytes);
    let bytes = Bytes::from(bytes);
    let Ok((shard, input)) = decode_input(NodeId(1), &bytes) else { return false };
    let mut out = Vec::new();
    match &input {
        Input::Peer { message, .. } => peer_codec::encode(shard, message, &mut out),
        Input::Report { report, .. } => peer_codec::encode_report(shard, report, &mut out),
        Input::Overview(overview) => peer_codec::encode_overview(shard, overview, &mut out),
        Input::Health { report, .. } => peer_codec::encode_health(shard, report, &mut out),
        Input::Meters { page, .. } => peer_codec::encode_meters(shard, page, &mut out),
        Input::Fact(Fact::PeerDate { today, .. }) => peer_codec::encode_date(shard, *today, &mut out),
        Input::Fact(Fact::Settings { profile, .. }) => peer_codec::encode_settings(shard, profile, &mut out),
        other => panic!("a peer cannot send {other:?}"),
    }
    assert_eq!(out, bytes, "{input:?}");
    true
}

/// Tokens that were heard survive a restart. The same bytes are also read as the content of the file.
fn rejoin_tokens(input: &[u8]) -> bool {
    let load = |file: &[u8]| RejoinTokens::from_file(NodeId(1), Incarnation(1), file);
    let mut tokens = load(&[&load(&[]).to_file()[..17], input].concat());
    let is_read = tokens.hear(input).is_ok();
    assert_eq!(load(&tokens.to_file()).to_file(), tokens.to_file());
    is_read
}
