//! What a peer of an earlier version is sent, and what one of this version makes of it.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use palisade_types::{BadRequestKind, Events, Explain, LimitKind, Refusal, Reply, RequestId, Signature};
use palisade_wire::{
    HelloRefused, PeerHello, Push, RefusedReason, VERSION, VERSION_MAX, VERSION_MIN, decode_reply,
    encode_reply_in, signature_of,
};
use samples::{Message, all, only_frame};

use crate::samples;

fn sample(name: &str) -> Message {
    all().into_iter().find(|(n, _)| n == name).unwrap().1
}

#[test]
fn what_version_1_knows_has_the_bytes_it_had() {
    assert_eq!((VERSION_MIN, VERSION_MAX, VERSION), (1, 12, 12));
    let signature = Signature([9; 64]);
    for (name, message) in samples::up_to_version_4() {
        let Message::Reply(id, reply) = &message else { continue };
        let [mut old, mut new, mut signed] = [vec![], vec![], vec![]];
        encode_reply_in(1, reply, Some(&signature), *id, &mut old);
        encode_reply_in(2, reply, None, *id, &mut new);
        encode_reply_in(2, reply, Some(&signature), *id, &mut signed);
        assert_eq!(new, message.encode_in(4), "{name}");
        assert_eq!(Message::decode(&only_frame(&new)).unwrap(), message, "{name}");
        match reply {
            // Nothing but what version 2 puts behind it is left out.
            Reply::Status(status) => {
                assert_eq!(only_frame(&old).body, &only_frame(&new).body[..only_frame(&new).body.len() - 21]);
                let Reply::Status(read) = decode_reply(&only_frame(&old)).unwrap() else { panic!("{name}") };
                assert_eq!((read.cluster, read.boot), (None, status.boot));
            }
            Reply::Granted { .. } => {
                assert_eq!(old, new);
                assert_eq!(signature_of(&only_frame(&signed)), Ok(Some(signature)));
                assert_eq!(signature_of(&only_frame(&new)), Ok(None));
            }
            _ => assert_eq!((&old, &signed), (&new, &new), "{name}"),
        }
    }
}

#[test]
fn a_pushed_grant_is_signed_in_version_2_alone() {
    let Message::Push(granted @ Push::Granted { .. }) = sample("push granted") else { panic!("no grant") };
    let signature = Signature([9; 64]);
    let [mut old, mut new] = [vec![], vec![]];
    granted.encode_in(1, Some(&signature), &mut old);
    granted.encode_in(2, Some(&signature), &mut new);
    assert_eq!(old, Message::Push(granted.clone()).encode());
    assert_eq!(signature_of(&only_frame(&new)), Ok(Some(signature)));
    assert_eq!(Push::decode(&only_frame(&new)).unwrap(), granted);
}

/// A reply or push as a connection of this version gets it from a cluster that signs.
fn sent(version: u16, message: &Message) -> Message {
    let (signature, mut out) = (Some(&Signature([9; 64])), Vec::new());
    match message {
        Message::Reply(id, reply) => encode_reply_in(version, reply, signature, *id, &mut out),
        Message::Push(push) => push.encode_in(version, signature, &mut out),
        Message::HelloRefused(..) => out = message.encode(),
        other => return other.clone(),
    }
    Message::decode(&only_frame(&out)).unwrap()
}

#[test]
fn versions_before_5_get_plain_grants_and_no_events_of_notes() {
    for version in 1..5 {
        for plain in ["reply granted", "push granted"] {
            assert_eq!(sent(version, &sample(&format!("{plain} with note"))), sent(version, &sample(plain)));
        }
        for mut push in ["push events, a note stands", "push events, notes change"].map(sample) {
            assert_eq!(sent(5, &push), push);
            let old = sent(version, &push);
            let Message::Push(Push::Events { events, .. }) = &mut push else { panic!("no events") };
            *events = events.decode().unwrap().into_iter().collect();
            assert_eq!((events.count(), old), (1, push));
        }
    }
}

