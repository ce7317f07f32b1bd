//! The question who had a key, and its answer.

use palisade_types::history::{GapCause, HistoryGap, HistoryPage, HistoryQuery, Tenure};
use palisade_types::layout::Field;
use palisade_types::{DecodeError, Reader, Writer};

use crate::VERSION_SHARED_HISTORY;
use crate::parts::take;

/// From this version on a tenure has its details.
const VERSION_DETAILS: u16 = 9;

pub fn put_history_query(w: &mut Writer<'_>, query: &HistoryQuery) {
    query.put(w);
}

pub fn history_query(r: &mut Reader<'_>) -> Result<HistoryQuery, DecodeError> {
    take(r)
}

pub fn put_history_page(w: &mut Writer<'_>, version: u16, page: &HistoryPage) {
    w.u64(page.cluster.0);
    w.u32(page.node.0);
    w.u32(page.tenures.len() as u32);
    let put = if version >= VERSION_DETAILS { Tenure::encode } else { Tenure::encode_without_details };
    page.tenures.iter().for_each(|tenure| put(tenure, w));
    page.next.put(w);
    w.u32(page.gaps.len() as u32);
    for gap in &page.gaps {
        w.u64(gap.from_ms);
        w.u64(gap.until_ms);
        // An older client would read the unknown cause as an outage of the node.
        let is_unknown = gap.why == GapCause::Thinned && version < VERSION_SHARED_HISTORY;
        w.u8(if is_unknown { GapCause::Forgotten } else { gap.why } as u8);
    }
    w.u32(page.unlisted);
}

pub fn history_page(r: &mut Reader<'_>) -> Result<HistoryPage, DecodeError> {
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
    let mut known = GapCause::ALL.into_iter().chain([GapCause::Thinned]);
    let why = known.find(|why| *why as u8 == code).unwrap_or(GapCause::Missed);
    Ok(HistoryGap { from_ms, until_ms, why })
}
