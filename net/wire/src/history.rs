//! A page of the history of a key.

use palisade_types::history::{GapCause, HistoryGap, HistoryPage};
use palisade_types::layout::Field;
use palisade_types::{DecodeError, Reader, Writer};

use crate::parts::take;

pub(crate) fn put_history_page(w: &mut Writer<'_>, page: &HistoryPage) {
    w.u64(page.cluster.0);
    w.u32(page.node.0);
    w.u32(page.tenures.len() as u32);
    page.tenures.iter().for_each(|tenure| tenure.encode(w));
    page.next.put(w);
    w.u32(page.gaps.len() as u32);
    for gap in &page.gaps {
        w.u64(gap.from_ms);
        w.u64(gap.until_ms);
        w.u8(gap.why as u8);
    }
    w.u32(page.unlisted);
}

pub(crate) fn history_page(r: &mut Reader<'_>) -> Result<HistoryPage, DecodeError> {
    Ok(HistoryPage {
        cluster: take(r)?,
        node: take(r)?,
        tenures: take(r)?,
        next: take(r)?,
        gaps: (0..r.u32()?).map(|_| gap(r)).collect::<Result<_, _>>()?,
        unlisted: r.u32()?,
    })
}

fn gap(r: &mut Reader<'_>) -> Result<HistoryGap, DecodeError> {
    let (from_ms, until_ms, code) = (r.u64()?, r.u64()?, r.u8()?);
    // A later release may know more causes, and the gap counts whatever its cause.
    let why = GapCause::ALL.into_iter().find(|why| *why as u8 == code).unwrap_or(GapCause::Missed);
    Ok(HistoryGap { from_ms, until_ms, why })
}