#[test]
fn version_5_changes_no_earlier_message_and_knows_which_requests_are_new() {
    let is_new = |message: &Message| matches!(message, Message::Request(_, request) if request.kind().min_version() == 5);
    for (name, message) in samples::up_to_version_4() {
        assert!(
            !is_new(&message) && [3, 4].iter().all(|old| sent(*old, &message) == sent(5, &message)),
            "{name}"
        );
    }
    assert!(samples::notes::all().iter().all(|(name, m)| is_new(m) == name.starts_with("request")));
}

#[test]
fn versions_before_6_get_events_without_actors_and_hosts_without_tls() {
    let events = |message| match message {
        Message::Push(Push::Events { events, .. }) => events,
        other => panic!("{other:?}"),
    };
    for push in ["push events, rows with actors", "push events, changes with actors"].map(sample) {
        let new = events(sent(6, &push));
        let named = new.decode_with_actors().unwrap();
        let names: Vec<_> = named.iter().map(|(_, by)| by.as_ref().map(|by| by.name.as_str())).collect();
        assert_eq!(names, [Some("cn:ops"), None, Some("cn:ops")]);
        assert_eq!(events(sent(5, &push)), Events::of(new.decode_all().unwrap()));
        for version in 1..5 {
            assert_eq!(events(sent(version, &push)), new.decode().unwrap().into_iter().collect());
        }
    }
    assert_eq!(sent(5, &sample("reply host, with TLS")), sample("reply host"));
}

#[test]
fn version_6_changes_no_earlier_message_and_knows_which_requests_are_new() {
    let is_new = |message: &Message| matches!(message, Message::Request(_, request) if request.kind().min_version() == 6);
    for (name, message) in [samples::up_to_version_4(), samples::notes::all()].concat() {
        assert!(!is_new(&message) && sent(5, &message) == sent(6, &message), "{name}");
    }
    assert!(samples::access::all().iter().all(|(name, m)| is_new(m) == name.starts_with("request")));
}

#[test]
fn a_kind_of_frame_is_as_old_as_the_first_samples_that_have_it() {
    let mut seen = std::collections::BTreeSet::new();
    let (old, notes, access) = (samples::up_to_version_4(), samples::notes::all(), samples::access::all());
    for (version, messages) in [(1, old), (5, notes), (6, access), (7, samples::version_7())] {
        for kind in
            messages.iter().map(|(_, m)| only_frame(&m.encode()).kind).filter(|kind| seen.insert(*kind))
        {
            let since = if kind == palisade_wire::Kind::PushMembersChanged { 3 } else { version };
            assert_eq!(kind.min_version(), since, "{kind:?}");
        }
    }
}

#[test]
#[expect(deprecated, reason = "programs still call them")]
fn the_former_questions_for_a_version_keep_their_answers() {
    for (name, message) in all() {
        let Message::Request(_, request) = message else { continue };
        let number = request.kind().number();
        let wanted = ((0x190..=0x197).contains(&number), (0x1a0..=0x1a7).contains(&number));
        assert_eq!((request.needs_wire_5(), request.needs_wire_6()), wanted, "{name}");
    }
}

