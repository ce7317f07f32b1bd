//! Today's clients at a proxy of the last release, and the clients of that release at today's proxies.
//! `PALISADE_TEST_RELEASED` names a folder with `COMMIT/palisade` and `COMMIT/source`.

use std::path::{Path, PathBuf};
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
use crate::support::{free_ports, note, program};

/// The first release with the HTTP API.
const COMMIT: &str = "37f9899";

for_each_client!(
    #[ignore = "needs the released programs: .ci/long asks for it"]
    a_client_works_and_keeps_its_pin_at_a_released_proxy =
        |language| [1, 4].into_iter().for_each(|shards| at_a_released_proxy(language, shards))
);

for_each_client!(
    released;
    #[ignore = "needs the released programs: .ci/long asks for it"]
    a_released_client_works_at_a_proxy = a_released_client_works_at_a_proxy
);

fn release() -> Option<PathBuf> {
    let folder = std::env::var_os("PALISADE_TEST_RELEASED");
    if folder.is_none() {
        note("SKIPPED: PALISADE_TEST_RELEASED does not name the released programs");
    }
    Some(std::fs::canonicalize(Path::new(&folder?).join(COMMIT)).expect("the release"))
}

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

fn at_a_released_proxy(language: Language, shards: u32) {
    let Some(release) = release() else { return };
    let (scene, mut old) = (Scene::new(Some(language), shards), program(release.join("palisade")));
    old.env("PALISADE_ENDPOINTS", scene.stage.cluster().endpoints().join(","));
    let mut proxy = Proxy::start(old, format!("127.0.0.1:{}", free_ports()));
    proxy.until_serving();
    scene.meddler.use_proxies(vec![proxy.address.clone()]);
    works(&scene, &scene.client(SHORT));
    falls_back(&scene, &scene.client(HOUR), &Answer::problem(404, "no_route"));

    let (meddler, key) = (&scene.meddler, scene.key("pinned"));
    let pinned = |pin: &str| scene.start(scene.driver().env("PALISADE_CLUSTER_ID", pin), HOUR);
    pinned("0123456789abcdef").ask_lock(&key, false, Some(0)).fails("unavailable");
    assert_eq!(scene.describe(&key)["epoch"], "0", "another cluster than the pin has granted the key");
    // This proxy sends no header that shows an answer to be real.
    let client = pinned(&scene.cluster_id());
    let lock = disbelieves(meddler, ACQUIRE, || client.wait_for(&key), |_| foreign());
    disbelieves(meddler, NOTE, || lock.ask("set_note", json!({ "value": "v" })), |_| foreign());
    disbelieves(meddler, RELEASE, || lock.ask("release", json!({})), |_| foreign());
}

/// With several shards those clients send `near` and `parts`.
fn a_released_client_works_at_a_proxy(language: Language) {
    let Some(release) = release() else { return };
    let source = tempfile::tempdir().expect("a folder");
    let mut copy = program("cp");
    copy.args(["-r", "--parents", "package.json", "net/python", "net/node", "net/go"]).arg(source.path());
    succeeds(copy.current_dir(release.join("source")));
    std::os::unix::fs::symlink(in_tree("node_modules"), source.path().join("node_modules")).expect("a link");
    language.build(source.path());
    for shards in [1, 4] {
        let scene = Scene::new(Some(language), shards);
        let mut driver = language.driver_of(source.path());
        works(&scene, &scene.start(driver.env("PALISADE_URL", scene.meddler.urls()), SHORT * 3 / 2));
    }
}
