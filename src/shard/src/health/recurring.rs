//! The problems that show in events, and not in the present state: crash loops, expiries and refused waiters.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use palisade_machine::Command;
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::time::Span;
use palisade_types::{Explain, LimitKind, Refusal, Time};

use crate::replica::Replica;
use crate::replica::unrest::{EXPIRIES_WINDOW, RESTARTS_MIN};

/// A full queue is listed for this long after the last refusal.
const REFUSAL_LISTED: Duration = Duration::from_secs(30);

impl Replica {
    /// The state machine has refused a command that this node proposed.
    #[cold]
    pub(crate) fn note_refusal(&mut self, now: Time, refusal: &Refusal, command: &[u8]) {
        if refusal.limit_kind() == Some(LimitKind::WaitersPerKey)
            && let Ok(
                Command::Acquire { key, .. }
                | Command::AcquirePlace { key, .. }
                | Command::AcquireStep { key, .. }
                | Command::Campaign { key, .. }
                | Command::Once { key, .. },
            ) = Command::decode(command)
        {
            self.full_queue = Some((now, key));
        }
    }

    pub(super) fn recurring_problems(&self) -> impl Iterator<Item = Problem> {
        let has_left = |node| self.members().is_some_and(|members| members.has_left(node));
        let loops =
            self.restarts.loops(self.seen).filter(move |(node, _)| !has_left(*node)).map(|(node, took)| {
                let cause = format!(
                    "node {node} keeps restarting, most recently {RESTARTS_MIN} times in {}",
                    Span::from(took)
                );
                let hint =
                    "unless the restarts were planned, read that node's log, and check its memory limit";
                Problem::new(Reason::Restarting, Severity::Degraded, Subject::Node(node), cause.hint(hint))
            });
        loops.chain(self.expiry_problem()).chain(self.queue_problem())
    }

    /// Under an access policy, a client that may see the status may not be allowed to read every key.
    fn may_name_keys(&self) -> bool {
        self.machine.access().is_none()
    }

    fn expiry_problem(&self) -> Option<Problem> {
        let count = self.expiries.unusual(self.seen, self.machine.counts().sessions)?;
        let example = match self.expiries.last.as_ref().filter(|_| self.may_name_keys()) {
            Some((key, Some(owner))) => {
                format!(", most recently {:?} with the key {:?}", owner.as_str(), key.as_str())
            }
            Some((key, None)) => format!(", most recently with the key {:?}", key.as_str()),
            None => String::new(),
        };
        let seconds = EXPIRIES_WINDOW.as_secs();
        let cause = format!("the sessions of {count} holders have expired in the last {seconds} s{example}");
        let hint =
            "look for clients that crash, pause or have a short TTL. The node's log names each session";
        Some(Problem::new(Reason::Expiries, Severity::Warning, Subject::Cluster, cause.hint(hint)))
    }

    fn queue_problem(&self) -> Option<Problem> {
        let (_, key) = self.full_queue.as_ref().filter(|(at, _)| self.seen < *at + REFUSAL_LISTED)?;
        let key = if self.may_name_keys() { format!("the key {:?}", key.as_str()) } else { "a key".into() };
        let cause = format!("waiters were refused, because the queue of {key} was full");
        let hint =
            "find the holder with `palisade locks`, or raise `waiters-per-key` with `palisade limits set`";
        Some(Problem::new(Reason::Limit, Severity::Warning, Subject::Cluster, cause.hint(hint)))
    }
}
