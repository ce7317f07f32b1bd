//! What the rounds showed, for people and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use serde_json::{Value, json};

use super::FailoverOptions;
use super::looks::Work;
use super::messages::{Fared, Held};
use crate::report::host;

/// What one round showed.
pub(super) struct Round {
    /// How long it took until all sessions held their locks.
    pub(super) opened: Duration,
    /// From the kill until another node led.
    pub(super) led_after: Duration,
    /// What became of the sessions that held locks.
    pub(super) held: Held,
    /// How the others fared.
    pub(super) fared: Fared,
    /// The work of nodes and clients before the kill, and since then.
    pub(super) before: Work,
    pub(super) after: Work,
}

/// Times in order, in microseconds.
struct Times(Vec<u64>);

impl Times {
    fn of(us: &[u64]) -> Times {
        let mut times = us.to_vec();
        times.sort_unstable();
        Times(times)
    }

    /// The time that this part of them does not exceed, in milliseconds; there is none of none.
    fn ms(&self, part: f64) -> Option<f64> {
        let nth = (part * self.0.len() as f64).ceil() as usize;
        self.0.get(nth.max(1) - 1).map(|us| *us as f64 / 1_000.0)
    }

    fn json(&self) -> Value {
        json!({
            "acquires": self.0.len(),
            "p50_ms": self.ms(0.5),
            "p99_ms": self.ms(0.99),
            "max_ms": self.ms(1.0),
        })
    }

    fn line(&self) -> String {
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|part| shown(self.ms(part)));
        format!("{:>5} acquires, p50 {p50}, p99 {p99}, max {max}", self.0.len())
    }
}

fn shown(ms: Option<f64>) -> String {
    match ms {
        None => "none".to_owned(),
        Some(ms) if ms < 100.0 => format!("{ms:.2} ms"),
        Some(ms) => format!("{ms:.0} ms"),
    }
}

fn reasons(lost: &BTreeMap<String, u64>) -> String {
    let reasons: Vec<String> = lost.iter().map(|(reason, n)| format!("{n}: {reason}")).collect();
    if reasons.is_empty() { String::new() } else { format!(" ({})", reasons.join("; ")) }
}

impl Work {
    fn line(&self) -> String {
        let Work { seconds, leader, followers, clients, .. } = self;
        let strangers = self.strangers.map_or("unknown".to_owned(), |cores| format!("{cores:.2} cores"));
        format!(
            "in {seconds:.1} s: leader {leader:.2} s, followers {followers:.2} s, clients {clients:.2} s; \
             strangers {strangers}"
        )
    }

    fn json(&self) -> Value {
        json!({
            "seconds": rounded(self.seconds),
            "leader_cpu_s": rounded(self.leader),
            "followers_cpu_s": rounded(self.followers),
            "clients_cpu_s": rounded(self.clients),
            "strangers_cores": self.strangers.map(rounded),
        })
    }
}

/// A thousandth is more than any of these figures is good for.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

impl Round {
    /// Sessions lost, those of the others included.
    pub(super) fn sessions_lost(&self) -> u64 {
        self.held.sessions_lost.values().sum::<u64>() + self.fared.sessions_lost
    }

    /// Locks lost.
    pub(super) fn locks_lost(&self) -> u64 {
        self.held.locks_lost.values().sum()
    }

    fn least_left_ms(&self) -> Option<f64> {
        self.held.least_left_us.map(|us| us as f64 / 1_000.0)
    }

    /// The round in a few lines.
    pub(super) fn text(&self, options: &FailoverOptions) -> String {
        let Round { held, fared, .. } = self;
        let renewed = Times::of(&held.renewed_us);
        let [first, median, last] = [0.0, 0.5, 1.0].map(|part| shown(renewed.ms(part)));
        let left = self.least_left_ms().map_or(String::new(), |ms| {
            let part = ms / options.ttl.as_secs_f64() / 10.0;
            format!("; least left of a lease {} ({part:.0} % of the TTL)", shown(Some(ms)))
        });
        let mut text = format!(
            "{} sessions of {} clients held their locks after {:.1} s\n",
            options.sessions(),
            options.clients,
            self.opened.as_secs_f64()
        );
        let mut row = |name: &str, value: String| {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "  {name:<8} {value}");
        };
        let early = if held.lost_before > 0 {
            format!(", {} of them before the kill", held.lost_before)
        } else {
            String::new()
        };
        row("lost", format!("{} sessions{early}{}", self.sessions_lost(), reasons(&held.sessions_lost)));
        row("", format!("{} locks{}", self.locks_lost(), reasons(&held.locks_lost)));
        row(
            "leader",
            format!("another after {:.0} ms, {} terms later", ms(self.led_after), self.after.terms),
        );
        row(
            "renewed",
            format!(
                "{} sessions: first {first}, median {median}, last {last} after the kill{left}",
                renewed.0.len()
            ),
        );
        row("others", format!("before   {}", Times::of(&fared.before).line()));
        row("", format!("between  {}", Times::of(&fared.between).line()));
        row(
            "",
            format!(
                "after    {}; {} unanswered, {} sessions lost",
                Times::of(&fared.after).line(),
                fared.unanswered,
                fared.sessions_lost
            ),
        );
        row("", format!("meanwhile{} (connected, until all were back)", Times::of(&fared.meanwhile).line()));
        row("CPU", format!("before   {}", self.before.line()));
        row("", format!("since    {}", self.after.line()));
        row("sockets", format!("survivors accepted {}, shed {}", self.after.accepted, self.after.shed));
        text.truncate(text.trim_end().len());
        text
    }

    fn json(&self) -> Value {
        let renewed = Times::of(&self.held.renewed_us);
        json!({
            "opened_s": rounded(self.opened.as_secs_f64()),
            "sessions_lost": self.sessions_lost(),
            "locks_lost": self.locks_lost(),
            "lost_before_the_kill": self.held.lost_before,
            "session_reasons": self.held.sessions_lost,
            "lock_reasons": self.held.locks_lost,
            "leader_after_ms": rounded(ms(self.led_after)),
            "terms": self.after.terms,
            "renewed": renewed.0.len(),
            "renewed_first_ms": renewed.ms(0.0),
            "renewed_median_ms": renewed.ms(0.5),
            "renewed_last_ms": renewed.ms(1.0),
            "least_left_ms": self.least_left_ms(),
            "others_before": Times::of(&self.fared.before).json(),
            "others_between": Times::of(&self.fared.between).json(),
            "others_after": Times::of(&self.fared.after).json(),
            "others_meanwhile": Times::of(&self.fared.meanwhile).json(),
            "others_unanswered": self.fared.unanswered,
            "others_sessions_lost": self.fared.sessions_lost,
            "work_before": self.before.json(),
            "work_since": self.after.json(),
            "connections_accepted": self.after.accepted,
            "connections_shed": self.after.shed,
        })
    }
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// The p99 of some of the others' acquires in all rounds together. One round may have too few.
fn p99_of_all(rounds: &[Round], which: fn(&Fared) -> &Vec<u64>) -> Option<f64> {
    Times::of(&rounds.iter().flat_map(|round| which(&round.fared)).copied().collect::<Vec<_>>()).ms(0.99)
}

