//! The tables, as Markdown. What was not measured has no row, and a table without rows is left out.

use super::OLD;
use super::loads::GROWTH;
use super::rounds::{Lines, RATE, Rounds, number};
use crate::commands::compare::PALISADE;
use crate::report::Spread;

pub(super) const SYSTEMS: [&str; 4] = [PALISADE, "etcd", "ZooKeeper", "Redis"];

const SERVER_CPU: &str = "server_cpu_us_per_op";
const CONSENSUS_CPU: &str = "consensus_cpu_us_per_op";

/// A workload of `compare`.
pub(super) struct Work {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    /// The figure that is compared.
    pub(super) figure: &'static str,
}

const fn work(name: &'static str, label: &'static str) -> Work {
    Work { name, label, figure: RATE }
}

pub(super) const WATCH: &str = "watch-2000x20";

pub(super) const WORKS: [Work; 8] = [
    work("new-1000x4", "New keys, 1,000 sessions, cycles/s"),
    work("client-new-1000x1", "New keys, 1,000 tasks on one Rust client, cycles/s"),
    Work { figure: "p50_us", ..work("new-1", "New keys, one session, median acquire in ms") },
    work("cycle-1000x4", "Reused keys, 1,000 sessions, cycles/s"),
    work("cycle-1000", "The same with a connection each, cycles/s"),
    work("contend-32", "32 waiters for one key, hand-overs/s"),
    work("read-256", "256 readers, a connection each, reads/s"),
    work("write-1000x1", "Compare-and-set, 1,000 tasks on one Rust client, writes/s"),
];

/// A work and a system.
type Side = (&'static str, &'static str);

/// What is compared, by which figure, and the two sides.
const COSTS: [(&str, &str, Side, Side); 14] = [
    (
        "100 busy sessions, with idle ones and without: cycles/s",
        RATE,
        ("100", PALISADE),
        ("100-alone", PALISADE),
    ),
    ("The same: blocks/s", "blocks_per_s", ("100", PALISADE), ("100-alone", PALISADE)),
    ("The same in the old build: cycles/s", RATE, ("100", OLD), ("100-alone", OLD)),
    ("The same in the old build: blocks/s", "blocks_per_s", ("100", OLD), ("100-alone", OLD)),
    ("1,000 sessions, this build and the old one: cycles/s", RATE, ("advisory", PALISADE), ("advisory", OLD)),
    ("The same: blocks/s", "blocks_per_s", ("advisory", PALISADE), ("advisory", OLD)),
    ("The same: CPU of the nodes, us a cycle", SERVER_CPU, ("advisory", PALISADE), ("advisory", OLD)),
    (
        "Fenced and advisory locks: CPU of the nodes, us a cycle",
        SERVER_CPU,
        ("fenced", PALISADE),
        ("advisory", PALISADE),
    ),
    (
        "Signed and unsigned fences, 15,000/s on three cores: CPU of the consensus thread, us a cycle",
        CONSENSUS_CPU,
        ("signed", PALISADE),
        ("unsigned", PALISADE),
    ),
    (
        "`palisade lock --advisory k -- true`, this build and the old one: ms",
        "ms",
        ("lock", PALISADE),
        ("lock", OLD),
    ),
    ("That command and `etcdctl lock k true`: ms", "ms", ("lock", PALISADE), ("lock", "etcd")),
    ("`palisade --version`, this build and the old one: ms", "ms", ("version", PALISADE), ("version", OLD)),
    (
        "Mutual TLS and plain, 1,000 sessions over 4 connections: cycles/s",
        RATE,
        ("tls-4", PALISADE),
        ("plain-4", PALISADE),
    ),
    ("The same with a connection each: cycles/s", RATE, ("tls-each", PALISADE), ("plain-each", PALISADE)),
];

pub(super) fn render(lines: &Lines) -> String {
    let mut text = [machine, peers, clients, watchers, failover, costs, growth]
        .map(|section: fn(&Lines) -> String| section(lines))
        .concat();
    if lines.0.iter().any(|line| line.get("warm") == false) {
        text += "ZooKeeper was still compiling after its warm-up of two minutes: it can do better.\n\n";
    }
    if text.contains('†') {
        text += "† Other work disturbed every round of this.\n\n";
    }
    let failures: String =
        lines.texts("failed").map(|why| format!("- {}\n", why.replace('\n', "\n  "))).collect();
    if failures.is_empty() { text } else { format!("{text}## Not measured\n\n{failures}") }
}

