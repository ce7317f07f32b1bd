//! What a history keeps when it is full, and what it then says about its gaps.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use palisade_types::Rng;

use super::*;
use crate::history::source::{Omitted, Sources};

const BYTES_MAX: u64 = 1 << 20;

/// A node's files, in memory.
pub(super) struct Node {
    pub(super) catalog: Catalog,
    bodies: BTreeMap<String, Vec<u8>>,
    sieve: Sieve,
    pub(super) now: u64,
}

impl Node {
    pub(super) fn new() -> Node {
        let (catalog, sieve) = (Catalog::new(vec![], BYTES_MAX), Sieve::new(Revision(0), BYTES_MAX));
        Node { catalog, bodies: BTreeMap::new(), sieve, now: 0 }
    }

    pub(super) fn write(&mut self, piece: Piece) {
        let open = self.catalog.open_file(&piece).inspect(|file| self.catalog.remove(file));
        let mut header = open.unwrap_or(Header::new(CLUSTER, ShardId(0), &piece));
        self.bodies.entry(header.name()).or_default().extend(header.extend(&piece));
        self.catalog.insert(header);
        while let Some(file) = self.catalog.excess(BYTES_MAX) {
            self.bodies.remove(&file.name());
            self.catalog.retire(&file);
        }
    }

    /// Holds a key for so long. Returns the epoch.
    pub(super) fn hold(&mut self, key: &str, ms: u64) -> u64 {
        let piece = grant(self.now, (key, self.now, self.now + ms));
        self.now += ms;
        self.sieve.sift(piece.span, &piece.rows).into_iter().for_each(|piece| self.write(piece));
        self.write(piece);
        if self.sieve.waiting_bytes() > 8 << 10 {
            self.sieve.take().into_iter().for_each(|piece| self.write(piece));
        }
        self.now - ms
    }

    pub(super) fn files(&mut self) -> Vec<File> {
        self.sieve.take().into_iter().for_each(|piece| self.write(piece));
        self.catalog.files().map(|it| (*it, [&it.encode()[..], &self.bodies[&it.name()]].concat())).collect()
    }

    /// All pages as one.
    pub(super) fn all(&mut self, key: &str) -> HistoryPage {
        let (files, query) = (self.files(), query(key, 0, u64::MAX));
        let mut all = search(&files, self.now, query.clone());
        while let Some(below) = all.next {
            let page = search(&files, self.now, HistoryQuery { below, ..query.clone() });
            all.tenures.extend(page.tenures);
            all.set_gaps([all.gaps.clone(), page.gaps].concat());
            all.next = page.next;
        }
        all
    }
}

