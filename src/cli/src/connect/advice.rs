//! What to do next when a call has failed: the cluster's errors say what is so, this says which
//! command helps.

use std::time::Duration;

use palisade_client::{CallError, Cause, Class, Refusal, UnavailableCause};
use palisade_types::time::Span;
use palisade_types::{BadRequestKind, Diagnostic, Explain};

/// That a cluster was not usable for so long.
pub(crate) fn unusable(waited: Duration) -> String {
    format!("no usable cluster within {}", Span::from(waited))
}

/// What was heard last, where a call has failed for want of a usable cluster and the node has not said itself what
/// there is to do.
pub(crate) fn outage(error: &CallError) -> Option<&Diagnostic> {
    match error {
        CallError::Unavailable { last, .. } if error.unavailable_cause() == Some(UnavailableCause::Other) => {
            Some(last)
        }
        _ => None,
    }
}

/// What a cluster of so many members does not do for whoever hopes it does.
pub(crate) fn even(members: usize) -> Option<Diagnostic> {
    let survives = |members: usize| members.saturating_sub(1) / 2;
    let (as_many, fewer) = (survives(members), members.checked_sub(1)?);
    (members.is_multiple_of(2) && members > 0).then(|| match as_many {
        0 => "a cluster of two nodes stops if either node fails"
            .hint("use three nodes to tolerate one failure"),
        _ => format!(
            "a cluster of {members} nodes tolerates the same number of failures ({as_many}) \
             as a cluster of {fewer}"
        )
        .hint("use an odd number of nodes"),
    })
}

/// The error, and what to do next where there is something to do.
pub(crate) fn text(error: &CallError) -> Diagnostic {
    if let (CallError::Unavailable { waited, .. }, Some(_)) = (error, outage(error)) {
        return unusable(*waited).into();
    }
    match next_step(error) {
        Some(step) => error.hint_instead(step),
        None => error.explain(),
    }
}

fn next_step(error: &CallError) -> Option<&'static str> {
    match error {
        CallError::Refused(refusal) => after_refusal(refusal),
        _ => None,
    }
}

fn after_refusal(refusal: &Refusal) -> Option<&'static str> {
    match refusal {
        Refusal::ClassMismatch { has: Class::Advisory } => Some(
            "lock the key with --advisory. To switch it to --resource NAME, release it and run `palisade retire KEY`",
        ),
        Refusal::ClassMismatch { has: Class::Fenced } => Some(
            "lock the key with --resource NAME. To switch it to --advisory, release it and run `palisade retire KEY`",
        ),
        Refusal::ClassMismatch { has: Class::Election } => Some(
            "use `palisade elect` for this key. To turn it into a lock, stop all candidates and run \
             `palisade retire KEY`",
        ),
        _ if refusal.is_other_kind() => Some(
            "use another key, or remove this one first. Remove a lasting key with `palisade delete`, and an \
             ephemeral key by stopping the process that put it",
        ),
        _ if refusal.bad_request_kind() == Some(BadRequestKind::Disruptive) => {
            Some("fix the problems that `palisade status` lists, or add --force to accept the risk")
        }
        Refusal::OwnedByOther { .. } => Some(
            "wait for that session to end. A session that is not renewed ends within its TTL. If you are \
             sure that its process is dead, run `palisade report-dead --session SESSION --evidence TEXT`",
        ),
        Refusal::SessionEnded { cause: Cause::Forgotten, .. } => {
            Some("run `palisade sessions` to list the live sessions")
        }
        Refusal::NotHeld { .. } | Refusal::NotAtEpoch { .. } | Refusal::InUse => {
            Some("run `palisade describe KEY` to see the holder and the current epoch")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_client::SessionId;

    fn says(error: &CallError, words: &[&str]) {
        let text = text(error).to_string();
        for word in words {
            assert!(text.contains(word), "{word:?} is not in: {text}");
        }
    }

    #[test]
    fn an_even_number_of_members_is_remarked_upon() {
        assert!([1, 3, 5, 7, 9].into_iter().all(|odd| even(odd).is_none()));
        assert!(even(2).is_some_and(|said| said.message().contains("stops if either node fails")));
        let four = "4 nodes tolerates the same number of failures (1) as a cluster of 3";
        assert!(even(4).is_some_and(|said| said.message().contains(four)));
    }

    #[test]
    fn whoever_meets_an_error_for_the_first_time_learns_what_to_do() {
        for has in [Class::Advisory, Class::Fenced] {
            let mismatch = CallError::Refused(Refusal::ClassMismatch { has });
            says(&mismatch, &[&has.to_string(), "--advisory", "--resource", "palisade retire"]);
        }
        let waited = Duration::from_secs(1);
        let refused = CallError::Unavailable { waited, last: "refused".into() };
        // What each endpoint says is asked for and added.
        assert_eq!(
            (text(&refused), outage(&refused)),
            ("no usable cluster within 1.0 s".into(), Some(&"refused".into()))
        );
        let full = CallError::Unavailable { waited, last: "a:7401: is full: 9 clients".into() };
        assert!(text(&full).to_string().ends_with("s: a:7401: is full: 9 clients"), "{}", text(&full));
        assert_eq!(outage(&full), None);
        let gone = Refusal::SessionEnded { session: SessionId::default(), cause: Cause::Forgotten };
        says(
            &CallError::Refused(gone.clone()),
            &["it never existed, or ended too long ago", "palisade sessions"],
        );
        assert!(!gone.to_string().contains("has ended"), "there may never have been one");
    }
}
