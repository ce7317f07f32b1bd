//! `palisade resources`: the resources that locks name, and their conflicts.

use clap::Args;
use palisade_client::ResourceRow;

use super::reads::{self, Listing};
use crate::args::{Global, How, Paging};
use crate::exit::Failure;
use crate::output::row::rows;
use crate::output::{self, columns};

#[derive(Args, Debug)]
pub(crate) struct ResourcesArgs {
    /// List only resources that are protected by more than one key.
    #[arg(long)]
    pub(crate) conflicts: bool,
    /// Start after this resource.
    #[arg(long, value_name = "RESOURCE")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

/// The resources that locks name, and the keys that protect them.
pub(crate) async fn resources(global: &Global, args: &ResourcesArgs) -> Result<u8, Failure> {
    let client = reads::client(global, args.how)?;
    let mut listing = Listing::new(global, args.paging, columns::RESOURCES);
    let mut after = args.after.clone();
    while let Some(rows) = listing.ask() {
        let page = client.resources(args.conflicts, after.as_deref(), rows).await?;
        if !listing.show(&page, ResourceJson::new, output::resource_text, columns::resource)? {
            return listing
                .say_if_none(global, &client, "a resource is listed once a lock names it with --resource")
                .await;
        }
        after = page.rows.last().map(|row| row.resource.to_string());
    }
    listing.say_next(after)
}

rows! {
    struct ResourceJson(row: &ResourceRow) {
        resource: String = row.resource.to_string(),
        count: u32 = row.count,
        conflict: bool = row.count > 1,
        keys: Vec<String> = row.keys.iter().map(ToString::to_string).collect(),
    }
}
