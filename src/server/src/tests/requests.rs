//! Requests whose frame is sound and whose body is not: refused one by one, on a connection that many may share.

use palisade_types::Refusal;
use palisade_wire::{Group, HEADER_BYTES, REQUEST_BODY_BYTES_MAX};

use super::*;

/// A frame as `net/PROTOCOL.md` describes it, whatever its body says.
fn frame(kind: Kind, id: u64, body: &[u8]) -> Vec<u8> {
    let mut head = Vec::new();
    head.extend_from_slice(&((HEADER_BYTES + body.len()) as u32).to_le_bytes());
    head.extend_from_slice(&kind.number().to_le_bytes());
    head.extend_from_slice(&[0; 2]);
    head.extend_from_slice(&id.to_le_bytes());
    let crc = crc32fast::hash(&[&head, body].concat());
    [&head, &crc.to_le_bytes()[..], body].concat()
}

/// A stale read of one key.
fn describe(key: &[u8]) -> Vec<u8> {
    [&[3][..], &(key.len() as u16).to_le_bytes(), key].concat()
}

#[test]
fn a_request_that_does_not_parse_is_refused_under_its_id_and_the_connection_lives_on() {
    let node = node(|_| ());
    node.serving();
    let mut link = node.client();
    let mut answer = |bytes: &[u8]| {
        link.stream.write_all(bytes).unwrap();
        let (_, id, bytes) = loop {
            let frame = link.frame().expect("the connection stands");
            if frame.0.group() != Group::Push {
                break frame;
            }
        };
        let reply = palisade_wire::decode_reply(&Frames::new(&bytes).next_frame().unwrap().unwrap());
        (id.0, reply.unwrap())
    };
    let mut open = Vec::new();
    let token = SessionToken(7);
    Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None }.encode(RequestId(1), &mut open);
    let session = loop {
        match answer(&open).1 {
            Reply::Opened { session, .. } => break session,
            // A disk that stalls takes the lead from a node for a moment.
            Reply::Refused(Refusal::NotLeader { .. } | Refusal::Busy { .. }) => std::thread::yield_now(),
            other => panic!("{other:?}"),
        }
    };

    // Of each kind one that is too short, or too long.
    let requests = Kind::ALL.iter().filter(|kind| kind.group() == Group::Request);
    let mut bad: Vec<(Kind, Vec<u8>)> = requests.map(|kind| (*kind, vec![0xff])).collect();
    assert!(bad.len() >= 28, "all kinds of requests");
    let names: [&[u8]; 4] = [b"a\tb", b"", &[b'x'; 513], "a\u{2028}b".as_bytes()];
    bad.extend(names.map(|name| (Kind::Describe, describe(name))));
    bad.push((Kind::Renew, [&1_001_u32.to_le_bytes()[..], &[0; 12 * 1_001]].concat()));
    bad.push((Kind::Put, vec![0; REQUEST_BODY_BYTES_MAX]));
    for (id, (kind, body)) in (100..).zip(&bad) {
        let (answered, reply) = answer(&frame(*kind, id, body));
        assert!(matches!(reply, Reply::Refused(Refusal::BadRequest { .. })), "{kind:?}: {reply:?}");
        assert_eq!(answered, id, "{kind:?}");
    }

    // What the connection had it has still.
    let mut renew = Vec::new();
    Request::Renew { sessions: vec![session] }.encode(RequestId(2), &mut renew);
    assert_eq!(answer(&renew), (2, Reply::Renewed { refused: Vec::new() }));
    assert!(matches!(answer(&frame(Kind::Describe, 3, &describe(b"a b"))), (3, Reply::Described { .. })));
}
