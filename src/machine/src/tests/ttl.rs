//! The limit on the TTL of sessions.

use alloc::string::ToString;

use palisade_types::{ClusterLimit, Epoch};

use super::rights::admin;
use super::*;

const MINUTE: u32 = 60_000;

fn open(token: u128, ttl_ms: u32) -> Command {
    Command::OpenSession { token: SessionToken(token), ttl_ms, owner: None, incarnation: None }
}

impl World {
    fn at_version(version: ClusterVersion) -> World {
        let mut w = World::with(random::small());
        w.apply(&Command::RaiseVersion { version });
        w
    }

    fn open_for(&mut self, ttl_ms: u32) -> SessionId {
        match self.reply(&open(self.index.into(), ttl_ms)) {
            Reply::Opened { session, .. } => session,
            other => panic!("{ttl_ms} ms: {other:?}"),
        }
    }

    fn close_session(&mut self, session: SessionId) {
        self.apply(&Command::EndSession { session, cause: Cause::Closed, release_now: 0, outage: None });
    }

    fn set_ttl_max(&mut self, ttl_ms: u32) {
        let revision = self.machine.limits().revision.0;
        self.does(&set_limits::set(&admin(), &[(ClusterLimit::TtlMax, ttl_ms.into())], revision));
    }

    #[track_caller]
    fn admits_exactly(&mut self, ttl_ms: u32) {
        let session = self.open_for(ttl_ms);
        self.close_session(session);
        assert!(self.refusal(&open(0, ttl_ms + 1)).is_final());
        self.compare(&[]);
        let restored = self.restored();
        assert_eq!((restored.ttl_max_ms(), restored.digest()), (ttl_ms, self.machine.digest()));
    }
}

#[test]
fn a_new_cluster_refuses_more_than_five_minutes_and_names_the_command_that_raises_the_limit() {
    let mut w = World::at_version(ClusterVersion::TTL_LIMIT);
    w.admits_exactly(5 * MINUTE);
    let said = w.refusal(&open(0, 10 * MINUTE)).to_string();
    assert!(said.contains("limit of 5m") && said.contains("`palisade limits set ttl-max=10m`"), "{said}");
    let before = w.restored().digest();
    w.machine.ttl_max_set_ms = Some(10 * MINUTE);
    assert_ne!(w.machine.digest(), before);
    w.machine.ttl_max_set_ms = None;
    w.set_ttl_max(10 * MINUTE);
    w.admits_exactly(10 * MINUTE);
}

#[test]
fn an_upgrade_admits_every_ttl_that_was_seen_until_an_operator_sets_the_limit() {
    // Version 6 knows only the TTLs of its live sessions.
    for (version, has_ended) in [(ClusterVersion::LIMITS, false), (ClusterVersion::SCHEDULES, true)] {
        let mut w = World::at_version(version);
        let session = w.open_for(20 * MINUTE);
        has_ended.then(|| w.close_session(session));
        w.apply(&Command::SeenTtl { ttl_ms: 50 * MINUTE });
        w.apply(&Command::RaiseVersion { version: ClusterVersion::TTL_LIMIT });
        w.close_session(session);
        w.admits_exactly(20 * MINUTE);
        for (of_other_shard, admitted) in [(10, 20), (30, 30)] {
            w.apply(&Command::SeenTtl { ttl_ms: of_other_shard * MINUTE });
            w.admits_exactly(admitted * MINUTE);
        }
        w.set_ttl_max(MINUTE);
        w.apply(&Command::SeenTtl { ttl_ms: 40 * MINUTE });
        w.admits_exactly(MINUTE);
    }
}

#[test]
fn a_restore_waits_an_hour_without_a_limit_and_otherwise_for_the_limit_or_a_longer_live_session() {
    assert_eq!(World::at_version(ClusterVersion::SCHEDULES).machine.longest_ttl_ms(), 60 * MINUTE);
    let mut w = World::at_version(ClusterVersion::TTL_LIMIT);
    assert_eq!(w.machine.longest_ttl_ms(), 5 * MINUTE);
    let (token, session) = (w.index.into(), w.open_for(4 * MINUTE));
    w.set_ttl_max(MINUTE);
    assert!(matches!(w.reply(&open(token, 4 * MINUTE)), Reply::Opened { .. }), "a retry finds its session");
    assert_eq!(w.machine.longest_ttl_ms(), 4 * MINUTE);
    let mut heir = w.restored();
    let at = Applied { index: heir.index().next(), clock_ms: 0 };
    heir.restore_as_new(at, Epoch(0), name("ops"), name("test")).unwrap();
    assert_eq!(heir.ttl_max_ms(), MINUTE);
    w.close_session(session);
    assert_eq!(w.machine.longest_ttl_ms(), MINUTE);
}
