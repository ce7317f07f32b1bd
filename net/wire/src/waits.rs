//! The rows of the list of waits.

use palisade_types::reply::ReadMark;
use palisade_types::waits::{ClaimState, Held, HeldGrants, SessionGroup, WaitRow};
use palisade_types::{DecodeError, Epoch, Reader, Reply, Writer};

use crate::parts::{mode, put_mode, put_standing, standing};
use crate::rows::list;

pub(crate) fn put_waits(w: &mut Writer<'_>, rows: &[WaitRow], next: Option<u32>, is_partial: bool) {
    w.bool(is_partial);
    w.optional(next, Writer::u32);
    w.u32(rows.len() as u32);
    rows.iter().for_each(|row| put_row(w, row));
}

pub(crate) fn waits(read: ReadMark, r: &mut Reader<'_>) -> Result<Reply, DecodeError> {
    Ok(Reply::Waits {
        read,
        is_partial: r.bool("is_partial")?,
        next: r.optional(Reader::u32)?,
        rows: list(r, row)?,
    })
}

fn put_row(w: &mut Writer<'_>, row: &WaitRow) {
    w.name(&row.key);
    w.session(row.session);
    w.u64(row.group.0);
    w.opt_name(row.owner.as_deref());
    w.u64(row.for_ms);
    w.bool(matches!(row.state, ClaimState::Holds(_)));
    match &row.state {
        ClaimState::Waits { holding } => w.optional(holding.as_ref(), |w, holding| holding.encode(w)),
        ClaimState::Holds(held) => {
            w.u64(held.epoch.0);
            put_mode(w, held.mode);
            put_standing(w, held.standing);
            w.optional(held.place, |w, (place, places)| [place, places].into_iter().for_each(|n| w.u16(n)));
        }
    }
}

fn row(r: &mut Reader<'_>) -> Result<WaitRow, DecodeError> {
    let (key, session, group) = (r.name()?, r.session()?, SessionGroup(r.u64()?));
    let (owner, for_ms) = (r.opt_name()?, r.u64()?);
    let state = match r.bool("holds")? {
        false => ClaimState::Waits { holding: r.optional(HeldGrants::decode)? },
        true => ClaimState::Holds(Held {
            epoch: Epoch(r.u64()?),
            mode: mode(r)?,
            standing: standing(r)?,
            place: r.optional(|r| Ok((r.u16()?, r.u16()?)))?,
        }),
    };
    Ok(WaitRow { key, session, group, owner, for_ms, state })
}