/// The texts are those of the released builds: their clients decide by them, and their nodes send nothing else.
#[test]
fn versions_before_7_get_limits_and_missing_rights_as_the_text_they_know() {
    let by_document = "the number of keys under \"a/\"".to_owned();
    let by_document =
        Refusal::QuotaExceeded { what: LimitKind::AccessDocument.labelled(by_document), limit: 9 };
    let limit = |kind: LimitKind| kind.exceeded(9u32);
    let cases = [
        (limit(LimitKind::Log), 3, "the log"),
        (by_document, 3, "by the access document, the number of keys under \"a/\""),
        (limit(LimitKind::StateBytes), 3, "the state in bytes"),
        (limit(LimitKind::Sessions), 3, "the number of live sessions"),
        (limit(LimitKind::Claims), 3, "the number of keys held or awaited"),
        (limit(LimitKind::WaitersPerKey), 3, "the queue of this key"),
        (limit(LimitKind::ResourcesPerKey), 3, "the resources of one key"),
        (limit(LimitKind::Notes), 3, "the number of notes"),
        (limit(LimitKind::NoteBytes), 3, "the size of all notes in bytes"),
        (limit(LimitKind::Jobs), 3, "the number of jobs"),
        (limit(LimitKind::JobBytes), 3, "the size of all jobs in bytes"),
        (limit(LimitKind::WatchesPerConnection), 3, "watches of one connection"),
        (limit(LimitKind::WatchesPerNode), 3, "watches of this node"),
        (limit(LimitKind::KeysPerSession), 6, "keys held, awaited or put"),
        (limit(LimitKind::TicketsPerSession), 6, "open tickets and ranges of finished ones"),
        (Refusal::not_allowed("why"), 10, "not allowed: why"),
    ];
    for (at, (refusal, number, text)) in cases.into_iter().enumerate() {
        assert_eq!(refusal.limit_kind().map(LimitKind::number), (number != 10).then_some(at as u16 + 1));
        let limit = if number == 10 { &[][..] } else { &9u64.to_le_bytes() };
        let body = [&[number, 0], limit, &[text.len() as u8, 0], text.as_bytes()].concat();
        let alone = (Reply::Refused(refusal.clone()), body.clone());
        let listed = (Reply::Renewed { refused: vec![refusal] }, [&[1, 0, 0, 0], &body[..]].concat());
        for (reply, body) in [alone, listed] {
            let message = Message::Reply(RequestId(1), reply);
            for version in 1..=VERSION_MAX {
                assert_eq!(only_frame(&message.encode_in(version)).body == body, version < 7, "{text}");
                assert_eq!(sent(version, &message), message, "{text} in version {version}");
            }
        }
    }
}

#[test]
fn version_8_gets_a_host_without_its_history_and_a_gap_cause_that_it_knows() {
    let host = sent(8, &sample("reply host, with history"));
    assert!(matches!(host, Message::Reply(_, Reply::Host(host)) if host.history.is_none()));
    let Message::Reply(_, Reply::History { page, .. }) = sent(8, &sample("reply history, thinned")) else {
        panic!("no history")
    };
    assert_eq!(page.gaps[0].why.word(), "forgotten");
}

#[test]
fn version_7_gets_a_host_without_settings_and_a_reason_that_it_knows() {
    let Message::Reply(_, Reply::Host(host)) = sent(7, &sample("reply host, with settings")) else {
        panic!("no host")
    };
    assert_eq!((host.differences, host.settings), (vec![], None));
    let Message::Reply(_, Reply::Health(health)) = sample("reply health, settings differ") else {
        panic!("no health")
    };
    let health = palisade_wire::health_for(7, *health);
    assert_eq!(health.warning, Some(palisade_types::health::Reason::Degraded.because("`http` differs")));
}

#[test]
fn the_term_of_a_leader_is_told_from_version_7_on() {
    let Message::Push(news) = sample("push leader changed, with the term") else { panic!("no push") };
    let mut out = Vec::new();
    news.encode_in(6, None, &mut out);
    assert_eq!(out, sample("push leader changed").encode());
}

#[test]
fn versions_before_8_get_audit_rows_without_owners() {
    let mut audit = sample("reply audit, with owners");
    let old = sent(7, &audit);
    let Message::Reply(_, Reply::Audit { rows, .. }) = &mut audit else { panic!("no audit") };
    rows.iter_mut().for_each(|row| row.owner = None);
    assert_eq!(old, audit);
}

#[test]
fn versions_before_7_get_audit_rows_without_times() {
    let mut audit = sample("reply audit, with times");
    let old = sent(6, &audit);
    let Message::Reply(_, Reply::Audit { rows, .. }) = &mut audit else { panic!("no audit") };
    rows.iter_mut().for_each(|row| row.time = None);
    assert_eq!(old, audit);
}

#[test]
fn version_9_changes_no_earlier_message_and_its_pushes_are_not_for_version_8() {
    for (name, message) in all() {
        let is_new = ["with history", "thinned", "with details"].iter().any(|end| name.ends_with(end));
        assert_eq!(message.encode_in(8) != message.encode_in(9), is_new, "{name}");
        if let Message::Push(push) = &message {
            let since = only_frame(&message.encode()).kind.min_version();
            (8..=palisade_wire::VERSION_MAX)
                .for_each(|it| assert_eq!(push.is_for(it), it >= since, "{name}"));
        }
    }
}

