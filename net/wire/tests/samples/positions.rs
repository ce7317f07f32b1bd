//! What version 10 adds: lists of members with their position in the log.

use palisade_types::{LogIndex, Term};
use palisade_wire::{LogPosition, Push, ServerHello};

use super::{Message, members, shards};

pub(crate) fn all() -> Vec<(String, Message)> {
    let at = Some(LogPosition { term: Term(8), index: LogIndex(0x1234) });
    let Message::ServerHello(earlier) = shards::all().remove(0).1 else { panic!("not a server's hello") };
    let hello = |members_at| Message::ServerHello(ServerHello { version: 12, members_at, ..earlier.clone() });
    let push = Push::MembersChanged { members: members::members(), at };
    vec![
        ("server hello, with a position".to_owned(), hello(at)),
        ("server hello, of a node that joins".to_owned(), hello(None)),
        ("push members changed, with a position".to_owned(), Message::Push(push)),
    ]
}
