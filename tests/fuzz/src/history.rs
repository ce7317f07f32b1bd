//! The files in which a node keeps who had which key, and the messages in which nodes exchange that.

use palisade_shard::history::file::{Header, Piece, Span, put_row, rows_after, tenures};
use palisade_shard::history::{Giver, Lack, Message, Question, Sieve, Stream};
use palisade_types::history::{HistoryPage, HistoryPosition, HistoryQuery, Tenure, TenureEnd, TenureRef};
use palisade_types::{
    Cause, ClusterIdentity, Epoch, Mode, NodeId, Reader, Revision, SessionId, ShardId, TransitionKind, Writer,
};

use crate::name;

const LACK: Lack = Lack { stream: Stream::ALL, after: Revision(2), upto: Revision(7) };

fn piece_of(rows: &[u8]) -> Piece {
    Piece::new(
        Stream::ALL,
        Span { upto: Revision(9), earliest_ms: 0, ..Span::empty(Revision(0)) },
        rows.to_vec(),
    )
}

fn file_of(piece: &Piece) -> (Header, Vec<u8>) {
    let mut header = Header::new(ClusterIdentity(7), ShardId(0), piece);
    let chunk = header.extend(piece);
    (header, [header.encode(), chunk].concat())
}

fn rows() -> Vec<u8> {
    let (mut rows, key, revision) = (Vec::new(), name("gpus#1"), Revision(5));
    for how in [TransitionKind::Released, TransitionKind::SessionEnded(Cause::Evicted { action: revision })] {
        let tenure = TenureRef {
            key: &key,
            is_place: true,
            session: SessionId::default(),
            owner: Some(&key),
            trailer: b"\xff\x04\x00cn:a\x00\x00",
            epoch: Epoch(3),
            mode: Mode::Exclusive,
            from_ms: 1,
            end: Some(TenureEnd { revision, at_ms: 2, how }),
            taken_by: (how != TransitionKind::Released).then_some((&key, &key)),
            details: None,
        };
        put_row(&mut rows, &tenure);
    }
    rows
}

/// Rows, and a whole file of each format.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let first = include_bytes!("../../../src/server/src/history/store/first-format.grants");
    vec![file_of(&piece_of(&rows())).1, rows(), first.to_vec()]
}

/// Reads the input as a file, and also as the rows of a file whose checksums are right.
pub(crate) fn read(input: &[u8]) -> bool {
    let as_file = Header::decode(input).map(|header| (header, input.to_vec()));
    let mut is_accepted = false;
    for (header, file) in as_file.into_iter().chain([file_of(&piece_of(input))]) {
        let intact = header.read(&file, |rows| is_accepted |= rows_survive(rows));
        assert!(intact.len <= header.len && intact.read(&file, |_| ()) == intact);
    }
    is_accepted
}

fn rows_survive(rows: &[u8]) -> bool {
    assert!(rows.ends_with(rows_after(rows, Revision(5))));
    let mut count = 0;
    for (head, bytes) in tenures(rows) {
        head.is_of("gpus");
        let Ok(tenure) = Tenure::decode(&mut Reader::new(bytes)) else { return false };
        assert_eq!((head.position, head.key), (tenure.position(), tenure.key.as_bytes()));
        let mut again = Vec::new();
        tenure.encode(&mut Writer(&mut again));
        assert_eq!(Tenure::decode(&mut Reader::new(&again)), Ok(tenure));
        count += 1;
    }
    count > 0
}

fn search(piece: &Piece) {
    let query =
        HistoryQuery { key: name("gpus"), since_ms: 0, until_ms: 9, below: HistoryPosition::START, rows: 5 };
    let question = Question { query, end: Revision(12), end_ms: 12 };
    let ((header, file), mut page) = (file_of(piece), HistoryPage::empty(ClusterIdentity(7), NodeId(1)));
    question.answer(&mut page, &[header], &mut |_| Some(file.clone()));
}

fn give(lacks: &[Lack], piece: &Piece) {
    let (header, file) = file_of(piece);
    if let Some(Piece { span, .. }) = Giver::default().give(lacks, 0, &[header], &mut |_| Some(file.clone()))
    {
        assert!(lacks.iter().any(|lack| lack.after <= span.after && span.upto <= lack.upto));
    }
}

pub(crate) fn messages() -> Vec<Vec<u8>> {
    let all = [
        Message::Lacks { since_ms: 0, lacks: vec![LACK] },
        Message::Piece(Box::new(piece_of(&rows()))),
        Message::Nothing { upto: Revision(9) },
    ];
    all.map(|message| message.encode(ShardId(0))).into()
}

/// Decodes a peer's message, and uses it as a node would.
pub(crate) fn message(input: &[u8]) -> bool {
    let decode = |body: &[u8]| Message::decode(Message::within(body)?.1).ok();
    let (Some(message), own) = (decode(input), piece_of(&rows())) else { return false };
    assert_eq!(decode(&message.encode(ShardId(0))).as_ref(), Some(&message));
    match message {
        Message::Lacks { lacks, .. } => give(&lacks, &own),
        Message::Piece(piece) => {
            search(&piece);
            give(&[LACK], &piece);
            Sieve::new(Revision(0), 0).sift(piece.span, &piece.rows);
        }
        Message::Nothing { .. } => {}
    }
    true
}
