//! The limit on the TTL of sessions, which tells a restore how long the leases of the lost cluster can last.

use alloc::format;

use palisade_types::limits::{TTL_MAX, TTL_MAX_DEFAULT};
use palisade_types::{ClusterLimit, ClusterVersion, Explain, Refusal};

use crate::machine::Machine;

impl Machine {
    /// Until an operator sets the limit, it admits every TTL that the cluster saw before it had a limit.
    pub(crate) fn ttl_max_ms(&self) -> u32 {
        if self.version < ClusterVersion::TTL_LIMIT {
            return TTL_MAX.as_millis() as u32;
        }
        self.ttl_max_set_ms.unwrap_or(self.seen_ttl_ms.max(TTL_MAX_DEFAULT.as_millis() as u32))
    }

    /// The longest TTL from before [`ClusterVersion::TTL_LIMIT`] that this shard knows, in milliseconds.
    pub fn seen_ttl_ms(&self) -> u32 {
        self.seen_ttl_ms
    }

    /// How long a restore of this state must wait for leases, in milliseconds. A session keeps its TTL when the limit
    /// is lowered.
    pub fn longest_ttl_ms(&self) -> u32 {
        self.ttl_max_ms().max(self.longest_live_ttl_ms())
    }

    pub(crate) fn longest_live_ttl_ms(&self) -> u32 {
        self.sessions.records.iter().map(|(_, session)| session.ttl_ms()).max().unwrap_or(0)
    }

    pub(crate) fn see_ttl(&mut self, ttl_ms: u32) {
        if self.version >= ClusterVersion::TTL_LIMIT {
            self.seen_ttl_ms = self.seen_ttl_ms.max(ttl_ms.min(TTL_MAX.as_millis() as u32));
        }
    }

    /// A `BadRequest`, because clients wait for room under the other limits, and a retry cannot help here.
    pub(crate) fn refuse_ttl(&self, ttl_ms: u32) -> Option<Refusal> {
        (ttl_ms > self.ttl_max_ms()).then(|| {
            let [asked, most] = [ttl_ms, self.ttl_max_ms()].map(|ms| ClusterLimit::TtlMax.spell(ms.into()));
            Refusal::bad_request(
                format!("a TTL of {asked} is longer than the cluster's limit of {most}").hint(format!(
                    "use a shorter TTL, or raise the limit with `palisade limits set ttl-max={asked}`"
                )),
            )
        })
    }
}
