//! Finds the keys that can never be freed. Each pass visits every row a fixed number of times.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use palisade_types::{Key, Standing};

use super::{Evidence, Holder, WaitGraph};

enum Kind<'a> {
    /// Depends on its holders. `still_ms` is the age of its newest grant.
    Key { still_ms: u64 },
    /// Depends on waits and bundles.
    Holder(&'a Holder),
    /// Waits of a session, or of the children of a process. Without bundles, a session would need an edge from each of
    /// its grants to each of its waits.
    Bundle,
    /// Depends on the key with this number.
    Wait { row: usize, key: usize },
}

struct Vertex<'a> {
    kind: Kind<'a>,
    age_ms: u64,
    /// The vertex is stuck if so many of its dependencies are.
    needed: usize,
    dependencies: Vec<(usize, Evidence)>,
    dependents: Vec<(usize, Evidence)>,
}

/// A holder that is blocked by the wait in `row`, which is for the key with the number `to`.
#[derive(Clone, Copy)]
pub(super) struct Blocked<'a> {
    pub(super) holder: &'a Holder,
    pub(super) row: usize,
    pub(super) to: usize,
    /// The weakest evidence that the pass accepted.
    pub(super) pass: Evidence,
}

/// For each key in order, if the key is stuck: one holder that waits for a key that is stuck in the same pass.
pub(super) fn stuck_keys(graph: &WaitGraph) -> Vec<Option<Blocked<'_>>> {
    let vertices = Vertices::of(graph);
    let mut found = vec![None; graph.keys.len()];
    for pass in Evidence::ALL {
        let is_stuck = vertices.stuck(pass, pass.after_ms().max(graph.read_ms), &found);
        vertices.choose_waits(pass, &is_stuck, &mut found);
    }
    found
}

/// The waits of one session, sorted by key. Two bundles cover all waits except those for any one key.
struct SessionWaits {
    keys: Vec<usize>,
    /// For each position, the bundle of the waits before that position.
    before: Vec<usize>,
    /// For each position, the bundle of the remaining waits.
    from: Vec<usize>,
}

impl SessionWaits {
    /// The bundles that may block the session's grant of `key`.
    fn blocking(&self, key: usize) -> [(usize, Evidence); 3] {
        let lower = self.before[self.keys.partition_point(|other| *other < key)];
        let higher = self.from[self.keys.partition_point(|other| *other <= key)];
        [(lower, Evidence::Unknown), (higher, Evidence::Unknown), (self.from[0], Evidence::SameKey)]
    }
}

/// The keys come first, and the waits next.
struct Vertices<'a>(Vec<Vertex<'a>>);

