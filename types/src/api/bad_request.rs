//! The kinds of [`Refusal::BadRequest`] that programs tell apart.
//!
//! Released programs match on all variants and fields of [`Refusal`], so it can gain neither. A kind travels as a
//! number, and [`crate::error_text::labels`] stores it in the reason.

use crate::api::refusal::Refusal;
use crate::base::diagnostic::Explain;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        /// Why a request was refused as [`Refusal::BadRequest`], where the cause is not the form of the request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum BadRequestKind {
            $($(#[$doc])* $name,)*
        }

        impl BadRequestKind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &'static [BadRequestKind] = &[$(BadRequestKind::$name),*];

            /// The number of this kind in the protocol.
            pub fn number(self) -> u16 {
                match self {
                    $(BadRequestKind::$name => $number,)*
                }
            }
        }
    };
}

kinds! {
    /// The caller lacks a permission.
    NotAllowed = 1;
    /// The session has another token.
    WrongToken = 2;
    /// An operator has paused the job.
    Paused = 3;
    /// A write would turn an ephemeral key into a lasting key, or the reverse.
    OtherKind = 4;
    /// A lock or a campaign names the key of a job.
    IsJob = 5;
    /// A request names a place of a pool instead of the pool.
    IsPlace = 6;
    /// A request that is not for a place names a pool.
    IsPool = 7;
    /// A request for a place names a key that is not a pool.
    IsNotPool = 8;
    /// An existing key has the name of a place in the new pool.
    PlaceNameTaken = 9;
    /// The session never had the ticket that a request names as its grant.
    NoSuchGrant = 10;
    /// The ticket that a request names as its grant is still in the queue.
    StillWaiting = 11;
    /// A shared holder tried to write the note.
    NotExclusive = 12;
    /// A drain or a pause might undo one that came later.
    Overtaken = 13;
    /// A proxy tried to close a session that holds locks with quarantine.
    HoldsQuarantine = 14;
    /// A membership change or a leadership transfer could interrupt the service, according to the members' reports.
    Disruptive = 15;
    /// The job no longer remembers the slot, which may have run.
    SlotForgotten = 16;
    /// The slot is done, but under another schedule than the caller's.
    OtherSchedule = 17;
    /// The pool has always had more places than the request allows.
    PoolTooLarge = 18;
    /// The key has no reservation with the ID that the request names.
    NotReserved = 19;
    /// The session cannot become a member of the pool.
    NotAdmitted = 20;
}

impl BadRequestKind {
    /// The kind with this number, if this build knows it.
    pub fn from_number(number: u16) -> Option<BadRequestKind> {
        Self::ALL.iter().copied().find(|kind| kind.number() == number)
    }

    /// The hint that follows the reason in a message, if the reason does not have its own.
    pub fn hint(self) -> Option<&'static str> {
        (self == BadRequestKind::OtherKind).then_some("use another key, or delete this key first")
    }
}

impl From<BadRequestKind> for Refusal {
    fn from(kind: BadRequestKind) -> Refusal {
        kind.refusal("")
    }
}

impl Refusal {
    /// The kind of a [`Refusal::BadRequest`], or `None` for any other refusal and for a request that is simply invalid.
    /// Use this method instead of matching on the `reason` text.
    pub fn bad_request_kind(&self) -> Option<BadRequestKind> {
        match self {
            Refusal::BadRequest { reason } => BadRequestKind::of(reason),
            _ => None,
        }
    }

    /// Creates the refusal of a request that is simply invalid.
    pub fn bad_request(reason: impl Explain) -> Refusal {
        Refusal::BadRequest { reason: reason.explain() }
    }

    /// Creates the refusal for a write that would turn an ephemeral key into a lasting key, or the reverse.
    pub fn other_kind(key: &str, is_lasting: bool) -> Refusal {
        let kind = if is_lasting { "lasting" } else { "ephemeral" };
        BadRequestKind::OtherKind.refusal(alloc::format!("{key} is {kind}"))
    }

    /// Whether this refusal was created by [`Refusal::other_kind`].
    pub fn is_other_kind(&self) -> bool {
        self.bad_request_kind() == Some(BadRequestKind::OtherKind)
    }

    /// Creates the refusal for a request to run a job that an operator has paused.
    pub fn paused(by: &str, reason: &str) -> Refusal {
        BadRequestKind::Paused.refusal(alloc::format!("{by}: {reason}"))
    }

    /// Whether this refusal was created by [`Refusal::paused`]. If so, the slot did not run and no attempt was used.
    pub fn is_paused(&self) -> bool {
        self.bad_request_kind() == Some(BadRequestKind::Paused)
    }

    /// Creates the refusal for a caller that lacks a permission.
    pub fn not_allowed(why: impl Explain) -> Refusal {
        BadRequestKind::NotAllowed.refusal(why)
    }

    /// Whether the caller lacks a permission. A retry needs other credentials or a changed access policy.
    pub fn is_not_allowed(&self) -> bool {
        self.bad_request_kind() == Some(BadRequestKind::NotAllowed)
    }
}
