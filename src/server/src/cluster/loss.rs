//! Whether a link that is connected loses packets.

use std::collections::VecDeque;
use std::time::Duration;

use palisade_types::{Diagnostic, Explain, NodeId, Time};

/// Retransmissions are counted over this period.
const PACKETS_WINDOW: Duration = Duration::from_secs(15);
/// TCP also resends a few packets that are only late, so both of these thresholds must be reached.
const RESENT_MIN: u32 = 10;
const RESENT_PERCENT_MIN: u64 = 5;
/// Connections that time out are counted over this period. One is what a host's restart causes.
const TIMEOUTS_WINDOW: Duration = Duration::from_secs(60);
const TIMEOUTS_MIN: usize = 3;
/// Large packets are tried on each new connection, and then this often.
const TRIAL_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Loss {
    /// The kernel's counts of sent and of resent packets for the present connection, oldest first.
    samples: VecDeque<(Time, (u32, u32))>,
    timeouts: VecDeque<Time>,
    has_timed_out: bool,
    next_trial: Time,
}

impl Loss {
    pub(super) fn is_trial_due(&mut self, now: Time) -> bool {
        let is_due = now >= self.next_trial;
        if is_due {
            self.next_trial = now + TRIAL_EVERY;
        }
        is_due
    }

    pub(super) fn on_sample(&mut self, now: Time, counts: (u32, u32)) {
        self.samples.retain(|(at, _)| now < *at + PACKETS_WINDOW);
        self.samples.push_back((now, counts));
    }

    pub(super) fn on_closed(&mut self, now: Time, has_timed_out: bool) {
        self.samples.clear();
        (self.next_trial, self.has_timed_out) = (now, has_timed_out);
        self.timeouts.retain(|at| now < *at + TIMEOUTS_WINDOW);
        self.timeouts.extend(has_timed_out.then_some(now));
    }

    /// Whether the last connection timed out, and the present one is too young to have done so. A link that drops large
    /// packets looks healthy after each reconnection.
    pub(super) fn is_unproven(&self, now: Time) -> bool {
        self.has_timed_out && self.samples.front().is_some_and(|(at, _)| now < *at + TRIAL_EVERY)
    }

    pub(super) fn describe(&self, peer: NodeId, now: Time) -> Option<Diagnostic> {
        let timeouts = self.timeouts.iter().filter(|at| now < **at + TIMEOUTS_WINDOW).count();
        if timeouts >= TIMEOUTS_MIN {
            return Some(
                format!(
                    "{timeouts} connections to node {peer} were established and then \
                     timed out within a minute"
                )
                .hint("check whether the network drops large packets (MTU)"),
            );
        }
        let ((_, first), (_, last)) = (self.samples.front()?, self.samples.back()?);
        let (sent, resent) = (last.0.wrapping_sub(first.0), last.1.wrapping_sub(first.1));
        let percent = (u64::from(resent) * 100).checked_div(sent.into())?;
        (resent >= RESENT_MIN && percent >= RESENT_PERCENT_MIN).then(|| {
            format!("{percent}% of the packets to node {peer} are retransmissions")
                .hint("check the network for packet loss")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_share_of_many_packets_is_reported_even_when_the_counters_wrap() {
        for (sent, resent, is_lossy) in
            [(200, 30, true), (20, 9, false), (100_000, 300, false), (0, 0, false)]
        {
            let mut loss = Loss::default();
            loss.on_sample(Time::ZERO, (u32::MAX, 7));
            loss.on_sample(Time::ZERO, (u32::MAX.wrapping_add(sent), 7 + resent));
            assert_eq!(loss.describe(NodeId(2), Time::ZERO).is_some(), is_lossy, "{resent} of {sent}");
        }
    }

    #[test]
    fn after_a_timeout_a_new_connection_must_last_before_it_counts() {
        for has_timed_out in [false, true] {
            let mut loss = Loss::default();
            loss.on_closed(Time::ZERO, has_timed_out);
            let unproven = [90_000, 94_000, 95_000].map(Time::from_millis).map(|now| {
                loss.on_sample(now, (0, 0));
                loss.is_unproven(now)
            });
            assert_eq!(unproven, [has_timed_out, has_timed_out, false]);
        }
    }

    #[test]
    fn repeated_timeouts_are_reported_for_a_minute_and_restarts_of_the_peer_are_not() {
        let mut loss = Loss::default();
        let reported = [false, false, false, true, true, true].map(|has_timed_out| {
            loss.on_closed(Time::ZERO, has_timed_out);
            loss.describe(NodeId(2), Time::ZERO).is_some()
        });
        assert_eq!(reported, [false, false, false, false, false, true]);
        assert_eq!(loss.describe(NodeId(2), Time::ZERO + TIMEOUTS_WINDOW), None);
    }
}
