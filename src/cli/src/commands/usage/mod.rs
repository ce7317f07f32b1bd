//! `palisade usage`: who uses how much of the resources that all clients share.

pub(super) mod nodes;
mod text;

use clap::Args;
use palisade_client::views::{self, Counted};
use palisade_client::{Client, Quota, Usage};
use palisade_proxy::AccountRow;
use palisade_types::Explain;

use crate::args::Global;
use crate::connect;
use crate::exit::Failure;
use crate::output::row::Brief;
use crate::output::{self, Output, remark};
use crate::process;

#[derive(Args, Debug)]
pub(crate) struct UsageArgs {
    /// A name, key prefix, owner tag or address. If no account has this name, any part of a name matches.
    pub(crate) account: Option<String>,
    /// Sort by the use of one quota.
    ///
    /// The quotas are sessions, keys, stored-keys, waiters, bytes, watches, connections and requests. Without this
    /// option, the first account is the one that is closest to a quota, or to a limit of the cluster.
    #[arg(long, value_name = "QUOTA", value_parser = quota)]
    pub(crate) by: Option<Quota>,
    /// Print at most this many accounts.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
    /// Print all accounts.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) all: bool,
}

fn quota(text: &str) -> Result<Quota, String> {
    let word = text.trim().to_lowercase().replace('-', "_");
    Quota::named(&word).or((word == "requests").then_some(Quota::Requests)).ok_or_else(|| {
        let words: Vec<String> = Quota::ALL.iter().map(|quota| quota.word().replace('_', "-")).collect();
        format!("unknown quota; use one of {}", words.join(", "))
    })
}

pub(crate) async fn run(global: &Global, args: &UsageArgs) -> Result<u8, Failure> {
    let (usage, warnings) = nodes::ask_all(global, &connect::client(global)?, global.timeout).await?;
    warnings.iter().for_each(|text| remark(text.context("warning")));
    let mut rows = usage.select(args.account.as_deref(), args.by);
    let (found, most) = (rows.len(), usize::try_from(args.limit).unwrap_or(usize::MAX));
    rows.truncate(if args.all { found } else { most });

    let mut out = Output::new(global.json);
    if global.json || !process::shows_stdout() {
        rows.iter().try_for_each(|row| out.line(AccountRow::new(row), || text::line(row)))?;
    } else {
        out.lines(text::table(&rows))?;
    }
    if found > rows.len() {
        let text = || format!("{} of {found} accounts are shown: use --all, or name an account", rows.len());
        out.line(Brief::More { more: true }, text)?;
    }
    out.flush()?;
    let why = if args.account.is_some() { "no account has such a name" } else { "nothing is in use" };
    output::say_if_none(global, rows.is_empty(), why);
    if !usage.is_complete() && !global.json {
        remark("only your own accounts are shown".hint(
            "to see all accounts, you need the permission to read all keys, and the nodes need a leader",
        ));
    }
    say_largest_users_of(&usage);
    Ok(0)
}

/// Names the largest user of each limit that is nearly reached, for a command that has just shown such a limit. That
/// command has already said which nodes do not answer.
pub(super) async fn say_largest_users(client: &Client) {
    if let Ok(usage) = views::usage(&client.read_stale().into_client(), Counted::InCluster).await {
        say_largest_users_of(&usage);
    }
}

fn say_largest_users_of(usage: &Usage) {
    usage.largest_users().for_each(|(limit, row)| remark(text::largest_user(limit, row)));
}
