//! A value made from files, and made again when their contents change.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::{FileError, Files};

/// How often files are compared.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// New contents must stay the same for so long. A list that is half written can be well-formed, and would close the
/// connections of its other half.
const SETTLE: Duration = Duration::from_millis(200);

type Loader<T> = Box<dyn Fn(&mut Files) -> Result<T, FileError> + Send + Sync>;

/// The value of the last good set of files. It starts no thread: its owner asks it to reload.
pub struct Reloading<T> {
    load: Loader<T>,
    /// Has a lock of its own, so that no user of the value waits for a disk.
    current: Mutex<Arc<T>>,
    source: Mutex<Files>,
    refusal: Mutex<Option<FileError>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<T> Reloading<T> {
    /// Loads the value. The files that `load` reads through its argument are the set.
    ///
    /// # Errors
    /// Those of `load`.
    pub fn new(
        load: impl Fn(&mut Files) -> Result<T, FileError> + Send + Sync + 'static,
    ) -> Result<Reloading<T>, FileError> {
        let mut files = Files::default();
        let current = Mutex::new(Arc::new(load(&mut files)?));
        let refusal = Mutex::new(files.ignored.clone());
        let source = Mutex::new(files);
        Ok(Reloading { load: Box::new(load), current, source, refusal })
    }

    /// The value in use. This reads no file.
    pub fn current(&self) -> Arc<T> {
        Arc::clone(&lock(&self.current))
    }

    /// Why the files, or a part of them, were refused when they were last read. This reads no file.
    pub fn refusal(&self) -> Option<FileError> {
        lock(&self.refusal).clone()
    }

    /// Reads the files, and returns whether the value was replaced.
    ///
    /// # Errors
    /// When the set is bad; the old value stays. The same error is returned only once in a row, so each can be logged.
    pub fn reload(&self) -> Result<bool, FileError> {
        self.reload_checked(|_| Ok(()))
    }

    /// As [`Reloading::reload`], but a new value must pass `check`, and its files must be unchanged after that.
    ///
    /// # Errors
    /// As there, and those of `check`.
    pub fn reload_checked(&self, check: impl FnOnce(&T) -> Result<(), FileError>) -> Result<bool, FileError> {
        let mut source = lock(&self.source);
        let result = self.replace(&mut source, check);
        let before =
            std::mem::replace(&mut *lock(&self.refusal), result.clone().err().or(source.ignored.clone()));
        result.or_else(|error| if before.as_ref() == Some(&error) { Ok(false) } else { Err(error) })
    }

    /// As [`Reloading::reload_checked`], but sleeps after `check`, so that a file that is being written is not taken.
    ///
    /// # Errors
    /// As there.
    pub fn reload_settled(&self, check: impl FnOnce(&T) -> Result<(), FileError>) -> Result<bool, FileError> {
        self.reload_checked(|new| check(new).map(|()| std::thread::sleep(SETTLE)))
    }

    fn replace(
        &self,
        source: &mut Files,
        check: impl FnOnce(&T) -> Result<(), FileError>,
    ) -> Result<bool, FileError> {
        if !source.have_changed() {
            return Ok(false);
        }
        let mut files = Files::default();
        let value = (self.load)(&mut files)?;
        check(&value)?;
        if files.have_changed() {
            return Ok(false);
        }
        *source = files;
        *lock(&self.current) = Arc::new(value);
        Ok(true)
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading").finish_non_exhaustive()
    }
}
