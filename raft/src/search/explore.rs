//! Visits every state of a cluster that its bounds allow, and checks each one.
//!
//! A message stays in the network once it is sent, so it can arrive at any later time, more than once, or never. More
//! messages can then only allow more. That gives two reductions which miss no state of the nodes:
//!
//! - An event that only sends messages happens immediately.
//! - A state is skipped if the same nodes were reached with all of its messages, and with no smaller budget.

use alloc::collections::BinaryHeap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::collections::HashMap;

use palisade_types::{Edge, LogIndex, Mutants, NodeId, ShardId, Term};

use super::host::{Change, Event, Host};
use super::steps::{EventId, Events, HostId, Steps};
use crate::{Config, Membership, Message, Restored};

const NODES: usize = 3;

/// How often each kind of event can happen in one run. Messages, syncs and heartbeats have no limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// Proposals. Elections and the change of members add blocks of their own.
    pub(super) blocks: u8,
    /// Restarts of any node, with or without a torn write.
    pub(super) crashes: u8,
    pub(super) lost_tails: u8,
    pub(super) lost_logs: u8,
    pub(super) elections: u8,
    /// Pre-votes that make a node in doubt ask about a part of its tail.
    pub(super) narrowings: u8,
    pub(super) change: Option<Change>,
    /// The search begins when the leader has just appended the final record of its own removal.
    pub(super) leader_leaves: bool,
}

/// What is left of the [`Bounds`], in the order of their fields.
type Budget = [u8; 7];

fn budget_of(event: &Event) -> Option<usize> {
    match event {
        Event::Stand | Event::Receive(_, Message::TimeoutNow(_)) => Some(4),
        Event::Receive(..) | Event::Repeat | Event::SyncOne | Event::SyncAll | Event::Seal => None,
        Event::Propose => Some(0),
        Event::Crash | Event::Tear => Some(1),
        Event::LoseTail => Some(2),
        Event::LoseLog => Some(3),
        Event::HearCandidate(..) => Some(5),
        Event::Change(_) => Some(6),
    }
}

/// The committed log, and the voters that have committed its last block.
#[derive(PartialEq)]
struct Commit {
    log: Vec<Edge>,
    voters: Membership,
}

#[derive(Clone, Copy)]
struct State {
    hosts: [HostId; NODES],
    commit: usize,
    /// The events that can be tried: those of the nodes themselves, and the arrivals of all messages.
    events: Events,
    budget: Budget,
    /// The previous state, and the event that has led here.
    origin: Option<(usize, EventId)>,
}

impl State {
    fn covers(&self, other: &State) -> bool {
        self.events.includes(&other.events) && self.budget.iter().zip(other.budget).all(|(a, b)| *a >= b)
    }
}

#[derive(Default)]
struct Search {
    steps: Steps,
    seal: EventId,
    commits: Vec<Commit>,
    states: Vec<State>,
    /// The states that no other state covers.
    widest: HashMap<([HostId; NODES], usize), Vec<usize>>,
    /// States with a larger budget and more messages come first, because they cover the most.
    open: BinaryHeap<(u8, usize, usize)>,
}

#[derive(Debug)]
pub(super) struct Coverage {
    /// The number of different states of the nodes.
    pub(super) states: usize,
    /// In some order of events, a node has overwritten a durable block.
    pub(super) has_overwritten: bool,
}

/// Returns what the search has covered, or a broken rule with the events that lead to it.
pub(super) fn explore(bounds: Bounds, mutants: Mutants) -> Result<Coverage, String> {
    let mut search = Search::default();
    let first = search.first_state(bounds, mutants);
    search.add(first);
    while let Some((.., at)) = search.open.pop() {
        let state = search.states[at];
        if !search.widest[&(state.hosts, state.commit)].contains(&at) {
            continue;
        }
        search.check(&state).map_err(|rule| search.story(state, rule))?;
        for event in state.events.to_vec() {
            if let Some(next) = search.next_state(&state, event) {
                search.add(State { origin: Some((at, event)), ..next });
            }
        }
    }
    Ok(Coverage { states: search.widest.len(), has_overwritten: search.steps.has_overwritten })
}