/// The columns of `head` are separated by bars.
fn table(title: &str, head: &str, rows: impl Iterator<Item = Vec<String>>) -> String {
    let rows: String = rows.map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    let rule = "---|".repeat(head.split('|').count());
    if rows.is_empty() { rows } else { format!("## {title}\n\n| {head} |\n|{rule}\n{rows}\n") }
}

/// A label and these figures, if there are rounds.
fn row(label: &str, rounds: &Rounds<'_>, figures: &[&str]) -> Option<Vec<String>> {
    let cells = figures.iter().map(|figure| rounds.show(figure));
    (!rounds.0.is_empty()).then(|| [label.to_owned()].into_iter().chain(cells).collect())
}

fn machine(lines: &Lines) -> String {
    let (Some(setting), Some(last)) =
        (lines.0.first().filter(|line| line.get("host").is_string()), lines.0.last())
    else {
        return String::new();
    };
    let version = |system: &&str| {
        let line =
            lines.0.iter().find(|line| line.get("system") == *system && line.get("version").is_string())?;
        Some(line.text(", {system} {version}"))
    };
    let peers: String = SYSTEMS[1..].iter().filter_map(version).collect();
    let changed = if setting.get("changed") == true { " with changes" } else { "" };
    let count = |counted: bool| lines.0.iter().filter(|line| line.get("counted") == counted).count();
    let stolen = Spread::over(&lines.0, "steal_cores");
    format!(
        "## Machine and method\n\n{}{changed}{peers}.\n{}- The run took {} s. Of its measurements {} count, and other work \
         disturbed {}.\n- Cores stolen by the hypervisor: {} in the median, {} at most.\n\n",
        setting.text("- {date}: {host}.\n- {palisade}, commit `{commit}`"),
        setting.text(
            "- Medians of {rounds} rounds by turns, each {duration:.1} s ({new_keys_duration:.1} s on new keys) after a \
             warm-up of {warmup:.1} s, beside {idle} idle sessions.\n"
        ),
        last.get("at_s"),
        count(true),
        count(false),
        number(stolen.map(|cores| cores.median)),
        number(stolen.map(|cores| cores.max)),
    )
}

fn peers(lines: &Lines) -> String {
    let row = |work: &Work| {
        let (&Work { label, figure, .. }, all) = (work, SYSTEMS.map(|system| lines.of(work.name, system)));
        let medians = Spread::of(all.iter().filter_map(|rounds| rounds.median(figure)))?;
        let best = if figure == RATE { medians.max } else { medians.min };
        let cell = |rounds: &Rounds<'_>| {
            let [main, p99, cpu] = [figure, "p99_us", SERVER_CPU].map(|figure| rounds.show(figure));
            match rounds.median(figure) {
                None => main,
                Some(median) if median == best => format!("**{main}** ({p99}; {cpu})"),
                Some(_) => format!("{main} ({p99}; {cpu})"),
            }
        };
        let ratio = |(peer, name)| Some(format!("{} × {name}", number(Some(all[0].ratio(peer, figure)?))));
        let ratios: Vec<String> = all.iter().zip(SYSTEMS).skip(1).filter_map(ratio).collect();
        Some([vec![label.to_owned()], all.iter().map(cell).collect(), vec![ratios.join(", ")]].concat())
    };
    let head =
        format!("Workload (p99 in ms; CPU of the servers in us) | {} | Palisade is", SYSTEMS.join(" | "));
    table("Beside the peers", &head, WORKS.iter().filter_map(row))
}

fn clients(lines: &Lines) -> String {
    let figures = ["generator_cpu_us_per_op", "allocations_per_op", "allocated_bytes_per_op"];
    let rows =
        SYSTEMS.iter().filter_map(|system| row(system, &lines.of("client-new-1000x1", system), &figures));
    table("What a cycle costs the client", "1,000 tasks on one thread | CPU, us | Allocations | Bytes", rows)
}

