//! The values of the columns in `table.rs`, and the methods that read the table.

use palisade_types::access::Verb::{Access, Backup, Lock, Operate, Read};
use palisade_types::access::{Ask, Document, Need};
use palisade_types::reservation::ReservationOrder;
use palisade_types::write::WriteRef;
use palisade_types::{
    ClusterVersion as V, Name, OperatorAct, Selector, SessionId, SessionToken, Ticket, row,
};

use crate::table::with_requests;
use crate::{Kind, Query, Request};

#[derive(PartialEq, Eq)]
enum Sender {
    Program,
    Operator,
}

/// What a request does with its sessions.
enum Role {
    /// It only names them, if it has any.
    Names,
    /// It opens one.
    Opens,
    /// It acts for one, so the sender must have attached the session or must send its token.
    Uses,
    /// As `Uses`, and it stores something. If its answer is lost, its outcome is unknown.
    Writes,
}

/// The keys that a request names. All of them must belong to the shard that receives it.
#[derive(Clone, Copy, Debug)]
pub enum Keys<'a> {
    /// None.
    None,
    /// One key or resource.
    One(&'a str),
    /// One key or none, depending on the request's fields.
    IfAny(Option<&'a str>),
    /// A lock's key, and the resource that it protects. The client has the resource registered in its own shard.
    Protects(&'a Name, &'a Option<Name>),
    /// The keys of a write's guards and changes.
    Written(WriteRef<'a>),
}

/// What the access policy must allow. Unless a variant says otherwise, the request also counts toward rate limits.
#[derive(Clone, Copy, Debug)]
pub enum Permission<'a> {
    /// Nothing, and the request does not count. For example, an owner can always keep or end its session.
    None,
    /// Nothing, but the request counts.
    RateOnly,
    /// The connection needs this permission.
    OfCaller(Need<'a>),
    /// The session's owner must be allowed to ask for this under a new ticket.
    OfSession(SessionId, Ticket, Ask<'a>),
    /// Giving up a claim needs no permission, and counts only if there is no such claim.
    ToEnd(SessionId, Ticket),
    /// The connection must be allowed to open a session, for itself or for this other name.
    ToOpen(SessionToken, Option<&'a Name>),
    /// The connection needs the permission for this operator action.
    ToAct(&'a OperatorAct),
    /// The connection must be allowed to lock the key of this reservation. To end it, `operate` is enough too.
    ToChange(&'a ReservationOrder),
    /// The connection must be allowed to set the limits, or this policy. The request does not count, because no rate
    /// limit may keep an administrator from lifting it.
    ToAdminister(Option<&'a Document>),
}

/// What a request adds to the log.
#[derive(Clone, Copy, Debug)]
pub enum Log<'a> {
    /// Nothing.
    None,
    /// A command that carries a value.
    Value,
    /// A command that makes the state grow.
    Grows,
    /// A command that frees something.
    Frees,
    /// A command that frees this claim, if the claim exists.
    Ends(SessionId, Ticket),
    /// An operator action, which may or may not free something.
    Act(&'a OperatorAct),
}

/// The shards that must answer a read.
#[derive(Clone, Copy, Debug)]
pub enum Shards<'a> {
    /// The shard of this key.
    Key(&'a str),
    /// All shards that can have a key with this prefix.
    Prefix(&'a str),
    /// The shard of this session.
    Session(SessionId),
    /// The shards of these sessions.
    Sessions(&'a [SessionId]),
    /// Every shard.
    All,
    /// Any one shard.
    Any,
    /// The shard that the caller names, because the read is about one log.
    Named,
}

macro_rules! properties {
    (
        requests {$(
            $request:ident $fields:tt = $_number:literal {
                cluster: $cluster:expr, sender: $sender:ident,
                session: $role:ident $sessions:expr, key: $keys:ident $(($($key:expr),*))?,
                permission: $permission:ident $(($($what:expr),*))?, log: $log:ident $(($($which:expr),*))?,
            }
        )*}
        reads {$(
            $query:ident $query_fields:tt as $kind:ident = $_at:literal {
                sender: $reader:ident, sessions: $named:expr,
                shards: $shards:ident $(($of:expr))?, need: $need:expr, rows: $rows:expr,
            }
        )*}
    ) => {
        impl Kind {
            #[inline]
            fn role(self) -> Role {
                match self {
                    $(Kind::$request => Role::$role,)*
                    _ => Role::Names,
                }
            }
        }

        #[allow(unused_variables, reason = "a row binds all fields, and a column needs only some")]
        impl Request {
            /// The kind of frame that carries the request.
            #[inline]
            pub fn kind(&self) -> Kind {
                match self {
                    $(Request::$request { .. } => Kind::$request,)*
                    Request::Read { query, .. } => query.kind(),
                }
            }

            /// The cluster version that the request needs, unless every version has it.
            #[inline]
            pub fn cluster_version(&self) -> Option<V> {
                match self {
                    $(row!(pattern Request::$request $fields) => $cluster,)*
                    Request::Read { .. } => None,
                }
            }

            /// Whether an operator waits for the answer.
            pub fn is_of_operator(&self) -> bool {
                Sender::Operator == match self {
                    $(Request::$request { .. } => Sender::$sender,)*
                    $(Request::Read { query: Query::$query { .. }, .. } => Sender::$reader,)*
                }
            }

            /// The first session that the request names and `is_meant` accepts, also inside a [`Request::WithToken`].
            #[inline]
            pub fn find_session(&self, is_meant: impl Fn(&SessionId) -> bool) -> Option<SessionId> {
                match self.inner() {
                    $(row!(pattern Request::$request $fields) => find($sessions, is_meant),)*
                    $(Request::Read { query: row!(pattern Query::$query $query_fields), .. } => find($named, is_meant),)*
                }
            }

            /// The one session that the request acts for, also inside a [`Request::WithToken`].
            #[inline]
            pub fn session(&self) -> Option<SessionId> {
                match self.inner() {
                    $(row!(pattern Request::$request $fields) => match Role::$role {
                        Role::Uses | Role::Writes => find($sessions, |_| true),
                        Role::Names | Role::Opens => None,
                    },)*
                    Request::Read { .. } => None,
                }
            }

            /// The keys that the request names, also inside a [`Request::WithToken`].
            #[inline]
            pub fn keys(&self) -> Keys<'_> {
                match self.inner() {
                    $(row!(pattern Request::$request $fields) => Keys::$keys $(($($key),*))?,)*
                    Request::Read { query, .. } => Keys::IfAny(query.routed_by()),
                }
            }

            /// What the access policy must allow.
            pub fn permission(&self) -> Permission<'_> {
                match self {
                    $(row!(pattern Request::$request $fields) => Permission::$permission $(($($what),*))?,)*
                    Request::Read { query, .. } => query.need().map_or(Permission::None, Permission::OfCaller),
                }
            }

            /// What the request adds to the log.
            #[inline]
            pub fn log(&self) -> Log<'_> {
                match self {
                    $(row!(pattern Request::$request $fields) => Log::$log $(($($which),*))?,)*
                    Request::Read { .. } => Log::None,
                }
            }
        }

        #[allow(unused_variables, reason = "a row binds all fields, and a column needs only some")]
        impl Query {
            /// The kind of frame that asks for the read.
            pub(crate) fn kind(&self) -> Kind {
                match self {
                    $(Query::$query { .. } => Kind::$kind,)*
                }
            }

            /// The shards that must answer.
            pub fn shards(&self) -> Shards<'_> {
                match self {
                    $(row!(pattern Query::$query $query_fields) => Shards::$shards $(($of))?,)*
                }
            }

            /// The permission that the read needs, if any.
            pub fn need(&self) -> Option<Need<'_>> {
                match self {
                    $(row!(pattern Query::$query $query_fields) => $need,)*
                }
            }

            /// The rows asked for, where the answer is a page.
            pub fn rows(&self) -> Option<u32> {
                match self {
                    $(row!(pattern Query::$query $query_fields) => $rows,)*
                }
            }
        }
    };
}

with_requests!(properties);

impl Kind {
    /// Whether a [`Request::WithToken`] may hold a request of this kind.
    pub fn goes_with_token(self) -> bool {
        !matches!(self.role(), Role::Names)
    }
}

impl Request {
    /// The key or resource whose [shard](palisade_types::shard_of) alone takes this request, if it names one.
    pub fn routed_by(&self) -> Option<&str> {
        match self.keys() {
            Keys::None => None,
            Keys::One(key) => Some(key),
            Keys::IfAny(key) => key,
            Keys::Protects(key, _) => Some(key),
            Keys::Written(write) => Some(write.first_key()),
        }
    }

    /// Whether the request stores something, so that its outcome is unknown if its answer is lost.
    pub fn is_write(&self) -> bool {
        matches!(self.inner().kind().role(), Role::Writes)
    }
}

impl Query {
    /// As [`Request::routed_by`].
    pub fn routed_by(&self) -> Option<&str> {
        if let Shards::Key(key) = self.shards() { Some(key) } else { None }
    }
}

#[inline]
fn find(
    sessions: impl IntoIterator<Item = SessionId>,
    is_meant: impl Fn(&SessionId) -> bool,
) -> Option<SessionId> {
    sessions.into_iter().find(is_meant)
}

fn or_all(prefix: &Option<Name>) -> &str {
    prefix.as_deref().unwrap_or_default()
}

fn key_of_act(act: &OperatorAct) -> Option<&str> {
    match act {
        OperatorAct::ForceRelease { key, .. } => Some(key),
        // Any shard may have a resource that the retired key has claimed.
        OperatorAct::Retire { .. }
        | OperatorAct::ReportDead { .. }
        | OperatorAct::Evict { .. }
        | OperatorAct::Transfer { .. }
        | OperatorAct::Restore { .. }
        | OperatorAct::AddMember { .. }
        | OperatorAct::ChangeVoters { .. } => None,
    }
}

fn key_of_watch(selector: &Selector) -> Option<&str> {
    match selector {
        Selector::Key(key) => Some(key),
        Selector::Prefix(_) | Selector::Keys | Selector::Sessions => None,
    }
}

fn need_of_watch(selector: &Selector) -> Need<'_> {
    match selector {
        Selector::Key(key) => Need::Key(Read, key),
        Selector::Prefix(prefix) => Need::Some(Read, prefix),
        Selector::Keys => Need::Some(Read, ""),
        Selector::Sessions => Need::All(Read),
    }
}
