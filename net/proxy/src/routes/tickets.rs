//! Brings a request with a ticket to the parts of its session. A session in one shard is the case of one part.
//!
//! The caller of a whole session has one counter, and a shard keeps only so many gaps between finished tickets. So each
//! ticket is *spent*, which is finished as refused, in all parts but the one that carries its request out.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use palisade_client::upstream::Answer;
use palisade_types::{Refusal, Reply, SessionId, SessionToken, Ticket, shard_of};
use palisade_wire::Request;

use crate::asker::Asker;
use crate::call::with_token;
use crate::fields::Session;
use crate::problem::{Code, Problem};
use crate::rows::Outcome;

/// Sends a claim or a write to the part in the shard of its key, once its ticket is spent in all others. So a ticket is
/// never open in two parts, whatever its caller does, and what [`ask_all`] sends acts in one at most.
#[expect(clippy::manual_async_fn, reason = "the future of an `async fn` has room for each argument twice")]
pub(super) fn ask_for_key(
    entry: &Asker,
    session: &Session,
    ticket: Ticket,
    key: &str,
    request: impl FnOnce(SessionId) -> Request,
    wait: Duration,
) -> impl Future<Output = Result<Answer, Problem>> {
    async move {
        let own = match has_several_parts(session) {
            true => Box::pin(spend_in_other_parts(entry, session, ticket, key)).await?,
            false => session.id(),
        };
        entry.claim(with_token(session.token(), request(own)), wait).await
    }
}

/// Returns the part in the shard of the key.
async fn spend_in_other_parts(
    entry: &Asker,
    session: &Session,
    ticket: Ticket,
    key: &str,
) -> Result<SessionId, Problem> {
    // Without a part there, the first gets the refusal.
    let own = session.part_in(shard_of(key, entry.shards().await?)).unwrap_or(session.id());
    let others = session.parts().filter(|part| *part != own);
    try_join_all(others.map(|part| spend(entry, session.token(), part, ticket))).await?;
    Ok(own)
}

fn has_several_parts(session: &Session) -> bool {
    session.parts().nth(1).is_some()
}

/// Succeeds when this part says that the ticket is finished without effect. Fails if the ticket has served another
/// request there, with the problem that one shard would have.
///
/// It sends a FinishRun whose `holds` is its own ticket. That finishes a new ticket, and can never touch a claim, however
/// late it comes (net/PROTOCOL.md). A Cancel or a Release would give up a claim that has the ticket.
async fn spend(
    entry: &Asker,
    token: SessionToken,
    session: SessionId,
    ticket: Ticket,
) -> Result<(), Problem> {
    let answer =
        entry.call(with_token(token, Request::FinishRun { session, ticket, holds: ticket, status: 0 })).await;
    let Err(problem) = answer else { return Err(Problem::unexpected()) };
    match problem.facts.outcome {
        // Now, or by an earlier try. If that try was for another key, the ticket is spent in the part of this one too.
        Some(Outcome::Refused | Outcome::Unknown) => Ok(()),
        // A cluster without digests of writes says this. Passed on, it would count as a success.
        Some(Outcome::Done) => Err(Refusal::TicketMismatch { ticket }.into()),
        _ => Err(problem),
    }
}

/// Sends what names no key to all parts, each of which finishes the ticket, and answers as the one that has the claim.
pub(super) async fn ask_all(
    entry: &Asker,
    session: &Session,
    ticket: Ticket,
    request: impl Fn(SessionId) -> Request,
) -> Result<Reply, Problem> {
    let ask = |part| entry.call(with_token(session.token(), request(part)));
    if !has_several_parts(session) {
        return ask(session.id()).await.map(|answer| answer.reply);
    }
    let answers = Box::pin(join_all(session.parts().map(ask))).await;
    combine(answers.into_iter().map(|answer| answer.map(|answer| answer.reply)), ticket)
}

/// The answer that stands for the session. No part's refusal may hide that another part has done a write.
fn combine(answers: impl Iterator<Item = Result<Reply, Problem>>, ticket: Ticket) -> Result<Reply, Problem> {
    let mut done = None;
    let answers = answers.inspect(|answer| {
        if matches!(answer, Ok(Reply::Finished { outcome: palisade_types::Outcome::Done, .. }))
            || answer.as_ref().is_err_and(|problem| problem.is_done(ticket))
        {
            done = Some(answer.clone());
        }
    });
    let answer = answers.max_by_key(|answer| Weight::of(answer, ticket)).ok_or_else(Problem::unexpected)?;
    match (Weight::of(&answer, ticket), done) {
        (Weight::Ended, Some(done)) => done,
        (Weight::Rejected, Some(_)) => {
            answer.map_err(|problem| Problem::new(Code::Unavailable, problem.detail))
        }
        _ => answer,
    }
}

