//! How the proved names of sessions, past holders and operators are shown.
//! Anonymous sessions, and nodes of older releases, add nothing.

use std::collections::BTreeMap;

use palisade_client::{Actor, CallError, SessionId, TakenBy, Tenure};
use serde_json::Value;

use super::stored::if_supported;
use crate::exit::Failure;
use crate::output::word;

pub(crate) type Names = BTreeMap<SessionId, Actor>;

pub(crate) fn of(answer: Result<Vec<(SessionId, Actor)>, CallError>) -> Result<Names, Failure> {
    Ok(if_supported(answer)?.into_iter().flatten().collect())
}

/// Adds a name and its address to an object.
pub(crate) fn add_to(mut object: Value, actor: Option<&Actor>) -> Value {
    if let Some(Actor { name, from, .. }) = actor {
        object["name"] = name.as_str().into();
        object["from"] = from.as_deref().into();
    }
    object
}

/// The same for people, to follow what is said of the session.
pub(crate) fn text(actor: Option<&Actor>) -> String {
    actor.map_or(String::new(), |actor| format!(", as {}", word(&actor.name)))
}

/// Adds the holder of a grant to an object, and if `with_operator` the operator who ended the grant.
pub(crate) fn add_holder(mut object: Value, tenure: Option<&Tenure>, with_operator: bool) -> Value {
    let taken = tenure.and_then(|tenure| tenure.taken_by.as_ref()).filter(|_| with_operator);
    object["owner"] = tenure.and_then(|tenure| tenure.owner.as_deref()).into();
    object["by"] = taken.map(|taken| taken.by.as_str()).into();
    object["reason"] = taken.map(|taken| taken.reason.as_str()).into();
    add_to(object, tenure.and_then(|tenure| tenure.actor.as_ref()))
}

/// Who took a lock away and why, to end a line.
pub(crate) fn operator_text(taken: Option<&TakenBy>) -> String {
    taken.map_or(String::new(), |taken| format!("; taken away by {}: {}", word(&taken.by), taken.reason))
}
