//! How long a client waits for what.
//!
//! When a leader dies, all its clients search at once. So pauses have jitter, and attempts grow rarer and more patient
//! the more of them fail. A session that is about to run out goes before all that: no wait takes more than half of what
//! is left of it.

use ::core::time::Duration;
use palisade_types::Rng;
use palisade_types::time::nanos;

use crate::config::CoreConfig;

/// How long an unproven address may take to accept a connection at first.
const UNPROVEN: Duration = Duration::from_millis(400);
/// The least time to the next sign of life from a queue of handshakes.
const QUEUED: Duration = Duration::from_secs(3);

/// What is waited for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wait {
    /// A connection, and again its hello. A node that was just named as the leader lives, and may be slow because
    /// everybody comes to it: if it drops a connection's first packet, the second comes after a second.
    Answer { failures: u32, is_named: bool },
    /// A connection to an unproven address.
    Unproven { failures: u32 },
    /// The hello of a node that has done its part of a TLS handshake. To leave would waste that work.
    Secured,
    /// The next sign of life from a queue of handshakes. They come ever more rarely.
    Queued { waited: Duration },
    /// Any sign of life on a standby that has just become the main link. Who only holds something has time for a node that
    /// all clients come to at once.
    Promoted { is_awaited: bool },
    /// What the caller has worked out from what nodes have said.
    For(Duration),
}

/// The time for a wait, when so much is left of the shortest lease.
pub(crate) fn timeout(wait: Wait, config: &CoreConfig, left: Duration) -> Duration {
    let wanted = match wait {
        Wait::Answer { failures, is_named } => doubled(config.dial_timeout, failures.max(is_named.into()), 2),
        Wait::Unproven { failures } => doubled(UNPROVEN.min(config.dial_timeout), failures, 2),
        Wait::Secured => config.dial_timeout.saturating_mul(4),
        Wait::Queued { waited } => QUEUED + 2 * waited,
        Wait::Promoted { is_awaited: true } => config.dial_timeout / 2,
        Wait::Promoted { is_awaited: false } => config.dial_timeout.saturating_mul(2),
        Wait::For(time) => time,
    };
    wanted.min((left / 2).max(config.backoff_min))
}

pub(crate) fn doubled(time: Duration, times: u32, times_max: u32) -> Duration {
    time.saturating_mul(1 << times.min(times_max))
}

/// Between half and all of `backoff_min` doubled `times` times, at most `backoff_max`.
pub(crate) fn backoff(config: &CoreConfig, times: u32, rng: &mut Rng) -> Duration {
    growing(config, config.backoff_max, times, rng)
}

/// The same up to another longest pause.
pub(crate) fn growing(config: &CoreConfig, longest: Duration, times: u32, rng: &mut Rng) -> Duration {
    jittered(doubled(config.backoff_min, times, 16).min(longest) / 2, rng)
}

/// Between the duration and twice as much.
pub(crate) fn jittered(least: Duration, rng: &mut Rng) -> Duration {
    least + up_to(least, rng)
}

/// Any duration up to this one.
pub(crate) fn up_to(most: Duration, rng: &mut Rng) -> Duration {
    Duration::from_nanos(rng.below(nanos(most).saturating_add(1)))
}
