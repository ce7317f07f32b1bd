use alloc::string::ToString;
use core::ops::RangeInclusive;

use palisade_types::{ClusterId, ClusterLimits, LogIndex, Mutants, Name, StartNonce, Term};
use palisade_wal::begin_start;

use super::*;

mod search;

impl Founders for std::sync::OnceLock<Vec<(NodeId, Incarnation)>> {
    fn get(&self) -> &[(NodeId, Incarnation)] {
        self.get().map_or(&[], Vec::as_slice)
    }

    fn settle(&self, founders: &[(NodeId, Incarnation)]) {
        assert_eq!(self.get_or_init(|| founders.to_vec()), founders);
    }
}

fn identity(node: u32, incarnation: u128) -> Identity {
    Identity {
        cluster: ClusterId(5),
        cluster_name: Name::new("orders").unwrap(),
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        shards: 1,
        voters: vec![NodeId(1), NodeId(2), NodeId(3)],
        limits: ClusterLimits::default(),
    }
}

/// A node started on what it had on record, with this nonce.
fn start(identity: Identity, record: BootRecord, nonce: u128) -> Roster {
    start_often(identity, record, nonce..=nonce)
}

/// The same after a start for each nonce.
fn start_often(identity: Identity, record: BootRecord, nonces: RangeInclusive<u128>) -> Roster {
    let (mut file, mut last) = (Slots::create(identity.owner(ShardId(u32::MAX)), record).0, None);
    for nonce in nonces {
        last = Some(count_start(&identity, &mut file, nonce));
    }
    Roster::new(ShardId(0), identity, last.unwrap(), Holding::default(), ClusterVersion::NEWEST, None)
}

/// Counts a start in the bytes of a BOOT file.
fn count_start(identity: &Identity, file: &mut Vec<u8>, nonce: u128) -> Boot {
    let (boot, writes) = begin_start(identity, file, StartNonce(nonce), Mutants::NONE).unwrap();
    for (at, page) in writes {
        let (from, to) = (at as usize, at as usize + page.len());
        file.resize(file.len().max(to), 0);
        file[from..to].copy_from_slice(&page);
    }
    boot
}

fn first(node: u32) -> Roster {
    start(identity(node, u128::from(node) * 11), BootRecord::default(), u128::from(node) * 100)
}

impl Roster {
    /// All that is to be written is written.
    fn settle(&mut self) {
        let mut op = self.write();
        while let Some(DiskOp::Write { file, .. }) = op {
            assert_eq!(file, BOOT_FILE);
            op = self.on_written().0;
        }
    }

    /// Meets a peer until it is in or refused.
    fn met(&mut self, hello: &PeerHello) -> Result<Vec<NodeId>, RefusedReason> {
        loop {
            match self.meet(hello, false, Holding::default()) {
                Ok(Met::In { out }) => {
                    self.settle();
                    return Ok(out);
                }
                Ok(Met::Wait) => self.settle(),
                Ok(Met::Ask) => return Err(RefusedReason::Stranger),
                Err((reason, text)) => {
                    assert!(!text.to_string().is_empty());
                    return Err(reason);
                }
            }
        }
    }
}

/// Three nodes that have all met.
fn formed() -> Vec<Roster> {
    let mut all: Vec<Roster> = (1..=3).map(first).collect();
    for _ in 0..2 {
        for to in 0..3 {
            for from in (0..3).filter(|from| *from != to) {
                let hello = all[from].hello(NodeId(to as u32 + 1));
                all[to].met(&hello).unwrap();
            }
        }
    }
    assert!(all.iter().all(Roster::is_formed));
    all
}

/// The same node, started again on what is durable.
fn again(members: &Roster, nonce: u128) -> Roster {
    start(members.identity.clone(), members.boot.value().clone(), nonce)
}

