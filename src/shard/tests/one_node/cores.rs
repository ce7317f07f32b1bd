//! A node with socket cores: which sessions a stalled core holds up, and how many commands are worth a wake.

use super::*;

const ON_RUNNING: ConnId = ConnId(2);
const ON_STALLED: ConnId = ConnId(1);
const TTL_MS: u32 = 2_000;
/// TTL, 1 % and half the slack.
const SPAN_MS: u64 = 2_520;

/// A node with three cores, of which the last answers no mark.
fn stalled() -> Node {
    Node { cores: 2, ..Node::start_with(|config| config.client_cores = 3) }
}

/// Lets time pass with the turns that the shard asks for, and no others.
fn sleep(node: &mut Node, ms: u64) {
    let end = node.now + Duration::from_millis(ms);
    while node.now < end {
        node.now = node.shard.next_deadline().max(node.now + Duration::from_micros(100)).min(end);
        node.input(None);
    }
}

/// The stalled core answers all marks so far. These tests cause fewer than a hundred.
fn resume(node: &mut Node) {
    node.cores = 3;
    for drain in (1..100).map(DrainId) {
        node.shard.handle(node.now, Input::Drained { core: CoreId(2), drain }, &mut Actions::default());
    }
}

fn lives(node: &Node, session: SessionId) -> bool {
    node.shard.machine().session(session).is_some()
}

fn request(node: &mut Node, conn: ConnId, request: Request) -> Input {
    node.next_id += 1;
    Input::Request { conn, id: RequestId(node.next_id), request }
}

#[test]
fn a_stalled_core_holds_up_its_own_sessions_and_the_others_for_a_quarter_second() {
    let mut node = stalled();
    let [renewed, dead] = [1, 2].map(|token| node.open_on(ON_STALLED, token, TTL_MS));
    // It falls due while the first mark is under way.
    let other = node.open_on(ON_RUNNING, 3, TTL_MS);
    sleep(&mut node, SPAN_MS + 250);
    assert!(!lives(&node, other));
    sleep(&mut node, 5_000);
    assert!(lives(&node, dead));
    node.ask_on(ON_STALLED, Request::Renew { sessions: vec![renewed] });
    resume(&mut node);
    sleep(&mut node, 10);
    assert_eq!((lives(&node, renewed), lives(&node, dead)), (true, false));
}

#[test]
fn any_stalled_core_holds_up_a_session_that_is_kept_by_its_token() {
    let mut node = stalled();
    let [renewed, dead] = [1, 2].map(|token| node.open_roaming(ON_RUNNING, token, TTL_MS));
    sleep(&mut node, SPAN_MS + 5_000);
    assert!(lives(&node, dead));
    node.ask_on(ON_STALLED, Request::RenewWithTokens { sessions: vec![(SessionToken(1), renewed)] });
    resume(&mut node);
    sleep(&mut node, 10);
    assert_eq!((lives(&node, renewed), lives(&node, dead)), (true, false));
}

#[test]
fn a_session_that_leaves_a_stalled_core_during_a_mark_can_still_be_renewed() {
    let mut node = stalled();
    let session = node.open_on(ON_STALLED, 1, TTL_MS);
    sleep(&mut node, SPAN_MS + 200);
    node.ask_on(ON_RUNNING, Request::Attach { token: SessionToken(1), session });
    sleep(&mut node, 100);
    let reply = node.ask_on(ON_RUNNING, Request::Renew { sessions: vec![session] });
    assert_eq!(reply, Reply::Renewed { refused: vec![] });
    sleep(&mut node, SPAN_MS + 250);
    assert!(!lives(&node, session), "from then on it belongs to the running core");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_crowd_on_a_stalled_core_delays_no_other_session_during_the_stall_or_after_it() {
    let mut node = stalled();
    for token in (1..=18_000).map(SessionToken) {
        let open = Request::OpenSession { token, ttl_ms: TTL_MS, owner: None, incarnation: None };
        let input = request(&mut node, ON_STALLED, open);
        node.shard.handle(node.now, input, &mut Actions::default());
        if token.0 % 2_000 == 0 {
            sleep(&mut node, 1);
        }
    }
    let crowd: Vec<_> = node.shard.machine().sessions_iter().map(|view| view.session).collect();
    assert_eq!(crowd.len(), 18_000);
    sleep(&mut node, 10);
    let during = node.open_on(ON_RUNNING, 20_001, TTL_MS);
    sleep(&mut node, 400);
    let after = node.open_on(ON_RUNNING, 20_002, TTL_MS);
    sleep(&mut node, SPAN_MS + 250 - 400);
    assert!(!lives(&node, during));
    sleep(&mut node, 100);
    for part in crowd.chunks(1_000) {
        let input = request(&mut node, ON_STALLED, Request::Renew { sessions: part.to_vec() });
        node.input(Some(input));
    }
    resume(&mut node);
    sleep(&mut node, 60);
    assert_eq!((lives(&node, after), node.shard.counters().expiries), (false, 2));
}

#[test]
fn exactly_the_commands_awaited_seal_the_open_block_however_many_sessions_idle() {
    // A block is sealed early when it has as many commands as each of the last blocks, or is full.
    for (idle, crowd, full) in [(0, 5, 8), (20, 5, 8), (20, 4, 4)] {
        let mut node = Node::start_with(|config| (config.light_commands, config.block_commands) = (0, full));
        sleep(&mut node, 10);
        let session = (0..=idle).map(|token| node.open(token + 1, 60_000)).last().unwrap();
        let mut ticket = 0;
        let mut ask = |node: &mut Node| {
            ticket += 1;
            request(node, CONN, acquire(session, ticket, "k", Wait::No))
        };
        sleep(&mut node, 10);
        // These also spend the budget.
        for _ in 0..20 {
            for _ in 0..crowd {
                let input = ask(&mut node);
                node.shard.handle(node.now, input, &mut palisade_shard::Actions::default());
            }
            node.input(None);
        }
        for open in (1..=crowd).chain(1..=crowd) {
            let (before, input) = (node.shard.counters().blocks_sealed, ask(&mut node));
            node.input(Some(input));
            let seen = (node.shard.counters().blocks_sealed - before, node.shard.commands_awaited());
            assert_eq!(seen, if open < crowd { (0, crowd - open) } else { (1, 1) }, "{idle} {crowd} {open}");
        }
    }
}

#[test]
fn a_waiter_behind_others_joins_the_next_block_or_waits_for_four_gaps() {
    let mut node = Node::start();
    let [a, b, c] = [1, 2, 3].map(|token| node.open(token, 60_000));
    let mut seals = |asked| {
        let before = node.shard.counters().blocks_sealed;
        let input = request(&mut node, CONN, asked);
        node.now = node.now + Duration::from_micros(300);
        node.input(Some(input));
        node.shard.counters().blocks_sealed > before
    };
    assert!(seals(acquire(a, 1, "k", Wait::Forever)) && seals(acquire(b, 1, "k", Wait::Forever)));
    assert!(seals(acquire(c, 1, "k", Wait::No)), "a denial is awaited");
    assert!(!seals(acquire(c, 2, "k", Wait::Forever)));
    assert!(seals(Request::Release { session: a, ticket: Ticket(1) }));
    assert!(!seals(acquire(a, 2, "k", Wait::Forever)));
    assert_eq!(node.shard.commands_awaited(), 1, "the next release must wake");
    sleep(&mut node, 3);
    assert!(
        matches!(node.replies.last(), Some((.., Reply::Queued { session, place: 1, .. })) if *session == a)
    );
}
