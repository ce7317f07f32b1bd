//! The problems that one node sees, and their summary: can this node, and this cluster, serve a client now?

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::base::diagnostic::{Diagnostic, Explain};
use crate::cluster::problem::{Problem, Severity, Subject};

/// The health status that one node reports. The leader has the most complete view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The reason why clients should use another node.
    pub node: Option<Trouble>,
    /// The reason why no node can grant a lock. Session renewals may still work.
    pub cluster: Option<Trouble>,
    /// A problem of the nodes that an operator should fix, although clients are still served.
    pub warning: Option<Trouble>,
    /// All problems that the node sees, which the other fields summarize.
    pub problems: Vec<Problem>,
}

impl Health {
    /// Summarizes the problems that one node sees. Of several problems in one part, the first gives the reason.
    pub fn of(problems: Vec<Problem>) -> Health {
        let first =
            |is_meant: fn(&Problem) -> bool| problems.iter().find(|it| is_meant(it)).map(Problem::trouble);
        let mut health = Health {
            node: first(|it| it.severity == Severity::NotReady),
            cluster: first(|it| {
                it.severity == Severity::Down || matches!(it.reason, Reason::NoLeader | Reason::Forming)
            }),
            ..Health::default()
        };
        let mut absent = Vec::new();
        for problem in problems.iter().filter(|it| !it.reason.is_of_workload()) {
            match (problem.severity, problem.subject) {
                (Severity::NotReady | Severity::Down, _) | (_, Subject::Link(..)) => {}
                (severity, Subject::Node(_)) if !problem.is_own() => {
                    absent.extend((severity == Severity::Degraded).then(|| problem.cause()));
                }
                _ => health.warn(problem.trouble()),
            }
        }
        if !absent.is_empty() && health.cluster.is_none() {
            let text =
                format!("the cluster is available, but tolerates fewer failures: {}", absent.join(", "));
            let others = health.warning.replace(Reason::Degraded.because(text));
            others.into_iter().for_each(|others| health.warn(others));
        }
        Health { problems, ..health }
    }

    /// The problem that prevents a client of this node from taking a lock, if there is one.
    pub fn trouble(&self) -> Option<&Trouble> {
        self.node.as_ref().or(self.cluster.as_ref())
    }

    /// Adds a warning. If there is a warning already, its reason is kept and the new text is appended to its text.
    pub fn warn(&mut self, trouble: Trouble) {
        self.warning = Some(match self.warning.take() {
            Some(first) => first.reason.because(first.text.append("; ").append(trouble.text)),
            None => trouble,
        });
    }

    /// Replaces each text with a generic description of its reason. The original texts can contain members and their
    /// addresses.
    #[must_use]
    pub fn without_details(self) -> Health {
        let plain = |trouble: Option<Trouble>| trouble.map(|it| it.reason.because(it.reason.meaning()));
        let unnamed =
            |it: &Problem| Problem::new(it.reason, it.severity, Subject::Cluster, it.reason.meaning());
        let problems = self.problems.iter().map(unnamed).collect();
        Health {
            node: plain(self.node),
            cluster: plain(self.cluster),
            warning: plain(self.warning),
            problems,
        }
    }
}

/// A health problem.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trouble {
    /// The kind of problem, for programs.
    pub reason: Reason,
    /// A human-readable description of the cause and the next step.
    pub text: Diagnostic,
    /// The number of a reason that this build does not know.
    pub(crate) unknown_reason: Option<u8>,
}

impl Trouble {
    /// Rewrites the cause, and keeps the hint after it.
    #[must_use]
    pub fn map_cause(&self, rewrite: impl FnOnce(&str) -> String) -> Trouble {
        self.reason.because(self.text.map_message(rewrite))
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

macro_rules! reasons {
    ($($name:ident = $number:literal, $word:literal, $meaning:literal;)*) => {
        /// The kind of a [`Problem`] or a [`Trouble`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Reason {
            $(#[doc = $meaning] $name = $number,)*
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &[Reason] = &[$(Reason::$name),*];

            /// The reason's name in JSON, metrics and logs.
            pub fn word(self) -> &'static str {
                match self {
                    $(Reason::$name => $word,)*
                }
            }

            /// A description that names no member.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Reason::$name => $meaning,)*
                }
            }
        }
    };
}

