//! The state of a new cluster from a backup's: nobody holds, waits or lives, every fence is new, and what
//! was in quarantine stays there.

use alloc::collections::BTreeSet;
use alloc::vec;

use super::snapshot::{chunks, new, restore};
use super::*;
use crate::{FloorError, RESTORE_FLOOR_MAX, Restore, Restored, Share};
use palisade_types::pool::place_key;
use palisade_types::shards::{all_shards, shard_of};
use palisade_types::{ClusterVersion, Epoch, Mutant, OperatorAct, Rng};

const FLOOR: Epoch = Epoch(1 << 50);

fn restored(machine: &mut Machine, floor: Epoch) -> Result<Restored, FloorError> {
    let at = Applied { index: machine.index().next(), clock_ms: 77 };
    machine.restore_as_new(at, floor, name("palisade restore"), name("from a backup"))
}

/// Keys, and how many of them are held by whom in which way.
fn holders(machine: &Machine) -> BTreeMap<Key, Description> {
    let (mut all, mut after) = (BTreeMap::new(), None::<Key>);
    loop {
        let (rows, more) = machine.list_locks(after.as_deref(), 1_000, 0);
        // A pool shows the holders of its places once more.
        for row in rows.iter().filter(|row| machine.pool(&row.key).is_none()) {
            all.insert(row.key.clone(), machine.describe(&row.key, 0));
        }
        after = rows.last().map(|row| row.key.clone());
        if !more {
            return all;
        }
    }
}

/// What quarantine there must be: of claims held for that by the dead, and by those who lived.
fn closed(log: &[(Applied, Vec<u8>)], machine: &Machine) -> BTreeSet<(Key, SessionId)> {
    let mut asked = BTreeSet::new();
    for (_, bytes) in log {
        if let Ok(crate::CommandRef::Acquire { session, key, on_death: OnDeath::Quarantine, .. }) =
            crate::CommandRef::decode(bytes)
        {
            asked.insert((Key::from_bytes(key).unwrap(), session));
        }
        if let Ok(Command::AcquirePlace { session, key, on_death: OnDeath::Quarantine, .. }) =
            Command::decode(bytes)
        {
            asked.extend((0..4).map(|place| (place_key(&key, place).unwrap(), session)));
        }
    }
    let now = holders(machine);
    let held = now.iter().flat_map(|(key, d)| {
        let stays = |h: &&palisade_types::HolderInfo| match h.standing {
            Standing::Quarantined => true,
            Standing::Ending => false,
            Standing::Live => asked.contains(&(key.clone(), h.session)),
        };
        d.holders.iter().filter(stays).map(|h| (key.clone(), h.session))
    });
    held.collect()
}

