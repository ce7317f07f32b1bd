//! The kinds of [`Refusal::BadRequest`] that programs tell apart.
//!
//! Released programs match on all variants and fields of [`Refusal`], so it can gain neither. A kind therefore travels
//! as a fixed label at the start of the reason. Only this file writes and reads the labels, and they never change.

use alloc::string::String;

use crate::Ticket;
use crate::api::refusal::Refusal;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $label:literal $(, formerly $former:literal)?;)*) => {
        /// Why a request was refused as [`Refusal::BadRequest`], where the cause is not the form of the request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum BadRequestKind {
            $($(#[$doc])* $name,)*
        }

        impl BadRequestKind {
            const ALL: &[BadRequestKind] = &[$(BadRequestKind::$name),*];

            fn label(self) -> &'static str {
                match self {
                    $(BadRequestKind::$name => $label,)*
                }
            }

            /// Nodes of 0.1.0 used other words for some kinds, and answer a newer proxy during a rolling upgrade.
            fn of_former(reason: &str) -> Option<BadRequestKind> {
                $($(if reason.contains($former) {
                    return Some(BadRequestKind::$name);
                })?)*
                None
            }
        }
    };
}

kinds! {
    /// The caller lacks a permission.
    NotAllowed = "not allowed: ";
    /// The session has another token.
    WrongToken = "the token does not belong to this session", formerly "the token is not that session's";
    /// An operator has paused the job.
    Paused = "the job is paused by ";
    /// A write would turn an ephemeral key into a lasting key, or the reverse.
    OtherKind = "a key keeps its kind, and ";
    /// A lock or a campaign names the key of a job.
    IsJob = "the key is a job; ", formerly "the key is a job that runs once: ";
    /// A request names a place of a pool instead of the pool.
    IsPlace = "the key is a place in a pool, ", formerly "the key is a place of a pool: ";
    /// A request that is not for a place names a pool.
    IsPool = "the key is a pool; ", formerly "the key is a pool: ";
    /// A request for a place names a key that is not a pool.
    IsNotPool = "the key is not a pool; ", formerly "the key is no pool: ";
    /// An existing key has the name of a place in the new pool.
    PlaceNameTaken = "the existing key ", formerly " is named like a place of this pool: ";
    /// The session never had the ticket that a request names as its grant.
    NoSuchGrant = "the session holds no lock with this ticket", formerly "no claim has that ticket";
    /// The ticket that a request names as its grant is still in the queue.
    StillWaiting = "the request with this ticket is still waiting for the lock", formerly "ticket still waits";
    /// A shared holder tried to write the note.
    NotExclusive = "only an exclusive holder can write the note";
    /// A drain or a pause might undo one that came later.
    Overtaken = "a later order has overtaken this one: check the present state, and try again";
    /// A proxy tried to close a session that holds locks with quarantine.
    HoldsQuarantine = "the session holds locks with quarantine; hint: first release the tickets";
}

impl BadRequestKind {
    /// Creates a refusal of this kind. Its reason is the kind's label, followed by `rest`.
    pub fn refusal(self, rest: &str) -> Refusal {
        Refusal::BadRequest { reason: [self.label(), rest].concat() }
    }

