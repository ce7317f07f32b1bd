//! Tells clients that are shut out from a mistyped token, and from a token that was revoked on purpose.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use palisade_types::health::{Reason, Trouble};
use palisade_types::problem::Severity;
use palisade_types::{Diagnostic, Explain, Time};

use super::lock;

/// There is a problem while the last [`OCCASIONS`] are no older than this.
const WINDOW: Duration = Duration::from_secs(30);
const OCCASIONS: usize = 3;
/// One command makes several connections. Refusals that are closer than this are one occasion.
const APART: Duration = Duration::from_secs(1);
/// So many different tokens that keep being refused suggest a wrong token file on all nodes. One client in the middle of
/// a rotation has two.
const TOKENS_OF_INCIDENT: usize = 3;
/// The most unknown tokens that are told apart. The others count together.
const TOKENS_MAX: usize = 256;

/// The last occasions on which a client was refused, newest first, with the client's address and the cause.
type Occasions = VecDeque<(Time, IpAddr, Diagnostic)>;

/// By the fingerprint of an unknown token, and under `None` for every other cause.
#[derive(Debug, Default)]
pub(crate) struct RefusedClients(Mutex<BTreeMap<Option<u64>, Occasions>>);

impl RefusedClients {
    pub(crate) fn note(&self, now: Time, from: IpAddr, why: impl Explain, unknown_token: Option<u64>) {
        let mut all = lock(&self.0);
        let key = unknown_token.filter(|_| all.len() < TOKENS_MAX || all.contains_key(&unknown_token));
        let last = all.entry(key).or_default();
        if last.front().is_none_or(|(at, ..)| now >= *at + APART) {
            // The cause may quote a stranger's certificate, and ends up in terminals.
            let (why, clean) = (why.explain(), |text: &str| text.replace(char::is_control, " "));
            let why = clean(why.message()).with_hints(why.hints().iter().map(|hint| clean(hint)));
            last.push_front((now, from.to_canonical(), why));
            last.truncate(OCCASIONS);
        }
    }

    /// A token that no member accepts was most likely revoked, so its clients cause only a warning.
    pub(crate) fn trouble(
        &self,
        now: Time,
        is_accepted_elsewhere: impl Fn(u64) -> bool,
    ) -> Option<(Severity, Trouble)> {
        let mut all = lock(&self.0);
        let is_recent = |last: &Occasions, nth| last.get(nth).is_some_and(|(at, ..)| now < *at + WINDOW);
        all.retain(|_, last| is_recent(last, 0));
        let repeated: Vec<_> = all.iter().filter(|(_, last)| is_recent(last, OCCASIONS - 1)).collect();
        let incident = repeated.iter().find(|(token, _)| token.is_none_or(&is_accepted_elsewhere));
        let (_, from, why) = incident.or(repeated.first())?.1.front()?;
        let is_incident = incident.is_some() || repeated.len() >= TOKENS_OF_INCIDENT;
        let text = why.context(format!("clients keep being refused, most recently at {from}"));
        Some((
            if is_incident { Severity::Refusing } else { Severity::Warning },
            Reason::Credentials.because(text),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_burst_of_refusals_is_no_problem_and_repeated_ones_are_until_they_stop() {
        let refused = RefusedClients::default();
        let shown = [0, 10, 20, 30, 5_000, 10_000].map(Time::from_millis).map(|now| {
            refused.note(now, [192, 0, 2, 1].into(), "expired", None);
            refused.trouble(now, |_| false).is_some()
        });
        assert_eq!(shown, [false, false, false, false, false, true]);
        assert_eq!(refused.trouble(Time::ZERO + WINDOW, |_| false), None);
    }

    #[test]
    fn a_token_that_no_member_accepts_is_only_a_warning_and_hides_no_incident() {
        const ACCEPTED_ELSEWHERE: u64 = 9;
        for (causes, severity, named) in [
            (&[Some(1)][..], Severity::Warning, "Some(1)"),
            (&[Some(1), Some(2)], Severity::Warning, "Some(1)"),
            (&[Some(1), Some(2), Some(3)], Severity::Refusing, "Some(1)"),
            (&[Some(1), Some(ACCEPTED_ELSEWHERE)], Severity::Refusing, "Some(9)"),
            (&[Some(1), None], Severity::Refusing, "None"),
        ] {
            let refused = RefusedClients::default();
            for at in [0, 1_000, 2_000].map(Time::from_millis) {
                causes.iter().for_each(|it| refused.note(at, [192, 0, 2, 1].into(), format!("{it:?}"), *it));
            }
            let found = refused.trouble(Time::from_millis(2_000), |it| it == ACCEPTED_ELSEWHERE).unwrap();
            assert!(
                found.0 == severity && found.1.text.to_string().ends_with(named),
                "{causes:?}: {found:?}"
            );
        }
    }
}
