//! `palisade describe`: all about one key.

use palisade_client::shard_of;

use super::lookalikes::Lookalikes;
use super::reads::ask;
use crate::args::{DescribeArgs, Global};
use crate::connect;
use crate::exit::Failure;
use crate::output::row::in_shard;
use crate::output::stored::Stored;
use crate::output::{self, names};

/// How many slots of a job `describe` shows.
const SLOTS_SHOWN: u32 = 10;

/// How long it waits for the owners of earlier holders.
const OWNERS_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);

/// All about one key.
pub(crate) async fn describe(global: &Global, args: &DescribeArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let answer = ask!(args.how, client, describe(&args.key))?;
    let (description, read) = (&answer.value, answer.read);
    let mut stored = Stored::read(&client, args.how, description, SLOTS_SHOWN).await?;
    let holders = async { ask!(args.how, client, recent_holders(&args.key)) };
    // The description does without them if the node's disk hangs.
    if let Ok(Ok(holders)) = tokio::time::timeout(OWNERS_WITHIN, holders).await {
        stored.holders = holders.value;
    }
    let names = names::of(ask!(args.how, client, key_actors(&args.key)).map(|answer| answer.value))?;
    let shards = client.shards().await?;
    let shard = shard_of(&args.key, shards);
    let mut text = output::description_text(description, &stored, &names, read);
    if shards > 1 {
        text = text.replacen('\n', &format!("\nshard     {shard}\n"), 1);
    }
    let row = output::DescriptionJson::new(description, &stored, &names, read);
    output::print(global, in_shard(row, shard, shards), text)?;
    if description.class.is_none() {
        Lookalikes::new(global, &client, args.how).say_if_value(&args.key).await;
    }
    Ok(0)
}
