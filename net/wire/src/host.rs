//! The status of a host. Before version 6 it ends behind the way to the disk, and before version 7 behind TLS.
//! From version 8 on its settings may follow, and from version 9 on the state of its history.

use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::history::{HistoryStatus, HistoryStop};
use palisade_types::limits::SETTINGS_BYTES_MAX;
use palisade_types::reply::{Difference, HostStatus, LinkStatus, TlsStatus};
use palisade_types::{DecodeError, NodeId, Reader, Writer};

use crate::parts::{plain, put_text, text};
use crate::{LISTED_NODES_MAX, VERSION_ACCESS, VERSION_SETTINGS, VERSION_SHARED_HISTORY, VERSION_STANDBYS};

pub(crate) fn put_host(w: &mut Writer<'_>, version: u16, host: &HostStatus) {
    put_text(w, &host.io);
    put_text(w, &host.io_why);
    let (Some(tls), VERSION_ACCESS..) = (&host.tls, version) else { return };
    put_text(w, &tls.mode);
    w.u64(tls.plain_clients);
    w.optional(tls.soonest_expiry.as_ref(), put_expiry);
    let (Some(links), VERSION_STANDBYS..) = (&host.links, version) else { return };
    put_rows(w, links, |w, link| {
        w.u32(link.node.0);
        w.bool(link.has_tls);
        w.optional(link.down.as_deref(), put_text);
    });
    put_rows(w, &tls.due, put_expiry);
    // A part of a configuration would pass for the whole.
    let settings = host.settings.as_deref().filter(|text| text.len() <= SETTINGS_BYTES_MAX);
    let history = host.history.filter(|_| version >= VERSION_SHARED_HISTORY);
    if version < VERSION_SETTINGS || (history.is_none() && settings.is_none() && host.differences.is_empty())
    {
        return;
    }
    put_rows(w, &host.differences, |w, difference| {
        put_text(w, &difference.setting);
        put_rows(w, &difference.nodes, |w, node| w.u32(node.0));
        put_text(w, &difference.text);
    });
    w.optional(settings, Writer::name);
    if let Some(history) = history {
        [history.bytes, history.reach_s, history.notable_reach_s]
            .into_iter()
            .for_each(|number| w.u64(number));
        w.bool(history.is_copying);
        w.optional(history.stopped, |w, why| w.u8(why as u8));
    }
}

fn history(r: &mut Reader<'_>) -> Result<HistoryStatus, DecodeError> {
    let mut history = HistoryStatus::default();
    (history.bytes, history.reach_s, history.notable_reach_s) = (r.u64()?, r.u64()?, r.u64()?);
    history.is_copying = r.bool("copying")?;
    history.stopped = r.optional(|r| {
        let number = r.u8()?;
        HistoryStop::numbered(number)
            .ok_or(DecodeError::Unknown { what: "history stop", value: number.into() })
    })?;
    Ok(history)
}

fn put_expiry(w: &mut Writer<'_>, (which, seconds): &(String, i64)) {
    put_text(w, which);
    w.u64(seconds.cast_unsigned());
}

fn put_rows<T>(w: &mut Writer<'_>, rows: &[T], put: impl Fn(&mut Writer<'_>, &T)) {
    let rows = &rows[..rows.len().min(LISTED_NODES_MAX)];
    w.u8(rows.len() as u8);
    rows.iter().for_each(|row| put(w, row));
}

fn rows<T>(
    r: &mut Reader<'_>,
    row: fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    match usize::from(r.u8()?) {
        count @ ..=LISTED_NODES_MAX => (0..count).map(|_| row(r)).collect(),
        _ => Err(DecodeError::TooLong { what: "a list in a host status", max: LISTED_NODES_MAX }),
    }
}

fn link(r: &mut Reader<'_>) -> Result<LinkStatus, DecodeError> {
    let mut link = LinkStatus::up(NodeId(r.u32()?), r.bool("TLS")?);
    link.down = r.optional(text)?;
    Ok(link)
}

fn expiry(r: &mut Reader<'_>) -> Result<(String, i64), DecodeError> {
    Ok((text(r)?, r.u64()?.cast_signed()))
}

fn difference(r: &mut Reader<'_>) -> Result<Difference, DecodeError> {
    Ok(Difference::new(text(r)?, rows(r, |r| r.u32().map(NodeId))?, text(r)?))
}

pub(crate) fn host(r: &mut Reader<'_>) -> Result<HostStatus, DecodeError> {
    let host = HostStatus::new(text(r)?, text(r)?);
    if r.remaining() == 0 {
        return Ok(host);
    }
    let (mode, plain_clients) = (text(r)?, r.u64()?);
    let mut tls = TlsStatus::new(mode, plain_clients, r.optional(expiry)?);
    if r.remaining() == 0 {
        return Ok(host.with_tls(Some(tls)));
    }
    let links = rows(r, link)?;
    tls.due = rows(r, expiry)?;
    let mut host = host.with_tls(Some(tls)).with_links(links);
    if r.remaining() > 0 {
        host.differences = rows(r, difference)?;
        host.settings = r.optional(|r| plain(r, "settings", SETTINGS_BYTES_MAX))?;
    }
    if r.remaining() > 0 {
        host.history = Some(history(r)?);
    }
    Ok(host)
}
