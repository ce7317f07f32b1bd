//! A pushed conflict is one that the naive machine had when it answered the claim, and no answer overtakes its conflict.

use std::collections::BTreeMap;

use palisade_machine::Command;
use palisade_machine::model::Model;
use palisade_types::{Key, Name, Reply, Revision, SessionId, Ticket};
use palisade_wire::{ClaimConflict, Request};

use crate::check::{Checked, demand};
use crate::environment::links::Asked;

/// A claim that names a resource.
struct Claim {
    key: Key,
    resource: Name,
    /// The keys of the resource at each answer that left the claim open.
    answers: Vec<(Revision, Vec<Key>)>,
    /// An access document may have hidden some of those keys.
    may_be_hidden: bool,
    is_warned: bool,
}

#[derive(Default)]
pub(super) struct Conflicts {
    claims: BTreeMap<(SessionId, Ticket), Claim>,
}

impl Conflicts {
    /// The naive machine has answered a command.
    pub(super) fn on_applied(&mut self, model: &Model, index: Revision, command: &Command, reply: &Reply) {
        let (Reply::Granted { session, ticket, .. } | Reply::Queued { session, ticket, .. }) = *reply else {
            return;
        };
        let names = match command {
            Command::Acquire { key, resource, .. }
            | Command::AcquirePlace { key, resource, .. }
            | Command::JoinPool { key, resource, .. }
            | Command::AcquireStep { key, resource, .. } => {
                resource.clone().map(|resource| (key.clone(), resource))
            }
            Command::Downgrade { holds, .. } => {
                self.claims.get(&(session, *holds)).map(|held| (held.key.clone(), held.resource.clone()))
            }
            _ => None,
        };
        if let Some((key, resource)) = names {
            let new = Claim { key, resource, answers: Vec::new(), may_be_hidden: false, is_warned: false };
            self.claims.entry((session, ticket)).or_insert(new);
        }
        if let Some(claim) = self.claims.get_mut(&(session, ticket)) {
            claim.answers.push((index, model.keys_of(&claim.resource)));
            claim.may_be_hidden |= model.access().is_some();
        }
    }

    pub(super) fn on_push(&mut self, pushed: &ClaimConflict) -> Checked {
        let ClaimConflict { key, other, .. } = pushed;
        let fits =
            |keys: &[Key]| keys.len() == pushed.keys as usize && keys.contains(key) && keys.contains(other);
        let is_true = self.claims.get_mut(&(pushed.session, pushed.ticket)).is_some_and(|claim| {
            claim.is_warned = true;
            claim.resource == pushed.resource && claim.answers.iter().any(|(_, keys)| fits(keys))
        });
        demand(is_true && key != other, "S8", || format!("{pushed:?} is in no committed log"))
    }

    pub(super) fn on_reply(&self, asked: &Asked, reply: &Reply) -> Checked {
        let (
            &Request::Acquire { session, ticket, .. },
            Reply::Granted { .. } | Reply::GrantedWithNote(_) | Reply::Queued { .. },
        ) = (&asked.request, reply)
        else {
            return Ok(());
        };
        let Some(claim) = self.claims.get(&(session, ticket)) else { return Ok(()) };
        let mut since = claim.answers.iter().filter(|(index, _)| *index > asked.committed).peekable();
        let is_owed =
            since.peek().is_some() && since.all(|(_, keys)| keys.len() > 1 && keys.contains(&claim.key));
        demand(!is_owed || claim.is_warned || claim.may_be_hidden, "S8", || {
            format!("{:?} is answered, but its conflict was not pushed", asked.request)
        })
    }
}
