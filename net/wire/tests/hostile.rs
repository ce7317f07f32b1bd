//! Bytes that are not what they should be: refused with a reason, never a panic.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use bytes::BytesMut;
use palisade_types::access::{Document, ENCODED_BYTES_MAX, Rule, Verb};
use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::reply::{Consistency, HostStatus, ReadMark};
use palisade_types::signature::SIGNATURE_BYTES;
use palisade_types::{
    BadRequestKind, Class, ClusterId, DecodeError, Epoch, HolderInfo, LimitKind, LockRow, Mode, Name,
    NameError, NodeId, Refusal, Reply, RequestId, Revision, SessionId, SessionToken, ShardId, Standing, Term,
    Ticket, Value,
};
use palisade_wire::{
    ADDRESS_BYTES_MAX, ATTACH_SESSIONS_MAX, BODY_BYTES_MAX, CREDENTIALS_BYTES_MAX, ClientHello, Errand,
    Frame, FrameError, Frames, HEADER_BYTES, Kind, LISTED_NODES_MAX, Member, MessageError, Push, Query,
    RENEW_SESSIONS_MAX, REQUEST_BODY_BYTES_MAX, Request, ServerHello, TEXT_BYTES_MAX, Wait, decode_reply,
    encode_peer, encode_reply, take_frame,
};
use samples::{Message, all, only_frame};

use crate::samples;

fn header(length: u32, kind: u16, flags: u16) -> Vec<u8> {
    let mut bytes = length.to_le_bytes().to_vec();
    bytes.extend_from_slice(&kind.to_le_bytes());
    bytes.extend_from_slice(&flags.to_le_bytes());
    bytes
}

/// Hellos, which may grow in later versions.
fn grows(message: &Message) -> bool {
    matches!(
        message,
        Message::ClientHello(..)
            | Message::ServerHello(_)
            | Message::PeerHello(_)
            | Message::HelloRefused(..)
            | Message::ProtocolError(_)
    )
}

#[test]
fn frames_come_out_whole_wherever_the_stream_is_cut() {
    let messages = all();
    let mut stream = Vec::new();
    messages.iter().for_each(|(_, message)| stream.extend_from_slice(&message.encode()));
    for piece in [1, 7, 64, 1000, stream.len()] {
        let (mut rest, mut shared, mut seen) = (Vec::new(), BytesMut::new(), 0);
        for chunk in stream.chunks(piece) {
            rest.extend_from_slice(chunk);
            shared.extend_from_slice(chunk);
            let mut frames = Frames::new(&rest);
            while let Some(frame) = frames.next_frame().unwrap() {
                assert_eq!(Message::decode(&frame).unwrap(), messages[seen].1);
                let owned = take_frame(&mut shared).unwrap().expect("both readers agree");
                assert_eq!(owned.as_frame(), frame);
                seen += 1;
            }
            assert_eq!(take_frame(&mut shared), Ok(None));
            let consumed = frames.consumed();
            rest.drain(..consumed);
        }
        assert_eq!((seen, rest.len(), shared.len()), (messages.len(), 0, 0));
    }
}

#[test]
fn the_beginning_of_a_frame_is_no_frame() {
    for (name, message) in all() {
        let bytes = message.encode();
        for cut in 0..bytes.len() {
            assert_eq!(Frames::new(&bytes[..cut]).next_frame(), Ok(None), "{name} cut at {cut}");
        }
    }
}

#[test]
fn no_flipped_bit_goes_unnoticed() {
    for (name, message) in all() {
        let bytes = message.encode();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let read = Frames::new(&flipped).next_frame();
            assert!(!matches!(read, Ok(Some(_))), "{name}, bit {bit}: {read:?}");
        }
    }
}

/// Where the body ends without an optional part, such as its signature.
fn earlier_end(message: &Message, body: &[u8]) -> Option<usize> {
    match message {
        Message::SignedReply(..) | Message::SignedPush(..) => Some(body.len() - SIGNATURE_BYTES),
        Message::Reply(_, Reply::Host(host)) => Some(4 + host.io.len() + host.io_why.len()),
        Message::ClientHello(_, Some(Errand::Keep { .. } | Errand::Relay { .. })) => Some(body.len() - 5),
        Message::ClientHello(_, Some(_)) => Some(body.len() - 1),
        Message::Push(Push::LeaderChanged { .. }) => Some(4),
        Message::Push(Push::MembersChanged { members, .. }) => {
            Some(2 + members.iter().map(|member| 6 + member.address.len()).sum::<usize>())
        }
        Message::HelloRefused(_, Some(_)) => Some(body.len() - 4),
        Message::Push(Push::Events { events, .. }) => {
            Some(body.len() - events.decode_with_actors().unwrap().pop()?.1?.trailer().len())
        }
        _ => None,
    }
}

