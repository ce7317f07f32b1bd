//! A library passes on every field that the API sends. The fields come from the proxy, so a new field fails these tests.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Map, Value, json};

use super::row::{Row, text};
use crate::clients::meddler::{ACQUIRE, CAMPAIGN, Call, GET, NOTE, WATCH, WRITE};
use crate::clients::scene::HOUR;

rows!(http; every_field_of_a_grant_is_passed_on, every_field_of_a_read_is_passed_on, every_field_of_an_event_is_passed_on);

/// The driver's name for each read, its path, and the part of the response that a library returns.
const READS: [(&str, &str, &str); 6] = [
    ("item", GET, "/item"),
    ("list", "/v1/keys/list", "/items"),
    ("leader", "/v1/elections/leader", "/leader"),
    ("describe", "/v1/locks/describe", ""),
    ("note", "/v1/notes/get", "/note"),
    ("runs", "/v1/jobs/runs", "/items"),
];
/// These describe the read itself, and not what was read.
const ENVELOPE: [&str; 4] = ["consistency", "revision", "more", "hint"];
const TIME: &str = "2026-01-02T03:04:05";

/// Makes responses from the OpenAPI document. They have every optional field, and no field has a default value.
struct Sampler {
    document: Value,
    count: u64,
}

impl Sampler {
    fn new(http: &str) -> Sampler {
        let (mut socket, mut response) = (TcpStream::connect(http).expect("a connection"), String::new());
        socket.write_all(b"GET /openapi.json HTTP/1.0\r\nhost: localhost\r\n\r\n").expect("a request");
        socket.read_to_string(&mut response).expect("a response");
        let (_, body) = response.split_once("\r\n\r\n").expect("a body");
        Sampler { document: serde_json::from_str(body).expect("JSON"), count: 0 }
    }

    fn response(&mut self, path: &str) -> Value {
        let content = self.document["paths"][path]["post"]["responses"]["200"]["content"].clone();
        self.count = 0;
        self.sample("", &content["application/json"]["schema"])
    }

    fn sample(&mut self, name: &str, schema: &Value) -> Value {
        if let Some(reference) = schema["$ref"].as_str() {
            let target = self.document.pointer(&reference[1..]).expect("a schema").clone();
            return self.sample(name, &target);
        }
        if let Some(first) = schema["anyOf"].get(0).filter(|_| schema["type"].is_null()) {
            return self.sample(name, first);
        }
        if let Some(words) = schema["enum"].as_array() {
            return words.iter().rfind(|word| word.is_string()).expect("a word").clone();
        }
        self.count += 1;
        match (schema["type"].get(0).unwrap_or(&schema["type"]).as_str(), name) {
            (Some("object"), _) => {
                let fields = schema["properties"].as_object().expect("fields").iter();
                // It is another spelling of `value`, and never comes with it.
                let fields = fields.filter(|(name, _)| *name != "value_hex");
                let variant = schema["oneOf"][0]["properties"].as_object().into_iter().flatten();
                fields.chain(variant).map(|(name, field)| (name, self.sample(name, field))).collect()
            }
            (Some("array"), _) => json!([self.sample(name, &schema["items"])]),
            (Some("boolean"), _) => json!(name != "more"),
            (Some("integer"), _) => json!(self.count),
            (Some("string"), "time") => json!(format!("{TIME}Z")),
            (Some("string"), "session_id") => json!(format!("0-{}", self.count)),
            (Some("string"), _) => json!(self.count.to_string()),
            _ => panic!("no sample for {name}: {schema}"),
        }
    }
}

/// Describes each field that was sent, and that the record lacks or has changed.
fn differences(at: &str, sent: &Value, record: &Value) -> Vec<String> {
    let number = |field| text(field).parse::<f64>().ok();
    match sent {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| differences(&format!("{at}.{name}"), field, &record[name]))
            .collect(),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .flat_map(|(n, item)| differences(&format!("{at}[{n}]"), item, &record[n]))
            .collect(),
        _ if sent == record || number(sent).is_some_and(|sent| Some(sent) == number(record)) => Vec::new(),
        // Each language prints fractions of a second and the time zone in its own way.
        _ if [sent, record].iter().all(|time| text(time).starts_with(TIME)) => Vec::new(),
        _ => vec![format!("{at} is {record} instead of {sent}")],
    }
}