// The numbers are those of the protocol.
reasons! {
    Starting = 1, "starting", "the node is starting or joining, and has not caught up yet";
    Forming = 2, "forming", "the initial members of the cluster have not all connected yet";
    Repair = 3, "repair", "the node is repairing its data";
    NoLeader = 4, "no_leader", "no leader is known";
    NoQuorum = 5, "no_quorum", "no quorum is available to commit log entries";
    Behind = 6, "behind", "the node is behind its leader";
    DiskStalled = 7, "disk_stalled", "writes to a disk have stalled";
    DiskSlow = 8, "disk_slow", "a disk is slow";
    DiskFull = 9, "disk_full", "a disk is full";
    LogFull = 10, "log_full", "the log has reached its limit";
    Certificate = 11, "certificate", "clients cannot accept the node's certificate";
    Clock = 12, "clock", "the node's clock is wrong";
    Starved = 13, "starved", "the node is not getting enough CPU time";
    Degraded = 14, "degraded", "a voter is missing or behind";
    Settings = 15, "settings", "a setting differs between members";
    Tokens = 17, "tokens", "the changed token file was rejected";
    Limit = 19, "limit", "a limit is reached, or nearly reached";
    Unreachable = 20, "unreachable", "a node does not answer";
    Link = 21, "link", "a link between two nodes is down, is slow or loses packets";
    Elections = 22, "elections", "the leader keeps changing";
    Credentials = 23, "credentials", "the credentials of some clients are refused";
    Overload = 24, "overload", "the leader gets more requests than it can commit";
    History = 25, "history", "a node records no history";
    Members = 26, "members", "a membership change is under way";
    TailInDoubt = 27, "tail_in_doubt", "the node's last log write is unreadable";
    Refused = 28, "refused", "a node's data directory was refused";
    OtherCluster = 29, "other_cluster", "a cluster from before or after a restore is running too";
    DiskFailed = 30, "disk_failed", "a disk returns errors, or cannot be written";
    Files = 31, "files", "files in a node's data directory are missing or inaccessible";
    Restarting = 32, "restarting", "a node keeps restarting";
    WouldRefuse = 33, "would_refuse", "a voter would refuse clients that the leader serves";
    ShardsDiffer = 34, "shards_differ", "the access policy or the limits differ between shards";
    Expiries = 35, "expiries", "sessions expire unusually often";
    Duplicate = 36, "duplicate", "a second process uses the identity of a member";
    NewConnections = 37, "new_connections", "a link between two nodes works, but new connections fail";
    AheadOfDate = 38, "ahead_of_date", "the revisions and epochs are ahead of the date";
    RolledBack = 39, "rolled_back", "a client has seen changes that the cluster no longer has";
    Deadlock = 40, "deadlock", "holders wait for each other";
    PossibleDeadlock = 41, "possible_deadlock", "holders may be waiting for each other";
    Quarantine = 42, "quarantine", "a lock is in quarantine";
    Conflict = 43, "conflict", "several keys protect one resource";
    JobFailed = 44, "job_failed", "a job has failed";
    JobMissed = 45, "job_missed", "a job has missed a run";
    JobNotMonitored = 46, "job_not_monitored", "the schedule of a job cannot be checked";
}

impl Reason {
    /// Whether this is a problem of the clients' locks or jobs. Such a problem says nothing about the nodes.
    pub fn is_of_workload(self) -> bool {
        use Reason::*;
        matches!(
            self,
            Deadlock | PossibleDeadlock | Quarantine | Conflict | JobFailed | JobMissed | JobNotMonitored
        )
    }

    /// Whether only a node's peers can see this problem of the node. The leader may not be among those peers.
    pub fn is_seen_by_peers(self) -> bool {
        matches!(self, Reason::Restarting | Reason::Duplicate)
    }

    /// Whether a node with this problem can neither store an entry nor vote.
    pub fn stops_writes(self) -> bool {
        matches!(self, Reason::DiskStalled | Reason::DiskFailed)
    }

    /// Creates a [`Trouble`] with this reason and text.
    pub fn because(self, text: impl Explain) -> Trouble {
        Trouble { reason: self, text: text.explain(), unknown_reason: None }
    }
}
