//! A released type: a router that stays in one shard.

use palisade_types::{
    ClusterId, Mutants, Note, PoolSize, SessionId, SessionToken, Signature, Ticket, Time, Value,
};
use palisade_wire::Member;

use super::Router;
use crate::api::{
    AcquireSpec, Action, CallId, CallRequest, ClaimId, Event, OnceSpec, SessionHandle, SessionSpec, WriteId,
    WriteSpec,
};
use crate::channel::{Owner, Scope, drive, driven};
use crate::config::{CoreConfig, NoEndpoints};

/// A [`Router`] that sends everything to the shard of its configuration, whatever the key. New programs use a router.
#[derive(Debug)]
pub struct Core {
    router: Router,
}

driven!(Core, router => Event);

/// Each of these methods calls the router's method of the same name.
macro_rules! forward {
    ($(fn $name:ident($($mutable:ident)?; $($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[doc = concat!("As [`Router::", stringify!($name), "`].")]
        pub fn $name(&$($mutable)? self, $($argument: $type),*) $(-> $result)? {
            self.router.$name($($argument),*)
        }
    )*};
}

impl Core {
    /// As [`Router::new`].
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(config: CoreConfig, seed: u64, now: Time) -> Result<Core, NoEndpoints> {
        Ok(Core { router: Router::with_scope(config, Scope::Shard, seed, now)? })
    }

    /// The cluster in use, and its members as a node last listed them.
    pub fn cluster(&self) -> Option<(ClusterId, &[Member])> {
        let cluster = &self.router.channel().cluster;
        Some((cluster.id()?, cluster.members(cluster.home())))
    }

    /// The id of a session that has been opened.
    pub fn session_id(&self, handle: SessionHandle) -> Option<SessionId> {
        self.router.parts(handle).next()
    }

    /// For tests.
    #[doc(hidden)]
    pub fn set_mutants(&mut self, mutants: Mutants) {
        self.router.set_mutants(mutants);
    }

    forward! {
        fn poll_action(mut;) -> Option<Action>;
        fn next_expiry(;) -> Time;
        fn is_idle(;) -> bool;
        fn open_session(mut; now: Time, spec: SessionSpec, token: SessionToken) -> SessionHandle;
        fn close_session(mut; now: Time, handle: SessionHandle);
        fn forget_session(mut; now: Time, handle: SessionHandle);
        fn stop_renewing(mut; now: Time, handle: SessionHandle);
        fn deadline(; handle: SessionHandle) -> Option<Time>;
        fn acquire(mut; now: Time, session: SessionHandle, spec: AcquireSpec) -> ClaimId;
        fn once(mut; now: Time, session: SessionHandle, spec: OnceSpec) -> ClaimId;
        fn acquire_place(mut; now: Time, session: SessionHandle, spec: AcquireSpec, size: PoolSize) -> ClaimId;
        fn abandon(mut; now: Time, claim: ClaimId);
        fn release(mut; now: Time, claim: ClaimId);
        fn downgrade(mut; now: Time, claim: ClaimId);
        fn ticket(; claim: ClaimId) -> Option<Ticket>;
        fn signature(; claim: ClaimId) -> Option<Signature>;
        fn note(; claim: ClaimId) -> Option<&Note>;
        fn write(mut; now: Time, session: SessionHandle, spec: WriteSpec) -> WriteId;
        fn proclaim(mut; now: Time, claim: ClaimId, value: Value) -> WriteId;
        fn set_note(mut; now: Time, claim: ClaimId, value: Value, release: bool) -> WriteId;
        fn finish_run(mut; now: Time, claim: ClaimId, status: u8) -> WriteId;
        fn stop_run(mut; now: Time, claim: ClaimId, status: u8) -> WriteId;
        fn drop_write(mut; now: Time, write: WriteId);
        fn call(mut; now: Time, request: CallRequest) -> CallId;
        fn drop_call(mut; call: CallId);
    }
}
