//! Every order in which two peers can meet a node's original directory and a copy of it. See `tests/SEARCH.md`.

use alloc::collections::BTreeSet;
use alloc::rc::Rc;

use palisade_types::hash::hash128;

use super::*;

const RETURNING: NodeId = NodeId(3);

#[derive(Clone, Copy, Debug)]
enum Event {
    Copy,
    /// A directory is started so many times in a row.
    Start(usize, usize),
    /// A directory's hello reaches a peer.
    Greet(usize, usize),
    /// A peer's hello reaches a directory.
    Answer(usize, usize),
    /// A peer gets the other peer's hello.
    Hear(usize),
    Sync(usize),
    Restart(usize),
}

#[derive(Clone)]
struct Directory {
    file: Rc<Vec<u8>>,
    /// The nonces of all its starts.
    past: Vec<u128>,
    /// A copy has no process until its first start.
    process: Option<Roster>,
}

#[derive(Clone)]
struct Peer {
    roster: Roster,
    /// The newest start that this peer has admitted, whose votes and writes it may have counted.
    admitted: u128,
    /// What the other peer had admitted when this process last heard from it.
    heard: u128,
}

/// How often each event may still happen.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    starts: u8,
    crash_loops: u8,
    restarts: u8,
}

#[derive(Clone)]
struct State {
    directories: Vec<Rc<Directory>>,
    peers: [Rc<Peer>; 2],
    left: Bounds,
    path: Vec<Event>,
}

impl Directory {
    fn start(&mut self, number: usize) {
        let (identity, file) = (identity(3, 33), Rc::make_mut(&mut self.file));
        let nonce = (1_000 * (number + 1) + self.past.len()) as u128;
        let boot = count_start(&identity, file, nonce);
        self.past.push(nonce);
        self.process =
            Some(Roster::new(ShardId(0), identity, boot, Holding::default(), ClusterVersion::NEWEST, None));
    }
}

impl State {
    fn first(left: Bounds) -> State {
        let all = formed();
        let file = Slots::create(all[2].identity.owner(ShardId(u32::MAX)), all[2].boot.value().clone()).0;
        let original = Directory { file: Rc::new(file), past: vec![300], process: Some(all[2].clone()) };
        let peers = [0, 1].map(|at| Rc::new(Peer { roster: all[at].clone(), admitted: 300, heard: 300 }));
        State { directories: vec![Rc::new(original)], peers, left, path: Vec::new() }
    }

    fn events(&self) -> Vec<Event> {
        let mut events = Vec::from_iter((self.directories.len() == 1).then_some(Event::Copy));
        for dir in 0..self.directories.len() {
            events.extend((self.left.starts > 0).then_some(Event::Start(dir, 1)));
            events.extend((self.left.crash_loops > 0).then_some(Event::Start(dir, STARTS_MAX + 1)));
            events.extend((0..2).flat_map(|peer| [Event::Greet(dir, peer), Event::Answer(dir, peer)]));
        }
        events.extend((0..2).flat_map(|peer| [Event::Hear(peer), Event::Sync(peer)]));
        events.extend((0..2).filter(|_| self.left.restarts > 0).map(Event::Restart));
        events
    }

    /// Whether the directory has made every start that a peer knows of. Nobody may refuse such a directory.
    fn is_intact(&self, dir: usize) -> bool {
        let records = self.peers.iter().flat_map(|peer| {
            let known = starts_of(&peer.roster.wanted.known, RETURNING);
            known.chain(peer.roster.heard_of(RETURNING))
        });
        records.map(|start| start.nonce.0).all(|nonce| self.directories[dir].past.contains(&nonce))
    }

    /// Returns whether the directory was admitted.
    fn greet(&mut self, dir: usize, peer: usize) -> bool {
        let is_intact = self.is_intact(dir);
        let Directory { process: Some(process), past, .. } = &*self.directories[dir] else { return false };
        let peer = Rc::make_mut(&mut self.peers[peer]);
        let met = peer.roster.meet(&process.hello(peer.roster.identity.node), false, Holding::default());
        assert!(met.is_ok() || !is_intact, "an intact directory is refused: {:?}", self.path);
        let is_admitted = matches!(met, Ok(Met::In { .. }));
        if is_admitted {
            let follows = past.contains(&peer.admitted) && past.contains(&peer.heard);
            assert!(follows, "an old copy is admitted: {:?}", self.path);
            peer.admitted = past[past.len() - 1];
        }
        is_admitted
    }

