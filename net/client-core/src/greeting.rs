//! What every connection does alike, be it that of sessions and calls or that of a watch: it greets, and
//! takes what a server sends apart.

use ::core::time::Duration;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use palisade_types::{Reply, RequestId, Signature, Time};
use palisade_wire::{
    ClientHello, Errand, Frame, Group, HelloRefused, Kind, MessageError, ProtocolError, Push, RefusedReason,
    ServerHello, VERSION_MAX, VERSION_MIN, decode_reply, signature_of,
};

use crate::api::{LinkError, LinkId};
use crate::config::CoreConfig;
use crate::net::{Net, Stage, Up};
use crate::search::Why;

/// A server that asks for a longer pause is asked again after this.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// What a server sends that is no refusal to talk.
pub(crate) enum Incoming {
    Hello(ServerHello),
    /// It has no room: when to come again, if it says so.
    Full {
        text: String,
        pause: Option<Duration>,
    },
    /// With the signature of a grant that is signed.
    Reply(RequestId, Reply, Option<Signature>),
    /// Likewise.
    Push(Push, Option<Signature>),
}

impl Incoming {
    /// Of a frame. A server that will not talk, or talks something else, is to be left.
    pub(crate) fn of(frame: &Frame<'_>) -> Result<Incoming, LinkError> {
        let bad = |error: MessageError| LinkError::Protocol(error.to_string());
        match (frame.kind, frame.kind.group()) {
            (Kind::ServerHello, _) => Ok(Incoming::Hello(ServerHello::decode(frame).map_err(bad)?)),
            (Kind::HelloRefused, _) => {
                let (refused, retry_after_ms) = HelloRefused::decode_until(frame).map_err(bad)?;
                let HelloRefused { reason, text } = refused;
                if reason != RefusedReason::Full {
                    return Err(LinkError::Refused { reason, text });
                }
                let pause = retry_after_ms.map(|ms| Duration::from_millis(u64::from(ms)).min(PAUSE_MAX));
                Ok(Incoming::Full { text, pause })
            }
            (Kind::ProtocolError, _) => {
                Err(LinkError::Protocol(ProtocolError::decode(frame).map_err(bad)?.text))
            }
            (_, Group::Reply) => {
                let reply = decode_reply(frame).map_err(bad)?;
                Ok(Incoming::Reply(frame.id, reply, signature_of(frame).map_err(bad)?))
            }
            (_, Group::Push) => {
                Ok(Incoming::Push(Push::decode(frame).map_err(bad)?, signature_of(frame).map_err(bad)?))
            }
            _ => Err(bad(MessageError::Unexpected { found: frame.kind })),
        }
    }
}

impl Net {
    /// Whether it is about the present connection.
    pub(crate) fn is_current(&self, link: LinkId) -> bool {
        self.link.as_ref().is_some_and(|l| l.id == link)
    }

    /// The connection is made: greets, and says what for. So much is left of a session's time.
    pub(crate) fn connected(
        &mut self,
        now: Time,
        link: LinkId,
        errand: Errand,
        config: &CoreConfig,
        left: Duration,
    ) {
        let cluster = self.cluster;
        let why = self.link.as_ref().map_or(Why::Turn, |link| link.why);
        let give_up = now + self.patience(why, config, left);
        let Some(link) = self.link.as_mut().filter(|l| l.id == link) else { return };
        if !matches!(link.stage, Stage::Dialing) {
            return;
        }
        let (version_min, version_max) = (VERSION_MIN, VERSION_MAX);
        let credentials = ::core::mem::take(&mut self.token);
        let hello = ClientHello { version_min, version_max, cluster, credentials };
        hello.encode_for(Some(errand), &mut link.out);
        link.stage = Stage::Greeting;
        link.give_up = give_up;
        link.hears(now);
    }

    /// The greeting is answered: the connection can be used, if it is the cluster that was meant.
    pub(crate) fn greeted(&mut self, hello: &ServerHello) -> Result<(), LinkError> {
        let greeting = self.link.as_ref().is_some_and(|l| matches!(l.stage, Stage::Greeting));
        if !greeting || !(VERSION_MIN..=VERSION_MAX).contains(&hello.version) {
            return Err(LinkError::Protocol("a greeting that fits nothing".to_string()));
        }
        if self.cluster.is_some_and(|cluster| cluster != hello.cluster) {
            return Err(LinkError::OtherCluster);
        }
        self.learn(hello);
        self.hear_of(hello.leader);
        self.turned_away = 0;
        if let Some(link) = self.link.as_mut() {
            self.places.meet(&link.endpoint, hello.node, hello.leader.is_some());
            let inflight_max = (hello.inflight_max as usize).max(1);
            let pending = BTreeMap::new();
            link.stage = Stage::Up(Up {
                node: hello.node,
                version: hello.version,
                leader: hello.leader,
                waits_until: Time::FAR,
                yields_until: Time::FAR,
                inflight_max,
                pending,
                renewal: None,
            });
        }
        Ok(())
    }
}