/// Whether what a restore makes of random states is what it has to be.
fn is_right(mutants: Mutants) -> bool {
    let mut rng = Rng::new(5);
    for (limits, log) in random::logs(3) {
        let mut machine = new(limits, mutants);
        let upto = log.len() - rng.below(log.len() as u64 / 2) as usize;
        for (at, bytes) in &log[..upto] {
            machine.apply(*at, bytes, &mut Vec::new()).unwrap();
        }
        let (before, acts) = (holders(&machine), machine.list_operator_acts(Revision(0), 1_000, 0).0);
        let (surely, resources) = (closed(&log[..upto], &machine), machine.counts().resource_claims);
        let sizes =
            |machine: &Machine| machine.list_pools("", None, 99).0.into_iter().map(|row| (row.key, row.size));
        let pools: Vec<_> = sizes(&machine).collect();
        let (index, floor) = (machine.index(), machine.highest_epoch().max(FLOOR));
        let Ok(done) = restored(&mut machine, FLOOR) else { return false };
        let is_new = machine.version() >= ClusterVersion::LEAPS && machine.birth().is_none();
        assert!(is_new && machine.index() == index.next() && done.floor == floor);
        assert!(sizes(&machine).eq(pools));
        machine.check();
        let counts = machine.counts();
        let nobody = counts.sessions + counts.values + counts.backlog == 0;
        if !nobody || counts.resource_claims != resources || machine.next_epoch(Epoch(0)) <= FLOOR {
            return false;
        }
        let now = holders(&machine);
        for (key, was) in &before {
            let Some(is) = now.get(key) else {
                assert!(
                    (machine.limits.idle_keys..=machine.limits_past.highest.idle_keys)
                        .contains(&(counts.idle_keys as u32)),
                    "only the surplus of idle keys goes"
                );
                continue;
            };
            if machine.next_epoch(is.epoch) <= done.floor || is.waiting > 0 || is.class != was.class {
                return false;
            }
        }
        let quarantined: BTreeSet<(Key, SessionId)> = now
            .values()
            .flat_map(|d| d.holders.iter().map(|h| (d.key.clone(), h.session)))
            .inspect(|_| ())
            .collect();
        // A claim to a key may have been asked for again without it: then it need not be there.
        if !quarantined.is_subset(&surely) || done.quarantined as usize != counted(&now) {
            return false;
        }
        let old = before.iter().flat_map(|(key, d)| {
            let dead = d.holders.iter().filter(|h| h.standing == Standing::Quarantined);
            dead.map(|h| (key.clone(), h.session))
        });
        if !old.collect::<BTreeSet<_>>().is_subset(&quarantined) {
            return false;
        }
        let after = machine.list_operator_acts(Revision(0), 1_000, 0).0;
        assert_eq!(after.last().unwrap().act, OperatorAct::Restore { floor: done.floor });
        let kept = &after[..after.len() - 1];
        assert!(acts.ends_with(kept) || acts.iter().map(|a| a.revision).eq(kept.iter().map(|a| a.revision)));
        let of_it = chunks(&mut machine);
        let again = restore(limits, &of_it, 9, mutants).unwrap();
        again.check();
        assert_eq!((again.digest(), again.counts()), (machine.digest(), counts));
    }
    true
}

