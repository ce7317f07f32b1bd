//! Which limit a refusal is about.
//!
//! Programs match on the fields of [`Refusal`], so it cannot gain one for the kind. Its `what` begins with the kind's
//! label instead, and this file alone writes and reads labels. They never change: before version 7 of the protocol a
//! node sends nothing else, and clients of those versions decide by them.

use alloc::format;
use alloc::string::String;

use crate::api::refusal::Refusal;
use crate::capacity::limits::THE_LOG;

/// Stands between a label and what follows it.
const SEPARATOR: &str = ", ";

macro_rules! limit_kinds {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $label:expr;)*) => {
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

            fn label(self) -> &'static str {
                match self {
                    $(LimitKind::$name => $label,)*
                }
            }
        }
    };
}

limit_kinds! {
    /// A limit that this build does not know.
    Other = 0, "another limit";
    /// The size of the leader's log. The next snapshot frees space.
    Log = 1, THE_LOG;
    /// A quota that the access policy sets for a name or a prefix. The client does not retry the request.
    AccessDocument = 2, "by the access document";
    /// The size of the cluster's state.
    StateBytes = 3, "the state in bytes";
    /// The number of live sessions in the cluster.
    Sessions = 4, "the number of live sessions";
    /// The number of keys that are held or awaited in the cluster.
    Claims = 5, "the number of keys held or awaited";
    /// The number of waiters for one key.
    WaitersPerKey = 6, "the queue of this key";
    /// The number of resources that one key protects.
    ResourcesPerKey = 7, "the resources of one key";
    /// The number of notes.
    Notes = 8, "the number of notes";
    /// The total size of all notes.
    NoteBytes = 9, "the size of all notes in bytes";
    /// The number of jobs.
    Jobs = 10, "the number of jobs";
    /// The total size of all jobs.
    JobBytes = 11, "the size of all jobs in bytes";
    /// The number of watches on one connection.
    WatchesPerConnection = 12, "watches of one connection";
    /// The number of watches on one node.
    WatchesPerNode = 13, "watches of this node";
    /// The number of keys that one session holds, waits for or has put.
    KeysPerSession = 14, "keys held, awaited or put";
    /// The number of open tickets of one session, plus its ranges of finished tickets.
    TicketsPerSession = 15, "open tickets and ranges of finished ones";
    /// The number of pools.
    Pools = 16, "the number of pools";
    /// The number of lasting keys.
    LastingKeys = 17, "the number of lasting keys";
    /// The total size of all lasting keys.
    LastingBytes = 18, "the size of all lasting keys in bytes";
    /// The number of drained places.
    DrainedPlaces = 19, "the number of drained places";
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

    /// Builds the `what` field for a refusal of this kind. Prepends the kind's label to `text`, unless `text` already
    /// starts with the label.
    pub fn labelled(self, text: String) -> String {
        if LimitKind::of_label(&text) == self { text } else { format!("{}{SEPARATOR}{text}", self.label()) }
    }

    pub(crate) fn of_label(what: &str) -> LimitKind {
        let begins = |kind: &LimitKind| {
            what.strip_prefix(kind.label()).is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR))
        };
        Self::ALL.iter().copied().find(begins).unwrap_or(LimitKind::Other)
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