/// Where the body of a host's status ends without its history, its settings or its links.
fn host_ends(message: &Message) -> Vec<usize> {
    let Message::Reply(id, Reply::Host(host)) = message else { return Vec::new() };
    let (mut host, mut ends) = (host.clone(), Vec::new());
    let omissions: [fn(&mut HostStatus); 3] = [
        |it| it.history = None,
        |it| (it.differences, it.settings, it.file_tokens, it.has_renamed_token) = Default::default(),
        |it| it.links = None,
    ];
    for omit in omissions {
        omit(&mut host);
        ends.push(Message::Reply(*id, Reply::Host(host.clone())).encode().len() - HEADER_BYTES);
    }
    ends
}

fn has_a_numbered_kind(message: &Message) -> bool {
    let refusals = match message {
        Message::Reply(_, Reply::Refused(refusal)) => std::slice::from_ref(refusal),
        Message::Reply(_, Reply::Renewed { refused }) => refused,
        _ => return false,
    };
    refusals
        .iter()
        .any(|refusal| refusal.limit_kind().is_some() || matches!(refusal, Refusal::BadRequest { .. }))
}

#[test]
fn a_damaged_body_under_a_good_checksum_does_not_panic_and_says_what_it_says() {
    for (_, message) in all() {
        let bytes = message.encode();
        let frame = only_frame(&bytes);
        for cut in 0..frame.body.len() {
            let short = Frame { body: &frame.body[..cut], ..frame };
            let read = Message::decode(&short);
            let peer = matches!(message, Message::Peer(_));
            // The errand of a standby is that of a visit, and a byte.
            let stands_by = matches!(message, Message::ClientHello(_, Some(Errand::StandBy)));
            let early = stands_by && cut == frame.body.len() - 2;
            let early = early || host_ends(&message).contains(&cut);
            let fits = peer || early || Some(cut) == earlier_end(&message, frame.body);
            assert!(fits != read.is_err(), "{:?} cut at {cut}: {read:?}", frame.kind);
        }
        for bit in 0..frame.body.len() * 8 {
            let mut body = frame.body.to_vec();
            body[bit / 8] ^= 1 << (bit % 8);
            let damaged = Frame { body: &body, ..frame };
            let Ok(read) = Message::decode(&damaged) else { continue };
            let mut again = Vec::new();
            match palisade_wire::PeerHello::decode_with_extras(&damaged) {
                Ok((hello, extras)) => hello.encode_with(&extras, &mut again),
                Err(_) => again = read.encode(),
            }
            // A hello may have fields of a later version behind those known.
            let known = if grows(&message) { &body[..again.len() - HEADER_BYTES] } else { &body };
            // A limit of 0 is read as the default: it was written before there was one. And where the number
            // of a kind and its text disagree, the text is mended. An unknown cause of a gap is read as a known one.
            let mended = matches!(read, Message::Reply(_, Reply::Members { .. } | Reply::History { .. }))
                || has_a_numbered_kind(&read);
            // A host without settings is written without that last part, which may also have come empty.
            let is_shortened = matches!(&read, Message::Reply(_, Reply::Host(_))) && known.ends_with(&[0, 0]);
            if (mended || is_shortened) && only_frame(&again).body != known {
                assert_eq!(Message::decode(&only_frame(&again)), Ok(read), "bit {bit}");
                continue;
            }
            assert_eq!(only_frame(&again).body, known, "{:?}, bit {bit}", frame.kind);
        }
    }
}

#[test]
fn a_body_with_something_behind_it_is_refused() {
    for (name, message) in all() {
        if grows(&message) || matches!(message, Message::Peer(_)) {
            continue;
        }
        let bytes = message.encode();
        let frame = only_frame(&bytes);
        let mut body = frame.body.to_vec();
        body.push(0);
        let read = Message::decode(&Frame { body: &body, ..frame });
        // Behind a host without a history, the byte begins the next part.
        let is_early = matches!(&message, Message::Reply(_, Reply::Host(host)) if host.history.is_none());
        let error = if is_early { DecodeError::Short } else { DecodeError::Trailing(1) };
        assert_eq!(read, Err(MessageError::Body { kind: frame.kind, error }), "{name}");
    }
}

