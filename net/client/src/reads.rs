//! Reads: three types for what a reader is ready to trust, one for each kind of answer, so that nobody
//! reads the past by a flag left on.

use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::access::AccessReport;
use palisade_types::reply::ClusterReport;
use palisade_types::{
    Actor, Description, Epoch, Key, LimitsReport, LockRow, LogIndex, Name, Note, NoteRow, OperatorRow,
    PoolRow, Reply, ResourceRow, SessionId, SessionRow, SlotRun, ValueRow,
};

use crate::client::{Answer, Client, Page, unexpected};
use crate::election::{Leader, leader_of};
use crate::error::{CallError, name};
use crate::scatter::Ask;

/// Checks the prefix of a listing, and the key behind which it goes on.
fn range(prefix: &str, after: Option<&str>) -> Result<(Option<Name>, Option<Key>), CallError> {
    let prefix = Some(prefix).filter(|text| !text.is_empty());
    let prefix = prefix.map(|text| name("prefix", text)).transpose()?;
    let after = after.map(|key| name("key", key)).transpose()?;
    Ok((prefix, after))
}

macro_rules! reader {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone)]
        pub struct $name {
            client: Client,
            ask: Ask,
        }

        impl $name {
            /// Reads a key's holders, waiters and history. See [`Client::describe`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn describe(&self, key: &str) -> Result<Answer<Description>, CallError> {
                let query = Query::Describe { key: name("key", key)? };
                match self.client.call((self.ask)(query)).await? {
                    Reply::Described { read, description } => Ok(Answer { value: *description, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists lock keys, to see what is held. See [`Client::locks`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn locks(&self, after: Option<&str>, rows: u32) -> Result<Page<LockRow>, CallError> {
                let after = after.map(|key| name("key", key)).transpose()?;
                match self.client.gather(self.ask, Query::ListLocks { after, rows }).await? {
                    Reply::Locks { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads this client's names. See [`Client::whoami`].
            ///
            /// # Errors
            /// As [`Client::whoami`].
            pub async fn whoami(&self) -> Result<Answer<AccessReport>, CallError> {
                match self.client.call((self.ask)(Query::WhoAmI)).await? {
                    Reply::Access { read, report } => Ok(Answer { value: *report, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads the cluster's limits. See [`Client::limits`].
            ///
            /// # Errors
            /// As [`Client::whoami`].
            pub async fn limits(&self) -> Result<Answer<LimitsReport>, CallError> {
                match self.client.call((self.ask)(Query::Limits)).await? {
                    Reply::Limits { read, report } => Ok(Answer { value: *report, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads the access document. See [`Client::access`].
            ///
            /// # Errors
            /// As [`Client::whoami`].
            pub async fn access(&self) -> Result<Answer<AccessReport>, CallError> {
                match self.client.call((self.ask)(Query::Access)).await? {
                    Reply::Access { read, report } => Ok(Answer { value: *report, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads the names of a key's holders and waiters. See [`Client::key_actors`].
            ///
            /// # Errors
            /// As [`Client::whoami`].
            pub async fn key_actors(&self, key: &str) -> Result<Answer<Vec<(SessionId, Actor)>>, CallError> {
                match self.client.call((self.ask)(Query::KeyActors { key: name("key", key)? })).await? {
                    Reply::Actors { read, rows } => Ok(Answer { value: rows, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads the names of sessions. See [`Client::session_actors`].
            ///
            /// # Errors
            /// As [`Client::whoami`].
            pub async fn session_actors(&self, of: &[SessionId]) -> Result<Vec<(SessionId, Actor)>, CallError> {
                let mut all = Vec::new();
                for sessions in of.chunks(palisade_wire::RENEW_SESSIONS_MAX).map(Vec::from) {
                    match self.client.gather(self.ask, Query::SessionActors { sessions }).await? {
                        Reply::Actors { rows, .. } => all.extend(rows),
                        other => return Err(unexpected(&other)),
                    }
                }
                Ok(all)
            }

            /// Lists the live sessions. See [`Client::sessions`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn sessions(
                &self,
                after: Option<SessionId>,
                rows: u32,
            ) -> Result<Page<SessionRow>, CallError> {
                match self.client.gather(self.ask, Query::ListSessions { after, rows }).await? {
                    Reply::Sessions { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists operator actions, for an audit. See [`Client::operator_acts`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn operator_acts(
                &self,
                after: LogIndex,
                rows: u32,
            ) -> Result<Page<OperatorRow>, CallError> {
                match self.client.gather(self.ask, Query::ListOperatorActs { after, rows }).await? {
                    Reply::OperatorActs { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists resources and their keys, to find conflicts. See [`Client::resources`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn resources(
                &self,
                conflicts: bool,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<ResourceRow>, CallError> {
                let after = after.map(|resource| name("resource", resource)).transpose()?;
                match self.client.gather(self.ask, Query::ListResources { conflicts, after, rows }).await? {
                    Reply::Resources { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists the cluster's members and their lag. See [`Client::members`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn members(&self) -> Result<Answer<ClusterReport>, CallError> {
                match self.client.call((self.ask)(Query::Members)).await? {
                    Reply::Members { read, report } => Ok(Answer { value: *report, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Looks up one ephemeral key. See [`Client::get`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn get(&self, key: &str) -> Result<Answer<Option<ValueRow>>, CallError> {
                match self.client.call((self.ask)(Query::Get { key: name("key", key)? })).await? {
                    Reply::Value { read, row } => Ok(Answer { value: row.map(|row| *row), read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads one page of the ephemeral keys under `prefix`. See [`Client::values`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn values(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<ValueRow>, CallError> {
                let (prefix, after) = range(prefix, after)?;
                match self.client.gather(self.ask, Query::ListValues { prefix, after, rows }).await? {
                    Reply::Values { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads a key's note, to see a holder's progress. See [`Client::note`].
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn note(&self, key: &str) -> Result<Answer<Option<Note>>, CallError> {
                let query = Query::GetNote { key: name("key", key)? };
                match self.client.call((self.ask)(query)).await? {
                    Reply::Note { read, note } => Ok(Answer { value: note, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists notes, to find those to remove. See [`Client::notes`].
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn notes(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<NoteRow>, CallError> {
                let (prefix, after) = range(prefix, after)?;
                let query = Query::ListNotes { prefix, after, rows };
                match self.client.gather(self.ask, query).await? {
                    Reply::Notes { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists a job's slots, to check for a success. See [`Client::runs`].
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn runs(
                &self,
                key: &str,
                before: Option<Epoch>,
                rows: u32,
            ) -> Result<Page<SlotRun>, CallError> {
                let query = Query::ListRuns { key: name("key", key)?, before, rows };
                match self.client.call((self.ask)(query)).await? {
                    Reply::Runs { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists jobs, to find those that failed. See [`Client::jobs`].
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn jobs(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<SlotRun>, CallError> {
                let (prefix, after) = range(prefix, after)?;
                let query = Query::ListJobs { prefix, after, rows };
                match self.client.gather(self.ask, query).await? {
                    Reply::Runs { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Reads what a session holds, awaits and has put, or why it has ended. It needs `read` for all keys.
            /// With several shards that is one part of the session: [`Client::session_parts`] finds the others.
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn session_keys(&self, session: SessionId) -> Result<Answer<crate::SessionKeys>, CallError> {
                match self.client.call((self.ask)(Query::DescribeSession { session })).await? {
                    Reply::SessionKeys { read, keys } => Ok(Answer { value: *keys, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Finds the parts of a session in all shards. See [`Client::session_parts`].
            ///
            /// # Errors
            /// As [`Client::describe`].
            pub async fn session_parts(&self, session: SessionId) -> Result<Vec<SessionId>, CallError> {
                self.client.parts_of(self.ask, session).await
            }

            /// Reads the size and use of a pool. See [`Client::pool`].
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn pool(&self, key: &str) -> Result<Answer<Option<PoolRow>>, CallError> {
                match self.client.call((self.ask)(Query::Pool { key: name("key", key)? })).await? {
                    Reply::Pools { read, mut rows, .. } => Ok(Answer { value: rows.pop(), read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Lists pools, to find those that are too small. See [`Client::pools`].
            ///
            /// # Errors
            /// As [`Client::note`].
            pub async fn pools(
                &self,
                prefix: &str,
                after: Option<&str>,
                rows: u32,
            ) -> Result<Page<PoolRow>, CallError> {
                let (prefix, after) = range(prefix, after)?;
                match self.client.gather(self.ask, Query::ListPools { prefix, after, rows }).await? {
                    Reply::Pools { read, rows, more } => Ok(Page { rows, more, read }),
                    other => Err(unexpected(&other)),
                }
            }

            /// Looks up an election's current leader. See [`Client::leader`].
            ///
            /// # Errors
            /// As [`Client::leader`].
            pub async fn leader(&self, election: &str) -> Result<Answer<Option<Leader>>, CallError> {
                let Answer { read, value } = self.describe(election).await?;
                Ok(Answer { read, value: leader_of(value)? })
            }
        }
    };
}

reader! {
    /// Linearizable reads, for when you must see everything acknowledged before the call. Made by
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
    /// Faster reads that rely on the leader's clock. Made by [`Client::read_by_lease`]. Each answer says
    /// whether the leader used its lease ([`crate::Consistency::Lease`]) or confirmed its leadership first.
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
    /// Possibly outdated reads that work without a quorum. Made by [`Client::read_stale`]. Each answer names
    /// the revision that it shows.
    StaleReader
}

impl Client {
    /// Reads linearizably from the leader, as [`Client::describe`] does. Use it where code takes a
    /// [`Reader`].
    pub fn read(&self) -> Reader {
        let ask = |query| CallRequest::Read { query, from: ReadFrom::Leader };
        Reader { client: self.clone(), ask }
    }

    /// Reads linearizably from the connected node. Use it to take load off the leader.
    ///
    /// A follower first asks the leader which revision it must reach, which adds a little latency. A client
    /// with a session is connected to the leader, so its reads still go there.
    pub fn read_anywhere(&self) -> Reader {
        let ask = |query| CallRequest::Read { query, from: ReadFrom::Any };
        Reader { client: self.clone(), ask }
    }

    /// Reads under the leader's lease. Use it to save a round trip between the nodes, if you trust their
    /// clocks.
    ///
    /// Without `lease_reads` in the leader's configuration, or without a current lease, the reads are
    /// linearizable. A pause that a hypervisor hides from the leader's clock can make a lease read stale.
    pub fn read_by_lease(&self) -> LeaseReader {
        LeaseReader { client: self.clone(), ask: |query| CallRequest::ReadByLease { query } }
    }

    /// Reads the connected node's local state, which may be outdated. Use it when there is no leader or
    /// quorum.
    ///
    /// A node that has just started and found no leader answers with revision 0. To ask a particular node,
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
        StaleReader { client: self.clone(), ask: |query| CallRequest::ReadStale { query } }
    }
}