fn watchers(lines: &Lines) -> String {
    let sides = ["leader", "all nodes"].into_iter().flat_map(|at| [(SYSTEMS[0], at), (SYSTEMS[1], at)]);
    let figures = ["p50_us", "to_last_p50_us", SERVER_CPU];
    let rows = sides
        .filter_map(|(system, at)| row(&format!("{system}, {at}"), &lines.at(WATCH, system, at), &figures));
    let head =
        "2,000 watchers of a key, at | Median delay, ms | To the last, ms | CPU of the servers, us an event";
    table("Watchers", head, rows)
}

fn failover(lines: &Lines) -> String {
    let figures = ["kill.p50_ms", "kill.max_ms", "stop.p50_ms", "stop.max_ms"];
    let systems = lines
        .0
        .iter()
        .filter(|line| line.get("work") == "failover")
        .filter_map(|line| line.get("system").as_str());
    let faults = lines.0.first().and_then(|setting| setting.number("faults")).unwrap_or_default();
    let head = format!(
        "Without a grant, in ms; {faults} faults of each kind | SIGKILL, median | Worst | SIGSTOP, median | Worst"
    );
    table(
        "Failover",
        &head,
        systems.filter_map(|system| row(system, &lines.of("failover", system), &figures)),
    )
}

fn costs(lines: &Lines) -> String {
    let rows = COSTS.iter().filter_map(|&(label, figure, first, second)| {
        let [first, second] = [first, second].map(|(work, system)| lines.of(work, system));
        row(label, &second, &[figure])?;
        Some(
            [row(label, &first, &[figure])?, vec![second.show(figure), number(first.ratio(&second, figure))]]
                .concat(),
        )
    });
    table("What things cost", "Two set-ups by turns | First | Second | Ratio", rows)
}

fn growth(lines: &Lines) -> String {
    let base = lines.of(GROWTH[0].name, PALISADE);
    let rows = GROWTH.iter().filter_map(|setup| {
        let rounds = lines.of(setup.name, PALISADE);
        let cells = row(setup.name, &rounds, &[RATE, "p50_us", "p99_us", SERVER_CPU, "errors"])?;
        Some([cells, vec![number(rounds.ratio(&base, RATE))]].concat())
    });
    table(
        "Growth",
        "Load | Cycles/s | p50, ms | p99, ms | CPU of the nodes, us | Requests put off | Rate, of the first row",
        rows,
    )
}

#[cfg(test)]
mod tests {
    use super::super::loads;
    use super::*;
    use crate::commands::compare::preset;
    use crate::report::report;

    #[test]
    fn every_row_names_something_that_is_measured() {
        assert!(WORKS.iter().all(|work| preset(work.name).is_ok()));
        for (_, figure, (first, _), (second, _)) in COSTS {
            let is_load = |name| {
                preset(name).is_ok() || loads::COSTS.iter().chain(&loads::TLS).any(|setup| setup.name == name)
            };
            assert_eq!([first, second].map(is_load), [figure != "ms"; 2], "{first} {second}");
        }
    }

    #[test]
    fn the_best_is_bold_whoever_it_is_and_what_was_not_measured_has_no_row() {
        let line = |(work, system, rate, p50): (&str, &str, u32, u32)| {
            report! { "work": work, "system": system, "round": 1, RATE: rate, "p50_us": p50, "p99_us": 4000, SERVER_CPU: 7 }
        };
        let lines = [
            ("cycle-1000", PALISADE, 3000, 1),
            ("cycle-1000", "etcd", 1000, 1),
            ("new-1", PALISADE, 9, 500),
            ("new-1", "Redis", 1, 250),
        ];
        let text = render(&Lines(lines.map(line).to_vec()));
        assert!(text.contains("| **3,000** (4.0; 7.0) | 1,000 (4.0; 7.0) | – | – | 3.0 × etcd |"), "{text}");
        assert!(text.contains("| 0.50 (4.0; 7.0) | – | – | **0.25** (4.0; 7.0) | 2.0 × Redis |"), "{text}");
        assert_eq!((text.matches("## ").count(), text.matches("\n|").count()), (1, 4), "{text}");
    }
}
