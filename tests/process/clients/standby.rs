//! What a program does that waits to take over: it awaits a lock and a leadership without a timeout, and follows keys.

use serde_json::{Value, json};

use super::driver::{Asked, Driver, Held};
use super::meddler::CAMPAIGN;
use super::scene::{Rival, Scene};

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
