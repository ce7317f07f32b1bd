//! Blocking versions of the client's calls and readers.

use super::{Client, Thread};
use crate::queries::readers::with_reads;
use crate::{Credentials, Document, LimitChanges, NodeStatus, Revision, Usage, ValueRow};

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        calls! { Client: $(fn $name(&Self $(, $argument: $type)*) -> Result<$result, crate::CallError>;)* }
    };
}

macro_rules! reader {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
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
    /// A reader whose reads are linearizable: they see every change acknowledged before the call. Created by
    /// [`Client::read`] and [`Client::read_anywhere`]. See [`crate::Reader`].
    Reader
}

reader! {
    /// A reader whose reads are faster, but rely on the leader's clock. Created by [`Client::read_by_lease`]. See
    /// [`crate::LeaseReader`].
    LeaseReader
}

reader! {
    /// A reader that works without a quorum, but may return outdated data. Created by [`Client::read_stale`]. See
    /// [`crate::StaleReader`].
    StaleReader
}

impl Client {
    builders! { Client:
        fn read(&Self) -> Reader;
        fn read_anywhere(&Self) -> Reader;
        fn read_by_lease(&Self) -> LeaseReader;
    }

    with_reads!(forward);
    forward! {
        fn close() -> ();
        fn shards() -> u32;
        fn status() -> NodeStatus;
        fn usage() -> Usage;
        fn is_locked(key: &str) -> bool;
        fn list(prefix: &str) -> Vec<ValueRow>;
        fn use_credentials(credentials: Credentials) -> ();
        fn apply_access(document: Document, if_revision: Revision) -> Revision;
        fn set_limits(changes: LimitChanges, if_revision: Revision) -> Revision;
        fn resize_pool(key: &str, from: u16, to: u16) -> Revision;
    }

    /// Returns a reader of a node's local state, which works without a quorum. See [`crate::Client::read_stale`].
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
