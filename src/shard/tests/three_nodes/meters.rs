//! Any node shows what all members count for their own clients.

use bytes::Bytes;
use palisade_shard::peer_codec;
use palisade_types::usage::{AccountKind, Quota, Usage};

use super::access::{all_for, name};
use super::*;

impl Cluster {
    /// One round of reports, each with one page of meters.
    fn exchange_meters(&mut self) {
        self.exchange_health();
        for from in 0..self.nodes.len() {
            let mut bytes = Vec::new();
            peer_codec::encode_meters(
                ShardId(0),
                &self.nodes[from].shard.next_meter_page(self.now),
                &mut bytes,
            );
            let bytes = Bytes::from(bytes);
            for to in (0..self.nodes.len()).filter(|to| *to != from) {
                if !self.cut.contains(&(from, to)) {
                    let (_, input) =
                        peer_codec::decode_input(NodeId(from as u32 + 1), &bytes).expect("a page");
                    self.turn(to, Some(input));
                }
            }
        }
    }

    fn cluster_usage(&mut self, at: usize) -> Usage {
        let (mut usage, mut after) = (Usage::default(), None);
        loop {
            let query = Query::Usage { own: false, after, rows: 300 };
            let reply = self.ask(at, Request::Read { consistency: Consistency::Stale, query });
            let Reply::Usage { page, peers: Some(peers), .. } = reply else { panic!("{reply:?}") };
            after = usage.add(*page);
            usage.add_peers(*peers);
            if after.is_none() {
                return usage;
            }
        }
    }

    /// The accounts of one kind that use some of a quota.
    fn users(&mut self, at: usize, kind: AccountKind, quota: Quota) -> Vec<(String, u64)> {
        let usage = self.cluster_usage(at);
        let rows = usage.rows().filter(|row| row.account.kind == kind && row.used[quota] > Some(0));
        rows.map(|row| (row.account.name.clone(), row.used[quota].unwrap_or(0))).collect()
    }

    /// Opens a watch at one node, as a caller of this name.
    fn watch_as(&mut self, at: usize, who: &str) -> ConnId {
        let conn = self.connect(&[who]);
        let reply = self.ask(at, access::watch(palisade_types::Selector::Key(name("k"))));
        assert!(matches!(reply, Reply::Watching { .. }), "{reply:?}");
        conn
    }
}

fn cluster() -> Cluster {
    let mut c = Cluster::founded_with(members::founded);
    c.apply(vec![all_for("cn:*")], vec![]);
    c
}

#[test]
fn every_node_shows_the_counts_of_all_pages_and_forgets_those_that_have_ended() {
    let mut c = cluster();
    let names: Vec<_> = (0..1_200).map(|n| format!("cn:{n:04}")).collect();
    let conns: Vec<_> = names.iter().map(|who| c.watch_as(0, who)).collect();
    // A quota applies to each node, so the highest count is shown.
    c.watch_as(1, "cn:0007");
    c.watch_as(1, "cn:0007");
    let mut expected: Vec<_> = names.into_iter().map(|who| (who, 1)).collect();
    expected[7].1 = 2;
    (0..3).for_each(|_| c.exchange_meters());
    for at in 0..3 {
        assert_eq!(c.users(at, AccountKind::Name, Quota::Watches), expected);
        // A page that comes again leaves the other pages as they are.
        c.exchange_meters();
    }

    // The accounts at both ends of each page go.
    let stays = |n: usize| n % 100 == 7;
    for (_, conn) in conns.into_iter().enumerate().filter(|(n, _)| !stays(*n)) {
        c.turn(0, Some(Input::ConnClosed { conn }));
    }
    for _ in 0..3 {
        c.pass(Duration::from_secs(11));
        c.cluster_usage(0);
    }
    (0..3).for_each(|_| c.exchange_meters());
    let expected: Vec<_> =
        expected.into_iter().enumerate().filter(|(n, _)| stays(*n)).map(|it| it.1).collect();
    assert_eq!(c.users(2, AccountKind::Name, Quota::Watches), expected);
}

#[test]
fn the_counts_of_a_silent_node_are_missing_and_not_old() {
    let mut c = cluster();
    let (leader, silent) = (c.leader().expect("a leader"), c.follower());
    c.watch_as(silent, "cn:a");
    assert_eq!(c.cluster_usage(leader).missing().len(), 2);
    c.exchange_meters();
    assert_eq!(c.cluster_usage(leader).nodes().len(), 3);
    assert_eq!(c.users(leader, AccountKind::Name, Quota::Watches).len(), 1);

    c.isolate(silent);
    c.pass(Duration::from_secs(20));
    c.exchange_meters();
    assert!(c.cluster_usage(leader).missing().iter().eq([&NodeId(silent as u32 + 1)]));
    assert_eq!(c.users(leader, AccountKind::Name, Quota::Watches), []);
}

#[test]
fn a_team_learns_nothing_of_other_teams_from_the_counts_of_other_nodes() {
    let mut c = cluster();
    let own = palisade_types::access::Rule::new(&["cn:a"], &[palisade_types::access::Verb::Read], &["k"]);
    c.apply(vec![all_for("cn:admin"), all_for("cn:b"), own], vec![]);
    c.watch_as(0, "cn:b");
    c.watch_as(0, "cn:a");
    c.exchange_meters();
    assert_eq!(c.users(1, AccountKind::Name, Quota::Watches), [("cn:a".into(), 1)]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn without_a_policy_requests_are_charged_to_the_owner_of_their_session() {
    let mut c = Cluster::founded_with(members::founded);
    let at = c.leader().expect("a leader");
    let sessions = [(1, "busy"), (2, "calm")].map(|(token, owner)| {
        let (token, owner) = (SessionToken(token), Some(name(owner)));
        let opened = c.ask(at, Request::OpenSession { token, ttl_ms: 300_000, owner, incarnation: None });
        let Reply::Opened { session, .. } = opened else { panic!("{opened:?}") };
        session
    });
    for ticket in 1..=220 {
        c.ask(at, acquire(sessions[usize::from(ticket % 11 == 0)], ticket));
    }
    c.exchange_meters();
    let users = c.users(c.follower(), AccountKind::Owner, Quota::Requests);
    assert!(
        matches!(&users[..], [(_, busy), (_, calm)] if (6 * calm..14 * calm).contains(busy)),
        "{users:?}"
    );
}
