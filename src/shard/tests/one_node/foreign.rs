//! Shard 0 of four, and clients that do not route.

use super::*;

fn belongs_to(reply: Reply, shard: u32) {
    let words = format!("belongs to shard {shard} of 4, and this is shard 0");
    assert!(
        matches!(&reply, Reply::Refused(Refusal::BadRequest { reason }) if reason.contains(&words)),
        "{reply:?}"
    );
}

#[test]
fn keys_and_sessions_of_other_shards_are_refused_with_the_right_shard() {
    let mut node = Node::start_with(|config| config.wal.shards = 4);
    let session = node.open(7, 10_000);
    let name = |text: &str| Key::new(text).expect("a valid test value");
    // Their CRCs end in 0, 3 and 1.
    let [own, other, resource] = ["d", "a", "b"];
    belongs_to(node.acquire(session, 1, other, Wait::No), 3);
    belongs_to(node.acquire(session, 1, "d/{a}", Wait::No), 3);
    belongs_to(node.read(Query::Describe { key: name(other) }), 3);
    let with_token = |request| Request::WithToken { token: SessionToken(7), request: Box::new(request) };
    belongs_to(node.ask(with_token(acquire(session, 1, other, Wait::No))), 3);
    belongs_to(node.ask(Request::ClaimResource { resource: name(resource), key: name(own) }), 1);

    let twin = SessionId { shard: ShardId(2), ..session };
    belongs_to(node.ask(Request::Renew { sessions: vec![session, twin] }), 2);
    belongs_to(node.ask(with_token(Request::CloseSession { session: twin })), 2);
    belongs_to(node.acquire(twin, 1, own, Wait::No), 2);

    assert_eq!(node.epoch(session, 1, own), 1, "no refusal has used up the ticket");
    let claimed = node.ask(Request::ClaimResource { resource: name(own), key: name(other) });
    assert!(
        !matches!(claimed, Reply::Refused(_)),
        "a resource is claimed for keys of any shard: {claimed:?}"
    );
}
