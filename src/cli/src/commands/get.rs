//! `palisade get`: the value of one key.

use clap::Args;
use palisade_client::Consistency;
use palisade_types::Explain;

use super::lookalikes::Lookalikes;
use super::reads::{self, ORIGIN};
use crate::args::{Global, How};
use crate::exit::{self, Failure};
use crate::output::row::{Brief, merged};
use crate::output::{self, MarkJson, ValueJson, remark};

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    /// Print the key's revision instead of its value, or 0 if the key does not exist.
    ///
    /// For a compare-and-set, read the revision first and the value second. Then pass the revision to `set
    /// --if-revision`.
    #[arg(long)]
    pub(crate) revision: bool,
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}

/// The value of an ephemeral key: its bytes and nothing else. Ends with 1 when there is no such key.
pub(crate) async fn get(global: &Global, args: &GetArgs) -> Result<u8, Failure> {
    let client = reads::client(global, args.how)?;
    let answer = client.get(&args.key).await?;
    // On stdout stand the bytes of the value, or its one object.
    if answer.read.consistency != Consistency::Linearizable {
        remark(output::mark_text(answer.read));
    }
    if args.revision {
        let modified = answer.value.map_or(0, |row| row.modified.0);
        return output::conclude(global, Brief::Modified { key: &args.key, modified }, modified);
    }
    let Some(row) = answer.value else {
        let other = Lookalikes::new(global, &client).of_value(&args.key).await;
        let message = other.unwrap_or_else(|| format!("{}: there is no such key", args.key).hint(ORIGIN));
        return Err(Failure::new(exit::REFUSED, message));
    };
    if row.ending {
        remark(format!("the session that owns {} has ended, so the key is about to be deleted", row.key));
    }
    output::print_bytes(global, merged(ValueJson::new(&row), MarkJson::new(answer.read)), &row.value)?;
    Ok(0)
}
