//! The live page and the search with 10,000 locks in four shards, at a desk and on a phone.

use palisade_types::shard_of;
use serde_json::{Value, json};

use super::http::{four_shards, keys};
use crate::proxy::kit::Proxy;
use crate::support::browser::{Browser, section};
use crate::support::requirements::is_installed;
use crate::support::{Cluster, half_the_host};

const ACQUIRE: &str = "/v1/locks/acquire";
const LOCKS: usize = 10_000;
const PHONE: u32 = 390;

fn open(owner: &str) -> Value {
    json!({"ttl_ms": 300_000, "owner": owner})
}

/// Takes the keys, which are of one shard, in a new session.
fn hold(proxy: &Proxy, owner: &str, keys: &[String]) {
    let request = json!({"key": keys[0], "ttl_ms": 300_000, "owner": owner});
    let session = proxy.post("/v1/sessions/open", &request).ok()["session"].clone();
    let call = |(ticket, key): (u32, &String)| json!({"path": ACQUIRE, "body": {"session": session, "ticket": ticket, "key": key, "advisory": true}});
    for calls in (1..).zip(keys).map(call).collect::<Vec<_>>().chunks(250) {
        let batch = proxy.post("/v1/batch", &json!({"calls": calls})).ok();
        assert!(
            batch["answers"].as_array().expect("answers").iter().all(|it| it["status"] == 200),
            "{batch}"
        );
    }
}

/// The owners are so long that a search of all keys takes several requests.
fn fill(proxy: &Proxy) {
    let all = (0..LOCKS).map(|n| format!("tenants/{:02}/invoice-run-{n:04}", n % 50));
    for shard in 0..4 {
        let own: Vec<_> = all.clone().filter(|key| shard_of(key, 4).0 == shard).collect();
        for (n, keys) in own.chunks(1_000).enumerate() {
            hold(proxy, &format!("worker-{shard}-{n}-{}", "w".repeat(500)), keys);
        }
    }
}

fn queue(proxy: &Proxy, key: &str, open: &Value) {
    let answer = proxy.post(ACQUIRE, &json!({"key": key, "advisory": true, "wait_ms": 1, "open": open}));
    assert_eq!(answer.status, 202, "{}", answer.json());
}

/// The first cells of a list, once it shows this page.
fn first_cells(browser: &mut Browser, title: &str, page: usize) -> Vec<String> {
    browser.sees(&format!("{} nav", section(title)), &[&format!("Page {page}")]);
    let cells = json!(format!("{} td:first-child", section(title)));
    let texts = browser.value(&format!("[...document.querySelectorAll({cells})].map((it) => it.innerText)"));
    serde_json::from_value(texts).expect("texts")
}

/// Turns all the pages of a list.
fn all_pages(browser: &mut Browser, title: &str) -> Vec<String> {
    let (next, mut all) = (json!(format!("{} button[data-after]", section(title))), Vec::new());
    for page in 1.. {
        all.extend(first_cells(browser, title, page));
        if browser
            .value(&format!("(document.querySelector({next})?.click(), !document.querySelector({next}))"))
            == true
        {
            break;
        }
    }
    all
}

fn the_command_line_finds_the_same(cluster: &Cluster) {
    let found = |options: &str| cluster.prints(&format!("palisade locks {options} | cut -d' ' -f1"));
    assert_eq!(found("--search RUN-9999").trim(), "tenants/49/invoice-run-9999");
    assert_eq!(found("--search run-99").lines().count(), 100);
    assert_eq!(found("tenants/07/ --search run-99").lines().count(), 2);
    assert_eq!(found("--search ledger-close").lines().count(), 2);
}

