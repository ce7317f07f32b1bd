//! `palisade force-release`: takes a lock away from its holder.

use clap::Args;
use palisade_client::{CallError, Epoch, Refusal};

use super::operator::{has_no_record, no_such_key, operator_of, say_done};
use crate::args::{By, Global};
use crate::connect;
use crate::exit::Failure;

#[derive(Args, Debug)]
pub(crate) struct ForceReleaseArgs {
    /// The key.
    pub(crate) key: String,
    /// Release the grant with this epoch, as `describe` shows it. Newer grants are not affected.
    #[arg(long, value_name = "N")]
    pub(crate) epoch: u64,
    /// Record this reason. `palisade acts` shows it.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

/// Takes a key from a grant.
pub(crate) async fn force_release(global: &Global, args: &ForceReleaseArgs) -> Result<u8, Failure> {
    let ForceReleaseArgs { key, epoch, reason, by } = args;
    let client = connect::client(global)?;
    let done = operator_of(&client, by)?.force_release(key, Epoch(*epoch), reason).await;
    if let Err(CallError::Refused(Refusal::NotHeld { .. })) = &done
        && has_no_record(&client, key).await
    {
        return Err(no_such_key(global, &client, key).await);
    }
    let what = format!(
        "{key} is released from epoch {epoch}; the old holder is notified as soon as it can be reached, and \
         only the fence stops its writes in progress"
    );
    say_done(global, done?, &what)
}
