//! Whether a cluster would keep serving its clients after a planned step. The advice on restarts, membership changes and
//! leadership transfers all ask [`Step::check`].

use alloc::string::String;
use alloc::vec::Vec;

use crate::base::ids::NodeId;
use crate::cluster::doubt::named;
use crate::cluster::health::Reason;
use crate::cluster::problem::{Problem, Severity, Subject};

/// The search for a connected majority tries all sets of at most this many voters.
const SEARCHED_MAX: usize = 12;

/// Something that an operator or a leader does by choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Stops a voter.
    Stop(NodeId),
    /// Promotes a learner, removes a voter, or does both.
    Change { come: Option<NodeId>, go: Option<NodeId> },
    /// Transfers leadership to a voter.
    Transfer(NodeId),
    /// The same, away from a leader that fails its clients. Any successor that can commit is an improvement.
    Rescue(NodeId),
}

/// Why a step could interrupt the service.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Obstacle {
    /// Too few of the remaining voters are able. `unable` is empty if there would be too few in any case.
    #[error("a majority needs {needed} able voters, and the cluster cannot count on {}", named(.unable.iter().copied()))]
    TooFew { needed: usize, unable: Vec<NodeId> },
    #[error("node {0} is not able to lead")]
    CannotLead(NodeId),
    #[error("too few of the remaining voters reach each other")]
    Disconnected,
    /// The voters could commit, but a node that could become the leader would refuse clients, for this reason.
    #[error("{0}")]
    RefusesClients(String),
}

/// How well it is known that a step has no obstacle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    Complete,
    /// The step needs a link on which neither end has reported.
    LacksLinks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ability {
    /// The member can neither vote nor help to commit.
    Unable,
    /// The member writes its log, but may be too slow for an election or may fail soon.
    Impaired,
    /// The member lacks only disk space.
    Full,
    Able,
}

/// What is known of one member.
#[derive(Clone, Debug)]
pub struct Member<'a> {
    node: NodeId,
    votes: bool,
    ability: Ability,
    reaches: Option<&'a [NodeId]>,
    refusal: Option<&'a Problem>,
}

impl<'a> Member<'a> {
    /// `keeps_up` is the leader's observation, and `reaches` is the member's own report. Problems of other nodes are ignored.
    pub fn new(
        node: NodeId,
        votes: bool,
        keeps_up: bool,
        reaches: Option<&'a [NodeId]>,
        problems: impl IntoIterator<Item = &'a Problem>,
    ) -> Member<'a> {
        let ability = if keeps_up { Ability::Able } else { Ability::Unable };
        let mut member = Member { node, votes, ability, reaches, refusal: None };
        for problem in problems.into_iter().filter(|it| it.subject == Subject::Node(node)) {
            member.ability = member.ability.min(ability_despite(problem));
            member.refusal = member.refusal.or(Some(problem).filter(|it| refuses_clients(it)));
        }
        member
    }
}

fn ability_despite(problem: &Problem) -> Ability {
    match (problem.reason, problem.severity) {
        (reason, _) if reason.stops_writes() => Ability::Unable,
        (Reason::DiskFull, Severity::Degraded) => Ability::Full,
        // An election takes several writes, so holders could lose their leases on a slow disk.
        (Reason::DiskSlow, _) | (_, Severity::Degraded | Severity::NotReady) => Ability::Impaired,
        _ => Ability::Able,
    }
}

fn refuses_clients(problem: &Problem) -> bool {
    matches!(
        (problem.reason, problem.severity),
        (Reason::WouldRefuse, _) | (Reason::Certificate | Reason::Clock, Severity::NotReady)
    )
}