fn counted(now: &BTreeMap<Key, Description>) -> usize {
    now.values().filter(|d| d.holding > 0).count()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_restored_state_has_no_sessions_and_higher_epochs_and_keeps_what_is_closed() {
    assert!(is_right(Mutants::NONE));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn epochs_that_stay_and_a_quarantine_that_is_forgotten_are_found() {
    for mutant in [Mutant::RestoreKeepsEpochs, Mutant::RestoreLiftsQuarantine] {
        assert!(!is_right(Mutants::only(mutant)), "{mutant:?}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn equal_states_are_restored_to_equal_bytes() {
    for (limits, log) in random::logs(1) {
        let (mut a, mut b) = (new(limits, Mutants::NONE), Machine::new(limits, SHARD, 77, Mutants::NONE));
        for (at, bytes) in &log {
            for machine in [&mut a, &mut b] {
                machine.apply(*at, bytes, &mut Vec::new()).unwrap();
            }
        }
        // And one of them went through a snapshot.
        let mut b = restore(limits, &chunks(&mut b), 3, Mutants::NONE).unwrap();
        assert_eq!(restored(&mut a, FLOOR), restored(&mut b, FLOOR));
        assert_eq!(chunks(&mut a), chunks(&mut b));
    }
}

fn replayed(limits: ClusterLimits, log: &[(Applied, Vec<u8>)], mutants: Mutants) -> Machine {
    let mut machine = new(limits, mutants);
    for (at, bytes) in log {
        machine.apply(*at, bytes, &mut Vec::new()).unwrap();
    }
    machine
}

/// No clock helps: the floor is what the state gives.
pub(super) fn share_of(mut machine: Machine, share: Option<Share>) -> Machine {
    let at = Applied { index: machine.index().next(), clock_ms: 77 };
    machine.restore_share(at, Epoch(0), name("palisade restore"), name("from a backup"), share).unwrap();
    machine
}

/// All that must outlive a restore, each with the key or resource that says in which shard.
fn lasting(m: &Machine) -> BTreeSet<(Key, alloc::string::String)> {
    use alloc::format;
    let closed = m.claims.records.iter().map(|(_, claim)| {
        let session = &m.sessions.records[claim.session];
        (m.locks.records[claim.lock].key.clone(), format!("{} {}", session.opened, session.token.0))
    });
    let notes = m.notes.by_key.iter().map(|(key, note)| (key.clone(), format!("{note:?}")));
    let runs = m
        .jobs
        .runs
        .iter()
        .map(|((key, epoch), run)| (key.clone(), format!("{epoch} {} {:?}", run.slot, run.state)));
    let pools = m.pools.sizes.iter().map(|(key, size)| (key.clone(), format!("{size:?}")));
    let resources = m.resources.iter().map(|(_, resource, key)| (resource, key));
    let resources = resources.map(|(resource, key)| (resource.clone(), key.clone())).chain(
        m.locks.walk(crate::records::packed::By::Resource, "", None).map(|lock| m.locks.registration(lock)),
    );
    let resources = resources.map(|(resource, key)| (resource.clone(), format!("of {key}")));
    let keys = m.list_values("", None, 1_000).0.into_iter().map(|row| (row.key.clone(), format!("{row:?}")));
    closed.chain(keys).chain(notes).chain(runs).chain(pools).chain(resources).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_shares_of_a_state_have_all_of_it_once_and_each_its_own() {
    let mut seen = 0;
    for (limits, log) in random::logs(3) {
        for log in [&log[..log.len() / 2], &log[..]] {
            let whole = share_of(replayed(limits, log, Mutants::NONE), None);
            for shard in all_shards(3) {
                let mut share =
                    share_of(replayed(limits, log, Mutants::NONE), Some(Share { shard, shards: 3 }));
                share.check();
                let own = lasting(&whole).into_iter().filter(|(key, _)| shard_of(key, 3) == shard);
                // The claim of a key that leaves the shard moves into the registry, which drops its oldest when full.
                let (kept, is_full) =
                    (lasting(&share), share.resources.len() >= share.limits.resource_claims as usize);
                let own = own.filter(|it| kept.contains(it) || !(is_full && it.1.starts_with("of ")));
                assert_eq!(kept, own.collect());
                seen += lasting(&share).len();
                for (key, is) in holders(&share) {
                    assert_eq!(shard_of(&key, 3), shard, "{key}");
                    assert!(is.holders.iter().all(|holder| holder.session.shard == shard));
                }
                assert_eq!(share.leaps.floor, whole.highest_epoch());
                assert_eq!((share.access(), share.limits), (whole.access(), whole.limits));
                let mut again = Restore::new(limits, shard, 9, Mutants::NONE);
                chunks(&mut share).iter().for_each(|chunk| again.push(chunk).unwrap());
                assert_eq!(again.finish().unwrap().digest(), share.digest());
            }
        }
    }
    assert!(seen > 0);
}

#[test]
fn a_key_that_was_retired_before_the_backup_continues_above_its_last_epoch() {
    let mut w = World::new();
    let a = w.open(1);
    for ticket in 1..=3 {
        w.take(a, ticket, "gone");
        w.apply(&Command::Release { session: a, ticket: Ticket(ticket) });
    }
    let act = OperatorAct::Retire { key: name("gone"), epoch: Epoch(3) };
    let order = Command::Operator { by: name("ops"), reason: name("unused"), act, release_now: 0 };
    assert!(matches!(w.reply(&order), Reply::OperatorDone { .. }));
    let share = Share { shard: shard_of("gone", 2), shards: 2 };
    let share = share_of(replayed(ClusterLimits::default(), &w.log, Mutants::NONE), Some(share));
    assert!(share.next_epoch(Epoch(0)) > Epoch(3));
}

const DATE_MS: u64 = 1_800_000_000_000;
const HOUR_MS: u64 = 3_600_000;

fn append(machine: &mut Machine, command: &Command) {
    let mut bytes = Vec::new();
    command.encode(&mut bytes);
    machine.apply(Applied { index: machine.index().next(), clock_ms: 77 }, &bytes, &mut Vec::new()).unwrap();
}

/// The state of a cluster that has leapt to this date.
fn leapt_to(date_ms: u64) -> Machine {
    let mut machine = new(ClusterLimits::default(), Mutants::NONE);
    append(&mut machine, &Command::RaiseVersion { version: ClusterVersion::LEAPS });
    append(&mut machine, &Command::Leap { date_ms });
    machine
}

#[test]
fn each_later_restore_of_one_backup_has_higher_numbers_however_far_the_backup_is_ahead() {
    let aheads_ms = [0, 20 * HOUR_MS, 365 * 24 * HOUR_MS];
    for (ahead_ms, floor) in
        aheads_ms.into_iter().flat_map(|ms| [0, 1 << 52, 1 << 62].map(|it| (ms, Epoch(it))))
    {
        // The old cluster goes on for half an hour after its backup.
        let old = leapt_to(DATE_MS + ahead_ms + HOUR_MS / 2);
        let mut last = (old.highest_epoch().max(floor), old.revision());
        for hours in 1..4 {
            let mut machine = leapt_to(DATE_MS + ahead_ms);
            restored(&mut machine, floor).unwrap();
            machine.stay_ahead(DATE_MS);
            append(&mut machine, &Command::Leap { date_ms: DATE_MS + hours * HOUR_MS });
            let next = (machine.highest_epoch(), machine.birth().unwrap());
            assert!(next.0 > last.0 && next.1 > last.1, "{next:?} after {last:?}");
            last = next;
        }
    }
}

#[test]
fn a_restored_cluster_passes_on_its_whole_lead_however_long_after_its_last_leap_it_is_backed_up() {
    let numbers = |machine: &Machine| (machine.highest_epoch(), machine.revision());
    for (ahead_ms, floor) in [(20 * HOUR_MS, 0), (2_000 * HOUR_MS, 0), (0, 1 << 52), (0, 1 << 62)] {
        // Without an election nothing leaps, so the date gains on the numbers.
        for quiet_ms in [0, 10, 30, 1_000, 100_000].map(|hours| hours * HOUR_MS) {
            let [mut old, mut new] = [(); 2].map(|()| {
                let mut machine = leapt_to(DATE_MS + ahead_ms);
                restored(&mut machine, Epoch(floor)).unwrap();
                machine.stay_ahead(DATE_MS);
                append(&mut machine, &Command::Leap { date_ms: DATE_MS });
                machine
            });
            let backup_ms = DATE_MS + quiet_ms;
            append(&mut old, &Command::Leap { date_ms: backup_ms + HOUR_MS });
            restored(&mut new, Epoch(0)).unwrap();
            new.stay_ahead(backup_ms);
            append(&mut new, &Command::Leap { date_ms: backup_ms + HOUR_MS + 1_000 });
            let (last, next) = (numbers(&old), numbers(&new));
            assert!(next.0 > last.0 && next.1 > last.1, "{next:?} after {last:?}, quiet for {quiet_ms} ms");
        }
    }
}

#[test]
fn the_floor_that_matches_a_lead_is_enough_at_the_first_attempt() {
    let lead = |date_ms, floor| {
        let mut machine = leapt_to(date_ms);
        restored(&mut machine, floor).unwrap();
        machine.stay_ahead(date_ms)
    };
    let (early, now) = (DATE_MS - 100 * HOUR_MS, leapt_to(DATE_MS).highest_epoch());
    assert_eq!(lead(early, Epoch(0)).floor_to_match(lead(DATE_MS, Epoch(0))), None);
    for ahead in (24..62).map(|bits| (1 << bits) + 12_345) {
        let old = lead(DATE_MS, Epoch(now.0 + ahead));
        let needed = lead(early, Epoch(0)).floor_to_match(old).expect("a floor");
        assert_eq!(lead(early, needed).floor_to_match(old), None, "{ahead}");
    }
}

#[test]
fn the_birth_is_known_from_the_log_before_the_log_is_applied() {
    let raise = |version| Command::RaiseVersion { version };
    let (old, leaps) = (raise(ClusterVersion::SCHEDULES), raise(ClusterVersion::LEAPS));
    let [first, second] = [DATE_MS, DATE_MS + HOUR_MS].map(|date_ms| Command::Leap { date_ms });
    let empty = || new(ClusterLimits::default(), Mutants::NONE);
    let unborn = || share_of(leapt_to(DATE_MS - HOUR_MS), None);
    for (mut machine, log, is_born) in [
        (empty(), vec![], false),
        (empty(), vec![&leaps, &first, &open(1), &second], true),
        (empty(), vec![&old, &open(1)], true),
        (empty(), vec![&old, &open(1), &leaps, &first, &second], true),
        (unborn(), vec![], false),
        (unborn(), vec![&first, &open(1), &second], true),
        (leapt_to(DATE_MS), vec![&second], true),
    ] {
        let encode = |command: &&Command| {
            let mut bytes = Vec::new();
            command.encode(&mut bytes);
            bytes
        };
        let commands: Vec<_> = log.iter().map(encode).collect();
        let indexes = (machine.index().0 + 1..).map(LogIndex);
        let foreseen = machine.birth_after(indexes.zip(commands.iter().map(Vec::as_slice)));
        log.iter().for_each(|command| append(&mut machine, command));
        assert_eq!((foreseen, foreseen.is_some()), (machine.birth(), is_born), "{log:?}");
    }
}

fn open(token: u128) -> Command {
    Command::OpenSession { token: SessionToken(token), ttl_ms: 30_000, owner: None, incarnation: None }
}

#[test]
fn the_first_grants_of_a_restored_cluster_are_above_all_old_ones() {
    let mut w = World::new();
    let a = w.open(1);
    w.take(a, 1, "held");
    w.take(a, 2, "past");
    w.apply(&Command::Release { session: a, ticket: Ticket(2) });
    let machine = &mut w.machine;
    let done = restored(machine, FLOOR).unwrap();
    assert_eq!((done.floor, done.sessions, done.released, done.quarantined), (FLOOR, 1, 1, 0));
    assert_eq!(machine.ended(a), Some(Cause::Evicted { action: machine.revision() }), "the act says why");
    let mut apply = |command: &Command| {
        let (mut bytes, mut effects) = (Vec::new(), Vec::new());
        command.encode(&mut bytes);
        let at = Applied { index: machine.index().next(), clock_ms: 80 };
        machine.apply(at, &bytes, &mut effects).unwrap();
        effects
    };
    let b = match &apply(&open(2))[0] {
        Effect::Reply(Reply::Opened { session, .. }) => *session,
        other => panic!("{other:?}"),
    };
    for (ticket, key) in [(1, "held"), (2, "past"), (3, "never seen")] {
        match &apply(&acquire(b, ticket, key, false))[0] {
            Effect::Reply(Reply::Granted { fence, .. }) => assert!(fence.epoch() > FLOOR, "{fence}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_floor_below_what_there_is_lowers_nothing_and_one_beyond_all_reason_is_refused() {
    let mut w = World::new();
    let a = w.open(1);
    w.take(a, 1, "k");
    let high = Epoch(RESTORE_FLOOR_MAX.0 + 1);
    assert_eq!(restored(&mut w.machine, high), Err(FloorError::TooHigh(high)));
    assert_eq!(w.machine.counts().sessions, 1, "nothing has changed");
    assert_eq!(restored(&mut w.machine, FLOOR).unwrap().floor, FLOOR);
    assert_eq!(restored(&mut w.machine, Epoch(3)).unwrap().floor, FLOOR);
}

#[test]
fn nobody_orders_a_restore() {
    let mut w = World::new();
    let act = OperatorAct::Restore { floor: FLOOR };
    let order = Command::Operator { by: name("ops"), reason: name("why not"), act, release_now: 0 };
    assert!(matches!(w.reply(&order), Reply::Refused(Refusal::BadRequest { .. })));
    assert_eq!(w.machine.epoch_floor(), Epoch(0));
}