#[test]
fn among_ten_thousand_locks_all_can_be_found_and_no_view_is_wider_than_a_phone() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = four_shards("");
    let proxy = Proxy::start(&cluster, "a", "");
    fill(&proxy);
    // One session holds a key in shard 0, and awaits one in shard 3.
    let ([held, _, _, awaited], secret) = (keys("accounts/"), "5ec7e75ec7e75ec7e75ec7e75ec7e75e");
    let ledger = json!({"ttl_ms": 300_000, "owner": "ledger-close", "secret": secret});
    let first = proxy.post(ACQUIRE, &json!({"key": held, "advisory": true, "open": ledger})).ok();
    proxy.holder(&awaited);
    queue(&proxy, &awaited, &ledger);
    let (long, longest) = ("k".repeat(511), "o".repeat(512));
    for key in ["1", "2"].map(|end| format!("{long}{end}")) {
        proxy.post(ACQUIRE, &json!({"key": key, "resource": longest, "open": open(&longest)})).ok();
    }
    let waits = json!({"key": format!("{long}1"), "resource": longest, "wait_ms": 1, "open": open(&longest)});
    assert_eq!(proxy.post(ACQUIRE, &waits).status, 202);
    for _ in 0..30 {
        proxy
            .post(ACQUIRE, &json!({"key": "gpus", "advisory": true, "of": 30, "open": open("trainer")}))
            .ok();
    }
    (10..22).for_each(|n| queue(&proxy, &format!("tenants/{n}/invoice-run-00{n}"), &open("late")));
    the_command_line_finds_the_same(&cluster);

    let request = json!({"session_id": first["session_id"], "parts": true});
    let described = proxy.post("/v1/sessions/describe", &request).ok();
    assert_eq!(described["other_parts"]["items"][0]["claims"][0]["key"], awaited);
    assert!(!described.to_string().contains(secret));

    let mut browser = Browser::start(&cluster.path("browser"));
    browser.set_width(1280);
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    browser.sees(&section("Resource conflicts"), &[&longest, &format!("{long}1"), &format!("{long}2")]);
    browser.sees(".members", &["leads shard"]);
    // One request has the whole page, with the operator actions of each shard.
    for batch in browser.batches(2) {
        assert_eq!(batch.iter().filter(|path| *path == "/v1/acts/list").count(), 4);
        assert!(batch.iter().any(|path| path == "/v1/pools/list"), "{batch:?}");
    }
    assert_eq!(all_pages(&mut browser, "Locks with waiters").len(), 14);

    browser.presses("/");
    browser.types("Invoice-Run-99");
    browser.presses("Enter");
    let mut wanted: Vec<_> =
        (9_900..LOCKS).map(|n| format!("tenants/{:02}/invoice-run-{n}", n % 50)).collect();
    wanted.sort();
    assert_eq!(all_pages(&mut browser, "Keys"), wanted);
    browser.go("find", "ledger-close");
    browser.sees(&section("Keys"), &[&held, &awaited, "1: ledger-close"]);
    browser.go("session", first["session_id"].as_str().expect("a session"));
    browser.sees(&section("Held locks"), &[&held]);
    browser.sees(&section("Waiting for"), &[&awaited]);
    browser.go("key", "gpus");
    browser.sees(&section("Places"), &[]);
    assert_eq!(all_pages(&mut browser, "Places"), (0..30).map(|n| format!("gpus#{n}")).collect::<Vec<_>>());

    let holder = proxy.post("/v1/locks/describe", &json!({"key": format!("{long}1")})).ok();
    let views = [
        ("find", long.clone(), "Keys"),
        ("key", format!("{long}1"), "Queue"),
        ("session", holder["holders"][0]["session_id"].as_str().expect("a session").to_owned(), "Held locks"),
        ("", String::new(), "Resource conflicts"),
    ];
    for (view, name, title) in views {
        browser.go(view, &name);
        browser.sees(&section(title), &[]);
        for width in [1280, 800, PHONE] {
            browser.set_width(width);
            let fits = "document.documentElement.scrollWidth <= document.documentElement.clientWidth";
            assert_eq!(browser.value(fits), true, "{view} at {width} px");
        }
    }
    let first_lock = json!(format!("{} td", section("Locks with waiters")));
    let top = browser.value(&format!("document.querySelector({first_lock}).getBoundingClientRect().top"));
    assert!(top.as_f64().is_some_and(|top| top < 400.0), "the first lock is {top} px down");
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
