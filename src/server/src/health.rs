//! The problems that only the server can see, and the log of their changes. `admin/readiness.rs` has the whole way.

use std::path::Path;
use std::time::Duration;

use palisade_datadir::config::TlsMode;
use palisade_shard::{Acceptance, Shard};
use palisade_types::health::{Health, Reason, Trouble};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{Explain, NodeId, Time, doubt};

use crate::tls::Guard;
use crate::warnings::Seldom;

/// Right after a start, no peer has answered a node whose tail is in doubt.
const AWAITED_AFTER: Duration = Duration::from_secs(1);

/// A problem of this node.
pub(crate) fn own(node: NodeId, severity: Severity, trouble: Trouble) -> Problem {
    Problem::new(trouble.reason, severity, Subject::Node(node), trouble.text)
}

/// The problems with credentials, and whatever else keeps clients from using this node as their leader.
pub(crate) fn access_problems(node: NodeId, shard: Option<&Shard>, guard: &Guard, now: Time) -> Vec<Problem> {
    let mut all = Vec::new();
    match unusable(guard).or_else(|| shard?.unfit()?.trouble()) {
        // It serves, though slowly, or only clients without TLS.
        Some(unfit) if unfit.reason == Reason::Starved || guard.mode() != TlsMode::Require => {
            all.push(own(node, Severity::Degraded, unfit));
        }
        Some(unfit) => {
            if shard.is_some_and(Shard::is_leading) {
                let text = unfit.text.context(format!("clients cannot use the leader, node {node}"));
                all.push(Problem::new(unfit.reason, Severity::Down, Subject::Cluster, text));
            }
            all.push(own(node, Severity::NotReady, unfit));
        }
        None => {}
    }
    all.extend(guard.rejected_files().map(|it| own(node, Severity::Degraded, it)));
    all.extend(guard.flaws().map(|flaw| own(node, Severity::Warning, flaw)));
    let elsewhere = |token| shard.is_some_and(|shard| shard.may_be_accepted_elsewhere(token));
    all.extend(guard.refused_clients.trouble(now, elsewhere).map(|(severity, it)| own(node, severity, it)));
    all
}

/// At the leader: the members that would refuse some of this node's clients if they became the leader.
pub(crate) fn successor_problems(shard: &Shard, clients: usize, guard: &Guard, now: Time) -> Vec<Problem> {
    let problem = |(node, accepts): (NodeId, &Acceptance)| {
        let unknown = || guard.credentials_in_use.missing_from(accepts.credentials.as_deref()?, now);
        let (whom, hint) = match accepts.clients_max {
            max if clients as u64 > max => (
                format!("all but {max} of the {clients} clients"),
                "raise `connections_max` or the limit on open files on that node",
            ),
            _ => (
                format!("clients that use {}", unknown()?),
                "finish the change of tokens, CAs or TLS settings on all nodes",
            ),
        };
        let cause = format!("if node {node} became the leader, it would refuse {whom}");
        Some(Problem::new(Reason::WouldRefuse, Severity::Warning, Subject::Node(node), cause.hint(hint)))
    };
    shard.acceptances().filter_map(problem).collect()
}

/// The health of a node that has no shard yet, because its cluster is not formed.
pub(crate) fn forming(node: NodeId, mut problems: Vec<Problem>, missing: &[NodeId]) -> Health {
    if !missing.is_empty() || problems.iter().all(|it| it.reason != Reason::Forming) {
        let text = format!("forming: waiting to connect to initial members {missing:?}");
        let mut problem = own(node, Severity::NotReady, Reason::Forming.because(text));
        // An empty node formats itself when it finds its ID here.
        problem.awaited = missing.to_vec();
        problems.push(problem);
    }
    problems.iter_mut().for_each(|it| it.seen_by = Some(node));
    Health::of(problems)
}

/// The health status of a node that takes no part in its cluster, and knows nothing of it.
pub(crate) fn unready(node: Option<NodeId>, trouble: Trouble) -> Health {
    let subject = node.map_or(Subject::Cluster, Subject::Node);
    let mut problem = Problem::new(trouble.reason, Severity::NotReady, subject, &trouble.text);
    problem.seen_by = node;
    let mut health = Health::of(vec![problem]);
    health.cluster = Some(trouble);
    health
}

/// That nobody can connect, because TLS is required and no client accepts the node's certificate.
pub(crate) fn unusable(guard: &Guard) -> Option<Trouble> {
    let why = guard.unusable().or_else(|| guard.incomplete_chain());
    why.filter(|_| guard.mode() == TlsMode::Require).map(|why| Reason::Certificate.because(why))
}

/// Logs when a problem begins and ends.
#[derive(Default)]
pub(crate) struct Journal {
    logged: Vec<Problem>,
    has_been_ready: bool,
    /// Whom a tail in doubt was last said to wait for.
    awaited: Vec<NodeId>,
    looked: Seldom,
}

impl Journal {
    fn note_awaited(&mut self, problems: &[Problem], node: NodeId) {
        let lasting = problems.iter().filter(|it| Duration::from_millis(it.for_ms) >= AWAITED_AFTER);
        let awaited: Vec<NodeId> = lasting.flat_map(|it| it.awaited.clone()).collect();
        if !awaited.is_empty() && awaited != self.awaited {
            let nodes = doubt::named(awaited.clone());
            let why = format!(
                "waiting for {nodes}, which may have the only copy of this node's last log write"
            )
            .hint(format!(
                "start or reconnect {nodes}. If that is impossible, see `palisade log drop-tail --help`"
            ));
            tracing::warn!(%node, "{why}");
        }
        self.awaited = awaited;
    }

    /// Looks once a second, which bounds the lines.
    pub(crate) fn note(&mut self, now: Time, mut problems: Vec<Problem>, node: NodeId, dir: &Path) {
        if !self.looked.is_time(now) {
            return;
        }
        self.note_awaited(&problems, node);
        // Every start is without a leader and behind, and has lines of its own for that.
        let is_start = |it: &Problem| {
            it.is_own()
                && matches!(
                    it.reason,
                    Reason::Starting
                        | Reason::Forming
                        | Reason::NoLeader
                        | Reason::Repair
                        | Reason::TailInDoubt
                )
        };
        self.has_been_ready |= !problems.iter().any(is_start);
        // A link has lines of its own too, when it goes down.
        problems.retain(|it| {
            let is_lasting = Duration::from_millis(it.for_ms) >= palisade_shard::LAG_MAX;
            (self.has_been_ready || !is_start(it)) && (it.reason != Reason::Link || is_lasting)
        });
        let lacks = |list: &[Problem], it: &Problem| list.iter().all(|other| other.key() != it.key());
        for it in self.logged.iter().filter(|it| lacks(&problems, it)) {
            let is_last = problems.iter().all(|other| other.severity != it.severity);
            match it.severity {
                Severity::NotReady if is_last => {
                    tracing::info!(%node, was = it.reason.word(), "this node is ready again")
                }
                Severity::Down if is_last => {
                    tracing::info!(%node, was = it.reason.word(), "the cluster is available again")
                }
                _ => tracing::info!(%node, was = it.reason.word(), "a problem has cleared: {}", it.cause()),
            }
        }
        for it in problems.iter().filter(|it| lacks(&self.logged, it)) {
            let what = match it.severity {
                Severity::NotReady => "this node is not ready",
                Severity::Down => "nothing can be locked",
                _ => "health warning",
            };
            tracing::warn!(%node, reason = it.reason.word(), dir = %dir.display(), "{what}: {}", it.text);
        }
        self.logged = problems;
    }
}
