//! Reservations, which keep a lock for one pipeline or person while no process runs (`docs/use/reservations.md`).

use alloc::format;
use alloc::string::String;

use crate::api::bad_request::BadRequestKind;
use crate::api::refusal::Refusal;
use crate::api::reply::{HolderInfo, Mode, Standing};
use crate::base::diagnostic::Explain;
use crate::base::ids::{Epoch, Revision, SessionId};
use crate::base::name::{Key, NAME_BYTES_MAX, Name};
use crate::base::time::Span;
use crate::layout;

/// The most reservations of one shard.
pub const RESERVATIONS_MAX: usize = 100_000;
/// The longest time for which a reservation with an end can be made or extended, in milliseconds.
pub const TERM_MAX_MS: u64 = 366 * 24 * 3_600_000;

/// A reservation. While it exists, only the steps that name its ID can lock the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reservation {
    pub key: Key,
    pub id: Name,
    /// The author.
    pub by: Name,
    /// The authenticated name that has made the reservation, and that can use it.
    pub name: Name,
    pub reason: Name,
    /// The epoch of the grant that became the reservation. Each step has a higher epoch.
    pub epoch: Epoch,
    /// The revision at which the reservation was made.
    pub revision: Revision,
    /// The milliseconds since the reservation was made.
    pub ago_ms: u64,
    /// The milliseconds until the reservation ends automatically, if it does.
    pub ends_in_ms: Option<u64>,
}

impl Reservation {
    /// The reservation in one line, which is cut off at the length of a name.
    pub fn summary(&self) -> Name {
        let end = self.ends_in_ms.map_or(String::new(), |ms| format!(", ends in {}", Span(ms)));
        let text = format!("reservation {} by {}{end}: {}", self.id, self.by, self.reason);
        Name::new(&text[..text.floor_char_boundary(NAME_BYTES_MAX)]).expect("it consists of words and names")
    }

    /// The holder that stands for the reservation in answers, so that every client can say why it waits.
    pub fn holder(&self) -> HolderInfo {
        HolderInfo {
            session: SessionId::default(),
            owner: Some(self.summary()),
            incarnation: Some(self.id.clone()),
            epoch: self.epoch,
            mode: Mode::Exclusive,
            held_ms: self.ago_ms,
            standing: Standing::Live,
        }
    }
}

impl HolderInfo {
    /// The ID of the reservation, if this holder stands for one. Such a holder has the session 0-0.
    pub fn reservation(&self) -> Option<&Name> {
        self.incarnation.as_ref().filter(|_| self.session == SessionId::default())
    }
}

/// What a grant is to become.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewReservation {
    pub key: Key,
    pub id: Name,
    pub by: Name,
    pub reason: Name,
    /// The reservation ends automatically after this many milliseconds.
    pub for_ms: Option<u64>,
}

/// A request about a reservation that may exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservationOrder {
    pub key: Key,
    pub id: Name,
    pub change: ReservationChange,
}

/// The kinds of [`ReservationOrder`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReservationChange {
    /// Changes nothing, and succeeds if the caller can use the reservation.
    Confirm,
    /// Makes the reservation end this many milliseconds from now.
    Extend { for_ms: u64 },
    /// Ends the reservation, if it exists. `by` goes on record if another name has made it.
    End { by: Name },
}

/// Checks the time for which a reservation is made or extended.
///
/// # Errors
/// Fails unless the time is between 1 ms and [`TERM_MAX_MS`].
pub fn check_term(for_ms: Option<u64>) -> Result<(), Refusal> {
    match for_ms {
        None | Some(1..=TERM_MAX_MS) => Ok(()),
        Some(ms) => Err(Refusal::bad_request(
            format!("a reservation cannot last for {}", Span(ms)).hint("choose between 1 ms and 366 days"),
        )),
    }
}

/// Creates the refusal for a request that names a reservation which does not exist.
pub fn not_reserved(id: &str) -> Refusal {
    BadRequestKind::NotReserved.refusal(id.hint("the reservation has ended, or was never made"))
}

// The bytes are the same in the protocol and in the log.
layout! {
    pub struct NewReservation { key, id, by, reason, for_ms }
    pub struct ReservationOrder { key, id, change }
}

layout! {
    struct Reservation { key, id, by, name, reason, epoch, revision, ago_ms, ends_in_ms }
    enum ReservationChange: u8, "change of a reservation" {
        1 => Confirm,
        2 => Extend { for_ms },
        3 => End { by },
    }
}
