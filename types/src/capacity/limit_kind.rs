//! Which limit a refusal is about.
//!
//! Programs match on the fields of [`Refusal`], so it cannot gain one for the kind. A kind travels as a number, and
//! [`crate::error_text::labels`] stores it in `what`.

use crate::api::refusal::Refusal;

macro_rules! limit_kinds {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $word:literal;)*) => {
        /// The limit that caused a `QuotaExceeded` or `SessionFull` refusal. See [`Refusal::limit_kind`]. The numbers
        /// are part of the protocol, and their meanings never change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        #[repr(u16)]
        pub enum LimitKind {
            $($(#[$doc])* $name = $number,)*
        }

        impl LimitKind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &'static [LimitKind] = &[$(LimitKind::$name),*];

            /// The name of this kind in the HTTP API. It never changes.
            pub fn word(self) -> &'static str {
                match self {
                    $(LimitKind::$name => $word,)*
                }
            }
        }
    };
}

limit_kinds! {
    /// A limit that this build does not know.
    Other = 0, "other";
    /// The size of the leader's log. The next snapshot frees space.
    Log = 1, "log";
    /// A quota that the access policy sets for a name or a prefix. The client does not retry the request.
    AccessDocument = 2, "access_policy";
    /// The size of the cluster's state.
    StateBytes = 3, "state_bytes";
    /// The number of live sessions in the cluster.
    Sessions = 4, "sessions";
    /// The number of keys that are held or awaited in the cluster.
    Claims = 5, "claims";
    /// The number of waiters for one key.
    WaitersPerKey = 6, "waiters_per_key";
    /// The number of resources that one key protects.
    ResourcesPerKey = 7, "resources_per_key";
    /// The number of notes.
    Notes = 8, "notes";
    /// The total size of all notes.
    NoteBytes = 9, "note_bytes";
    /// The number of jobs.
    Jobs = 10, "jobs";
    /// The total size of all jobs.
    JobBytes = 11, "job_bytes";
    /// The number of watches on one connection.
    WatchesPerConnection = 12, "watches_per_connection";
    /// The number of watches on one node.
    WatchesPerNode = 13, "watches_per_node";
    /// The number of keys that one session holds, waits for or has put.
    KeysPerSession = 14, "keys_per_session";
    /// The number of open tickets of one session, plus its ranges of finished tickets.
    TicketsPerSession = 15, "tickets_per_session";
    /// The number of pools.
    Pools = 16, "pools";
    /// The number of lasting keys.
    LastingKeys = 17, "lasting_keys";
    /// The total size of all lasting keys.
    LastingBytes = 18, "lasting_bytes";
    /// The number of drained places.
    DrainedPlaces = 19, "drained_places";
    /// The number of reservations.
    Reservations = 20, "reservations";
}

impl LimitKind {
    /// The number of this kind in the protocol.
    pub fn number(self) -> u16 {
        self as u16
    }

    /// The kind with this number, or [`LimitKind::Other`].
    pub fn from_number(number: u16) -> LimitKind {
        Self::ALL.iter().copied().find(|kind| kind.number() == number).unwrap_or(LimitKind::Other)
    }

    /// Creates the refusal for a request that would exceed this limit.
    pub fn exceeded(self, limit: impl Into<u64>) -> Refusal {
        let (what, limit) = (self.label().into(), limit.into());
        match self {
            LimitKind::KeysPerSession | LimitKind::TicketsPerSession => Refusal::SessionFull { what, limit },
            _ => Refusal::QuotaExceeded { what, limit },
        }
    }
}

impl Refusal {
    /// The limit that was reached, if this refusal is `QuotaExceeded` or `SessionFull`. Use this method instead of
    /// matching on the `what` text.
    pub fn limit_kind(&self) -> Option<LimitKind> {
        match self {
            Refusal::QuotaExceeded { what, .. } | Refusal::SessionFull { what, .. } => {
                Some(LimitKind::of_label(what))
            }
            _ => None,
        }
    }
}
