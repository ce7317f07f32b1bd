use std::collections::BTreeSet;

use palisade_types::Rng;
use rustls::server::ServerSessionMemoryCache;

use super::pair::{Reference, accepting, client, clients, dialling, farewell, open, ours, sealed, server};
use super::*;

const DATA: ContentType = ContentType::ApplicationData;
const MESSAGE: ContentType = ContentType::Handshake;
const ALERT: ContentType = ContentType::Alert;

type Record<'a> = (ContentType, &'a [u8]);

/// Records as only a faulty peer would make them.
fn forged(records: &mut Records, script: &[Record<'_>]) -> Vec<u8> {
    let mut wire = Vec::new();
    script.iter().for_each(|(typ, content)| records.outgoing.seal(*typ, content, &mut wire).unwrap());
    wire
}

fn change_key(records: &mut Records) {
    records.outgoing = records.schedule.next_outgoing().unwrap();
}

fn random(rng: &mut Rng, most: u64) -> Vec<u8> {
    (0..rng.below(most + 1)).map(|_| rng.next_u64() as u8).collect()
}

/// The same as [`open`], in pieces of any size.
fn open_cut(records: &mut Records, mut wire: &[u8], rng: &mut Rng) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    while !wire.is_empty() {
        let most = [7, 100, 50_000][rng.below(3) as usize];
        let piece = wire.split_off(..wire.len().min(rng.between(1, most) as usize)).unwrap();
        plain.extend(open(records, piece)?);
    }
    Ok(plain)
}

#[test]
fn it_talks_with_rustls_in_both_roles_and_all_ciphers_while_keys_change() {
    for (seed, config) in (0..).zip(clients()) {
        let mut rng = Rng::new(seed);
        let ends = [
            (Reference::client(config.clone()), accepting()),
            (Reference::server(server()), dialling(config)),
        ];
        for (mut other, end) in ends {
            let mut own = other.meet(end, rng.between(1, 300) as usize);
            own.sent_max = 5;
            for _ in 0..60 {
                if rng.per_mille(200) {
                    other.0.refresh_traffic_keys().unwrap();
                }
                let most = if rng.per_mille(200) { 40_000 } else { 200 };
                let (asked, answered) = (random(&mut rng, most), random(&mut rng, most));
                assert_eq!(open_cut(&mut own, &other.sealed(&asked), &mut rng), Ok(asked), "seed {seed}");
                assert_eq!(other.open(&sealed(&mut own, &answered)), Ok(answered), "seed {seed}");
            }
            other.0.send_close_notify();
            assert_eq!((open(&mut own, &other.sealed(&[])), own.is_over()), (Ok(vec![]), true));
            assert_eq!(other.open(&sealed(&mut own, b"last")).unwrap(), b"last");
            assert_eq!((other.open(&farewell(&mut own)), other.is_over()), (Ok(vec![]), true));
            assert!(farewell(&mut own).is_empty() && own.seal(b"more", &mut Vec::new()).is_err());
        }
    }
}

#[test]
fn what_arrives_with_the_end_of_a_handshake_is_kept_for_the_first_receive() {
    for fragment in [None, Some(64)] {
        let (mut config, mut wire) = (client(), Vec::new());
        config.max_fragment_size = fragment;
        let (mut other, mut end) = (Reference::client(config), accepting());
        assert_eq!(end.advance(&other.sealed(&[]), &mut wire), Ok(false));
        other.open(&wire).unwrap();
        other.0.refresh_traffic_keys().unwrap();
        let all = [other.sealed(b"hello"), other.sealed(b" again")].concat();
        let (most, last) = all.split_at(all.len() - 3);
        assert_eq!(end.advance(most, &mut wire), Ok(true));
        let mut own = end.finish().unwrap();
        assert_eq!(open(&mut own, &[]).unwrap(), b"hello");
        assert_eq!(open(&mut own, last).unwrap(), b" again");
        assert_eq!(other.open(&sealed(&mut own, b"yes")).unwrap(), b"yes");
    }
}

#[test]
fn a_handshake_ends_on_bytes_that_are_no_tls_and_gives_no_keys_before_its_end() {
    assert!(accepting().advance(b"GET / HTTP/1.1", &mut Vec::new()).is_err());
    assert_eq!(accepting().finish().err(), Some(Error::HandshakeNotComplete));
    let hello = Reference::client(client()).sealed(&[]);
    let mut rng = Rng::new(1);
    for _ in 0..300 {
        let (mut bytes, mut end) = (hello.clone(), accepting());
        bytes[rng.below(hello.len() as u64) as usize] = rng.next_u64() as u8;
        bytes.extend(random(&mut rng, 30));
        let pieces = bytes.chunks(rng.between(1, 200) as usize);
        let mut answers = pieces.map_while(|piece| end.advance(piece, &mut Vec::new()).ok());
        assert!(answers.all(|is_complete| !is_complete));
    }
}