/// Lets an event happen to node 1, and then everything that follows if nothing fails, while node 1 is a voter.
fn settle(hosts: &mut [Host], event: Event) {
    let mut events = Vec::from([(0, event)]);
    while !events.is_empty() && hosts[0].raft.is_voter(NodeId(1)) {
        for (node, event) in core::mem::take(&mut events) {
            let Some(sent) = hosts[node].handle(&event) else { continue };
            let from = hosts[node].raft.config.id;
            events.extend(sent.into_iter().map(|(to, it)| (to.0 as usize - 1, Event::Receive(from, it))));
            events.push((node, Event::SyncAll));
        }
    }
    hosts.iter_mut().for_each(|host| drop(host.handle(&Event::Seal)));
}

impl Search {
    /// Node 1 leads, and all nodes have its log. A node that is to be promoted is a learner.
    fn first_state(&mut self, bounds: Bounds, mutants: Mutants) -> State {
        let Bounds { blocks, crashes, lost_tails, lost_logs, elections, narrowings, change, leader_leaves } =
            bounds;
        let learner = if let Some(Change::Promote(id)) = change { Some(id) } else { None };
        let mut hosts = [1, 2, 3].map(|id| {
            let voters = (1..=3).filter(|voter| ![Some(id), Some(*voter)].contains(&learner)).map(NodeId);
            let config = Config { mutants, ..Config::new(NodeId(id), ShardId(0), voters.collect()) };
            Host::start(config, Restored::default())
        });
        settle(&mut hosts, Event::Stand);
        learner.into_iter().for_each(|id| settle(&mut hosts, Event::Change(Change::Add(id))));
        settle(&mut hosts, Event::Repeat);
        if leader_leaves {
            settle(&mut hosts, Event::Change(Change::Remove(1)));
        }
        let leader = &hosts[0].raft;
        self.commits.push(Commit { log: committed(&hosts[0]), voters: leader.membership.clone() });

        let mut own =
            Vec::from([Event::Repeat, Event::SyncOne, Event::SyncAll, Event::Propose, Event::Stand]);
        own.extend([Event::Crash, Event::Tear, Event::LoseTail, Event::LoseLog]);
        own.extend(change.map(Event::Change));
        let last = leader.commit.0 + u64::from(blocks + elections) + 2;
        for term in (1..=1 + u64::from(elections)).filter(|_| narrowings > 0) {
            own.extend((1..last).map(|index| Event::HearCandidate(Term(term), LogIndex(index))));
        }
        self.seal = self.steps.event_id(0, Event::Seal);
        let mut events = Events::default();
        for node in 0..NODES {
            own.iter().for_each(|event| events.insert(self.steps.event_id(node, event.clone())));
        }
        // Without a change the followers are alike, so damage to one of them covers the other.
        if change.is_none() && lost_tails + lost_logs == 1 {
            [Event::LoseTail, Event::LoseLog]
                .into_iter()
                .for_each(|it| events.remove(self.steps.event_id(2, it)));
        }
        let budget = [blocks, crashes, lost_tails, lost_logs, elections, narrowings, 1];
        State { hosts: hosts.map(|host| self.steps.host_id(host)), commit: 0, events, budget, origin: None }
    }

