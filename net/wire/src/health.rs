//! A node's verdict.

use palisade_types::health::{Health, Reason, Trouble};
use palisade_types::{DecodeError, Reader, Writer};

use crate::parts::{put_text, text};

/// The health status for a client of this protocol version. A client fails on a reason that it does not know, so it gets
/// `degraded` with the same text.
pub fn health_for(version: u16, mut health: Health) -> Health {
    let last_known = match version {
        ..8 => Reason::Degraded,
        8 => Reason::Tokens,
        _ => return health,
    };
    for trouble in [&mut health.node, &mut health.cluster, &mut health.warning].into_iter().flatten() {
        if trouble.reason as u8 > last_known as u8 {
            trouble.reason = Reason::Degraded;
        }
    }
    health
}

pub(crate) fn put_health(w: &mut Writer<'_>, health: &Health) {
    for trouble in [&health.node, &health.cluster, &health.warning] {
        w.bool(trouble.is_some());
        if let Some(trouble) = trouble {
            w.u8(trouble.reason as u8);
            put_text(w, &trouble.text);
        }
    }
}

pub(crate) fn health(r: &mut Reader<'_>) -> Result<Health, DecodeError> {
    let mut health = Health::default();
    (health.node, health.cluster, health.warning) = (trouble(r)?, trouble(r)?, trouble(r)?);
    Ok(health)
}

fn trouble(r: &mut Reader<'_>) -> Result<Option<Trouble>, DecodeError> {
    if !r.bool("presence")? {
        return Ok(None);
    }
    let number = r.u8()?;
    let reason = Reason::ALL.iter().find(|reason| **reason as u8 == number);
    let reason = reason.ok_or(DecodeError::Unknown { what: "reason", value: number.into() })?;
    Ok(Some(reason.because(text(r)?)))
}
