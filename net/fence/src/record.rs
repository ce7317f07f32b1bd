//! The fence state that a resource stores, as human-readable text. The record is stored either next to the content
//! ([`crate::FencedFile`]) or before the content in the same object ([`Record::seal`]).
//!
//! ```text
//! palisade-fence 2
//! key reports/daily
//! cluster 77b1c0de00c0ffee
//! floor 8
//! write 41
//! done 8 report of 2026-12-03
//! crc 1c291ca3
//! ```
//!
//! Format 1 has no cluster line. Such a record is written back with `cluster none` until its first takeover.

use std::convert::Infallible;
use std::fmt::Write;

use palisade_types::{ClusterIdentity, Epoch, Fence, Key};

use crate::error::{Failed, RecordError};
use crate::operation::OperationId;
use crate::rule::FenceState;

const MAGIC: &str = "palisade-fence 2";
const MAGIC_WITHOUT_CLUSTER: &str = "palisade-fence 1";
const NO_CLUSTER: &str = "none";

/// Fence state to store together with the content. Use it for a store with compare-and-swap, such as an object store.
///
/// A record holds the cluster ID, the floor, the completed operations and a write count. The count makes every version
/// different, so a comparison by hash detects even a write of identical content.
///
/// ```
/// use palisade_fence::{Fence, Record, Step};
///
/// let fence = "report@8/8".parse::<Fence>()?.in_cluster("77b1c0de00c0ffee".parse()?);
/// // Store each new record only if the object has not changed since you read it.
/// let record = Record::default().take_over(&fence)?.unwrap();
/// let Step::Write(next) = record.admit(&fence, None, 0)? else { unreachable!() };
/// let object = next.seal(fence.key(), b"totals");
///
/// let (record, content) = Record::open(&object, fence.key())?;
/// assert_eq!(content, b"totals");
/// assert!(record.admit(&"report@7/7".parse()?, None, 0).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    state: FenceState,
    number: u64,
    /// The oldest first, with the epoch of each.
    operations: Vec<(u64, String)>,
}

/// The result of [`Record::admit`] for an accepted fence, which says what you must store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Store this record together with the content. Use one atomic step that fails if the stored record has changed
    /// since you read it.
    Write(Record),
    /// The operation was already done. Leave the content unchanged.
    Before {
        /// The epoch of the grant under which the operation was done.
        epoch: Epoch,
    },
}

impl Record {
    /// Returns the floor of the key, or 0 before the first takeover. Log it to explain why a fence was rejected.
    pub fn floor(&self) -> u64 {
        self.state.floor
    }

    /// Returns the number of fenced writes to the resource. Compare two readings to detect a write in between.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Takes over, which shuts out all older holders. Returns the record to store with the unchanged content, or `None`
    /// if the stored record needs no change. Rely on the content only after that record is stored.
    ///
    /// # Errors
    /// Fails for the reasons of [`FenceState::take_over`].
    pub fn take_over(&self, fence: &Fence) -> Result<Option<Record>, Failed<Infallible>> {
        let state = self.state.take_over(fence)?;
        Ok((state != self.state).then(|| Record { state, ..self.clone() }))
    }

    /// Returns the record that gives the resource to `cluster`: without a floor, and with the same operations. If the
    /// resource already belongs to `cluster`, the floor is kept.
    #[must_use]
    pub fn adopt(&self, cluster: ClusterIdentity) -> Record {
        let floor = if self.state.cluster == Some(cluster) { self.state.floor } else { 0 };
        Record { state: FenceState { cluster: Some(cluster), floor }, ..self.clone() }
    }

    /// Checks the fence and returns what to store. Call it before each write.
    ///
    /// If `operation` is given, the new record includes that operation and keeps the latest `keep` operations.
    ///
    /// # Errors
    /// Fails for the reasons of [`FenceState::check`].
    pub fn admit(
        &self,
        fence: &Fence,
        operation: Option<&OperationId>,
        keep: usize,
    ) -> Result<Step, Failed<Infallible>> {
        self.state.check(fence)?;
        let mut next = Record { number: self.number + 1, ..self.clone() };
        if let Some(id) = operation {
            if let Some((epoch, _)) = self.operations.iter().find(|(_, done)| done == id.as_str()) {
                return Ok(Step::Before { epoch: Epoch(*epoch) });
            }
            next.operations.push((fence.epoch().0, id.as_str().to_owned()));
            let old = next.operations.len().saturating_sub(keep);
            next.operations.drain(..old);
        }
        Ok(Step::Write(next))
    }

