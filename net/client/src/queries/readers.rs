//! One reader type per consistency level, so that a forgotten flag cannot cause a stale read.

use palisade_client_core::{CallRequest, ReadFrom};

use crate::cluster::client::Client;

/// Calls a macro with the signatures of all reads. A new read is written once in `reads.rs`, and listed here.
macro_rules! with_reads {
    ($forward:ident) => {
        $forward! {
            fn describe(key: &str) -> $crate::Answer<$crate::Description>;
            fn why(key: &str) -> $crate::Answer<$crate::Why>;
            fn waits() -> $crate::Answer<$crate::WaitGraph>;
            fn history(key: &str, during: std::ops::RangeInclusive<u64>, most: usize) -> $crate::Answer<$crate::History>;
            fn recent_holders(key: &str) -> $crate::Answer<Vec<$crate::Tenure>>;
            fn taken_by(fence: &$crate::Fence, session: $crate::SessionId) -> Option<$crate::TakenBy>;
            fn locks(after: Option<&str>, rows: u32) -> $crate::Page<$crate::LockRow>;
            fn search_locks(text: &str, prefix: &str, after: Option<&str>, rows: u32) -> $crate::SearchStep;
            fn whoami() -> $crate::Answer<$crate::AccessReport>;
            fn limits() -> $crate::Answer<$crate::LimitsReport>;
            fn access() -> $crate::Answer<$crate::AccessReport>;
            fn key_actors(key: &str) -> $crate::Answer<Vec<($crate::SessionId, $crate::Actor)>>;
            fn session_actors(sessions: &[$crate::SessionId]) -> Vec<($crate::SessionId, $crate::Actor)>;
            fn sessions(after: Option<$crate::SessionId>, rows: u32) -> $crate::Page<$crate::SessionRow>;
            fn operator_acts(after: $crate::Revision, rows: u32) -> $crate::Page<$crate::OperatorRow>;
            fn actions(after: $crate::Revision, rows: u32) -> $crate::Page<$crate::ActionRow>;
            fn longest_waits(prefix: &str, rows: u32) -> $crate::Page<$crate::FoundLock>;
            fn resources(conflicts: bool, after: Option<&str>, rows: u32) -> $crate::Page<$crate::ResourceRow>;
            fn members() -> $crate::Answer<$crate::ClusterReport>;
            fn get(key: &str) -> $crate::Answer<Option<$crate::ValueRow>>;
            fn values(prefix: &str, after: Option<&str>, rows: u32) -> $crate::Page<$crate::ValueRow>;
            fn list_range(prefix: &str, after: Option<&str>, most: usize, page_rows: u32) -> $crate::KeyList;
            fn note(key: &str) -> $crate::Answer<Option<$crate::Note>>;
            fn notes(prefix: &str, after: Option<&str>, rows: u32) -> $crate::Page<$crate::NoteRow>;
            fn runs(key: &str, before: Option<$crate::Epoch>, rows: u32) -> $crate::Page<$crate::SlotRun>;
            fn jobs(prefix: &str, after: Option<&str>, rows: u32) -> $crate::Page<$crate::SlotRun>;
            fn job_results(prefix: &str, after: Option<&str>, rows: u32) -> $crate::Page<$crate::JobResult>;
            fn job_reports(prefix: &str, after: Option<&str>, rows: u32) -> $crate::Page<$crate::JobReport>;
            fn session_keys(session: $crate::SessionId) -> $crate::Answer<$crate::SessionKeys>;
            fn session_parts(session: $crate::SessionId) -> Vec<$crate::SessionId>;
            fn pool(key: &str) -> $crate::Answer<Option<$crate::PoolRow>>;
            fn pools(prefix: &str, after: Option<&str>, rows: u32) -> $crate::Page<$crate::PoolRow>;
            fn leader(election: &str) -> $crate::Answer<Option<$crate::Leader>>;
        }
    };
}
pub(crate) use with_reads;

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        #[doc = concat!("Calls [`Client::", stringify!($name), "`] with this reader's consistency level.")]
        pub async fn $name(&self, $($argument: $type),*) -> Result<$result, crate::CallError> {
            self.0.$name($($argument),*).await
        }
    )*};
}

macro_rules! reader {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct $name(pub(crate) Client);

        impl $name {
            with_reads!(forward);

            /// A client whose reads have this reader's consistency level.
            #[doc(hidden)]
            pub fn into_client(self) -> Client {
                self.0
            }
        }
    };
}

reader! {
    /// A reader whose reads are linearizable: they see every change acknowledged before the call. Created by
    /// [`Client::read`] and [`Client::read_anywhere`].
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let reader = client.read_anywhere();
    /// if let Some(leader) = reader.leader("scheduler").await?.value {
    ///     println!("{} leads under {}", String::from_utf8_lossy(&leader.value), leader.fence);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    Reader
}

reader! {
    /// A reader whose reads are faster, but rely on the leader's clock. Created by [`Client::read_by_lease`].
    ///
    /// Each answer says whether the leader used its lease ([`crate::Consistency::Lease`]) or confirmed its leadership
    /// first.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let answer = client.read_by_lease().get("services/web/3").await?;
    /// println!("{:?}, {}", answer.value, answer.read.consistency);
    /// # Ok(())
    /// # }
    /// ```
    LeaseReader
}

reader! {
    /// A reader that works without a quorum, but may return outdated data. Created by [`Client::read_stale`].
    ///
    /// Each answer includes the revision that it reflects.
    StaleReader
}

impl Client {
    /// Returns a reader that makes linearizable reads from the leader, as the client's own read methods do. Use it for
    /// code that takes a [`Reader`].
    pub fn read(&self) -> Reader {
        Reader(self.clone())
    }

    /// Returns a reader that makes linearizable reads from the connected node. Use it to take load off the leader.
    ///
    /// A follower first asks the leader which revision it must reach, which adds a little latency. A client with a
    /// session is connected to the leader, so its reads still go to the leader.
    pub fn read_anywhere(&self) -> Reader {
        Reader(Client { read: |query| CallRequest::Read { query, from: ReadFrom::Any }, ..self.clone() })
    }

    /// Returns a reader that uses the leader's lease, which saves a round trip between the nodes. Use it only if you
    /// trust the nodes' clocks.
    ///
    /// If `lease_reads` is off in the leader's configuration, or the leader has no current lease, the reads are
    /// linearizable. A lease read can be stale if a hypervisor pauses the leader and hides the pause from the leader's
    /// clock.
    pub fn read_by_lease(&self) -> LeaseReader {
        LeaseReader(Client { read: |query| CallRequest::ReadByLease { query }, ..self.clone() })
    }

    /// Returns a reader of the connected node's local state, which may be outdated. Use it when there is no leader or
    /// no quorum.
    ///
    /// A node that has just started and has not found a leader answers with revision 0. To query a particular node,
    /// create a client with only that endpoint.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let answer = client.read_stale().describe("invoices/run").await?;
    /// println!("at revision {}: {:?}", answer.read.revision, answer.value.holders);
    /// # Ok(())
    /// # }
    /// ```
    pub fn read_stale(&self) -> StaleReader {
        StaleReader(Client { read: |query| CallRequest::ReadStale { query }, ..self.clone() })
    }
}
