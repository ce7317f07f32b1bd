//! Several nodes: merged answers, and copies.

use alloc::format;

use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{ConnId, RequestId, Rng};

use super::streams::Node;
use super::*;
use crate::history::search::Wanted;

const PEERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

fn at(ms: u64) -> Time {
    Time::from_millis(ms)
}

/// Copies one piece, if there is one.
fn copy(from: &[File], to: &mut Node) -> Option<Stream> {
    let lacks = to.catalog.lacks(Revision(to.now));
    let piece = Giver::default().give(&lacks, 0, &headers(from), &mut |header| load(from, header))?;
    to.write(piece.clone());
    Some(piece.stream)
}

#[test]
fn each_grant_is_listed_once_or_lies_in_a_gap_whatever_was_missed_merged_and_copied() {
    for seed in 0..4 {
        let (mut rng, mut nodes, mut truth) = (Rng::new(seed), [Node::new(), Node::new()], vec![]);
        for _ in 0..20 {
            let (down, ms_max) = (rng.below(4) as usize, 1 << rng.below(18));
            for _ in 0..1_200 {
                let kind = ["job", "lost", "k", "k"][rng.below(4) as usize];
                let (key, ms) = (format!("{kind}/{}", rng.below(40)), rng.between(1, ms_max));
                for (number, node) in nodes.iter_mut().enumerate() {
                    if number == down { node.now += ms } else { _ = node.hold(&key, ms) }
                }
                truth.push((key, nodes[0].now));
            }
        }
        let check = |key: &str, page: HistoryPage| {
            let ends = Vec::from_iter(page.tenures.iter().rev().map(|it| it.end.unwrap().at_ms));
            assert!(ends.is_sorted_by(|a, b| a < b), "seed {seed}");
            for (_, ms) in truth.iter().filter(|(of, ms)| of == key && ends.binary_search(ms).is_err()) {
                assert!(
                    page.gaps.iter().any(|gap| (gap.from_ms..=gap.until_ms).contains(ms)),
                    "seed {seed}, {ms}"
                );
            }
        };
        let (files, mut new) = (nodes.each_mut().map(Node::files), Node::new());
        new.now = nodes[0].now;
        for key in ["job/1", "lost/2", "k/3", "k/4"] {
            let mut page = nodes[0].all(key);
            page.merge(nodes[1].all(key), usize::MAX);
            check(key, page);
            (0..60).for_each(|_| _ = copy(&files[rng.below(2) as usize], &mut new));
            check(key, new.all(key));
        }
        // The two nodes have more than fits, and still the copy ends.
        assert!((0..2_000).any(|_| files.iter().all(|from| copy(from, &mut new).is_none())));
    }
}

#[test]
fn a_copy_takes_the_most_valuable_stream_first_and_ends_with_the_same_answers() {
    let (mut old, mut new) = (Node::new(), Node::new());
    (0..3_000).for_each(|n| _ = old.hold(if n % 500 == 0 { "job" } else { "hot" }, 1));
    let files = old.files();
    new.now = old.now;
    let order = Vec::from_iter(core::iter::from_fn(|| copy(&files, &mut new)));
    assert!(order.is_sorted() && order[0] == Stream::rare(Kind::Job));
    assert_eq!([new.all("job"), new.all("hot")], [old.all("job"), old.all("hot")]);
}

#[test]
fn a_large_file_is_copied_in_pieces_unless_it_is_too_old() {
    let (files, mut new) = ([file(0, &Vec::from_iter((0..3_000).map(|n| ("k", n, n + 1))))], Node::new());
    new.now = 3_000;
    let lacks = new.catalog.lacks(Revision(3_000));
    assert_eq!(Giver::default().give(&lacks, 3_001, &headers(&files), &mut |it| load(&files, it)), None);
    assert_eq!(core::iter::from_fn(|| copy(&files, &mut new)).count(), 3);
    assert_eq!(epochs(&new.all("k")), Vec::from_iter((0..3_000).rev()));
}

#[test]
fn a_copy_rests_between_pieces_and_ends_although_a_peer_is_silent() {
    let ([silent, helpful], mut copier) = (PEERS, Copier::default());
    copier.set_peers(&PEERS);
    assert_eq!([0, 1_999, 2_000].map(|ms| copier.ask(at(ms))), [Some(silent), None, Some(helpful)]);
    copier.on_piece(at(2_000), helpful, Stream::ALL);
    assert_eq!([2_001, 2_002].map(|ms| copier.ask(at(ms))), [None, Some(helpful)]);
    copier.on_nothing(at(2_002), helpful, false);
    assert_eq!(copier.ask(at(2_300)), Some(helpful));
    copier.on_nothing(at(2_300), helpful, true);
    assert_eq!((copier.ask(at(30_000)), copier.is_copying()), (Some(silent), true));
    assert_eq!((copier.ask(at(32_000)), copier.is_copying()), (None, false));
    copier.start_over();
    assert!(copier.is_copying());
}

#[test]
fn a_search_merges_the_pages_of_peers_and_waits_for_a_silent_peer_only_once() {
    let [early, late] = [[file(0, &[("k", 1, 20)])], [file(10, &[("k", 1, 20), ("k", 21, 30)])]];
    let begin = |merges: &mut Merges<()>, ms| {
        let (query, end) = (query("k", 0, 99), Revision(30));
        let search = Search {
            conn: ConnId(1),
            id: RequestId(1),
            read: ReadMark { consistency: Consistency::Stale, revision: end },
            page: search(&late, 30, query.clone()),
            wanted: Wanted::Ended(Question { query, end, end_ms: 30 }),
        };
        let Some(Message::Ask(number, _)) = merges.begin(at(ms), search, (), &PEERS) else {
            panic!("no question")
        };
        number
    };
    let mut merges = Merges::new(u64::MAX);
    for (ms, peer, waits, gaps) in [(0, &early, 0, 0), (0, &late, 1_000, 1), (1_000, &late, 0, 1)] {
        let number = begin(&mut merges, ms);
        assert!(merges.finished(at(ms)).is_empty());
        merges.hear(PEERS[0], number, search(peer, 30, query("k", 0, 99)));
        assert!(waits == 0 || merges.finished(at(ms + waits - 1)).is_empty());
        let page = merges.finished(at(ms + waits)).remove(0).0.page;
        assert_eq!((epochs(&page), page.gaps.len()), (vec![21, 1], gaps));
    }
}

#[test]
fn a_merged_page_ends_where_the_shorter_page_ends() {
    let mut page = search(&[file(0, &[("k", 1, 2), ("k", 7, 8)])], 8, query("k", 0, 9));
    let next = Some(HistoryPosition::above(Revision(5)));
    page.merge(HistoryPage { next, ..HistoryPage::empty(CLUSTER, PEERS[0]) }, 100);
    assert_eq!((epochs(&page), page.next), (vec![7], next));
}
