//! Many callers share few requests, and each call of a batch still has its own fate.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::clients::driver::{Asked, Driver, Held, epoch_of};
use crate::clients::http::{Answer, BATCH};
use crate::clients::lies::falsify;
use crate::clients::meddler::{ACQUIRE, Call, RELEASE, Trap};
use crate::clients::scene::{CONNECTIONS_MAX, HOUR, Scene};
use crate::support::until;

for_each_client!(
    uncrowded;
    shards = 1;
    many_callers_are_gathered_on_a_few_connections_that_are_kept,
    each_call_of_a_batch_gets_its_own_result,
    a_false_answer_to_a_batch_grants_nothing,
    a_lost_answer_to_a_batch_gives_no_second_grant,
    a_cancel_ends_only_its_own_call_of_a_batch,
    status_410_for_one_call_of_a_batch_ends_the_session,
    a_pause_of_claims_holds_up_no_release,
    a_release_overtakes_the_claims_that_have_gathered,
    a_batch_that_is_too_large_for_a_balancer_is_divided,
);

/// So many that some are gathered together, however the driver's threads take turns.
const CALLERS: usize = 12;

/// Unanswered requests in all places of a client, so that its further calls gather.
struct Jam<'a> {
    scene: &'a Scene,
    client: &'a Driver,
    lock: Held<'a>,
    reads: Vec<Call>,
    _claims: (Vec<Call>, Trap),
}

impl<'a> Jam<'a> {
    fn begin(scene: &'a Scene, client: &'a Driver) -> Jam<'a> {
        let (lock, keys) = (client.lock(&scene.key("k")), ["jam/1", "jam/2"].map(|name| scene.key(name)));
        let ours = keys.clone();
        let trap =
            scene.meddler.trap(move |call: &Call| ours.iter().any(|key| call.request.body["key"] == **key));
        let catch = |op: &str, key: &String| {
            client.ask(op, json!({ "key": key }));
            trap.next()
        };
        let [claims, reads] = ["lock", "get"].map(|op| keys.iter().map(|key| catch(op, key)).collect());
        Jam { scene, client, lock, reads, _claims: (claims, trap) }
    }

    /// Callers that wait for free keys, by key.
    fn callers(&self, name: &str, count: usize) -> BTreeMap<String, Asked<'a>> {
        let keys = (0..count).map(|n| self.scene.key(&format!("{name}/{n}")));
        keys.map(|key| (key.clone(), self.client.wait_for(&key))).collect()
    }

    /// Frees the places for gathered calls, and catches the first batch.
    fn first_batch(&mut self) -> Call {
        // The driver has begun all earlier commands when it answers this one.
        assert!(self.lock.is_valid());
        let batches = self.scene.meddler.trap(BATCH);
        self.reads.drain(..).for_each(Call::pass);
        batches.next()
    }
}

fn first_key(batch: &Call) -> String {
    batch.request.calls()[0].body["key"].as_str().expect("a key").to_owned()
}

/// Each caller gets the first grant of its own key.
#[track_caller]
fn all_hold(scene: &Scene, callers: BTreeMap<String, Asked>) {
    for (key, caller) in callers {
        let held = caller.done();
        let seen = scene.describe(&key);
        assert_eq!(held.answer["fence"], format!("{key}@{0}/{0}", epoch_of(&seen)));
        let transitions = seen["transitions"].as_array().map(Vec::len);
        assert_eq!((&seen["holding"], &seen["waiting"], transitions), (&json!(1), &json!(0), Some(1)));
    }
}

fn many_callers_are_gathered_on_a_few_connections_that_are_kept(scene: &Scene) {
    let client = scene.client_at(&scene.meddler.url(0), HOUR);
    for _ in 0..5 {
        let asked: Vec<Asked> = (0..64).map(|n| client.wait_for(&scene.key(&n.to_string()))).collect();
        let releases: Vec<Asked> =
            asked.into_iter().map(|one| one.done().ask("release", json!({}))).collect();
        releases.into_iter().for_each(|release| drop(release.done()));
    }
    assert!(scene.meddler.tally().in_batches > 0);
    let dialed = scene.meddler.connections();
    assert!(dialed <= CONNECTIONS_MAX, "it has made {dialed} connections");
}

fn each_call_of_a_batch_gets_its_own_result(scene: &Scene) {
    let (client, rival) = (scene.client(HOUR), scene.rival());
    let keys = |name: &str| (0..CALLERS / 3).map(|n| scene.key(&format!("{name}/{n}"))).collect::<Vec<_>>();
    let (held, put) = (keys("held"), keys("put"));
    held.iter().for_each(|key| drop(rival.claim(key)));
    put.iter().for_each(|key| rival.put(key, key));
    let mut jam = Jam::begin(scene, &client);
    let tries: Vec<Asked> = held.iter().map(|key| client.ask_lock(key, false, Some(0))).collect();
    let reads: Vec<Asked> = put.iter().map(|key| client.ask("get", json!({ "key": key }))).collect();
    let callers = jam.callers("free", CALLERS / 3);
    jam.first_batch().pass();
    tries.into_iter().for_each(|busy| drop(busy.fails("busy")));
    reads.into_iter().zip(put).for_each(|(read, key)| assert_eq!(read.done().answer["value"], key));
    all_hold(scene, callers);
}

