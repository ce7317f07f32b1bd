//! `palisade describe`: all about one key.

use std::time::Duration;

use palisade_client::views::KeyView;
use palisade_client::{Answer, shard_of};

use super::lookalikes::Lookalikes;
use super::reads;
use crate::args::{DescribeArgs, Global};
use crate::exit::Failure;
use crate::output;
use crate::output::row::in_shard;

/// How many slots of a job `describe` shows.
const SLOTS_SHOWN: u32 = 10;

/// How long it waits for the owners of earlier holders.
const OWNERS_WITHIN: Duration = Duration::from_secs(3);

/// All about one key.
pub(crate) async fn describe(global: &Global, args: &DescribeArgs) -> Result<u8, Failure> {
    let client = reads::client(global, args.how)?;
    let Answer { value: key, read } = &client.describe(&args.key).await?;
    let view =
        KeyView::read(&client, key, SLOTS_SHOWN).await?.with_people(&client, key, OWNERS_WITHIN).await?;
    let shards = client.shards().await?;
    let shard = shard_of(&args.key, shards);
    let mut text = output::description_text(key, &view, *read);
    if shards > 1 {
        text = text.replacen('\n', &format!("\nshard     {shard}\n"), 1);
    }
    output::print(global, in_shard(output::DescriptionJson::new(key, &view, *read), shard, shards), text)?;
    if key.class.is_none() {
        Lookalikes::new(global, &client).say_if_value(&args.key).await;
    }
    Ok(0)
}
