//! A node's verdict: can this node, and this cluster, serve a client now?

use alloc::format;
use alloc::string::String;
use core::fmt;

/// The verdict of one node. Of the cluster its leader knows most.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Why clients should go to another node.
    pub node: Option<Trouble>,
    /// Why no lock can be taken at any node. Sessions may still be renewed.
    pub cluster: Option<Trouble>,
    /// What an operator should mend, although clients are served.
    pub warning: Option<Trouble>,
}

impl Health {
    /// What keeps a client of this node from taking a lock, if anything does.
    pub fn trouble(&self) -> Option<&Trouble> {
        self.node.as_ref().or(self.cluster.as_ref())
    }

    /// Adds a warning. If there is one already, it keeps its reason, and its text names both.
    pub fn warn(&mut self, trouble: Trouble) {
        self.warning = Some(match self.warning.take() {
            Some(first) => first.reason.because(format!("{first}; {trouble}")),
            None => trouble,
        });
    }

    /// The reasons without their texts, which may name members and their addresses.
    #[must_use]
    pub fn without_details(self) -> Health {
        let plain = |trouble: Option<Trouble>| trouble.map(|it| it.reason.because(it.reason.meaning()));
        Health { node: plain(self.node), cluster: plain(self.cluster), warning: plain(self.warning) }
    }
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trouble {
    /// For programs.
    pub reason: Reason,
    /// For people: the cause and the next step.
    pub text: String,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

macro_rules! reasons {
    ($($name:ident = $number:literal, $word:literal, $meaning:literal;)*) => {
        /// The kind of a [`Trouble`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Reason {
            $(#[doc = $meaning] $name = $number,)*
        }

        impl Reason {
            /// All of them.
            pub const ALL: &[Reason] = &[$(Reason::$name),*];

            /// Its name in JSON, in metrics and in the log.
            pub fn word(self) -> &'static str {
                match self {
                    $(Reason::$name => $word,)*
                }
            }

            fn meaning(self) -> &'static str {
                match self {
                    $(Reason::$name => $meaning,)*
                }
            }
        }
    };
}

// The numbers are those of the protocol.
reasons! {
    Starting = 1, "starting", "the node starts or joins, and has not caught up yet";
    Forming = 2, "forming", "the founders of the cluster have not all met";
    Repair = 3, "repair", "the node is in repair";
    NoLeader = 4, "no_leader", "no leader is known";
    NoQuorum = 5, "no_quorum", "no quorum makes entries durable";
    Behind = 6, "behind", "the node is behind its leader";
    DiskStalled = 7, "disk_stalled", "a disk does not finish its writes";
    DiskSlow = 8, "disk_slow", "a disk is slow";
    DiskFull = 9, "disk_full", "a disk is full";
    LogFull = 10, "log_full", "the log has reached its limit";
    Certificate = 11, "certificate", "clients cannot accept the node's certificate";
    Clock = 12, "clock", "the node's clock is wrong";
    Starved = 13, "starved", "the node gets too little CPU";
    Degraded = 14, "degraded", "a voter is missing or behind";
    Settings = 15, "settings", "a setting differs among the members";
    Tokens = 17, "tokens", "the changed token file is refused";
}

impl Reason {
    /// A trouble of this kind.
    pub fn because(self, text: impl Into<String>) -> Trouble {
        Trouble { reason: self, text: text.into() }
    }
}
