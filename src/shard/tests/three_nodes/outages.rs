//! Which expiries the history puts down to an outage.

use super::*;

const TODAY: u64 = 1_800_000_000_000;
const OUTAGE: Duration = Duration::from_secs(12);

/// A session holds a key, is renewed for a while, and falls silent after `events`. Returns the length of the outage
/// that its row names, in seconds.
fn outage_after(events: impl Fn(&mut Cluster, SessionId)) -> Option<u64> {
    let mut c = Cluster::new(|_| ());
    for node in 0..3 {
        c.turn(node, Some(Input::Date { ms: TODAY }));
    }
    c.pass(Duration::from_millis(300));
    let (session, leader) = (c.open_for(10_000), c.leader().expect("a leader"));
    c.ask(leader, acquire(session, 1));
    (0..4).for_each(|_| renew_later(&mut c, session));
    events(&mut c, session);
    c.pass_until(|c| c.nodes[0].shard.machine().has_ended_tenures());
    let row = c.nodes[0].shard.machine().ended_tenures(0).next().expect("a row").to_tenure();
    row.details.outage.map(|it| (it.until_ms - it.from_ms) / 1_000)
}

fn renew_later(c: &mut Cluster, session: SessionId) {
    c.pass(Duration::from_secs(3));
    let leader = c.leader().expect("a leader");
    c.ask(leader, Request::Attach { token: SessionToken(1), session });
    assert_eq!(c.ask(leader, Request::Renew { sessions: vec![session] }), Reply::Renewed { refused: vec![] });
}

fn cut_all(c: &mut Cluster, _: SessionId) {
    c.cut = (0..9).map(|n| (n / 3, n % 3)).collect();
    c.pass(OUTAGE);
    c.cut.clear();
    c.pass_until(|c| c.leader().is_some());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn an_expiry_names_the_time_without_a_quorum_or_the_pause_of_all_nodes() {
    assert!(matches!(outage_after(cut_all), Some(12..=15)));
    assert!(matches!(outage_after(|c, _| c.now = c.now + OUTAGE), Some(12..=15)));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn an_expiry_names_no_outage_after_a_failover_or_if_the_session_was_renewed_since() {
    let fail_over = |c: &mut Cluster, _| {
        let old = c.leader().expect("a leader");
        c.isolate(old);
        c.pass_until(|c| c.leader().is_some_and(|new| new != old));
        c.cut.clear();
    };
    let survive = |c: &mut Cluster, session| {
        cut_all(c, session);
        renew_later(c, session);
    };
    assert_eq!(outage_after(fail_over), None);
    assert_eq!(outage_after(survive), None);
}