#[test]
fn a_frame_that_cannot_be_accepted_is_refused_on_its_first_bytes() {
    fn first(bytes: &[u8]) -> Result<Option<Frame<'_>>, FrameError> {
        Frames::new(bytes).next_frame()
    }
    assert_eq!(first(&header(40, 0x0999, 0)), Err(FrameError::UnknownKind(0x0999)));
    assert_eq!(first(&header(40, 0, 0)), Err(FrameError::UnknownKind(0)));
    assert_eq!(first(&header(40, 0x0110, 1)), Err(FrameError::UnknownFlags(1)));
    assert_eq!(first(&header(19, 0x0110, 0)), Err(FrameError::TooShort { length: 19 }));
    for (kind, body) in [(Kind::Acquire, REQUEST_BODY_BYTES_MAX), (Kind::Peer, BODY_BYTES_MAX)] {
        let max = HEADER_BYTES + body;
        assert_eq!(first(&header(max as u32, kind.number(), 0)), Ok(None));
        for length in [max as u32 + 1, u32::MAX] {
            let error = FrameError::TooLong { kind, length, max };
            assert_eq!(first(&header(length, kind.number(), 0)), Err(error));
        }
    }
}

#[test]
fn the_largest_peer_frame_fits_and_one_byte_more_is_a_bug() {
    let body = vec![7; BODY_BYTES_MAX - 1];
    let mut out = Vec::new();
    encode_peer(&mut out, &[&body, &[1]]);
    assert_eq!(out.len(), 1 << 20);
    assert_eq!(only_frame(&out).body.len(), BODY_BYTES_MAX);
    let too_long = std::panic::catch_unwind(|| encode_peer(&mut Vec::new(), &[&[7; BODY_BYTES_MAX], &[1]]));
    assert!(too_long.is_err());
}

#[test]
fn a_message_in_the_wrong_place_is_unexpected() {
    let bytes = Message::Request(RequestId(1), Request::Status).encode();
    let frame = only_frame(&bytes);
    assert_eq!(decode_reply(&frame), Err(MessageError::Unexpected { found: Kind::Status }));
    let mut out = Vec::new();
    encode_reply(&Reply::Renewed { refused: vec![] }, RequestId(1), &mut out);
    let unexpected = MessageError::Unexpected { found: Kind::Renewed };
    assert_eq!(Request::decode(&only_frame(&out)), Err(unexpected));
}

#[test]
fn a_bad_name_in_a_request_is_told_from_a_broken_connection() {
    let body = [1, 3, 0, b'a', 7, b'b'];
    let frame = Frame { kind: Kind::Describe, id: RequestId(1), body: &body };
    let error = DecodeError::Name(NameError::Control);
    assert_eq!(Request::decode(&frame), Err(MessageError::Body { kind: Kind::Describe, error }));
}

#[test]
fn a_read_of_no_known_consistency_is_refused_rather_than_answered_somehow() {
    for number in [0, 4, 255] {
        let body = [number, 1, 0, b'a'];
        let frame = Frame { kind: Kind::Describe, id: RequestId(1), body: &body };
        let error = DecodeError::Unknown { what: "consistency", value: u64::from(number) };
        assert_eq!(Request::decode(&frame), Err(MessageError::Body { kind: Kind::Describe, error }));
    }
}

#[test]
fn a_renewal_names_a_bounded_number_of_sessions() {
    let most = Request::Renew { sessions: vec![SessionId::default(); RENEW_SESSIONS_MAX] };
    let bytes = Message::Request(RequestId(1), most.clone()).encode();
    assert_eq!(Request::decode(&only_frame(&bytes)), Ok(most));
    let mut body = (RENEW_SESSIONS_MAX as u32 + 1).to_le_bytes().to_vec();
    body.resize(body.len() + 12 * (RENEW_SESSIONS_MAX + 1), 0);
    let frame = Frame { kind: Kind::Renew, id: RequestId(1), body: &body };
    let Err(MessageError::Body { error: DecodeError::TooLong { .. }, .. }) = Request::decode(&frame) else {
        panic!("accepted");
    };
}