/// A library checks a grant against its claim, so the sample only fills the gaps of a real grant.
fn every_field_of_a_grant_is_passed_on(row: &Row) {
    let ((meddler, client), sample) = (row.meddled(HOUR), Sampler::new(&row.http).response(ACQUIRE));
    let mut sent = sample.as_object().cloned().expect("fields");
    // The library manages sessions and tickets itself.
    sent.retain(|name, _| {
        !["state", "ticket", "session", "session_id", "session_ids", "shard", "ttl_ms"]
            .contains(&name.as_str())
    });
    assert!(sent.contains_key("fence"), "{sample}");
    let claims = meddler.trap(ACQUIRE);
    let lock = client.ask("lock", json!({ "key": row.key("pool"), "of": 100 }));
    let mut call = claims.next();
    let mut answer = call.forward();
    for (name, field) in &mut sent {
        *field = answer.body.as_object_mut().expect("fields").entry(name).or_insert(field.take()).clone();
    }
    call.answer(answer);
    let record = lock.done().ask("grant", json!({})).done().answer;
    // A handle may name its pool instead of the key of its place.
    sent.retain(|name, _| name != "key" || record["result"]["key"] != row.key("pool"));
    let wrong = differences("grant", &sent.into(), &record["result"]);
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn every_field_of_a_read_is_passed_on(row: &Row) {
    let ((meddler, client), mut sampler, mut wrong) =
        (row.meddled(HOUR), Sampler::new(&row.http), Vec::new());
    for (what, path, part) in READS {
        let mut sent = sampler.response(path);
        let body = sent.clone();
        let _sample = meddler.rule(path, move |mut call: Call| {
            let mut answer = call.forward();
            answer.body = body.clone();
            call.answer(answer);
        });
        let answer = client.run("read", json!({ "what": what, "key": row.key("k") }));
        let record =
            part.strip_prefix('/').map_or(answer["result"].clone(), |name| json!({ name: answer["result"] }));
        sent.as_object_mut().expect("fields").retain(|name, _| !ENVELOPE.contains(&name.as_str()));
        wrong.extend(differences(what, &sent, &record));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The OpenAPI document does not describe events, so this test takes real rows and changes of every space.
fn every_field_of_an_event_is_passed_on(row: &Row) {
    let ((meddler, client), rival) = (row.meddled(HOUR), row.rival());
    let use_every_space = |round: &str| {
        let key = |name| row.key(&format!("{round}/{name}"));
        rival.send(NOTE, json!({ "holds": rival.lock(&key("lock"))["ticket"], "value": "note" }));
        let term = rival.send(CAMPAIGN, json!({ "key": key("election"), "value": "first" }));
        rival.send("/v1/elections/proclaim", json!({ "holds": term["ticket"], "value": "second" }));
        rival.send("/v1/keys/put", json!({ "key": key("ephemeral"), "value": "here" }));
        ["created", "modified"].iter().for_each(|value| rival.set([(key("lasting"), value)]));
    };
    use_every_space("rows");
    let watches = meddler.trap(WATCH);
    let watch = client.ask("watch", json!({ "prefix": row.key("") }));
    let (mut stream, mut sent) = (watches.next().stream(), Vec::new());
    let mut pass_through = |words: &str| loop {
        let mut event = stream.next_event();
        if let Some((head, data)) = event.split_once("data: ").filter(|(_, data)| data.contains("\"space\""))
        {
            let mut fields: Map<String, Value> = serde_json::from_str(data).expect("fields");
            // A flag that is false looks like a flag that was dropped.
            fields.values_mut().filter(|field| field.is_boolean()).for_each(|flag| *flag = true.into());
            fields.extend(head.contains("change").then(|| ("coalesced".to_owned(), true.into())));
            event = format!("{head}data: {}\n\n", json!(fields));
            sent.push(fields);
        }
        stream.send(event.as_bytes());
        if event.contains(words) {
            break;
        }
    };
    pass_through("event: listed");
    use_every_space("changes");
    rival.send(WRITE, json!({ "changes": [{ "key": row.key("rows/lasting"), "delete": true }] }));
    rival.close();
    row.until_free(&row.key("changes/lock"));
    row.rival().set([(row.key("last"), "the end")]);
    pass_through("the end");
    let wrong = differences("events", &json!(sent), &json!(watch.done().events(sent.len())));
    assert!(wrong.is_empty(), "{wrong:#?}");
}