fn a_false_answer_to_a_batch_grants_nothing(scene: &Scene) {
    /// Each call has its own pause before a retry, so a retry can travel alone. Its answer is then emptied.
    fn change_answers(body: &mut Value, change: fn(&mut Vec<Value>)) {
        match body.get_mut("answers").and_then(Value::as_array_mut) {
            Some(answers) => change(answers),
            None => *body = json!({}),
        }
    }
    let client = scene.client(HOUR);
    let mut jam = Jam::begin(scene, &client);
    let callers = jam.callers("free", CALLERS);
    let mut batch = jam.first_batch();
    let claim = batch.claims().remove(0);
    let attempts = scene.meddler.trap(move |call: &Call| call.claims().contains(&claim));
    let without_headers = Answer::new(200, batch.forward().body);
    batch.answer(without_headers);
    let changes: [fn(&mut Value); _] = [
        |body| *body = json!({ "status": "ok" }),
        |body| change_answers(body, |all| drop(all.pop())),
        |body| change_answers(body, |all| all.extend_from_within(..1)),
        |body| change_answers(body, |all| all.swap(0, 1)),
        |body| change_answers(body, |all| all[0]["body"]["key"] = json!("another")),
        |body| change_answers(body, |all| all[0]["body"]["fence"] = Value::Null),
        |body| change_answers(body, |all| all[0]["status"] = json!(410)),
    ];
    falsify(attempts.expect("another attempt after an answer without headers"), attempts, &changes);
    all_hold(scene, callers);
    assert!(jam.lock.is_valid(), "a false 410 has ended the session");
}

fn a_lost_answer_to_a_batch_gives_no_second_grant(scene: &Scene) {
    let client = scene.client(HOUR);
    let mut jam = Jam::begin(scene, &client);
    let callers = jam.callers("free", CALLERS);
    jam.first_batch().forward();
    all_hold(scene, callers);
}

fn a_cancel_ends_only_its_own_call_of_a_batch(scene: &Scene) {
    let client = scene.client(HOUR);
    let mut jam = Jam::begin(scene, &client);
    let mut callers = jam.callers("free", CALLERS);
    let mut batch = jam.first_batch();
    batch.forward();
    let key = first_key(&batch);
    callers.remove(&key).expect("a caller").cancel();
    scene.until_claims(&key, 0, 0);
    let repeats = scene.meddler.trap(move |call: &Call| call.request.body["key"] == *key);
    drop(batch);
    all_hold(scene, callers);
    assert!(repeats.try_next().is_none(), "the cancelled call was sent again");
}

fn status_410_for_one_call_of_a_batch_ends_the_session(scene: &Scene) {
    let client = scene.client(HOUR);
    let mut jam = Jam::begin(scene, &client);
    let _callers = jam.callers("free", CALLERS);
    let mut batch = jam.first_batch();
    let mut answer = batch.forward();
    answer.body["answers"][1] = json!({ "status": 410, "body": Answer::problem(410, "session_ended").body });
    batch.answer(answer);
    jam.lock.until_lost();
}

fn a_pause_of_claims_holds_up_no_release(scene: &Scene) {
    const PAUSE: Duration = Duration::from_secs(50);
    let mut refusal = Answer::problem(429, "too_many_requests");
    refusal.body["retry_after_ms"] = json!(PAUSE.as_millis() as u64);
    let client = scene.client_at(&scene.meddler.url(0), HOUR);
    let mut jam = Jam::begin(scene, &client);
    let _callers = jam.callers("first", CALLERS);
    let (batch, began) = (jam.first_batch(), Instant::now());
    let for_each = refusal.clone().around(&vec![refusal.clone(); batch.claims().len()]);
    let _quota = scene.meddler.rule(ACQUIRE, move |call| call.answer_itself(refusal.clone()));
    batch.answer_itself(for_each);
    // These may take the other place.
    let _later = jam.callers("later", CALLERS);
    assert!(jam.lock.is_valid());
    assert!(jam.lock.ask("release", json!({})).done().received < began + PAUSE, "it has paused");

    let mut refused = BTreeSet::new();
    for seen in scene.meddler.exchanges() {
        let is_refusal = seen.answer.is_some_and(|answer| answer.status == 429);
        assert!(
            !is_refusal || refused.insert(seen.request.body["ticket"].as_u64()),
            "a claim has not paused"
        );
    }
}

fn a_release_overtakes_the_claims_that_have_gathered(scene: &Scene) {
    let client = scene.client(HOUR);
    let mut jam = Jam::begin(scene, &client);
    let requests = scene.meddler.trap(|call: &Call| [BATCH, RELEASE].contains(&call.request.path.as_str()));
    // They fill more than two batches.
    let _callers = jam.callers("free", 600);
    assert!(jam.lock.is_valid());
    let release = jam.lock.ask("release", json!({}));
    until("the release has begun", || (!jam.lock.is_valid()).then_some(()));
    let (begun, mut ahead) = (Instant::now(), 0);
    jam.reads.remove(0).pass();
    let mut request = requests.next();
    while request.request.calls().iter().all(|call| call.path != RELEASE) {
        ahead += usize::from(request.arrived > begun);
        request.pass();
        request = requests.next();
    }
    // The release may have been gathered just too late for the first.
    assert!(ahead <= 1, "{ahead} batches of claims were sent before the release");
    request.pass();
    release.done();
}

fn a_batch_that_is_too_large_for_a_balancer_is_divided(scene: &Scene) {
    let client = scene.client(HOUR);
    let mut jam = Jam::begin(scene, &client);
    let callers = jam.callers("free", CALLERS);
    let batch = jam.first_batch();
    let size = batch.request.calls().len().min(4);
    let is_large = move |call: &Call| call.request.calls().len() >= size;
    let _balancer = scene.meddler.rule(is_large, |call| call.answer(Answer::page(413)));
    batch.answer(Answer::page(413));
    all_hold(scene, callers);
}
