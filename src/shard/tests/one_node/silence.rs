//! Thousands of sessions that fall silent at one moment: what their ends leave to others, and who is
//! spared that is heard of while its end waits.

use super::*;

const TTL_MS: u32 = 2_000;
/// TTL, 1 % and half the slack.
const SPAN: Duration = Duration::from_millis(2_520);
const STEP: Duration = Duration::from_millis(5);

/// A node whose disk takes its time when told to.
struct Slow {
    node: Node,
    hangs: bool,
    ops: Vec<palisade_wal::DiskOp>,
}

impl Slow {
    fn new(node: Node) -> Slow {
        Slow { node, hangs: false, ops: Vec::new() }
    }

    /// One turn, with the marks that were asked for and, unless the disk hangs, all that it has to do.
    fn turn(&mut self, requests: impl IntoIterator<Item = Request>) {
        let (node, mut out) = (&mut self.node, Actions::default());
        for request in requests {
            node.next_id += 1;
            let id = RequestId(node.next_id);
            node.shard.handle(node.now, Input::Request { conn: CONN, id, request }, &mut out);
        }
        if let Some(drain) = node.drain.take() {
            node.shard.handle(node.now, Input::Drained { core: CoreId(0), drain }, &mut out);
        }
        for op in if self.hangs { Vec::new() } else { std::mem::take(&mut self.ops) } {
            let id = op.id();
            node.disk.begin(op);
            let result = node.disk.complete(id);
            node.shard.handle(node.now, Input::Disk { id, result }, &mut out);
        }
        node.shard.finish_turn(node.now, &mut out);
        node.shard.apply_turn(node.now, &mut out);
        node.shard.check();
        assert_eq!(out.stop, None);
        self.ops.append(&mut out.disk);
        node.drain = out.drain.take();
        node.replies.append(&mut out.replies);
        node.pushes.append(&mut out.pushes);
    }

    fn pass(&mut self, time: Duration) {
        let end = self.node.now + time;
        while self.node.now < end {
            self.node.now = end.min(self.node.now + STEP);
            self.turn(None);
            self.turn(None);
        }
    }

    fn expiries(&self) -> u64 {
        self.node.shard.counters().expiries
    }

    fn lives(&self, session: SessionId) -> bool {
        self.node.shard.machine().session(session).is_some()
    }
}

/// So many sessions whose last renewal is of this moment.
fn crowd(count: u128) -> (Slow, Vec<SessionId>) {
    let mut node = Node::start();
    let mut out = Actions::default();
    for n in 1..=count {
        let token = SessionToken(n);
        let request = Request::OpenSession { token, ttl_ms: TTL_MS, owner: None, incarnation: None };
        node.shard.handle(
            node.now,
            Input::Request { conn: CONN, id: RequestId(n as u64), request },
            &mut out,
        );
    }
    assert_eq!(out.replies, [], "all of them were taken");
    node.next_id = count as u64;
    node.pass(Duration::from_millis(50));
    let opened = node.replies.drain(..).map(|(_, _, reply)| match reply {
        Reply::Opened { session, .. } => session,
        other => panic!("{other:?}"),
    });
    let sessions: Vec<SessionId> = opened.collect();
    for part in sessions.chunks(1_000) {
        assert_eq!(node.ask(Request::Renew { sessions: part.to_vec() }), Reply::Renewed { refused: vec![] });
    }
    (Slow::new(node), sessions)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn ends_fill_no_more_than_a_share_of_a_block_and_others_are_never_refused() {
    let (mut slow, sessions) = crowd(3_000);
    let live = slow.node.open(1_000_000, 60_000);
    slow.pass(SPAN - Duration::from_millis(50));
    assert_eq!(slow.expiries(), 0);
    // Blocks wait for the disk, and none is sealed meanwhile.
    slow.hangs = true;
    slow.pass(Duration::from_millis(130));
    let ended = slow.expiries();
    assert!((1_024..=2 * 1_024).contains(&ended), "{ended}");
    slow.turn((1..=2_000).map(|ticket| acquire(live, ticket, "k", Wait::Forever)));
    assert_eq!(slow.node.replies, [], "nobody is refused");
    slow.hangs = false;
    slow.pass(Duration::from_millis(200));
    assert_eq!(slow.node.replies.len(), 2_000);
    assert_eq!((slow.expiries(), slow.node.shard.machine().counts().sessions), (sessions.len() as u64, 1));
    assert_eq!(slow.node.shard.expiry_lag(), Duration::ZERO);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn who_is_renewed_while_its_end_waits_lives_on_for_a_full_span() {
    let (mut slow, sessions) = crowd(2_500);
    slow.pass(SPAN - Duration::from_millis(100));
    slow.hangs = true;
    slow.pass(Duration::from_millis(180));
    let ended = slow.expiries();
    assert!((1..2_500).contains(&ended), "{ended}");
    let heard = slow.node.now;
    slow.turn(sessions.chunks(1_000).map(|part| Request::Renew { sessions: part.to_vec() }));
    let refused = slow.node.replies.iter().map(|(_, _, reply)| match reply {
        Reply::Renewed { refused } => refused.len() as u64,
        other => panic!("{other:?}"),
    });
    assert_eq!(refused.sum::<u64>(), ended, "only those whose end is appended");
    slow.hangs = false;
    slow.pass(Duration::from_millis(500));
    let live = |slow: &Slow| slow.node.shard.machine().counts().sessions;
    assert_eq!((slow.expiries(), live(&slow)), (ended, 2_500 - ended));
    // Silent from then on, they go the whole way again.
    slow.pass(SPAN.saturating_sub(slow.node.now.since(heard) + STEP));
    assert_eq!(live(&slow), 2_500 - ended);
    slow.pass(Duration::from_millis(200));
    assert_eq!(live(&slow), 0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_new_leader_serves_while_it_starts_its_clocks_and_ends_nobody_early() {
    let (slow, sessions) = crowd(3_500);
    let mut node = slow.node;
    node.restart();
    let began = node.now;
    let last = *sessions.last().expect("a session");
    let token = SessionToken(sessions.len() as u128);
    assert!(matches!(node.ask(Request::Attach { token, session: last }), Reply::Attached { .. }));
    assert_eq!(node.ask(Request::Renew { sessions: vec![last] }), Reply::Renewed { refused: vec![] });
    let mut slow = Slow::new(node);
    slow.pass(SPAN.saturating_sub(slow.node.now.since(began) + Duration::from_millis(50)));
    assert_eq!(slow.node.shard.machine().counts().sessions, 3_500);
    slow.turn([Request::Renew { sessions: vec![last] }]);
    slow.pass(Duration::from_millis(300));
    assert_eq!((slow.node.shard.machine().counts().sessions, slow.lives(last)), (1, true));
}
