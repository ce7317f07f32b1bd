//! `palisade ls`: the lasting and ephemeral keys with a prefix.

use palisade_types::Explain;

use super::lookalikes::Lookalikes;
use super::reads::{self, Listing, ORIGIN};
use crate::args::{Global, LsArgs};
use crate::connect::shards;
use crate::exit::Failure;
use crate::output::{self, ValueJson, columns, remark};
use crate::process;

/// The lasting and ephemeral keys with a prefix.
pub(crate) async fn ls(global: &Global, args: &LsArgs) -> Result<u8, Failure> {
    let client = shards::for_prefix(reads::client(global, args.how)?, &args.prefix).await?;
    let mut listing = Listing::new(global, args.paging, columns::VALUES);
    let most = listing.left().unwrap_or(usize::MAX);
    let list = client.list_range(&args.prefix, args.after.as_deref(), most, args.paging.page).await?;
    if !list.is_one_moment {
        remark("this list may not show one moment, because the nodes rejected a watch");
    }
    if listing.show(&list.page, ValueJson::new, output::value_text, columns::value)? {
        return listing.say_next(list.page.rows.last().map(|row| row.key.to_string()));
    }
    if process::shows_stderr() {
        listing.say_if_none(global, &client, ORIGIN).await?;
    }
    if args.after.is_none() && listing.wants_hint(global, &args.prefix) {
        let locks = Lookalikes::new(global, &client).locks_under(&args.prefix).await;
        locks.inspect(|step| remark("`ls` lists only keys with values".hint(step)));
    }
    Ok(0)
}
