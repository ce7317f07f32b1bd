//! The part of the accounts that each node counts for itself: connections, watches, requests and refusals.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Index, IndexMut};
use core::time::Duration;

use palisade_machine::with_prefix;
use palisade_types::time::millis;
use palisade_types::usage::{Account, AccountKind, Quota, UsageRow};
use palisade_types::{Caller, Time};

/// A rate is the average of the present window and the one before.
const WINDOW: Duration = Duration::from_secs(10);
/// An account without connections keeps its refusals for so long, so that an operator sees short commands too.
const REFUSALS_KEPT: Duration = Duration::from_secs(600);

/// So many requests of a window count toward their owners one by one. With each further such number, a sample stands
/// for one more request.
const EXACT_REQUESTS: u64 = 1_000;

/// The position of a [`Meter`]. It stays valid while the meter has a connection or a watch.
pub(crate) type MeterId = usize;

#[derive(Default)]
pub(crate) struct Meter {
    /// One of the account's clients. Its names decide which quotas are shown.
    pub(crate) caller: Option<Arc<Caller>>,
    pub(crate) connections: u64,
    pub(crate) watches: u64,
    pub(crate) refusals: u64,
    /// In the present window, and in the one before.
    requests: [u64; 2],
    /// When the requests so far would be over at the rate of the account's quota.
    pub(crate) paced_until: Time,
    /// The same for the sessions that were opened to delete keys, which have a rate of their own.
    pub(crate) cleanups_until: Time,
    /// The last end of a window in which the meter was in use.
    used_at: Time,
}

impl Meter {
    #[inline]
    pub(crate) fn count_request(&mut self) {
        self.requests[0] += 1;
    }
}

#[derive(Default)]
pub(crate) struct Meters {
    all: Vec<Meter>,
    free: Vec<MeterId>,
    /// For each kind of account.
    by_name: [BTreeMap<String, MeterId>; AccountKind::ALL.len()],
    /// The requests in the present window that may belong to an owner, and how many of them have been sampled.
    owned: (u64, u64),
    /// When the present window began, and the one before.
    windows: [Time; 2],
}

impl Meters {
    pub(crate) fn find(&self, kind: AccountKind, name: &str) -> Option<MeterId> {
        self.by_name[kind as usize].get(name).copied()
    }

