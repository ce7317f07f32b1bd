//! What each route does.

use serde_json::{Value, json};

use super::kit::{Answer, Proxy, includes, waiting_for};
use crate::support::{Cluster, until};

pub(super) struct Both(pub(super) [Proxy; 2]);

impl Both {
    /// Sends a request to one proxy and again to the other. Both must succeed alike.
    #[track_caller]
    fn twice(&self, path: &str, body: Value) -> Value {
        let [first, second] = self.0.each_ref().map(|proxy| proxy.post(path, &body));
        assert_eq!(first.ok(), second.ok(), "{path}");
        first.json()
    }

    fn once(&self, path: &str, body: Value) -> Answer {
        self.0[0].post(path, &body)
    }

    fn session(&self, owner: &str) -> Value {
        self.once("/v1/sessions/open", json!({"owner": owner, "ttl_ms": 300_000})).ok()["session"].clone()
    }
}

pub(super) fn sessions_are_opened_renewed_and_closed(cluster: &Cluster, both: &Both) {
    let open = json!({"secret": "ab".repeat(16), "ttl_ms": 300_000, "owner": "me", "incarnation": null});
    let opened = both.twice("/v1/sessions/open", open.clone());
    let (session, id) = (&opened["session"], &opened["session_id"]);
    let listed = both.once("/v1/sessions/list", json!({"consistency": "lease"})).ok();
    includes(
        &listed,
        json!({"items": [{"session_id": id, "owner": "me", "ttl_ms": 300_000}], "more": false}),
    );
    assert!(!listed.to_string().contains("abab"));
    assert_eq!(both.twice("/v1/sessions/renew", json!({"session": session})), json!({"lost_tickets": []}));
    let forged = json!(session.as_str().expect("a handle").replace("ab", "ba"));
    both.once("/v1/sessions/renew", json!({"session": forged})).is(410, "session_ended");

    let acquire = json!({"session": session, "ticket": 7, "key": "forced", "advisory": true});
    let epoch = both.twice("/v1/locks/acquire", acquire)["epoch"].clone();
    cluster.prints(&format!("palisade force-release forced --epoch {epoch} --reason test"));
    assert_eq!(both.twice("/v1/sessions/renew", json!({"session": session})), json!({"lost_tickets": [7]}));
    let mut sessions: Vec<Value> = (1..1_000).map(|n| json!(format!("0-9{n:06}.{n:032x}"))).collect();
    sessions.push(session.clone());
    let renewed = both.once("/v1/sessions/renew-many", json!({"sessions": sessions})).ok();
    let failed = vec![json!({"code": "session_ended", "cause": "unknown"}); 999];
    includes(&renewed, json!({"failed": failed, "lost": [{"session_id": id, "tickets": [7]}]}));
    sessions.push(session.clone());
    assert_eq!(
        both.once("/v1/sessions/renew-many", json!({"sessions": sessions})).is(400, "bad_request")["field"],
        "sessions"
    );
    assert_eq!(
        both.twice("/v1/sessions/renew-many", json!({"sessions": []})),
        json!({"failed": [], "lost": []})
    );
    let renewed = |sessions| both.twice("/v1/sessions/renew-many", json!({"sessions": sessions}));
    includes(&renewed([session, session]), json!({"failed": []}));
    includes(&renewed([session, &forged]), json!({"failed": [{"session_id": id, "code": "not_allowed"}]}));
    assert_eq!(both.twice("/v1/release", json!({"session": session, "ticket": 7}))["outcome"], "forced");
    assert_eq!(both.twice("/v1/sessions/renew", json!({"session": session})), json!({"lost_tickets": []}));

    assert_eq!(both.twice("/v1/sessions/close", json!({"session": session})), json!({}));
    assert_eq!(
        both.once("/v1/sessions/renew", json!({"session": session})).is(410, "session_ended")["cause"],
        "closed"
    );
    both.once("/v1/sessions/open", open).is(410, "session_ended");
}

