//! Whether clients could use this node as their leader. The driver reports [`Fact`]s, and every node judges itself, so
//! that a leader knows who would do better (`lead/leadership/succession.rs`).

mod dates;
mod settings;
mod starvation;
mod stranded;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;

use palisade_raft::Standing;
use palisade_types::health::{Reason, Trouble};
use palisade_types::reply::Difference;
use palisade_types::{ConnId, Diagnostic, Explain, NodeId, Time};

use self::dates::Dates;
use self::settings::Profiles;
pub use self::settings::{Acceptance, Profile};
use self::starvation::Starvation;
use self::stranded::Stranded;
use crate::replica::Replica;

/// How often a node judges itself, at most. Heartbeats bring the turns for that.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What only the driver can see. Dates are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// Of a node with TLS, again and again.
    Dates {
        /// What its wall clock shows.
        today: i64,
        /// When its certificate is valid, with the chain that it needs.
        certificate: RangeInclusive<i64>,
    },
    /// What the wall clock of another member shows.
    PeerDate { from: NodeId, today: i64 },
    /// How a member is configured, this node included. Each says so again and again.
    Settings { from: NodeId, profile: Profile },
    /// The credentials with which a client was let in, as fingerprints like those of an [`Acceptance`].
    Credentials { conn: ConnId, fingerprints: [Option<u64>; 2] },
    /// A client's certificate was refused as expired, or as not valid yet.
    Outdated {
        /// The nearest date at which it is valid.
        valid_at: i64,
    },
    /// The loop that runs the shard has just come round late.
    HeldUp {
        /// By so much.
        lasted: Duration,
        /// All the CPU time that the process has had since its start.
        cpu: Duration,
    },
}

/// Why another node should lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// Its disk is full.
    DiskFull,
    /// Its certificate has expired, or is not valid yet.
    Certificate,
    /// Its certificate is about to expire.
    CertificateEnds,
    /// Its wall clock is wrong, so that it refuses good certificates.
    Clock,
    /// It gets next to no CPU.
    Starved,
    /// Most clients reach only its followers.
    Unreached,
    /// It has no key to sign fences with, and another voter has.
    Unsigned,
    /// Its disk has not finished a write that a quorum finished long ago.
    DiskStalled,
}

impl Unfit {
    /// All of them, each at the place of its number.
    pub const ALL: [Unfit; 8] = [
        Unfit::DiskFull,
        Unfit::Certificate,
        Unfit::CertificateEnds,
        Unfit::Clock,
        Unfit::Starved,
        Unfit::Unreached,
        Unfit::Unsigned,
        Unfit::DiskStalled,
    ];

    /// Its name in the metrics and in the log.
    pub fn word(self) -> &'static str {
        match self {
            Unfit::DiskFull => "disk_full",
            Unfit::Certificate => "certificate",
            Unfit::CertificateEnds => "certificate_ends",
            Unfit::Clock => "clock",
            Unfit::Starved => "starved",
            Unfit::Unreached => "unreached",
            Unfit::Unsigned => "unsigned",
            Unfit::DiskStalled => "disk_stalled",
        }
    }

    /// The cause and the next step.
    pub fn text(self) -> Diagnostic {
        match self {
            Unfit::DiskFull => "this node's disk is full".hint("free disk space"),
            Unfit::Certificate => {
                "this node's certificate has expired or is not valid yet".hint("replace the certificate file")
            }
            Unfit::CertificateEnds => {
                "this node's certificate is about to expire".hint("replace the certificate file")
            }
            Unfit::Clock => "this node's wall clock is so far from the other nodes' clocks that it \
                rejects valid certificates"
                .hint("correct the clock"),
            Unfit::Starved => "this node gets almost no CPU time"
                .hint("check its CPU quota and the other processes on its host"),
            Unfit::Unreached => "more clients fail to reach this node than succeed"
                .hint("check its address, its certificate and the network"),
            Unfit::Unsigned => {
                "this node does not sign fences, but another voter does".hint("set `fence_signing_key`")
            }
            Unfit::DiskStalled => {
                "this node's disk has not finished a write that the other nodes have finished"
                    .hint("check or replace the disk")
            }
        }
    }

    /// What the health status of the node says of it, unless that finds it out by itself or clients are still served.
    pub fn trouble(self) -> Option<Trouble> {
        let reason = match self {
            Unfit::Certificate => Reason::Certificate,
            Unfit::Clock => Reason::Clock,
            Unfit::Starved => Reason::Starved,
            Unfit::DiskFull
            | Unfit::DiskStalled
            | Unfit::CertificateEnds
            | Unfit::Unreached
            | Unfit::Unsigned => return None,
        };
        Some(reason.because(self.text()))
    }
}

