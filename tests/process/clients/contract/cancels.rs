//! A cancelled caller neither frees a lock under running work, nor loses the result of finished work.

use serde_json::json;

use super::row::Row;

// Python's threads and blocking Rust cannot be cancelled.
rows!(
    [python_aio PythonAio, node Node, go Go, java Java, rust_async RustAsync];
    a_cancel_frees_no_lock_under_running_work,
    a_job_that_has_succeeded_is_recorded_despite_a_cancel,
);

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