pub(super) fn locks_are_granted_queued_and_denied(cluster: &Cluster, both: &Both) {
    let (a, b) = (both.session("a"), both.session("b"));
    let acquire = |session: &Value, ticket: u64, wait_ms: u64| json!({"session": session, "ticket": ticket, "key": "é/1", "resource": "r", "wait_ms": wait_ms});
    let grant = both.twice("/v1/locks/acquire", acquire(&a, 1, 0));
    let epoch = grant["epoch"].as_str().expect("digits");
    includes(
        &grant,
        json!({"state": "granted", "key": "é/1", "fence": format!("%C3%A9/1%40{epoch}/{epoch}"), "session": null}),
    );
    let held = both.once("/v1/locks/acquire", acquire(&b, 1, 0)).is(409, "held");
    includes(
        &held,
        json!({"holder": {"owner": "a", "epoch": epoch, "shared": false, "standing": "live"}, "waiting": 0}),
    );
    includes(
        &both.once("/v1/locks/acquire", acquire(&b, 1, 0)).is(409, "ticket_finished"),
        json!({"outcome": "denied"}),
    );
    both.once("/v1/locks/acquire", acquire(&a, 1, 5)).is(409, "ticket_mismatch");
    let campaign = json!({"session": b, "ticket": 2, "key": "é/1"});
    assert_eq!(both.once("/v1/elections/campaign", campaign).is(409, "class_mismatch")["class"], "fenced");

    let queued = both.once("/v1/locks/acquire", acquire(&b, 3, 1));
    assert_eq!(queued.status, 202);
    includes(&queued.json(), json!({"state": "queued", "ticket": 3, "place": 0, "holder": {"owner": "a"}}));
    let mut waiter = both.0[1].tcp();
    waiter.send("/v1/locks/acquire", &acquire(&b, 3, 60_000));
    let described = both.once("/v1/locks/describe", json!({"key": "é/1"})).ok();
    includes(
        &described,
        json!({"resource": "r", "holders": [{"owner": "a"}], "waiters": [{"owner": "b"}], "waiting": 1}),
    );
    let note = json!({"session": a, "ticket": 2, "holds": 1, "value_hex": "FF00", "release": true});
    assert_eq!(both.twice("/v1/notes/set", note), json!({}));
    let note = json!({"epoch": epoch, "value_hex": "ff00", "value": null});
    includes(&waiter.answer().ok(), json!({"state": "granted", "note": note}));
    includes(&both.once("/v1/notes/get", json!({"key": "é/1"})).ok(), json!({"note": note}));
    includes(
        &both.once("/v1/notes/list", json!({"prefix": "é"})).ok(),
        json!({"items": [{"key": "é/1", "epoch": epoch}]}),
    );
    let unheld = json!({"session": a, "ticket": 8, "holds": 99, "value": ""});
    assert_eq!(both.once("/v1/notes/set", unheld).is(409, "ticket_mismatch")["ticket"], 99);
    let late = json!({"session": a, "ticket": 3, "holds": 1, "value": "late"});
    includes(
        &both.once("/v1/notes/set", late).is(409, "ticket_finished"),
        json!({"ticket": 1, "outcome": "released"}),
    );

    for session in [&a, &b] {
        both.twice(
            "/v1/locks/acquire",
            json!({"session": session, "ticket": 4, "key": "z", "advisory": true, "shared": true}),
        );
    }
    let page = both.once("/v1/locks/list", json!({"after": "y", "limit": 1})).ok();
    includes(&page, json!({"items": [{"key": "z", "class": "advisory", "holding": 2}], "more": true}));
    assert_eq!(both.twice("/v1/release", json!({"session": a, "ticket": 9}))["outcome"], "cancelled");
    until("the resource is on record", || cluster.prints("palisade resources").contains("é/1").then_some(()));
}

pub(super) fn an_acquire_opens_its_session(cluster: &Cluster, proxy: &Proxy) {
    let sessions =
        || proxy.post("/v1/sessions/list", &json!({})).ok()["items"].as_array().expect("items").len();
    let grant = proxy.post("/v1/locks/acquire", &json!({"key": "own", "resource": "own"})).ok();
    includes(&grant, json!({"state": "granted", "ticket": 1, "ttl_ms": 30_000}));
    proxy.post("/v1/sessions/close", &json!({"session": grant["session"]})).ok();
    proxy.holder("taken");
    let before = sessions();
    proxy
        .post("/v1/locks/acquire", &json!({"key": "taken", "advisory": true, "open": {"ttl_ms": 300_000}}))
        .is(409, "held");
    let mut impatient = proxy.tcp();
    impatient.send("/v1/locks/acquire", &waiting_for("taken"));
    cluster.until_waiting("taken", 1);
    drop(impatient);
    until("the sessions that nobody was told of are closed", || (sessions() == before).then_some(()));
    // A wait of the whole minute would end with the session.
    let brief = json!({"key": "taken", "advisory": true, "wait_ms": 60_000, "open": {"ttl_ms": 3_000}});
    let queued = proxy.post("/v1/locks/acquire", &brief).json();
    includes(&queued, json!({"state": "queued", "ttl_ms": 3_000}));
    proxy.post("/v1/sessions/close", &json!({"session": queued["session"]})).ok();
}

