//! Elections: an exclusive claim with a value. Whoever leads shows its value to observers, with the fence
//! of its leadership, by which they can tell a stale announcement from the present one.

use std::ops::Deref;
use std::time::Duration;

pub use palisade_client_core::Leader;
use palisade_wire::Wait;

use crate::command::HolderWrite;
use crate::error::{AcquireError, CallError};
use crate::lock::{Guard, Queued, Request, waiting_methods};
use crate::session::Session;
use crate::values::value;

/// Sets how long a candidate waits, then enters the election. Made by [`Session::campaign`].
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
#[must_use = "nothing is asked before `lead` is awaited"]
pub struct CampaignRequest(pub(crate) Request);

impl Session {
    /// Prepares a campaign in an election. Use it when one instance must lead and others need to find it.
    ///
    /// Observers see the leader's `value` (at most 16 KiB), such as its address. Elections and locks share a
    /// namespace: a key in use is one or the other.
    pub fn campaign(&self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> CampaignRequest {
        CampaignRequest(Request::campaign(self.handle.clone(), election.into(), value.into()))
    }
}

waiting_methods!(CampaignRequest, "the candidate waits for ever");

impl CampaignRequest {
    /// Ends the leadership after this time. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(mut self, time: Duration) -> CampaignRequest {
        self.0.max_hold = Some(time);
        self
    }

    /// Waits until this candidate is the leader. Dropping the future withdraws it, and resigns if it won
    /// meanwhile.
    ///
    /// # Errors
    /// As an acquire; [`CallError::Refused`] when the value is too long.
    pub async fn lead(self) -> Result<Leadership, AcquireError> {
        Ok(Leadership { guard: self.0.acquire().await? })
    }
}

/// A won election. Keep it for as long as you lead: dropping it resigns, on any thread.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// let leadership = session.campaign("scheduler", "10.0.0.7:9000").lead().await?;
/// println!("leading under {}", leadership.fence());
/// let reason = leadership.lost().await;
/// println!("no longer: {reason}; whoever wants to lead again campaigns in a new session");
/// # Ok(())
/// # }
/// ```
///
/// It dereferences to a [`Guard`] and has the same limits, so send its fence with every write.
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
    /// Changes the value that observers see, for example to announce readiness. Await each call before you
    /// start the next. If the future is dropped, the change may or may not take effect.
    ///
    /// # Errors
    /// [`CallError::SessionLost`] when the leadership is over; [`CallError::Refused`] when the value is
    /// too long; [`CallError::Unavailable`].
    pub async fn proclaim(&self, said: impl AsRef<[u8]>) -> Result<(), CallError> {
        let value = value(said.as_ref()).map_err(CallError::Refused)?;
        self.guard.write_as_holder(HolderWrite::Proclaim(value)).await
    }

    /// Resigns so that the next candidate can lead, and waits for the cluster to confirm it. A new campaign
    /// joins the end of the queue.
    ///
    /// # Errors
    /// As [`Guard::release`].
    pub async fn resign(self) -> Result<(), CallError> {
        self.guard.release().await
    }

    /// Writes the election's note and resigns in one step. Use it to hand state to the next leader.
    ///
    /// # Errors
    /// As [`Guard::release_with_note`].
    pub async fn resign_with_note(self, note: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.guard.release_with_note(note).await
    }
}
