//! Gathers the facts by which the shard judges whether this node is fit to lead: dates, and delays of the loop.

use std::time::Duration;

use palisade_os::clock;
use palisade_shard::{Fact, Input};
use palisade_tls::unix_now;
use palisade_types::Time;

use crate::cluster::Cluster;
use crate::group::Group;
use crate::heartbeat::PULSE;
use crate::sockets::Sockets;

/// A busy host has shorter delays all the time.
const DELAY_MIN: Duration = Duration::from_millis(50);
/// How often a node looks at the date, and with TLS tells its peers.
const DATES_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct FitnessMonitor {
    /// When the loop last came round.
    beat: Option<Time>,
    /// For the next turn.
    facts: Vec<Fact>,
    next_dates: Time,
}

impl FitnessMonitor {
    /// The loop has come round, which it wants to at least once a [`PULSE`].
    pub(crate) fn beat(&mut self, now: Time) {
        let lasted = self.beat.replace(now).map_or(Duration::ZERO, |before| now.since(before + PULSE));
        if lasted >= DELAY_MIN {
            self.facts.push(Fact::HeldUp { lasted, cpu: clock::cpu_time() });
        }
    }

    /// Hands the group what is new.
    pub(crate) fn report(
        &mut self,
        now: Time,
        sockets: &mut Sockets,
        cluster: &mut Cluster,
        group: &mut Group,
    ) {
        // In every turn, and after its requests have arrived: if the clock has jumped, a leap must precede them.
        group.handle(now, Input::Date { ms: clock::wall_ms() });
        if now >= self.next_dates {
            self.next_dates = now + DATES_EVERY;
            if let Some(set) = sockets.guard().certificates() {
                let today = unix_now();
                self.facts.push(Fact::Dates { today, certificate: set.own().validity().clone() });
                self.facts.extend(
                    sockets.guard().take_outdated(group.id).map(|valid_at| Fact::Outdated { valid_at }),
                );
                cluster.tell_date(group.id, today, sockets);
            }
        }
        self.facts.drain(..).for_each(|fact| group.handle(now, Input::Fact(fact)));
    }
}
