//! The client's calls and its readers, each of which waits for its answer.

use super::{Client, Thread};
use crate::readers::with_reads;
use crate::{Credentials, Document, LimitChanges, LogIndex, NodeStatus, ValueRow};

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        #[doc = concat!("As [`crate::Client::", stringify!($name), "`], and waits for the answer.")]
        pub fn $name(&self, $($argument: $type),*) -> Result<$result, crate::CallError> {
            self.thread.block_on(self.inner.$name($($argument),*))
        }
    )*};
}

macro_rules! reader {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone)]
        pub struct $name {
            inner: crate::$name,
            thread: Thread,
        }

        impl $name {
            with_reads!(forward);
        }
    };
}

reader! {
    /// Linearizable reads, for when you must see every acknowledged change. Made by [`Client::read`] and
    /// [`Client::read_anywhere`]. See [`crate::Reader`].
    Reader
}

reader! {
    /// Faster reads that rely on the leader's clock. Made by [`Client::read_by_lease`]. See
    /// [`crate::LeaseReader`].
    LeaseReader
}

reader! {
    /// Possibly outdated reads that work without a quorum. Made by [`Client::read_stale`]. See
    /// [`crate::StaleReader`].
    StaleReader
}

impl Client {
    with_reads!(forward);
    forward! {
        fn shards() -> u32;
        fn status() -> NodeStatus;
        fn is_locked(key: &str) -> bool;
        fn list(prefix: &str) -> Vec<ValueRow>;
        fn use_credentials(credentials: Credentials) -> ();
        fn apply_access(document: Document, if_revision: LogIndex) -> LogIndex;
        fn set_limits(changes: LimitChanges, if_revision: LogIndex) -> LogIndex;
        fn resize_pool(key: &str, from: u16, to: u16) -> LogIndex;
    }

    /// Reads linearizably from the leader, as [`Client::describe`] does. See [`crate::Client::read`].
    pub fn read(&self) -> Reader {
        Reader { inner: self.inner.read(), thread: self.thread.clone() }
    }

    /// Reads linearizably from any node, to take load off the leader. See [`crate::Client::read_anywhere`].
    pub fn read_anywhere(&self) -> Reader {
        Reader { inner: self.inner.read_anywhere(), thread: self.thread.clone() }
    }

    /// Reads under the leader's lease, to save a round trip. See [`crate::Client::read_by_lease`].
    pub fn read_by_lease(&self) -> LeaseReader {
        LeaseReader { inner: self.inner.read_by_lease(), thread: self.thread.clone() }
    }

    /// Reads a node's local state, for when there is no quorum. See [`crate::Client::read_stale`].
    ///
    /// ```no_run
    /// # fn example(client: palisade_client::blocking::Client) -> Result<(), palisade_client::CallError> {
    /// let answer = client.read_stale().describe("invoices/run")?;
    /// println!("at revision {}: {:?}", answer.read.revision, answer.value.holders);
    /// # Ok(())
    /// # }
    /// ```
    pub fn read_stale(&self) -> StaleReader {
        StaleReader { inner: self.inner.read_stale(), thread: self.thread.clone() }
    }
}
