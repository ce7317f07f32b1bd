//! Requests a second, by name and by prefix. Each node counts for itself, and lets a second's worth pass at once.

use alloc::collections::BTreeMap;
use core::time::Duration;

use palisade_types::access::Need;
use palisade_types::{ConnId, LogIndex, Name, Refusal, Time};

use crate::replica::Replica;

const SECOND: Duration = Duration::from_secs(1);

/// For each name and prefix, the time at which its requests so far would be over at its rate.
#[derive(Default)]
pub(crate) struct Rates {
    /// The revision of the document that they follow.
    revision: LogIndex,
    /// That document limits some rate.
    are_limited: bool,
    by_name: BTreeMap<Name, Time>,
    /// By the place of the limit.
    by_prefix: BTreeMap<usize, Time>,
    /// With more names than this, those that are idle are forgotten.
    names_max: usize,
}

/// That time after one more request.
fn one_more(now: Time, over: Option<&Time>, rate: u32) -> Time {
    over.map_or(now, |over| now.max(*over)) + SECOND / rate
}

impl Replica {
    /// Takes note of a new document.
    pub(crate) fn follow_rates(&mut self) {
        if let Some(in_force) =
            self.machine.access().filter(|in_force| in_force.revision != self.rates.revision)
        {
            let are_limited =
                in_force.document.limits().iter().any(|limit| limit.bounds.requests_per_second.is_some());
            self.rates = Rates { revision: in_force.revision, are_limited, ..Rates::default() };
        }
    }

    #[inline]
    pub(crate) fn limits_rates(&self) -> bool {
        self.rates.are_limited
    }

    /// Counts a read or a watch that needs this right.
    pub(crate) fn count_read(&mut self, conn: ConnId, need: Need<'_>) -> Result<(), Refusal> {
        match need {
            _ if !self.limits_rates() => Ok(()),
            Need::Key(_, key) | Need::Some(_, key) if self.may(conn, need) => {
                self.count_request(conn, &[key])
            }
            _ => self.count_request(conn, &[]),
        }
    }

    /// Counts a request, or says when to repeat it. Keys are given only if the caller has a right to them, so that no
    /// stranger uses up the rate of a prefix. A prefix counts the request once, however many of the keys it has.
    pub(crate) fn count_request(&mut self, conn: ConnId, keys: &[&str]) -> Result<(), Refusal> {
        let Some(in_force) = self.machine.access() else { return Ok(()) };
        let (now, Rates { by_name, by_prefix, names_max, .. }) = (self.seen, &mut self.rates);
        let party = &mut self.clients.get(conn).party;
        let rate = party.rights(in_force).bounds().requests_per_second;
        let name = party.caller().name();
        let of_name = rate.map(|rate| one_more(now, by_name.get(name), rate));
        let prefixes = || {
            let limits = keys.iter().enumerate().flat_map(|(n, key)| {
                let is_counted =
                    move |prefix| keys[..n].iter().any(|earlier| earlier.starts_with::<&str>(prefix));
                in_force.document.limits_over(key).filter(move |(_, prefix, _)| !is_counted(prefix))
            });
            limits.filter_map(|(at, _, bounds)| Some((at, bounds.requests_per_second?)))
        };
        let latest =
            prefixes().map(|(at, rate)| one_more(now, by_prefix.get(&at), rate)).chain(of_name).max();
        if let Some(latest) = latest.filter(|latest| *latest > now + SECOND) {
            return Err(Refusal::Busy { retry_after_ms: latest.since(now + SECOND).as_millis() as u32 + 1 });
        }
        for (at, rate) in prefixes() {
            by_prefix.insert(at, one_more(now, by_prefix.get(&at), rate));
        }
        by_name.extend(of_name.map(|over| (name.clone(), over)));
        if by_name.len() > *names_max {
            by_name.retain(|_, over| *over > now);
            *names_max = 2 * by_name.len();
        }
        Ok(())
    }
}
