//! How the proved names of sessions are shown. Anonymous sessions, and nodes of older releases, add nothing.

use std::collections::BTreeMap;

use palisade_client::{Actor, CallError, SessionId};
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
