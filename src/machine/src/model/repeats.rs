//! Finished tickets that are used again, as plainly as the rest of the model. It keeps whole requests, and no digests.

use super::*;

/// What a repeat must have in common with its request.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Asked {
    Claim,
    Slot(Key, Name),
    Write(Command),
}

impl Model {
    fn asked(&self) -> Asked {
        match self.command.clone().expect("a command is being applied") {
            Command::Acquire { .. }
            | Command::AcquirePlace { .. }
            | Command::JoinPool { .. }
            | Command::AcquireStep { .. }
            | Command::Campaign { .. }
            | Command::Downgrade { .. } => Asked::Claim,
            Command::Once { key, slot, .. } => Asked::Slot(key, slot),
            Command::Register { session, ticket, key, value, .. } => {
                Asked::Write(Command::Put { session, ticket, key, value })
            }
            write => Asked::Write(write),
        }
    }

    /// A ticket is finished. `waited`: what it had asked for, if that was an earlier command.
    pub(super) fn remember(&mut self, claim: (SessionId, Ticket), outcome: Outcome, waited: Option<Asked>) {
        if outcome == Outcome::Done && self.version.0 >= 7 {
            self.done.insert(claim, waited.unwrap_or_else(|| self.asked()));
        }
    }

    /// How a ticket of a live session has finished, as far as that is remembered.
    pub fn outcome_of(&self, session: SessionId, ticket: Ticket) -> Option<Outcome> {
        Model::outcome(self.live(session)?, ticket)
    }

    /// The answer to the command that is being applied, if its ticket is finished.
    pub(super) fn repeated(&self, s: &Session, ticket: Ticket) -> Option<Reply> {
        let (outcome, asked) = (Model::outcome(s, ticket)?, self.asked());
        let is_other = match outcome {
            Outcome::Cancelled | Outcome::Refused | Outcome::Unknown => false,
            Outcome::Done => {
                asked == Asked::Claim || self.done.get(&(s.id, ticket)).is_some_and(|it| *it != asked)
            }
            _ => matches!(asked, Asked::Write(_)),
        };
        Some(Reply::Refused(match is_other && self.version.0 >= 7 {
            true => Refusal::TicketMismatch { ticket },
            false => Refusal::TicketFinished { ticket, outcome },
        }))
    }
}
