//! A problem, which is the unit of every report on health.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::base::diagnostic::{Diagnostic, Explain};
use crate::base::ids::NodeId;
use crate::cluster::health::{Reason, Trouble};
use crate::cluster::status::HostStatus;
use crate::explain;

/// Something that is wrong with a cluster, a node or a link.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    pub reason: Reason,
    pub severity: Severity,
    pub subject: Subject,
    /// The node that sees the problem. `None` if a client has found the problem, or may not see the details.
    pub seen_by: Option<NodeId>,
    /// For how long that node has seen the problem, in milliseconds.
    pub for_ms: u64,
    /// The nodes whose answer would end the problem.
    pub awaited: Vec<NodeId>,
    /// The cause and the next step.
    pub text: Diagnostic,
    /// The number of a reason that this build does not know. A node passes it on unchanged.
    pub(crate) unknown_reason: Option<u8>,
}

/// What a problem means for clients, from the mildest to the worst. The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// Clients are served, but something needs attention.
    Warning = 1,
    /// Clients are served, but the cluster tolerates fewer failures.
    Degraded = 2,
    /// Clients should use another node.
    NotReady = 3,
    /// Some clients or requests are refused. Holders that are connected still renew their sessions.
    Refusing = 4,
    /// No lock can be granted.
    Down = 5,
}

impl Severity {
    /// All severities.
    pub const ALL: &[Severity] = &[Self::Warning, Self::Degraded, Self::NotReady, Self::Refusing, Self::Down];

    /// The severity's name in JSON, metrics and logs.
    pub fn word(self) -> &'static str {
        match self {
            Severity::Warning => "warning",
            Severity::Degraded => "degraded",
            Severity::NotReady => "not_ready",
            Severity::Refusing => "refusing",
            Severity::Down => "down",
        }
    }
}

/// What a problem concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Subject {
    Cluster,
    Node(NodeId),
    /// The link between the node that sees the problem and a peer.
    Link(NodeId, NodeId),
}

impl Subject {
    /// The node, or the near end of the link.
    pub fn node(self) -> Option<NodeId> {
        match self {
            Subject::Cluster => None,
            Subject::Node(node) | Subject::Link(node, _) => Some(node),
        }
    }

    /// The far end of the link.
    pub fn peer(self) -> Option<NodeId> {
        if let Subject::Link(_, peer) = self { Some(peer) } else { None }
    }
}

impl Problem {
    /// Creates a problem that has just been found.
    pub fn new(reason: Reason, severity: Severity, subject: Subject, text: impl Explain) -> Problem {
        Problem {
            reason,
            severity,
            subject,
            seen_by: None,
            for_ms: 0,
            awaited: Vec::new(),
            text: text.explain(),
            unknown_reason: None,
        }
    }

    /// What makes two sightings the same problem, although the figures in their texts change.
    pub fn key(&self) -> (Subject, u8, Severity) {
        (self.subject, self.unknown_reason.unwrap_or(self.reason as u8), self.severity)
    }

    /// Whether the problem concerns the node that sees it, or one of that node's links.
    pub fn is_own(&self) -> bool {
        self.seen_by.is_some() && self.subject.node() == self.seen_by
    }

    /// Whether the client that reports the problem has itself failed to reach a node, or to use the cluster.
    pub fn is_of_observer(&self) -> bool {
        self.reason == Reason::Unreachable && self.seen_by.is_none()
    }

    /// The cause, in words that name the node.
    pub fn cause(&self) -> String {
        let cause = self.text.message();
        self.seen_by
            .filter(|_| self.is_own())
            .map_or_else(|| cause.into(), |node| format!("node {node}: {cause}"))
    }

    /// The problem as a part of a [`crate::health::Health`], where a tail in doubt has always counted as a repair.
    pub fn trouble(&self) -> Trouble {
        if self.reason == Reason::TailInDoubt { Reason::Repair } else { self.reason }.because(&self.text)
    }
}

explain!(Problem {
    problem => problem.cause().with_hints(problem.text.hints()),
});

impl HostStatus {
    /// The problems that this status of `node` shows.
    pub fn problems(&self, node: NodeId) -> Vec<Problem> {
        let settings = self.differences.iter().map(|it| {
            let hint = "unless a rolling change is under way, give all nodes the same settings";
            Problem::new(Reason::Settings, Severity::Warning, Subject::Cluster, it.text.hint(hint))
        });
        let links = self.links.iter().flatten().filter_map(|link| {
            let text = link.down.as_ref()?.context(format!("no link to node {}", link.node));
            Some(Problem::new(Reason::Link, Severity::Degraded, Subject::Link(node, link.node), text))
        });
        let history = self.history.and_then(|it| it.stopped).map(|why| {
            let text = "this node records no history, because ".append(why.text());
            Problem::new(Reason::History, Severity::Warning, Subject::Node(node), text)
        });
        settings.chain(links).chain(history).collect()
    }
}