fn letters(n: u64) -> String {
    (0..8).map(|at| char::from(b'g' + (n >> (4 * at)) as u8 % 16)).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_flood_pushes_out_a_quiet_key_or_gives_it_a_gap() {
    /// The time between grants, and the key for a random number.
    type Flood = (u64, fn(u64) -> String);
    let floods: [Flood; 9] = [
        (1, |_| "shop/hot".into()),
        (1, |n| format!("shop/{}", n % 100)),
        (1, |n| format!("shop/{n}")),
        (1_000, |n| format!("shop/{n}/cart")),
        (1, |n| format!("{:08x}-{:04x}", n >> 32, n as u16)),
        (1, |n| format!("shop/user/{}", letters(n))),
        (1, |n| format!("user/{}/cart", letters(n))),
        (1_000, |_| "job/tick".into()),
        (1, |n| format!("lost/{n}")),
    ];
    let quiet = [
        ("job/nightly", 5),
        ("leader", 5),
        ("lost/db", 5),
        ("move", 400_000),
        ("shop/backup", 5),
        ("backup", 5),
    ];
    for (every_ms, key_of) in floods {
        let (mut node, mut rng, busy) = (Node::new(), Rng::new(1), key_of(Rng::new(1).below(u64::MAX)));
        let rounds = [(); 2].map(|()| {
            let epochs = quiet.map(|(key, ms)| node.hold(key, ms));
            (0..20_000).for_each(|_| _ = node.hold(&key_of(rng.below(u64::MAX)), every_ms));
            epochs
        });
        for (at, (key, _)) in quiet.iter().enumerate() {
            let page = node.all(key);
            assert_eq!(
                (epochs(&page), page.gaps),
                (vec![rounds[1][at], rounds[0][at]], vec![]),
                "{key}, {busy}"
            );
        }
        assert_eq!(
            causes(&search(&node.files(), node.now, query(&busy, 0, 1)))[..1],
            [GapCause::Thinned],
            "{busy}"
        );
        assert!(node.catalog.notable_since_ms() == Some(1) && node.catalog.since_ms(Stream::ALL) > Some(1));
    }
}

#[test]
fn a_busy_checkpoint_does_not_push_out_the_change_of_a_rare_setting() {
    let mut node = Node::new();
    node.hold("app/mode-value", 1);
    (0..20_000).for_each(|_| _ = node.hold("app/checkpoint-value", 1));
    let page = node.all("app/mode-value");
    assert!(page.gaps.is_empty() && matches!(&page.tenures[..], [row] if row.is_change()), "{page:?}");
    assert_eq!(causes(&node.all("app/checkpoint-value")), [GapCause::Thinned]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_shared_separator_tag_or_first_word_does_not_make_a_quiet_key_busy() {
    let cases: [(&str, &[&str]); 12] = [
        ("/prod/eu/users/NAME/cart", &["/prod/eu/backup/nightly"]),
        ("com.acme.users/NAME/cart", &["com.acme.backup/nightly"]),
        ("/com/acme/prod/eu/west/users/NAME/cart", &["/com/acme/prod/eu/west/backup/nightly"]),
        ("/users/NAME/cart", &["/backup/nightly", "/backup"]),
        ("::users::NAME::cart", &["::backup::nightly"]),
        ("/app/users/NAME/cart", &["/app/backup/nightly"]),
        ("app/users/NAME/cart", &["app/backup/nightly"]),
        ("{eu}/users/NAME/cart", &["{eu}/backup/nightly", "{us}/users/root"]),
        ("/{site:eu}users/NAME/cart", &["/{site:eu}backup", "/{site:us}users/root"]),
        ("{shop}/NAME/cart", &["{backup}/nightly"]),
        ("{NAME}/cart", &["{backup}/nightly"]),
        ("/NAME/cart", &["backup/nightly"]),
    ];
    for (flood, quiet) in cases {
        let (mut node, mut rng) = (Node::new(), Rng::new(1));
        let mut hold_next = |node: &mut Node| {
            let key = flood.replace("NAME", &letters(rng.below(u64::MAX)));
            node.hold(&key, 1);
            key
        };
        let busy = (0..8_000).map(|_| hold_next(&mut node)).fold(String::new(), |_, key| key);
        let held: Vec<u64> = quiet.iter().map(|key| node.hold(key, 1)).collect();
        (0..20_000).for_each(|_| _ = hold_next(&mut node));
        for (key, epoch) in quiet.iter().zip(held) {
            let page = node.all(key);
            assert_eq!((epochs(&page), page.gaps), (vec![epoch], vec![]), "{key}, {flood}");
        }
        assert_eq!(causes(&node.all(&busy)), [GapCause::Thinned], "{busy}");
    }
}

#[test]
fn a_search_finds_its_key_in_a_filter_from_before_cluster_version_9() {
    let (sources, mut released) = (Sources::of_search("/users/ann/cart"), Omitted::NONE);
    released.add(&sources[0], Sources::of_search("/")[0].first_separator);
    assert!(released.may_have(&sources));
}

#[test]
fn a_storm_of_losses_and_a_lively_key_outlast_a_busier_source() {
    let mut node = Node::new();
    (0..1_000).for_each(|n| _ = node.hold(&format!("lost/{n}"), 1));
    (0..300).for_each(|_| _ = node.hold("lively", 1_000));
    (0..20_000).for_each(|n| _ = node.hold(&format!("pool#{}", n % 9), 1));
    for (key, count) in [("lost/999", 1), ("lively", 300)] {
        let page = node.all(key);
        assert_eq!((page.tenures.len(), page.gaps), (count, vec![]));
    }
    for key in ["pool", "pool#3"] {
        assert_eq!(causes(&search(&node.files(), node.now, query(key, 0, 1))), [GapCause::Thinned]);
    }
}

#[test]
fn a_search_for_a_quiet_key_reads_one_selection() {
    let mut node = Node::new();
    node.hold("backup", 1);
    (0..5_000).for_each(|_| _ = node.hold("hot", 1));
    let (files, mut read) = (node.files(), vec![]);
    let question =
        Question { query: query("backup", 0, u64::MAX), end: Revision(node.now), end_ms: node.now };
    question.answer(&mut HistoryPage::empty(CLUSTER, NodeId(1)), &headers(&files), &mut |header| {
        read.push(header.stream);
        load(&files, header)
    });
    assert_eq!(read, [Stream::rare(Kind::Ordinary)]);
}

/// Other builds look up keys in the filter, so even the hashes must not change.
#[test]
fn the_bytes_of_a_selection_are_fixed() {
    let mut node = Node::new();
    (0..40).for_each(|_| _ = node.hold("shop/beef-42:cart", 1));
    let (header, bytes) = node.files().swap_remove(Stream::rare(Kind::Ordinary).index());
    assert_eq!(header.name(), "rare-ordinary-00000000000000000000.rows");
    assert_eq!(palisade_types::hash::hash128(&bytes) as u64, 0xd968_ba00_43cf_b762);
}
