mod nodes;
mod streams;

use alloc::vec;

use palisade_types::history::{
    GapCause, HistoryGap, HistoryPage, HistoryPosition, HistoryQuery, KeyChange, TenureDetails, TenureEnd,
    TenureRef, TenureRun,
};
use palisade_types::once::RunState;
use palisade_types::{Epoch, Key, Mode, NodeId, Revision, SessionId, ShardId, TransitionKind};

use super::file::{HEADER_BYTES, Header, Piece, put_row};
use super::*;

const CLUSTER: ClusterIdentity = ClusterIdentity(7);

type File = (Header, Vec<u8>);

/// The stretch from `after` to the end of one grant: key, beginning and end. Each revision happens at that millisecond,
/// the epoch of a grant is its beginning, and the start of the key gives the kind.
fn grant(after: u64, (key, from_ms, at_ms): (&str, u64, u64)) -> Piece {
    let (mut rows, revision, mut details) = (vec![], Revision(at_ms), TenureDetails::default());
    let key = &Key::new(key).unwrap();
    details.is_election = key.starts_with("leader");
    details.run = key.starts_with("job").then(|| TenureRun { slot: key.clone(), state: RunState::Running });
    // A change of a lasting key has no epoch, and lasts no time.
    details.change = key.contains("value").then_some(KeyChange::Set);
    let (epoch, from_ms) = if details.change.is_some() { (0, at_ms) } else { (from_ms, from_ms) };
    let how = if key.starts_with("lost") { TransitionKind::Forced } else { TransitionKind::Released };
    let tenure = TenureRef {
        key,
        is_place: key.starts_with("pool#"),
        session: SessionId::default(),
        owner: None,
        trailer: &[],
        epoch: Epoch(epoch),
        mode: Mode::Exclusive,
        from_ms,
        end: Some(TenureEnd { revision, at_ms, how }),
        taken_by: None,
        details: Some(&details),
    };
    put_row(&mut rows, &tenure);
    let span = Span {
        after: Revision(after),
        upto: revision,
        after_ms: after + 1,
        upto_ms: at_ms,
        earliest_ms: from_ms,
    };
    Piece::new(Stream::ALL, span, rows)
}

fn file_of(pieces: &[Piece]) -> File {
    let mut header = Header::new(CLUSTER, ShardId(0), &pieces[0]);
    let body = pieces.iter().flat_map(|piece| header.extend(piece)).collect();
    (header, [header.encode(), body].concat())
}

/// A file with one chunk for each grant.
fn file(after: u64, grants: &[(&str, u64, u64)]) -> File {
    file_of(&Vec::from_iter(grants.iter().map(|it| grant(after, *it))))
}

fn headers(files: &[File]) -> Vec<Header> {
    files.iter().map(|file| file.0).collect()
}

fn load(files: &[File], header: &Header) -> Option<Vec<u8>> {
    files.iter().find(|file| file.0 == *header).map(|file| file.1.clone())
}

fn query(key: &str, since_ms: u64, until_ms: u64) -> HistoryQuery {
    HistoryQuery { key: Key::new(key).unwrap(), since_ms, until_ms, below: HistoryPosition::START, rows: 100 }
}

/// One page from a node that has applied up to `end`.
fn search(files: &[File], end: u64, query: HistoryQuery) -> HistoryPage {
    let (question, mut page) =
        (Question { query, end: Revision(end), end_ms: end }, HistoryPage::empty(CLUSTER, NodeId(1)));
    question.answer(&mut page, &headers(files), &mut |header| load(files, header));
    page
}

fn causes(page: &HistoryPage) -> Vec<GapCause> {
    page.gaps.iter().map(|gap| gap.why).collect()
}

fn epochs(page: &HistoryPage) -> Vec<u64> {
    page.tenures.iter().map(|tenure| tenure.epoch.0).collect()
}

#[test]
fn a_grant_is_found_at_every_moment_of_its_tenure_and_at_no_other() {
    let files = [file(0, &[("k", 2, 4), ("j", 5, 9)]), file(9, &[("j", 10, 20)]), file(20, &[("k", 6, 30)])];
    for at in 0..40 {
        let page = search(&files, 30, query("k", at, at));
        let held = [(6, 30), (2, 4)].into_iter().filter(|(from, until)| (*from..=*until).contains(&at));
        assert_eq!(epochs(&page), Vec::from_iter(held.map(|(from, _)| from)), "at {at}");
        assert_eq!((page.gaps, page.next), (vec![], None));
    }
}

