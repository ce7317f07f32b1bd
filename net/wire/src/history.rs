//! The question who had a key, and its answer.

use palisade_types::history::{GapCause, HistoryGap, HistoryPage, HistoryPosition, HistoryQuery, Tenure};
use palisade_types::{ClusterIdentity, DecodeError, Epoch, LogIndex, NodeId, Reader, Writer};

use crate::VERSION_SHARED_HISTORY;
use crate::rows::list;

/// From this version on a tenure has its details.
const VERSION_DETAILS: u16 = 9;

fn put_position(w: &mut Writer<'_>, position: HistoryPosition) {
    w.u64(position.revision.0);
    w.u64(position.epoch.0);
}

fn position(r: &mut Reader<'_>) -> Result<HistoryPosition, DecodeError> {
    Ok(HistoryPosition { revision: LogIndex(r.u64()?), epoch: Epoch(r.u64()?) })
}

pub fn put_history_query(w: &mut Writer<'_>, query: &HistoryQuery) {
    w.name(&query.key);
    w.u64(query.since_ms);
    w.u64(query.until_ms);
    put_position(w, query.below);
    w.u32(query.rows);
}

pub fn history_query(r: &mut Reader<'_>) -> Result<HistoryQuery, DecodeError> {
    Ok(HistoryQuery {
        key: r.name()?,
        since_ms: r.u64()?,
        until_ms: r.u64()?,
        below: position(r)?,
        rows: r.u32()?,
    })
}

pub fn put_history_page(w: &mut Writer<'_>, version: u16, page: &HistoryPage) {
    w.u64(page.cluster.0);
    w.u32(page.node.0);
    w.u32(page.tenures.len() as u32);
    let put = if version >= VERSION_DETAILS { Tenure::encode } else { Tenure::encode_without_details };
    page.tenures.iter().for_each(|tenure| put(tenure, w));
    w.optional(page.next, put_position);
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
        cluster: ClusterIdentity(r.u64()?),
        node: NodeId(r.u32()?),
        tenures: list(r, Tenure::decode)?,
        next: r.optional(position)?,
        gaps: list(r, gap)?,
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
