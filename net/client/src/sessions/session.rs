//! Sessions. A session owns locks, waits and ephemeral keys, which all end when the session ends.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use palisade_client_core::{Home, SessionSpec};
use palisade_types::{ClusterIdentity, Name, SessionId, ShardId, Time};
use tokio::sync::oneshot;

use crate::errors::error::{CallError, LostReason, name};
use crate::sessions::closing;
use crate::sessions::identity;
use crate::sessions::renewals::Renewals;
use crate::sessions::shared::Shared;
use crate::state::command::{Command, Lease, LostReceiver, Opened, Scope, Tag};
use crate::system::host::host_name;

/// A builder that sets a session's TTL and tags. Created by [`crate::Client::session`].
#[derive(Clone)]
#[must_use = "a builder opens nothing until `open` is awaited"]
pub struct SessionBuilder {
    pub(crate) shared: Arc<Shared>,
    ttl: Option<Duration>,
    owner: Option<String>,
    incarnation: Option<String>,
    near: Option<String>,
    shard: Option<ShardId>,
}

impl std::fmt::Debug for SessionBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionBuilder")
            .field("ttl", &self.ttl)
            .field("owner", &self.owner)
            .field("incarnation", &self.incarnation)
            .finish_non_exhaustive()
    }
}

impl SessionBuilder {
    pub(crate) fn new(shared: Arc<Shared>, shard: Option<ShardId>) -> SessionBuilder {
        let (ttl, owner) = (shared.given.ttl, shared.given.owner.clone());
        SessionBuilder { shared, ttl, owner, incarnation: None, near: None, shard }
    }

    /// Sets how long the session lives without a renewal. The TTL can be 500 ms to 1 h, and the default is 30 s.
    ///
    /// The cluster refuses a TTL above its limit `ttl-max`, which is 5 minutes by default.
    ///
    /// A shorter TTL frees the locks of a dead process sooner. With a TTL below three election timeouts (6 s), a leader
    /// change may end the session of a healthy process.
    pub fn ttl(mut self, ttl: Duration) -> SessionBuilder {
        self.ttl = Some(ttl);
        self
    }

    /// Sets the name of the session's owner. The default is `HOST:PID`. Clients that are denied a lock see this name,
    /// and [`crate::Operator::report_owner_dead_at`] selects sessions by it.
    pub fn owner(mut self, owner: impl Into<String>) -> SessionBuilder {
        self.owner = Some(owner.into());
        self
    }

    /// Sets a tag that identifies this run of the owner, such as a pod's UID. A death report uses the tag to
    /// distinguish this run from other runs.
    pub fn incarnation(mut self, incarnation: impl Into<String>) -> SessionBuilder {
        self.incarnation = Some(incarnation.into());
        self
    }

    /// Opens the session in the shard of this key. This has no effect if the cluster has only one shard.
    ///
    /// Use it if all the session's keys are in the same shard. The session then needs only one connection, and an
    /// outage of another shard cannot end it.
    pub fn near(mut self, key: impl Into<String>) -> SessionBuilder {
        self.near = Some(key.into());
        self
    }

    /// Opens the session.
    ///
    /// The client renews the session in the background until the session is closed or lost, or until its last handle
    /// and guard are dropped. Dropping the future abandons the session.
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] if the cluster is not usable within the call timeout, [`CallError::Name`] if
    /// a tag is invalid, and [`CallError::Refused`] if the cluster rejects the session.
    pub async fn open(self) -> Result<Session, CallError> {
        let spec = SessionSpec {
            ttl: self.ttl.unwrap_or_default(),
            owner: tag_name("owner", self.owner.as_deref())?.or_else(default_owner),
            incarnation: tag_name("incarnation", self.incarnation.as_deref())?,
            home: match tag_name("key", self.near.as_deref())? {
                Some(key) => Home::Near(key),
                None => self.shard.map_or(Home::Any, Home::Shard),
            },
        };
        let tag = self.shared.next_tag();
        let lease = Arc::new(Lease::new(Arc::clone(&self.shared.signal)));
        let (lost_in, lost) = tokio::sync::watch::channel(None);
        let (reply, answer) = oneshot::channel();
        // From here on dropping the future closes whatever comes of the open.
        let mut handle = Handle {
            shared: self.shared,
            tag,
            lease: lease.clone(),
            lost,
            close_began: OnceLock::new(),
            opened: None,
        };
        handle.shared.send(Command::Open { tag, spec, lease, lost: lost_in, reply })?;
        let mut opened = handle.shared.answer(answer).await?;
        if opened.cluster.is_none() {
            opened.cluster = Some(Box::pin(identity::ask(&handle.shared)).await?);
        }
        handle.opened = Some(opened);
        Ok(Session { handle: Arc::new(handle) })
    }
}

fn default_owner() -> Option<Name> {
    Name::new(&format!("{}:{}", host_name()?, std::process::id())).ok()
}

fn tag_name(what: &'static str, text: Option<&str>) -> Result<Option<Name>, CallError> {
    text.map(|t| name(what, t)).transpose()
}

/// The last owner of a session in this process: when it goes, the session is closed.
pub(crate) struct Handle {
    pub(crate) shared: Arc<Shared>,
    pub(crate) tag: Tag,
    pub(crate) lease: Arc<Lease>,
    pub(crate) lost: LostReceiver,
    close_began: OnceLock<Time>,
    opened: Option<Opened>,
}

impl Handle {
    pub(crate) fn scope(&self) -> Scope {
        Scope::Session(self.tag, self.opened().handle)
    }