#[test]
fn a_pool_has_its_places_and_a_lock_has_no_keys_that_only_look_like_places() {
    let files = [file(0, &[("pool#0", 1, 2), ("pool#1", 3, 4), ("k#0", 5, 6), ("k", 7, 8), ("kk", 9, 10)])];
    let found = ["pool", "pool#1", "k"].map(|key| epochs(&search(&files, 10, query(key, 0, 99))));
    assert_eq!(found, [vec![3, 1], vec![3], vec![7]]);
}

#[test]
fn pages_of_any_size_have_each_grant_once_and_none_reads_all_files() {
    let key = |n: u64| if n.is_multiple_of(290) || n < 4 { "k" } else { "j" };
    let files: Vec<File> = (0..600).map(|n| file(n, &[(key(n), n, n + 1)])).collect();
    for rows in [1, 2, 100] {
        let (mut all, mut next, mut pages) = (vec![], Some(HistoryPosition::START), 0);
        while let Some(below) = next {
            let page = search(&files, 600, HistoryQuery { below, rows, ..query("k", 0, 999) });
            all.extend(epochs(&page));
            (next, pages) = (page.next, pages + 1);
        }
        assert_eq!(all, [580, 290, 3, 2, 1, 0]);
        assert!(pages >= 3, "{pages} pages");
    }
}

#[test]
fn changes_at_consecutive_revisions_are_each_on_one_page() {
    let files = [0, 2].map(|n| file(n, &[("value", n, n + 1), ("value", n + 1, n + 2)]));
    for rows in 1..=3 {
        let (mut all, mut next) = (vec![], Some(HistoryPosition::START));
        while let Some(below) = next {
            let page = search(&files, 4, HistoryQuery { below, rows, ..query("value", 0, 9) });
            all.extend(page.tenures.iter().map(|row| row.position().revision.0));
            next = page.next;
        }
        assert_eq!(all, [4, 3, 2, 1]);
    }
}

#[test]
fn files_that_are_ahead_of_the_state_show_nothing_beyond_it() {
    assert_eq!(epochs(&search(&[file(0, &[("k", 1, 2), ("k", 3, 4)])], 3, query("k", 0, 9))), [1]);
}

#[test]
fn every_gap_in_which_a_grant_of_the_period_may_have_ended_is_named() {
    let files = [file(9, &[("k", 10, 20)]), file(29, &[("k", 30, 40)])];
    let all = [(0, 10, GapCause::Forgotten), (20, 30, GapCause::Missed), (40, 50, GapCause::Missed)];
    let all = all.map(|(from_ms, until_ms, why)| HistoryGap { from_ms, until_ms, why });
    for (at, first) in [(5, 0), (15, 1), (35, 2), (55, 3)] {
        assert_eq!(search(&files, 50, query("k", at, at)).gaps, all[first..], "at {at}");
    }
    let many: Vec<File> = (1..100).map(|n| file(n * 10, &[("k", n * 10 + 1, n * 10 + 2)])).collect();
    let gaps = search(&many, 992, query("k", 0, 999)).gaps;
    assert_eq!((gaps.len(), gaps[0].from_ms, gaps[19].until_ms), (20, 0, 991));
}

#[test]
fn damage_to_any_byte_is_a_gap_and_never_a_wrong_row() {
    let (header, whole) = file(0, &[("k", 1, 2), ("k", 3, 4)]);
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        if at < HEADER_BYTES {
            assert_eq!(Header::decode(&bytes), None, "byte {at}");
            continue;
        }
        let page = search(&[(header, bytes)], 4, query("k", 0, 9));
        let (found, from_ms) =
            if at < whole.len().midpoint(HEADER_BYTES) { (vec![], 1) } else { (vec![1], 2) };
        assert_eq!(epochs(&page), found, "byte {at}");
        assert_eq!(page.gaps, [HistoryGap { from_ms, until_ms: 4, why: GapCause::Damaged }]);
    }
}

#[test]
fn a_file_has_the_sizes_that_the_manual_gives() {
    let (header, bytes) = file(0, &[("key", 1, 2)]);
    assert_eq!((Header::decode(&bytes), bytes.len()), (Some(header), 325 + 24 + 55 + "key".len()));
}
