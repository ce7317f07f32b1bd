//! One watch over several shards. In every test the application's view equals the shards' states at each cursor.

mod world;

use palisade_client_core::{Listing, WatchError, WatchFrom, WatchId, WatchItem};
use palisade_types::{ClusterIdentity, Cursor, Mutant, Mutants, Refusal, Rng, Selector, shard_of};

use world::World;

/// Four shards with three keys each, of which all are watched.
fn watched(from: WatchFrom) -> World {
    let mut world = World::new(4);
    (0..4).for_each(|shard| world.fill(shard, 3));
    world.start(Selector::Keys, from, Mutants::NONE);
    world
}

fn count(world: &World, is_meant: fn(&WatchItem) -> bool) -> usize {
    world.items.iter().filter(|item| is_meant(item)).count()
}

fn changes(world: &World) -> usize {
    count(world, |item| matches!(item, WatchItem::Change { .. }))
}

fn marks(world: &World) -> usize {
    count(world, |item| matches!(item, WatchItem::Progress { .. } | WatchItem::Listed { .. }))
}

fn listings(world: &World) -> Vec<usize> {
    world.shards.iter().map(|shard| shard.listings).collect()
}

fn assert_current(world: &World) {
    assert!(!world.is_listing && world.failed.is_none());
    assert_eq!(world.view, Some(world.state(&world.head())));
}

