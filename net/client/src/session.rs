//! Sessions: the unit of liveness. A session owns locks, waits and ephemeral keys; when it ends they end
//! with it.

use std::sync::Arc;
use std::time::Duration;

use palisade_client_core::{Home, SessionSpec};
use palisade_types::{Name, SessionId, ShardId};
use tokio::sync::oneshot;

use crate::client::Shared;
use crate::command::{Command, Lease, LostReceiver, Opened, Tag};
use crate::error::{CallError, LostReason, name};
use crate::lock::{AdvisoryRequest, FencedRequest};
use crate::renewals::Renewals;

/// Sets a session's TTL and tags before it is opened. Made by [`crate::Client::session`].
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

impl SessionBuilder {
    pub(crate) fn new(shared: Arc<Shared>, shard: Option<ShardId>) -> SessionBuilder {
        SessionBuilder { shared, ttl: None, owner: None, incarnation: None, near: None, shard }
    }

    /// Sets how long the session lives without a renewal: 500 ms to 1 h, 30 s by default. A shorter TTL frees
    /// the locks of a dead process sooner. Below three election timeouts (6 s), a change of leader may end
    /// the session of a healthy process.
    pub fn ttl(mut self, ttl: Duration) -> SessionBuilder {
        self.ttl = Some(ttl);
        self
    }

    /// Names the session's owner, such as a host. Clients that are denied a lock see the name, and
    /// [`crate::Operator::report_owner_dead`] selects sessions by it.
    pub fn owner(mut self, owner: impl Into<String>) -> SessionBuilder {
        self.owner = Some(owner.into());
        self
    }

    /// Tags this run of the owner, for example with a pod's uid, so that a death report can tell it from
    /// other runs.
    pub fn incarnation(mut self, incarnation: impl Into<String>) -> SessionBuilder {
        self.incarnation = Some(incarnation.into());
        self
    }

    /// Opens the session in the shard of this key. Use it if the session's keys share a shard: it then needs one
    /// connection, and no other shard's outage can end it. With one shard it changes nothing.
    pub fn near(mut self, key: impl Into<String>) -> SessionBuilder {
        self.near = Some(key.into());
        self
    }

    /// Opens the session. It renews itself from now on, in the background, until it is closed, lost,
    /// or the last handle and guard is dropped. Dropping the future gives the session up.
    ///
    /// # Errors
    /// [`CallError::Unavailable`] after the configured time without a usable cluster,
    /// [`CallError::Name`] for a bad tag, [`CallError::Refused`].
    pub async fn open(self) -> Result<Session, CallError> {
        let spec = SessionSpec {
            ttl: self.ttl.unwrap_or_default(),
            owner: tag_name("owner", self.owner.as_deref())?,
            incarnation: tag_name("incarnation", self.incarnation.as_deref())?,
            home: match tag_name("key", self.near.as_deref())? {
                Some(key) => Home::Near(key),
                None => self.shard.map_or(Home::Any, Home::Shard),
            },
        };
        let tag = self.shared.next_tag();
        let lease = Arc::new(Lease::default());
        let (lost_in, lost) = tokio::sync::watch::channel(None);
        let (reply, answer) = oneshot::channel();
        // From here on dropping the future closes whatever comes of the open.
        let mut handle = Handle { shared: self.shared, tag, lease: lease.clone(), lost, opened: None };
        handle.shared.send(Command::Open { tag, spec, lease, lost: lost_in, reply })?;
        let opened = handle.shared.answer(answer).await?;
        handle.opened = Some(opened);
        Ok(Session { handle: Arc::new(handle) })
    }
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
    opened: Option<Opened>,
}

impl Handle {
    pub(crate) fn opened(&self) -> &Opened {
        self.opened.as_ref().expect("a session is handed out only after its open was answered")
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
        let seen = self.lost.borrow().clone();
        seen.or_else(|| self.lost.has_changed().is_err().then_some(LostReason::Stopped))
    }

    fn lost(&self) -> impl Future<Output = LostReason> + Send + use<> {
        let mut lost = self.lost.clone();
        async move {
            let reason = lost.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            reason.unwrap_or(LostReason::Stopped)
        }
    }

