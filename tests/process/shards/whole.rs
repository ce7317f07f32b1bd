//! A caller by HTTP that knows nothing of shards, in front of four: one session, and one counter of tickets.

use palisade_client::{Client, ClientConfig};
use palisade_types::ShardId;
use palisade_types::limits::KEYS_PER_SESSION_MAX;
use serde_json::{Value, json};

use super::http::{four_shards, keys};
use crate::proxy::kit::{Answer, Proxy, includes};
use crate::support::asking::run;
use crate::support::{Cluster, one_cluster, until};

const ACQUIRE: &str = "/v1/locks/acquire";
const NOTE: &str = "/v1/notes/set";
const RENEW: &str = "/v1/sessions/renew";

struct Naive<'a> {
    proxies: &'a [Proxy; 2],
    opened: Value,
}

impl Naive<'_> {
    fn open(proxies: &[Proxy; 2], secret: u8) -> Naive<'_> {
        let open = json!({"secret": format!("{secret:032x}"), "ttl_ms": 300_000});
        let [opened, again] = proxies.each_ref().map(|proxy| proxy.post("/v1/sessions/open", &open).ok());
        assert_eq!(opened, again);
        includes(&opened, json!({"shard": null, "session_id": opened["session_ids"][0], "ttl_ms": 300_000}));
        Naive { proxies, opened }
    }

    fn own(&self, mut body: Value) -> Value {
        body["session"] = self.opened["session"].clone();
        body
    }

    fn once(&self, path: &str, body: Value) -> Answer {
        self.proxies[0].post(path, &self.own(body))
    }

    /// The other proxy must answer a repeat alike.
    #[track_caller]
    fn twice(&self, path: &str, body: Value) -> Value {
        let first = self.once(path, body.clone()).ok();
        assert_eq!(self.proxies[1].post(path, &self.own(body)).ok(), first, "{path}");
        first
    }

    #[track_caller]
    fn release(&self, ticket: u64) -> Value {
        self.twice("/v1/release", json!({"ticket": ticket}))["outcome"].clone()
    }

    fn read(&self, path: &str, key: &str) -> Value {
        self.proxies[0].post(path, &json!({"key": key})).ok()
    }

    fn renew_many(&self) -> Value {
        self.proxies[0].post("/v1/sessions/renew-many", &json!({"sessions": [self.opened["session"]]})).ok()
    }
}

fn lock(ticket: u64, key: &str) -> Value {
    json!({"ticket": ticket, "key": key, "advisory": true})
}

fn wait(ticket: u64, key: &str, wait_ms: u64) -> Value {
    json!({"ticket": ticket, "key": key, "advisory": true, "wait_ms": wait_ms})
}

#[test]
fn a_whole_session_is_one_thing_to_its_caller() {
    let _one = one_cluster();
    let cluster = four_shards("");
    let proxies = ["a", "b"].map(|name| Proxy::start(&cluster, name, ""));
    every_write_finds_its_grant(&Naive::open(&proxies, 1));
    a_wait_is_granted_or_given_up(&cluster, &Naive::open(&proxies, 2));
    a_reused_ticket_changes_nothing(&Naive::open(&proxies, 3));
    a_finished_ticket_succeeds_only_for_its_own_request(&Naive::open(&proxies, 6));
    a_part_that_has_expired_unused_can_be_opened_again(&cluster, &proxies[0]);
    losses_are_told_and_the_end_of_a_part_closes_no_other(&cluster, &Naive::open(&proxies, 4));
    a_broken_tie_closes_all_parts(&Naive::open(&proxies, 5));
}

