//! What a scrape costs the locks of a shard that has many jobs, each with its own schedule and a full record.

use std::error::Error;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use palisade_client::Schedule;
use tokio::task::JoinSet;

use super::{Options, Row};
use crate::cluster::DataDir;
use crate::commands::load;
use crate::error::{BenchError, Result};
use crate::measure::metrics;
use crate::report::{Report, report};
use crate::tls;

const NODES: usize = 3;
const JOBS: usize = 10_000;
const WORKERS: usize = 200;
/// As many as a job's record lists.
const RUNS: u32 = 12;
/// The nodes are scraped in turn, so each has an interval of 15 s.
const SCRAPE_EVERY: Duration = Duration::from_secs(5);

pub(super) const ROWS: &[Row] = &[
    ("without.p99_us", "without scrapes, p99 in us", 0),
    ("during.p99_us", "during scrapes", 0),
    ("without.max_us", "without scrapes, the longest request in us", 0),
    ("during.max_us", "during scrapes", 0),
    ("during.scrape_ms", "the longest scrape in ms", 0),
];

async fn add_jobs(nodes: &[String]) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (client, mut workers) = (tls::client(nodes)?, JoinSet::new());
    for first in 0..WORKERS {
        let session = client.session().open().await?;
        workers.spawn(async move {
            for n in (first..JOBS).step_by(WORKERS) {
                let zone = ["UTC", "Europe/Berlin", "America/New_York", "Asia/Tokyo"][n / 1_440 % 4];
                let schedule = Schedule::in_zone(&format!("{} {} * * *", n % 60, n / 60 % 24), zone)?;
                for day in 1..=RUNS {
                    let job = session.job(format!("job/{n}"), format!("2026-01-{day:02}T04:00Z"));
                    job.schedule(&schedule).run(async |_| std::io::Result::Ok(())).await?;
                }
            }
            Ok(session.close().await?)
        });
    }
    workers.join_all().await.into_iter().collect()
}

pub(super) fn measure(options: &Options, dir: &DataDir) -> Result<Vec<Report>> {
    let cluster = options.cluster(dir, 0, NODES, 1, "")?;
    let nodes = cluster.endpoints();
    let failed = |error: &dyn Error| BenchError::Cluster(format!("cannot add the jobs: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| failed(&error))?.block_on(add_jobs(&nodes)).map_err(|error| failed(&*error))?;
    let measure = |nth: usize| {
        let ((done, is_done), mut turns) = (mpsc::channel::<()>(), nodes.iter().cycle());
        thread::scope(|scope| {
            let scrapes = scope.spawn(move || {
                let (mut longest, mut pause) = (Duration::ZERO, options.warmup + options.duration / 10);
                while nth == 1
                    && is_done.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
                    && let Some(node) = turns.next()
                {
                    let began = Instant::now();
                    metrics::require(node, "palisade_jobs_missed")?;
                    (longest, pause) = (longest.max(began.elapsed()), SCRAPE_EVERY);
                }
                Ok::<_, BenchError>(report! { "scrape_ms": longest.as_secs_f64() * 1e3 })
            });
            let load = options.load_at_rate(&cluster, load::Options { no_scrapes: true, ..options.load() });
            drop(done);
            Ok(load?.only(&["p99_us", "max_us"]).and(scrapes.join().map_err(|_| BenchError::Thread)??))
        })
    };
    options
        .by_turns(measure, |[without, during]: [Report; 2]| report! { "without": without, "during": during })
}
