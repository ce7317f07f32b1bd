//! Cuts a damaged file back to its intact part. The rest then counts as missing, and is copied from the peers.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;

use palisade_shard::history::file::Header;

use super::Store;

/// No row has so many zero bytes in a row, but a block that never reached the disk does.
const UNWRITTEN: [u8; 256] = [0; 256];

impl Store {
    /// Reads a file again, and removes what is damaged. The file may have been extended, cut or deleted since `suspect`
    /// was its header.
    pub(in crate::history) fn verify(&mut self, suspect: &Header) {
        let is_same = |it: &&Header| {
            (it.span.after, it.is_first_format) == (suspect.span.after, suspect.is_first_format)
        };
        let Some(&file) = self.catalog.of(suspect.stream).iter().find(is_same) else { return };
        let (path, (bytes, read)) = (self.settings.path(&file), self.settings.read(&file));
        let intact = file.read(&bytes, |_| ());
        if intact == file {
            return;
        }
        let is_disk_fault = match read {
            Err(error) if error.raw_os_error() == Some(libc::EIO) => true,
            // A lack of descriptors or permissions says nothing about the content.
            Err(error) if !self.settings.is_gone(&file) => {
                return tracing::warn!(file = %path.display(), %error, "cannot read a history file");
            }
            _ => bytes.len() as u64 == file.size() && !looks_unwritten(&bytes[intact.size() as usize..]),
        };
        tracing::warn!(
            file = %path.display(),
            after = intact.span.upto.0,
            upto = file.span.upto.0,
            "a history file is damaged or incomplete; these revisions will be copied from other nodes if possible"
        );
        if is_disk_fault {
            self.disk_damage = Some(format!("the history file {} is damaged", path.display()));
        }
        self.catalog.remove(&file);
        if !intact.span.is_empty() {
            self.catalog.insert(intact);
        }
        self.has_new_gap = true;
        if let Err(error) = self.cut(&intact)
            && !self.settings.is_gone(&file)
        {
            tracing::warn!(file = %path.display(), %error, "cannot remove the damaged part of a history file");
        }
    }

    /// Stores the shorter header, so that the next start also knows what is missing.
    fn cut(&self, intact: &Header) -> io::Result<()> {
        let path = self.settings.path(intact);
        if intact.span.is_empty() {
            return fs::remove_file(path);
        }
        let file = OpenOptions::new().write(true).open(path)?;
        file.write_all_at(&intact.encode(), 0)?;
        file.set_len(intact.size())
    }
}

/// The files are not synced, so a power loss can leave zeros in them on a healthy disk.
fn looks_unwritten(rest: &[u8]) -> bool {
    rest.ends_with(&[0; 4]) || rest.chunks(UNWRITTEN.len()).any(|chunk| chunk == UNWRITTEN)
}
