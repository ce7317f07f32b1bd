//! A shutdown, which is a close without a grace and with the caller's time limit.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::errors::error::{CallError, ShutDownError};
use crate::sessions::closing::{confirm, stop};
use crate::sessions::session::{Handle, Session};
use crate::system::clock;
use crate::system::termination::Termination;

/// How long the close may take when every guard is gone; what it does not reach expires.
const CLOSE_WITHIN: Duration = Duration::from_secs(3);

impl Session {
    /// Closes the session as [`Session::close`] does, but without a grace, and with your own time limit.
    ///
    /// Every guard, leadership and waiting request immediately gets [`crate::LostReason::ShuttingDown`]. The session
    /// gets no new grants, and a default session is not replaced.
    ///
    /// The call waits up to `within` for the guards to be dropped, and renews the session meanwhile. It then closes the
    /// session, and waits for confirmation for up to 3 s or the call timeout, whichever is shorter. If any guards
    /// remain, the renewals stop. Each lock then stays held until its guard is dropped or the lease ends.
    ///
    /// You can call this method repeatedly and from several tasks. All calls wait for the same shutdown. Calling it on
    /// a session that is already closed or shut down is not an error.
    ///
    /// ```no_run
    /// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    ///
    /// let guard = session.fenced("invoices/run", "billing-db").acquire().await?;
    /// let work = tokio::spawn(async move {
    ///     let reason = guard.lost().await;
    ///     println!("stopping: {reason}");
    ///     // Clean up here, then drop the guard to release the lock.
    ///     drop(guard);
    /// });
    /// session.shut_down(Duration::from_secs(10)).await?;
    /// work.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - [`ShutDownError::GuardsRemain`] if some guards were not dropped in time.
    /// - [`ShutDownError::Call`] with [`CallError::SessionLost`] if the session was lost before it was closed.
    /// - [`ShutDownError::Call`] with [`CallError::Unavailable`] if the cluster did not confirm the close in time.
    pub async fn shut_down(&self, within: Duration) -> Result<(), ShutDownError> {
        shut_down(&self.handle, within).await
    }

    /// Returns a future that runs [`Session::shut_down`] on SIGTERM or SIGINT. Spawn it in a service that must stop
    /// gracefully.
    ///
    /// This call installs the signal handlers, with the effects described in [`Termination`]. The future does not keep
    /// the session open, and does nothing if the session is already closed or dropped. A program that opens one session
    /// after another needs its own [`Termination`], so that it does not miss a signal between sessions.
    ///
    /// ```no_run
    /// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn lead() {}
    /// use std::time::Duration;
    ///
    /// let shutting_down = tokio::spawn(session.shut_down_at_signal(Duration::from_secs(10))?);
    /// let leadership = session.campaign("scheduler", "10.0.0.7:9000").lead().await?;
    /// tokio::select! {
    ///     reason = leadership.lost() => eprintln!("stopping: {reason}"),
    ///     () = lead() => {}
    /// }
    /// drop(leadership);
    /// shutting_down.await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O enabled.
    pub fn shut_down_at_signal(
        &self,
        within: Duration,
    ) -> io::Result<impl Future<Output = Result<(), ShutDownError>> + Send + use<>> {
        let mut termination = Termination::listen()?;
        let session: Weak<Handle> = Arc::downgrade(&self.handle);
        Ok(async move {
            termination.received().await;
            match session.upgrade() {
                Some(handle) => shut_down(&handle, within).await,
                None => Ok(()),
            }
        })
    }
}

async fn shut_down(handle: &Handle, within: Duration) -> Result<(), ShutDownError> {
    let (shared, gone_within) = (&handle.shared, handle.opened().gone_within);
    let confirmations = stop(shared, handle.scope(), within).await.map_err(|error| match error {
        CallError::StillRunning { keys } => ShutDownError::GuardsRemain { left: keys.len(), gone_within },
        other => other.into(),
    })?;
    match handle.lease.loss(clock::now()).filter(|reason| !reason.is_close()) {
        Some(reason) => Err(CallError::SessionLost(reason).into()),
        None => Ok(shared.limit(CLOSE_WITHIN, confirm(shared, confirmations)).await?),
    }
}
