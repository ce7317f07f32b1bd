//! A routine snapshot spares the disk only while nothing waits for it.

use super::*;

const MIB: u64 = 1 << 20;

/// One node with a busy log.
struct Busy {
    c: Cluster,
    session: SessionId,
}

impl Busy {
    /// The node is in the middle of its first snapshot.
    fn resting(segment_bytes: u64, log_bytes_max: u64) -> Busy {
        let mut c = Cluster::of(1, |config| {
            (config.snapshot_bytes, config.log_bytes_max) = (700 << 10, log_bytes_max);
            (config.wal.segment_bytes, config.wal.pace_scale) = (segment_bytes, 100_000);
        });
        let mut busy = Busy { session: c.open_for(300_000), c };
        assert!(busy.next_snapshot_rests());
        busy
    }

    fn wal(&self) -> &palisade_wal::Wal {
        self.c.nodes[0].shard.wal()
    }

    fn rests(&self) -> bool {
        self.wal().is_snapshot_resting()
    }

    /// The snapshot's first write is slow, because a snapshot rests only once the log has grown beside it.
    fn next_snapshot_rests(&mut self) -> bool {
        self.c.put_off = Some(Vec::new());
        self.until(|it| it.wal().is_writing_snapshot());
        let before = self.wal().log_bytes();
        self.until(|it| it.wal().log_bytes() > before);
        room::catch_up(&mut self.c);
        self.rests()
    }

    /// Writes values until the condition holds. Returns whether a snapshot rested just before.
    #[track_caller]
    fn until(&mut self, holds: impl Fn(&Busy) -> bool) -> bool {
        for _ in 0..2_000 {
            let (rested, ticket, value) = (self.rests(), Ticket(self.c.next_id), [7; 16_000][..].into());
            self.c.send(0, Request::Put { session: self.session, ticket, key: key(), value });
            self.c.pass(Duration::from_millis(1));
            if holds(self) {
                return rested;
            }
        }
        panic!("the condition never holds");
    }
}

#[test]
fn a_snapshot_stops_resting_when_the_log_reaches_three_quarters_of_its_limit() {
    let mut busy = Busy::resting(MIB / 4, 2 * MIB);
    assert!(busy.until(|it| it.wal().log_bytes() >= 3 * MIB / 2 - (32 << 10)));
    let first = busy.c.next_id;
    busy.until(|it| it.wal().snapshot().is_some());
    assert!(busy.c.next_id - first < 5, "{} more writes", busy.c.next_id - first);
}

#[test]
fn a_snapshot_stops_resting_when_the_next_segment_does_not_fit() {
    let mut busy = Busy::resting(2 * MIB, 100 * MIB);
    busy.c.nodes[0].disk.set_quota(Some(0));
    assert!(busy.until(|it| it.wal().is_out_of_space()) && !busy.rests());
}

#[test]
fn a_snapshot_stops_resting_when_the_previous_snapshot_is_found_unreadable() {
    let mut busy = Busy::resting(2 * MIB, 100 * MIB);
    busy.c.pass(Duration::from_secs(1));
    let (id, files) = (busy.wal().snapshot().expect("the first one"), busy.c.nodes[0].disk.files());
    assert!(busy.next_snapshot_rests());
    files.iter().filter(|file| file.contains("/snap-")).for_each(|file| busy.c.nodes[0].disk.cut(file, 100));
    busy.c.ask(
        0,
        Request::Read { consistency: Consistency::Stale, query: Query::ReadSnapshot { id, chunk: 0 } },
    );
    assert_ne!(busy.wal().snapshot(), Some(id));
}

#[test]
fn the_retry_of_a_snapshot_that_did_not_fit_does_not_rest() {
    let mut busy = Busy::resting(16 * MIB, 100 * MIB);
    busy.c.nodes[0].disk.set_quota(Some(0));
    busy.until(|it| !it.wal().is_writing_snapshot());
    assert!(busy.wal().snapshot().is_none() && !busy.wal().is_out_of_space());
    busy.c.nodes[0].disk.set_quota(None);
    assert!(!busy.next_snapshot_rests());
}
