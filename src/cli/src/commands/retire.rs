//! `palisade retire`: deletes the record of an unused key.

use clap::Args;
use palisade_client::views::KeyView;
use palisade_client::{CallError, Client, Epoch, Refusal, Revision};
use palisade_types::Explain;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::pool::{PLACE_MARK, place_of};

use super::operator::{has_no_record, no_such_key, operator_of};
use crate::args::{Global, Why};
use crate::connect::{self, advice};
use crate::exit::Failure;
use crate::output;
use crate::output::row::rows;
use crate::output::stored::{NoteJson, out_of_service};

#[derive(Args, Debug)]
pub(crate) struct RetireArgs {
    /// The key.
    pub(crate) key: String,
    /// Delete the key only if it has not been granted since this epoch [default: the key's current epoch].
    #[arg(long, value_name = "N")]
    pub(crate) epoch: Option<u64>,
    #[command(flatten)]
    pub(crate) why: Why,
}

/// Forgets an idle key: the record it has when this begins, and no later one; and its claims to resources,
/// which a key may have whose record was reclaimed.
pub(crate) async fn retire(global: &Global, args: &RetireArgs) -> Result<u8, Failure> {
    let RetireArgs { key, epoch, why: Why { reason, by } } = args;
    let client = connect::client(global)?;
    let operator = operator_of(&client, by)?;
    let (epoch, removed) = to_retire(&client, key, epoch.map(Epoch)).await?;
    let is_gone = args.epoch.is_none() && has_no_record(&client, key).await;
    let had_place_notes = (is_gone || removed.pool.is_some()) && has_place_notes(&client, key).await;
    // At the floor, the action could be taken for a retry of the one that has left these notes.
    let done =
        operator.retire(key, if is_gone && had_place_notes { Epoch::MAX } else { epoch }, reason).await;
    match &done {
        Err(CallError::Refused(Refusal::NotAtEpoch { .. })) if has_no_record(&client, key).await => {
            return Err(no_such_key(global, &client, key).await);
        }
        // It may have been done.
        Err(error) if !error.is_final() => {
            let message = advice::text(error)
                .hint(format!("the key may have been retired. Retry with --epoch {epoch}"));
            return Err(connect::failure_saying(error, message));
        }
        _ => {}
    }
    let action = done?;
    let mut text = format!(
        "{key} has no record any more, and claims no resource; the last epoch was {epoch} (action {action})"
    );
    if let Some(note) = &removed.note {
        text += &format!("\nremoved its note: {}", output::bytes_text(&note.value));
    }
    if had_place_notes {
        text += "\nremoved the notes of its places";
    }
    if !removed.runs.is_empty() {
        text += &format!("\nremoved its slots, which can now run again: {}", removed.runs.len());
    }
    if out_of_service(&removed).next().is_some() {
        text += "\nremoved its pause or its drained places: the next caller creates the job or pool again, \
            fully in service";
    }
    output::conclude(global, RetiredJson::new(action, &removed), text)
}

/// Whether a place of this pool is known to have a note.
async fn has_place_notes(client: &Client, pool: &str) -> bool {
    let page = client.notes(&format!("{pool}{PLACE_MARK}"), None, PAGE_ROWS_MAX).await;
    page.is_ok_and(|page| page.rows.iter().any(|row| place_of(&row.key).is_some_and(|(of, _)| of == pool)))
}

rows! {
    struct RetiredJson(action: Revision, removed: &KeyView) {
        action: u64 = action.0,
        ?removed_note: Option<NoteJson> = removed.note.is_some().then(|| NoteJson::new(removed.note.as_ref())),
        ?removed_slots: Option<usize> = Some(removed.runs.len()).filter(|slots| *slots > 0),
    }
}

/// The epoch that is meant, and what is known to go with its record.
async fn to_retire(client: &Client, key: &str, given: Option<Epoch>) -> Result<(Epoch, KeyView), Failure> {
    match (client.describe(key).await.map(|answer| answer.value), given) {
        // A repeated command may read a newer record, which stays.
        (Ok(record), Some(epoch)) if epoch != record.epoch => Ok((epoch, KeyView::default())),
        (Ok(record), _) => Ok((record.epoch, KeyView::read(client, &record, u32::MAX).await?)),
        (Err(error), Some(epoch)) if error.is_not_allowed() => Ok((epoch, KeyView::default())),
        (Err(error), None) if error.is_not_allowed() => {
            let hint = "add --epoch. The command then needs only the `operate` permission";
            Err(connect::failure_saying(&error, error.hint_instead(hint)))
        }
        (Err(error), _) => Err(connect::failure(&error)),
    }
}
