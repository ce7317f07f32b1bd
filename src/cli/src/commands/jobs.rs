//! `palisade jobs`: the jobs with their results, their schedules and their missed runs.

use clap::Args;
use palisade_client::Client;
use palisade_client::views::{self, Job};

use super::reads::{Kind, name};
use crate::args::{Global, LsArgs};
use crate::exit::Failure;
use crate::output;

#[derive(Args, Debug)]
pub(crate) struct JobsArgs {
    /// Also list the jobs that have a schedule but have never run. This is the default.
    #[arg(long)]
    pub(crate) expected: bool,
    #[command(flatten)]
    pub(crate) list: LsArgs,
}

/// The jobs, each with its newest run.
pub(crate) async fn jobs(global: &Global, JobsArgs { list: args, .. }: &JobsArgs) -> Result<u8, Failure> {
    let kind = Kind {
        headings: output::jobs::HEADINGS,
        cells: output::jobs::cells,
        origin: "a job is listed from its first `palisade once` until it is retired",
        key: |job: &Job| &job.key,
        json: output::jobs::JobJson::new,
        text: output::jobs::text,
    };
    let read = async |client: &Client, after: Option<&str>, rows| {
        views::jobs(client, None, (name("prefix", Some(&args.prefix))?, name("key", after)?, rows)).await
    };
    kind.list(global, (&args.prefix, args.paging, args.after.clone(), args.how), read).await
}