#[test]
fn a_peer_is_let_in_once_both_copies_of_its_start_and_of_the_members_are_written() {
    let (mut one, two, three) = (first(1), first(2), first(3));
    one.met(&two.hello(NodeId(1))).unwrap();
    let hello = three.hello(NodeId(1));
    assert_eq!(one.meet(&hello, false, Holding::default()).unwrap(), Met::Wait);
    let op = one.write().expect("there is something to write");
    assert_eq!(one.meet(&hello, false, Holding::default()).unwrap(), Met::Wait, "while it is being written");
    let (second, done) = one.on_written();
    assert!(!done && !one.is_formed());
    let (DiskOp::Write { parts: a, .. }, DiskOp::Write { parts: b, .. }) = (op, second.unwrap()) else {
        panic!("both are writes")
    };
    assert_ne!(a[0].0, b[0].0);
    assert_eq!(one.meet(&hello, false, Holding::default()).unwrap(), Met::Wait);
    let (next, done) = one.on_written();
    assert!(next.is_none() && done);
    assert!(one.is_formed());
    assert_eq!(one.meet(&hello, false, Holding::default()).unwrap(), Met::In { out: vec![] });
    assert_eq!(one.boot.value().known.iter().map(|k| k.node.0).collect::<Vec<_>>(), [2, 3]);
    let all = [Incarnation(11), Incarnation(22), Incarnation(33)];
    assert_eq!(one.cluster_identity(), ClusterIdentity::of(ClusterId(5), all));
    assert_eq!(one.hello(NodeId(2)).expects, Some(Incarnation(22)));
}

#[test]
fn strangers_are_refused_with_the_reason() {
    let mut all = formed();
    let good = all[1].hello(NodeId(1));
    let one = &mut all[0];
    let mut reason = |change: &dyn Fn(&mut PeerHello)| {
        let mut hello = good.clone();
        change(&mut hello);
        one.met(&hello).unwrap_err()
    };
    assert_eq!(reason(&|h| h.cluster = ClusterId(6)), RefusedReason::Cluster);
    assert_eq!(reason(&|h| h.shards = 2), RefusedReason::Cluster);
    assert_eq!(reason(&|h| h.node = NodeId(0)), RefusedReason::Stranger);
    assert_eq!(reason(&|h| h.expects = Some(Incarnation(12))), RefusedReason::Stranger);
    assert_eq!(reason(&|h| h.incarnation = Incarnation(23)), RefusedReason::Outdated);
}

#[test]
fn whoever_restores_nodes_that_do_not_know_each_other_is_told_what_all_must_be_given() {
    let (mut one, two) = (first(1), first(2));
    let hello = PeerHello { cluster: ClusterId(6), ..two.hello(NodeId(1)) };
    let (reason, text) = one.meet(&hello, false, Holding::default()).unwrap_err();
    assert_eq!(reason, RefusedReason::Cluster);
    assert!(
        text.to_string().contains("--epoch-floor") && text.to_string().len() < palisade_wire::TEXT_BYTES_MAX,
        "it is not cut: {text}"
    );
    let (_, text) = one.meet(&PeerHello { shards: 4, ..hello }, false, Holding::default()).unwrap_err();
    assert!(text.to_string().contains("node 2 has 4") && text.to_string().contains("--shards"), "{text}");
}

#[test]
fn who_is_newer_than_the_log_is_let_in_and_of_many_few_starts_are_kept() {
    let mut all = formed();
    let good = all[1].hello(NodeId(1));
    for node in 4..200 {
        let hello = PeerHello { node: NodeId(node), incarnation: Incarnation(node.into()), ..good.clone() };
        assert!(all[0].met(&hello).is_ok(), "node {node}");
    }
    let known = &all[0].boot.value().known;
    assert!(
        known.len() <= 2 + NEWCOMERS_MAX && [2, 3].iter().all(|n| known.iter().any(|k| k.node == NodeId(*n)))
    );
}

#[test]
fn a_node_that_replays_the_changes_of_members_forgets_only_those_who_have_left() {
    let mut all = formed();
    let newest = PeerHello { node: NodeId(5), incarnation: Incarnation(55), ..all[1].hello(NodeId(1)) };
    let one = &mut all[0];
    one.met(&newest).unwrap();
    let member = |n: u32| (NodeId(n), Incarnation(u128::from(n) * 11), Name::new(&format!("{n}:1")).unwrap());
    let mut members = Members::initial((1..=3).map(member).collect());
    for (new, old) in [(4, 2), (5, 3)] {
        let (node, incarnation, address) = member(new);
        let added = members.add_learner(node, incarnation, address).unwrap();
        members = added.change_voters(Some(node), Some(NodeId(old))).unwrap().settled();
        for step in [&added, &members] {
            one.on_members(step);
            one.settle();
            let while_connected = one.meet(&newest, true, Holding::default());
            assert_eq!(while_connected, Ok(Met::In { out: vec![] }), "{step:?}");
        }
    }
    assert_eq!(one.boot.value().known.iter().map(|k| k.node.0).collect::<Vec<_>>(), [5]);
}