#[test]
fn version_8_gets_a_history_without_details_a_plain_release_and_a_reason_that_it_knows() {
    use palisade_types::health::{Health, Reason};
    assert_eq!(sent(8, &sample("reply history, with details")), sample("reply history"));
    let Message::Request(_, release) = sample("request release, overheld") else { panic!("no request") };
    assert_eq!(release.in_version(8).kind(), palisade_wire::Kind::Release);
    let mut health = Health::default();
    health.warn(Reason::Limit.because("near"));
    assert_eq!(palisade_wire::health_for(8, health).warning, Some(Reason::Degraded.because("near")));
}

#[test]
fn a_client_before_version_10_gets_the_members_without_their_position() {
    let Message::Push(push) = sample("push members changed, with a position") else { panic!("not a push") };
    let mut bytes = Vec::new();
    push.encode_in(9, None, &mut bytes);
    assert_eq!(bytes, sample("push members changed").encode_in(4));
}

#[test]
fn a_rejoin_token_follows_the_fields_of_a_peer_hello_that_earlier_versions_read() {
    let Message::PeerHello(sample) = sample("peer hello, of shard 2") else { panic!("a hello") };
    let with_token = [&[1][..], &7_u128.to_le_bytes()].concat();
    for (version_max, sent, read, end) in
        [(9, Some(7), None, &[][..]), (10, None, None, &[0]), (10, Some(7), Some(7), &with_token)]
    {
        let (hello, mut bytes) = (PeerHello { version_max, ..sample.clone() }, Vec::new());
        hello.encode_with_token(sent, &mut bytes);
        assert!(only_frame(&bytes).body.ends_with(&[&[2, 0, 0, 0], end].concat()));
        assert_eq!(PeerHello::decode_with_token(&only_frame(&bytes)).unwrap(), (hello, read));
    }
}

#[test]
fn version_12_appends_its_extras_to_a_peer_hello() {
    let Message::PeerHello(sample) = sample("peer hello, of shard 2") else { panic!("a hello") };
    let mut extras = palisade_wire::PeerExtras::default();
    (extras.is_probe, extras.serving) = (true, Some(palisade_types::LogIndex(9)));
    extras.address = "a:1".to_owned();
    extras.identity = Some(palisade_types::ClusterIdentity(7));
    let end = [&[0, 1, 0, 1][..], &7_u64.to_le_bytes(), &[1], &9_u64.to_le_bytes(), &[3, 0], b"a:1"].concat();
    for (version_max, read, end) in [(11, Default::default(), &[0][..]), (12, extras.clone(), &end)] {
        let (hello, mut bytes) = (PeerHello { version_max, ..sample.clone() }, Vec::new());
        hello.encode_with(&extras, &mut bytes);
        assert!(only_frame(&bytes).body.ends_with(&[&[2, 0, 0, 0], end].concat()));
        assert_eq!(PeerHello::decode_with_extras(&only_frame(&bytes)).unwrap(), (hello, read));
    }
}

#[test]
fn version_11_gets_problems_only_with_reasons_that_it_knows() {
    use palisade_types::health::{Health, Reason};
    let Message::Reply(id, Reply::Overview(mut overview)) = sample("reply overview, with problems") else {
        panic!("no overview")
    };
    for reason in Reason::ALL.iter().copied() {
        overview.problems[0].reason = reason;
        for version in [11, 12] {
            let known = if version == 11 && reason as u8 > 27 { Reason::Degraded } else { reason };
            let got = sent(version, &Message::Reply(id, Reply::Overview(overview.clone())));
            assert!(matches!(got, Message::Reply(_, Reply::Overview(it)) if it.problems[0].reason == known));
            let health = palisade_wire::health_for(version, Health::of(overview.problems.clone()));
            assert_eq!(health.problems[0].reason, known);
        }
    }
}

#[test]
fn a_bad_request_keeps_its_kind_in_every_version_and_has_a_number_from_11_on() {
    let kinds = BadRequestKind::ALL[1..]
        .iter()
        .map(|kind| Message::Reply(RequestId(1), Reply::Refused(kind.refusal("x"))));
    for message in kinds.chain([sample("reply refused HoldsQuarantine")]) {
        for version in 1..=VERSION_MAX {
            assert_eq!(only_frame(&message.encode_in(version)).body[0] == 10, version < 11, "{message:?}");
            assert_eq!(sent(version, &message), message);
        }
    }
}

