//! The current clients at the proxies of earlier releases, and the clients of those releases at current proxies.

use std::time::Instant;

use serde_json::json;

use super::driver::Driver;
use super::http::Answer;
use super::language::{Language, in_tree, succeeds};
use super::lies::{disbelieves, foreign};
use super::meddler::{ACQUIRE, NOTE, RELEASE};
use super::scene::{HOUR, SHORT, Scene};
use super::stage::Proxy;
use super::standby::{Standby, falls_back};
use crate::support::releases::Release;
use crate::support::{free_ports, program};

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_works_and_keeps_its_pin_at_a_proxy_of_the_third_release = |language| [1, 4]
        .into_iter()
        .for_each(|shards| at_a_released_proxy(Release::Third, language, shards))
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_works_and_keeps_its_pin_at_a_proxy_of_the_fourth_release = |language| [1, 4]
        .into_iter()
        .for_each(|shards| at_a_released_proxy(Release::Fourth, language, shards))
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_works_and_keeps_its_pin_at_a_proxy_of_the_fifth_release = |language| [1, 4]
        .into_iter()
        .for_each(|shards| at_a_released_proxy(Release::Fifth, language, shards))
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_works_and_keeps_its_pin_at_a_proxy_of_the_sixth_release = |language| [1, 4]
        .into_iter()
        .for_each(|shards| at_a_released_proxy(Release::Sixth, language, shards))
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_works_and_keeps_its_pin_at_a_proxy_of_the_seventh_release = |language| [1, 4]
        .into_iter()
        .for_each(|shards| at_a_released_proxy(Release::Seventh, language, shards))
);

for_each_client!(
    released;
    #[ignore = "needs the released programs"]
    a_client_of_the_third_release_works = |language| a_released_client_works(Release::Third, language)
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_of_the_fourth_release_works = |language| a_released_client_works(Release::Fourth, language)
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_of_the_fifth_release_works = |language| a_released_client_works(Release::Fifth, language)
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_of_the_sixth_release_works = |language| a_released_client_works(Release::Sixth, language)
);

for_each_client!(
    #[ignore = "needs the released programs"]
    a_client_of_the_seventh_release_works = |language| a_released_client_works(Release::Seventh, language)
);

/// Uses every kind of request, in all shards.
fn works(scene: &Scene, client: &Driver) {
    let locks: Vec<_> = (0..scene.stage.shards).map(|shard| client.lock(&scene.key_in(shard, "k"))).collect();
    Standby::begin(scene, client).takes_over();
    client.ask("put", json!({ "key": scene.key("k"), "value": "v" })).done();
    assert_eq!(client.run("get", json!({ "key": scene.key("k") }))["value"], "v");
    assert_eq!(client.run("once", json!({ "key": scene.key("job"), "slot": "a" }))["ran"], true);
    let last = scene.key_in(scene.stage.shards - 1, "forced");
    let forced = client.lock(&last);
    scene.force_release(&last, forced.epoch());
    let now = Instant::now();
    locks.iter().for_each(|lock| lock.until_renewed_after(now));
    forced.until_lost();
    locks[0].set_note("v");
    locks[0].release();
    client.run("close", json!({}));
    (0..scene.stage.shards).for_each(|shard| scene.until_claims(&scene.key_in(shard, "k"), 0, 0));
}

/// A released proxy rejects `overheld`. The releases of a set come together, and so go in batches.
fn overheld_keys_become_free(scene: &Scene, client: &Driver) {
    let kept = client.lock(&scene.key("kept"));
    for count in [1, 20] {
        let keys: Vec<String> = (0..count).map(|n| scene.key(&format!("overheld-{n}"))).collect();
        client.ask("lock_all", json!({ "keys": keys, "timeout_ms": null, "max_hold_ms": 50 })).answer();
        keys.iter().for_each(|key| scene.until_claims(key, 0, 0));
    }
    kept.release();
}

fn at_a_released_proxy(release: Release, language: Language, shards: u32) {
    let Some(folder) = release.folder() else { return };
    let (scene, mut old) = (Scene::new(Some(language), shards), program(folder.join("palisade")));
    old.env("PALISADE_ENDPOINTS", scene.stage.cluster().endpoints().join(","));
    let mut proxy = Proxy::start(old, format!("127.0.0.1:{}", free_ports()));
    proxy.until_serving();
    scene.meddler.use_proxies(vec![proxy.address.clone()]);
    works(&scene, &scene.client(SHORT));
    overheld_keys_become_free(&scene, &scene.client(HOUR));
    if release == Release::Third {
        falls_back(&scene, &scene.client(HOUR), &Answer::problem(404, "no_route"));
    }

    let (meddler, key) = (&scene.meddler, scene.key("pinned"));
    let pinned = |pin: &str| scene.start(scene.driver().env("PALISADE_CLUSTER_ID", pin), HOUR);
    pinned("0123456789abcdef").ask_lock(&key, false, Some(0)).fails("unavailable");
    assert_eq!(scene.describe(&key)["epoch"], "0", "another cluster than the pin has granted the key");
    // The third release's proxy sends no header that shows an answer to be real.
    let client = pinned(&scene.cluster_id());
    let lock = disbelieves(meddler, ACQUIRE, || client.wait_for(&key), |_| foreign());
    disbelieves(meddler, NOTE, || lock.ask("set_note", json!({ "value": "v" })), |_| foreign());
    disbelieves(meddler, RELEASE, || lock.ask("release", json!({})), |_| foreign());
}

/// With several shards the third release's clients send `near` and `parts`.
fn a_released_client_works(release: Release, language: Language) {
    let Some(folder) = release.folder() else { return };
    let source = tempfile::tempdir().expect("a folder");
    let mut copy = program("cp");
    copy.args(["-r", "package.json", "net"]).arg(source.path());
    succeeds(copy.current_dir(folder.join("source")));
    std::os::unix::fs::symlink(in_tree("node_modules"), source.path().join("node_modules")).expect("a link");
    language.build(source.path());
    for shards in [1, 4] {
        let scene = Scene::new(Some(language), shards);
        let mut driver = language.driver_of(source.path());
        works(&scene, &scene.start(driver.env("PALISADE_URL", scene.meddler.urls()), SHORT * 3 / 2));
    }
}
