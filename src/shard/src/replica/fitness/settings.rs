//! The settings that should be the same on all members. Each member tells the others its own.
//!
//! A difference is only ever a warning, because every rolling change passes through one. A member that says nothing
//! differs from nobody.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;

use palisade_raft::{Membership, Tally};
use palisade_types::reply::Difference;
use palisade_types::{Name, NodeId, Time, layout};

/// How long the word of a member counts. Members repeat it every second.
const FRESH: Duration = Duration::from_secs(5);
/// Nodes read a changed file at different moments. For so long after one has, the others may be about to follow.
const SKEW: Duration = Duration::from_secs(3);

/// What a member says of its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// Whether it signs fences.
    pub signs: bool,
    /// Whether it is fit to lead.
    pub is_fit: bool,
    /// Keys of `palisade.toml`, each with a value or a fingerprint that is no secret.
    pub settings: Vec<(Name, Name)>,
    pub accepts: Acceptance,
}

/// Which clients a member would accept as the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acceptance {
    pub clients_max: u64,
    /// A fingerprint of each accepted token, CA and kind of anonymous connection, in ascending order. The list can be long,
    /// so a member sends it only while the members' settings differ.
    pub credentials: Option<Vec<u64>>,
}

layout! {
    struct Acceptance { clients_max, credentials }
}

#[derive(Debug, Default)]
pub(super) struct Profiles {
    /// Each with the time at which it was last heard.
    all: BTreeMap<NodeId, (Time, Profile)>,
    /// Until when the last change of a member's settings may not have reached the others.
    changing: BTreeMap<NodeId, Time>,
}

impl Profiles {
    pub(super) fn hear(&mut self, now: Time, from: NodeId, profile: Profile) {
        if self.all.get(&from).is_some_and(|(_, before)| before.settings != profile.settings) {
            self.changing.insert(from, now + SKEW);
        }
        self.all.insert(from, (now, profile));
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.all.remove(&node);
    }

    pub(super) fn forget_old(&mut self, now: Time) {
        self.all.retain(|_, (heard, _)| now < *heard + FRESH);
        self.changing.retain(|_, until| now < *until);
    }

    /// Whether this node does not sign, and a voter that does could lead in its place. An unfit voter does not count,
    /// because it must be able to transfer its leadership to this node.
    pub(super) fn lacks_key(&self, own: NodeId, is_voter: impl Fn(NodeId) -> bool) -> bool {
        self.all.get(&own).is_some_and(|(_, profile)| !profile.signs)
            && self.all.iter().any(|(node, (_, other))| other.signs && other.is_fit && is_voter(*node))
    }

    pub(super) fn acceptances(&self) -> impl Iterator<Item = (NodeId, &Acceptance)> {
        self.all.iter().map(|(node, (_, profile))| (*node, &profile.accepts))
    }

    /// Whether a member accepts a credential. `None` if it has not sent its list.
    fn accepts(&self, node: NodeId, credential: u64) -> Option<bool> {
        Some(self.all.get(&node)?.1.accepts.credentials.as_ref()?.binary_search(&credential).is_ok())
    }

    /// Whether a member has reported settings that all equal those of `own`.
    fn is_like(&self, own: NodeId, node: NodeId) -> bool {
        let Some(((_, own), (_, other))) = self.all.get(&own).zip(self.all.get(&node)) else { return false };
        other.settings.iter().all(|it| own.settings.contains(it))
    }

    /// Whether the leader rejects a credential that `own` accepts, and is right to do so, because most voters are not
    /// known to accept it. A silent voter may have revoked it too.
    pub(super) fn is_revoked(
        &self,
        own: NodeId,
        leader: NodeId,
        voters: &Membership,
        credential: u64,
    ) -> bool {
        let accepts =
            |node| node == own || self.accepts(node, credential).unwrap_or_else(|| self.is_like(own, node));
        match self.accepts(leader, credential) {
            Some(true) => false,
            _ if self.changing.contains_key(&leader) => !self.is_like(own, leader),
            Some(false) => voters.tally(|node| Some(!accepts(node))) == Tally::Won,
            None => false,
        }
    }

    pub(super) fn may_be_accepted_elsewhere(&self, own: NodeId, credential: u64) -> bool {
        let may_accept = |node| self.accepts(node, credential).unwrap_or_else(|| !self.is_like(own, node));
        self.all.keys().any(|&node| node != own && may_accept(node))
    }

    pub(super) fn differences(&self, own: NodeId) -> Vec<Difference> {
        let settings = self.all.get(&own).into_iter().flat_map(|(_, profile)| &profile.settings);
        settings.filter_map(|(key, value)| self.difference(key, value)).collect()
    }

    fn difference(&self, key: &Name, own: &Name) -> Option<Difference> {
        // By their lowest nodes, so that all members give the same text.
        let mut groups: Vec<(&Name, Vec<NodeId>)> = Vec::new();
        let mut others = Vec::new();
        for (node, (_, profile)) in &self.all {
            let Some((_, value)) = profile.settings.iter().find(|(its, _)| its == key) else { continue };
            others.extend((value != own).then_some(*node));
            match groups.iter_mut().find(|(known, _)| *known == value) {
                Some((_, nodes)) => nodes.push(*node),
                None => groups.push((value, Vec::from([*node]))),
            }
        }
        if others.is_empty() {
            return None;
        }
        let each: Vec<String> =
            groups.iter().map(|(value, nodes)| format!("{value} on {}", named(nodes))).collect();
        Some(Difference::new(key.to_string(), others, format!("`{key}` differs: {}", each.join("; "))))
    }
}

fn named(nodes: &[NodeId]) -> String {
    let numbers: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, numbers.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profile(settings: &[(&str, &str)]) -> Profile {
        let pair = |(key, value): &(&str, &str)| (Name::new(key).unwrap(), Name::new(value).unwrap());
        Profile { settings: settings.iter().map(pair).collect(), ..Profile::default() }
    }

    #[test]
    fn a_difference_names_the_setting_and_the_nodes_and_silence_is_none() {
        let (mut profiles, later) = (Profiles::default(), Time::ZERO + FRESH);
        profiles.hear(later, NodeId(1), profile(&[("tls", "accept"), ("tls_authorities", "a")]));
        profiles.hear(Time::ZERO, NodeId(2), profile(&[("tls", "off"), ("of_a_later_build", "x")]));
        profiles.hear(later, NodeId(3), profile(&[("tls", "accept"), ("tls_authorities", "a")]));
        let text = "`tls` differs: accept on nodes 1, 3; off on node 2";
        for (own, others) in [(1, &[NodeId(2)][..]), (2, &[NodeId(1), NodeId(3)][..])] {
            assert_eq!(
                profiles.differences(NodeId(own)),
                [Difference::new("tls".into(), others.into(), text.into())]
            );
        }
        profiles.forget_old(later);
        assert_eq!(profiles.differences(NodeId(1)), []);
    }
}