impl<'a> Vertices<'a> {
    fn of(graph: &'a WaitGraph) -> Vertices<'a> {
        let mut all = Vertices(Vec::new());
        for node in graph.keys.values() {
            let still_ms = node.holders.iter().map(|holder| holder.grant.held_ms).min().unwrap_or(0);
            let key = all.add(Kind::Key { still_ms }, u64::MAX, []);
            // A lock is stuck if any holder is, and a pool only if all are. A place that changed hands between two pages
            // may have no row, so the shard's own count decides too.
            all.0[key].needed = node.places_held.map_or(1, |held| node.holders.len().max(held.into()));
        }
        let numbers: BTreeMap<&Key, usize> = graph.keys.keys().zip(0..).collect();
        for (row, wait) in graph.waits.iter().enumerate() {
            let key = numbers[&wait.key];
            all.add(Kind::Wait { row, key }, wait.for_ms, [(key, Evidence::Stated)]);
        }
        let wait = |(row, evidence): (usize, Evidence)| (numbers.len() + row, evidence);
        let (mut sessions, mut parents) = (BTreeMap::new(), BTreeMap::new());
        for (key, node) in graph.keys.values().enumerate() {
            for holder in node.holders.iter().filter(|holder| holder.grant.standing == Standing::Live) {
                let session = sessions.entry(holder.group).or_insert_with(|| {
                    let waits = graph.in_session(holder).filter_map(|row| Some((row, graph.guess(row)?)));
                    all.add_session(waits.map(|it| (numbers[&graph.waits[it.0].key], wait(it))).collect())
                });
                let children = *parents.entry(&holder.grant.owner).or_insert_with(|| {
                    let waits = graph.in_children(holder).map(|row| (row, Evidence::Unknown));
                    all.add(Kind::Bundle, u64::MAX, waits.map(wait))
                });
                let bundles = [(children, Evidence::Unknown)].into_iter().chain(session.blocking(key));
                let waits = graph.naming(holder).map(wait).chain(bundles);
                let holder = all.add(Kind::Holder(holder), holder.grant.held_ms, waits);
                all.link(key, holder, Evidence::Stated);
            }
        }
        all
    }

    /// `waits` has the key of each wait, and the edge to the wait.
    fn add_session(&mut self, mut waits: Vec<(usize, (usize, Evidence))>) -> SessionWaits {
        waits.sort_unstable();
        let empty = self.add(Kind::Bundle, u64::MAX, []);
        let (mut before, mut from) = (vec![empty; waits.len() + 1], vec![empty; waits.len() + 1]);
        for (at, (_, wait)) in waits.iter().enumerate() {
            before[at + 1] = self.add(Kind::Bundle, u64::MAX, [(before[at], Evidence::Unknown), *wait]);
        }
        for (at, (_, wait)) in waits.iter().enumerate().rev() {
            from[at] = self.add(Kind::Bundle, u64::MAX, [*wait, (from[at + 1], Evidence::Unknown)]);
        }
        SessionWaits { keys: waits.into_iter().map(|(key, _)| key).collect(), before, from }
    }

    fn add(&mut self, kind: Kind<'a>, age_ms: u64, on: impl IntoIterator<Item = (usize, Evidence)>) -> usize {
        let new = self.0.len();
        self.0.push(Vertex { kind, age_ms, needed: 1, dependencies: Vec::new(), dependents: Vec::new() });
        on.into_iter().for_each(|(to, evidence)| self.link(new, to, evidence));
        new
    }

    fn link(&mut self, from: usize, to: usize, evidence: Evidence) {
        self.0[from].dependencies.push((to, evidence));
        self.0[to].dependents.push((from, evidence));
    }

    /// Assumes that everything old enough is stuck, and then frees what can continue. The keys that an earlier pass has
    /// `found` count as free, so that no deadlock is reported twice.
    fn stuck(&self, pass: Evidence, after_ms: u64, found: &[Option<Blocked<'_>>]) -> Vec<bool> {
        let mut left: Vec<usize> = self.0.iter().map(|it| accepted(&it.dependencies, pass).count()).collect();
        let may_be_stuck = |(at, vertex): (usize, &Vertex<'_>)| {
            let counts = match vertex.kind {
                Kind::Key { still_ms } => {
                    found[at].is_none() && (pass == Evidence::Stated || still_ms >= after_ms)
                }
                _ => vertex.age_ms >= after_ms,
            };
            counts && left[at] >= vertex.needed
        };
        let mut is_stuck: Vec<bool> = self.0.iter().enumerate().map(may_be_stuck).collect();
        let mut freed: Vec<usize> = (0..self.0.len()).filter(|at| !is_stuck[*at]).collect();
        while let Some(free) = freed.pop() {
            for at in accepted(&self.0[free].dependents, pass) {
                left[at] -= 1;
                if is_stuck[at] && left[at] < self.0[at].needed {
                    is_stuck[at] = false;
                    freed.push(at);
                }
            }
        }
        is_stuck
    }

    /// Prefers a wait for another key. Otherwise, two locks that one session takes in opposite orders would be shown as
    /// a holder that waits for itself.
    fn choose_waits(&self, pass: Evidence, is_stuck: &[bool], found: &mut [Option<Blocked<'a>>]) {
        let stuck_below = |at: usize| accepted(&self.0[at].dependencies, pass).filter(|to| is_stuck[*to]);
        // For each vertex, the rows and keys of up to two waits for different keys. Except for keys, a vertex comes
        // after its dependencies.
        let mut waits = vec![[None; 2]; self.0.len()];
        for at in (found.len()..self.0.len()).filter(|at| is_stuck[*at]) {
            waits[at] = if let Kind::Wait { row, key } = self.0[at].kind {
                [Some((row, key)), None]
            } else {
                let mut below =
                    stuck_below(at).flat_map(|to| -> [Option<(usize, usize)>; 2] { waits[to] }).flatten();
                let first = below.next();
                [first, first.and_then(|(_, first)| below.find(|(_, key)| *key != first))]
            };
        }
        for (key, found) in found.iter_mut().enumerate().filter(|(key, _)| is_stuck[*key]) {
            *found = stuck_below(key).find_map(|at| {
                let Kind::Holder(holder) = self.0[at].kind else { return None };
                let (row, to) = waits[at].into_iter().flatten().min_by_key(|(_, to)| *to == key)?;
                Some(Blocked { holder, row, to, pass })
            });
        }
    }
}

fn accepted(edges: &[(usize, Evidence)], pass: Evidence) -> impl Iterator<Item = usize> {
    edges.iter().filter(move |(_, evidence)| pass.accepts(*evidence)).map(|(vertex, _)| *vertex)
}
