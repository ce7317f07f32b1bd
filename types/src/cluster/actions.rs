//! All that is on record of what operators did: their acts on sessions, keys and members, pauses and drains, and
//! changes of the access policy and the limits.

use crate::base::ids::Revision;
use crate::base::name::{Key, Name};
use crate::cluster::operator::{OperatorAct, OperatorRow};
use crate::layout;

/// What an operator did.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Acted on a session, a key or the cluster.
    Act(OperatorAct),
    /// Paused or resumed a job, or drained or undrained a place of a pool.
    Service {
        /// The job or the pool.
        key: Key,
        /// `None` for a job.
        place: Option<u16>,
        /// Whether the job or the place returned to service.
        in_service: bool,
    },
    /// Changed a setting of the cluster. The row's reason is the detail of the change, as in the audit log.
    Configured(Setting),
}

/// What [`Action::Configured`] has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Setting {
    /// The access policy.
    Access,
    /// The cluster's limits.
    Limits,
}

impl Setting {
    /// The name of such a change, in the audit log and among the actions.
    pub fn verb(self) -> &'static str {
        match self {
            Setting::Access => "access-applied",
            Setting::Limits => "limits-changed",
        }
    }
}

impl Action {
    /// The action's name in one word, as the command line shows it.
    pub fn verb(&self) -> &'static str {
        match self {
            Action::Act(act) => act.verb(),
            Action::Service { place: None, in_service: false, .. } => "pause",
            Action::Service { place: None, in_service: true, .. } => "resume",
            Action::Service { in_service: false, .. } => "drain",
            Action::Service { in_service: true, .. } => "undrain",
            Action::Configured(setting) => setting.verb(),
        }
    }

    /// The key that the action affects, if any. For a place, this is the key of the pool.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Action::Act(act) => act.key(),
            Action::Service { key, .. } => Some(key),
            Action::Configured(_) => None,
        }
    }

    /// The place that was drained or undrained.
    pub fn place(&self) -> Option<u16> {
        if let Action::Service { place, .. } = self { *place } else { None }
    }

    /// The act, if this is an [`Action::Act`].
    pub fn act(&self) -> Option<&OperatorAct> {
        if let Action::Act(act) = self { Some(act) } else { None }
    }
}

/// A recorded [`Action`], with its author and reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionRow {
    pub revision: Revision,
    pub action: Action,
    /// The operator's name.
    pub by: Name,
    /// The reason that the operator gave.
    pub reason: Name,
    /// The milliseconds since the action, measured by the cluster clock.
    pub ago_ms: u64,
}

impl From<OperatorRow> for ActionRow {
    fn from(OperatorRow { revision, act, by, reason, ago_ms }: OperatorRow) -> ActionRow {
        ActionRow { revision, action: Action::Act(act), by, reason, ago_ms }
    }
}

layout! {
    pub struct ActionRow { revision, ago_ms, by, reason, action }
    enum Action: u8, "kind of action" {
        0 => Act(act),
        1 => Service { key, place, in_service },
        2 => Configured(setting),
    }
    enum Setting: u8, "setting" { 1 => Access, 2 => Limits, }
}
