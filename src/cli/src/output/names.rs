//! How the proved names of sessions, past holders and operators are shown.
//! Anonymous sessions add nothing.

use palisade_client::{Actor, TakenBy, Tenure};

use super::row::rows;
use crate::output::word;

rows! {
    /// A name and its address.
    pub(crate) struct ActorJson(actor: &Actor) {
        /// The client's authenticated name.
        name: String = actor.name.to_string(),
        /// The client's address, or the address of its proxy.
        from: Option<String> = actor.from.as_deref().map(String::from),
    }

    /// Who had a grant, and the operator who ended the grant.
    pub(crate) struct GranteeJson(tenure: Option<&Tenure>, taken: Option<&TakenBy>) {
        owner: Option<String> = tenure.and_then(|tenure| tenure.owner.as_deref()).map(String::from),
        /// The operator who ended the grant.
        by: Option<String> = taken.map(|taken| taken.by.to_string()),
        /// The reason that the operator gave.
        reason: Option<String> = taken.map(|taken| taken.reason.to_string()),
        ..actor: Option<ActorJson> = tenure.and_then(|tenure| tenure.actor.as_ref()).map(ActorJson::new),
    }
}

/// A name for people, to follow what is said of the session.
pub(crate) fn text(actor: Option<&Actor>) -> String {
    actor.map_or(String::new(), |actor| format!(", as {}", word(&actor.name)))
}

/// Who took a lock away and why, to end a line.
pub(crate) fn operator_text(taken: Option<&TakenBy>) -> String {
    taken.map_or(String::new(), |taken| format!("; taken away by {}: {}", word(&taken.by), taken.reason))
}