/// All rounds in two lines.
pub(super) fn summary(rounds: &[Round]) -> String {
    let each = |of: &dyn Fn(&Round) -> String| rounds.iter().map(of).collect::<Vec<_>>().join(", ");
    format!(
        "sessions lost: {}; last renewed after: {}; p99 of others after: {}; of those connected meanwhile: {}\n\
         p99 of others in all rounds: before {}, meanwhile {}",
        each(&|r| r.sessions_lost().to_string()),
        each(&|r| shown(Times::of(&r.held.renewed_us).ms(1.0))),
        each(&|r| shown(Times::of(&r.fared.after).ms(0.99))),
        each(&|r| shown(Times::of(&r.fared.meanwhile).ms(0.99))),
        shown(p99_of_all(rounds, |fared| &fared.before)),
        shown(p99_of_all(rounds, |fared| &fared.meanwhile)),
    )
}

/// All of it on one line.
pub(super) fn json(options: &FailoverOptions, rounds: &[Round]) -> String {
    json!({
        "clients": options.clients,
        "sessions": options.sessions(),
        "ttl_s": options.ttl.as_secs_f64(),
        "tls": options.tls,
        "busy_threads": options.busy,
        "clients_yield": options.clients_yield,
        "others": options.others,
        "rate": options.rate,
        "rounds": rounds.iter().map(Round::json).collect::<Vec<_>>(),
        "others_before_p99_ms": p99_of_all(rounds, |fared| &fared.before),
        "others_meanwhile_p99_ms": p99_of_all(rounds, |fared| &fared.meanwhile),
        "host": host(),
    })
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_among_the_times() {
        let times = Times::of(&[3_000, 1_000, 4_000, 2_000]);
        assert_eq!(
            [0.0, 0.5, 0.99, 1.0].map(|part| times.ms(part)),
            [Some(1.0), Some(2.0), Some(4.0), Some(4.0)]
        );
        assert_eq!(Times::of(&[]).ms(0.5), None);
    }

    fn round() -> Round {
        let lost = |n| BTreeMap::from([("silence".to_owned(), n)]);
        let work = Work {
            seconds: 5.0,
            leader: 1.0,
            followers: 0.5,
            clients: 2.0,
            strangers: None,
            accepted: 40,
            shed: 3,
            terms: 1,
        };
        Round {
            opened: Duration::from_secs(2),
            led_after: Duration::from_millis(1_250),
            held: Held {
                renewed_us: vec![1_500_000, 1_400_000],
                least_left_us: Some(900_000),
                sessions_lost: lost(2),
                locks_lost: lost(2),
                lost_before: 0,
            },
            fared: Fared { after: vec![2_000], sessions_lost: 1, ..Fared::default() },
            before: work,
            after: work,
        }
    }

    #[test]
    fn sessions_of_others_are_lost_sessions_too() {
        let round = round();
        assert_eq!((round.sessions_lost(), round.locks_lost()), (3, 2));
        assert!(summary(&[round]).starts_with("sessions lost: 3; last renewed after: 1500 ms"));
    }

    #[test]
    fn the_p99_of_all_rounds_is_that_of_their_acquires_together() {
        let with = |meanwhile: Vec<u64>| Round { fared: Fared { meanwhile, ..Fared::default() }, ..round() };
        let rounds = [with(vec![9_000]), with([vec![1_000; 97], vec![2_000, 3_000]].concat())];
        assert!(summary(&rounds).ends_with("in all rounds: before none, meanwhile 3.00 ms"));
    }

    #[test]
    fn json_says_what_was_lost_and_null_where_there_is_nothing() {
        let json = round().json();
        assert_eq!(json["session_reasons"]["silence"], 2);
        assert_eq!(
            (json["renewed_first_ms"].as_f64(), json["least_left_ms"].as_f64()),
            (Some(1_400.0), Some(900.0))
        );
        assert_eq!(json["others_before"]["p99_ms"], Value::Null);
    }
}