/// Which answer of the parts stands for the session: the last of these.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    /// `holds` is finished, as it is in all parts but one even while its grant lasts.
    OfGrant(News),
    OfRequest(News),
    /// The other parts live until they expire, and a write can land there until they have finished its ticket.
    Ended,
    /// A part has not finished the ticket, so the caller must repeat the request.
    Rejected,
    /// The same, and the request may have taken effect there.
    Unanswered,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum News {
    Spent,
    Forgotten,
    /// Also what a release makes of a ticket that a part has never seen.
    Cancelled,
    Problem,
    Outcome,
}

impl Weight {
    fn of(answer: &Result<Reply, Problem>, ticket: Ticket) -> Weight {
        let news = |outcome| match outcome {
            Outcome::Refused => News::Spent,
            Outcome::Unknown => News::Forgotten,
            Outcome::Cancelled => News::Cancelled,
            _ => News::Outcome,
        };
        let Problem { code, facts, .. } = match answer {
            Ok(Reply::Finished { outcome, .. }) => return Weight::OfRequest(news((*outcome).into())),
            Ok(_) => return Weight::Unanswered,
            Err(problem) => problem,
        };
        match (code, facts.outcome) {
            (Code::SessionEnded | Code::ClusterReset, _) => Weight::Ended,
            (Code::NotYet | Code::TooManyRequests | Code::Unauthenticated, _) => Weight::Rejected,
            (Code::Unavailable, _) => Weight::Unanswered,
            (_, Some(outcome)) if facts.ticket == Some(ticket.0) => Weight::OfRequest(news(outcome)),
            (_, Some(outcome)) => Weight::OfGrant(news(outcome)),
            (_, None) => Weight::OfRequest(News::Problem),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Cause;
    use palisade_types::Outcome::{Cancelled, Done, Forced, Refused, Unknown};

    use super::*;

    #[test]
    fn a_write_that_one_part_has_done_is_never_reported_as_refused() {
        let (session, ticket) = (SessionId::default(), Ticket(2));
        let done = Reply::Finished { session, ticket, outcome: Done };
        let beside =
            |other| combine([Ok(done.clone()), Err(other)].into_iter(), ticket).map_err(|it| it.code);
        for code in [Code::TooManyRequests, Code::Unauthenticated, Code::NotYet] {
            assert_eq!(beside(Problem::new(code, "")), Err(Code::Unavailable));
        }
        for code in [Code::SessionEnded, Code::NotAllowed, Code::LimitReached] {
            assert_eq!(beside(Problem::new(code, "")), Ok(done.clone()));
        }
    }

    #[test]
    fn no_answer_of_a_part_that_has_only_spent_a_ticket_hides_that_of_another() {
        let (session, ticket, holds) = (SessionId::default(), Ticket(2), Ticket(1));
        let over = |ticket, outcome| Err(Refusal::TicketFinished { ticket, outcome }.into());
        let ok = |outcome| Ok(Reply::Finished { session, ticket, outcome });
        let ended = Err(Refusal::SessionEnded { session, cause: Cause::Closed }.into());
        for (weaker, stronger) in [
            (over(holds, Unknown), over(holds, Forced)),
            (over(holds, Refused), over(holds, Cancelled)),
            // A repeat of a write that was refused: the grant may well last.
            (over(holds, Unknown), over(ticket, Refused)),
            (over(ticket, Refused), Err(Problem::new(Code::LimitReached, ""))),
            (over(ticket, Refused), over(ticket, Done)),
            (over(ticket, Cancelled), Err(Refusal::TicketMismatch { ticket }.into())),
            (ok(Unknown), ok(Cancelled)),
            (ok(Cancelled), ok(Forced)),
            (ok(Done), Err(Problem::busy("it is busy"))),
            (ok(Cancelled), ended.clone()),
            (ended, Err(Problem::busy("it is busy"))),
            (Err(Problem::busy("it is busy")), Err(Problem::stopping())),
        ] {
            assert!(Weight::of(&weaker, ticket) < Weight::of(&stronger, ticket), "{weaker:?} {stronger:?}");
        }
    }
}
