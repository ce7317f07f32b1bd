//! `sim`: runs seeds of the simulator, replays one with its story, hunts a bug.
//!
//! ```text
//! sim --seed N [--profile P] [--raft | --shards | --disasters] [--cores N] [--mutant M] [--trace]
//! sim --seeds A..B [--profile P] [--raft | --shards | --disasters] [--cores N] [--mutant M] [--threads T] [--outcomes]
//! ```
//! Exit code: 0 no rule broken, 64 usage, 127 something panicked, 128 no progress, 129 a wrong result.

use std::process::ExitCode;

use palisade_sim::check::tally::Totals;
use palisade_sim::options::Profile;
use palisade_sim::report::Report;
use palisade_sim::runner::{Job, Scope, run, run_all, threads};
use palisade_sim::trace::Story;
use palisade_types::Mutant;

const USAGE: &str = "usage: sim (--seed N | --seeds A..B) [--profile NAME] [--raft | --shards | --disasters] \
                     [--cores N] [--mutant NAME] [--trace] [--threads N] [--outcomes]";

struct Args {
    from: u64,
    to: u64,
    profile: Profile,
    scope: Scope,
    mutant: Option<Mutant>,
    cores: Option<u16>,
    trace: bool,
    threads: usize,
    /// Show how often each command and request got each answer, and how often each rule was checked.
    outcomes: bool,
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<Args> {
    let mut args = Args {
        from: 0,
        to: 0,
        profile: Profile::Swarm,
        scope: Scope::Cluster,
        mutant: None,
        cores: None,
        trace: false,
        threads: threads(),
        outcomes: false,
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seed" => {
                args.from = words.next()?.parse().ok()?;
                args.to = args.from + 1;
            }
            "--seeds" => {
                let range = words.next()?;
                let (from, to) = range.split_once("..")?;
                (args.from, args.to) = (from.parse().ok()?, to.parse().ok()?);
            }
            "--profile" => args.profile = Profile::parse(&words.next()?)?,
            "--mutant" => args.mutant = Some(Mutant::parse(&words.next()?)?),
            "--threads" => args.threads = words.next()?.parse().ok()?,
            "--cores" => args.cores = Some(words.next()?.parse().ok().filter(|cores| *cores > 0)?),
            "--raft" => args.scope = Scope::Raft,
            "--shards" => args.scope = Scope::Shards,
            "--disasters" => args.scope = Scope::Disasters,
            "--trace" => args.trace = true,
            "--outcomes" => args.outcomes = true,
            _ => return None,
        }
    }
    (args.from < args.to).then_some(args)
}

fn main() -> ExitCode {
    let Some(args) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}\nprofiles: {}", Profile::ALL.map(Profile::name).join(" "));
        return ExitCode::from(64);
    };
    let job =
        |seed| Job { scope: args.scope, profile: args.profile, seed, mutant: args.mutant, cores: args.cores };
    if args.to - args.from == 1 {
        let job = job(args.from);
        if args.trace && matches!(args.scope, Scope::Cluster | Scope::Raft) {
            println!("{}", job.options());
        }
        let outcome = run(job, if args.trace { Story::Print } else { Story::No });
        return tell(&[(job, outcome)]);
    }
    let jobs: Vec<Job> = (args.from..args.to).map(job).collect();
    let ended = run_all(&jobs, args.threads);
    if args.outcomes {
        let reports = ended.iter().filter_map(|(_, outcome)| outcome.as_ref().ok());
        print!("{}", reports.clone().map(|report| report.coverage).sum::<Totals>().table());
        let (outcomes, served) = Report::counts(reports);
        for ((what, answer), times) in outcomes.into_iter().chain(served) {
            println!("{times:>9}  {what}: {answer}");
        }
    }
    tell(&ended)
}

fn tell(ended: &[palisade_sim::runner::Ended]) -> ExitCode {
    let mut code = 0;
    for (job, outcome) in ended {
        match outcome {
            Ok(report) => println!("{report}"),
            Err(failure) => {
                println!("seed {} FAILED: {failure}\n  replay: {job}", job.seed);
                code = failure.exit_code();
            }
        }
    }
    ExitCode::from(code)
}
