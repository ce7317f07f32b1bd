//! What is told about past holders without any file.

use palisade_types::history::{GapCause, HistoryPosition, HistoryQuery};

use super::*;

fn name(text: &str) -> Name {
    Name::new(text).expect("a valid test value")
}

fn holder(node: &mut Node, token: u128, owner: &str, key: &str, mode: Mode) -> SessionId {
    let (token, owner) = (SessionToken(token), Some(name(owner)));
    let Reply::Opened { session, .. } =
        node.ask(Request::OpenSession { token, ttl_ms: 0, owner, incarnation: None })
    else {
        panic!("no session")
    };
    let (ticket, key, class, on_death) = (Ticket(1), name(key), Class::Advisory, OnDeath::Release);
    let request =
        Request::Acquire { session, ticket, key, class, mode, resource: None, wait: Wait::No, on_death };
    assert!(matches!(node.ask(request), Reply::Granted { .. }));
    session
}

fn operate(node: &mut Node, act: OperatorAct) {
    let done = node.ask(Request::Operate { by: name("ann"), reason: name("a test"), act });
    assert!(matches!(done, Reply::OperatorDone { .. }), "{done:?}");
}

fn is_told(node: &mut Node, key: &str, session: SessionId, epoch: u64) -> bool {
    match node.read(Query::TakenBy { key: name(key), session, epoch: Epoch(epoch) }) {
        Reply::OperatorActs { rows, .. } => rows.iter().any(|row| row.reason == name("a test")),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_loser_of_a_busy_lock_learns_who_evicted_it_and_the_users_of_other_keys_do_not() {
    let mut node = Node::start();
    let loser = holder(&mut node, 1, "loser", "busy", Mode::Exclusive);
    let other = holder(&mut node, 2, "other", "quiet", Mode::Exclusive);
    operate(&mut node, OperatorAct::Evict { session: loser });
    for token in 10..20 {
        let session = holder(&mut node, token, "later", "busy", Mode::Exclusive);
        node.ask(Request::CloseSession { session });
    }
    assert!(is_told(&mut node, "busy", loser, 1));
    assert!(!is_told(&mut node, "quiet", loser, 1) && !is_told(&mut node, "quiet", other, 1));
}

#[test]
fn the_audit_names_the_owner_also_in_the_lines_of_operators() {
    let mut node = Node::start();
    let session = holder(&mut node, 1, "loser", "k", Mode::Exclusive);
    operate(&mut node, OperatorAct::ForceRelease { key: name("k"), epoch: Epoch(1) });
    operate(&mut node, OperatorAct::Evict { session });
    let Reply::Audit { rows, .. } = node.read(Query::Audit { after: Revision(0), skip: 0, rows: 99 }) else {
        panic!("no audit")
    };
    let owned = rows.iter().filter(|row| row.owner == Some(name("loser"))).map(|row| row.what.as_str());
    let all = ["session-opened", "granted", "force-release", "released", "evict", "session-ended"];
    assert_eq!(Vec::from_iter(owned), all);
}

#[test]
fn a_node_without_a_history_says_so_and_lists_the_present_holders_page_by_page() {
    let mut node = Node::start();
    (1..=5).for_each(|token| _ = holder(&mut node, token, "reader", "k", Mode::Shared));
    let (mut epochs, mut next) = (Vec::new(), Some(HistoryPosition::START));
    while let Some(below) = next {
        let query = HistoryQuery { key: name("k"), since_ms: 0, until_ms: u64::MAX, below, rows: 2 };
        let Reply::History { page, .. } = node.read(Query::History(Box::new(query))) else {
            panic!("no history")
        };
        assert_eq!(Vec::from_iter(page.gaps.iter().map(|gap| gap.why)), [GapCause::Off]);
        epochs.extend(page.tenures.iter().map(|tenure| tenure.epoch.0));
        next = page.next;
    }
    assert_eq!(epochs, [5, 4, 3, 2, 1]);
}

#[test]
fn after_a_restart_an_outage_is_timed_from_the_last_write() {
    const TODAY: u64 = 1_800_000_000_000;
    let mut node = Node::start();
    node.input(Some(Input::Date { ms: TODAY }));
    let session = node.open(1, 3_000);
    node.acquire(session, 1, "k", Wait::No);
    node.shard = boot(&node.identity, &node.disk, 2, node.now, |_| ());
    node.input(Some(Input::Date { ms: TODAY + 12_000 }));
    node.lead();
    node.pass(Duration::from_secs(4));
    let row = node.shard.machine().ended_tenures(0).next().expect("an expiry").to_tenure();
    let outage = row.details.outage.expect("an outage");
    assert!(outage.from_ms == row.from_ms && outage.until_ms >= TODAY + 12_000, "{row:?}");
}
