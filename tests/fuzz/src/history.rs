//! The files in which a node keeps who had which key.

use palisade_shard::history::file::{Header, Span, put_row, rows_after, tenures};
use palisade_types::history::{Tenure, TenureEnd, TenureRef};
use palisade_types::{
    Cause, ClusterIdentity, Epoch, LogIndex, Mode, Reader, SessionId, ShardId, TransitionKind, Writer,
};

use crate::name;

/// A file with these rows in one chunk.
fn file_of(rows: &[u8]) -> (Header, Vec<u8>) {
    let span = Span::empty(LogIndex(0));
    let mut header = Header { cluster: ClusterIdentity(7), shard: ShardId(0), span, len: 0 };
    let chunk = header.extend(Span { upto: LogIndex(9), ..span }, rows);
    (header, [header.encode(), chunk].concat())
}

/// Rows, and a whole file.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let (mut rows, key, revision) = (Vec::new(), name("gpus#1"), LogIndex(5));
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
    vec![file_of(&rows).1, rows]
}

/// Reads the input as a file, and also as the rows of a file whose checksums are right.
pub(crate) fn read(input: &[u8]) -> bool {
    let as_file = Header::decode(input).map(|header| (header, input.to_vec()));
    let mut is_accepted = false;
    for (header, file) in as_file.into_iter().chain([file_of(input)]) {
        let intact = header.read(&file, |rows| is_accepted |= rows_survive(rows));
        assert!(intact.len <= header.len && intact.read(&file, |_| ()) == intact);
    }
    is_accepted
}

fn rows_survive(rows: &[u8]) -> bool {
    assert!(rows.ends_with(rows_after(rows, LogIndex(5))));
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