fn every_write_finds_its_grant(me: &Naive) {
    let [locks, elections, jobs, values] = ["lock", "election", "job", "value"].map(keys);
    for shard in 0..4 {
        let t = |n| shard as u64 * 10 + n;
        let (key, election, job, value) = (&locks[shard], &elections[shard], &jobs[shard], &values[shard]);
        assert_eq!(me.twice(ACQUIRE, lock(t(1), key))["state"], "granted");
        let holder = json!({"session_id": me.opened["session_ids"][shard]});
        includes(&me.read("/v1/locks/describe", key), json!({"holders": [holder]}));
        me.twice(NOTE, json!({"ticket": t(2), "holds": t(1), "value": "noted"}));
        includes(&me.read("/v1/notes/get", key), json!({"note": {"value": "noted"}}));
        let no_run = json!({"ticket": t(3), "holds": t(1), "status": 0});
        me.once("/v1/jobs/finish", no_run).is(409, "class_mismatch");
        assert_eq!([t(1), t(2), t(3)].map(|ticket| me.release(ticket)), ["released", "done", "refused"]);
        let late = me.once(NOTE, json!({"ticket": t(4), "holds": t(1), "value": "late"}));
        includes(&late.is(409, "ticket_finished"), json!({"ticket": t(1), "outcome": "released"}));

        me.twice("/v1/elections/campaign", json!({"ticket": t(5), "key": election, "value": "one"}));
        me.twice("/v1/elections/proclaim", json!({"ticket": t(6), "holds": t(5), "value": "two"}));
        includes(&me.read("/v1/elections/leader", election), json!({"leader": {"value": "two"}}));

        me.twice("/v1/jobs/once", json!({"ticket": t(7), "key": job, "slot": "2027-01-10"}));
        includes(&me.read("/v1/jobs/runs", job), json!({"items": [{"state": "running"}]}));
        me.twice("/v1/jobs/finish", json!({"ticket": t(8), "holds": t(7), "status": 0}));
        includes(&me.read("/v1/jobs/runs", job), json!({"items": [{"state": "done"}]}));

        me.twice("/v1/keys/put", json!({"ticket": t(9), "key": value, "value": "v"}));
        includes(&me.read("/v1/keys/get", value), json!({"item": {"value": "v"}}));
        me.twice("/v1/keys/delete", json!({"ticket": t(10), "key": value}));
        includes(&me.read("/v1/keys/get", value), json!({"item": null}));
    }
    let unheld = me.once(NOTE, json!({"ticket": 41, "holds": 99, "value": ""}));
    assert_eq!(unheld.is(409, "ticket_mismatch")["ticket"], 99);
    me.twice("/v1/sessions/close", json!({}));
    for election in &elections {
        includes(&me.read("/v1/elections/leader", election), json!({"leader": null}));
    }
}

fn a_wait_is_granted_or_given_up(cluster: &Cluster, me: &Naive) {
    let key = &keys("awaited")[2];
    let holder = me.proxies[0].holder(key);
    me.once(ACQUIRE, lock(1, key)).is(409, "held");
    assert_eq!(me.once(ACQUIRE, lock(1, key)).is(409, "ticket_finished")["outcome"], "denied");

    let mut waiter = me.proxies[1].tcp();
    waiter.send(ACQUIRE, &me.own(wait(2, key, 60_000)));
    cluster.until_waiting(key, 1);
    let early = me.once(NOTE, json!({"ticket": 3, "holds": 2, "value": "early"}));
    assert_eq!(early.is(409, "ticket_mismatch")["ticket"], 2);
    assert_eq!(me.release(2), "cancelled");
    assert_eq!(waiter.answer().is(409, "ticket_finished")["outcome"], "cancelled");

    // A claim that its release has overtaken.
    assert_eq!(me.release(4), "cancelled");
    assert_eq!(me.once(ACQUIRE, wait(4, key, 1)).is(409, "ticket_finished")["outcome"], "cancelled");

    waiter.send(ACQUIRE, &me.own(wait(5, key, 60_000)));
    cluster.until_waiting(key, 1);
    me.proxies[0].post("/v1/sessions/close", &json!({"session": holder})).ok();
    assert_eq!(waiter.answer().ok()["state"], "granted");
}

