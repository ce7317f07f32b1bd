//! The example in Java. It has no driver: it takes one lock, holds it for some seconds, and releases it.

use std::process::Command;
use std::time::Duration;

use serde_json::json;

use super::driver::epoch_of;
use super::http::Answer;
use super::language::{in_tree, succeeds};
use super::lies::{foreign, in_turn, lie_to};
use super::meddler::{ACQUIRE, Call, RELEASE, RENEW, opens};
use super::scene::Scene;
use super::stage::post;
use crate::support::numbers::{epoch_in, is_next};
use crate::support::requirements::works;
use crate::support::shell::has;
use crate::support::{Process, finish, program, shards, until};

struct Example {
    classes: tempfile::TempDir,
    scene: Scene,
}

impl Example {
    fn hold(&self, key: &str, ttl_ms: u32, seconds: u32) -> Command {
        let line = format!("-Dttl.ms={ttl_ms} FencedLock {key} test://{key} {seconds}");
        let mut java = program("java");
        java.args(line.split(' ')).current_dir(&self.classes).env("PALISADE_URL", self.scene.meddler.urls());
        java
    }
}

/// The steps share one compilation.
#[test]
fn the_example_keeps_the_rules_of_a_client() {
    if !works(&["javac", "-version"], "a JDK") {
        return;
    }
    let classes = tempfile::tempdir().unwrap();
    succeeds(program("javac").arg(in_tree("net/java/FencedLock.java")).arg("-d").arg(classes.path()));
    let example = Example { classes, scene: Scene::new(None, shards()) };
    it_queues_holds_and_notices_a_forced_release(&example);
    it_keeps_its_pin_and_its_path_prefix(&example);
    it_refuses_urls_of_two_clusters(&example);
    no_foreign_or_replayed_answer_completes_a_request(&example);
    no_foreign_or_replayed_answer_renews_its_lease(&example);
    it_leaves_a_route_that_refuses_and_uses_late_answers(&example);
}

fn it_queues_holds_and_notices_a_forced_release(example: &Example) {
    let scene = &example.scene;
    let (rival, key) = (scene.rival(), scene.key("k"));
    let ticket = rival.claim(&key);
    let mut first = Process::start(&mut example.hold(&key, 3_600_000, 0));
    until("it waits", || {
        assert!(first.ended().is_none(), "{}", first.last_words());
        (scene.describe(&key)["waiting"] == 1).then_some(())
    });
    let rivals = epoch_of(&scene.describe(&key));
    rival.release(ticket);
    let epoch = epoch_in(&first.line(), &key);
    assert!(is_next(rivals, epoch));
    assert_eq!((first.line(), first.wait().code()), ("released".into(), Some(0)));
    assert_eq!(scene.describe(&key)["holding"], 0);

    let mut second = Process::start(&mut example.hold(&key, 15_000, 3600));
    assert!(is_next(epoch, epoch_in(&second.line(), &key)));
    scene.force_release(&key, epoch_of(&scene.describe(&key)));
    assert_eq!(second.wait().code(), Some(84));
    has(&second.last_words(), "released the lock by force");
}

fn it_keeps_its_pin_and_its_path_prefix(example: &Example) {
    let scene = &example.scene;
    let ((stranger, its_id), key) = (scene.stage.stranger(), scene.key("pinned"));
    let pinned = |urls: &str| {
        let mut java = example.hold(&key, 3_600_000, 0);
        finish(java.env("PALISADE_URL", urls).env("PALISADE_CLUSTER_ID", scene.cluster_id()))
    };
    let _strays = scene.meddler.trap(|call: &Call| call.request.prefix != "/prod/eu");
    let end = pinned(&format!("{stranger},{}/prod/eu/", scene.meddler.url(0)));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert_eq!(epoch_in(&end.stdout, &key), epoch_of(&scene.describe(&key)));
    let end = pinned(&stranger);
    assert_eq!(end.code, Some(69), "{}", end.stderr);
    has(&end.stderr, &its_id);
    assert_eq!(post(&stranger, "/v1/locks/describe", json!({ "key": key }))["epoch"], "0");
}

fn it_refuses_urls_of_two_clusters(example: &Example) {
    let scene = &example.scene;
    let ((stranger, its_id), key) = (scene.stage.stranger(), scene.key("mixed"));
    let urls = format!("{},{stranger}", scene.meddler.url(0));
    let end = finish(example.hold(&key, 3_600_000, 0).env("PALISADE_URL", urls));
    assert_eq!(end.code, Some(69), "{}", end.stderr);
    has(&end.stderr, &its_id);
    has(&end.stderr, &scene.cluster_id());
    assert_eq!(scene.describe(&key)["epoch"], "0");
}

fn no_foreign_or_replayed_answer_completes_a_request(example: &Example) {
    let (meddler, key) = (&example.scene.meddler, example.scene.key("lied-to"));
    let traps = [meddler.trap(opens), meddler.trap(ACQUIRE), meddler.trap(RELEASE)];
    let mut java = Process::start(&mut example.hold(&key, 3_600_000, 0));
    // It has no reason to trust its URLs before the open, so the lies stay within one round of them.
    let [tries, claims, releases] = traps;
    lie_to(tries, Call::answer_itself, |real| {
        vec![Answer::new(200, json!({ "session": "0-1.5", "ttl_ms": real.body["ttl_ms"] }))]
    });
    [claims, releases]
        .into_iter()
        .for_each(|trap| lie_to(trap, Call::answer, |real| [foreign(), vec![real.clone()]].concat()));
    assert_eq!(java.wait().code(), Some(0), "{}", java.last_words());
}

fn no_foreign_or_replayed_answer_renews_its_lease(example: &Example) {
    let (meddler, key) = (&example.scene.meddler, example.scene.key("not-renewed"));
    let unnamed = Answer::new(200, json!({ "lost_tickets": [] }));
    let replayed = unnamed.clone().with("palisade-answer", "0123456789abcdef");
    let lies = vec![Answer::new(200, json!({ "status": "ok" })), Answer::page(200), unnamed, replayed];
    let _liar = meddler.rule(RENEW, in_turn(Call::answer, lies));
    let end = finish(&mut example.hold(&key, 6000, 3600));
    assert_eq!(epoch_in(&end.stdout, &key), epoch_of(&example.scene.describe(&key)));
    assert_eq!(end.code, Some(84), "{}", end.stderr);
}

fn it_leaves_a_route_that_refuses_and_uses_late_answers(example: &Example) {
    let _renewals = example.scene.meddler.rule(RENEW, |mut call: Call| match call.door {
        0 => call.answer_itself(Answer::problem(401, "unauthenticated")),
        _ => {
            let answer = call.forward();
            call.delay(Duration::from_millis(2200));
            call.answer(answer);
        }
    });
    let end = finish(&mut example.hold(&example.scene.key("kept"), 9000, 9));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
}