/// What a node knows of itself.
#[derive(Debug, Default)]
pub(crate) struct Fitness {
    dates: Dates,
    profiles: Profiles,
    starvation: Starvation,
    stranded: Stranded,
    /// See [`Fact::Credentials`].
    credentials: BTreeMap<ConnId, [Option<u64>; 2]>,
    /// As of the last look.
    pub(crate) unfit: Option<Unfit>,
    next_look: Time,
}

impl Fitness {
    pub(crate) fn on_closed(&mut self, conn: ConnId) {
        self.stranded.forget(conn);
        self.credentials.remove(&conn);
    }

    /// A member may come back with other settings, or with an earlier build.
    pub(crate) fn on_lost(&mut self, node: NodeId) {
        self.profiles.forget(node);
    }

    pub(crate) fn acceptances(&self) -> impl Iterator<Item = (NodeId, &Acceptance)> {
        self.profiles.acceptances()
    }

    pub(crate) fn may_be_accepted_elsewhere(&self, own: NodeId, credential: u64) -> bool {
        self.profiles.may_be_accepted_elsewhere(own, credential)
    }

    pub(crate) fn differences(&self, own: NodeId) -> Vec<Difference> {
        self.profiles.differences(own)
    }
}

impl Replica {
    pub(crate) fn take_fact(&mut self, now: Time, fact: Fact) {
        let Fitness { dates, profiles, starvation, credentials, .. } = &mut self.fitness;
        match fact {
            Fact::Dates { today, certificate } => dates.own(today, certificate),
            Fact::PeerDate { from, today } => dates.of_peer(now, from, today),
            Fact::Settings { from, profile } => profiles.hear(now, from, profile),
            Fact::Credentials { conn, fingerprints } => _ = credentials.insert(conn, fingerprints),
            Fact::Outdated { valid_at } => dates.refused(valid_at),
            Fact::HeldUp { lasted, cpu } => starvation.held_up(now, lasted, cpu),
        }
    }

    /// A client says that it does not reach this leader. Under an access document only a client with a name counts,
    /// and only at a node that would know if its token was revoked.
    pub(crate) fn note_unreached(&mut self, now: Time, conn: ConnId, leader: NodeId, client: u64) {
        let is_known = self.machine.access().is_none() || !self.clients.caller(conn).is_anonymous();
        if is_known && !self.has_old_rights() && !self.raft.leads() && self.raft.leader() == Some(leader) {
            self.fitness.stranded.add(now, self.raft.term(), conn, client);
        }
    }

    /// Judges this node if that is due, and tells Raft.
    pub(crate) fn look_at_fitness(&mut self, now: Time) {
        let Fitness { dates, profiles, starvation, stranded, credentials, unfit, next_look } =
            &mut self.fitness;
        if now < *next_look {
            return;
        }
        *next_look = now + LOOK_EVERY;
        let is_starved = starvation.judge(now, self.raft.leads());
        profiles.forget_old(now);
        let lacks_key = profiles.lacks_key(self.config.node, |node| self.raft.is_voter(node));
        *unfit = (dates.judge(now, self.raft.membership()))
            .or(is_starved.then_some(Unfit::Starved))
            .or(lacks_key.then_some(Unfit::Unsigned));
        // The leader rejects these clients on purpose. Moving the leadership here would undo the revocation.
        let is_revoked = |conn| {
            let (own, voters) = (self.config.node, self.raft.membership());
            let mut shown = credentials.get(&conn).into_iter().flatten().flatten();
            self.raft
                .leader()
                .is_some_and(|leader| shown.any(|it| profiles.is_revoked(own, leader, voters, *it)))
        };
        let stranded = stranded.count(now, self.raft.term(), is_revoked);
        let standing = Standing {
            is_fit: unfit.is_none() && starvation.has_cpu_to_lead(now),
            stranded: stranded.try_into().unwrap_or(u16::MAX),
        };
        self.raft.set_standing(standing);
    }
}