    pub(crate) fn opened(&self) -> &Opened {
        self.opened.as_ref().expect("a session is handed out only after its open was answered")
    }

    pub(crate) fn cluster(&self) -> ClusterIdentity {
        self.opened().cluster.expect("a session is handed out only when its cluster is known")
    }

    /// The driver keeps no memory of sessions that are over, but their handles do.
    pub(crate) fn explain(&self, error: CallError) -> CallError {
        match (error, self.lost_now()) {
            (CallError::SessionLost(_), Some(reason)) => CallError::SessionLost(reason),
            (error, _) => error,
        }
    }

    /// Why it is lost, if the driver has noticed yet.
    pub(crate) fn lost_now(&self) -> Option<LostReason> {
        let seen = self.lost.borrow().clone().or_else(|| self.lease.signal());
        seen.or_else(|| self.lost.has_changed().is_err().then_some(LostReason::Stopped))
    }

    pub(crate) fn lost(&self) -> impl Future<Output = LostReason> + Send + use<> {
        let mut lost = self.lost.clone();
        async move {
            let reason = lost.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            reason.unwrap_or(LostReason::Stopped)
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // Without a driver nothing is renewed, and the session expires.
        let _ = self.shared.send(Command::Close(self.tag));
    }
}

/// A lease that owns locks, leaderships and ephemeral keys. They all end when the session ends.
///
/// The client renews the session in the background every third of its TTL. Cloning a session is cheap. The session
/// closes when its last clone and last guard are dropped, on any thread. To stop gracefully, call
/// [`Session::close`].
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use palisade_client::{Client, ClientConfig};
///
/// let client = Client::connect(ClientConfig::new(["127.0.0.1:7401"]))?;
/// let session = client.session().ttl(Duration::from_secs(15)).owner("host-7").open().await?;
/// println!("session {}, gone within {:?} of a crash", session.id(), session.gone_within());
/// session.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Session {
    pub(crate) handle: Arc<Handle>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("id", &self.id()).field("ttl", &self.ttl()).finish_non_exhaustive()
    }
}

impl Session {
    /// Returns the session's ID. Log it to find the session in listings, or to look up later why it ended.
    ///
    /// With several shards, this is the ID of the session's first part. The holder of a key is listed under the ID that
    /// [`crate::Guard::session`] returns.
    pub fn id(&self) -> SessionId {
        self.handle.opened().session
    }

    /// Returns the ID of the session's cluster, as `palisade status` prints it. A restored cluster has a new ID.
    pub fn cluster(&self) -> ClusterIdentity {
        self.handle.cluster()
    }

    /// Returns the TTL that the cluster granted.
    pub fn ttl(&self) -> Duration {
        self.handle.opened().ttl
    }

    /// Returns the maximum time until this session's locks become free after this process dies, assuming that the
    /// leader does not change. Use it to plan how long a standby must wait.
    pub fn gone_within(&self) -> Duration {
        self.handle.opened().gone_within
    }

    /// Returns `true` if the TTL is so short that the session may expire during a leader change. In that case, log a
    /// warning or raise the TTL.
    pub fn is_short(&self) -> bool {
        self.handle.opened().short_ttl
    }

    /// Returns `true` if you can still rely on the session. This method reads the clock, so the result is correct even
    /// if the process was just paused.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Returns how long you can rely on the session without another renewal, or zero if the session is lost. Check it
    /// before you start a step that you cannot interrupt.
    pub fn remaining(&self) -> Duration {
        self.handle.lost_now().map_or_else(|| self.handle.lease.remaining(), |_| Duration::ZERO)
    }

    /// Returns a future that completes with the reason when the session is lost. Await it concurrently with your work
    /// to know when to stop.
    ///
    /// If renewals fail, the future completes a tenth of the TTL (at most 1 s) before the cluster can expire the lease.
    /// You can call this method any number of times.
    pub fn lost(&self) -> impl Future<Output = LostReason> + Send + use<> {
        self.handle.lost()
    }

    /// Returns a stream of the acknowledged renewals. Use it to update a watchdog process that must enforce the lease
    /// even when this process is paused, hung or dead.
    pub fn renewals(&self) -> Renewals {
        Renewals::of(self.handle.lease.clone())
    }

    /// Closes the session when its work has ended. Release your own guards first, because the call waits for them.
    ///
    /// Open locks and jobs get [`close_grace`](crate::ClientConfig::close_grace) to finish, with or without a closure.
    /// Meanwhile the session works as usual, except that no job starts. Leaderships do not prolong the grace.
    ///
    /// Then all work gets the *signal*: async closures are dropped, guards report [`LostReason::Closed`], and waits and
    /// new requests fail. Work can still write, but if it ends after the signal, its call or its release fails, and a
    /// job is recorded as [stopped](crate::Run::stopped). The call gives up 5 s after the end of the grace.
    ///
    /// Await this call before the program exits, so that other clients do not have to wait for the TTL. Dropping the
    /// future does not cancel the close.
    ///
    /// # Errors
    /// - [`CallError::Unavailable`] if the cluster did not confirm in time. The client keeps trying to close the
    ///   session, and otherwise the session expires.
    /// - [`CallError::SessionLost`] if the session was lost during the call.
    /// - [`CallError::StillRunning`] if work did not end in time.
    pub async fn close(self) -> Result<(), CallError> {
        closing::close(&self.handle.shared, self.handle.scope(), &self.handle.close_began).await
    }
}