#[test]
fn a_value_is_as_long_as_it_may_be_and_not_a_byte_longer() {
    let (session, ticket) = (SessionId::default(), Ticket(1));
    let requests = |bytes: usize| {
        let (key, value): (_, Value) = (Name::new(&"k".repeat(512)).unwrap(), vec![7; bytes].into());
        [
            Request::Put { session, ticket, key: key.clone(), value: value.clone() },
            Request::Campaign { session, ticket, key, value: value.clone(), wait: Wait::No },
            Request::Proclaim { session, ticket, leads: ticket, value },
        ]
    };
    let read = |request: &Request| {
        let mut bytes = Vec::new();
        request.encode(RequestId(1), &mut bytes);
        Request::decode(&only_frame(&bytes))
    };
    for request in requests(VALUE_BYTES_MAX) {
        assert_eq!(read(&with_token(request.clone())), Ok(with_token(request.clone())));
        assert_eq!(read(&request), Ok(request));
    }
    for request in requests(VALUE_BYTES_MAX + 1) {
        let Err(MessageError::Body { error: DecodeError::TooLong { max, .. }, .. }) = read(&request) else {
            panic!("accepted");
        };
        assert_eq!(max, VALUE_BYTES_MAX);
    }
}

#[test]
fn what_a_hello_carries_is_bounded() {
    let hello =
        |bytes| ClientHello { version_min: 1, version_max: 1, cluster: None, credentials: vec![7; bytes] };
    let read = |hello: &ClientHello| {
        let mut bytes = Vec::new();
        hello.encode(&mut bytes);
        ClientHello::decode(&only_frame(&bytes))
    };
    let most = hello(CREDENTIALS_BYTES_MAX);
    assert_eq!(read(&most), Ok(most));
    let too_long = |max: usize, error: MessageError| match error {
        MessageError::Body { error: DecodeError::TooLong { max: told, .. }, .. } => assert_eq!(told, max),
        other => panic!("{other:?}"),
    };
    too_long(CREDENTIALS_BYTES_MAX, read(&hello(CREDENTIALS_BYTES_MAX + 1)).unwrap_err());

    let server = |members: usize, address: usize| ServerHello {
        version: 12,
        node: NodeId(1),
        cluster: ClusterId(7),
        shards: 1,
        shard: ShardId(0),
        leader: None,
        members: vec![Member { node: NodeId(1), address: "a".repeat(address) }; members],
        members_at: None,
        frame_bytes_max: 1 << 20,
        inflight_max: 1_000,
        election_timeout_ms: 1_000,
        term: Term(0),
        identity: None,
    };
    let mut bytes = Vec::new();
    let most = server(LISTED_NODES_MAX, ADDRESS_BYTES_MAX);
    most.encode(&mut bytes);
    assert_eq!(ServerHello::decode(&only_frame(&bytes)), Ok(most));
    // As a stranger would write it: one number in the body is larger by one.
    let one_more = |bytes: &[u8], from_the_end: usize, number: usize| {
        let mut body = only_frame(bytes).body.to_vec();
        let at = body.len() - from_the_end;
        assert_eq!(body[at..at + 2], (number as u16).to_le_bytes());
        body[at..at + 2].copy_from_slice(&(number as u16 + 1).to_le_bytes());
        body.push(b'a');
        let frame = Frame { kind: Kind::ServerHello, id: RequestId(0), body: &body };
        ServerHello::decode(&frame).unwrap_err()
    };
    // The term and two absent fields follow the members.
    let (member, rest) = (4 + 2 + ADDRESS_BYTES_MAX, 8 + 1 + 1);
    too_long(LISTED_NODES_MAX, one_more(&bytes, LISTED_NODES_MAX * member + 2 + rest, LISTED_NODES_MAX));
    too_long(ADDRESS_BYTES_MAX, one_more(&bytes, ADDRESS_BYTES_MAX + 2 + rest, ADDRESS_BYTES_MAX));
}

