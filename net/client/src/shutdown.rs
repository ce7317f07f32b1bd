//! Ending well: tell the guards, wait for the work under them to stop, then let go. A lock that is
//! released while its work still runs protects nothing.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use crate::command::Command;
use crate::error::{CallError, LostReason, ShutDownError};
use crate::session::{Handle, Session};

/// How long the close may take when every guard is gone; what it does not reach expires.
const CLOSE_WITHIN: Duration = Duration::from_secs(3);

/// Listens for SIGTERM and SIGINT. Use it instead of [`Session::shut_down_at_signal`] in a program that opens
/// one session after another.
///
/// After [`Termination::listen`], these signals no longer end the process, even if this value is dropped. The
/// program must exit by itself.
#[derive(Debug)]
pub struct Termination {
    terminate: Signal,
    interrupt: Signal,
    came: bool,
}

impl Termination {
    /// Installs the signal handlers. Call it at startup, before you take locks.
    ///
    /// # Errors
    /// When the signal handlers cannot be installed.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O enabled.
    pub fn listen() -> io::Result<Termination> {
        let (terminate, interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        Ok(Termination { terminate, interrupt, came: false })
    }

    /// Waits for either signal. Once one has arrived, every call returns at once. Dropping the future loses
    /// nothing.
    pub async fn received(&mut self) {
        if !self.came {
            tokio::select! {
                _ = self.terminate.recv() => {}
                _ = self.interrupt.recv() => {}
            }
            self.came = true;
        }
    }
}

impl Session {
    /// Asks the work under this session's locks to stop, then closes the session. Use it instead of
    /// [`Session::close`] while other tasks hold guards.
    ///
    /// Every guard, leadership and waiting acquire gets [`LostReason::ShuttingDown`] at once, and nothing new
    /// is granted. Renewals stop. Each lock stays held until its guard is dropped or the lease ends.
    ///
    /// Waits for the guards for at most `within`, then closes the session under a short deadline of its own
    /// (3 s, and no longer than calls may take). If guards remain, the session is left to expire.
    ///
    /// May be called again, also by others: they wait for the same end. A session that was closed or shut
    /// down before is no error.
    ///
    /// ```no_run
    /// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    ///
    /// let guard = session.fenced("invoices/run", "billing-db").acquire().await?;
    /// let work = tokio::spawn(async move {
    ///     let reason = guard.lost().await;
    ///     println!("stopping: {reason}");
    ///     // Put things in order here, then drop the guard: that releases the lock.
    ///     drop(guard);
    /// });
    /// session.shut_down(Duration::from_secs(10)).await?;
    /// work.await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ShutDownError::GuardsRemain`] when `within` was too short; [`ShutDownError::Call`] with
    /// [`CallError::SessionLost`] when the session was lost before its guards were dropped, with
    /// [`CallError::Unavailable`] when no usable cluster confirmed the close in time.
    pub async fn shut_down(&self, within: Duration) -> Result<(), ShutDownError> {
        shut_down(&self.handle, within).await
    }

    /// Returns a future that runs [`Session::shut_down`] on SIGTERM or SIGINT. Spawn it in a service that
    /// must stop gracefully.
    ///
    /// Listening starts with this call, as with [`Termination`]. The future does not keep the session open,
    /// and shuts nothing down if it was closed or dropped. A program that opens one session after another
    /// needs its own [`Termination`], so that it misses no signal between them.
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
    /// When the signal handlers cannot be installed.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O enabled.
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
    handle.shared.send(Command::Drain { tag: handle.tag, reply })?;
    let Ok(mut drain) = answer.await else { return before(handle) };
    let over = async {
        let done = drain.wait_for(|drain| drain.left == 0 || drain.over.is_some()).await;
        // A driver that has gone took the session with it.
        done.map_or(Some(LostReason::Stopped), |drain| drain.over.clone())
    };
    let Ok(over) = tokio::time::timeout(within, over).await else {
        let left = drain.borrow().left;
        return Err(ShutDownError::GuardsRemain { left, gone_within: handle.opened().gone_within });
    };
    match over {
        None => close(handle).await,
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

async fn close(handle: &Handle) -> Result<(), ShutDownError> {
    let (reply, answer) = oneshot::channel();
    handle.shared.send(Command::Close { tag: handle.tag, reply: Some(reply) })?;
    Ok(handle.shared.limit(CLOSE_WITHIN, handle.shared.answer(answer)).await?)
}
