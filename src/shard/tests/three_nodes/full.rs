//! Which requests pass a full log or a full disk, and how many of them.

use std::sync::Arc;

use palisade_types::write::{Change, Guard, Write};
use palisade_types::{Caller, Epoch, PoolSize, ServiceOrder};
use palisade_wire::Log;

use self::Passes::{Always, Never, Rationed};
use super::access::name;
use super::*;

const VALUE: &[u8] = &[7; 16_000];
/// The ticket of the session's lock, and a ticket that the session has not used.
const HOLDS: Ticket = Ticket(1);
const NEW: Ticket = Ticket(2);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Full {
    Log,
    Disk,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Passes {
    Always,
    /// Only within an allowance.
    Rationed,
    Never,
}

/// One node. Its session holds the lock "k", and has stored 9 bytes under the lasting "a" and "b" and the ephemeral "own".
struct Scene {
    c: Cluster,
    session: SessionId,
    full: Full,
}

fn set(key: &str, len: usize) -> Change<'_> {
    Change::Lasting { key, value: &VALUE[..len] }
}

fn delete(key: &str) -> Change<'_> {
    Change::Delete { key }
}

fn operate(act: OperatorAct) -> Request {
    Request::Operate { by: name("ann"), reason: name("a test"), act }
}

impl Scene {
    fn new(full: Full) -> Scene {
        Scene::with_segments(full, if full == Full::Log { 256 << 10 } else { 1 << 20 })
    }

    fn with_segments(full: Full, bytes: u64) -> Scene {
        let mut c =
            Cluster::of(1, |config| (config.wal.segment_bytes, config.log_bytes_max) = (bytes, 4 * bytes));
        let caller = Caller::new(vec![name("cn:a")], None).expect("one name").with_admins(&[name("cn:a")]);
        c.turn(0, Some(Input::Identified { conn: CONN, caller: Arc::new(caller) }));
        let mut s = Scene { session: c.open_for(300_000), c, full };
        s.run(acquire(s.session, HOLDS.0));
        s.run(s.write(&[set("a", 9), set("b", 9), set("spare", 0)]));
        s.run(s.put(s.session, "own", 9));
        s
    }

    fn ticket(&self) -> Ticket {
        Ticket(100 + self.c.next_id)
    }