#[test]
fn an_old_copy_is_refused_by_who_saw_a_later_start_also_after_restarts_and_is_told() {
    let mut all = formed();
    let old = all[1].boot.value().clone();
    let two = again(&all[1], 201);
    all[0].met(&two.hello(NodeId(1))).unwrap();
    // Node 1 is started anew: what it knows is on its disk.
    let mut one = again(&all[0], 101);
    let mut copy = start(identity(2, 22), old, 202);
    for nonce in 203..210 {
        assert_eq!(one.met(&copy.hello(NodeId(1))), Err(RefusedReason::OldCopy));
        assert_eq!(copy.is_outdated(&one.hello(NodeId(2))).unwrap().0, RefusedReason::OldCopy);
        copy = again(&copy, nonce);
    }
    assert_eq!(two.is_outdated(&one.hello(NodeId(2))), None);
    one.met(&two.hello(NodeId(1))).unwrap();
    one.met(&again(&two, 300).hello(NodeId(1))).unwrap();
}

#[test]
fn a_second_restore_with_the_same_format_id_is_kin_and_no_member_is() {
    let is_kin = |judge: &Roster, other: &Roster, is_unborn| {
        let mut extras = PeerExtras::default();
        (extras.is_unborn, extras.identity) =
            (is_unborn, other.is_formed().then(|| other.cluster_identity()));
        judge.is_kin(&other.hello(judge.identity.node), &extras, is_unborn)
    };
    let (all, mut anew) = (formed(), start(identity(2, 77), BootRecord::default(), 7));
    for is_unborn in [false, true] {
        for (other, expected) in [(&all[1], false), (&first(2), false), (&anew, is_unborn)] {
            assert_eq!([is_kin(&all[0], other, is_unborn), is_kin(other, &all[0], is_unborn)], [expected; 2]);
        }
    }
    for node in [1, 3] {
        anew.met(&start(identity(node, node.into()), BootRecord::default(), 1).hello(NodeId(2))).unwrap();
    }
    assert!(is_kin(&all[0], &anew, false) && is_kin(&anew, &all[0], false));
}

#[test]
fn a_probe_gets_the_verdict_of_a_hello_and_leaves_no_record() {
    let mut all = formed();
    let [original, copy] = [201, 202].map(|nonce| again(&all[1], nonce));
    let reason = |judge: &Roster, node: &Roster, connected| {
        judge.probe(&node.hello(judge.identity.node), connected, None).err().map(|(reason, _)| reason)
    };
    assert_eq!(reason(&all[2], &copy, true), Some(RefusedReason::Twice));
    assert_eq!(reason(&all[2], &copy, false), None);
    all[2].met(&original.hello(NodeId(3))).unwrap();
    assert_eq!(reason(&all[2], &copy, false), Some(RefusedReason::OldCopy));
}

#[test]
fn an_old_copy_is_let_out_by_who_hears_of_the_later_start() {
    let mut all = formed();
    let old = all[1].boot.value().clone();
    let two = again(&all[1], 201);
    all[0].met(&two.hello(NodeId(1))).unwrap();
    let copy = start(identity(2, 22), old, 202);
    let (from_one, from_copy) = (all[0].hello(NodeId(3)), copy.hello(NodeId(3)));
    let three = &mut all[2];
    assert_eq!(three.met(&from_copy), Ok(vec![]), "node 3 knows nothing of the later start");
    assert_eq!(three.met(&from_one), Ok(vec![NodeId(2)]));
    assert_eq!(three.met(&from_copy), Err(RefusedReason::OldCopy));
    // The other way round it is never let in.
    let mut all = formed();
    all[0].met(&two.hello(NodeId(1))).unwrap();
    let from_one = all[0].hello(NodeId(3));
    all[2].met(&from_one).unwrap();
    assert_eq!(all[2].met(&from_copy), Err(RefusedReason::OldCopy));
    all[2].met(&two.hello(NodeId(3))).unwrap();
}