    fn next_state(&mut self, state: &State, event: EventId) -> Option<State> {
        let (node, mut budget) = (self.steps.events[event].0, state.budget);
        if let Some(kind) = budget_of(&self.steps.events[event].1) {
            budget[kind] = budget[kind].checked_sub(1)?;
        }
        let step =
            Some(self.steps.step(state.hosts[node], event)).filter(|it| it.next != state.hosts[node])?;
        let mut next = State { budget, ..*state };
        next.hosts[node] = step.next;
        // Once no tail can be lost, it does not matter where the last batches began.
        if let [_, _, 0, ..] = budget {
            next.hosts = next.hosts.map(|host| self.steps.step(host, self.seal).next);
        }
        step.sent.iter().for_each(|arrival| next.events.insert(*arrival));
        let (host, known) = (self.steps.host(step.next), &self.commits[state.commit].log);
        if host.raft.commit.0 > known.len() as u64 && committed(host).starts_with(known) {
            let voters = self.steps.host(state.hosts[node]).raft.membership.clone();
            let commit = Commit { log: committed(host), voters };
            next.commit = self.commits.iter().position(|it| *it == commit).unwrap_or_else(|| {
                self.commits.push(commit);
                self.commits.len() - 1
            });
        }
        Some(next)
    }

    /// Adds the messages that the nodes can send without changing, and drops those that come too late.
    fn complete(&mut self, state: &mut State) {
        let mut open = state.events.to_vec();
        while let Some(event) = open.pop() {
            let (node, what) = &self.steps.events[event];
            let host = state.hosts[*node];
            let is_over = match what {
                Event::Receive(from, Message::Doubt(doubt)) => {
                    !self.steps.host(state.hosts[from.0 as usize - 1]).asks(doubt.start)
                }
                Event::Receive(_, message) => self.steps.host(host).has_outlived(message),
                _ => false,
            };
            if is_over {
                state.events.remove(event);
            } else if budget_of(what).is_none() {
                let step = self.steps.step(host, event);
                for arrival in step.sent.iter().filter(|_| step.next == host) {
                    let before = state.events;
                    state.events.insert(*arrival);
                    open.extend((before != state.events).then_some(*arrival));
                }
            }
        }
    }

    fn is_covered(&self, state: &State) -> bool {
        let known = self.widest.get(&(state.hosts, state.commit));
        known.is_some_and(|known| known.iter().any(|at| self.states[*at].covers(state)))
    }

    fn add(&mut self, mut state: State) {
        if self.is_covered(&state) {
            return;
        }
        self.complete(&mut state);
        if self.is_covered(&state) {
            return;
        }
        let widest = self.widest.entry((state.hosts, state.commit)).or_default();
        widest.retain(|at| !state.covers(&self.states[*at]));
        widest.push(self.states.len());
        self.open.push((state.budget.iter().sum(), state.events.to_vec().len(), self.states.len()));
        self.states.push(state);
    }

    fn check(&self, state: &State) -> Result<(), &'static str> {
        let (hosts, Commit { log, voters }) =
            (state.hosts.map(|id| self.steps.host(id)), &self.commits[state.commit]);
        let last = log[log.len() - 1];
        for Host { raft, .. } in hosts {
            if raft.contradiction.is_some() {
                return Err("a term has two leaders, or a leader contradicts a commit");
            }
            if raft.commit.0 > 0 && raft.log.edge(raft.commit).is_none_or(|edge| !log.contains(&edge)) {
                return Err("two different blocks are committed at one index");
            }
            if raft.leads() && raft.term >= last.term && raft.log.edge(last.index) != Some(last) {
                return Err("a leader lacks a committed block");
            }
        }
        let is_defended = voters.reached(|voter| hosts[voter.0 as usize - 1].defends(last));
        is_defended.then_some(()).ok_or("no quorum defends a committed block")
    }

    fn story(&self, mut state: State, rule: &str) -> String {
        let mut story = String::from(rule);
        while let Some((before, event)) = state.origin {
            let (node, event) = &self.steps.events[event];
            (story, state) = (format!("node {}: {event:?}\n{story}", node + 1), self.states[before]);
        }
        story
    }
}

/// Every block has one command, so a position in this list is an index less one.
fn committed(Host { raft, .. }: &Host) -> Vec<Edge> {
    raft.log.after(LogIndex(0)).map(|block| block.edge()).take_while(|it| it.index <= raft.commit).collect()
}
