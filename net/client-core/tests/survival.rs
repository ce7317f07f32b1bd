//! Whatever becomes of the leader and of the other nodes: a session is not lost while some leader would renew it.

use std::time::Duration;

use palisade_client_core::{CoreConfig, Event, Router};
use palisade_types::{NodeId, Reply, Rng, Term, Time};
use palisade_wire::{Push, Request};

use crate::kit::{World, endpoint, renewed};

/// Time passes in such steps.
const STEP_MS: u64 = 4;
/// A leader that is there for so long before the deadline is found.
const ENOUGH: Duration = Duration::from_millis(1_000);

/// What becomes of a node when the trouble begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Well,
    /// The process is gone: connections are refused.
    Gone,
    /// The host is gone, or a wire: nothing is answered.
    Silent,
    /// Clients reach it, but it hears of no leader.
    CutOff,
    /// It has room for nobody.
    Full,
}

struct Cluster {
    w: World,
    rng: Rng,
    fates: [Fate; 3],
    /// Who leads from then on, and who is believed to lead before.
    elected: (Time, u32),
    /// Until then the new leader turns everybody away.
    full_until: Time,
    /// The connection has been told of the new leader.
    told: bool,
}

impl Cluster {
    /// A session of a client whose leader, node 1, is about to be in trouble.
    fn new(seed: u64, ttl_ms: u64) -> Cluster {
        let mut rng = Rng::new(seed);
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new((1..=3).map(endpoint).collect()), seed, w.now).unwrap();
        w.open(ttl_ms);
        let leader = rng.between(1, 3) as u32;
        let mut fates = [1, 2, 3].map(|node| match rng.below(5) {
            _ if node == leader => Fate::Well,
            0 => Fate::Gone,
            1 => Fate::Silent,
            2 => Fate::CutOff,
            3 => Fate::Full,
            _ => Fate::Well,
        });
        if fates.iter().all(|fate| *fate == Fate::Well) {
            fates[leader as usize % 3] = Fate::Gone;
        }
        let elected = w.now + Duration::from_millis(rng.below(ttl_ms));
        let full_until = elected + Duration::from_millis(rng.below(2) * rng.below(ttl_ms / 2));
        Cluster { w, rng, fates, elected: (elected, leader), full_until, told: false }
    }

    fn leader(&self, asked: u32) -> Option<u32> {
        let (since, leader) = self.elected;
        match self.fates[asked as usize - 1] {
            Fate::CutOff => None,
            _ if self.w.now >= since => Some(leader),
            // Some have noticed that node 1 leads no more.
            _ => (asked != 1 && since.since(self.w.now) > Duration::from_millis(700)).then_some(1),
        }
    }

    /// The servers do what they do in one step. The node is that of the connection or of the attempt at one.
    fn serve(&mut self, node: &mut u32) {
        if let Some((_, endpoint)) = &self.w.dialed {
            *node = endpoint[4..5].parse().unwrap();
            match self.fates[*node as usize - 1] {
                Fate::Gone => self.w.fail_dial(),
                Fate::Silent => {}
                Fate::Full => {
                    self.w.accept();
                    self.w.no_room(250);
                }
                Fate::Well | Fate::CutOff => {
                    self.w.accept();
                    let leader = self.leader(*node);
                    self.told = leader == Some(self.elected.1) && self.w.now >= self.elected.0;
                    match leader == Some(*node) && self.w.now < self.full_until {
                        true => self.w.no_room(250),
                        false => self.w.welcome(*node, leader),
                    }
                }
            }
            return;
        }
        let leader = self.leader(*node).filter(|_| self.fates[*node as usize - 1] != Fate::Silent);
        if self.w.link.is_some() && self.w.now >= self.elected.0 && !self.told {
            self.told = true;
            if let Some(leader) = leader {
                self.w.push(Push::LeaderChanged { leader: Some(NodeId(leader)), term: Term(0) });
            }
        }
        while let Some((id, request)) = self.w.requests.pop_front() {
            match request {
                _ if self.fates[*node as usize - 1] == Fate::Silent => {}
                Request::Attach { session, .. } if leader == Some(*node) => {
                    self.w.reply(id, Reply::Attached { session, ttl_ms: 9_000 });
                }
                Request::Renew { .. } if leader == Some(*node) => self.w.reply(id, renewed()),
                other => panic!("{other:?} at node {node}, where {leader:?} leads"),
            }
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_session_is_not_lost_while_a_leader_would_renew_it() {
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..1_200 {
        let ttl_ms = [3_000, 9_000, 30_000][seed as usize / 2 % 3];
        let mut c = Cluster::new(seed, ttl_ms);
        let deadline = c.w.now + Duration::from_millis(ttl_ms - (ttl_ms / 10).min(1_000));
        // The connection breaks at a moment of its life.
        let pause = c.rng.below(ttl_ms / 3);
        c.w.advance(pause);
        // Or it falls silent.
        let is_silent = seed % 5 == 0 && c.elected.1 != 1;
        if is_silent {
            c.fates[0] = Fate::Silent;
        } else {
            c.w.cut();
        }
        let mut node = 1;
        let end = loop {
            c.w.advance(STEP_MS);
            c.serve(&mut node);
            let end =
                c.w.take_events()
                    .into_iter()
                    .find(|event| matches!(event, Event::Renewed { .. } | Event::SessionLost { .. }));
            if let Some(end) = end {
                break end;
            }
        };
        let helps = c.elected.0.max(c.full_until);
        match end {
            Event::Renewed { .. } => kept += 1,
            end => {
                lost += 1;
                let late = deadline.since(helps) < ENOUGH;
                let Cluster { w, fates, elected, .. } = &c;
                let story = &w.dials[1..];
                assert!(
                    late,
                    "{seed}: {end:?} {fates:?} {elected:?} until {helps:?}, by {deadline:?}: {story:?}"
                );
            }
        }
    }
    assert!(kept > 600 && lost > 30, "{kept} kept, {lost} lost");
}