impl Step {
    /// Checks that the voters that remain after this step can commit, and serve the clients of the present leader.
    ///
    /// A step that gives up a working voter or an able leader needs a majority of able voters. Any other step may be what
    /// repairs the cluster, so it also counts on impaired voters.
    ///
    /// # Errors
    /// Returns the first obstacle that is known. Whatever a member has not reported is not an obstacle.
    pub fn check(self, leader: NodeId, members: &[Member<'_>]) -> Result<Evidence, Obstacle> {
        let ability =
            |node| members.iter().find(|it| it.node == node).map_or(Ability::Unable, |it| it.ability);
        let (come, gone, least) = match self {
            Step::Stop(node) => (None, Some(node), Ability::Able),
            // Of several full disks, one may have to go before a larger one can take its place.
            Step::Change { come: None, go: Some(go) } if ability(go) > Ability::Unable => {
                (None, Some(go), ability(go).max(Ability::Full))
            }
            Step::Change { come, go } => (come, go, Ability::Impaired),
            Step::Transfer(_) if ability(leader) == Ability::Able => (None, None, Ability::Able),
            Step::Transfer(_) | Step::Rescue(_) => (None, None, Ability::Impaired),
        };
        let remaining =
            || members.iter().filter(|it| (it.votes || Some(it.node) == come) && Some(it.node) != gone);
        let needed = (remaining().count() + usize::from(matches!(self, Step::Stop(_)))) / 2 + 1;
        let (counted, unable): (Vec<_>, Vec<_>) = remaining().partition(|it| it.ability >= least);
        if counted.len() < needed {
            return Err(Obstacle::TooFew { needed, unable: unable.iter().map(|it| it.node).collect() });
        }
        let find = |node| counted.iter().copied().find(|it| it.node == node);
        let (next_leader, refusal) = match self {
            Step::Transfer(to) | Step::Rescue(to) => {
                let successor = find(to).ok_or(Obstacle::CannotLead(to))?;
                (Some(successor), successor.refusal.filter(|_| self == Step::Transfer(to)))
            }
            // Any voter may win the election. A winner that is not ready transfers leadership automatically.
            _ if gone == Some(leader) => {
                let mut refusals =
                    remaining().filter(|it| it.ability > Ability::Unable).filter_map(|it| it.refusal);
                (None, refusals.find(|it| it.severity != Severity::NotReady))
            }
            _ if least > Ability::Impaired => (find(leader), None),
            // The leader sees that these voters keep up, whatever is wrong with its links.
            _ => return Ok(Evidence::Complete),
        };
        let is_connected = |assumes_links| {
            let commits_under = |next| {
                has_connected(&counted, needed, next, |a, b| {
                    // A leader that has not reported its links still lists each voter that does not answer.
                    reported_link(a, b).unwrap_or(assumes_links || [a.node, b.node].contains(&leader))
                })
            };
            // A successor that stands too late deposes the leader and then loses, because the log has grown. The old
            // leader must then be able to win again, or the others must be able to hold an open election.
            commits_under(next_leader) && (commits_under(find(leader)) || commits_under(None))
        };
        match refusal {
            _ if !is_connected(true) => Err(Obstacle::Disconnected),
            Some(problem) => Err(Obstacle::RefusesClients(problem.cause())),
            None if is_connected(false) => Ok(Evidence::Complete),
            None => Ok(Evidence::LacksLinks),
        }
    }
}

/// Whether two members reach each other. `None` if neither has reported.
fn reported_link(a: &Member<'_>, b: &Member<'_>) -> Option<bool> {
    let said = [(a, b), (b, a)].map(|(from, to)| Some(from.reaches?.contains(&to.node)));
    if a.node == b.node { Some(true) } else { said.into_iter().flatten().min() }
}

/// Whether `needed` of these voters can commit. A known leader needs only its own links. In an election, any voter may have
/// the longest log, so all voters of a majority must reach each other.
fn has_connected(
    voters: &[&Member<'_>],
    needed: usize,
    leader: Option<&Member<'_>>,
    are_linked: impl Fn(&Member<'_>, &Member<'_>) -> bool,
) -> bool {
    if let Some(leader) = leader {
        return voters.iter().filter(|it| are_linked(leader, it)).count() >= needed;
    }
    let voters = &voters[..voters.len().min(SEARCHED_MAX)];
    (0_u32..1 << voters.len()).filter(|set| set.count_ones() as usize == needed).any(|set| {
        let chosen = || voters.iter().enumerate().filter(|(at, _)| set >> at & 1 == 1).map(|(_, it)| it);
        chosen().all(|a| chosen().all(|b| are_linked(a, b)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads. Each letter is a member: `v` a voter, `l` a learner, `o` a voter that sends no reports, `x` a silent
    /// voter, `h` a hung disk, `f` a failed disk, `s` a slow disk, `d` a full disk, `t` a missing token, and
    /// `c` an expired certificate.
    fn verdict(letters: &str, cuts: &[(u32, u32)], step: Step) -> char {
        let nodes = || (1..).map(NodeId).zip(letters.chars());
        let problem = |(node, letter)| {
            let (reason, severity) = match letter {
                'h' => (Reason::DiskStalled, Severity::Degraded),
                'f' => (Reason::DiskFailed, Severity::Degraded),
                's' => (Reason::DiskSlow, Severity::Warning),
                'd' => (Reason::DiskFull, Severity::Degraded),
                't' => (Reason::WouldRefuse, Severity::Warning),
                'c' => (Reason::Certificate, Severity::NotReady),
                _ => return None,
            };
            Some(Problem::new(reason, severity, Subject::Node(node), ""))
        };
        let problems: Vec<_> = nodes().filter_map(problem).collect();
        let reached = |from: NodeId| nodes().map(|it| it.0).filter(move |to| !cuts.contains(&(from.0, to.0)));
        let reaches: Vec<Vec<_>> = nodes().map(|(node, _)| reached(node).collect()).collect();
        let members = nodes().zip(&reaches).map(|((node, letter), reaches)| {
            let reaches = (!"ox".contains(letter)).then_some(&reaches[..]);
            Member::new(node, letter != 'l', letter != 'x', reaches, &problems)
        });
        match step.check(NodeId(1), &members.collect::<Vec<_>>()) {
            Ok(Evidence::Complete) => 'y',
            Ok(Evidence::LacksLinks) => '?',
            Err(Obstacle::TooFew { .. } | Obstacle::CannotLead(_)) => 'n',
            Err(Obstacle::Disconnected) => 'd',
            Err(Obstacle::RefusesClients(_)) => 'r',
        }
    }

    #[test]
    fn each_step_needs_a_connected_majority_and_a_leader_that_accepts_the_clients() {
        // The verdicts on stopping, removing and replacing each voter, and on a transfer to each follower.
        for (members, cuts, expected) in [
            ("vvvl", &[][..], "yyy yyy yyy yy"),
            ("vvxl", &[], "nny nny yyy yn"),
            ("vvhl", &[], "nny nny yyy yn"),
            ("vvfl", &[], "nny nny yyy yn"),
            ("vvsl", &[], "nny nny yyy yn"),
            ("sssl", &[], "nnn nnn yyy yy"),
            ("vssl", &[], "nnn nnn yyy nn"),
            ("vddl", &[], "nnn nyy yyy nn"),
            ("vsxl", &[(2, 1)], "nnn nny yyy nn"),
            ("vvvl", &[(2, 3)], "dyy dyy yyy yy"),
            ("vvvl", &[(2, 3), (4, 2), (4, 3)], "dyy dyy dyy yy"),
            ("vvvl", &[(3, 1)], "ydy ydy yyy yy"),
            ("hvvl", &[], "ynn ynn yyy yy"),
            ("hvvl", &[(2, 3)], "dnn dnn yyy dd"),
            ("hvvvl", &[(2, 3)], "dnnn yyyd yyyy ddd"),
            ("vvvvl", &[(2, 3), (1, 4)], "dddy yyyy yyyy yyy"),
            ("vvtl", &[], "ryy ryy ryy yr"),
            ("vvcl", &[], "nny nny yyy yn"),
            ("svcl", &[], "nnn nnn yyy yr"),
            ("vool", &[], "?yy ?yy yyy yy"),
            ("vvvxl", &[], "nnny yyyy yyyy yyn"),
            ("vvvvvl", &[(2, 3), (2, 4), (2, 5)], "yyyyy yyyyy yyyyy dyyy"),
        ] {
            let learner = NodeId(members.len() as u32);
            let each = |first, step: &dyn Fn(NodeId) -> Step| -> String {
                (first..learner.0).map(|node| verdict(members, cuts, step(NodeId(node)))).collect()
            };
            let verdicts = [
                each(1, &Step::Stop),
                each(1, &|node| Step::Change { come: None, go: Some(node) }),
                each(1, &|node| Step::Change { come: Some(learner), go: Some(node) }),
                each(2, &Step::Transfer),
            ];
            assert_eq!(verdicts.join(" "), expected, "{members} {cuts:?}");
        }
    }

    #[test]
    fn a_rescue_needs_only_a_successor_that_can_be_elected() {
        let verdicts =
            ["vss", "vtt", "vdx", "vhv", "hvv"].map(|it| verdict(it, &[(2, 3)], Step::Rescue(NodeId(2))));
        assert_eq!(verdicts, ['y', 'y', 'y', 'n', 'd']);
    }
}
