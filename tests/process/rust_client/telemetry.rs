//! The spans and histograms of waits and holds. tests/apps reads them through OpenTelemetry.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::io::{self, Read, Seek};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use palisade_client::{Client, Guard, Session};
use serde_json::{Value, json};
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::prelude::*;

use super::features::{until_key_is, with_session};

/// What a scene has emitted, in order.
struct Emitted(Vec<Value>);

impl Emitted {
    fn by(scene: impl AsyncFnOnce(Client, Session)) -> Emitted {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let lines =
            tracing_subscriber::fmt().json().with_span_events(FmtSpan::CLOSE).with_writer(file.clone());
        // With only one subscriber in the process, `tracing` lets the threads of other tests disable a span.
        let _second = tracing_subscriber::registry().set_default();
        let subscriber = lines.with_env_filter("palisade_client::telemetry=debug").set_default();
        with_session(scene);
        drop(subscriber);
        let mut text = String::new();
        (&*file).rewind().and_then(|()| (&*file).read_to_string(&mut text)).unwrap();
        Emitted(text.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
    }

    /// These attributes of each span with this name.
    fn spans<const N: usize>(&self, name: &str, attributes: [&str; N]) -> Vec<Value> {
        let spans =
            self.0.iter().filter(|line| line["fields"]["message"] == "close").map(|line| &line["span"]);
        let attributes = |span: &Value| attributes.map(|it| span[format!("palisade.{it}")].clone()).into();
        spans.filter(|span| span["name"] == name).map(attributes).collect()
    }

    /// The labels of each measurement.
    fn measurements(&self, name: &str) -> Vec<Value> {
        let labels = |line: &Value| {
            let mut fields = line["fields"].as_object()?.clone();
            fields.remove(&format!("histogram.{name}.duration")).map(|_| fields.into())
        };
        self.0.iter().filter_map(labels).collect()
    }
}

fn fence_of(guard: &Guard) -> Value {
    guard.fence().to_string().into()
}

#[test]
fn every_waiter_names_the_first_holder_that_it_met() {
    let mut first = Value::Null;
    let emitted = Emitted::by(async |client, session| {
        let holder = client.advisory("zürich").acquire().await.unwrap();
        first = fence_of(&holder);
        // All but two of them queue inside the client.
        let waiters =
            join_all((0..5).map(|_| session.advisory("zürich").locked(async |_| io::Result::Ok(()))));
        let (results, ()) = tokio::join!(waiters, async {
            until_key_is(&client, "zürich", (1, 2)).await;
            holder.release().await.unwrap();
        });
        assert!(results.iter().all(Result::is_ok));
    });
    let waits = emitted.spans("palisade.wait", ["key", "outcome", "holder.fence"]);
    assert_eq!(waits[0], json!(["zürich", "granted", null]));
    assert_eq!(waits[1..], vec![json!(["zürich", "granted", first]); 5]);
    assert_eq!(emitted.spans("palisade.hold", ["fence", "outcome"])[0], json!([first, "released"]));
    let labels = |outcome| vec![json!({ "palisade.kind": "lock", "palisade.outcome": outcome }); 6];
    assert_eq!(emitted.measurements("palisade.wait"), labels("granted"));
    assert_eq!(emitted.measurements("palisade.hold"), labels("released"));
}

#[test]
fn a_reader_and_the_holder_of_a_place_are_named_only_by_their_epochs() {
    let mut expected = Vec::new();
    let emitted = Emitted::by(async |client, session| {
        let reader = client.advisory("k").shared().acquire().await.unwrap();
        session.advisory("k").no_wait().acquire().await.unwrap_err();
        let place = client.advisory("pool").of(1).acquire().await.unwrap();
        session.advisory("pool").of(1).no_wait().acquire().await.unwrap_err();
        for guard in [reader, place] {
            expected.extend([json!(["granted", null, null]), json!(["busy", guard.fence().epoch().0, null])]);
        }
    });
    assert_eq!(emitted.spans("palisade.wait", ["outcome", "holder.epoch", "holder.fence"]), expected);
}

#[test]
fn each_wait_and_hold_of_a_lock_or_job_ends_once_with_its_outcome() {
    let emitted = Emitted::by(async |client, session| {
        let set = client.lock_all(["a", "b"]).acquire().await.unwrap();
        session.advisory("a").wait(Duration::from_millis(1)).acquire().await.unwrap_err();
        tokio::select! {
            _ = pin!(session.advisory("b").acquire()) => panic!("the key is held"),
            () = until_key_is(&client, "b", (1, 1)) => (),
        }
        session.fenced("a", "another class").acquire().await.unwrap_err();
        drop(set);
        for _ in 0..2 {
            session.once("job", "first", async |_| io::Result::Ok(())).await.unwrap();
        }
        for _ in 0..2 {
            session.job("job", "bad").tries(1).run(async |_| Err::<(), _>("fails")).await.unwrap_err();
        }
        drop(session.campaign("election", "me").lead().await.unwrap());
        // Its work hangs, so the guard is never dropped.
        let hung = session.advisory("hung").max_hold(Duration::from_millis(1)).acquire().await.unwrap();
        hung.lost().await;
        until_key_is(&client, "hung", (0, 0)).await;
        std::mem::forget(hung);
    });
    let seen = |name| Value::from(emitted.spans(name, ["key", "kind", "outcome"]));
    let waits = json!([
        ["a", "lock", "granted"],
        ["b", "lock", "granted"],
        ["a", "lock", "busy"],
        ["b", "lock", "canceled"],
        ["a", "lock", "error"],
        ["job", "job", "granted"],
        ["job", "job", "done"],
        ["job", "job", "granted"],
        ["job", "job", "error"],
        ["hung", "lock", "granted"],
    ]);
    assert_eq!(seen("palisade.wait"), waits);
    let holds = json!([
        ["a", "lock", "released"],
        ["b", "lock", "released"],
        ["job", "job", "released"],
        ["job", "job", "released"],
        ["hung", "lock", "lost"],
    ]);
    assert_eq!(seen("palisade.hold"), holds);
}
