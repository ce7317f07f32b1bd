//! `palisade pool`: lists pools, changes their sizes, and drains places.

use clap::{Args, Subcommand};
use palisade_client::{Client, PoolRow};
use palisade_types::Explain;

use super::reads::Kind;
use super::service::{self, PlaceArgs};
use crate::args::{By, Global, LsArgs, Why, size};
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::{self, columns, row::Brief, stored};

#[derive(Args, Debug)]
pub(crate) struct PoolArgs {
    #[command(subcommand)]
    pub(crate) verb: PoolVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum PoolVerb {
    /// List pools with their sizes, waiters and drained places.
    List(LsArgs),
    /// Change the number of places in a pool.
    ///
    /// If the pool shrinks, the holders of the removed places keep these places until they finish.
    Resize(ResizeArgs),
    /// Take a place out of service.
    ///
    /// The place is not granted again until you run `pool undrain`. The current holder keeps the place until it
    /// finishes.
    Drain {
        #[command(flatten)]
        place: PlaceArgs,
        /// Record this reason. `describe` and the audit log show it.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        by: By,
    },
    /// Return a drained place to service.
    Undrain {
        #[command(flatten)]
        place: PlaceArgs,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Args, Debug)]
pub(crate) struct ResizeArgs {
    /// The key of the pool.
    pub(crate) key: String,
    /// The new number of places, from 1 to 10,000.
    #[arg(value_name = "N", value_parser = size)]
    pub(crate) to: u16,
    /// Resize the pool only if it has N places [default: its size when the command starts].
    #[arg(long, value_name = "N", value_parser = size)]
    pub(crate) from: Option<u16>,
}

pub(crate) async fn run(global: &Global, args: &PoolArgs) -> Result<u8, Failure> {
    match &args.verb {
        PoolVerb::List(args) => pools(global, args).await,
        PoolVerb::Resize(args) => resize(global, args).await,
        PoolVerb::Drain { place, reason, by } => service::drain(global, place, reason, by).await,
        PoolVerb::Undrain { place, why } => service::undrain(global, place, why).await,
    }
}

async fn resize(global: &Global, ResizeArgs { key, to, from }: &ResizeArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let from = match from {
        Some(from) => *from,
        None => present_size(&client, key).await?,
    };
    let retry = format!("the size may have been changed. Retry with --from {from}");
    let resized = client.resize_pool(key, from, *to).await;
    let revision = resized.map_err(|error| connect::change_failure(&error, &format!("{key}: "), &retry))?;
    let text = format!("{key} has the size {to}, which was {from} (revision {revision})");
    output::conclude(global, Brief::Resized { key, size: *to, from, revision: revision.0 }, text)
}

async fn present_size(client: &Client, key: &str) -> Result<u16, Failure> {
    match client.pool(key).await {
        Ok(answer) => answer.value.map(|pool| pool.size).ok_or_else(|| {
            Failure::new(
                exit::REFUSED,
                format!("{key} is not a pool").hint("run `palisade pool list` to list the pools"),
            )
        }),
        Err(error) if error.is_not_allowed() => {
            let hint = "add --from. The command then needs only the `operate` permission";
            Err(connect::failure_saying(&error, error.hint_instead(hint)))
        }
        Err(error) => Err(connect::failure(&error)),
    }
}

/// The pools, and how much of each is in use.
pub(crate) async fn pools(global: &Global, args: &LsArgs) -> Result<u8, Failure> {
    let kind = Kind {
        headings: columns::POOLS,
        cells: columns::pool,
        origin: "a pool is listed from its first `palisade lock --of N` until it is retired",
        key: |pool: &PoolRow| &pool.key,
        json: |pool| palisade_proxy::Pool::new(pool.clone()),
        text: stored::pool_text,
    };
    let read =
        async |client: &Client, after: Option<&str>, rows| client.pools(&args.prefix, after, rows).await;
    kind.list(global, (&args.prefix, args.paging, args.after.clone(), args.how), read).await
}
