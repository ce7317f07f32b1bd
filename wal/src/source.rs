//! Where recovery reads from.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

/// A file that could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// There is no such file or directory.
    #[error("{file}: not found")]
    NotFound {
        /// The name asked for.
        file: String,
    },
    /// The system refused.
    #[error("{file}: {reason}")]
    Io {
        /// The name asked for.
        file: String,
        /// What the system said.
        reason: String,
    },
}

/// A node's directory as recovery sees it; names are relative to it.
///
/// What is read counts as durable from then on: an implementation over a real file system syncs a
/// file before it reads it and a directory before it lists it. Bytes that a killed process left in
/// the page cache would otherwise be acknowledged and then lost in a power cut.
pub trait Source {
    /// The names of the files in a directory, without the directory, in any order.
    ///
    /// # Errors
    /// [`SourceError`].
    fn list(&self, dir: &str) -> Result<Vec<String>, SourceError>;

    /// All bytes of a file.
    ///
    /// # Errors
    /// [`SourceError`].
    fn read(&self, file: &str) -> Result<Vec<u8>, SourceError>;

    /// The first `len` bytes of a file, or all if it has fewer. Worth overriding where files are large.
    ///
    /// # Errors
    /// [`SourceError`].
    fn read_start(&self, file: &str, len: usize) -> Result<Vec<u8>, SourceError> {
        let mut bytes = self.read(file)?;
        bytes.truncate(len);
        Ok(bytes)
    }

    /// Up to `len` bytes from byte `offset` on; fewer where the file ends. Worth overriding where files
    /// are large.
    ///
    /// # Errors
    /// [`SourceError`].
    fn read_part(&self, file: &str, offset: u64, len: usize) -> Result<Vec<u8>, SourceError> {
        let bytes = self.read(file)?;
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes[from..bytes.len().min(from.saturating_add(len))].to_vec())
    }

    /// Like [`Source::read_part`], for a caller that goes through the file in order. It may read more than `len` bytes,
    /// and may reuse the memory of `buffer`. Returns where the bytes are in `buffer`.
    ///
    /// # Errors
    /// [`SourceError`].
    fn read_ahead(
        &self,
        file: &str,
        offset: u64,
        len: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<Range<usize>, SourceError> {
        *buffer = self.read_part(file, offset, len)?;
        Ok(0..buffer.len())
    }
}

/// The part of a file that was read last. A large file passes through one small buffer, and is checked in place.
pub(crate) struct Window<'a> {
    source: &'a dyn Source,
    file: &'a str,
    buffer: Vec<u8>,
    /// Where `buffer` has the file's bytes from `offset` on.
    filled: Range<usize>,
    offset: u64,
    /// The end of the furthest bytes that were read.
    pub(crate) reached: u64,
}

impl<'a> Window<'a> {
    pub(crate) fn new(source: &'a dyn Source, file: &'a str) -> Window<'a> {
        Window { source, file, buffer: Vec::new(), filled: 0..0, offset: 0, reached: 0 }
    }

    /// `len` bytes from `offset` on, or fewer where the file ends.
    pub(crate) fn get(&mut self, offset: u64, len: usize) -> Result<&[u8], SourceError> {
        if offset < self.offset || offset - self.offset + len as u64 > self.filled.len() as u64 {
            (self.offset, self.filled) = (offset, 0..0);
            self.filled = self.source.read_ahead(self.file, offset, len, &mut self.buffer)?;
            if !self.filled.is_empty() {
                self.reached = self.reached.max(offset + self.filled.len() as u64);
            }
        }
        let bytes = &self.buffer[self.filled.clone()][(offset - self.offset) as usize..];
        Ok(&bytes[..len.min(bytes.len())])
    }
}
