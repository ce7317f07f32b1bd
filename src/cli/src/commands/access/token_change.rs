//! Makes one change to the tokens of the access policy, in all shards.

use std::sync::Arc;

use palisade_client::{CallError, Caller, Client, Document, DocumentError, Overruled, Revision, StoredToken};
use palisade_types::access::Origin;
use palisade_types::{Diagnostic, Explain, Name};

use super::token_files::TokenFiles;
use crate::connect::{self, credentials};
use crate::exit::{self, Failure};

/// How often a change is made again because another change came first.
const ATTEMPTS: u32 = 100;

/// A shard's access policy.
pub(super) struct Policy {
    pub(super) revision: Revision,
    pub(super) document: Arc<Document>,
    /// What the policy's origin must be after a change of its tokens.
    origin: Origin,
    reader: Caller,
}

impl Policy {
    pub(super) async fn read(client: &Client) -> Result<Option<Policy>, CallError> {
        let report = client.access().await?.value;
        let last_change = report.last_change();
        Ok(report.document.map(|(document, _)| {
            let origin = Origin { last_change, ..document.origin().clone() };
            Policy { revision: report.revision, document, origin, reader: report.caller }
        }))
    }

    pub(super) fn tokens(&self) -> &[StoredToken] {
        self.document.tokens().map_or(&[], |tokens| tokens.all())
    }

    pub(super) fn count(&self, name: &Name) -> usize {
        self.tokens().iter().filter(|it| it.name == *name).count()
    }
}

/// Which of a name's tokens a command revokes. Those in token files are always among them.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Revokes {
    /// All but the one that the command adds.
    Others,
    AllButNewest,
}

/// What a command does to the tokens of one name.
pub(super) struct Edit<'a> {
    pub(super) name: &'a Name,
    pub(super) adds: Option<StoredToken>,
    pub(super) revokes: Option<Revokes>,
}

impl Edit<'_> {
    fn tokens(&self, policy: &Policy) -> Vec<StoredToken> {
        let mut tokens = policy.tokens().to_vec();
        let newest = tokens.iter().rfind(|it| it.name == *self.name).cloned();
        let kept = if self.revokes == Some(Revokes::AllButNewest) { &newest } else { &self.adds };
        tokens.retain(|it| self.revokes.is_none() || it.name != *self.name || Some(it) == kept.as_ref());
        let added = self.adds.clone().filter(|it| !tokens.contains(it));
        tokens.extend(added);
        tokens
    }

    /// Adds what the edit revokes in this policy.
    fn overrule(&self, policy: &Policy, mut overruled: Overruled) -> Overruled {
        let tokens = self.tokens(policy);
        let gone = policy.tokens().iter().filter(|it| !tokens.contains(it));
        overruled.names.extend(self.revokes.map(|_| self.name.clone()));
        overruled.fingerprints.extend(gone.map(|it| Overruled::fingerprint(&it.hash)));
        overruled
    }

    /// The new policy. A revocation goes ahead even if it cannot overrule the token files, so check the result.
    async fn document(&self, client: &Client, policy: &Policy) -> Result<Document, Failure> {
        let refused = |why: DocumentError| Failure::new(exit::REFUSED, why);
        let tokens = self.tokens(policy);
        let plain = policy.document.with_tokens(tokens.clone()).map_err(refused)?;
        let before = plain.overruled().cloned().unwrap_or_default();
        let mut overruled = self.overrule(policy, before.clone());
        if !overruled.fits() {
            overruled = self.overrule(policy, TokenFiles::ask(client).await?.still_needed(before));
        }
        let document = plain.with_tokens_overruling(tokens, overruled).unwrap_or(plain);
        Ok(document.with_origin(policy.origin.clone()))
    }
}

/// Why a change has failed.
pub(super) struct Unfinished {
    pub(super) failure: Failure,
    /// Whether some shard may have the change.
    pub(super) may_be_applied: bool,
}

/// The policy after a change, and the number of stored tokens that the change has added and revoked.
pub(super) struct Change {
    pub(super) policy: Policy,
    pub(super) added: usize,
    pub(super) revoked: usize,
    /// Whether the nodes now ignore the revoked tokens in their token files.
    pub(super) overrules: bool,
}

/// An edit that changes nothing is applied too, which finishes an interrupted command.
pub(super) async fn change(
    client: &Client,
    mut policy: Policy,
    edit: &Edit<'_>,
) -> Result<Change, Unfinished> {
    let own = match credentials::chosen() {
        Ok(Some(credentials)) => credentials.token_hash().await.map(|hash| hash.to_bytes()),
        _ => None,
    };
    let (mut attempt, mut added, mut revoked) = (0, 0, 0);
    loop {
        let stop = |failure| Unfinished { failure, may_be_applied: false };
        let tokens = edit.tokens(&policy);
        let is_own_name = edit.revokes.is_some() && policy.reader.holds(edit.name);
        if own.is_some_and(|own| is_own_name && tokens.iter().all(|it| it.hash != own)) {
            return Err(stop(Failure::new(exit::REFUSED, own_token())));
        }
        let gone = policy.tokens().iter().filter(|it| !tokens.contains(it)).count();
        // An earlier attempt may have been applied although it failed.
        added = added.max(tokens.len() + gone - policy.tokens().len());
        revoked = revoked.max(gone);
        let document = edit.document(client, &policy).await.map_err(stop)?;
        let error = match client.apply_access_with_tokens(document.clone(), policy.revision).await {
            Ok(revision) => {
                let overrules =
                    document.overruled().is_some_and(|it| edit.overrule(&policy, it.clone()) == *it);
                let policy = Policy { revision, document: document.into(), ..policy };
                return Ok(Change { policy, added, revoked, overrules });
            }
            Err(error) => error,
        };
        attempt += 1;
        let now = if error.is_final() { Policy::read(client).await.ok().flatten() } else { None };
        match now {
            Some(now) if now.revision != policy.revision && attempt < ATTEMPTS => policy = now,
            now => {
                let retry = "the change may have been applied in some shards, so run the same command again";
                let may_be_applied = now.is_none_or(|now| now.tokens() == tokens);
                return Err(Unfinished {
                    failure: connect::change_failure(&error, "", retry),
                    may_be_applied,
                });
            }
        }
    }
}

fn own_token() -> Diagnostic {
    "cannot revoke the token that this command uses"
        .hint("run the command with other credentials, such as a new token from `palisade access token add`")
}