#[test]
fn a_page_that_does_not_fit_a_frame_ends_early_and_says_so() {
    let long = Name::new(&"k".repeat(512)).unwrap();
    let holder = HolderInfo {
        session: SessionId::default(),
        owner: Some(long.clone()),
        epoch: Epoch(1),
        held_ms: 1,
        incarnation: None,
        mode: Mode::Exclusive,
        standing: Standing::Live,
    };
    let row = LockRow {
        key: long,
        class: Class::Advisory,
        epoch: Epoch(1),
        holding: 1,
        holder: Some(holder),
        waiting: 0,
    };
    let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(1) };
    let mut out = Vec::new();
    encode_reply(&Reply::Locks { read, rows: vec![row.clone(); 1000], more: false }, RequestId(1), &mut out);
    assert!(out.len() <= 1 << 20);
    let Ok(Reply::Locks { rows, more: true, .. }) = decode_reply(&only_frame(&out)) else {
        panic!("the page does not say that there is more");
    };
    assert!(rows.len() > 900 && rows.iter().all(|r| *r == row));
}

#[test]
fn long_texts_are_cut_at_a_character() {
    let mut out = Vec::new();
    let reason = "é".repeat(TEXT_BYTES_MAX).into();
    encode_reply(&Reply::Refused(Refusal::BadRequest { reason }), RequestId(1), &mut out);
    let Ok(Reply::Refused(Refusal::BadRequest { reason })) = decode_reply(&only_frame(&out)) else {
        panic!("unreadable");
    };
    assert_eq!(reason.message(), "é".repeat(TEXT_BYTES_MAX / 2));
}