#[test]
fn of_two_copies_the_one_that_is_connected_stays() {
    let mut all = formed();
    let copy = again(&all[1], 202);
    let (reason, _) = all[0].meet(&copy.hello(NodeId(1)), true, Holding::default()).unwrap_err();
    assert_eq!(reason, RefusedReason::Twice);
    let original = all[1].hello(NodeId(1));
    assert_eq!(
        all[0].meet(&original, true, Holding::default()).unwrap(),
        Met::In { out: vec![] },
        "it may connect again"
    );
    // Once the original is gone, it may have been a mere restart; then the original is the old one.
    all[0].met(&copy.hello(NodeId(1))).unwrap();
    assert_eq!(all[0].met(&original), Err(RefusedReason::OldCopy));
    // Two copies that are started at the same time show one number and two nonces.
    let other = again(&all[1], 203);
    assert_eq!(all[0].met(&other.hello(NodeId(1))), Err(RefusedReason::OldCopy));
}

#[test]
fn a_directory_formatted_anew_is_told_to_end_by_who_knows_the_other() {
    let all = formed();
    let fresh = start(identity(2, 23), BootRecord::default(), 9);
    assert!(fresh.is_outdated(&all[0].hello(NodeId(2))).is_some());
    // While the cluster is not formed it is as good as the first one.
    let (mut one, old) = (first(1), first(2));
    one.met(&old.hello(NodeId(1))).unwrap();
    assert_eq!(fresh.is_outdated(&one.hello(NodeId(2))), None);
    one.met(&fresh.hello(NodeId(1))).unwrap();
}

#[test]
fn a_lone_node_forms_by_itself() {
    let mut identity = identity(1, 11);
    identity.voters = vec![NodeId(1)];
    let mut members = start(identity, BootRecord::default(), 1);
    members.settle();
    assert!(members.is_formed());
}

/// The directory of a node as it was at some moment of its last start, while all others ran on.
#[test]
fn a_copy_of_the_last_start_is_refused_where_more_was_heard_of_it_and_a_node_that_was_killed_is_not() {
    let mut all = formed();
    let again = again(&all[2], 777);
    let high_water = Holding { term: Term(7), last: LogIndex(100) };
    for (term, last, fits) in [(7, 99, false), (6, 300, false), (0, 0, false), (7, 100, true)] {
        let mut hello = again.hello(NodeId(1));
        hello.holds = Holding { term: Term(term), last: LogIndex(last) };
        match all[0].meet(&hello, false, high_water) {
            Ok(met) => assert!(fits && met == Met::Wait, "{term} {last}"),
            Err((reason, text)) => {
                assert!(!fits && reason == RefusedReason::OldCopy, "{term} {last}: {text}");
                assert!(text.to_string().contains("replace the node, using a new node ID"), "{text}");
            }
        }
    }
    // One that is let in grows: that it connects again with what it began with is nothing to wonder at.
    all[0].settle();
    let higher = Holding { term: Term(9), last: LogIndex(500) };
    assert_eq!(all[0].meet(&again.hello(NodeId(1)), false, higher).unwrap(), Met::In { out: vec![] });
}

#[test]
fn a_hello_that_was_meant_for_another_node_is_refused_and_stops_nobody() {
    let mut nodes = formed();
    let for_the_second = nodes[2].hello(NodeId(2));
    assert_eq!(nodes[0].is_outdated(&for_the_second), None);
    assert_eq!(nodes[0].met(&for_the_second), Err(RefusedReason::Stranger));

    let formatted_anew = start(identity(2, 99), BootRecord::default(), 999);
    let (reason, why) = formatted_anew.is_outdated(&for_the_second).unwrap();
    assert!(reason == RefusedReason::Outdated && why.to_string().contains("was reformatted"), "{why}");
}

#[test]
fn a_member_that_dials_a_newer_one_does_not_complete_a_formation_at_that_address() {
    let for_a_newer_one = formed()[2].hello(NodeId(4));
    let holds = Holding { term: Term(3), last: LogIndex(9) };
    let without_records = PeerHello { known: Vec::new(), holds, ..for_a_newer_one.clone() };
    let mut one = start(identity(1, 98), BootRecord::default(), 998);
    let two = start(identity(2, 99), BootRecord::default(), 999);
    one.met(&two.hello(NodeId(1))).unwrap();
    for hello in [for_a_newer_one, without_records] {
        assert_eq!(one.met(&hello), Err(RefusedReason::Stranger));
    }
    assert_eq!(one.missing(), [NodeId(3)]);
}