    /// Encodes the record as text, for storing it separately from the content.
    pub fn to_text(&self, key: &Key) -> String {
        let FenceState { cluster, floor } = self.state;
        let cluster = cluster.map_or_else(|| NO_CLUSTER.to_owned(), |id| id.to_string());
        let mut text =
            format!("{MAGIC}\nkey {key}\ncluster {cluster}\nfloor {floor}\nwrite {}\n", self.number);
        for (epoch, id) in &self.operations {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "done {epoch} {id}");
        }
        let crc = crc32fast::hash(text.as_bytes());
        let _ = writeln!(text, "crc {crc:08x}");
        text
    }

    /// Joins the record and the content, for storing them as one object.
    pub fn seal(&self, key: &Key, content: &[u8]) -> Vec<u8> {
        let mut bytes = self.to_text(key).into_bytes();
        bytes.extend_from_slice(content);
        bytes
    }

    /// Splits an object created by [`Record::seal`] into its record and its content.
    ///
    /// # Errors
    /// Returns a [`RecordError`] if the bytes are not a valid record for `key`.
    pub fn open<'a>(bytes: &'a [u8], key: &Key) -> Result<(Record, &'a [u8]), RecordError> {
        // No line of a record before its last begins so.
        let crc = bytes.windows(5).position(|w| w == b"\ncrc ").ok_or(RecordError::Damaged)? + 1;
        let end = crc + b"crc 00000000\n".len();
        if bytes.len() < end {
            return Err(RecordError::Damaged);
        }
        let (body, line) = (&bytes[..crc], &bytes[crc..end]);
        if line != format!("crc {:08x}\n", crc32fast::hash(body)).as_bytes() {
            return Err(RecordError::Damaged);
        }
        let body = std::str::from_utf8(body).map_err(|_| RecordError::Damaged)?;
        Ok((Record::from_lines(body, key)?, &bytes[end..]))
    }

    /// Parses a record that was encoded by [`Record::to_text`].
    ///
    /// # Errors
    /// Returns a [`RecordError`] if the bytes are not a valid record for `key`.
    pub fn parse(bytes: &[u8], key: &Key) -> Result<Record, RecordError> {
        match Record::open(bytes, key)? {
            (record, []) => Ok(record),
            _ => Err(RecordError::Damaged),
        }
    }

    fn from_lines(body: &str, key: &Key) -> Result<Record, RecordError> {
        let mut lines = body.lines();
        let has_cluster = match lines.next() {
            Some(MAGIC) => true,
            Some(MAGIC_WITHOUT_CLUSTER) => false,
            _ => return Err(RecordError::Version),
        };
        if lines.next().and_then(|l| l.strip_prefix("key ")) != Some(key.as_str()) {
            return Err(RecordError::OtherKey);
        }
        let cluster = match has_cluster.then(|| lines.next()?.strip_prefix("cluster ")) {
            None | Some(Some(NO_CLUSTER)) => None,
            Some(id) => Some(id.and_then(|id| id.parse().ok()).ok_or(RecordError::Damaged)?),
        };
        let mut number = |name: &str| {
            let line = lines.next()?.strip_prefix(name)?.strip_prefix(' ')?;
            line.parse::<u64>().ok()
        };
        let floor = number("floor").ok_or(RecordError::Damaged)?;
        let count = number("write").ok_or(RecordError::Damaged)?;
        let mut operations = Vec::new();
        for line in lines {
            let done = line.strip_prefix("done ").and_then(|l| l.split_once(' '));
            let done = done.and_then(|(epoch, id)| Some((epoch.parse::<u64>().ok()?, id.to_owned())));
            operations.push(done.ok_or(RecordError::Damaged)?);
        }
        Ok(Record { state: FenceState { cluster, floor }, number: count, operations })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Key {
        Key::new("reports/daily").unwrap()
    }

    fn record() -> Record {
        let fence = Fence::new(key(), Epoch(8), Epoch(8)).unwrap().in_cluster(ClusterIdentity(1));
        (0..5).fold(Record::default().take_over(&fence).unwrap().unwrap(), |record, n| {
            let id = OperationId::new(&format!("crc of {n}")).unwrap();
            match record.admit(&fence, Some(&id), 3).unwrap() {
                Step::Write(next) => next,
                before => panic!("{before:?}"),
            }
        })
    }

    #[test]
    fn what_is_written_is_read_and_only_the_last_operations_are_kept() {
        let record = record();
        assert_eq!((record.floor(), record.number()), (8, 5));
        assert_eq!(Record::parse(record.to_text(&key()).as_bytes(), &key()), Ok(record.clone()));
        let sealed = record.seal(&key(), b"\ncrc of the content");
        assert_eq!(Record::open(&sealed, &key()), Ok((record.clone(), &b"\ncrc of the content"[..])));
        let again = |n| {
            let id = OperationId::new(&format!("crc of {n}")).unwrap();
            record.admit(&Fence::new(key(), Epoch(9), Epoch(8)).unwrap(), Some(&id), 3).unwrap()
        };
        assert!(matches!(again(1), Step::Write(_)));
        assert_eq!(again(2), Step::Before { epoch: Epoch(8) });
    }

    #[test]
    fn every_cut_and_every_changed_byte_is_noticed() {
        let text = record().to_text(&key()).into_bytes();
        for len in 0..text.len() {
            assert!(Record::parse(&text[..len], &key()).is_err(), "cut at {len}");
        }
        for at in 0..text.len() {
            let mut bad = text.clone();
            bad[at] ^= 1;
            assert!(Record::parse(&bad, &key()).is_err(), "byte {at}");
        }
        let other = Key::new("another").unwrap();
        assert_eq!(Record::parse(&text, &other), Err(RecordError::OtherKey));
    }

    #[test]
    fn the_same_content_twice_is_never_the_same_bytes() {
        let fence = Fence::new(key(), Epoch(8), Epoch(8)).unwrap();
        let Ok(Step::Write(next)) = record().admit(&fence, None, 3) else { panic!("it is admitted") };
        assert_ne!(record().seal(&key(), b"same"), next.seal(&key(), b"same"));
    }
}
