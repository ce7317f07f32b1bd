//! One connection at a time: which server to dial, when to leave it. Where to go next is in [`crate::search`].

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{ClusterId, NodeId, RequestId, Rng, Time};
use palisade_wire::{ServerHello, VERSION_ERRANDS};

use crate::api::{CallId, ClaimId, LinkId, SessionHandle, WriteId};
use crate::config::CoreConfig;
use crate::places::Places;
use crate::resources::PostId;
use crate::search::{Door, Why};

/// A deadline that was noticed so much too late was missed by this process …
const HELD_UP: Duration = Duration::from_millis(50);
/// … and the server has as much time again, up to this, …
const EXCUSE_MAX: Duration = Duration::from_secs(1);
/// … so often in a row.
const EXCUSES_MAX: u32 = 3;
/// A single request is waited for so many silence timeouts, however much else is answered.
const PATIENCE: u32 = 5;

/// What a request on the way was about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum What {
    /// Open, attach or close.
    Session(SessionHandle),
    Renew(Vec<SessionHandle>),
    /// Acquire, cancel or release.
    Claim(ClaimId),
    Call(CallId),
    /// Put, delete, or a release that gives one up.
    Write(WriteId),
    /// A key's claim to a resource.
    Post(PostId),
    /// What the node was asked as the leader it was: the answer counts no more.
    Void,
}

/// A request that is not answered yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) what: What,
    pub(crate) sent: Time,
}

/// A connection that has greeted.
#[derive(Debug)]
pub(crate) struct Up {
    pub(crate) node: NodeId,
    /// The version of the protocol that both speak.
    pub(crate) version: u16,
    /// Whom it named as leader last.
    pub(crate) leader: Option<NodeId>,
    /// Somebody needs the leader, and there is none to go to: until when to wait here to be told of one.
    /// `FAR` otherwise.
    pub(crate) waits_until: Time,
    /// The node has become the leader: until when others may go first. `FAR` otherwise.
    pub(crate) yields_until: Time,
    pub(crate) inflight_max: usize,
    pub(crate) pending: BTreeMap<RequestId, Pending>,
    /// The last renewal that is not answered, and by when it must be: another leader may still answer then.
    pub(crate) renewal: Option<(RequestId, Time)>,
}

impl Up {
    pub(crate) fn leads(&self) -> bool {
        self.leader == Some(self.node)
    }

    /// Whether the node tells all its clients when there is a new leader.
    pub(crate) fn announces_leaders(&self) -> bool {
        self.version >= VERSION_ERRANDS
    }
}

/// How far a connection is.
#[derive(Debug)]
pub(crate) enum Stage {
    Dialing,
    Greeting,
    Up(Up),
}

/// A connection, or the attempt at one.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) endpoint: String,
    /// Why this server, of all.
    pub(crate) why: Why,
    pub(crate) stage: Stage,
    /// When it is given up, unless it has greeted by then.
    pub(crate) give_up: Time,
    /// When something last arrived, or when the stage began.
    pub(crate) heard: Time,
    /// Not given up before this, and how often that was put off: see [`Link::excuse`].
    excused: (Time, u32),
    /// The beginning of a frame that is not whole yet.
    pub(crate) rest: Vec<u8>,
    /// Frames to be sent.
    pub(crate) out: Vec<u8>,
}

impl Link {
    pub(crate) fn up(&self) -> Option<&Up> {
        match &self.stage {
            Stage::Up(up) => Some(up),
            Stage::Dialing | Stage::Greeting => None,
        }
    }

    pub(crate) fn up_mut(&mut self) -> Option<&mut Up> {
        match &mut self.stage {
            Stage::Up(up) => Some(up),
            Stage::Dialing | Stage::Greeting => None,
        }
    }

    /// Until when to wait here for news of a leader, or for others to go first.
    pub(crate) fn waits_until(&self) -> Time {
        self.up().map_or(Time::FAR, |up| up.waits_until.min(up.yields_until))
    }

    /// Whether it is to the leader, as somebody has just said.
    pub(crate) fn is_to_leader(&self) -> bool {
        self.why == Why::Leads || self.up().is_some_and(Up::leads)
    }