    fn apply(&mut self, event: Event) {
        self.path.push(event);
        match event {
            Event::Copy => {
                let copy = Directory { process: None, ..Directory::clone(&self.directories[0]) };
                self.directories.push(Rc::new(copy));
            }
            Event::Start(dir, times) => {
                *(if times == 1 { &mut self.left.starts } else { &mut self.left.crash_loops }) -= 1;
                (0..times).for_each(|_| Rc::make_mut(&mut self.directories[dir]).start(dir));
            }
            Event::Greet(dir, peer) => _ = self.greet(dir, peer),
            Event::Answer(dir, peer) => {
                let (hello, is_intact) = (self.peers[peer].roster.hello(RETURNING), self.is_intact(dir));
                let Some(process) = &mut Rc::make_mut(&mut self.directories[dir]).process else { return };
                let exits = process.is_outdated(&hello).is_some();
                assert!(!exits || !is_intact, "an intact directory exits: {:?}", self.path);
                process.meet(&hello, false, Holding::default()).unwrap();
            }
            Event::Hear(at) => {
                let other = Rc::clone(&self.peers[1 - at]);
                let peer = Rc::make_mut(&mut self.peers[at]);
                let hello = other.roster.hello(peer.roster.identity.node);
                if peer.roster.meet(&hello, false, Holding::default()).unwrap() != Met::Wait {
                    peer.heard = other.admitted;
                }
            }
            Event::Sync(peer) => Rc::make_mut(&mut self.peers[peer]).roster.settle(),
            Event::Restart(peer) => {
                self.left.restarts -= 1;
                let peer = Rc::make_mut(&mut self.peers[peer]);
                (peer.roster, peer.heard) = (again(&peer.roster, u128::from(self.left.restarts) + 1), 300);
            }
        }
    }

    /// One exchange of hellos and one write must be enough for an intact directory.
    fn check_progress(&self) {
        let runs = |dir: &usize| self.directories[*dir].process.is_some() && self.is_intact(*dir);
        for dir in (0..self.directories.len()).filter(runs) {
            // The peers are symmetric.
            let mut state = self.clone();
            for event in [Event::Sync(0), Event::Answer(dir, 0), Event::Greet(dir, 0), Event::Sync(0)] {
                state.apply(event);
            }
            assert!(state.greet(dir, 0), "an intact directory is not admitted: {:?}", state.path);
        }
    }

    /// A hash of all that a later decision can depend on. A nonce names a start, and 0 ends a list.
    fn key(&self) -> u128 {
        let mut key = [self.left.starts, self.left.crash_loops, self.left.restarts].map(u128::from).to_vec();
        for directory in &self.directories {
            key.extend(directory.past.iter().chain(&[0]));
            for (process, peer) in directory.process.iter().flat_map(|it| [(it, 1), (it, 2)]) {
                let answers = process.answers.get(&NodeId(peer)).into_iter().flatten();
                let older = answers.filter(|it| process.boot.value().starts.nonce_of(it.number).is_none());
                key.extend(older.map(|start| start.nonce.0).chain([0]));
            }
        }
        for Peer { roster, admitted, heard } in self.peers.iter().map(Rc::as_ref) {
            let known = roster.wanted.known.iter().chain(&roster.boot.value().known).map(|it| it.start);
            key.extend(known.chain(roster.heard_of(RETURNING)).map(|start| start.nonce.0));
            key.extend([*admitted, *heard, roster.boot.value().starts.number.into(), 0]);
        }
        hash128(Vec::from_iter(key.into_iter().map(u128::to_le_bytes)).as_flattened())
    }
}

/// Depth first, because the open states of a whole level would need gigabytes.
fn search(bounds: Bounds) {
    let (mut seen, mut open) = (BTreeSet::new(), vec![State::first(bounds)]);
    while let Some(state) = open.pop() {
        state.check_progress();
        for event in state.events() {
            let mut next = state.clone();
            next.apply(event);
            if seen.insert(next.key()) {
                open.push(next);
            }
        }
    }
    std::println!("{bounds:?}: {} states", seen.len());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_order_admits_a_known_copy_or_locks_out_an_intact_directory() {
    search(Bounds { starts: 2, crash_loops: 0, restarts: 1 });
    search(Bounds { starts: 1, crash_loops: 1, restarts: 1 });
}

#[test]
#[ignore = "wider bounds, for .ci/long"]
fn nor_does_any_order_of_more_starts() {
    search(Bounds { starts: 2, crash_loops: 1, restarts: 1 });
}
