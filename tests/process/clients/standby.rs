//! What a program does that waits to take over: it awaits a lock and a leadership without a timeout, and follows keys.

use serde_json::{Value, json};

use super::driver::{Asked, Driver, Held};
use super::http::Answer;
use super::meddler::{CAMPAIGN, EXPLAIN, Exchange};
use super::scene::{Rival, Scene};
use crate::support::until;

pub(super) struct Standby<'a> {
    rival: Rival<'a>,
    tickets: [Value; 2],
    waits: [Asked<'a>; 2],
    follower: Held<'a>,
    member: String,
}

impl<'a> Standby<'a> {
    /// Returns when both claims are queued behind a rival's, and the stream is open.
    pub(super) fn begin(scene: &'a Scene, client: &'a Driver) -> Standby<'a> {
        let [lock, election, member] =
            ["lock", "election", "member"].map(|name| scene.key(&format!("standby/{name}")));
        let rival = scene.rival();
        let tickets = [rival.claim(&lock), rival.send(CAMPAIGN, json!({ "key": election }))];
        rival.put(&member, "before");
        let waits = [client.wait_for(&lock), client.ask("elect", json!({ "key": election, "value": "v" }))];
        let follower = client.ask("follow", json!({ "prefix": member })).done();
        [lock, election].iter().for_each(|key| scene.until_claims(key, 1, 1));
        let standby = Standby { rival, tickets, waits, follower, member };
        standby.sees("before");
        standby
    }

    fn sees(&self, value: &str) {
        self.follower.ask("members", json!({ "equal": { &self.member: value } })).done();
    }

    /// The rival leaves. The client must get both keys, and see a change.
    pub(super) fn takes_over(self) {
        self.tickets.iter().for_each(|ticket| self.rival.release(ticket.clone()));
        self.rival.put(&self.member, "after");
        self.sees("after");
        self.waits.into_iter().for_each(|wait| wait.done().release());
    }
}

/// More callers wait than may have requests of their own, at a proxy that refuses batches or shared waits with this
/// answer. They must all get their locks, and the client must not ask in vain again soon.
pub(super) fn falls_back(scene: &Scene, client: &Driver, refusal: &Answer) {
    let is_alike =
        |answer: &Answer| answer.status == refusal.status && answer.body["code"] == refusal.body["code"];
    let is_refusal =
        |seen: &&Exchange| seen.request.path != EXPLAIN && seen.answer.as_ref().is_some_and(is_alike);
    let refusals = || scene.meddler.exchanges().iter().filter(is_refusal).count();
    let (rival, before) = (scene.rival(), refusals());
    let keys: Vec<String> = (0..8).map(|n| scene.key_beside_k(&format!("fallback/{n}-"))).collect();
    let round = || {
        let tickets: Vec<Value> = keys.iter().map(|key| rival.claim(key)).collect();
        let waiters: Vec<Asked> = keys.iter().map(|key| client.wait_for(key)).collect();
        keys.iter().for_each(|key| scene.until_claims(key, 1, 1));
        until("a request is refused", || (refusals() > before).then_some(()));
        tickets.into_iter().for_each(|ticket| rival.release(ticket));
        let releases: Vec<Asked> =
            waiters.into_iter().map(|one| one.done().ask("release", json!({}))).collect();
        releases.into_iter().for_each(|release| drop(release.done()));
        refusals()
    };
    assert_eq!(round(), round(), "it has forgotten the refusal");
}