fn a_reused_ticket_changes_nothing(me: &Naive) {
    let ([held, awaited, job, _], others) = (keys("reused"), keys("other"));
    me.proxies[0].holder(&awaited);
    let grant = me.twice(ACQUIRE, lock(1, &held));
    assert_eq!(me.once(ACQUIRE, wait(2, &awaited, 1)).status, 202);
    me.twice("/v1/jobs/once", json!({"ticket": 3, "key": job, "slot": "2027-01-10"}));
    for other in &others {
        for ticket in 1..=3 {
            assert_eq!(me.once(ACQUIRE, lock(ticket, other)).is(409, "ticket_mismatch")["ticket"], ticket);
            let put = json!({"ticket": ticket, "key": other, "value": ""});
            me.once("/v1/keys/put", put).is(409, "ticket_mismatch");
        }
        includes(&me.read("/v1/locks/describe", other), json!({"holding": 0}));
    }
    me.once(NOTE, json!({"ticket": 2, "holds": 1, "value": "", "release": true})).is(409, "ticket_mismatch");
    assert_eq!(me.twice(ACQUIRE, lock(1, &held)), grant);
    includes(&me.read("/v1/locks/describe", &awaited), json!({"waiting": 1}));
    includes(&me.read("/v1/jobs/runs", &job), json!({"items": [{"state": "running"}]}));
    assert_eq!(me.release(1), "released");
    assert_eq!(me.once(ACQUIRE, lock(1, &held)).is(409, "ticket_finished")["outcome"], "released");
    me.once(ACQUIRE, lock(1, &others[3])).is(409, "ticket_mismatch");
}

fn a_finished_ticket_succeeds_only_for_its_own_request(me: &Naive) {
    let ([held, _, job, _], values) = (keys("finished"), keys("written"));
    me.twice(ACQUIRE, lock(1, &held));
    me.twice("/v1/jobs/once", json!({"ticket": 2, "key": job, "slot": "2027-01-10"}));
    let mut requests = vec![
        (NOTE, json!({"holds": 1, "value": "one"})),
        (NOTE, json!({"holds": 1, "value": "two"})),
        (NOTE, json!({"holds": 2, "value": "one"})),
        ("/v1/jobs/finish", json!({"holds": 2, "status": 0})),
        ("/v1/jobs/once", json!({"key": job, "slot": "2027-01-10"})),
        ("/v1/keys/put", json!({"key": values[0], "value": "one"})),
        ("/v1/keys/put", json!({"key": values[1], "value": "one"})),
        ("/v1/keys/delete", json!({"key": values[1]})),
    ];
    let successes = requests.len();
    requests.push(("/v1/jobs/once", json!({"key": job, "slot": "2027-01-11"})));
    requests.push((ACQUIRE, json!({"key": values[3], "advisory": true})));
    let ask = |(path, body): &(&str, Value), ticket: usize| {
        let mut body = body.clone();
        body["ticket"] = ticket.into();
        me.once(path, body)
    };
    for (first, ticket) in requests[..successes].iter().zip(3..) {
        ask(first, ticket).ok();
        for other in requests.iter().filter(|other| *other != first) {
            assert_eq!(ask(other, ticket).is(409, "ticket_mismatch")["ticket"], ticket, "{other:?}");
        }
        ask(first, ticket).ok();
    }
}

fn a_part_that_has_expired_unused_can_be_opened_again(cluster: &Cluster, proxy: &Proxy) {
    let (key, secret) = (&keys("stray")[1], format!("{:032x}", 99));
    let open = |ttl_ms: u32| {
        proxy.post("/v1/sessions/open", &json!({"secret": secret, "key": key, "ttl_ms": ttl_ms}))
    };
    let stray = open(500).ok();
    let name = stray["session_id"].as_str().expect("a name");
    until("it has expired", || {
        (!cluster.prints("palisade sessions").split_whitespace().any(|it| it == name)).then_some(())
    });
    let part = open(300_000).ok();
    assert_ne!(part["session"], stray["session"]);
    proxy.post(RENEW, &json!({"session": stray["session"]})).is(410, "session_ended");
    proxy.post("/v1/sessions/close", &json!({"session": part["session"]})).ok();
    open(300_000).is(410, "session_ended");
}

