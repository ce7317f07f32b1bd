//! A cancelled caller neither frees a lock under running work, nor gets a wrong result for its job.

use serde_json::json;

use super::row::Row;

// Python's threads and blocking Rust cannot be cancelled.
rows!(
    [python_aio PythonAio, node Node, go Go, java Java, rust_async RustAsync];
    a_cancel_frees_no_lock_under_running_work,
);
// Async Rust drops cancelled work, so work that returns has not been cut short.
rows!([rust_async RustAsync]; a_job_that_has_succeeded_is_recorded_despite_a_cancel);
rows!([python_aio PythonAio, node Node, go Go, java Java]; a_job_that_returns_after_a_cancel_is_a_stopped_run);

fn a_cancel_frees_no_lock_under_running_work(row: &Row) {
    let (client, key) = (row.client(), row.key("k"));
    let work = client.begin("wrap", row.stubborn(&key));
    work.ask("cancel", json!({})).done();
    // A release that was sent too early arrives during this cycle.
    client.lock(&row.key("other")).release();
    assert!(row.is_held(&key), "the work runs without its lock");
    work.finish("return");
    row.until_free(&key);
}

fn a_job_that_has_succeeded_is_recorded_despite_a_cancel(row: &Row) {
    let (client, key) = (row.client(), row.key("job"));
    client.begin("job", json!({ "key": key, "slot": "a" })).finish("cancel");
    assert_eq!(row.result_of(&key), "done");
}

fn a_job_that_returns_after_a_cancel_is_a_stopped_run(row: &Row) {
    let (client, key) = (row.client(), row.key("job"));
    client.begin("job", json!({ "key": key, "slot": "a" })).finish("cancel");
    assert_eq!(row.result_of(&key), "failed");
    let next = row.rival().send("/v1/jobs/once", json!({ "key": key, "slot": "a", "tries": 1 }));
    assert_eq!(next["state"], "granted", "the stopped run has used an attempt: {next}");
}
