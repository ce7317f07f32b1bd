//! Compares the answer to a read with the naive machine.

use palisade_machine::model::Model;
use palisade_types::reservation::Reservation;
use palisade_types::{Class, HolderInfo, Mode, Reply};
use palisade_wire::Query;

use crate::check::{notes, slots};

/// Whether nobody leads an election beside another, and each leads it alone.
pub(super) fn one_leads(reply: &Reply) -> bool {
    let alone = |class: Class, holding: u32, mode: Option<Mode>| {
        class != Class::Election || (holding <= 1 && mode != Some(Mode::Shared))
    };
    match reply {
        Reply::Described { description: d, .. } => {
            d.class.is_none_or(|class| alone(class, d.holding, d.holders.first().map(|h| h.mode)))
        }
        Reply::Locks { rows, .. } => {
            rows.iter().all(|row| alone(row.class, row.holding, row.holder.as_ref().map(|h| h.mode)))
        }
        _ => true,
    }
}

/// Whether an answer is what the model says, but for times.
pub(super) fn shows(model: &Model, query: &Query, reply: &Reply) -> bool {
    match (query, reply) {
        (Query::Describe { key }, Reply::Described { description, .. }) => {
            timeless(model.describe(key, 0)) == timeless((**description).clone())
        }
        (Query::ListLocks { after, rows }, Reply::Locks { rows: shown, more, .. }) => {
            let (mut own, own_more) = model.list_locks(after.as_deref(), *rows, 0);
            let mut shown = shown.clone();
            for row in own.iter_mut().chain(&mut shown) {
                row.holder.iter_mut().for_each(drop_times);
            }
            own == shown && own_more == *more
        }
        (Query::ListSessions { after, rows }, Reply::Sessions { rows: shown, more, .. }) => {
            model.list_sessions(*after, *rows) == (shown.clone(), *more)
        }
        (Query::ListOperatorActs { after, rows }, Reply::OperatorActs { rows: shown, more, .. }) => {
            let (mut own, own_more) = model.list_operator_acts(*after, *rows, 0);
            let mut shown = shown.clone();
            own.iter_mut().chain(&mut shown).for_each(|row| row.ago_ms = 0);
            own == shown && own_more == *more
        }
        (Query::GetNote { .. } | Query::ListNotes { .. }, _) => notes::shows(model, query, reply),
        (Query::ListRuns { .. } | Query::ListJobs { .. }, _) => slots::shows(model, query, reply),
        (Query::Pool { key }, Reply::Pools { rows, more, .. }) => {
            notes::is_page(model.pools().into_iter().filter(|row| row.key == *key), 1, rows, *more)
        }
        (Query::ListPools { prefix, after, rows }, Reply::Pools { rows: shown, more, .. }) => {
            let all = model.pools().into_iter();
            let listed = all.filter(|row| notes::is_listed(&row.key, prefix.as_deref(), after.as_deref()));
            notes::is_page(listed, *rows, shown, *more)
        }
        (Query::ListReservations { prefix, after, rows }, Reply::Reservations { rows: shown, more, .. }) => {
            let timeless =
                |it: Reservation| Reservation { ago_ms: 0, ends_in_ms: it.ends_in_ms.map(|_| 0), ..it };
            let all = model.reservations(0).into_iter().map(timeless);
            let listed = all.filter(|row| notes::is_listed(&row.key, prefix.as_deref(), after.as_deref()));
            notes::is_page(listed, *rows, &Vec::from_iter(shown.iter().cloned().map(timeless)), *more)
        }
        (Query::Get { key }, Reply::Value { row, .. }) => model.get(key) == *row,
        (Query::ListValues { prefix, after, rows }, Reply::Values { rows: shown, more, .. }) => {
            let prefix = prefix.as_deref().unwrap_or_default();
            model.list_values(prefix, after.as_deref(), *rows) == (shown.clone(), *more)
        }
        (Query::ListResources { conflicts, after, rows }, Reply::Resources { rows: shown, more, .. }) => {
            model.list_resources(*conflicts, after.as_deref(), *rows) == (shown.clone(), *more)
        }
        _ => false,
    }
}

/// The owner text of a reservation has the time until its end.
fn drop_times(holder: &mut HolderInfo) {
    holder.held_ms = 0;
    if holder.reservation().is_some() {
        holder.owner = None;
    }
}

/// A description without its times, which are the leader's to tell.
fn timeless(mut d: palisade_types::Description) -> palisade_types::Description {
    d.holders.iter_mut().for_each(drop_times);
    d.waiters.iter_mut().for_each(|w| w.waited_ms = 0);
    d.transitions.iter_mut().for_each(|t| t.ago_ms = 0);
    d
}
