//! Other callers of a client, who make it send the calls of a case in batches. The client needs no switch for that.
//!
//! A client has two places for requests to a shard. The crowd keeps a read in both, and a third read gathered, so a call
//! of the case must gather too, and leaves together with that read. Two claims of the crowd take the places in which a
//! claim may wait on a request of its own. The proxy refuses those claims in the end, so the cluster keeps nothing.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use palisade_types::{ShardId, shard_of};
use serde_json::{Value, json};

use super::driver::{Commands, Driver};
use super::meddler::{ACQUIRE, CROWD, Call, GET, Gate, Meddler, SHARD, locked};
use crate::support::{PATIENCE, until};

const PLACES: usize = 2;
/// A place is freed soon after a command of the case, and then ever more rarely, to spare the CPU.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(300);
/// Each attempt of a read brings another read, so an outage would pile them up.
const READS_MAX: usize = 8;
/// How long the crowd's claims keep their places after a claim of the case was asked for.
const CLAIMS_STAY: Duration = Duration::from_secs(1);

/// From now on, this client has a crowd in each shard that the case uses.
pub(super) fn surround(client: &mut Driver, meddler: &Meddler, shards: u32) {
    let crowd = Arc::new(Crowd {
        commands: Arc::clone(&client.commands),
        lanes: (0..shards).map(|shard| Lane::new(&client.owner, ShardId(shard), shards)).collect(),
        keys_of_names: Mutex::default(),
        caught: AtomicUsize::new(0),
    });
    let gate: Weak<Crowd> = Arc::downgrade(&crowd);
    meddler.add_gate(gate);
    client.prelude = Box::new(move |command| crowd.precede(command));
}

struct Crowd {
    commands: Arc<Commands>,
    /// One for each shard.
    lanes: Vec<Lane>,
    keys_of_names: Mutex<HashMap<String, String>>,
    /// Opens, shard lookups and requests of crowds that the case has caught. The crowd may be stuck behind such a one.
    caught: AtomicUsize,
}

struct Lane {
    read_key: String,
    claim_keys: [String; PLACES],
    traffic: Mutex<Traffic>,
    changed: Condvar,
}

struct Traffic {
    /// The commands of the reads, and how many requests have brought one.
    reads: Vec<u64>,
    arrivals: usize,
    /// How many requests with nothing of the case's have been kept, and how many of those were passed on, in order.
    kept: usize,
    passed: usize,
    /// The pause before the next of those is passed on, and when it began.
    pause: Duration,
    since: Instant,
    claims: [Claim; PLACES],
    claims_due: Instant,
    /// Whether a claim of the crowd has come with a wait of its own beside the reads, and whether one has come without.
    has_waited: bool,
    has_gathered: bool,
}

impl Traffic {
    fn is_full(&self) -> bool {
        self.kept - self.passed >= PLACES
    }

    /// A client may choose to gather all its claims while it is busy.
    fn needs_claims(&self) -> bool {
        self.has_waited || !self.has_gathered
    }
}

#[derive(Clone, Copy, Default)]
struct Claim {
    command: Option<u64>,
    is_kept: bool,
}

impl Lane {
    fn new(owner: &str, shard: ShardId, shards: u32) -> Lane {
        let keys = (0..).map(|number| format!("{CROWD}{owner}/{number}"));
        let mut keys = keys.filter(|key| shard_of(key, shards) == shard);
        let [read_key, claim_keys @ ..] = [(); 1 + PLACES].map(|()| keys.next().expect("a key"));
        let (reads, arrivals, kept, passed, claims, has_waited, has_gathered) = Default::default();
        let (pause, since, claims_due) = (PAUSE_MAX, Instant::now(), Instant::now());
        let traffic = Mutex::new(Traffic {
            reads,
            arrivals,
            kept,
            passed,
            pause,
            since,
            claims,
            claims_due,
            has_waited,
            has_gathered,
        });
        Lane { read_key, claim_keys, traffic, changed: Condvar::new() }
    }

    fn change(&self, change: impl FnOnce(&mut Traffic)) {
        change(&mut locked(&self.traffic));
        self.changed.notify_all();
    }

    fn hurry(&self, pause: Duration) {
        self.change(|traffic| (traffic.pause, traffic.since) = (pause, Instant::now()));
    }

