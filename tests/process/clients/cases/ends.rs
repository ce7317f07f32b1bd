//! A client that ends leaves its locks to the next one, long before its TTL of an hour.

use serde_json::{Value, json};

use crate::clients::driver::{Driver, Held};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::support::until;

for_each_client!(a_close_ends_the_session_after_the_last_release, an_exit_releases_all);
for_each_client!(uncrowded; a_tied_crash_releases_all, a_tied_crash_lifts_no_quarantine);

fn releases_all(scene: &Scene, client: &Driver, end: impl FnOnce(Held)) {
    let key = scene.key("k");
    let lock = client.lock(&key);
    client.run("put", json!({ "key": key, "value": "v" }));
    scene.rival().claim(&key);
    scene.until_held_by(&key, &client.owner);
    end(lock);
    scene.until_held_by(&key, "rival");
    until("its session ends", || scene.sessions_of(client).is_empty().then_some(()));
    assert_eq!(scene.post("/v1/keys/get", json!({ "key": key }))["item"], Value::Null);
}

fn a_close_ends_the_session_after_the_last_release(scene: &Scene) {
    let client = scene.client(HOUR);
    releases_all(scene, &client, |lock| {
        let close = client.ask("close", json!({}));
        lock.release_lost();
        close.done();
    });
}

fn an_exit_releases_all(scene: &Scene) {
    let client = scene.client(HOUR);
    releases_all(scene, &client, |_| client.exit());
}

fn a_tied_crash_releases_all(scene: &Scene) {
    let client = scene.tied_client(&scene.stage.socket);
    releases_all(scene, &client, |_| client.kill());
}

fn a_tied_crash_lifts_no_quarantine(scene: &Scene) {
    let (mut driver, key) = (scene.driver(), scene.key("k"));
    let client =
        scene.start_with(driver.env("PALISADE_URL", &scene.stage.socket), SHORT, json!({ "tied": true }));
    client.run("lock", json!({ "key": key, "quarantine": true }));
    client.kill();
    let standing = || scene.describe(&key)["holders"][0]["standing"].clone();
    assert_eq!(until("the session ends", || Some(standing()).filter(|it| it != "live")), "quarantined");
}
