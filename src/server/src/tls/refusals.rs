//! Tells clients that are shut out from a mistyped token.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use palisade_types::Time;
use palisade_types::health::{Reason, Trouble};

use super::lock;

/// There is a problem while the last [`OCCASIONS`] are no older than this.
const WINDOW: Duration = Duration::from_secs(30);
const OCCASIONS: usize = 3;
/// One command makes several connections. Refusals that are closer than this are one occasion.
const APART: Duration = Duration::from_secs(1);

/// The last occasions on which a client was refused for its credentials, with the client's address and the cause.
#[derive(Debug, Default)]
pub(crate) struct RefusedClients(Mutex<VecDeque<(Time, IpAddr, String)>>);

impl RefusedClients {
    pub(crate) fn note(&self, now: Time, from: IpAddr, why: &str) {
        let mut last = lock(&self.0);
        if last.front().is_none_or(|(at, ..)| now >= *at + APART) {
            // The cause may quote a stranger's certificate, and ends up in terminals.
            last.push_front((now, from.to_canonical(), why.replace(char::is_control, " ")));
            last.truncate(OCCASIONS);
        }
    }

    pub(crate) fn trouble(&self, now: Time) -> Option<Trouble> {
        let last = lock(&self.0);
        let ((oldest, ..), (_, from, why)) = (last.get(OCCASIONS - 1)?, last.front()?);
        let text = || format!("clients keep being refused, most recently at {from}: {why}");
        (now < *oldest + WINDOW).then(|| Reason::Credentials.because(text()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_burst_of_refusals_is_no_problem_and_repeated_ones_are_until_they_stop() {
        let refused = RefusedClients::default();
        let shown = [0, 10, 20, 30, 5_000, 10_000].map(Time::from_millis).map(|now| {
            refused.note(now, [192, 0, 2, 1].into(), "expired");
            refused.trouble(now).is_some()
        });
        assert_eq!(shown, [false, false, false, false, false, true]);
        assert_eq!(refused.trouble(Time::ZERO + WINDOW), None);
    }
}