/// Returns why it has listed.
fn storm(seed: u64, mutants: Mutants) -> Vec<Listing> {
    let mut rng = Rng::new(seed);
    let shards = rng.between(1, 5);
    let (mut world, mut whys) = (World::new(shards as usize), Vec::new());
    let selector = Selector::prefix(["", "k", "k1"][rng.below(3) as usize]).unwrap();
    let from = if rng.per_mille(800) { WatchFrom::Present } else { WatchFrom::Now };
    world.start(selector.clone(), from, mutants);
    let why = |item: &WatchItem| if let WatchItem::Listing(why) = item { Some(*why) } else { None };
    for _ in 0..1_500 {
        let shard = rng.below(shards) as usize;
        match rng.below(1_000) {
            0..80 => world.write(&format!("k{}", rng.below(16)), rng.per_mille(700)),
            80..95 => world.cut(shard),
            95..110 => world.compact(shard),
            110..118 => world.set_dead(shard, rng.per_mille(300)),
            118..121 if !world.cursors.is_empty() => {
                let cursor = world.cursors[rng.below(world.cursors.len() as u64) as usize].clone();
                whys.extend(world.items.iter().filter_map(why));
                world.start(selector.clone(), WatchFrom::Cursor(cursor), mutants);
            }
            121..200 => world.pass(rng.below(200)),
            200..550 => world.push(shard),
            _ => world.deliver(shard, rng.between(1, 4) as usize),
        }
    }
    (0..shards as usize).for_each(|shard| world.set_dead(shard, false));
    world.run(250);
    assert_current(&world);
    assert!(world.cursors.iter().all(|cursor| cursor.revisions.len() == shards as usize));
    whys.into_iter().chain(world.items.iter().filter_map(why)).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_view_is_that_of_its_cursor_while_shards_break_compact_and_lag() {
    let whys: Vec<Listing> = (0..60).flat_map(|seed| storm(seed, Mutants::NONE)).collect();
    for why in [Listing::Asked, Listing::Compacted, Listing::Lagged, Listing::Interrupted] {
        assert!(whys.contains(&why), "never lists for {why:?}");
    }
}

#[test]
#[should_panic = "the view at"]
fn a_shard_that_lists_alone_is_found() {
    (0..20).for_each(|seed| drop(storm(seed, Mutants::only(Mutant::OneShardListsAlone))));
}

#[test]
fn a_key_or_a_whole_tag_is_watched_in_its_shard_alone() {
    let key = "{b}/1";
    let shard = shard_of(key, 4);
    assert_ne!(shard.0, 0);
    for selector in [Selector::key(key), Selector::prefix("{b}")].map(Result::unwrap) {
        let mut world = World::new(4);
        let all = world.head();
        world.write(key, true);
        for from in [WatchFrom::Present, WatchFrom::Cursor(all)] {
            world.start(selector.clone(), from, Mutants::NONE);
            world.run(10);
            assert_eq!(Vec::from_iter(world.connected()), [shard.0 as usize]);
            assert_eq!(world.cursors.last().unwrap().revisions.len(), 1);
            assert_current(&world);
        }
    }
}

#[test]
fn a_cursor_that_lacks_a_shard_or_is_of_another_cluster_ends_the_watch_before_any_item() {
    let bad = WatchError::Refused(Refusal::BadRequest { reason: "no revision".into() });
    for (cluster, shards, error) in
        [(1, 3, &bad), (2, 1, &WatchError::ClusterReset), (2, 4, &WatchError::ClusterReset)]
    {
        let revisions = World::new(shards).head().revisions;
        let cursor = Cursor { cluster: ClusterIdentity(cluster), revisions };
        let mut world = watched(WatchFrom::Cursor(cursor));
        world.run(10);
        assert_eq!((world.failed.as_ref(), world.items.len()), (Some(error), 0));
        assert!(world.connected().is_empty());
    }
}

#[test]
fn the_first_mark_waits_for_a_dead_shard_and_nothing_after_it_does() {
    for from in [WatchFrom::Present, WatchFrom::Now, WatchFrom::Cursor(World::new(4).head())] {
        let mut world = watched(from);
        world.set_dead(2, true);
        world.run(30);
        assert_eq!(marks(&world), 0);
        world.set_dead(2, false);
        world.run(50);
        assert_current(&world);

        world.items.clear();
        world.run(10);
        assert!((9..=11).contains(&marks(&world)), "about one for each of a node: {}", marks(&world));
        world.set_dead(2, true);
        world.items.clear();
        (0..4).for_each(|shard| world.fill(shard, 1));
        world.compact(2);
        world.run(10);
        assert_eq!((changes(&world), world.is_listing), (3, false));
        assert!((8..=10).contains(&marks(&world)), "{}", marks(&world));
    }
}

#[test]
fn the_others_list_once_for_a_shard_whose_listing_keeps_breaking() {
    let mut world = watched(WatchFrom::Present);
    world.run(10);
    world.fill(1, 50);
    world.compact(1);
    for _ in 0..20 {
        world.run(30);
        assert!(world.is_listing);
        world.cut(1);
    }
    world.run(100);
    assert_eq!(listings(&world), [2, 22, 2, 2]);
    assert_current(&world);
}

#[test]
fn every_listing_ends_though_one_shard_is_overtaken_again_and_again() {
    let mut world = watched(WatchFrom::Present);
    world.fill(0, 30);
    for _ in 0..200 {
        world.fill(1, 1);
        world.compact(1);
        world.run(1);
    }
    let listed = count(&world, |item| matches!(item, WatchItem::Listed { .. }));
    assert!(listed >= 4 && world.shards[0].listings <= listed + 1, "{listed}: {:?}", listings(&world));
}

#[test]
fn a_reset_ends_a_watch_in_all_shards_also_if_its_own_is_no_more() {
    for (selector, shards) in [("", 4), ("", 8), ("{b}", 4), ("{b}", 1)] {
        let mut world = World::new(4);
        world.start(Selector::prefix(selector).unwrap(), WatchFrom::Present, Mutants::NONE);
        world.run(10);
        world.replace(shards);
        world.run(300);
        assert_eq!(world.failed, Some(WatchError::ClusterReset), "{selector} {shards}");
        assert!(world.connected().is_empty());
    }
}

#[test]
fn a_new_watch_of_a_proxy_finds_the_shards_of_a_new_cluster() {
    for shards in [1, 4, 8] {
        let mut world = watched(WatchFrom::Present);
        world.run(10);
        world.begin(WatchId(2), Selector::prefix("{b}").unwrap(), WatchFrom::Present);
        world.replace(shards);
        world.write("{b}", true);
        world.run(300);
        assert_current(&world);
    }
}
