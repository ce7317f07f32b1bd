//! Reads that wait for their answers, of the same three strengths.

use palisade_types::access::AccessReport;
use palisade_types::reply::ClusterReport;
use palisade_types::{
    Actor, Description, Epoch, LimitsReport, LockRow, LogIndex, Note, NoteRow, OperatorRow, PoolRow,
    ResourceRow, SessionId, SessionRow, SlotRun, ValueRow,
};

use super::{Client, Thread};
use crate::error::CallError;
use crate::{Answer, Leader, Page};

/// The reads that the client and every reader have.
macro_rules! reads {
    ($name:ident) => {
        impl $name {
            /// Reads a key's holders, waiters and history. See [`crate::Client::describe`].
            ///
            /// # Errors
            /// As [`crate::Client::describe`].
            pub fn describe(&self, key: &str) -> Result<Answer<Description>, CallError> {
                self.thread.block_on(self.inner.describe(key))
            }

            /// Lists lock keys, to see what is held. See [`crate::Client::locks`].
            ///
            /// # Errors
            /// As [`crate::Client::locks`].
            pub fn locks(&self, after: Option<&str>, rows: u32) -> Result<Page<LockRow>, CallError> {
                self.thread.block_on(self.inner.locks(after, rows))
            }

            /// Reads this client's names. See [`crate::Client::whoami`].
            ///
            /// # Errors
            /// As [`crate::Client::whoami`].
            pub fn whoami(&self) -> Result<Answer<AccessReport>, CallError> {
                self.thread.block_on(self.inner.whoami())
            }

            /// Reads the cluster's limits. See [`crate::Client::limits`].
            ///
            /// # Errors
            /// As [`crate::Client::whoami`].
            pub fn limits(&self) -> Result<Answer<LimitsReport>, CallError> {
                self.thread.block_on(self.inner.limits())
            }

            /// Reads the access document. See [`crate::Client::access`].
            ///
            /// # Errors
            /// As [`crate::Client::whoami`].
            pub fn access(&self) -> Result<Answer<AccessReport>, CallError> {
                self.thread.block_on(self.inner.access())
            }

            /// Reads the names of a key's holders and waiters. See [`crate::Client::key_actors`].
            ///
            /// # Errors
            /// As [`crate::Client::whoami`].
            pub fn key_actors(&self, key: &str) -> Result<Answer<Vec<(SessionId, Actor)>>, CallError> {
                self.thread.block_on(self.inner.key_actors(key))
            }

            /// Reads the names of sessions. See [`crate::Client::session_actors`].
            ///
            /// # Errors
            /// As [`crate::Client::whoami`].
            pub fn session_actors(&self, of: &[SessionId]) -> Result<Vec<(SessionId, Actor)>, CallError> {
                self.thread.block_on(self.inner.session_actors(of))
            }

            /// Lists the live sessions. See [`crate::Client::sessions`].
            ///
            /// # Errors
            /// As [`crate::Client::sessions`].
            pub fn sessions(
                &self,
                after: Option<SessionId>,
                rows: u32,
            ) -> Result<Page<SessionRow>, CallError> {
                self.thread.block_on(self.inner.sessions(after, rows))
            }

            /// Lists resources and their keys, to find conflicts. See [`crate::Client::resources`].
            ///
            /// # Errors
            /// As [`crate::Client::resources`].
            pub fn resources(
                &self,
                conflicts: bool,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<ResourceRow>, CallError> {
                self.thread.block_on(self.inner.resources(conflicts, after, rows))
            }

            /// Lists the cluster's members and their lag. See [`crate::Client::members`].
            ///
            /// # Errors
            /// As [`crate::Client::members`].
            pub fn members(&self) -> Result<Answer<ClusterReport>, CallError> {
                self.thread.block_on(self.inner.members())
            }

            /// Lists operator actions, for an audit. See [`crate::Client::operator_acts`].
            ///
            /// # Errors
            /// As [`crate::Client::operator_acts`].
            pub fn operator_acts(&self, after: LogIndex, rows: u32) -> Result<Page<OperatorRow>, CallError> {
                self.thread.block_on(self.inner.operator_acts(after, rows))
            }

            /// Looks up one ephemeral key. See [`crate::Client::get`].
            ///
            /// # Errors
            /// As [`crate::Client::get`].
            pub fn get(&self, key: &str) -> Result<Answer<Option<ValueRow>>, CallError> {
                self.thread.block_on(self.inner.get(key))
            }

            /// Reads one page of the ephemeral keys under `prefix`. See [`crate::Client::values`].
            ///
            /// # Errors
            /// As [`crate::Client::values`].
            pub fn values(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<ValueRow>, CallError> {
                self.thread.block_on(self.inner.values(prefix, after, rows))
            }

            /// Reads a key's note, to see a holder's progress. See [`crate::Client::note`].
            ///
            /// # Errors
            /// As [`crate::Client::note`].
            pub fn note(&self, key: &str) -> Result<Answer<Option<Note>>, CallError> {
                self.thread.block_on(self.inner.note(key))
            }

            /// Lists notes, to find those to remove. See [`crate::Client::notes`].
            ///
            /// # Errors
            /// As [`crate::Client::note`].
            pub fn notes(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<NoteRow>, CallError> {
                self.thread.block_on(self.inner.notes(prefix, after, rows))
            }

            /// Lists a job's slots, to check for a success. See [`crate::Client::runs`].
            ///
            /// # Errors
            /// As [`crate::Client::note`].
            pub fn runs(
                &self,
                key: &str,
                before: Option<Epoch>,
                rows: u32,
            ) -> Result<Page<SlotRun>, CallError> {
                self.thread.block_on(self.inner.runs(key, before, rows))
            }

            /// Lists jobs, to find those that failed. See [`crate::Client::jobs`].
            ///
            /// # Errors
            /// As [`crate::Client::note`].
            pub fn jobs(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<SlotRun>, CallError> {
                self.thread.block_on(self.inner.jobs(prefix, after, rows))
            }

            /// Finds the parts of a session in all shards. See [`crate::Client::session_parts`].
            ///
            /// # Errors
            /// As [`crate::Client::describe`].
            pub fn session_parts(&self, session: SessionId) -> Result<Vec<SessionId>, CallError> {
                self.thread.block_on(self.inner.session_parts(session))
            }

            /// Reads the size and use of a pool. See [`crate::Client::pool`].
            ///
            /// # Errors
            /// As [`crate::Client::note`].
            pub fn pool(&self, key: &str) -> Result<Answer<Option<PoolRow>>, CallError> {
                self.thread.block_on(self.inner.pool(key))
            }

            /// Lists pools, to find those that are too small. See [`crate::Client::pools`].
            ///
            /// # Errors
            /// As [`crate::Client::note`].
            pub fn pools(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<PoolRow>, CallError> {
                self.thread.block_on(self.inner.pools(prefix, after, rows))
            }

            /// Looks up an election's current leader. See [`crate::Client::leader`].
            ///
            /// # Errors
            /// As [`crate::Client::leader`].
            pub fn leader(&self, election: &str) -> Result<Answer<Option<Leader>>, CallError> {
                self.thread.block_on(self.inner.leader(election))
            }
        }
    };
}

macro_rules! reader {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone)]
        pub struct $name {
            inner: crate::$name,
            thread: Thread,
        }

        reads!($name);
    };
}

reads!(Client);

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
