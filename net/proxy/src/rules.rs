//! Rules between the fields of a request, for its schema. The handlers enforce them. `null` counts as absent.

use schemars::Schema;
use serde_json::{Value, json};

/// The field is there, and is of this type.
pub(crate) fn has(field: &str, kind: &str) -> Value {
    json!({"required": [field], "properties": {field: {"type": kind}}})
}

fn lacks(field: &str) -> Value {
    json!({"properties": {field: {"type": "null"}}})
}

fn is_on(flag: &str) -> Value {
    json!({"required": [flag], "properties": {flag: {"const": true}}})
}

fn is_off(flag: &str) -> Value {
    json!({"properties": {flag: {"enum": [false, null]}}})
}

/// Adds the rule that one of these cases holds, each in all its parts.
pub(crate) fn either<const N: usize>(schema: &mut Schema, cases: [&[Value]; N]) {
    let rule = json!({"anyOf": cases.iter().map(|parts| json!({"allOf": parts})).collect::<Vec<_>>()});
    if let Value::Array(rules) = schema.ensure_object().entry("allOf").or_insert(json!([])) {
        rules.push(rule);
    }
}

pub(crate) fn one_value(schema: &mut Schema) {
    either(
        schema,
        [&[has("value", "string"), lacks("value_hex")], &[has("value_hex", "string"), lacks("value")]],
    );
}

pub(crate) fn at_most_one_value(schema: &mut Schema) {
    either(schema, [&[lacks("value")], &[lacks("value_hex")]]);
}

pub(crate) fn session_or_open(schema: &mut Schema) {
    let own = [has("session", "string"), has("ticket", "integer"), lacks("open")];
    either(schema, [&own, &[lacks("session"), lacks("ticket")]]);
}

pub(crate) fn resource_or_advisory(schema: &mut Schema) {
    let fenced = [has("resource", "string"), is_off("advisory")];
    let advisory = [lacks("resource"), is_on("advisory")];
    either(schema, [&fenced, &advisory]);
}

pub(crate) fn shared_or_place(schema: &mut Schema) {
    either(schema, [&[lacks("of")], &[is_off("shared")]]);
}

pub(crate) fn replace_needs_registration(schema: &mut Schema) {
    either(schema, [&[is_off("replace")], &[has("registration", "string")]]);
}

pub(crate) fn member_of_pool(schema: &mut Schema) {
    let member = [is_on("member"), has("of", "integer"), is_off("quarantine"), lacks("wait_ms")];
    either(schema, [&member, &[is_off("member"), lacks("max_places")]]);
}

pub(crate) fn step_or_place(schema: &mut Schema) {
    either(schema, [&[lacks("of")], &[lacks("reservation")]]);
}

pub(crate) fn offer_needs_quarantine(schema: &mut Schema) {
    either(schema, [&[is_off("offer")], &[is_on("quarantine")]]);
}

pub(crate) fn key_or_prefix(schema: &mut Schema) {
    either(schema, [&[has("key", "string"), lacks("prefix")], &[has("prefix", "string"), lacks("key")]]);
}

pub(crate) fn revision_or_fence(schema: &mut Schema) {
    let revision = [has("key", "string"), has("modified", "string"), lacks("fence")];
    either(schema, [&revision, &[has("fence", "string"), lacks("key"), lacks("modified")]]);
}

pub(crate) fn value_or_delete(schema: &mut Schema) {
    let text = [has("value", "string"), lacks("value_hex"), is_off("delete")];
    let hex = [has("value_hex", "string"), lacks("value"), is_off("delete")];
    either(
        schema,
        [&text, &hex, &[is_on("delete"), lacks("value"), lacks("value_hex"), is_off("ephemeral")]],
    );
}
