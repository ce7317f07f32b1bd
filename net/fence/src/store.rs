//! The ledger's file, which recovers after a failure. After one I/O error, redb rejects all operations until the file
//! is reopened, even if a full disk has free space again.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use redb::{Database, StorageError, TransactionError, WriteTransaction};

use crate::clock;

/// How long a file that failed is left alone.
const PAUSE: Duration = Duration::from_secs(1);

/// A database in one file.
pub(crate) struct Store {
    path: PathBuf,
    state: Mutex<State>,
}

struct State {
    /// `None` when it failed and could not be opened since.
    database: Option<Database>,
    /// When it was last tried to open it anew.
    tried: Option<Instant>,
}

impl Store {
    /// Opens or makes it.
    pub(crate) fn open(path: &Path) -> Result<Store, redb::Error> {
        let state = State { database: Some(Database::create(path)?), tried: None };
        Ok(Store { path: path.to_owned(), state: Mutex::new(state) })
    }

    /// Begins a transaction, after opening the file anew if it failed before.
    pub(crate) fn begin_write(&self) -> Result<WriteTransaction, redb::Error> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        match state.database.as_ref().map(Database::begin_write) {
            None | Some(Err(TransactionError::Storage(StorageError::PreviousIo))) => {}
            Some(begun) => return Ok(begun?),
        }
        let now = clock::now();
        if state.tried.is_some_and(|tried| now.duration_since(tried) < PAUSE) {
            return Err(redb::Error::PreviousIo);
        }
        state.tried = Some(now);
        // Its lock goes with it.
        state.database = None;
        write_anew(&self.path)?;
        // Never makes a new one, which would know no floors.
        let database = state.database.insert(Database::open(&self.path)?);
        Ok(database.begin_write()?)
    }
}

/// Writes all of a file again and syncs it. After a sync that failed the system may go on to show what never reached the disk,
/// and take it for written; whoever finds a floor there must find it after a power cut as well.
fn write_anew(path: &Path) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        // Another process has it now.
        return Err(io::ErrorKind::WouldBlock.into());
    }
    let mut piece = vec![0; 4096];
    let mut at = 0;
    loop {
        let len = file.read(&mut piece)?;
        let Some(read) = piece.get(..len).filter(|read| !read.is_empty()) else { break };
        // Holes stay: nothing was written there, and they take no room.
        if read.iter().any(|byte| *byte != 0) {
            file.seek(SeekFrom::Start(at))?;
            file.write_all(read)?;
        }
        at += len as u64;
    }
    file.sync_all()
}