    /// Waits until an instant that may change meanwhile, or is not known yet.
    fn wait(&self, due: impl Fn(&Traffic) -> Option<Instant>) -> MutexGuard<'_, Traffic> {
        let mut traffic = locked(&self.traffic);
        loop {
            let left = due(&traffic).map_or(PATIENCE, |due| due.saturating_duration_since(Instant::now()));
            if left.is_zero() {
                return traffic;
            }
            traffic = self.changed.wait_timeout(traffic, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn keep_read(&self) {
        let mut turn = 0;
        self.change(|traffic| (turn, traffic.kept) = (traffic.kept, traffic.kept + 1));
        let mut traffic = self.wait(|traffic| {
            // With two free places, a call of the case would leave alone. But the case itself may keep the other one.
            let pause = if traffic.is_full() { traffic.pause } else { PAUSE_MAX };
            (traffic.passed == turn).then(|| traffic.since + pause)
        });
        traffic.passed += 1;
        (traffic.pause, traffic.since) = (PAUSE_MAX.min(traffic.pause * 3), Instant::now());
        self.changed.notify_all();
    }

    fn keep_claim(&self, place: usize) {
        locked(&self.traffic).claims[place].is_kept = true;
        self.wait(|traffic| Some(traffic.claims_due)).claims[place].is_kept = false;
    }
}

impl Crowd {
    /// Fills the places that this command of the case could take.
    fn precede(&self, command: &Value) {
        let (op, name) = (command["op"].as_str().expect("an op"), command["name"].to_string());
        if ["valid", "await_lost", "follow", "members", "close"].contains(&op) {
            return;
        }
        let set = command["set"].as_object().and_then(|values| values.keys().next()).map(String::as_str);
        let named = command["key"].as_str().or(set).or(command["delete"][0].as_str());
        let key = match named {
            Some(key) => key.to_owned(),
            None => locked(&self.keys_of_names)[&name].clone(),
        };
        let lane = &self.lanes[shard_of(&key, self.lanes.len() as u32).0 as usize];
        locked(&self.keys_of_names).insert(name, key);
        let caught = self.caught.load(Ordering::Relaxed);
        let until = |is_so: &dyn Fn(&mut Traffic) -> bool| {
            until("the crowd has taken its places", || {
                let is_stuck = self.caught.load(Ordering::Relaxed) > caught;
                (is_stuck || is_so(&mut locked(&lane.traffic))).then_some(())
            });
        };
        // The claims come first, because a client may gather all its claims once it is busy.
        let may_wait = ["lock", "elect", "once"].contains(&op) && command["timeout_ms"] != 0;
        if may_wait && locked(&lane.traffic).needs_claims() {
            let is_settled = |claim: &Claim| claim.is_kept || self.is_over(claim);
            lane.change(|traffic| traffic.claims_due = Instant::now() + PATIENCE);
            until(&|traffic| traffic.claims.iter().all(is_settled));
            for (claim, key) in locked(&lane.traffic).claims.iter_mut().zip(&lane.claim_keys) {
                if self.is_over(claim) {
                    // It must not go on trying to open a session when the case's claim has given up.
                    let lock = json!({ "key": key, "timeout_ms": command["timeout_ms"] });
                    *claim = Claim { command: self.commands.post("lock", lock), is_kept: false };
                }
            }
            lane.hurry(PAUSE_MIN);
            until(&|traffic| traffic.claims.iter().all(is_settled));
        }
        if self.reads(&mut locked(&lane.traffic)) == 0 {
            let before = locked(&lane.traffic).arrivals;
            self.read(lane);
            until(&|traffic| traffic.arrivals >= before + PLACES || self.reads(traffic) == 0);
        }
        lane.change(|traffic| traffic.claims_due = traffic.claims_due.min(Instant::now() + CLAIMS_STAY));
        // A batch of the case may just have left a place free. If the case keeps that batch, the place stays taken.
        let began = Instant::now();
        drop(lane.wait(|traffic| Some(if traffic.is_full() { began } else { began + PAUSE_MAX / 3 })));
        // A call may need a shard lookup first, and should not end that just when a place is free.
        lane.hurry(if named.is_some() { PAUSE_MIN * 5 } else { PAUSE_MIN });
    }

    fn is_over(&self, claim: &Claim) -> bool {
        !claim.command.is_some_and(|id| self.commands.is_unanswered(id))
    }

    /// How many reads are under way.
    fn reads(&self, traffic: &mut Traffic) -> usize {
        traffic.reads.retain(|id| self.commands.is_unanswered(*id));
        traffic.reads.len()
    }

    fn read(&self, lane: &Lane) {
        let mut traffic = locked(&lane.traffic);
        if self.reads(&mut traffic) < READS_MAX {
            traffic.reads.extend(self.commands.post("get", json!({ "key": lane.read_key })));
        }
    }
}

impl Gate for Crowd {
    fn admit(&self, call: &mut Call) {
        for lane in &self.lanes {
            let place = |body: &Value| lane.claim_keys.iter().position(|key| body["key"] == **key);
            call.request.change_calls(|path, body| {
                if path == ACQUIRE && place(body).is_some() {
                    // Together with its resource, this is a bad request.
                    body["advisory"] = true.into();
                    let (mut traffic, waits) = (locked(&lane.traffic), body["wait_ms"].as_u64() > Some(1));
                    traffic.has_waited |= waits && traffic.arrivals > 0;
                    traffic.has_gathered |= !waits;
                }
            });
            if call.request.calls().iter().any(|one| one.path == GET && one.body["key"] == lane.read_key) {
                self.read(lane);
                lane.change(|traffic| {
                    (traffic.arrivals, traffic.since) = (traffic.arrivals + 1, Instant::now())
                });
                if call.is_crowds {
                    lane.keep_read();
                }
            } else if let Some(place) = place(&call.request.body)
                && call.request.body["wait_ms"].as_u64() > Some(1)
            {
                lane.keep_claim(place);
            }
        }
    }

    fn notice_catch(&self, call: &Call) {
        if call.is_crowds || call.request.calls().iter().any(|one| one.opens() || one.path == SHARD) {
            self.caught.fetch_add(1, Ordering::Relaxed);
        }
    }
}
