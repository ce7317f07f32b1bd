//! Runs seeds, one or many, and says how each ended. A panic anywhere in the code under test is an
//! outcome like any other.

use core::fmt;
use core::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

use palisade_types::{Mutant, Mutants};

use crate::check::Violation;
use crate::disasters::Disasters;
use crate::raft_only::raft_cluster::RaftCluster;
use crate::runs::options::{Options, Profile};
use crate::runs::report::Report;
use crate::runs::trace::Story;
use crate::sharded::Sharded;
use crate::world::World;

/// What is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Whole nodes and clients.
    Cluster,
    /// Raft alone.
    Raft,
    /// Several shards of one node each, and their clients. It has no profiles.
    Shards,
    /// Clusters that lose their data and come back. It has no profiles.
    Disasters,
}

/// A run to be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Job {
    /// What is simulated.
    pub scope: Scope,
    /// The kind of draw.
    pub profile: Profile,
    pub seed: u64,
    /// A bug to be switched on.
    pub mutant: Option<Mutant>,
    /// The cores of each node, unless the seed decides.
    pub cores: Option<u16>,
}

impl Job {
    /// A run of whole nodes without a bug.
    pub const fn new(profile: Profile, seed: u64) -> Job {
        Job { scope: Scope::Cluster, profile, seed, mutant: None, cores: None }
    }

    /// The same of Raft alone.
    pub fn raft(profile: Profile, seed: u64) -> Job {
        Job { scope: Scope::Raft, ..Job::new(profile, seed) }
    }

    /// A run of several shards.
    pub fn shards(seed: u64) -> Job {
        Job { scope: Scope::Shards, ..Job::new(Profile::Swarm, seed) }
    }

    /// A run of disasters.
    pub fn disasters(seed: u64) -> Job {
        Job { scope: Scope::Disasters, ..Job::new(Profile::Swarm, seed) }
    }

    /// The same with a bug.
    pub fn with(self, mutant: Mutant) -> Job {
        Job { mutant: Some(mutant), ..self }
    }

    /// The same with so many cores in each node.
    pub const fn on_cores(self, cores: u16) -> Job {
        Job { cores: Some(cores), ..self }
    }

    /// What is drawn from the seed.
    pub fn options(&self) -> Options {
        let mut options = Options::draw(self.seed, self.profile);
        options.mutants = self.mutant.map_or(Mutants::NONE, Mutants::only);
        options.set_cores(self.cores);
        options
    }
}

impl fmt::Display for Job {
    /// The command that replays it with its story.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "cargo optimized --no-run --test seeds && target/optimized/sim --profile {} --seed {}",
            self.profile.name(),
            self.seed
        )?;
        match self.scope {
            Scope::Cluster => {}
            Scope::Raft => write!(f, " --raft")?,
            Scope::Shards => write!(f, " --shards")?,
            Scope::Disasters => write!(f, " --disasters")?,
        }
        if let Some(mutant) = self.mutant {
            write!(f, " --mutant {mutant:?}")?;
        }
        if let Some(cores) = self.cores {
            write!(f, " --cores {cores}")?;
        }
        write!(f, " --trace")
    }
}

/// Why a run failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// A rule was broken, or something panicked with this text.
    pub cause: Result<Violation, String>,
    /// The last lines of the story, if one was kept.
    pub story: Vec<String>,
}

impl Failure {
    /// The exit code for it: 127 a crash, 128 no progress, 129 a wrong result.
    pub fn exit_code(&self) -> u8 {
        match &self.cause {
            Err(_) => 127,
            Ok(violation) if violation.is_liveness() => 128,
            Ok(_) => 129,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Ok(violation) => write!(f, "{violation}"),
            Err(text) => write!(f, "panic: {text}"),
        }
    }
}

/// Makes a run.
///
/// # Errors
/// How it failed.
pub fn run(job: Job, story: Story) -> Result<Report, Box<Failure>> {
    let options = job.options();
    let ended = catch_unwind(AssertUnwindSafe(|| match job.scope {
        Scope::Cluster => World::run(options, story),
        Scope::Raft => RaftCluster::run(options, story),
        Scope::Shards => Sharded::run(options.seed, options.mutants, story),
        Scope::Disasters => Disasters::run(options.seed, options.mutants, story),
    }));
    match ended {
        Ok(Ok(report)) => Ok(report),
        Ok(Err((violation, story))) => Err(Box::new(Failure { cause: Ok(violation), story })),
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string))
                .unwrap_or_else(|| String::from("of an unknown kind"));
            Err(Box::new(Failure { cause: Err(text), story: Vec::new() }))
        }
    }
}

/// A run and how it ended.
pub type Ended = (Job, Result<Report, Box<Failure>>);

/// How many threads a test may use: one for each CPU, unless its harness has fewer.
pub fn threads() -> usize {
    let asked = std::env::var("RUST_TEST_THREADS").ok().and_then(|threads| threads.parse().ok());
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get).min(asked.unwrap_or(usize::MAX))
}

/// Maps the items on so many threads, and keeps their order.
pub fn map_parallel<T: Sync, R: Send>(items: &[T], threads: usize, map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let work = || {
        let places = core::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        places.map_while(|at| Some((at, map(items.get(at)?)))).collect::<Vec<_>>()
    };
    let mut all: Vec<(usize, R)> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.max(1)).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    });
    all.sort_by_key(|(at, _)| *at);
    all.into_iter().map(|(_, result)| result).collect()
}

/// Makes many runs on so many threads. The outcomes come in the order of the jobs. After a few
/// failures the rest is not tried.
pub fn run_all(jobs: &[Job], threads: usize) -> Vec<Ended> {
    const FAILURES_MAX: usize = 5;
    let failures = AtomicUsize::new(0);
    let ended = map_parallel(jobs, threads, |&job| {
        let outcome = (failures.load(Ordering::Relaxed) < FAILURES_MAX).then(|| run(job, Story::No))?;
        failures.fetch_add(usize::from(outcome.is_err()), Ordering::Relaxed);
        Some((job, outcome))
    });
    ended.into_iter().flatten().collect()
}
