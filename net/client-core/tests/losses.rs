//! A link that loses answers with their connection, while the next connection works at once. The leader is the same
//! throughout, so there is no election to wait for.

use std::time::Duration;

use palisade_client_core::{CoreConfig, Event, Router};
use palisade_types::Rng;
use palisade_wire::Wait;

use crate::kit::server::Server;
use crate::kit::{World, endpoint};

const LEADER: u32 = 2;
const LOCKS: u64 = 300;

struct Lossy {
    w: World,
    server: Server,
    rng: Rng,
    loses_hellos: bool,
    losses: u64,
}

impl Lossy {
    fn loses(&mut self) -> bool {
        let is_lost = self.rng.below(4) == 0;
        if is_lost {
            self.losses += 1;
            self.w.cut();
        }
        is_lost
    }

    /// Serves the client until it reports such an event. Returns how long that took.
    fn until(&mut self, is_awaited: fn(&Event) -> bool) -> Duration {
        let start = self.w.now;
        while !self.w.take_events().iter().any(is_awaited) {
            assert!(self.w.now.since(start) < Duration::from_secs(9), "{:?}", self.w.log);
            if self.w.dialed.is_some() {
                let node = self.w.await_dial();
                self.w.accept();
                if !(self.loses_hellos && self.loses()) {
                    self.w.welcome(node, Some(LEADER));
                }
            } else if let Some((id, request)) = self.w.requests.pop_front() {
                let reply = self.server.apply(self.w.now, &request);
                if !self.loses() {
                    self.w.reply(id, reply);
                }
            } else {
                self.w.advance(1);
            }
        }
        self.w.now.since(start)
    }
}

/// A new client for each lock, as with the command line. Returns the mean time of a lock, and the times of the releases.
fn locks(endpoints: &[String], loses_hellos: bool) -> (Duration, Vec<Duration>) {
    let (mut total, mut releases, mut losses) = (Duration::ZERO, Vec::new(), 0);
    for seed in 0..LOCKS {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new(endpoints.to_vec()), seed, w.now).unwrap();
        let mut l = Lossy { w, server: Server::default(), rng: Rng::new(!seed), loses_hellos, losses: 0 };
        let session = l.w.begin_open(10_000);
        let claim = l.w.acquire(session, Wait::No);
        total += l.until(|event| matches!(event, Event::ClaimGranted { .. }));
        l.w.core.release(l.w.now, claim);
        let release = l.until(|event| matches!(event, Event::ClaimDone { .. }));
        l.w.core.close_session(l.w.now, session);
        total += release + l.until(|event| matches!(event, Event::SessionClosed { .. }));
        releases.push(release);
        losses += l.losses;
    }
    assert!(losses > LOCKS, "only {losses} answers were lost");
    (total / LOCKS as u32, releases)
}

fn endpoints() -> [Vec<String>; 3] {
    let ports = (1..=3).map(|node| format!("port{node}:4915{node}")).collect();
    [(1..=3).map(endpoint).collect(), vec![endpoint(1)], ports]
}

#[test]
fn a_lost_answer_costs_a_new_connection_and_not_an_election() {
    for endpoints in endpoints() {
        let (mean, releases) = locks(&endpoints, false);
        let slowest = releases.iter().max().unwrap();
        assert!(mean < Duration::from_millis(150), "{endpoints:?}: {mean:?} for a lock");
        assert!(*slowest < Duration::from_secs(1), "{endpoints:?}: {slowest:?} for a release");
    }
}

/// Three more connections that break, the last before its hello, look like a proxy whose node is dead. That happens to one
/// release in about 25.
#[test]
fn so_does_a_lost_hello() {
    for endpoints in endpoints() {
        let (mean, releases) = locks(&endpoints, true);
        let slow = releases.iter().filter(|time| **time > Duration::from_secs(1)).count() as u64;
        assert!(mean < Duration::from_millis(500), "{endpoints:?}: {mean:?} for a lock");
        assert!(slow <= LOCKS / 15, "{endpoints:?}: {slow} slow releases");
    }
}