fn losses_are_told_and_the_end_of_a_part_closes_no_other(cluster: &Cluster, me: &Naive) {
    let (keys, id) = (keys("lost"), &me.opened["session_id"]);
    for (ticket, key) in (1..).zip(&keys) {
        me.twice(ACQUIRE, lock(ticket, key));
    }
    for key in [&keys[0], &keys[3]] {
        let epoch = &me.read("/v1/locks/describe", key)["epoch"];
        cluster.prints(&format!("palisade force-release {key} --epoch {epoch} --reason test"));
    }
    assert_eq!(me.twice(RENEW, json!({})), json!({"lost_tickets": [1, 4]}));
    assert_eq!(me.renew_many(), json!({"failed": [], "lost": [{"session_id": id, "tickets": [1, 4]}]}));
    let late = me.once(NOTE, json!({"ticket": 5, "holds": 4, "value": "late"}));
    includes(&late.is(409, "ticket_finished"), json!({"ticket": 4, "outcome": "forced"}));
    assert_eq!([me.release(1), me.release(4)], ["forced", "forced"]);
    assert_eq!(me.twice(RENEW, json!({})), json!({"lost_tickets": []}));

    // The command would evict all parts.
    let part = me.opened["session_ids"][2].as_str().expect("a name").parse().expect("a session");
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
        let operator = client.shard(ShardId(2)).operator("test").expect("an operator");
        operator.evict(part, "test").await.expect("an eviction");
    });
    assert_eq!(me.once(RENEW, json!({})).is(410, "session_ended")["cause"], "evicted");
    let failed = json!([{"session_id": id, "code": "session_ended", "cause": "evicted"}]);
    assert_eq!(me.renew_many()["failed"], failed);
    me.once(ACQUIRE, lock(6, &keys[0])).is(410, "session_ended");
    me.once("/v1/release", json!({"ticket": 6})).is(410, "session_ended");
    let holding = || keys.each_ref().map(|key| me.read("/v1/locks/describe", key)["holding"].clone());
    assert_eq!(holding(), [0, 1, 0, 0]);
    me.twice("/v1/sessions/close", json!({}));
    assert_eq!(holding(), [0; 4]);
    assert_eq!(me.renew_many()["failed"].as_array().map(Vec::len), Some(1));
}

fn a_broken_tie_closes_all_parts(me: &Naive) {
    let (keys, mut tied) = (keys("tied"), me.proxies[0].unix());
    assert_eq!(tied.post("/v1/sessions/tie", &me.own(json!({}))).text, "{}\n");
    for (ticket, key) in (1..).zip(&keys) {
        me.twice(ACQUIRE, lock(ticket, key));
    }
    drop(tied);
    let is_free = |key: &String| me.read("/v1/locks/describe", key)["holding"] == 0;
    until("all keys are free", || keys.iter().all(is_free).then_some(()));
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn tickets_that_alternate_between_shards_leave_no_gaps() {
    let _one = one_cluster();
    let cluster = four_shards("");
    let proxies = ["a", "b"].map(|name| Proxy::start(&cluster, name, ""));
    let (me, keys) = (&Naive::open(&proxies, 1), &keys("k"));
    // A put needs no release, which would finish its ticket everywhere. Each shard gets every other ticket.
    let (threads, last) = (20, 4 * KEYS_PER_SESSION_MAX as usize + 200);
    std::thread::scope(|scope| {
        for first in 1..=threads {
            let (mut caller, session) = (proxies[0].tcp(), &me.opened["session"]);
            scope.spawn(move || {
                for ticket in (first..=last).step_by(threads) {
                    let put =
                        json!({"session": session, "ticket": ticket, "key": keys[ticket % 2], "value": "v"});
                    until("a put", || Some(caller.post("/v1/keys/put", &put)).filter(|it| it.status != 503))
                        .ok();
                }
            });
        }
    });
    for (ticket, key) in (last as u64 + 1..).zip(keys) {
        assert_eq!(me.twice(ACQUIRE, lock(ticket, key))["state"], "granted");
    }
}
