//! What a run that broke no rule has to tell.

use core::fmt;
use core::time::Duration;

use palisade_types::Time;

use crate::check::ledger::Ledger;
use crate::check::outcomes::Counts;
use crate::check::tally::{Tally, Totals};
use crate::check::writes::WriteCounts;
use crate::clients::http::HttpCounts;
use crate::clients::subscriber::WatchCounts;
use crate::disasters::DisasterCounts;
use crate::environment::proxies::ProxyCounts;
use crate::nodes::admission::AdmissionCounts;
use crate::progress::calm::Obstacle;
use crate::storm::operators::OperatorCounts;
use crate::workloads::kept::NoteCounts;
use crate::world::World;

/// The figures of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// The hash of its trace: equal seeds, equal hashes.
    pub hash: u128,
    pub events: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// Committed commands.
    pub committed: u64,
    /// How often a node became leader.
    pub leader_changes: u64,
    /// Kinds of fault that could strike.
    pub fault_kinds: usize,
    /// Strikes of faults.
    pub strikes: u64,
    /// Reads that were answered.
    pub reads: u64,
    /// Linearizable ones among them that a node answered which did not lead.
    pub follower_reads: u64,
    /// Those answered by lease.
    pub lease_reads: u64,
    /// Stale ones.
    pub stale_reads: u64,
    /// Different grants that clients were told of.
    pub grants: u64,
    /// Sessions that ended by silence.
    pub expired: u64,
    /// Writes the resource accepted.
    pub writes: u64,
    /// Writes of clients that were paused past their lease.
    pub zombie_writes: u64,
    /// Those of them that were refused.
    pub zombies_refused: u64,
    /// Answers compared with the model.
    pub answers: u64,
    /// Grants that operators ended.
    pub ousted: u64,
    /// Different puts that were acknowledged.
    pub puts: u64,
    /// How often the log answered each command in each way.
    pub outcomes: Counts,
    /// How often requests got each kind of answer that does not come from the log.
    pub served: Counts,
    /// Claims to resources that were acknowledged.
    pub claims: u64,
    /// Those of them that were on record, and answered without a command in the log.
    pub claims_read: u64,
    /// Requests that the quota on the state refused.
    pub over_quota: u64,
    /// What came of clients that wanted to be let in.
    pub admission: AdmissionCounts,
    /// What clients met on their way to the nodes.
    pub proxies: ProxyCounts,
    /// What callers of the HTTP API have met.
    pub http: HttpCounts,
    /// Sessions that live clients lost for want of a leader.
    pub lost: u64,
    /// For how long one of them could reach a leader before, at most.
    pub closest: Duration,
    /// With several shards: parts that were granted something in a shard where their session had given one up.
    pub parts_anew: u64,
    /// With several shards: parts that were granted something, beside the first of their session.
    pub further_parts: u64,
    /// Claims that were refused because no part could be opened in time.
    pub unreached: u64,
    /// Changes that watchers were told.
    pub told: u64,
    /// Those of them that were of lasting keys.
    pub told_lasting: u64,
    /// Those that stood for others.
    pub coalesced: u64,
    /// How often a watch began anew with the present state.
    pub anew: u64,
    /// What observers of elections were told.
    pub observed: u64,
    /// Watches that ended because the cluster was replaced.
    pub resets: u64,
    /// With several shards: 1 if all clients started while shard 0 was down.
    pub probed: u64,
    /// Snapshots that nodes took of their own state.
    pub snapshots: u64,
    /// Snapshots that took the place of a node's state.
    pub installs: u64,
    /// How often a disk was harmed while its node was down.
    pub rots: u64,
    /// How often a node in repair was made whole.
    pub repairs: u64,
    /// What happened to guarded writes.
    pub guarded: WriteCounts,
    pub operators: OperatorCounts,
    pub disasters: DisasterCounts,
    /// How often each kind of step of the profile `maintenance` had each outcome.
    pub maintenance: Counts,
    /// What happened to notes.
    pub notes: NoteCounts,
    /// What the hosts of the scheduled job did.
    pub ledger: Ledger,
    /// Why the healed quorum could not make progress, if it could not.
    pub obstacle: Option<Obstacle>,
    /// How often rules were checked.
    pub coverage: Totals,
}

