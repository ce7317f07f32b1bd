//! `palisade pool`: lists pools, changes their sizes, and drains places.

use palisade_client::Client;
use palisade_types::Explain;

use super::{reads, service};
use crate::args::{Global, PoolArgs, PoolVerb, ResizeArgs};
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::{self, row::Brief};

pub(crate) async fn run(global: &Global, args: &PoolArgs) -> Result<u8, Failure> {
    match &args.verb {
        PoolVerb::List(args) => reads::pools(global, args).await,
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
