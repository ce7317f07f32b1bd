//! The status of a host. It ends after the last part that the node has.

use alloc::vec::Vec;
use palisade_types::layout::{Field, put_text, take_text};
use palisade_types::limits::SETTINGS_BYTES_MAX;
use palisade_types::reply::{Difference, HostStatus, TlsStatus};
use palisade_types::{DecodeError, Name, Reader, Writer};

use crate::LISTED_NODES_MAX;
use crate::parts::take;

/// The most names from a token file in a host status.
pub const FILE_TOKENS_MAX: usize = 1_000;

/// The flags that say what follows the differences.
const HAS_SETTINGS: u8 = 1;
const HAS_FILE_TOKENS: u8 = 2;
/// Nothing follows for this flag.
const HAS_RENAMED_TOKEN: u8 = 4;

pub(crate) fn put_host(w: &mut Writer<'_>, host: &HostStatus) {
    put_text(w, &host.io);
    put_text(w, &host.io_why);
    let Some(tls) = &host.tls else { return };
    put_text(w, &tls.mode);
    w.u64(tls.plain_clients);
    tls.soonest_expiry.put(w);
    let Some(links) = &host.links else { return };
    put_rows(w, links, |w, link| link.put(w));
    put_rows(w, &tls.due, |w, expiry| expiry.put(w));
    // A part of a configuration would pass for the whole.
    let settings = host.settings.as_deref().filter(|text| text.len() <= SETTINGS_BYTES_MAX);
    let (history, file_tokens) = (host.history, host.file_tokens.as_ref());
    let flags = settings.map_or(0, |_| HAS_SETTINGS)
        | file_tokens.map_or(0, |_| HAS_FILE_TOKENS)
        | if host.has_renamed_token { HAS_RENAMED_TOKEN } else { 0 };
    if history.is_none() && flags == 0 && host.differences.is_empty() {
        return;
    }
    put_rows(w, &host.differences, |w, difference| {
        put_text(w, &difference.setting);
        put_rows(w, &difference.nodes, |w, node| w.u32(node.0));
        put_text(w, &difference.text);
    });
    w.u8(flags);
    if let Some(settings) = settings {
        w.name(settings);
    }
    if let Some((names, has_more)) = file_tokens {
        let listed = &names[..names.len().min(FILE_TOKENS_MAX)];
        w.bool(*has_more || listed.len() < names.len());
        w.u16(listed.len() as u16);
        listed.iter().for_each(|name| w.name(name));
    }
    if let Some(history) = history {
        history.put(w);
    }
}

fn put_rows<T>(w: &mut Writer<'_>, rows: &[T], put: impl Fn(&mut Writer<'_>, &T)) {
    let rows = &rows[..rows.len().min(LISTED_NODES_MAX)];
    w.u8(rows.len() as u8);
    rows.iter().for_each(|row| put(w, row));
}

fn rows<'a, T>(
    r: &mut Reader<'a>,
    row: fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    match usize::from(r.u8()?) {
        count @ ..=LISTED_NODES_MAX => (0..count).map(|_| row(r)).collect(),
        _ => Err(DecodeError::TooLong { what: "a list in a host status", max: LISTED_NODES_MAX }),
    }
}

fn difference(r: &mut Reader<'_>) -> Result<Difference, DecodeError> {
    Ok(Difference::new(take(r)?, rows(r, take)?, take(r)?))
}

fn file_tokens(r: &mut Reader<'_>) -> Result<(Vec<Name>, bool), DecodeError> {
    let has_more = r.bool("more")?;
    match usize::from(r.u16()?) {
        count @ ..=FILE_TOKENS_MAX => Ok(((0..count).map(|_| r.name()).collect::<Result<_, _>>()?, has_more)),
        _ => Err(DecodeError::TooLong { what: "the names in a token file", max: FILE_TOKENS_MAX }),
    }
}

pub(crate) fn take_host(r: &mut Reader<'_>) -> Result<HostStatus, DecodeError> {
    let host = HostStatus::new(take(r)?, take(r)?);
    if r.remaining() == 0 {
        return Ok(host);
    }
    let (mode, plain_clients) = (take(r)?, r.u64()?);
    let mut tls = TlsStatus::new(mode, plain_clients, take(r)?);
    if r.remaining() == 0 {
        return Ok(host.with_tls(Some(tls)));
    }
    let links = rows(r, take)?;
    tls.due = rows(r, take)?;
    let mut host = host.with_tls(Some(tls)).with_links(links);
    if r.remaining() > 0 {
        host.differences = rows(r, difference)?;
        let flags = r.u8()?;
        if flags > HAS_SETTINGS | HAS_FILE_TOKENS | HAS_RENAMED_TOKEN {
            return Err(DecodeError::Unknown { what: "flags of a host status", value: flags.into() });
        }
        host.has_renamed_token = flags & HAS_RENAMED_TOKEN != 0;
        if flags & HAS_SETTINGS != 0 {
            host.settings = Some(take_text(r, "settings", SETTINGS_BYTES_MAX)?);
        }
        if flags & HAS_FILE_TOKENS != 0 {
            host.file_tokens = Some(file_tokens(r)?);
        }
    }
    if r.remaining() > 0 {
        host.history = Some(take(r)?);
    }
    Ok(host)
}