#[test]
fn early_data_is_skipped_for_a_bounded_number_of_records_of_any_length() {
    let mut hello = Reference::client(client()).sealed(&[]);
    // The extension `early_data` goes to the end, so the record, the message and the extensions grow.
    hello.extend([0, 42, 0, 0]);
    let ciphers = 44 + usize::from(hello[43]);
    for at in [3, 7, ciphers + usize::from(hello[ciphers + 1]) + 4] {
        let len = u16::from_be_bytes([hello[at], hello[at + 1]]) + 4;
        hello[at..at + 2].copy_from_slice(&len.to_be_bytes());
    }
    for len in [0, 1, 16, 17, 200] {
        let mut end = accepting();
        assert_eq!(end.advance(&hello, &mut Vec::new()), Ok(false));
        let record = [vec![23, 3, 3, 0, len], vec![0; len.into()]].concat();
        let skipped = (0..1_000).take_while(|_| end.advance(&record, &mut Vec::new()).is_ok()).count();
        assert!(skipped < 100 && (skipped > 0) == (len >= 17), "{skipped} of {len} bytes");
    }
}

#[test]
fn no_key_protects_more_records_than_its_cipher_allows() {
    let (mut client, mut server) = ours();
    let limit = client.schedule.records_per_key().unwrap();
    assert_eq!(limit, 1 << 24);
    (client.outgoing.number, server.incoming.number) = (limit - 2, limit - 2);
    for numbers in [limit - 1, 1, 2] {
        assert_eq!(open(&mut server, &sealed(&mut client, b"x")).unwrap(), b"x");
        assert_eq!((client.outgoing.number, server.incoming.number), (numbers, numbers));
    }
}

#[test]
fn requests_for_a_new_key_get_one_answer_before_the_next_data() {
    let (mut client, mut server) = ours();
    for (asks, records) in [(0, 1), (1, 2)] {
        for _ in 0..3 {
            let wire = forged(&mut client, &[(MESSAGE, &[KEY_UPDATE, 0]), (MESSAGE, &[0, 1, asks])]);
            change_key(&mut client);
            assert_eq!(open(&mut server, &wire), Ok(vec![]));
        }
        let wire = sealed(&mut server, b"12345");
        assert_eq!((wire.len(), open(&mut client, &wire).unwrap()), (27 * records, b"12345".to_vec()));
    }
    assert_eq!(sealed(&mut server, b"12345").len(), 27);
}

#[test]
fn a_client_skips_tickets() {
    let mut config = server();
    (config.send_tls13_tickets, config.max_fragment_size) = (3, Some(32));
    config.session_storage = ServerSessionMemoryCache::new(8);
    let mut other = Reference::server(config);
    let mut own = other.meet(dialling(client()), 1_000);
    assert_eq!(open(&mut own, &other.sealed(b"hello")).unwrap(), b"hello");
    assert!(own.incoming.number > 4);
}

#[test]
fn any_changed_repeated_missing_or_moved_record_ends_the_connection() {
    let refuses = |change: &dyn Fn(Vec<Vec<u8>>) -> Vec<u8>| {
        let (mut client, mut server) = ours();
        // The last is long, so that a wrong length does not just wait for more.
        let records = [&b"a"[..], b"b", &[0; BODY_MAX]].map(|plain| sealed(&mut client, plain));
        assert!(open(&mut server, &change(records.to_vec())).is_err());
        assert!(open(&mut server, &records[0]).is_err() && server.seal(b"x", &mut Vec::new()).is_err());
        assert!(matches!(open(&mut client, &farewell(&mut server)), Err(Error::AlertReceived(_))));
        assert!(farewell(&mut client).is_empty());
    };
    for bit in 0..23 * 8 {
        refuses(&|mut records| {
            records[0][bit / 8] ^= 1 << (bit % 8);
            records.concat()
        });
    }
    for order in [&[0, 0][..], &[1], &[1, 0], &[0, 2]] {
        refuses(&|records| order.iter().flat_map(|n| records[*n].clone()).collect());
    }
    // A close_notify, a change_cipher_spec and an empty record that anybody on the way could send.
    for bare in [&[21, 3, 3, 0, 2, 1, 0][..], &[20, 3, 3, 0, 1, 1], &[23, 3, 3, 0, 0]] {
        refuses(&|_| bare.to_vec());
    }
}

