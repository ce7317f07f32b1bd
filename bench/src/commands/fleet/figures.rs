//! The figures of a round and of all rounds, and their layouts.

use std::collections::BTreeMap;

use super::Options;
use super::messages::{HolderOutcome, WorkerOutcome};
use crate::measure::histogram;
use crate::report::{Report, host, latency_ms, quantile_ms, report, within};

const LATENCY: &str = "{acquires:5} acquires, p50 {p50_ms:ms}, p99 {p99_ms:ms}, max {max_ms:ms}";
const CPU: &str = "in {seconds:.1} s: leader {leader_cpu_s:.2} s, followers {followers_cpu_s:.2} s, \
    clients {clients_cpu_s:.2} s; strangers {strangers_cores:.2} cores";

pub(super) struct Round {
    pub(super) holders: HolderOutcome,
    pub(super) workers: WorkerOutcome,
    /// What the parent has measured.
    pub(super) cluster: Report,
}

impl Round {
    /// Those of the workers included.
    pub(super) fn sessions_lost(&self) -> u64 {
        self.holders.sessions_lost.values().sum::<u64>() + self.workers.sessions_lost
    }

    pub(super) fn locks_lost(&self) -> u64 {
        self.holders.locks_lost.values().sum()
    }

    fn figures(&self) -> Report {
        let Round { holders, workers, cluster } = self;
        let latency = |micros: &[u64]| latency_ms(&histogram(micros.iter().copied()));
        let renewed = histogram(holders.renewed_us.iter().copied());
        cluster.clone().and(report! {
            "sessions_lost": self.sessions_lost(),
            "locks_lost": self.locks_lost(),
            "lost_before_the_kill": holders.lost_before,
            "session_reasons": holders.sessions_lost,
            "lock_reasons": holders.locks_lost,
            "renewed": renewed.len(),
            "renewed_first_ms": quantile_ms(&renewed, 0.0),
            "renewed_median_ms": quantile_ms(&renewed, 0.5),
            "renewed_last_ms": quantile_ms(&renewed, 1.0),
            "least_left_ms": holders.least_left_us.map(|us| us as f64 / 1e3),
            "others_before": latency(&workers.before),
            "others_between": latency(&workers.between),
            "others_after": latency(&workers.after),
            "others_meanwhile": latency(&workers.meanwhile),
            "others_unanswered": workers.unanswered,
            "others_sessions_lost": workers.sessions_lost,
        })
    }

    pub(super) fn text(&self, options: &Options) -> String {
        let figures = self.figures();
        let early = figures.text(", {lost_before_the_kill} of them before the kill");
        let left = figures.number("least_left_ms").map(|ms| {
            let percent = ms / options.ttl.as_secs_f64() / 10.0;
            figures.text(&format!("; least left of a lease {{least_left_ms:ms}} ({percent:.0} % of the TTL)"))
        });
        let remarks = report! {
            "sessions": options.sessions(),
            "clients": options.clients,
            "early": if self.holders.lost_before > 0 { &early } else { "" },
            "why_sessions": reasons(&self.holders.sessions_lost),
            "why_locks": reasons(&self.holders.locks_lost),
            "left": left.unwrap_or_default(),
        };
        let lines = [
            "{sessions} sessions of {clients} clients held their locks after {opened_s:.1} s",
            "\n  standbys {standbys} after {stood_by_s:.1} s; the leader has {leader_mb:.0} MB, a follower {follower_mb:.0} MB",
            "\n  lost     {sessions_lost} sessions{early}{why_sessions}",
            "\n           {locks_lost} locks{why_locks}",
            "\n  leader   another after {leader_after_ms:.0} ms, {terms} terms later",
            "\n  renewed  {renewed} sessions: first {renewed_first_ms:ms}, median {renewed_median_ms:ms}, \
             last {renewed_last_ms:ms} after the kill{left}",
            &format!("\n  others   before   {}", within("others_before", LATENCY)),
            &format!("\n           between  {}", within("others_between", LATENCY)),
            &format!("\n           after    {}", within("others_after", LATENCY)),
            "; {others_unanswered} unanswered, {others_sessions_lost} sessions lost",
            &format!("\n           meanwhile{}", within("others_meanwhile", LATENCY)),
            " (connected, until all were back)",
            &format!("\n  CPU      before   {}", within("work_before", CPU)),
            &format!("\n           since    {}", within("work_since", CPU)),
            "\n  sockets  survivors accepted {connections_accepted}, shed {connections_shed}, made {handshakes} handshakes",
        ];
        figures.and(remarks).text(&lines.concat())
    }
}