impl Report {
    /// The sums of [`Report::outcomes`] and [`Report::served`]. The order does not matter.
    pub fn counts<'a>(reports: impl IntoIterator<Item = &'a Report>) -> (Counts, Counts) {
        let (mut outcomes, mut served) = (Counts::new(), Counts::new());
        for report in reports {
            for (sum, counts) in [(&mut outcomes, &report.outcomes), (&mut served, &report.served)] {
                for (&pair, times) in counts {
                    *sum.entry(pair).or_default() += times;
                }
            }
        }
        (outcomes, served)
    }
}

impl World {
    pub(crate) fn report(&self) -> Report {
        let WatchCounts { told, told_lasting, coalesced, anew, observed, resets } = self.watch_counts;
        let tallies = [
            &self.tally,
            &self.raft.tally,
            &self.sessions.tally,
            &self.keeping.tally,
            &self.office.tally,
            &self.witness.tally,
            &self.witness.values.tally,
            &self.watched.tally,
        ];
        Report {
            further_parts: 0,
            parts_anew: 0,
            unreached: 0,
            probed: 0,
            obstacle: self.calm.obstacle,
            coverage: tallies.into_iter().map(Tally::totals).sum(),
            snapshots: self.snapshots,
            installs: self.raft.installs,
            rots: self.rots,
            repairs: self.repairs,
            seed: self.options.seed,
            hash: self.trace.hash(),
            events: self.trace.events(),
            simulated: self.now.since(Time::ZERO),
            committed: self.raft.committed().0,
            leader_changes: self.raft.leader_changes,
            fault_kinds: self.storm.kinds()
                + usize::from(self.network.counts.lost > 0)
                + usize::from(self.network.counts.duplicated > 0)
                + usize::from(self.options.clocks_ppm > 0),
            strikes: self.storm.strikes.iter().sum(),
            reads: self.reads.counts.all,
            follower_reads: self.reads.counts.follower,
            lease_reads: self.reads.counts.lease,
            stale_reads: self.reads.counts.stale,
            grants: self.locks.granted,
            expired: self.sessions.expired,
            writes: self.resource.accepted,
            zombie_writes: self.resource.zombies_accepted + self.resource.zombies_refused,
            zombies_refused: self.resource.zombies_refused,
            answers: self.witness.answers(),
            ousted: self.witness.ousted_count(),
            outcomes: self.witness.outcomes().clone(),
            served: self.witness.served().clone(),
            puts: self.witness.puts(),
            claims: self.witness.resource_claims().0,
            claims_read: self.witness.resource_claims().1,
            over_quota: self.witness.over_quota(),
            admission: self.admission_counts,
            proxies: self.proxies.counts,
            http: self.http_counts(),
            notes: self.note_counts,
            operators: self.operators.counts,
            disasters: DisasterCounts::default(),
            maintenance: self.operators.maintenance.clone(),
            ledger: self.ledger.clone(),
            lost: self.keeping.lost,
            closest: self.keeping.closest,
            told,
            told_lasting,
            guarded: self.writers.check.counts,
            coalesced,
            anew,
            observed,
            resets,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {} ok: {:.1} s, {} events, {} committed, {} leader changes, {} strikes of {} kinds, {} grants, \
             {} ousted, {} puts, {} claims to resources ({} read), {} over the quota, {} expired, {} reads ({} by followers, {} by lease, {} stale), {} answers, {} writes, {} of {} zombie writes refused, {} changes told, {} coalesced, {} times anew, {} observed, {} snapshots, {} installed, {} disks harmed, {} repairs, {} lost (closest {:?}), {:?}, obstacle {:?}, trace {:032x}",
            self.seed,
            self.simulated.as_secs_f64(),
            self.events,
            self.committed,
            self.leader_changes,
            self.strikes,
            self.fault_kinds,
            self.grants,
            self.ousted,
            self.puts,
            self.claims,
            self.claims_read,
            self.over_quota,
            self.expired,
            self.reads,
            self.follower_reads,
            self.lease_reads,
            self.stale_reads,
            self.answers,
            self.writes,
            self.zombies_refused,
            self.zombie_writes,
            self.told,
            self.coalesced,
            self.anew,
            self.observed,
            self.snapshots,
            self.installs,
            self.rots,
            self.repairs,
            self.lost,
            self.closest,
            self.admission,
            self.obstacle,
            self.hash
        )
    }
}