    /// A new meter that no account has, and that is never forgotten.
    pub(crate) fn unlisted(&mut self) -> MeterId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.all.push(Meter::default());
            self.all.len() - 1
        });
        self.all[id].used_at = self.windows[0];
        id
    }

    /// The meter of an account, which is created if there is none.
    pub(crate) fn of(&mut self, kind: AccountKind, name: &str) -> MeterId {
        if let Some(id) = self.find(kind, name) {
            return id;
        }
        let id = self.unlisted();
        self.by_name[kind as usize].insert(name.into(), id);
        id
    }

    /// Counts a request toward its owner tag. Finding the tag costs two lookups, so under load only a sample counts.
    #[inline]
    pub(crate) fn count_for_owner<'a>(&mut self, owner: impl FnOnce() -> Option<&'a str>) {
        let (seen, sampled) = &mut self.owned;
        *seen += 1;
        let weight = *seen - *sampled;
        if weight > *sampled / EXACT_REQUESTS {
            *sampled = *seen;
            if let Some(meter) = owner().map(|owner| self.of(AccountKind::Owner, owner)) {
                self.all[meter].requests[0] += weight;
            }
        }
    }

    /// Starts a new window when it is time, and then forgets the accounts that have nothing to show.
    #[inline]
    pub(crate) fn pass_time(&mut self, now: Time) {
        if now >= self.windows[0] + WINDOW {
            self.start_window(now);
        }
    }

    #[cold]
    fn start_window(&mut self, now: Time) {
        (self.windows, self.owned) = ([now, self.windows[0]], (0, 0));
        let Meters { all, free, by_name, .. } = self;
        for index in by_name {
            index.retain(|_, id| {
                let meter = &mut all[*id];
                meter.requests = [0, meter.requests[0]];
                if meter.connections + meter.watches + meter.requests[1] > 0 {
                    meter.used_at = now;
                }
                let is_kept =
                    meter.used_at == now || (meter.refusals > 0 && now < meter.used_at + REFUSALS_KEPT);
                if !is_kept {
                    *meter = Meter::default();
                    free.push(*id);
                }
                is_kept
            });
        }
    }

    /// A new policy starts all rates again, and may charge watches to other prefixes.
    pub(crate) fn reset_for_policy(&mut self) {
        self.all.iter_mut().for_each(|meter| meter.paced_until = Time::ZERO);
        self.by_name[AccountKind::Prefix as usize].values().for_each(|id| self.all[*id].watches = 0);
    }

    /// The accounts of one kind whose names begin with `prefix`, in order. The rows have no quotas.
    pub(crate) fn rows<'a>(
        &'a self,
        now: Time,
        kind: AccountKind,
        prefix: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = UsageRow> + use<'a> {
        let span_ms = millis(now.since(self.windows[1])).max(1_000);
        with_prefix(&self.by_name[kind as usize], prefix, after).map(move |(name, id)| {
            let (meter, mut row) = (&self.all[*id], UsageRow::new(Account::new(kind, name)));
            row.used[Quota::Watches] = Some(meter.watches);
            row.used[Quota::Connections] = (kind != AccountKind::Prefix).then_some(meter.connections);
            row.used[Quota::Requests] = Some((meter.requests.iter().sum::<u64>() * 1_000).div_ceil(span_ms));
            row.other_names = meter.caller.as_ref().map_or_else(Vec::new, |it| it.names()[1..].into());
            row.refusals = meter.refusals;
            row
        })
    }
}

impl Index<MeterId> for Meters {
    type Output = Meter;

    fn index(&self, id: MeterId) -> &Meter {
        &self.all[id]
    }
}

impl IndexMut<MeterId> for Meters {
    #[inline]
    fn index_mut(&mut self, id: MeterId) -> &mut Meter {
        &mut self.all[id]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn under_load_a_sample_of_the_requests_gives_each_owner_its_share() {
        let (mut meters, mut rng, mut lookups) = (Meters::default(), palisade_types::Rng::new(1), 0);
        for _ in 0..200_000 {
            let owner = if rng.below(10) == 0 { "calm" } else { "busy" };
            meters.count_for_owner(|| {
                lookups += 1;
                Some(owner)
            });
        }
        let [busy, calm] = ["busy", "calm"].map(|owner| {
            let meter = meters.of(AccountKind::Owner, owner);
            meters[meter].requests[0]
        });
        assert!(busy.abs_diff(180_000) < 5_000 && calm.abs_diff(20_000) < 5_000, "{busy} {calm}");
        assert!(lookups < 10_000, "{lookups}");
    }

    #[test]
    fn a_meter_is_forgotten_once_it_has_nothing_to_show_and_its_place_starts_empty() {
        let mut meters = Meters::default();
        let [connected, watched, refused, asked] =
            ["c", "w", "r", "a"].map(|name| meters.of(AccountKind::Name, name));
        (meters[connected].connections, meters[watched].watches, meters[refused].refusals) = (1, 1, 1);
        meters[asked].count_request();
        let mut now = Time::ZERO;
        for (windows, kept) in [(1, "acrw"), (1, "crw"), (57, "crw"), (1, "cw")] {
            for _ in 0..windows {
                now = now + WINDOW;
                meters.pass_time(now);
            }
            let rows = meters.rows(now, AccountKind::Name, "", None);
            assert_eq!(rows.map(|row| row.account.name).collect::<String>(), kept);
        }
        let new = meters.of(AccountKind::Prefix, "p");
        assert_eq!((new, meters[new].refusals), (refused, 0));
    }
}
