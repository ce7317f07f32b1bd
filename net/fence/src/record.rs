//! The fence state that a resource stores, as human-readable text. The record is stored either next to the content
//! ([`crate::FencedFile`]) or before the content in the same object ([`Record::seal`]).
//!
//! ```text
//! palisade-fence 1
//! key reports/daily
//! floor 8
//! write 41
//! done 8 report of 2026-12-03
//! crc 1c291ca3
//! ```

use std::fmt::Write;

use palisade_types::{Epoch, Fence, Floor, Key, Refused};

use crate::operation::OperationId;

const MAGIC: &str = "palisade-fence 1";

/// The error returned when a stored [`Record`] cannot be parsed. Do not write after this error, because the floor is
/// unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The record is truncated or corrupt.
    #[error("the fence record is truncated or has an invalid checksum, or the content has no record")]
    Damaged,
    /// The record has an unsupported format version.
    #[error("the fence record has an unsupported format version")]
    Version,
    /// The record belongs to another key. Two locks cannot protect one resource.
    #[error("the fence record belongs to another key")]
    OtherKey,
}

/// Fence state to store together with the content. Use it for a store with compare-and-swap, such as an object store.
///
/// A record holds the floor, the completed operations and a write count. The count makes every version different, so a
/// comparison by hash detects even a write of identical content.
///
/// ```
/// use palisade_fence::{Fence, Record, Step};
///
/// let fence: Fence = "report@8/8".parse()?;
/// let Step::Write(next) = Record::default().admit(&fence, None, 0)? else { unreachable!() };
/// // Store this only if the object has not changed since you read it.
/// let object = next.seal(fence.key(), b"totals");
///
/// let (record, content) = Record::open(&object, fence.key())?;
/// assert_eq!(content, b"totals");
/// assert!(record.admit(&"report@7/7".parse()?, None, 0).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    floor: u64,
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
        /// A record with a higher floor, or `None` if the floor is already high enough. Store the record atomically
        /// with the unchanged content before you reply, so that older holders are rejected.
        raised: Option<Record>,
    },
}

impl Record {
    /// Returns the floor of the key, or 0 if nothing has been written. Log it to explain why a fence was rejected.
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the number of fenced writes to the resource. Compare two readings to detect a write in between.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Checks the fence ([`Floor::admit`]) and returns what to store. Call it before each write.
    ///
    /// If `operation` is given, the new record includes that operation and keeps the latest `keep` operations.
    ///
    /// # Errors
    /// Returns [`Refused`] if the epoch is below the floor.
    pub fn admit(
        &self,
        fence: &Fence,
        operation: Option<&OperationId>,
        keep: usize,
    ) -> Result<Step, Refused> {
        let Floor(floor) = Floor(self.floor).admit(fence)?;
        let mut next = Record { floor, number: self.number + 1, operations: self.operations.clone() };
        if let Some(id) = operation {
            if let Some((epoch, _)) = self.operations.iter().find(|(_, done)| done == id.as_str()) {
                let raised = (floor > self.floor).then_some(next);
                return Ok(Step::Before { epoch: Epoch(*epoch), raised });
            }
            next.operations.push((fence.epoch().0, id.as_str().to_owned()));
            let old = next.operations.len().saturating_sub(keep);
            next.operations.drain(..old);
        }
        Ok(Step::Write(next))
    }

    /// Checks the fence of a read. Returns the record to store if the floor rises.
    pub(crate) fn raised(self, fence: &Fence) -> Result<Option<Record>, Refused> {
        let Floor(floor) = Floor(self.floor).admit(fence)?;
        Ok((floor > self.floor).then_some(Record { floor, ..self }))
    }

    /// Encodes the record as text, for storing it separately from the content.
    pub fn to_text(&self, key: &Key) -> String {
        let mut text = format!("{MAGIC}\nkey {key}\nfloor {}\nwrite {}\n", self.floor, self.number);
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
        if lines.next() != Some(MAGIC) {
            return Err(RecordError::Version);
        }
        if lines.next().and_then(|l| l.strip_prefix("key ")) != Some(key.as_str()) {
            return Err(RecordError::OtherKey);
        }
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
        Ok(Record { floor, number: count, operations })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Key {
        Key::new("reports/daily").unwrap()
    }

    fn record() -> Record {
        let fence = Fence::new(key(), Epoch(8), Epoch(8)).unwrap();
        (0..5).fold(Record::default(), |record, n| {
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
            record.admit(&Fence::new(key(), Epoch(9), Epoch(9)).unwrap(), Some(&id), 3).unwrap()
        };
        assert!(matches!(again(1), Step::Write(_)));
        let Step::Before { epoch, raised: Some(raised) } = again(2) else { panic!("it was done") };
        assert_eq!((epoch, raised.floor(), raised.number()), (Epoch(8), 9, 6));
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