#[test]
fn a_refused_hello_has_its_reason_in_the_text_before_version_11_and_in_the_number_since() {
    let refused =
        |reason, text: &str| Message::HelloRefused(HelloRefused { reason, text: text.into() }, None);
    for (reason, number, released) in [
        (RefusedReason::OldCopy, 9, "node 2 runs from an old copy of its data directory"),
        (RefusedReason::Removed, 9, "node 2 has left the cluster, so its node ID"),
        (RefusedReason::Outdated, 9, "the data directory of node 2 was reformatted"),
        (RefusedReason::NeedsTls, 3, "this node requires TLS; hint: connect with the CA file"),
        (RefusedReason::Credentials, 3, "this node requires a client certificate"),
    ] {
        let old = refused(reason.in_version(10), released);
        assert_eq!(only_frame(&old.encode()).body[0], number);
        assert_eq!(sent(10, &old), refused(reason, released));
        assert_eq!(sent(11, &refused(reason.in_version(11), "reworded")), refused(reason, "reworded"));
    }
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
    for (version, number) in [(11, Reason::Degraded as u8), (12, 200)] {
        let mut sent = [read.clone()];
        palisade_wire::reduce_problems(version, &mut sent);
        assert_eq!(bytes_of(&sent[0]), [&[number], &bytes[1..]].concat());
    }
    let trouble = palisade_types::health::Trouble::take(&mut Reader::new(&[200, 0, 0]), "trouble");
    assert_eq!(trouble.map(|it| it.reason), Ok(Reason::Degraded));
}

#[test]
fn an_older_client_gets_a_policy_without_its_tokens_or_a_refusal() {
    use palisade_types::access::{Document, StoredToken};
    let Message::Reply(id, plain @ Reply::Access { .. }) = all()
        .into_iter()
        .find(|(name, it)| name.ends_with("access") && matches!(it, Message::Reply(..)))
        .unwrap()
        .1
    else {
        panic!("no policy")
    };
    let edited = |edit: fn(&Document) -> Document| {
        let mut reply = plain.clone();
        let Reply::Access { report, .. } = &mut reply else { panic!("no policy") };
        let document = &mut report.document.as_mut().unwrap().0;
        *document = edit(document).into();
        reply
    };
    let read_in = |version, reply: &Reply| {
        let mut bytes = Vec::new();
        encode_reply_in(version, reply, None, id, &mut bytes);
        decode_reply(&only_frame(&bytes)).unwrap()
    };
    let with_tokens = edited(|it| {
        it.with_tokens(vec![StoredToken::new(palisade_types::Name::new("token:a").unwrap(), [1; 32])])
            .unwrap()
    });
    assert_eq!([11, 12].map(|version| read_in(version, &with_tokens)), [plain.clone(), with_tokens]);
    let with_exception = edited(|it| {
        let mut rules = it.rules().to_vec();
        rules[0].except.push("cn:x".into());
        Document::new(rules, vec![]).unwrap()
    });
    assert!(matches!(read_in(11, &with_exception), Reply::Refused(it) if it.to_string().contains("too old")));
}

#[test]
fn the_names_in_a_token_file_reach_only_clients_that_know_them() {
    let tls = palisade_types::reply::TlsStatus::new("off".into(), 0, None);
    let without = palisade_types::reply::HostStatus::new("threads".into(), "why".into())
        .with_tls(Some(tls))
        .with_links(vec![]);
    let mut with = without.clone();
    with.file_tokens = Some((vec![palisade_types::Name::new("token:a").unwrap()], true));
    for (version, expected) in [(11, &without), (12, &with)] {
        let mut bytes = Vec::new();
        encode_reply_in(version, &Reply::Host(with.clone().into()), None, RequestId(1), &mut bytes);
        assert_eq!(decode_reply(&only_frame(&bytes)).unwrap(), Reply::Host(expected.clone().into()));
    }
}