fn reasons(lost: &BTreeMap<String, u64>) -> String {
    let reasons: Vec<String> = lost.iter().map(|(reason, n)| format!("{n}: {reason}")).collect();
    if reasons.is_empty() { String::new() } else { format!(" ({})", reasons.join("; ")) }
}

/// Of the workers' acquires in all rounds together: one round may have too few.
fn pooled(rounds: &[Round]) -> Report {
    let p99 = |which: fn(&WorkerOutcome) -> &Vec<u64>| {
        quantile_ms(&histogram(rounds.iter().flat_map(|round| which(&round.workers)).copied()), 0.99)
    };
    report! { "others_before_p99_ms": p99(|w| &w.before), "others_meanwhile_p99_ms": p99(|w| &w.meanwhile) }
}

/// All rounds in two lines.
pub(super) fn summary(rounds: &[Round]) -> String {
    let each =
        |layout| rounds.iter().map(|round| round.figures().text(layout)).collect::<Vec<_>>().join(", ");
    format!(
        "sessions lost: {}; last renewed after: {}; p99 of others after: {}; of those connected meanwhile: {}\n\
         p99 of others in all rounds: {}",
        each("{sessions_lost}"),
        each("{renewed_last_ms:ms}"),
        each("{others_after.p99_ms:ms}"),
        each("{others_meanwhile.p99_ms:ms}"),
        pooled(rounds).text("before {others_before_p99_ms:ms}, meanwhile {others_meanwhile_p99_ms:ms}"),
    )
}

pub(super) fn all(options: &Options, rounds: &[Round]) -> Report {
    pooled(rounds).and(report! {
        "clients": options.clients,
        "sessions": options.sessions(),
        "ttl_s": options.ttl.as_secs_f64(),
        "tls": options.tls,
        "busy_threads": options.busy,
        "clients_yield": options.clients_yield,
        "others": options.others,
        "rate": options.rate,
        "rounds": rounds.iter().map(Round::figures).collect::<Vec<_>>(),
        "host": host(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(workers: WorkerOutcome) -> Round {
        let lost = BTreeMap::from([("silence".to_owned(), 2)]);
        let holders = HolderOutcome {
            renewed_us: vec![1_500, 1_400],
            least_left_us: Some(900_000),
            sessions_lost: lost.clone(),
            locks_lost: lost,
            lost_before: 0,
        };
        Round { holders, workers, cluster: report! {} }
    }

    #[test]
    fn sessions_of_workers_are_lost_sessions_too() {
        let round = round(WorkerOutcome { sessions_lost: 1, ..WorkerOutcome::default() });
        assert_eq!((round.sessions_lost(), round.locks_lost()), (3, 2));
        assert!(summary(&[round]).starts_with("sessions lost: 3; last renewed after: 1.50 ms"));
    }

    #[test]
    fn the_p99_of_all_rounds_is_that_of_their_acquires_together() {
        let with = |meanwhile| round(WorkerOutcome { meanwhile, ..WorkerOutcome::default() });
        let rounds = [with(vec![9_000]), with([vec![1_000; 97], vec![2_000, 3_000]].concat())];
        assert!(summary(&rounds).ends_with("in all rounds: before none, meanwhile 3.00 ms"));
    }

    #[test]
    fn json_says_what_was_lost_and_null_where_there_is_nothing() {
        let figures = round(WorkerOutcome::default()).figures();
        let names = ["session_reasons.silence", "renewed_first_ms", "least_left_ms", "others_before.p99_ms"];
        assert_eq!(names.map(|name| figures.number(name)), [Some(2.0), Some(1.4), Some(900.0), None]);
    }
}
