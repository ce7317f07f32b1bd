//! What users save and hand back as text: cursors, session handles and fences.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use palisade_types::{ClusterIdentity, Cursor, Fence, Revision, SHARDS_MAX, SessionId, ShardId, SignedFence};

use crate::audit_cursor::AuditCursor;
use crate::handle::{self, PART_BYTES_MAX, Session};

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let cluster = ClusterIdentity(0xfeed);
    let mut seeds = vec![cluster.to_string(), format!("{:032x}-{cluster}", 7), "3-17".into()];
    seeds.extend(["jobs/größe@7/5".into(), "a%20b%407%2F5".into(), format!("{} k@7/7", "a1".repeat(64))]);
    for shards in [1, 3, SHARDS_MAX] {
        let revisions = (0..shards).map(|shard| (ShardId(shard), Revision(12))).collect();
        seeds.push(Cursor { cluster, revisions }.to_string());
        seeds.push(format!("{cluster}{}", "-12-3".repeat(shards as usize)));
        seeds.push(format!("0{}.{:032x}", "-17".repeat(shards as usize), 0xabc));
    }
    seeds.into_iter().map(String::into_bytes).collect()
}

/// A value that parses is the same after it is printed and parsed again.
fn survives<T: FromStr + Display + Debug + PartialEq>(text: &str) -> bool {
    let Ok(value) = text.parse::<T>() else { return false };
    assert_eq!(value.to_string().parse::<T>().ok(), Some(value));
    true
}

/// A handle also names one part in each of its shards.
fn handle_survives(text: &str) -> bool {
    let Ok(session) = handle::session(text).map(Session) else { return false };
    let printed = session.text().to_string();
    assert_eq!(handle::session(&printed).as_ref(), Ok(&session.0));
    let parts: Vec<SessionId> = session.parts().collect();
    assert!(parts.len() <= SHARDS_MAX as usize && printed.len() <= 42 + parts.len() * PART_BYTES_MAX);
    assert!(parts.iter().all(|part| session.part_in(part.shard) == Some(*part)));
    true
}

pub(crate) fn parse(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    // The cursor of a list is a session id, a key or a number.
    let parsers = [
        survives::<Cursor>,
        survives::<AuditCursor>,
        survives::<palisade_types::history::HistoryPosition>,
        survives::<SessionId>,
        survives::<ClusterIdentity>,
        survives::<Fence>,
        survives::<SignedFence>,
        handle_survives,
    ];
    parsers.map(|parser| parser(&text)).contains(&true)
}
