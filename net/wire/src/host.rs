//! The status of a host. Before version 6 it ends behind the way to the disk.

use palisade_types::reply::{HostStatus, TlsStatus};
use palisade_types::{DecodeError, Reader, Writer};

use crate::VERSION_ACCESS;
use crate::parts::{put_text, text};

pub(crate) fn put_host(w: &mut Writer<'_>, version: u16, host: &HostStatus) {
    put_text(w, &host.io);
    put_text(w, &host.io_why);
    let (Some(tls), VERSION_ACCESS..) = (&host.tls, version) else { return };
    put_text(w, &tls.mode);
    w.u64(tls.plain_clients);
    w.bool(tls.soonest_expiry.is_some());
    if let Some((which, seconds)) = &tls.soonest_expiry {
        put_text(w, which);
        w.u64(seconds.cast_unsigned());
    }
}

pub(crate) fn host(r: &mut Reader<'_>) -> Result<HostStatus, DecodeError> {
    let host = HostStatus::new(text(r)?, text(r)?);
    if r.remaining() == 0 {
        return Ok(host);
    }
    let (mode, plain_clients) = (text(r)?, r.u64()?);
    let soonest = if r.bool("presence")? { Some((text(r)?, r.u64()?.cast_signed())) } else { None };
    Ok(host.with_tls(Some(TlsStatus::new(mode, plain_clients, soonest))))
}