    /// Sleeps, unless the session is lost first.
    pub(crate) async fn rest(&self, time: Duration) -> Result<(), CallError> {
        tokio::time::timeout(time, self.lost())
            .await
            .map_or(Ok(()), |reason| Err(CallError::SessionLost(reason)))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // Without a driver nothing is renewed, and the session expires.
        let _ = self.shared.send(Command::Close { tag: self.tag, reply: None });
    }
}

/// A lease that owns your locks, leaderships and ephemeral keys. They end when it ends.
///
/// It renews itself in the background every third of its TTL. It is cheap to clone, and closes when the last
/// clone and the last guard are dropped, on any thread. To stop gracefully, call [`Session::shut_down`].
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

impl Session {
    /// The session's id. Log it to find the session in listings, or to ask later why it ended.
    ///
    /// With several shards it is that of the first part. A key's holder has the id that [`crate::Guard::session`] gives.
    pub fn id(&self) -> SessionId {
        self.handle.opened().session
    }

    /// The TTL the cluster granted. Use it to size units of work.
    pub fn ttl(&self) -> Duration {
        self.handle.opened().ttl
    }

    /// If this process dies, its locks are free again within this time, unless the leader changes. Use it to plan
    /// how long a standby must wait.
    pub fn gone_within(&self) -> Duration {
        self.handle.opened().gone_within
    }

    /// Whether the TTL is so short that a change of leader may outlast it. If so, warn or raise the TTL.
    pub fn is_short(&self) -> bool {
        self.handle.opened().short_ttl
    }

    /// Whether the session may still be relied upon. Asks the clock, so the answer is right even if
    /// this process was stopped a moment ago.
    pub fn is_valid(&self) -> bool {
        self.handle.lost_now().is_none() && !self.handle.lease.remaining().is_zero()
    }

    /// How long the session may still be relied upon without another renewal; zero once it is lost. Check it before
    /// you start a step that you cannot interrupt.
    pub fn remaining(&self) -> Duration {
        if self.handle.lost_now().is_some() { Duration::ZERO } else { self.handle.lease.remaining() }
    }

    /// Completes when the session is lost. Await it beside your work to know when to stop.
    ///
    /// If renewals fail, it completes a tenth of the TTL (at most 1 s) before the cluster can expire the
    /// lease. It may be awaited any number of times.
    pub fn lost(&self) -> impl Future<Output = LostReason> + Send + use<> {
        self.handle.lost()
    }

    /// Follows the acknowledged renewals. Use it to feed a watchdog process that must enforce the lease even
    /// when this process is stopped, hung or dead.
    pub fn renewals(&self) -> Renewals {
        Renewals::of(self.handle.lease.clone())
    }

    /// Prepares a fenced lock on `key` that protects `resource`. Use it when two writers would corrupt data.
    /// Send [`crate::Guard::fence`] with every write, and have the resource check it.
    pub fn fenced(&self, key: impl Into<String>, resource: impl Into<String>) -> FencedRequest {
        FencedRequest::new(self.handle.clone(), key.into(), resource.into())
    }

    /// Prepares an advisory lock on `key`. Use it when running twice would waste work but corrupt nothing.
    pub fn advisory(&self, key: impl Into<String>) -> AdvisoryRequest {
        AdvisoryRequest::new(self.handle.clone(), key.into())
    }

    /// Ends the session with all its locks and waits. Remaining guards are lost. Await it before the program
    /// exits, so that others need not wait for the TTL. Dropping the future does not cancel the close.
    ///
    /// # Errors
    /// [`CallError::Unavailable`] when no usable cluster confirmed it in time: it is still tried, and
    /// at the latest the session expires. [`CallError::SessionLost`] when it was lost before.
    pub async fn close(self) -> Result<(), CallError> {
        let (reply, answer) = oneshot::channel();
        self.handle.shared.send(Command::Close { tag: self.handle.tag, reply: Some(reply) })?;
        self.handle.shared.answer(answer).await
    }
}
