//! Elections. A leadership is an exclusive lock with a value. Observers see the leader's value and fence, and can use
//! the fence to tell a stale announcement from the current one.

use std::ops::Deref;
use std::time::Duration;

pub use palisade_client_core::Leader;
use palisade_wire::Wait;

use crate::errors::error::{AcquireError, CallError, value};
use crate::locks::guard::Guard;
use crate::locks::lock::{Queued, Request, waiting_methods};
use crate::locks::take_over::fence_at_method;
use crate::sessions::session::Session;
use crate::state::command::HolderWrite;

/// A request to become the leader of an election. Created by [`Session::campaign`].
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn work() {}
/// let leadership = session.campaign("scheduler", "10.0.0.7:9000").lead().await?;
/// leadership.proclaim("10.0.0.7:9000 ready").await?;
/// tokio::select! {
///     reason = leadership.lost() => eprintln!("no longer the leader: {reason}"),
///     () = work() => leadership.resign().await?,
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "this does nothing until `lead` is awaited"]
#[derive(Debug)]
pub struct CampaignRequest(pub(crate) Request);

impl Session {
    /// Prepares a campaign in an election. Use it when one instance must lead and others need to find the leader.
    ///
    /// Observers see the leader's `value`, such as its address. The value can be at most 16 KiB. Elections and locks
    /// share one namespace, so a key cannot be both at the same time.
    pub fn campaign(&self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> CampaignRequest {
        CampaignRequest(Request::campaign(self.source(), election.into(), value.into()))
    }
}

waiting_methods!(CampaignRequest, "the candidate waits indefinitely");
fence_at_method!(CampaignRequest: 0.fence_at);

impl CampaignRequest {
    /// Ends the leadership after this time. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(mut self, time: Duration) -> CampaignRequest {
        self.0.max_hold = Some(time);
        self
    }

    /// Waits until this candidate is the leader. Dropping the future withdraws the candidate, or resigns if the
    /// candidate has just won.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] if the value is too long. Also fails for the same reasons as
    /// [`crate::FencedRequest::acquire`].
    pub async fn lead(self) -> Result<Leadership, AcquireError> {
        Ok(Leadership { guard: self.0.acquire().await? })
    }
}

/// The leadership of an election. Dropping this value resigns, and is safe on any thread.
///
/// A leadership dereferences to a [`Guard`] and has the same limitations, so send its fence with every write.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// let leadership = session.campaign("scheduler", "10.0.0.7:9000").lead().await?;
/// println!("leading under {}", leadership.fence());
/// let reason = leadership.lost().await; // To lead again, campaign in a new session.
/// println!("no longer the leader: {reason}");
/// # Ok(())
/// # }
/// ```
#[must_use = "a leadership is resigned when it is dropped"]
#[derive(Debug)]
pub struct Leadership {
    pub(crate) guard: Guard,
}

impl Deref for Leadership {
    type Target = Guard;

    fn deref(&self) -> &Guard {
        &self.guard
    }
}

impl Leadership {
    /// Changes the value that observers see, for example to announce readiness.
    ///
    /// Await each call before you start the next. If the future is dropped, the change may or may not take effect.
    ///
    /// # Errors
    /// Returns [`CallError::SessionLost`] if the leadership has ended, [`CallError::Refused`] if the value is too long,
    /// and [`CallError::Unavailable`] during an outage.
    pub async fn proclaim(&self, said: impl AsRef<[u8]>) -> Result<(), CallError> {
        let value = value(said.as_ref())?;
        self.guard.write_as_holder(HolderWrite::Proclaim(value)).await
    }

    /// Resigns so that the next candidate can lead, and waits for the cluster to confirm. If you campaign again, you
    /// join the end of the queue.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Guard::release`].
    pub async fn resign(self) -> Result<(), CallError> {
        self.guard.release().await
    }

    /// Writes the election's note and resigns in one step. Use it to hand state to the next leader.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Guard::release_with_note`].
    pub async fn resign_with_note(self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.guard.release_with_note(note).await
    }
}