    fn write(&self, changes: &[Change<'_>]) -> Request {
        self.guarded(&[], changes)
    }

    fn guarded(&self, guards: &[Guard<'_>], changes: &[Change<'_>]) -> Request {
        Request::Write {
            session: self.session,
            ticket: self.ticket(),
            write: Write::new(guards, changes).expect("a write"),
        }
    }

    fn put(&self, session: SessionId, key: &str, len: usize) -> Request {
        Request::Put { session, ticket: self.ticket(), key: name(key), value: VALUE[..len].into() }
    }

    fn open(&self, incarnation: &str) -> Request {
        let token = SessionToken(self.ticket().0.into());
        Request::OpenSession { token, ttl_ms: 300_000, owner: None, incarnation: Some(name(incarnation)) }
    }

    fn other_session(&mut self) -> SessionId {
        let Reply::Opened { session, .. } = self.run(self.open("other")) else { panic!("it opens") };
        session
    }

    #[track_caller]
    fn run(&mut self, request: Request) -> Reply {
        let reply = self.c.ask(0, request);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    fn finds_room(&mut self, request: Request) -> bool {
        let id = self.c.send(0, request);
        self.c.pass(Duration::from_millis(10));
        !matches!(
            (self.full, self.c.take(0, id)),
            (Full::Disk, Some(Reply::Refused(Refusal::DiskFull { .. })))
                | (Full::Log, Some(Reply::Refused(Refusal::QuotaExceeded { .. })))
        )
    }

    /// Sends requests until one finds no room, and counts the others.
    fn flood(&mut self, request: impl Fn(&Scene) -> Request) -> u32 {
        (0..1_000).find(|_| !self.finds_room(request(self))).expect("a refusal")
    }

    fn fill(&mut self) {
        match self.full {
            Full::Log => self.c.put_off = Some(Vec::new()),
            Full::Disk => self.c.nodes[0].disk.set_quota(Some(0)),
        }
        self.flood(|s| s.put(s.session, "filler", VALUE.len()));
    }

    /// How many sessions, sessions for cleanups, and commands that free nothing still pass.
    fn use_allowances(&mut self) -> [u32; 3] {
        [
            self.flood(|s| s.open("a")),
            self.flood(|s| s.open("cleanup-a")),
            self.flood(|s| s.write(&[delete("absent")])),
        ]
    }

    fn classify(&mut self, request: Request) -> Passes {
        // The next ticket and token may belong to the request.
        self.c.next_id += 1;
        self.fill();
        self.use_allowances();
        if self.finds_room(request.clone()) {
            return Always;
        }
        self.run(self.write(&[delete("spare")]));
        if self.finds_room(request) { Rationed } else { Never }
    }
}

/// `request` prepares the state while there is room, and returns the request to try.
fn passes_log_and_disk(request: impl Fn(&mut Scene) -> Request) -> [Passes; 2] {
    [Full::Log, Full::Disk].map(|full| {
        let mut scene = Scene::new(full);
        let request = request(&mut scene);
        scene.classify(request)
    })
}

#[track_caller]
fn passes(expected: Passes, request: impl Fn(&mut Scene) -> Request) {
    assert_eq!(passes_log_and_disk(request), [expected; 2]);
}

/// `rights.rs` checks that its rows have every kind of request.
#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn every_kind_of_request_passes_only_if_it_frees_something_or_needs_no_log() {
    let mut unlogged = [Full::Log, Full::Disk].map(Scene::new);
    unlogged.iter_mut().for_each(Scene::fill);
    for (what, ..) in rights::rows() {
        let request = |s: &mut Scene| rights::request(what, s.session);
        let expected = match what {
            "CloseSession" | "Release" | "ReleaseOverheld" | "Cancel" | "Delete" => [Always; 2],
            "FinishRun" | "StopRun" | "SetAccess" | "SetLimits" => [Always; 2],
            "Operate force-release" | "Operate report-dead" | "Operate evict" => [Always; 2],
            "Operate transfer"
            | "OperateForced transfer"
            | "Operate add-member"
            | "Operate change-voters" => [Always; 2],
            "OpenSession" | "OpenSessionFor" => [Never, Rationed],
            "OnceOnOffer" | "UpdateJob of an operator" | "UpdateJob of a host" => [Never; 2],
            "Downgrade" | "Proclaim" | "ExplainWait" | "ClaimResource" => [Never; 2],
            // These depend on their arguments and on the state. The tests below have the other cases.
            "Acquire" | "AcquirePlace" | "Campaign" | "Put" | "SetNote" => [Never; 2],
            "JoinPool" | "Register" => [Never; 2],
            "AcquireStep" | "Reserve" | "ChangeReservation confirm" | "ChangeReservation extend" => {
                [Never; 2]
            }
            "ChangeReservation end" => [Rationed; 2],
            "ResizePool" | "SetService" | "Operate retire" => [Never; 2],
            "Write" => [Rationed; 2],
            _ => {
                for scene in &mut unlogged {
                    let request = request(scene);
                    assert!(matches!(request.log(), Log::None), "say here whether {what} passes");
                    assert!(scene.finds_room(request), "{what}");
                }
                continue;
            }
        };
        assert_eq!(passes_log_and_disk(request), expected, "{what}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_claim_to_a_lock_a_place_or_a_leadership_passes_only_to_accept_its_offer() {
    let claims = |session| {
        let (key, ticket, class, wait, on_death) =
            (name("x"), NEW, Class::Advisory, Wait::Forever, OnDeath::Quarantine);
        let (mode, size) = (Mode::Exclusive, PoolSize::new(1).expect("a size"));
        [
            Request::Acquire {
                session,
                ticket,
                key: key.clone(),
                class,
                resource: None,
                mode,
                wait,
                on_death,
            },
            Request::AcquirePlace {
                session,
                ticket,
                key: key.clone(),
                class,
                resource: None,
                size,
                wait,
                on_death,
            },
            Request::Campaign { session, ticket, key, value: VALUE[..1].into(), wait },
        ]
    };
    for (kind, claim) in claims(SessionId::default()).iter().enumerate() {
        for (is_offered, expected) in [(false, Never), (true, Always)] {
            let found = passes_log_and_disk(|s| {
                let waiter = s.other_session();
                s.run(claims(s.session)[kind].clone());
                s.run(claims(waiter)[kind].clone());
                s.run(Request::Await { session: waiter, tickets: vec![NEW] });
                // An offer would lapse while the log is filled.
                s.fill();
                s.use_allowances();
                if is_offered {
                    s.run(Request::Release { session: s.session, ticket: NEW });
                }
                claims(waiter)[kind].clone()
            });
            assert_eq!(found, [expected; 2], "{:?}", claim.kind());
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_delete_needs_no_allowance_only_if_it_is_certain_to_free_something() {
    let absent = |key| Guard::Revision { key, modified: Revision(0) };
    let current = |s: &Scene| {
        let modified = s.c.nodes[0].shard.machine().get(&name("b")).expect("a value").modified;
        Guard::Revision { key: "b", modified }
    };
    passes(Always, |s| s.write(&[delete("a"), delete("absent"), delete("own")]));
    passes(Always, |s| s.guarded(&[current(s), absent("absent")], &[delete("a")]));
    passes(Rationed, |s| s.guarded(&[current(s), absent("a")], &[delete("a")]));
    passes(Rationed, |s| s.guarded(&[Guard::Revision { key: "a", modified: Revision(999) }], &[delete("a")]));
    passes(Rationed, |s| s.guarded(&[Guard::Held { key: "k", epoch: Epoch(2) }], &[delete("a")]));
    passes(Rationed, |s| {
        let other = s.other_session();
        s.run(s.put(other, "foreign", 9));
        s.write(&[delete("a"), delete("foreign")])
    });
    passes(Rationed, |s| {
        let retry = s.write(&[delete("a")]);
        s.run(retry.clone());
        s.run(s.write(&[set("a", 9)]));
        retry
    });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_value_passes_only_if_it_shrinks_the_state() {
    for (more, expected) in [(0, Rationed), (1, Never)] {
        passes(expected, |s| s.put(s.session, "own", 8 + more));
        passes(expected, |s| s.write(&[set("a", 8 + more)]));
        passes(expected, |s| s.write(&[set("a", 1), set("b", 16 + more)]));
        passes(expected, |s| s.write(&[delete("a"), set("long", 5 + more)]));
        passes(expected, |s| Request::SetNote {
            session: s.session,
            ticket: NEW,
            holds: HOLDS,
            value: VALUE[..more].into(),
            release: false,
        });
    }
    passes(Never, |s| s.write(&[delete("a"), set("c", 0), set("d", 0)]));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn an_operators_order_passes_if_it_shrinks_the_state_or_repeats_a_retire() {
    let size = |places| PoolSize::new(places).expect("a size");
    passes(Rationed, |_| Request::ResizePool { key: key(), from: size(2), to: size(1) });
    passes(Never, |_| Request::ResizePool { key: key(), from: size(2), to: size(3) });
    passes(Rationed, |_| {
        let (as_of, by, reason) = (Revision(0), name("ann"), name("a test"));
        Request::SetService(
            ServiceOrder { key: key(), place: None, in_service: true, as_of, by, reason }.into(),
        )
    });
    passes(Always, |s| transfer(term(&s.c, 0), None));
    let force = || operate(OperatorAct::ForceRelease { key: key(), epoch: Epoch(1) });
    let retire = || operate(OperatorAct::Retire { key: key(), epoch: Epoch(1) });
    for (earlier, order, expected) in [
        (vec![force()], force(), Never),
        (vec![force()], retire(), Always),
        (vec![force(), retire()], retire(), Rationed),
    ] {
        passes(expected, |s| {
            earlier.iter().for_each(|order| drop(s.run(order.clone())));
            order.clone()
        });
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_session_passes_a_full_log_only_if_its_incarnation_begins_as_a_cleanup() {
    for (tags, at_log) in [(["a", "cleanup-a"], Rationed), (["cleanup-a", "no-cleanup-a"], Never)] {
        let (token, tags) = (SessionToken(2), tags.map(|tag| Some(name(tag))));
        let [owner, incarnation] = tags.clone();
        for open in [
            Request::OpenSession { token, ttl_ms: 0, owner, incarnation },
            Request::OpenSessionFor { name: name("cn:a/b"), token, ttl_ms: 0, tags: tags.into() },
        ] {
            assert_eq!(passes_log_and_disk(|_| open.clone()), [at_log, Rationed], "{open:?}");
        }
    }
}

#[test]
fn a_session_passes_a_log_that_stays_full_because_no_snapshot_fits() {
    let mut s = Scene::new(Full::Log);
    s.fill();
    s.c.nodes[0].disk.set_quota(Some(0));
    room::catch_up(&mut s.c);
    s.c.pass(Duration::from_secs(1));
    assert!(s.c.nodes[0].shard.is_log_full() && !s.c.nodes[0].shard.is_disk_full());
    assert_eq!(s.flood(|s| s.open("a")), 1);
}

#[test]
fn the_end_of_an_unused_ticket_does_not_use_the_reserve_of_a_disk() {
    assert_eq!(passes_log_and_disk(|s| Request::Cancel { session: s.session, ticket: NEW }), [Always, Never]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn allowances_grow_with_the_segments_with_what_is_freed_and_for_cleanups_with_time() {
    for (mib, whole) in [(1, [4, 8, 8]), (3, [12; 3])] {
        let mut s = Scene::with_segments(Full::Disk, mib << 20);
        ["c", "d", "e"].into_iter().for_each(|key| drop(s.run(s.write(&[set(key, 3 << 12)]))));
        s.fill();
        assert_eq!(s.use_allowances(), whole);
        for (seconds, earned) in [(9, [0; 3]), (1, [0, 1, 1]), (30, [0, 1, 1])] {
            s.c.pass(Duration::from_secs(seconds));
            assert_eq!(s.use_allowances(), earned, "after {seconds} s");
        }
        // Each key earns one request, or each 8 KiB if that is more.
        for (keys, earned) in [(&["own"][..], 0), (&["a", "b"], 2), (&["c"], 1), (&["d", "e"], 3)] {
            s.run(s.write(&Vec::from_iter(keys.iter().copied().map(delete))));
            assert_eq!(s.use_allowances(), [earned; 3], "{keys:?}");
        }
        s.c.nodes[0].disk.set_quota(None);
        s.c.pass_until(|c| !c.nodes[0].shard.is_disk_full());
        s.fill();
        assert_eq!(s.use_allowances(), whole, "the next shortage begins with whole allowances");
    }
}