pub(super) fn elections_and_keys_have_values(both: &Both) {
    let (a, b) = (both.session("a"), both.session("b"));
    let leader = || both.once("/v1/elections/leader", json!({"key": "e"})).ok();
    includes(&leader(), json!({"leader": null, "consistency": "linearizable"}));
    both.twice("/v1/elections/campaign", json!({"session": a, "ticket": 1, "key": "e", "value": "one"}));
    includes(&leader(), json!({"leader": {"owner": "a", "value": "one"}}));
    both.twice(
        "/v1/elections/proclaim",
        json!({"session": a, "ticket": 2, "holds": 1, "value": "\"two\"\n"}),
    );
    includes(&leader(), json!({"leader": {"value": "\"two\"\n"}}));
    both.once("/v1/elections/leader", json!({"key": "taken"})).is(409, "class_mismatch");

    let longest = "\0".repeat(16 << 10);
    both.twice("/v1/keys/put", json!({"session": a, "ticket": 3, "key": "api/1", "value": longest}));
    let theirs = json!({"session": b, "ticket": 1, "key": "api/1", "value": ""});
    assert_eq!(both.once("/v1/keys/put", theirs).is(409, "owned_by_other")["owner"], "a");
    let item = json!({"key": "api/1", "value": longest, "owner": "a", "ending": false});
    includes(&both.once("/v1/keys/get", json!({"key": "api/1"})).ok(), json!({"item": item}));
    includes(&both.once("/v1/keys/list", json!({"prefix": ""})).ok(), json!({"items": [item]}));
    both.twice("/v1/keys/delete", json!({"session": a, "ticket": 4, "key": "api/1"}));
    includes(&both.once("/v1/keys/get", json!({"key": "api/1"})).ok(), json!({"item": null}));
}

pub(super) fn a_job_runs_once(both: &Both) {
    let session = both.session("runner");
    let once = |ticket: u64, slot| json!({"session": session, "ticket": ticket, "key": "job", "slot": slot, "tries": 1});
    for (ticket, slot, status, state) in [(1, "monday", 0, "done"), (4, "tuesday", 3, "given_up")] {
        assert_eq!(both.twice("/v1/jobs/once", once(ticket, slot))["state"], "granted");
        both.twice(
            "/v1/jobs/finish",
            json!({"session": session, "ticket": ticket + 1, "holds": ticket, "status": status}),
        );
        let over = both.once("/v1/jobs/once", once(ticket + 2, slot)).ok();
        includes(&over, json!({"state": state, "run": {"slot": slot, "status": status, "owner": "runner"}}));
    }
    assert_eq!(both.twice("/v1/jobs/once", once(3, "monday")), json!({"state": "done", "ticket": 3}));
    both.once("/v1/locks/acquire", json!({"key": "job", "advisory": true})).is(409, "class_mismatch");
    let jobs = both.once("/v1/jobs/list", json!({})).ok();
    includes(&jobs, json!({"items": [{"key": "job", "slot": "tuesday", "state": "failed"}]}));
    let older = both.once("/v1/jobs/runs", json!({"key": "job", "after": jobs["items"][0]["epoch"]})).ok();
    includes(&older, json!({"items": [{"slot": "monday", "state": "done"}]}));
}

pub(super) fn a_cycle_is_two_entries_of_the_log(cluster: &Cluster, proxy: &Proxy) {
    let (mut caller, session) = (proxy.tcp(), proxy.holder("cycler"));
    let mut cycles = |tickets: std::ops::Range<u64>| {
        for ticket in tickets {
            caller
                .post(
                    "/v1/locks/acquire",
                    &json!({"session": session, "ticket": ticket, "key": "c", "resource": "cycled"}),
                )
                .ok();
            caller.post("/v1/release", &json!({"session": session, "ticket": ticket})).ok();
        }
        let read = caller.post("/v1/locks/describe", &json!({"key": "c"})).ok();
        read["revision"].as_str().expect("digits").parse::<u64>().expect("a number")
    };
    let before = cycles(2..4);
    // The leader writes a few entries of its own.
    let entries = cycles(4..54) - before;
    assert!((100..120).contains(&entries), "{entries}");
    assert!(cluster.prints("palisade resources").contains("cycled"));
}
