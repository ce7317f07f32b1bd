//! The exceptions of the rules. A rule with exceptions can go blind without failing, so every run counts how often
//! each applies and how often its rule is judged. The seeds of `tests/seeds.rs` together must stay within the bounds.

use core::cell::Cell;
use core::fmt::Write;
use core::iter::Sum;

/// Makes [`Rule`] and [`Exception`] of `rule >= least judgments { exception <= most uses, .. }`.
macro_rules! exceptions {
    ($($(#[$unit:meta])* $rule:ident >= $least:literal { $($(#[$why:meta])* $name:ident <= $most:literal,)* })*) => {
        /// A rule that has exceptions, and what counts as one judgment of it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule { $($(#[$unit])* $rule,)* }

        /// A case in which a rule is not judged, or demands less.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Exception { $($($(#[$why])* $name,)*)* }

        const RULES: &[(Rule, u64)] = &[$((Rule::$rule, $least),)*];
        const EXCEPTIONS: &[(Rule, Exception, u64)] = &[$($((Rule::$rule, Exception::$name, $most),)*)*];
    };
}

// A look happens every 50 ms. Minimums are about half of what the seeds give, and bounds about twice. The margin is
// narrower for counts of runs, and wider for counts that a few seeds dominate.
exceptions! {
    /// A start whose log is compared with what was durable. R8 shares the exception.
    R9 >= 5_000 {
        /// The disk was damaged while the node was down.
        DiskDamaged <= 1_500,
    }
    /// A block that is committed for the first time.
    R6 >= 300_000 {
        /// Its quorum includes a node in repair that had it on its disk before the damage.
        HolderInRepair <= 20,
    }
    /// A follower's match index, compared with the one before.
    R13 >= 10_000_000 {
        /// The follower is in repair, or the leader has begun anew with it.
        FollowerInRepair <= 170_000,
    }
    /// A node's state, compared with that of the others.
    R5 >= 900_000 {
        /// A scenario has changed the state in memory.
        StateHarmed <= 0,
        /// A scenario has put an old copy of a disk back. No rule of Raft holds from then on.
        DiskRolledBack <= 0,
    }
    /// A grant, compared with those that other clients believe in.
    S1 >= 90_000 {
        /// An operator had ended the grant before it arrived.
        GrantOusted <= 60,
        /// An operator has ended the grant of a client that still believes in it.
        HolderOusted <= 2_000,
        /// The same of a caller of the HTTP API, which learns of it only by its next renewal.
        CallerOusted <= 2_000,
    }
    /// A call of `Shard::check`.
    S3 >= 200_000 {
        /// The shard stops, and leaves its turn unfinished.
        ShardStops <= 15,
    }
    /// An answer that is compared with the model.
    S8 >= 1_200_000 {
        /// The shard refuses by itself, without an entry in the log.
        RefusedByShard <= 1_200_000,
    }
    /// A look while a node serves. S13 shares the exceptions.
    S10 >= 250_000 {
        /// Faults strike the nodes: a leader may serve that no quorum hears.
        Storm <= 700_000,
        /// The leader does not read its clients.
        LeaderNotReading <= 1_000,
        /// The leader sends a snapshot, for which its quorum may be waiting.
        LeaderSendsSnapshot <= 80_000,
        /// The end of a session waits behind earlier blocks. Counts sessions at each look.
        EndBehindBacklog <= 150_000,
        /// A leader credits a stall to all sessions. Counts stalls.
        StallCredited <= 2_500,
    }
    /// An expiry that is proposed.
    S11 >= 8_000 {
        /// It was decided before the leader last stopped serving.
        DecisionUnknown <= 10,
        /// The session has ended meanwhile.
        SessionGone <= 10,
    }
    /// A session that a live client has lost to silence.
    S12 >= 3_500 {
        /// An operator had asked to end it.
        SessionOusted <= 300,
        /// It was never reported open.
        NeverOpened <= 1_600,
        /// A caller of a proxy heard of it only after its renewal was due. The time until then does not count.
        OpenedLate <= 40,
        /// Network and disks of the run are so slow that one renewal may take longer than it is due.
        TtlTooShort <= 1_300,
        /// The client is behind a load balancer, and gets 0.5 s more for each follower.
        BehindBalancer <= 30,
        /// A proxy loses an answer with its connection, whose life then does not count. Counts answers.
        AnswerLost <= 10_000,
        /// Sessions take all of the leader's connections. Counts looks.
        LeaderFull <= 500,
        /// A first renewal needs a commit, and the leader proposes nothing while it hands over. Counts clients at each
        /// look, as do the next four.
        LeaderHandsOver <= 4_000,
        /// The same, and no quorum has quick disks.
        QuorumLacksDisks <= 9_000,
        /// The same, and the quorum needs a follower that lacks committed entries.
        QuorumCatchesUp <= 7_000,
        /// The client's socket core at the leader is stalled, or one that it may get.
        LeaderCoreStalled <= 200_000,
        /// A new connection to the leader would fail at its proxy, or wait for its handshake.
        LeaderObstructed <= 35_000,
        /// The client's connection gives no answer, and the client cannot have noticed yet. Counts looks before a loss.
        ConnectionStuck <= 13_000,
        /// A caller's requests may be lost, or some proxy is down or has no open way. Counts callers at each look.
        ProxyHindered <= 75_000,
    }
    /// A look at a session while leaders serve.
    S13 >= 750_000 {
        /// A node starts or installs a snapshot, and lacks the half second since the ages of leaderships were logged.
        /// Starts with no service between them count once.
        LastAgesForgotten <= 1_400,
        /// The same with a log that was full, and so had no room for ages. All silence is forgotten. Counts starts.
        AgesNotLogged <= 220,
        /// A log without room for lists says that all sessions were heard.
        AllHeard <= 300,
    }
    /// An expiry that is proposed.
    S14 >= 900 {
        /// The profile is not `cores`, so other faults delay expiries too.
        OtherFaults <= 22_000,
    }
    /// A look while all disks hang under a leader.
    S15 >= 1_500 {}
    /// A look while nobody serves, in the profile `stalls`.
    L9 >= 800 {
        /// A disk hangs.
        DiskHangs <= 700,
    }
    /// A put that follows another session's, or a read that misses a key (E3).
    E2 >= 20_000 {
        /// The log has a delete of that key by its owner, at whatever index and with whatever outcome.
        DeleteInLog <= 12_000,
    }
    /// A run of the hosts' job.
    O4 >= 300 {
        /// An operator had ended its grant.
        RunOusted <= 10,
    }
    /// A refusal for lack of a right.
    P2 >= 9_000 {
        /// It is of a status, which a node that restarts judges by a document that may never be committed.
        StatusRefused <= 400,
    }
    /// A watch that begins anew because events are gone.
    W8 >= 100 {
        /// Some node has begun behind a snapshot since its cursor.
        BehindSnapshot <= 1_000,
    }
    /// A run.
    L2 >= 650 {
        /// The log was full. It takes only what frees something, and soon there is nothing to free.
        LogFull <= 25,
        /// A node was in repair when the storm ended, and may have waited for one that was away.
        RepairAtCalm <= 35,
        /// A node is still in repair.
        StillInRepair <= 10,
        /// All clients are hosts that have finished.
        OutOfWork <= 10,
        /// A snapshot was installed since the storm.
        SnapshotInstalled <= 140,
        /// A node is receiving a snapshot. That is slow on a network that reorders its chunks.
        SnapshotUnderWay <= 130,
        /// A candidate waited for a slow disk when the storm ended, and a node stayed away. A candidate gives its voters
        /// half as much time again as its own vote took, so after a split vote the next election can come too late.
        SlowCandidate <= 12,
        /// The same for a voter, which waits that long for the candidate that stayed away, and nobody leads yet.
        SlowVoter <= 10,
    }
    /// A run. The other rules of the end share the exceptions.
    L3 >= 280 {
        /// Snapshots may be sent late, so peer messages keep their order once the clients stop.
        OrderKept <= 650,
    }
}

/// The counts of a checker while it runs.
#[derive(Debug)]
pub struct Tally {
    judged: [Cell<u64>; RULES.len()],
    excused: [Cell<u64>; EXCEPTIONS.len()],
}

impl Default for Tally {
    fn default() -> Tally {
        Tally { judged: [const { Cell::new(0) }; _], excused: [const { Cell::new(0) }; _] }
    }
}

impl Tally {
    /// Counts an exception if it `applies`, and returns that.
    pub fn excuses(&self, exception: Exception, applies: bool) -> bool {
        self.excused[exception as usize].update(|n| n + u64::from(applies));
        applies
    }

    /// Whether a rule is judged. Counts that, or else the first of these exceptions that applies.
    pub fn judges(&self, rule: Rule, exceptions: &[(Exception, bool)]) -> bool {
        let is_judged = !exceptions.iter().any(|&(exception, applies)| self.excuses(exception, applies));
        self.judged[rule as usize].update(|n| n + u64::from(is_judged));
        is_judged
    }

    /// What it has counted.
    pub fn totals(&self) -> Totals {
        Totals {
            judged: self.judged.each_ref().map(Cell::get),
            excused: self.excused.each_ref().map(Cell::get),
        }
    }
}

/// The counts of any number of checkers and runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Totals {
    judged: [u64; RULES.len()],
    excused: [u64; EXCEPTIONS.len()],
}

impl Default for Totals {
    fn default() -> Totals {
        Tally::default().totals()
    }
}

impl Sum for Totals {
    fn sum<I: Iterator<Item = Totals>>(all: I) -> Totals {
        all.fold(Totals::default(), |a, b| Totals {
            judged: core::array::from_fn(|at| a.judged[at] + b.judged[at]),
            excused: core::array::from_fn(|at| a.excused[at] + b.excused[at]),
        })
    }
}

impl Totals {
    /// Each count beside its bound, one to a line.
    pub fn table(&self) -> String {
        let mut text = String::new();
        for &(rule, least) in RULES {
            let _ = writeln!(text, "{:>9}  {rule:?} judged, at least {least}", self.judged[rule as usize]);
            for &(_, exception, most) in EXCEPTIONS.iter().filter(|(of, ..)| *of == rule) {
                let _ = writeln!(
                    text,
                    "{:>9}    {exception:?}, at most {most}",
                    self.excused[exception as usize]
                );
            }
        }
        text
    }

    /// The rules that were judged too seldom, and the exceptions that applied too often.
    pub fn out_of_bounds(&self) -> (Vec<Rule>, Vec<Exception>) {
        let seldom = RULES.iter().filter(|(rule, least)| self.judged[*rule as usize] < *least);
        let often =
            EXCEPTIONS.iter().filter(|(_, exception, most)| self.excused[*exception as usize] > *most);
        (seldom.map(|row| row.0).collect(), often.map(|row| row.1).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_is_always_excused_is_out_of_both_bounds() {
        let after_1000_runs = |is_full| {
            let tally = Tally::default();
            assert_eq!(tally.judges(Rule::L2, &[(Exception::LogFull, is_full)]), !is_full);
            let (seldom, often) = core::iter::repeat_n(tally.totals(), 1_000).sum::<Totals>().out_of_bounds();
            (seldom.contains(&Rule::L2), often)
        };
        assert_eq!(after_1000_runs(false), (false, vec![]));
        assert_eq!(after_1000_runs(true), (true, vec![Exception::LogFull]));
    }
}