#[test]
fn each_breach_of_the_protocol_gets_its_alert() {
    use Alert::{IllegalParameter, RecordOverflow, UnexpectedMessage};
    let idle = vec![(DATA, &[][..]); usize::from(IDLE_MAX) + 1];
    let breaches: [(&[Record<'_>], Alert); 15] = [
        (&[(DATA, &[1; PLAIN_MAX + 1])], RecordOverflow),
        (&[(DATA, &[1; BODY_MAX])], RecordOverflow),
        (&idle, UnexpectedMessage),
        (&[(ContentType::Unknown(0), &[0, 0])], UnexpectedMessage),
        (&[(ContentType::Heartbeat, &[1])], UnexpectedMessage),
        (&[(ContentType::ChangeCipherSpec, &[1])], UnexpectedMessage),
        (&[(ALERT, &[1])], UnexpectedMessage),
        (&[(ALERT, &[158, 90])], UnexpectedMessage),
        (&[(ALERT, &[0, 0])], UnexpectedMessage),
        (&[(MESSAGE, &[])], UnexpectedMessage),
        (&[(MESSAGE, &[NEW_SESSION_TICKET])], UnexpectedMessage),
        (&[(MESSAGE, &[KEY_UPDATE, 0, 0, 1, 2])], IllegalParameter),
        (&[(MESSAGE, &[KEY_UPDATE, 0, 0, 1, 0, KEY_UPDATE])], UnexpectedMessage),
        (&[(MESSAGE, &[KEY_UPDATE]), (DATA, b"x")], UnexpectedMessage),
        (&[(MESSAGE, &[KEY_UPDATE]), (ALERT, &[1, 0])], UnexpectedMessage),
    ];
    for (n, (script, alert)) in breaches.into_iter().enumerate() {
        let (mut client, mut server) = ours();
        assert!(open(&mut server, &forged(&mut client, script)).is_err(), "breach {n}");
        assert_eq!(open(&mut client, &farewell(&mut server)), Err(Error::AlertReceived(alert)), "breach {n}");
    }
}

#[test]
fn padding_and_idle_records_are_skipped_and_nothing_counts_after_the_end() {
    let (mut client, mut server) = ours();
    let mut script = vec![(DATA, &[][..]); usize::from(IDLE_MAX)];
    // The type is the last byte that is not zero.
    script.push((ContentType::Unknown(0), b"a\0\x17\0\0"));
    script.extend([(ALERT, &[1, 90][..]), (DATA, b"b"), (ALERT, &[1, 0]), (DATA, b"c")]);
    assert_eq!(open(&mut server, &forged(&mut client, &script)).unwrap(), b"a\0b");
    assert_eq!((server.is_over(), open(&mut server, b"anything")), (true, Ok(vec![])));
}

/// Records of all kinds, right and wrong, of which the same seed makes the same.
fn any_records(client: &mut Records, seed: u64) -> Vec<Vec<u8>> {
    let mut rng = Rng::new(seed);
    let one = |_| {
        let (bytes, alert) = (random(&mut rng, 8), [0, 40, 90, 255][rng.below(4) as usize]);
        match rng.below(16) {
            0 => forged(client, &[(ALERT, &[1 + seed as u8 % 3, alert])]),
            // rustls lets an empty message pass, which section 5.4 forbids.
            1 if !bytes.is_empty() => {
                forged(client, &[(ContentType::from(rng.between(19, 25) as u8), &bytes)])
            }
            2..6 => {
                let update = [KEY_UPDATE, 0, 0, 1, rng.below(11) as u8 / 5];
                let parts = update.chunks(rng.between(1, 5) as usize).map(|part| (MESSAGE, part));
                let wire = forged(client, &parts.collect::<Vec<_>>());
                if rng.per_mille(900) {
                    change_key(client);
                }
                wire
            }
            _ => forged(client, &[(DATA, &bytes)]),
        }
    };
    (0..12).map(one).collect()
}

#[test]
fn it_takes_from_any_records_what_rustls_takes() {
    let mut endings = BTreeSet::new();
    for seed in 0..400 {
        let (mut client_of_own, mut own) = ours();
        let records = any_records(&mut client_of_own, seed);
        let taken: Vec<u8> = records.iter().map_while(|wire| open(&mut own, wire).ok()).flatten().collect();

        let mut other = Reference::server(server());
        let records = any_records(&mut other.meet(dialling(client()), 1_000), seed);
        let expected: Vec<u8> = records.iter().map_while(|wire| other.open(wire).ok()).flatten().collect();

        let is_over = other.0.process_new_packets().is_ok_and(|state| state.peer_has_closed());
        assert_eq!((taken, own.is_over()), (expected, is_over), "seed {seed}");
        endings.insert(own.farewell.map(u8::from));
    }
    assert_eq!(endings.len(), 5, "{endings:?}");
}
