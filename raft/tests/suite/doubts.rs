//! The rules of a tail in doubt, on one node whose peers the test plays. `repair.rs` has whole clusters.

use std::collections::BTreeSet;

use palisade_raft::{
    Append, Config, Doubt, DoubtReply, InDoubt, Message, PersistNumber, PreVote, Raft, Restored,
};
use palisade_types::block::Seal;
use palisade_types::{Block, BlockBuilder, HardState, LogIndex, Members, NodeId, Rng, ShardId, Term, Time};

use crate::members::record;

const TERM: Term = Term(2);
/// The node's log ends at this index, and its tail ended at `LOST`.
const KEPT: u64 = 2;
const LOST: u64 = 6;
/// The interval of questions.
const ASK_MS: u64 = 400;

fn tail(index: u64) -> Option<InDoubt> {
    Some(InDoubt::Tail { term: TERM, index: LogIndex(index) })
}

fn members(voters: &[u32], learners: &[u32]) -> Members {
    let initial = Members::initial(voters.iter().copied().map(record).collect());
    learners.iter().copied().map(record).fold(initial, |members, (node, incarnation, address)| {
        members.add_learner(node, incarnation, address).expect("a new member")
    })
}

fn block_after(last: Option<&Block>, builder: BlockBuilder) -> Block {
    let (first, prev_chain) = last.map_or((LogIndex(1), 0), |last| (last.last().next(), last.chain()));
    builder.seal(Seal { shard: ShardId(0), term: TERM, first, clock_ms: 0, prev_chain })
}

fn command() -> BlockBuilder {
    let mut builder = BlockBuilder::new();
    builder.push(|bytes| bytes.push(1));
    builder
}

struct Node {
    raft: Raft,
    now: Time,
    last: Block,
    unsynced: Option<PersistNumber>,
    /// The tags of all questions so far, the newest last.
    tags: Vec<u64>,
}

impl Node {
    fn start(id: u32, members: &Members, in_doubt: Option<InDoubt>) -> Node {
        Node::boot(1, id, members, in_doubt)
    }

    fn boot(boot: u64, id: u32, members: &Members, in_doubt: Option<InDoubt>) -> Node {
        let first = block_after(None, command());
        let last = block_after(Some(&first), BlockBuilder::of_members(members));
        let hard_state = HardState { term: TERM, ..HardState::default() };
        let restored =
            Restored { hard_state, blocks: vec![first, last.clone()], in_doubt, ..Restored::default() };
        let config = Config { boot, ..Config::new(NodeId(id), ShardId(0), Vec::new()) };
        let raft = Raft::new(config, restored, 1, Time::ZERO).expect("a valid configuration");
        Node { raft, now: Time::ZERO, last, unsynced: None, tags: Vec::new() }
    }

    fn sent(&mut self) -> Vec<(NodeId, Message)> {
        let mut sent = Vec::new();
        while self.raft.has_ready() {
            let ready = self.raft.take_ready();
            sent.extend(ready.messages);
            self.unsynced = ready.persist.map(|persist| persist.number).or(self.unsynced);
            if ready.repaired {
                self.raft.on_repair_recorded(self.now);
            }
        }
        sent
    }

    /// Lets time pass. Returns whom the node then asks for blocks beyond which index.
    fn asks_after(&mut self, ms: u64) -> Vec<(u32, u64)> {
        self.now = Time(self.now.0 + ms * 1_000_000);
        self.raft.tick(self.now);
        let mut asked = Vec::new();
        for (to, message) in self.sent() {
            if let Message::Doubt(Doubt { start, term: TERM, index }) = message {
                self.tags.push(start);
                asked.push((to.0, index.0 - 1));
            }
        }
        self.tags.dedup();
        asked
    }

    /// Delivers an answer to the question that is `age` questions old, if there was one.
    fn hear(&mut self, from: u32, age: usize, holds: bool) {
        if let Some(&start) = self.tags.iter().rev().nth(age) {
            self.raft.step(self.now, NodeId(from), Message::DoubtReply(DoubtReply { start, holds }));
        }
    }

    fn hear_candidate(&mut self, last_term: Term, last: u64) {
        let pre_vote = PreVote { term: Term(9), last_term, last_index: LogIndex(last) };
        self.raft.step(self.now, NodeId(2), Message::PreVote(pre_vote));
    }

