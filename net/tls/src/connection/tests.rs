use palisade_types::Rng;
use rustls::crypto::cipher::OutboundPlainMessage;
use rustls::server::ServerSessionMemoryCache;
use rustls::{ConnectionTrafficSecrets, ContentType, ProtocolVersion};

use super::pair::{Reference, accepting, client, dialling, farewell, open, sealed, server, shake};
use super::*;

const DATA: (ContentType, &[u8]) = (ContentType::ApplicationData, b"x");
const EMPTY: (ContentType, &[u8]) = (ContentType::ApplicationData, b"");
const KEY_UPDATE: (ContentType, &[u8]) = (ContentType::Handshake, &[24, 0, 0, 1, 1]);

/// A server, and a client's records for it as rustls would not make them. A key update ends at its last byte, 1.
fn forged(script: &[(ContentType, &[u8])]) -> (Records, Vec<Vec<u8>>) {
    let mut config = client();
    config.enable_secret_extraction = true;
    let (client, server) = shake(config, server()).unwrap();
    let Role::Client(client) = client.end.role else { panic!("it has dialled") };
    let (secrets, mut keys) = client.dangerous_into_kernel_connection().unwrap();
    let algorithm = keys.negotiated_cipher_suite().tls13().unwrap().aead_alg;
    let start = |(number, secrets)| match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (number, algorithm.encrypter(key, iv)),
        _ => panic!("another cipher"),
    };
    let (mut number, mut cipher) = start(secrets.tx);
    let record = |&(typ, content): &(ContentType, &[u8])| {
        let plain = OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_2, payload: content.into() };
        let record = cipher.encrypt(plain, number).unwrap().encode();
        number += 1;
        if typ == ContentType::Handshake && content.ends_with(&[1]) {
            (number, cipher) = start(keys.update_tx_secret().unwrap());
        }
        record
    };
    (server, script.iter().map(record).collect())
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
fn it_talks_with_rustls_in_both_roles_while_keys_change() {
    for seed in 0..3 {
        let mut rng = Rng::new(seed);
        let ends =
            [(Reference::client(client()), accepting()), (Reference::server(server()), dialling(client()))];
        for (mut other, end) in ends {
            let mut own = other.meet(end, rng.between(1, 300) as usize);
            for _ in 0..60 {
                if rng.per_mille(200) {
                    other.0.refresh_traffic_keys().unwrap();
                }
                let most = if rng.per_mille(200) { 40_000 } else { 200 };
                let (asked, answered) = (random(&mut rng, most), random(&mut rng, most));
                assert_eq!(open_cut(&mut own, &other.sealed(&asked), &mut rng), Ok(asked), "seed {seed}");
                assert_eq!(other.open(&sealed(&mut own, &answered)), Ok(answered), "seed {seed}");
                assert_eq!(own.input.capacity() + own.output.capacity(), 0, "an idle one holds no buffer");
            }
            other.0.send_close_notify();
            let end = [other.sealed(&[]), b"nothing counts after it".to_vec()].concat();
            assert_eq!((open(&mut own, &end), own.is_over()), (Ok(vec![]), true));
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
        assert_eq!(other.open(&sealed(&mut own, b"first")).unwrap(), b"first");
        assert_eq!(open(&mut own, &[]).unwrap(), b"hello");
        assert_eq!(open(&mut own, last).unwrap(), b" again");
        assert_eq!(other.open(&sealed(&mut own, b"yes")).unwrap(), b"yes");
    }
}

#[test]
fn a_handshake_ends_on_bytes_that_are_no_tls_and_gives_no_connection_before_its_end() {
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
fn a_message_may_span_records_and_receives_while_this_side_sends() {
    let mut config = server();
    (config.send_tls13_tickets, config.max_fragment_size) = (3, Some(32));
    config.session_storage = ServerSessionMemoryCache::new(8);
    let mut other = Reference::server(config);
    let (mut own, mut plain) = (other.meet(dialling(client()), 1_000), Vec::new());
    let tickets_and_data = other.sealed(b"hello");
    assert!(tickets_and_data.len() > 200);
    for piece in tickets_and_data.chunks(7) {
        plain.extend(open(&mut own, piece).unwrap());
        assert_eq!(other.open(&sealed(&mut own, b"x")).unwrap(), b"x");
    }
    assert_eq!(plain, b"hello");

    let parts = [(ContentType::Handshake, &[24, 0][..]), (ContentType::Handshake, &[0, 1, 1])];
    let (mut own, records) = forged(&[DATA, parts[0], parts[1], DATA]);
    let plain =
        records.concat().chunks(30).flat_map(|piece| open(&mut own, piece).unwrap()).collect::<Vec<_>>();
    assert_eq!(plain, b"xx");
}

#[test]
fn a_message_that_outgrows_the_buffer_ends_the_connection() {
    let long = [&[24, 0, 255, 0][..], &[0; 10_000]].concat();
    let (mut own, records) = forged(&[(ContentType::Handshake, &long[..]); 3]);
    let (wire, mut buffer) = (records.concat(), [0; 17 << 10]);
    let mut wire = &wire[..];
    let mut receive = || own.receive(&mut buffer, |room| io::Read::read(&mut wire, room));
    assert!(receive().is_ok() && receive().is_err());
    assert!(own.seal(b"x", &mut Vec::new()).is_err());
}

#[test]
fn no_more_than_32_records_of_any_kinds_follow_each_other_without_data() {
    for kinds in [&[EMPTY][..], &[KEY_UPDATE], &[EMPTY, KEY_UPDATE]] {
        for count in [32, 33] {
            let idle: Vec<_> = kinds.iter().copied().cycle().take(count).collect();
            let (mut own, records) = forged(&[&idle[..], &[DATA], &idle, &[DATA]].concat());
            let expected = (count == 32).then(|| b"xx".to_vec());
            assert_eq!(open(&mut own, &records.concat()).ok(), expected, "{count} of {kinds:?}");
        }
    }
}

#[test]
fn a_changed_repeated_missing_or_moved_record_ends_the_connection_with_an_alert() {
    let refuses = |change: &dyn Fn([Vec<u8>; 2]) -> Vec<u8>| {
        let (mut client, mut server) = shake(client(), server()).unwrap();
        let records = [b"a", b"b"].map(|plain| sealed(&mut client, plain));
        assert!(open(&mut server, &change(records.clone())).is_err());
        assert!(open(&mut server, &records[0]).is_err() && server.seal(b"x", &mut Vec::new()).is_err());
        assert!(matches!(open(&mut client, &farewell(&mut server)), Err(Error::AlertReceived(_))));
        assert!(farewell(&mut client).is_empty() && farewell(&mut server).is_empty());
    };
    for at in HEADER_BYTES..23 {
        refuses(&|mut records| {
            records[0][at] ^= 1;
            records.concat()
        });
    }
    for order in [&[0, 0][..], &[1], &[1, 0]] {
        refuses(&|records| order.iter().flat_map(|n| records[*n].clone()).collect());
    }
    // A close_notify, a change_cipher_spec and an empty record that anybody on the way could send.
    for bare in [&[21, 3, 3, 0, 2, 1, 0][..], &[20, 3, 3, 0, 1, 1], &[23, 3, 3, 0, 0]] {
        refuses(&|_| bare.to_vec());
    }
}
