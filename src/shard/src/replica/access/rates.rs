//! Requests a second, by name and by prefix. Each node counts for itself, and lets a second's worth pass at once.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::access::{Document, Need};
use palisade_types::usage::{AccountKind, Quota};
use palisade_types::{ConnId, Refusal, Time};
use palisade_wire::Push;

use super::meters::{Meter, MeterId};
use crate::replica::Replica;

const SECOND: Duration = Duration::from_secs(1);
/// Under a quota of bytes, a request counts once for so many bytes of values. Otherwise a client could use up the disks'
/// bandwidth by overwriting one key, or with values that its quota refuses only after they are in the log.
const BYTES_PER_REQUEST: usize = 1 << 10;
/// So many sessions for deleting keys can a name open in a second, beyond its rate.
const CLEANUPS_PER_SECOND: u32 = 10;

#[derive(Default)]
pub(crate) struct Rates {
    /// The policy limits some rate.
    are_limited: bool,
    /// The meters and rates that apply to one request. The memory is reused.
    applying: Vec<(MeterId, u32)>,
    /// Explains the refusal that [`Replica::count_request`] has just returned.
    pub(super) explanation: Option<(ConnId, Push)>,
}

impl Rates {
    pub(super) fn follow(&mut self, document: &Document) {
        self.are_limited = document.limits().iter().any(|limit| limit.bounds.requests_per_second.is_some());
    }
}

/// When a meter's requests would be over, after so many more. No request weighs more than a second, or it would never pass.
fn after(now: Time, meter: &Meter, rate: u32, weight: u32) -> Time {
    now.max(meter.paced_until) + Duration::from_nanos((1_000_000_000 / rate * weight.min(rate)).into())
}

impl Replica {
    #[inline]
    pub(crate) fn limits_rates(&self) -> bool {
        self.rates.are_limited
    }

    /// Whether a session for deleting keys passes without being counted.
    pub(crate) fn admits_cleanup(&mut self, conn: ConnId) -> bool {
        let (client, meters) = self.clients.with_meters(conn);
        let until = &mut meters[client.meter].cleanups_until;
        let next = self.seen.max(*until) + SECOND / CLEANUPS_PER_SECOND;
        let passes = next <= self.seen + SECOND;
        if passes {
            *until = next;
        }
        passes
    }

    /// Counts a read or a watch that needs this right.
    pub(crate) fn count_read(&mut self, conn: ConnId, need: Need<'_>) -> Result<(), Refusal> {
        match need {
            _ if !self.limits_rates() => Ok(()),
            Need::Key(_, key) | Need::Some(_, key) if self.may(conn, need) => {
                self.count_request(conn, &[key], 0)
            }
            _ => self.count_request(conn, &[], 0),
        }
    }

    /// Counts a request, or says when to repeat it. Keys are given only if the caller has a right to them, so that no
    /// stranger uses up the rate of a prefix. A prefix counts the request once, however many of the keys it has.
    pub(crate) fn count_request(&mut self, conn: ConnId, keys: &[&str], bytes: usize) -> Result<(), Refusal> {
        let Some(in_force) = self.machine.access() else { return Ok(()) };
        let (now, applying) = (self.seen, &mut self.rates.applying);
        let (client, meters) = self.clients.with_meters(conn);
        applying.clear();
        let of_name = client.party.rights(in_force).bounds();
        applying.extend(of_name.requests_per_second.map(|it| (client.meter, it)));
        let limits = || keys.iter().flat_map(|key| in_force.document.limits_over(key));
        let prefixes =
            || limits().filter_map(|(_, prefix, bounds)| Some((prefix, bounds.requests_per_second?)));
        let is_weighed = bytes > BYTES_PER_REQUEST
            && (of_name.bytes.is_some() || limits().any(|(.., bounds)| bounds.bytes.is_some()));
        let weight = if is_weighed { bytes.div_ceil(BYTES_PER_REQUEST) as u32 } else { 1 };
        for (prefix, rate) in prefixes() {
            let meter = meters.of(AccountKind::Prefix, prefix);
            match applying.iter_mut().find(|(known, _)| *known == meter) {
                Some((_, lowest)) => *lowest = rate.min(*lowest),
                None => {
                    meters[meter].count_request();
                    applying.push((meter, rate));
                }
            }
        }
        let latest = applying
            .iter()
            .map(|&(meter, rate)| (after(now, &meters[meter], rate, weight), meter, rate))
            .max();
        let Some((latest, meter, rate)) = latest.filter(|(latest, ..)| *latest > now + SECOND) else {
            for &(id, rate) in &*applying {
                meters[id].paced_until = after(now, &meters[id], rate, weight);
                // Its arrival has been counted once already.
                (1..weight).for_each(|_| meters[id].count_request());
            }
            return Ok(());
        };
        if now >= client.explains_at {
            client.explains_at = now + SECOND;
            let prefix =
                prefixes().find(|(prefix, _)| meters.find(AccountKind::Prefix, prefix) == Some(meter));
            let what = match prefix {
                Some((prefix, _)) => Quota::Requests.of_account(AccountKind::Prefix, prefix),
                None => Quota::Requests.of_account(AccountKind::Name, client.party.caller().name()),
            };
            self.rates.explanation = Some((conn, Push::OverRate { what, limit: rate.into() }));
        }
        Err(Refusal::Busy { retry_after_ms: latest.since(now + SECOND).as_millis() as u32 + 1 })
    }
}