#[test]
fn a_peer_of_another_shard_is_a_wrong_address_and_ends_nobody() {
    let all = formed();
    // Each shard has starts of its own, so node 2 has none of these on record.
    let mut other = start(identity(1, 11), BootRecord::default(), 999);
    let mut hello = all[1].hello(NodeId(1));
    assert!(other.is_outdated(&hello).is_some(), "in the same shard it would be an old copy");
    hello.shard = ShardId(1);
    assert_eq!(other.is_outdated(&hello), None);
    let (reason, text) = other.meet(&hello, false, Holding::default()).unwrap_err();
    assert!(
        reason == RefusedReason::Stranger && text.to_string().contains("is connected to shard 1 of node 2"),
        "{text}"
    );
}

#[test]
fn all_shards_of_a_node_are_formed_with_the_same_founders() {
    let (mut early, mut late) = (first(1), first(1));
    early.founders = Some(Arc::new(std::sync::OnceLock::new()));
    late.founders.clone_from(&early.founders);
    for peer in [2, 3] {
        early.met(&first(peer).hello(NodeId(1))).unwrap();
    }
    let anew = start(identity(2, 77), BootRecord::default(), 5);
    assert_eq!(late.met(&anew.hello(NodeId(1))), Err(RefusedReason::Outdated));
    for peer in [2, 3] {
        late.met(&first(peer).hello(NodeId(1))).unwrap();
    }
    assert!(late.is_formed() && late.cluster_identity() == early.cluster_identity());
}

fn after_crash_loop(members: &Roster, starts: u128) -> Roster {
    start_often(members.identity.clone(), members.boot.value().clone(), 5_001..=5_000 + starts)
}

/// Whether `to` admits `from` by its second attempt.
fn is_admitted(from: &mut Roster, to: &mut Roster) -> bool {
    (0..2).any(|_| {
        let is_in = to.met(&from.hello(to.identity.node)).is_ok();
        let _ = from.met(&to.hello(from.identity.node));
        is_in
    })
}

const LOOPS: [u128; 7] = [1, 31, 32, 33, 64, 65, 400];

#[test]
fn two_nodes_admit_each_other_after_any_number_of_starts() {
    let mut all = formed();
    // Node 2 never learns that this start was recorded.
    let recorded = again(&all[1], 201);
    all[0].met(&recorded.hello(NodeId(1))).unwrap();
    for (of_one, of_two) in LOOPS.into_iter().flat_map(|starts| [(1, starts), (starts, starts)]) {
        let (mut one, mut two) = (after_crash_loop(&all[0], of_one), after_crash_loop(&recorded, of_two));
        assert_eq!(two.is_outdated(&one.hello(NodeId(2))), None);
        assert!(is_admitted(&mut two, &mut one) && is_admitted(&mut one, &mut two), "{of_one} {of_two}");
    }
}

#[test]
fn a_node_that_only_cannot_prove_its_start_is_not_called_an_old_copy() {
    let mut all = formed();
    let mut hello = after_crash_loop(&all[1], 100).hello(NodeId(1));
    hello.known.clear();
    let refusal = all[0].meet(&hello, false, Holding::default()).unwrap_err();
    assert_eq!(refusal.0, RefusedReason::Stranger);
}

#[test]
fn a_crash_loop_does_not_prevent_the_formation() {
    for is_formed in [false, true] {
        let (mut one, mut two) = (first(1), first(2));
        assert!(is_admitted(&mut two, &mut one));
        assert!(!is_formed || is_admitted(&mut first(3), &mut one));
        let mut two = after_crash_loop(&two, 100);
        assert!(is_admitted(&mut two, &mut one));
        assert!(is_admitted(&mut two, &mut first(3)));
    }
}