    /// The hint that follows the reason in a message, if the reason does not have its own.
    pub fn hint(self) -> &'static str {
        match self {
            BadRequestKind::OtherKind => "; hint: use another key, or delete this key first",
            _ => "",
        }
    }

    pub(crate) fn of(reason: &str) -> Option<BadRequestKind> {
        let labelled = Self::ALL.iter().copied().find(|kind| reason.starts_with(kind.label()));
        labelled.or_else(|| Self::of_former(reason))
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

    /// Creates the refusal for a write that would turn an ephemeral key into a lasting key, or the reverse.
    pub fn other_kind(key: &str, is_lasting: bool) -> Refusal {
        let kind = if is_lasting { "lasting" } else { "ephemeral" };
        BadRequestKind::OtherKind.refusal(&alloc::format!("{key} is {kind}"))
    }

    /// Whether this refusal was created by [`Refusal::other_kind`].
    pub fn is_other_kind(&self) -> bool {
        self.bad_request_kind() == Some(BadRequestKind::OtherKind)
    }

    /// Creates the refusal for a request to run a job that an operator has paused.
    pub fn paused(by: &str, reason: &str) -> Refusal {
        BadRequestKind::Paused.refusal(&alloc::format!("{by}: {reason}"))
    }

    /// Whether this refusal was created by [`Refusal::paused`]. If so, the slot did not run and no attempt was used.
    pub fn is_paused(&self) -> bool {
        self.bad_request_kind() == Some(BadRequestKind::Paused)
    }

    /// Creates the refusal to close a session whose grants with these tickets have asked for quarantine.
    pub fn holds_quarantine(tickets: impl Iterator<Item = Ticket>) -> Refusal {
        // A longer reason could be cut off on the wire, in the middle of a number.
        const NAMED_MAX: usize = 16;
        let named: String = tickets.take(NAMED_MAX).map(|ticket| alloc::format!(" {}", ticket.0)).collect();
        BadRequestKind::HoldsQuarantine.refusal(&named)
    }

    /// The tickets that a refusal from [`Refusal::holds_quarantine`] names. The session may have more.
    pub fn tickets_to_release(&self) -> impl Iterator<Item = Ticket> {
        let named = match self {
            Refusal::BadRequest { reason } => reason.strip_prefix(BadRequestKind::HoldsQuarantine.label()),
            _ => None,
        };
        named.unwrap_or_default().split(' ').filter_map(|number| number.parse().ok().map(Ticket))
    }

    /// Creates the refusal for a caller that lacks a permission.
    pub fn not_allowed(why: &str) -> Refusal {
        BadRequestKind::NotAllowed.refusal(why)
    }

    /// Whether the caller lacks a permission. A retry needs other credentials or a changed access policy.
    pub fn is_not_allowed(&self) -> bool {
        self.why_not_allowed().is_some()
    }

    /// A human-readable description of the missing permission, if the caller lacks one.
    pub fn why_not_allowed(&self) -> Option<&str> {
        match self {
            Refusal::BadRequest { reason } => reason.strip_prefix(BadRequestKind::NotAllowed.label()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_keeps_its_kind_whatever_a_user_has_put_into_it() {
        for &kind in BadRequestKind::ALL {
            for rest in
                BadRequestKind::ALL.iter().map(|other| other.label()).chain(["", "the key is a pool: "])
            {
                assert_eq!(kind.refusal(rest).bad_request_kind(), Some(kind), "{rest}");
            }
        }
    }

    #[test]
    fn the_reasons_of_released_nodes_have_their_kinds() {
        use BadRequestKind::*;
        for (reason, kind) in [
            ("the key is a job that runs once: use `once` or another key, or retire it", Some(IsJob)),
            ("the key is a job; hint: run it with `once`, use another key, or retire the key", Some(IsJob)),
            ("the key is a place of a pool: ask the pool for any free one", Some(IsPlace)),
            ("the key is a place in a pool, and cannot be requested directly", Some(IsPlace)),
            ("the key is a pool: ask for one of its places, use another key, or retire it", Some(IsPool)),
            ("the key is a pool; hint: request a place from the pool", Some(IsPool)),
            ("the key is no pool: use another key, or retire it", Some(IsNotPool)),
            ("the key is not a pool; hint: use another key, or retire the key", Some(IsNotPool)),
            ("the key p#1 is named like a place of this pool: use another key", Some(PlaceNameTaken)),
            ("the existing key p#1 has the name of a place in this pool", Some(PlaceNameTaken)),
            ("no claim has that ticket", Some(NoSuchGrant)),
            ("the session holds no lock with this ticket", Some(NoSuchGrant)),
            ("the claim of that ticket still waits", Some(StillWaiting)),
            ("the request with this ticket is still waiting for the lock", Some(StillWaiting)),
            ("only an exclusive holder can write the note", Some(NotExclusive)),
            ("the key of a pool can be at most 507 bytes", None),
            ("a fenced lock must name its resource", None),
        ] {
            assert_eq!(BadRequestKind::of(reason), kind, "{reason}");
        }
    }
}
