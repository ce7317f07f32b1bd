//! Which version two sides speak, and what this version makes of a later one.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use palisade_types::{Explain, RequestId};
use palisade_wire::{Frame, HelloRefused, Kind, PeerHello, RefusedReason, VERSION_MAX, negotiate};
use samples::{Message, all, only_frame};

use crate::samples;

fn offer(kind: Kind, min: u16, max: u16) -> Result<u16, HelloRefused> {
    let body = [*b"PL", *b"SD", min.to_le_bytes(), max.to_le_bytes()].concat();
    negotiate(&Frame { kind, id: RequestId(0), body: &body })
}

#[test]
fn the_newest_common_version_is_spoken_and_a_refusal_says_who_must_be_upgraded() {
    for kind in [Kind::ClientHello, Kind::PeerHello] {
        assert_eq!(offer(kind, 12, 13), Ok(13));
        assert_eq!(offer(kind, 0, 99), Ok(VERSION_MAX));
        assert_eq!(offer(kind, VERSION_MAX, 99), Ok(VERSION_MAX));
        let old = (0..=12).map(|max| (1, max, "upgrade it to 0.2.0"));
        for (min, max, step) in old.chain([(VERSION_MAX + 1, 99, "upgrade the nodes")]) {
            let refused = offer(kind, min, max).unwrap_err();
            assert!(
                refused.reason == RefusedReason::Version && refused.text.to_string().contains(step),
                "{refused:?}"
            );
            assert_eq!(refused.clone().with_upgrade_step(), refused);
        }
    }
    assert_eq!(offer(Kind::Status, 12, 12).unwrap_err().reason, RefusedReason::Malformed);
}

#[test]
fn only_an_old_nodes_refusal_of_the_version_gains_the_step_to_upgrade_that_node() {
    let text = "this node speaks protocol versions 1 to 11";
    let shown = |reason| HelloRefused { reason, text: text.into() }.with_upgrade_step().text.to_string();
    assert_eq!(shown(RefusedReason::Credentials), text);
    assert!(shown(RefusedReason::Version).strip_prefix(text).unwrap().contains("upgrade it to 0.2.0"));
}

#[test]
fn a_peer_hello_ends_with_its_extras_and_whatever_a_later_version_adds() {
    let (_, sample) = all().into_iter().find(|(name, _)| name == "peer hello, of shard 2").unwrap();
    let Message::PeerHello(hello) = sample else { panic!("a hello") };
    let (mut extras, mut bytes) = (palisade_wire::PeerExtras::default(), Vec::new());
    (extras.token, extras.is_probe, extras.serving) = (Some(5), true, Some(palisade_types::Revision(9)));
    (extras.identity, extras.address) = (Some(palisade_types::ClusterIdentity(7)), "a:1".to_owned());
    hello.encode_with(&extras, &mut bytes);
    let (token, identity, serving) = (5_u128.to_le_bytes(), 7_u64.to_le_bytes(), 9_u64.to_le_bytes());
    let end = [&[2, 0, 0, 0, 1][..], &token, &[1, 0, 1], &identity, &[1], &serving, &[3, 0], b"a:1"].concat();
    let frame = only_frame(&bytes);
    assert!(frame.body.ends_with(&end));
    let later = [frame.body, b"more"].concat();
    assert_eq!(PeerHello::decode_with_extras(&Frame { body: &later, ..frame }), Ok((hello, extras)));
}

#[test]
fn a_reason_of_a_later_release_is_read_as_degraded_and_passed_on_unchanged() {
    use palisade_types::health::Reason;
    use palisade_types::layout::Field;
    use palisade_types::problem::{Problem, Severity, Subject};
    use palisade_types::{Reader, Writer};
    let bytes_of = |problem: &Problem| {
        let mut bytes = Vec::new();
        problem.put(&mut Writer(&mut bytes));
        bytes
    };
    let problem =
        Problem::new(Reason::Limit, Severity::Refusing, Subject::Cluster, "key a; hint: b".hint("wait"));
    let mut bytes = bytes_of(&problem);
    bytes[0] = 200;
    let read = Problem::take(&mut Reader::new(&bytes), "problem").unwrap();
    assert_eq!((read.reason, read.severity), (Reason::Degraded, Severity::Refusing));
    assert_eq!((&*read.cause(), read.text.hints()), ("key a, hint: b", &["wait".to_owned()][..]));
    assert_eq!(bytes_of(&read), bytes);
    let trouble = palisade_types::health::Trouble::take(&mut Reader::new(&[200, 0, 0]), "trouble");
    assert_eq!(trouble.map(|it| it.reason), Ok(Reason::Degraded));
}
