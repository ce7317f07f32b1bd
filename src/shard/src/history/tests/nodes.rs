//! Copies between nodes.

use alloc::format;

use palisade_types::Rng;

use super::streams::Node;
use super::*;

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
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn each_grant_is_listed_once_or_lies_in_a_gap_whatever_was_missed_and_copied() {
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
            check(key, nodes[0].all(key));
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
fn a_node_reports_what_it_has_missed_until_it_has_copied_it() {
    let (mut up, mut down) = (Node::new(), Node::new());
    for n in 0..6 {
        up.hold("k", 1_000);
        if n == 3 { down.now += 1_000 } else { _ = down.hold("k", 1_000) }
    }
    let page = down.all("k");
    assert_eq!((page.tenures.len(), causes(&page)), (5, vec![GapCause::Missed]));
    let files = up.files();
    while copy(&files, &mut down).is_some() {}
    assert_eq!(down.all("k"), up.all("k"));
}
