//! Packing the records of keys changes nothing that can be seen. The model does not pack.

use alloc::format;

use palisade_types::search::{Match, Search};
use palisade_types::{Epoch, OperatorAct, Rng, Value};

use super::new_keys::App;
use super::snapshot::{chunks, restore};
use super::*;
use crate::records::packed::By;

/// Mostly brief locks, and now and then each other command that can name a packed key or its resource.
fn step(app: &mut App, rng: &mut Rng, key: &Key) {
    let (session, ticket) = (app.session, app.next_ticket());
    let resource = if rng.per_mille(300) { key.clone() } else { name(&format!("r{}", rng.below(400))) };
    let epoch = Epoch(app.w.describe(key).epoch.0 + rng.below(2));
    let operate = |act| Command::Operator { by: name("ops"), reason: name("test"), act, release_now: 0 };
    let command = match rng.below(40) {
        0 => once::once(session, ticket, key, "mon", 1),
        1 => pools::claim(session, ticket, key, 2),
        2..4 => Command::ClaimResource { resource, key: key.clone() },
        4..7 => operate(OperatorAct::Retire { key: key.clone(), epoch }),
        7 => operate(OperatorAct::ForceRelease { key: key.clone(), epoch }),
        8..11 => acquire_as(session, ticket, key, Mode::Shared, false),
        11 => Command::Campaign {
            session,
            ticket: Ticket(ticket),
            key: key.clone(),
            value: Value::default(),
            wait: false,
        },
        _ => new_keys::fenced(session, ticket, key, &resource),
    };
    let frees = matches!(&command, Command::Operator { act, .. } if app.w.machine.frees(act));
    let reply = app.w.reply(&command);
    assert!(frees || reply != Reply::OperatorDone { action: Revision(app.w.index) });
    if rng.per_mille(50) {
        let (holds, ticket) = (Ticket(ticket), Ticket(app.next_ticket()));
        app.w.apply(&Command::Downgrade { session, ticket, holds });
    }
    app.w.clock_ms += rng.below(300);
    app.w.apply(&Command::Release { session, ticket: Ticket(ticket) });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_machine_that_packs_agrees_with_the_model_and_with_a_restored_replica() {
    let all_limits = [ClusterLimits::default(), new_keys::few_bytes(), new_keys::few_records()];
    for (seed, limits) in (0..9).zip(all_limits.into_iter().cycle()) {
        let (mut app, mut rng, mut most) = (App::at(ClusterVersion::BUDGETS, limits), Rng::new(seed), 0);
        for round in 0..12 {
            // The twin's pages are divided differently, and the machine's pages change during its snapshot.
            let expected = chunks(&mut app.w.twin);
            app.w.twin = restore(limits, &expected, round, Mutants::NONE).unwrap();
            app.w.machine.freeze();
            let mut keys = Vec::new();
            for _ in 0..40 {
                let place = ["", "", "", "#0", "#x"][rng.below(5) as usize];
                keys.push(name(&format!("k{}{place}", round * 10 + rng.below(40))));
                step(&mut app, &mut rng, &keys[keys.len() - 1]);
            }
            assert!(core::iter::from_fn(|| app.w.machine.next_chunk()).eq(expected), "seed {seed}");
            app.w.compare(&keys);
            most = most.max(app.w.machine.locks.packed.count(By::Key));
            assert!(round > 0 || most == 0, "older builds cannot read packed records");
            app.w.apply(&Command::RaiseVersion { version: ClusterVersion::PACKING });
        }
        assert!(most > 4, "seed {seed} has not filled a page");
    }
}

#[test]
fn a_packed_key_is_found_by_searches_and_shows_its_last_grant() {
    let mut app = App::at(ClusterVersion::PACKING, ClusterLimits::default());
    let [_, epoch] = ["first", "order/7"].map(|key| Epoch(app.hold(key, key, 5)));
    let (machine, key) = (&app.w.machine, name("order/7"));
    assert_eq!(machine.locks.find_slot(key.as_bytes()), None);
    assert!(
        machine.shows_grant(&key, app.session, epoch) && !machine.shows_grant(&key, app.session, Epoch(9))
    );
    assert_eq!((machine.recent_tenures(&key, 0).len(), machine.class(&key)), (1, Some(Class::Fenced)));
    let search = Search { values: false, text: Some(name("DER")), prefix: None, after: None, rows: 9 };
    let found = machine.search(&search, [""].into_iter(), 0).rows;
    assert!(matches!(&found[..], [Match::Lock(row, None)] if row.key == key));
}

#[test]
fn a_restore_as_a_new_cluster_counts_the_epochs_of_packed_keys() {
    let mut app = App::at(ClusterVersion::PACKING, new_keys::few_records());
    let highest = (0..100).map(|n| app.hold(&format!("{n}"), &format!("{n}"), 0)).max().map(Epoch);
    let machine = &mut app.w.machine;
    assert!(Some(machine.highest_epoch()) == highest && Some(machine.epoch_floor()) < highest);
    let at = Applied { index: machine.index().next(), clock_ms: 0 };
    machine.restore_as_new(at, Epoch(0), name("ops"), name("test")).unwrap();
    machine.check();
    assert_eq!((Some(machine.leaps.floor), machine.list_locks(None, 99, 0).0.len()), (highest, 30));
}

#[test]
fn a_restored_machine_finds_and_lists_thousands_of_held_and_packed_keys() {
    let limits = ClusterLimits::default();
    let App { w: World { mut machine, .. }, session, .. } = App::at(ClusterVersion::PACKING, limits);
    for n in 1..3_000 {
        let key = format!("{}", n * 7_919 % 3_000);
        let resource = if n % 11 == 0 { format!("r{n}") } else { key.clone() };
        notes::alone(&mut machine, &new_keys::fenced(session, n, &key, &resource));
        if n < 2_100 {
            notes::alone(&mut machine, &Command::Release { session, ticket: Ticket(n) });
        }
    }
    let restored = restore(limits, &chunks(&mut machine), 2, Mutants::NONE).unwrap();
    restored.check();
    assert_eq!((restored.counts().claims, restored.digest()), (900, machine.digest()));
}

#[test]
fn chunks_of_the_shortest_and_the_longest_records_fit_and_restore() {
    for (count, bytes) in [(5_000, 1), (5_000, 16), (300, 511)] {
        let limits = ClusterLimits::default();
        let App { w: World { mut machine, .. }, session, .. } = App::at(ClusterVersion::PACKING, limits);
        for n in 1..count {
            let key = format!("{n:0bytes$}");
            notes::alone(&mut machine, &new_keys::fenced(session, n, &key, &format!("r{key}")));
            notes::alone(&mut machine, &Command::Release { session, ticket: Ticket(n) });
        }
        assert_eq!(machine.locks.records.len(), 1);
        let restored = restore(limits, &chunks(&mut machine), 2, Mutants::NONE).unwrap();
        assert_eq!(restored.digest(), machine.digest());
    }
}