    fn receive(&mut self, builder: BlockBuilder) {
        let prev_index = self.last.last();
        self.last = block_after(Some(&self.last), builder);
        let (commit, blocks) = (LogIndex(0), vec![self.last.clone()]);
        let append = Append {
            term: TERM,
            prev_term: TERM,
            prev_index,
            commit,
            leader_commit: commit,
            promise: std::time::Duration::ZERO,
            round: 0,
            blocks,
        };
        self.raft.step(self.now, NodeId(2), Message::Append(append));
    }

    fn sync(&mut self) {
        if let Some(number) = self.unsynced.take() {
            self.raft.on_persisted(self.now, number);
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Event {
    No(u32),
    Yes(u32),
    /// An answer to an earlier question, or to the first round of this one.
    LateNo(u32, usize),
    Candidate(Term, u64),
    Block,
    Sync,
}

fn draw(rng: &mut Rng) -> Event {
    let peer = 2 + rng.below(4) as u32;
    match rng.below(24) {
        0 => Event::Yes(peer),
        1 | 2 => Event::LateNo(peer, 1 + rng.below(3) as usize),
        3 => Event::Candidate(Term(1 + rng.below(3)), rng.below(LOST + 2)),
        4 | 5 => Event::Candidate(TERM, rng.below(LOST + 2)),
        6 => Event::Block,
        7 => Event::Sync,
        _ => Event::No(peer),
    }
}

/// What the witnesses have said to one question. Nothing carries over to the next question.
#[derive(Default)]
struct Question {
    beyond: u64,
    full_rounds: u32,
    noes: BTreeSet<u32>,
}

/// Node 1 asks `witnesses` about its whole tail, and `witnesses_of_part` about the log of a candidate.
/// Returns how often the doubt has narrowed before it ended.
fn follow_doubt(seed: u64, members: &Members, witnesses: &[u32], witnesses_of_part: &[u32]) -> u32 {
    let (mut node, mut rng, mut story) = (Node::start(1, members, tail(LOST)), Rng::new(seed), Vec::new());
    let about = |beyond| Question { beyond, ..Question::default() };
    let (mut durable, mut lost, mut question, mut narrowings) = (KEPT, LOST, about(KEPT), 0);
    loop {
        let asked = if question.beyond == durable { witnesses } else { witnesses_of_part };
        let expected: Vec<_> = asked.iter().map(|witness| (*witness, question.beyond)).collect();
        assert_eq!((node.asks_after(ASK_MS), node.raft.in_doubt()), (expected, tail(lost)), "{story:?}");
        let event = draw(&mut rng);
        story.push(event);
        match event {
            Event::No(peer) => {
                node.hear(peer, 0, false);
                question.noes.insert(peer);
            }
            Event::Yes(peer) => {
                node.hear(peer, 0, true);
                question.noes.remove(&peer);
            }
            Event::LateNo(peer, age) => node.hear(peer, age, false),
            Event::Candidate(term, last) => {
                node.hear_candidate(term, last);
                if term == TERM && (question.beyond + 1..lost).contains(&last) {
                    question = about(last);
                }
            }
            Event::Block => node.receive(command()),
            Event::Sync => {
                node.sync();
                if durable < node.last.last().0 {
                    durable = node.last.last().0;
                    question = about(durable);
                }
            }
        }
        if asked.iter().all(|witness| question.noes.contains(witness)) {
            question = Question { full_rounds: question.full_rounds + 1, ..about(question.beyond) };
        }
        if question.full_rounds == 2 && question.beyond == durable {
            assert_eq!((node.asks_after(ASK_MS), node.raft.in_doubt()), (vec![], None), "{story:?}");
            return narrowings;
        } else if question.full_rounds == 2 {
            (lost, question, narrowings) = (question.beyond, about(durable), narrowings + 1);
        }
    }
}

#[test]
fn a_doubt_narrows_or_ends_exactly_when_all_witnesses_have_said_no_in_two_rounds_of_one_question() {
    let joint = members(&[1, 2, 3], &[4]).change_voters(Some(NodeId(4)), Some(NodeId(3))).expect("a change");
    for (members, witnesses, witnesses_of_part) in [
        (members(&[1, 2], &[]), &[2][..], &[2][..]),
        (members(&[1, 2, 3], &[]), &[2, 3], &[2, 3]),
        (members(&[1, 2, 3, 4, 5], &[]), &[2, 3, 4, 5], &[2, 3, 4, 5]),
        (members(&[1, 2, 3], &[4]), &[2, 3], &[2, 3, 4]),
        (members(&[1], &[2, 3]), &[2, 3], &[2, 3]),
        (joint, &[2, 3, 4], &[2, 3, 4]),
    ] {
        let narrowings = (0..500).map(|seed| follow_doubt(seed, &members, witnesses, witnesses_of_part));
        assert!(narrowings.max() > Some(1), "some doubt narrows more than once");
    }
}

#[test]
fn no_answer_counts_while_a_new_record_of_members_is_not_durable() {
    for candidate in KEPT..LOST {
        let mut node = Node::start(1, &members(&[1, 2], &[]), tail(LOST));
        node.receive(BlockBuilder::of_members(&members(&[1, 2], &[3])));
        node.hear_candidate(TERM, candidate);
        for expected in [tail(LOST), None] {
            for _ in 0..3 {
                node.asks_after(ASK_MS);
                node.hear(2, 0, false);
                node.hear(3, 0, false);
            }
            assert_eq!(node.raft.in_doubt(), expected, "beyond {candidate}");
            node.sync();
        }
    }
}

#[test]
fn a_witness_says_yes_if_its_log_reaches_the_position_and_its_copy_may_have_counted() {
    for (who, members, counts) in [
        ("a voter", members(&[1, 2, 3], &[]), true),
        ("a node that its own log does not list", members(&[1, 2], &[]), true),
        ("the learner of a lone voter", members(&[1], &[3]), true),
        ("the learner of two voters", members(&[1, 2], &[3]), false),
    ] {
        for in_doubt in [None, tail(LOST), Some(InDoubt::Everything)] {
            let mut node = Node::start(3, &members, in_doubt);
            // Block 3 is not durable, but may become so after the answer.
            node.receive(command());
            node.sent();
            for (term, index, reaches) in
                [(1, 9, true), (2, 2, true), (2, 3, true), (2, 4, false), (3, 1, false)]
            {
                let doubt = Doubt { start: 7, term: Term(term), index: LogIndex(index) };
                node.raft.step(node.now, NodeId(1), Message::Doubt(doubt));
                let reply = Message::DoubtReply(DoubtReply { start: 7, holds: counts && reaches });
                let expected = (in_doubt != Some(InDoubt::Everything)).then_some((NodeId(1), reply));
                assert_eq!(node.sent(), expected.as_slice(), "{who}, {in_doubt:?}, {doubt:?}");
            }
        }
    }
}

#[test]
fn a_new_question_is_sent_immediately_and_repeated_after_four_heartbeats() {
    let mut node = Node::start(1, &members(&[1, 2], &[]), tail(LOST));
    let causes: [fn(&mut Node); 3] =
        [|_| (), |node| node.hear(2, 0, false), |node| node.hear_candidate(TERM, 4)];
    for cause in causes {
        cause(&mut node);
        assert_eq!([0, ASK_MS - 1, 1].map(|ms| node.asks_after(ms).len()), [1, 0, 1]);
    }
}

#[test]
fn no_two_questions_have_the_same_tag_even_in_different_starts() {
    let mut seen = BTreeSet::new();
    for boot in 0..100 {
        let mut node = Node::boot(boot, 1, &members(&[1, 2], &[]), tail(LOST));
        for last in KEPT..LOST {
            node.hear_candidate(TERM, last);
            node.asks_after(0);
        }
        seen.extend(node.tags);
    }
    assert_eq!(seen.len() as u64, 100 * (LOST - KEPT));
}

#[test]
fn a_witness_is_awaited_while_it_owes_a_no_and_neither_it_nor_a_leader_is_heard() {
    let mut node = Node::start(1, &members(&[1, 2, 3, 4], &[]), tail(LOST));
    let awaited_after = |node: &mut Node, ms| -> Vec<u32> {
        (0..ms).for_each(|_| drop(node.asks_after(1)));
        node.raft.awaited_witnesses().iter().map(|node| node.0).collect()
    };
    assert_eq!(awaited_after(&mut node, 1), [2, 3, 4]);
    node.hear(2, 0, false);
    node.hear(3, 0, true);
    assert_eq!(awaited_after(&mut node, 4 * ASK_MS), [4]);
    assert_eq!(awaited_after(&mut node, 1), [3, 4]);
    node.receive(command());
    assert!(awaited_after(&mut node, 1).is_empty());
    assert_eq!(awaited_after(&mut node, 900), [3, 4]);
}
