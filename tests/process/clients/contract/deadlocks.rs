//! What a library cannot see is unknown, so every real cycle raises one of the two alerts.

use std::time::Duration;

use serde_json::json;

use super::row::Row;
use crate::clients::driver::Driver;
use crate::support::until;

rows!(every_cycle_counts_for_an_alert_and_taking_turns_does_not);

/// The pause between two searches.
const PACE: Duration = Duration::from_millis(500);
/// More callers than an explanation can name.
const CROWD: usize = 12;

/// The cases share one scenario, because a possible deadlock needs ten seconds to show.
fn every_cycle_counts_for_an_alert_and_taking_turns_does_not(row: &Row) {
    let row = &row.at_its_own_node();
    let nest = |client: &Driver, keys: &[&str]| drop(client.ask("nest", json!({ "keys": keys })));
    let until_held = |key: &str| until(key, || row.is_held(key).then_some(()));
    let [patient, alone, shop] = [(); 3].map(|()| row.client());

    patient.begin("wrap", json!({ "key": "turns" }));
    let _turns = [(); 3].map(|()| patient.wait_for("turns"));
    row.until_waiting("turns");

    // The rival keeps the first caller from taking both keys before the second has its own.
    let rival = row.rival();
    rival.lock("b");
    nest(&alone, &["b", "a"]);
    row.until_waiting("b");
    nest(&alone, &["a", "b"]);
    until_held("a");
    rival.close();

    // Each caller holds an order and waits for the stock, whose holder wants the last order.
    let rival = row.rival();
    rival.lock("stock");
    let orders: Vec<String> = (0..CROWD).map(|number| format!("order{number}")).collect();
    for order in &orders {
        nest(&shop, &[order, "stock"]);
        until_held(order);
    }
    let last = &orders[CROWD - 1];
    rival.send(
        "/v1/locks/acquire",
        json!({ "key": last, "resource": format!("test://{last}"), "wait_ms": 1 }),
    );

    until("both cycles are listed", || {
        std::thread::sleep(PACE);
        let list = row.post("/v1/deadlocks/list", json!({})).to_string();
        ["a", "b", "stock", last]
            .iter()
            .all(|key| list.contains(&format!(r#""awaits":"{key}""#)))
            .then_some(())
    });
    let counted = || row.metric("palisade_deadlocks") + row.metric("palisade_suspected_deadlocks");
    until("both cycles are counted", || (counted() == 2).then_some(()));
}