#[test]
fn an_old_copy_is_refused_and_stops_however_often_it_is_started() {
    for starts in LOOPS {
        let [mut one, two, mut three] = formed().try_into().ok().unwrap();
        one.met(&again(&two, 201).hello(NodeId(1))).unwrap();
        // Node 3 only hears of the lost start.
        three.met(&one.hello(NodeId(3))).unwrap();
        for peer in [&mut one, &mut three] {
            let mut copy = after_crash_loop(&two, starts);
            assert!(!is_admitted(&mut copy, peer), "{starts}");
            assert_eq!(peer.met(&copy.hello(peer.identity.node)), Err(RefusedReason::OldCopy));
            assert!(copy.is_outdated(&peer.hello(NodeId(2))).is_some());
        }
    }
}

#[test]
fn a_record_that_is_heard_late_ends_the_admission_of_a_copy_but_not_of_the_original() {
    for (starts, is_copy) in LOOPS.into_iter().flat_map(|starts| [(starts, false), (starts, true)]) {
        let [mut one, two, mut three] = formed().try_into().ok().unwrap();
        let original = again(&two, 201);
        one.met(&original.hello(NodeId(1))).unwrap();
        let mut two = after_crash_loop(if is_copy { &two } else { &original }, starts);
        assert!(is_admitted(&mut two, &mut three));
        let out = three.met(&one.hello(NodeId(3))).unwrap();
        assert!(!is_copy || out == [NodeId(2)], "{starts}");
        assert_eq!(is_admitted(&mut two, &mut three), !is_copy, "{starts}");
        assert_eq!(three.met(&one.hello(NodeId(3))), Ok(Vec::new()), "a peer is asked only once");
    }
}

#[test]
fn a_member_that_was_deceived_by_a_copy_does_not_convince_another() {
    let [mut one, two, mut three] = formed().try_into().ok().unwrap();
    one.met(&again(&two, 201).hello(NodeId(1))).unwrap();
    let mut copy = after_crash_loop(&two, 100);
    assert!(is_admitted(&mut copy, &mut three) && is_admitted(&mut three, &mut one));
    assert!(!is_admitted(&mut copy, &mut one));
}

#[test]
fn a_node_follows_records_of_members_only_from_the_one_that_adds_it() {
    let [one, two] = ["one:7400", "two:7400"].map(|address| Name::new(address).unwrap());
    let founders = Members::initial(vec![(NodeId(1), Incarnation(1), one)]);
    let added = founders.add_learner(NodeId(2), Incarnation(2), two).unwrap();
    let followed = |record, own| to_follow(record, NodeId(own)).map(|members| members.len());
    assert_eq!([followed(&founders, 1), followed(&founders, 2)], [Some(1), None]);
    assert_eq!([followed(&added, 1), followed(&added, 2), followed(&added, 3)], [Some(2), Some(2), None]);
}

#[test]
fn refusals_name_an_old_copy_and_a_removal() {
    let mut all = formed();
    let [original, copy] = [201, 202].map(|nonce| again(&all[1], nonce).hello(NodeId(1)));
    let high_water = Holding { term: Term(u64::MAX), last: LogIndex(u64::MAX) };
    let has_lost_writes = all[0].meet(&copy, false, high_water).unwrap_err();
    all[0].met(&original).unwrap();
    let has_other_start = all[0].meet(&copy, false, Holding::default()).unwrap_err();
    for (reason, text) in [has_lost_writes, has_other_start] {
        assert!(
            reason == RefusedReason::OldCopy && text.to_string().starts_with("node 2 runs from an old copy"),
            "{text}"
        );
    }
    let (reason, text) = Stranger::Left(NodeId(2)).refusal();
    assert!(
        reason == RefusedReason::Removed && text.to_string().starts_with("node 2 has left the cluster"),
        "{text}"
    );
}

#[test]
fn a_member_at_a_reused_address_is_not_called_reformatted() {
    let all = formed();
    let (_, text) = all[0].fits(&all[2].hello(NodeId(2))).unwrap_err();
    assert!(
        text.to_string().contains("removed member") && !text.to_string().contains("reformatted"),
        "{text}"
    );
}

#[test]
fn a_refusal_names_the_cluster_by_the_id_that_status_prints() {
    let all = formed();
    let (_, text) = all[0].fits(&PeerHello { cluster: ClusterId(6), ..all[1].hello(NodeId(1)) }).unwrap_err();
    assert!(text.to_string().contains(&format!("cluster {} ", all[0].cluster_identity())), "{text}");
}