/// A refusal as another server might write it.
fn refusal(fields: &[&[u8]], text: &str) -> Result<Refusal, MessageError> {
    let body = [&fields.concat(), &(text.len() as u16).to_le_bytes()[..], text.as_bytes()].concat();
    match decode_reply(&Frame { kind: Kind::Refused, id: RequestId(1), body: &body })? {
        Reply::Refused(refusal) => Ok(refusal),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_number_of_a_limit_decides_whatever_its_text_says_and_an_unknown_one_is_another_limit() {
    let longest = "é".repeat(TEXT_BYTES_MAX / 2);
    let texts = [
        "",
        "le journal",
        "the log",
        "the logins",
        "by the access document, keys",
        "another limit",
        &longest,
    ];
    let known = LimitKind::ALL.iter().map(|kind| (kind.number(), *kind));
    let unknown = [LimitKind::ALL.len() as u16, 0x0101, u16::MAX].map(|number| (number, LimitKind::Other));
    for (number, kind) in known.chain(unknown) {
        for (code, text) in [41, 42].into_iter().flat_map(|code| texts.map(|text| (code, text))) {
            let read = refusal(&[&[code, 0], &number.to_le_bytes(), &9u64.to_le_bytes()], text).unwrap();
            assert_eq!(read.limit_kind(), Some(kind), "{number} with {text:?}");
            assert!(read.to_string().contains(text) && !read.is_final(), "{read}");
            match read {
                Refusal::QuotaExceeded { limit: 9, .. } => assert_eq!(code, 41),
                Refusal::SessionFull { limit: 9, .. } => assert_eq!(code, 42),
                other => panic!("{other:?}"),
            }
        }
    }
    assert!(refusal(&[&[41, 0, 1, 0], &[0; 8]], &"x".repeat(TEXT_BYTES_MAX + 1)).is_err());
    let unnumbered = refusal(&[&[3, 0], &[0; 8]], "the logins").unwrap();
    assert_eq!(unnumbered.limit_kind(), Some(LimitKind::Other), "a label is more than the first letters");
}

#[test]
fn the_number_of_a_bad_request_decides_whatever_its_text_says() {
    for &kind in BadRequestKind::ALL {
        for text in ["", "reworded", "the key is a pool; "] {
            let read = refusal(&[&[44, 0], &kind.number().to_le_bytes()], text).unwrap();
            assert_eq!(read.bad_request_kind(), Some(kind), "{text}");
        }
    }
    assert_eq!(refusal(&[&[44, 0, 255, 0]], "of a later build").unwrap().bad_request_kind(), None);
}

#[test]
fn the_number_of_a_missing_right_decides_whatever_its_text_says() {
    for text in ["", "interdit", "not allowed: twice"] {
        assert_eq!(refusal(&[&[43, 0]], text).unwrap().why_not_allowed(), Some(text.into()));
    }
    assert!(!refusal(&[&[10, 0]], "interdit").unwrap().is_not_allowed());
}

#[test]
fn the_longest_note_fits_a_signed_push_and_one_byte_more_is_refused() {
    use palisade_types::{Fence, Note, NotedGrant, Signature};
    let (session, ticket, epoch) = (SessionId::default(), Ticket(2), Epoch(1));
    for len in [VALUE_BYTES_MAX, VALUE_BYTES_MAX + 1] {
        let value = Value::from(vec![7; len]);
        let fence = Fence::new(Name::new(&"k".repeat(512)).unwrap(), epoch, epoch).unwrap();
        let grant =
            Box::new(NotedGrant { session, ticket, fence, note: Note { value: value.clone(), epoch } });
        let set = Request::SetNote { session, ticket, holds: Ticket(1), value, release: false };
        let push = Message::SignedPush(Push::GrantedWithNote(grant), Signature([9; 64]));
        for message in [Message::Request(RequestId(1), set), push] {
            let read = Message::decode(&only_frame(&message.encode()));
            assert!(read.ok() == (len == VALUE_BYTES_MAX).then_some(message));
        }
    }
}

/// Why a request that is sound is refused once its body is changed.
fn fault(request: Request, change: impl FnOnce(&mut Vec<u8>)) -> DecodeError {
    let bytes = Message::Request(RequestId(1), request.clone()).encode();
    let frame = only_frame(&bytes);
    assert_eq!(Request::decode(&frame), Ok(request));
    let mut body = frame.body.to_vec();
    change(&mut body);
    match Request::decode(&Frame { body: &body, ..frame }) {
        Err(MessageError::Body { error, .. }) => error,
        other => panic!("{other:?}"),
    }
}

fn set_access(keys: &[String]) -> Request {
    let rule = Rule::new(&["cn:{t}".to_owned()], &[Verb::Lock], keys);
    Request::SetAccess { document: Document::new(vec![rule], vec![]).unwrap().into(), if_revision: None }
}

#[test]
fn the_largest_requests_about_access_fit_a_frame_and_larger_ones_are_refused() {
    let sessions = vec![(SessionToken(1), SessionId::default()); ATTACH_SESSIONS_MAX];
    let renew = Request::RenewWithTokens { sessions };
    let query = Query::SessionActors { sessions: vec![SessionId::default(); RENEW_SESSIONS_MAX] };
    let mut keys = vec!["k".repeat(510); 31];
    keys.push("k".repeat(491));
    const { assert!(ENCODED_BYTES_MAX + 64 <= palisade_wire::REQUEST_BODY_BYTES_MAX) };
    for (request, count_at, most) in [
        (renew, 0, ATTACH_SESSIONS_MAX),
        (Request::Read { consistency: Consistency::Stale, query }, 1, RENEW_SESSIONS_MAX),
        (set_access(&keys), 3, ENCODED_BYTES_MAX),
    ] {
        let error = fault(request, |body| body[count_at] += 1);
        assert!(matches!(error, DecodeError::TooLong { max, .. } if max == most), "{error:?}");
    }
}

#[test]
fn a_document_that_no_client_has_checked_is_checked_when_it_is_read() {
    let changed = |from_the_end: usize, byte| {
        fault(set_access(&["{t}/".to_owned()]), |body| {
            *body.iter_mut().nth_back(from_the_end).unwrap() = byte
        })
    };
    // Without its slash, a part would reach into the keys of a longer name.
    assert_eq!(changed(2, b'x'), DecodeError::Unknown { what: "form of rule", value: 1 });
    assert_eq!(changed(10, 8), DecodeError::Unknown { what: "verb", value: 8 });
}

fn with_token(request: Request) -> Request {
    Request::WithToken { token: SessionToken(1), request: Box::new(request) }
}

#[test]
fn a_token_goes_with_what_opens_a_session_or_acts_for_one_and_never_with_itself() {
    for (name, message) in all() {
        let Message::Request(id, request) = message else { continue };
        let opens = matches!(request, Request::OpenSession { .. } | Request::OpenSessionFor { .. });
        let goes = (opens || request.session().is_some()) && request.kind() != Kind::WithToken;
        let error = DecodeError::Unknown {
            what: "kind of request with a token",
            value: request.kind().number().into(),
        };
        let request = with_token(request);
        let read = Request::decode(&only_frame(&Message::Request(id, request.clone()).encode()));
        assert_eq!(
            read,
            if goes { Ok(request) } else { Err(MessageError::Body { kind: Kind::WithToken, error }) },
            "{name}"
        );
    }
}
