//! Both threads of a keeper. The test plays the core and a peer.

use std::fs;
use std::time::Duration;

use palisade_datadir::damage;
use palisade_datadir::directory::HISTORY_DIR;
use palisade_os::clock;
use palisade_shard::history::{Lack, Stream};
use palisade_types::{Revision, ShardId};
use tempfile::TempDir;

use super::store::tests::slice;
use super::writer::QUESTIONS_MAX;
use super::*;

const PEER: NodeId = NodeId(2);
const LACK: Lack = Lack { stream: Stream::ALL, after: Revision(0), upto: Revision(5) };

fn start(dir: &TempDir) -> Keeper {
    let (shard_dir, shard, log) = (dir.path().to_owned(), ShardId(0), Arc::default());
    let settings = Settings { shard_dir, shard, bytes_max: 1 << 20, age_max_ms: u64::MAX, free_min: 0, log };
    let keeper = Keeper::start(&CoreView::new().unwrap(), settings).unwrap();
    keeper.take(Job::Append(slice(0, 5, 1)), &mut None);
    keeper
}

fn next_message(keeper: &Keeper) -> Message {
    let deadline = clock::now() + Duration::from_secs(60);
    loop {
        if let Some(Event::ForKeeper(PEER, bytes)) = keeper.shared.inbox.take().pop() {
            return Message::decode(Message::within(&bytes).unwrap().1).unwrap();
        }
        assert!(clock::now() < deadline, "the keeper sends nothing");
        std::thread::yield_now();
    }
}

fn ask(keeper: &Keeper, message: &Message) -> Message {
    keeper.hear(PEER, Message::within(&message.encode(ShardId(0))).unwrap().1);
    next_message(keeper)
}

fn lacks(lacks: &[Lack]) -> Message {
    Message::Lacks { since_ms: 0, lacks: lacks.to_vec() }
}

#[test]
fn every_answer_makes_room_for_another_question_even_if_it_is_empty() {
    let dir = TempDir::new().unwrap();
    let keeper = start(&dir);
    for _ in 0..=QUESTIONS_MAX {
        assert!(matches!(ask(&keeper, &lacks(&[])), Message::Nothing { .. }));
        assert!(matches!(ask(&keeper, &lacks(&[LACK])), Message::Piece(_)));
        assert_eq!(keeper.shared.questions.load(Ordering::Relaxed), 0);
    }
}

#[test]
fn damage_that_a_copy_finds_is_reported_and_copied_again() {
    let dir = TempDir::new().unwrap();
    let keeper = start(&dir);
    let piece = ask(&keeper, &lacks(&[LACK]));
    // This ends the copy, so the reader forgets the file's rows.
    ask(&keeper, &lacks(&[]));
    for path in fs::read_dir(dir.path().join(HISTORY_DIR)).unwrap().map(|it| it.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(path, bytes).unwrap();
    }
    ask(&keeper, &lacks(&[LACK]));
    keeper.set_peers(vec![PEER]);
    assert!(matches!(next_message(&keeper), Message::Lacks { lacks, .. } if lacks.contains(&LACK)));
    assert!(damage::last_found(dir.path()).is_some());
    keeper.set_peers(Vec::new());
    keeper.hear(PEER, Message::within(&piece.encode(ShardId(0))).unwrap().1);
    assert!(
        matches!((ask(&keeper, &lacks(&[LACK])), piece), (Message::Piece(now), Message::Piece(then)) if now.rows == then.rows)
    );
}

#[test]
fn a_malformed_message_of_a_peer_gets_no_answer_and_its_copy_goes_on() {
    let dir = TempDir::new().unwrap();
    let keeper = start(&dir);
    keeper.hear(PEER, &[1, 0]);
    assert!(matches!(ask(&keeper, &lacks(&[LACK])), Message::Piece(_)));
    assert!(keeper.shared.inbox.take().is_empty());
}