    /// The time to give it up came, and this process noticed it late: it was held up itself, and what the server
    /// answered may lie here unread. So a server is not left for what only this host is too busy to see, which would
    /// make it busier still. Says whether there is more time.
    pub(crate) fn excuse(&mut self, now: Time, due: Time, left: Duration) -> bool {
        let late = now.since(due);
        let (_, times) = self.excused;
        if late < HELD_UP || times == EXCUSES_MAX {
            return false;
        }
        self.excused = (now + late.min(EXCUSE_MAX).min(left / 4), times + 1);
        true
    }

    /// Something has arrived.
    pub(crate) fn hears(&mut self, now: Time) {
        self.heard = now;
        self.excused = (Time::ZERO, 0);
    }

    /// When to stop waiting for it.
    pub(crate) fn deadline(&self, config: &CoreConfig) -> Time {
        self.patience(config).max(self.excused.0)
    }

    fn patience(&self, config: &CoreConfig) -> Time {
        match &self.stage {
            Stage::Dialing | Stage::Greeting => self.give_up,
            Stage::Up(up) => match up.pending.first_key_value() {
                None => Time::FAR,
                // Request ids rise, so the first is the oldest.
                Some((_, oldest)) => {
                    let silent = self.heard.max(oldest.sent) + config.silence_timeout;
                    let renewal = up.renewal.map_or(Time::FAR, |(_, by)| by);
                    silent.min(oldest.sent + config.silence_timeout * PATIENCE).min(renewal)
                }
            },
        }
    }
}

/// Everything known about the servers, and the connection in use.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) link: Option<Link>,
    /// Without a connection, none is tried before.
    pub(crate) rest_until: Time,
    pub(crate) cluster: Option<ClusterId>,
    /// What the next hello shows.
    pub(crate) token: Vec<u8>,
    /// Where servers are sought.
    pub(crate) places: Places,
    /// Addresses that have answered for another cluster since a server of ours last did what it was asked.
    pub(crate) strangers: BTreeSet<String>,
    /// Whom to dial next, if not the next in turn.
    pub(crate) prefer: Option<(String, Why)>,
    /// The address that failed last, and when, since a server last did what it was asked.
    pub(crate) failed: Option<(String, Time)>,
    /// The leader that a server has named last.
    pub(crate) named: Option<NodeId>,
    /// Who was full, and when to come again.
    pub(crate) full: Vec<Door>,
    /// How often in a row the leader was, without another node having been asked who leads.
    pub(crate) turned_away: u32,
    pub(crate) failures: u32,
    /// How many of them were timeouts.
    pub(crate) timeouts: u32,
    pub(crate) hops: u32,
    /// The shortest time within which the nodes notice that their leader is gone, as they say.
    pub(crate) election: Duration,
    next_link: u64,
    next_request: u64,
}

impl Net {
    pub(crate) fn new(config: &CoreConfig, rng: &mut Rng, now: Time) -> Net {
        Net {
            link: None,
            rest_until: now,
            cluster: config.cluster,
            token: Vec::new(),
            places: Places::new(&config.endpoints, rng.below(config.endpoints.len() as u64) as usize),
            strangers: BTreeSet::new(),
            prefer: None,
            failed: None,
            named: None,
            full: Vec::new(),
            turned_away: 0,
            failures: 0,
            timeouts: 0,
            hops: 0,
            election: Duration::from_secs(1),
            next_link: 0,
            next_request: 0,
        }
    }

    /// Begins a connection to the server preferred, or to the next in turn. So much is left of a session's time.
    pub(crate) fn dial(&mut self, now: Time, config: &CoreConfig, left: Duration) -> (LinkId, String) {
        let (endpoint, why) = self.choose(now);
        let usual = self.patience(why, config, left);
        let patience = self.places.soon(&endpoint).map_or(usual, |soon| soon.min(usual));
        self.next_link += 1;
        let id = LinkId(self.next_link);
        self.link = Some(Link {
            id,
            endpoint: endpoint.clone(),
            why,
            stage: Stage::Dialing,
            give_up: now + patience,
            heard: now,
            excused: (Time::ZERO, 0),
            rest: Vec::new(),
            out: Vec::new(),
        });
        (id, endpoint)
    }

    /// Takes what a server says of its cluster.
    pub(crate) fn learn(&mut self, hello: &ServerHello) {
        self.cluster = Some(hello.cluster);
        self.election = Duration::from_millis(u64::from(hello.election_timeout_ms));
        self.places.learn(hello.members.clone());
    }

    pub(crate) fn next_request(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }
}
