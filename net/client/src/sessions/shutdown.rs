//! Graceful shutdown: notify the guards, wait for their work to stop, then release the locks. A lock that is released
//! while its work still runs protects nothing.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::errors::error::{CallError, LostReason, ShutDownError};
use crate::sessions::closing::{STOP_WITHIN, await_blocks, close_sessions};
use crate::sessions::session::{Handle, Session};
use crate::state::command::{Command, Scope};
use crate::system::termination::Termination;

/// How long the close may take when every guard is gone; what it does not reach expires.
const CLOSE_WITHIN: Duration = Duration::from_secs(3);

impl Session {
    /// Tells the work under this session's locks to stop, then closes the session. Use it instead of [`Session::close`]
    /// while other tasks hold guards.
    ///
    /// Every guard, leadership and waiting request immediately gets [`LostReason::ShuttingDown`]. The session gets
    /// no new grants, and a default session is not replaced. Renewals continue only while the closure of `locked` or of
    /// a job runs, and for at most `within` or 10 s. Each lock stays held until its guard is dropped or the lease
    /// ends.
    ///
    /// The call waits up to `within` for the guards to be dropped. It then closes the session, and waits for
    /// confirmation for up to 3 s or the call timeout, whichever is shorter. If any guards remain, the session is left
    /// to expire.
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
    /// - [`ShutDownError::Call`] with [`CallError::SessionLost`] if the session was lost before its guards were
    ///   dropped.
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
    let (reply, answer) = oneshot::channel();
    handle.shared.blocks.ask_to_stop(Scope::Session(handle.tag), &LostReason::ShuttingDown);
    handle.shared.send(Command::Drain { tag: handle.tag, reply })?;
    let (shared, scope) = (Arc::clone(&handle.shared), Scope::Session(handle.tag));
    if shared.blocks.any(scope) {
        handle.shared.runtime.spawn(async move {
            if await_blocks(&shared, scope, within.min(STOP_WITHIN)).await.is_ok() {
                shared.let_expire(scope).await;
            }
        });
    } else {
        shared.let_expire(scope).await;
    }
    let Ok(mut drain) = answer.await else { return before(handle) };
    let over = async {
        let done = drain.wait_for(|drain| drain.left.is_empty() || drain.over.is_some()).await;
        // A driver that has gone took the session with it.
        done.map_or(Some(LostReason::Stopped), |drain| drain.over.clone())
    };
    let Some(over) = handle.shared.runtime.timeout(within, over).await else {
        let left = drain.borrow().left.len();
        return Err(ShutDownError::GuardsRemain { left, gone_within: handle.opened().gone_within });
    };
    match over {
        None => {
            Ok(handle.shared.limit(CLOSE_WITHIN, close_sessions(&handle.shared, vec![handle.tag])).await?)
        }
        Some(LostReason::Closed) => Ok(()),
        Some(LostReason::Stopped) => Err(CallError::Stopped.into()),
        Some(reason) => Err(CallError::SessionLost(reason).into()),
    }
}

/// The end of a session that was over before it was to be shut down.
fn before(handle: &Handle) -> Result<(), ShutDownError> {
    match handle.lost_now() {
        Some(LostReason::Closed | LostReason::ShuttingDown) => Ok(()),
        Some(LostReason::Stopped) | None => Err(CallError::Stopped.into()),
        Some(reason) => Err(CallError::SessionLost(reason).into()),
    }
}
