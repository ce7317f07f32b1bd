//! `palisade access token`: changes and lists the tokens that are stored in the access policy.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_client::{CallError, Caller, Client, Document, Need, Revision, StoredToken, Verb};
use palisade_tls::issue::{IssueError, create_policy_token};
use palisade_tls::{Files, token_name};
use palisade_types::doubt::named;
use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, Name};

use super::token_files::TokenFiles;
use crate::args::{Global, NewTokenArgs, TokenVerb};
use crate::connect;
use crate::connect::credentials::{self, quoted};
use crate::exit::{self, Failure};
use crate::output::row::rows;
use crate::output::{conclude, print, remark, say_if_none, word};

/// How often a change is made again because another change came first.
const ATTEMPTS: u32 = 100;

pub(super) async fn run(global: &Global, verb: TokenVerb) -> Result<u8, Failure> {
    match verb {
        TokenVerb::Add(args) => add(global, &args, false).await,
        TokenVerb::Rotate(args) => add(global, &args, true).await,
        TokenVerb::Revoke { name, old } => revoke(global, &parse(&name)?, old).await,
        TokenVerb::List => list(global).await,
    }
}

fn parse(name: &str) -> Result<Name, Failure> {
    token_name(name).filter(|_| name != "token:").ok_or_else(|| {
        Failure::usage(format!("invalid token name {name:?}").hint("use a single word without #"))
    })
}

fn refused(message: impl Explain) -> Failure {
    Failure::new(exit::REFUSED, message)
}

/// A shard's access policy.
struct Policy {
    revision: Revision,
    document: Arc<Document>,
}

impl Policy {
    async fn read(client: &Client) -> Result<Option<Policy>, CallError> {
        let report = client.access().await?.value;
        Ok(report.document.map(|(document, _)| Policy { revision: report.revision, document }))
    }

    fn tokens(&self) -> &[StoredToken] {
        self.document.tokens().map_or(&[], |tokens| tokens.all())
    }

    fn count(&self, name: &Name) -> usize {
        self.tokens().iter().filter(|it| it.name == *name).count()
    }
}

/// Why a change has failed.
struct Unfinished {
    failure: Failure,
    /// Whether some shard may have the change.
    may_be_applied: bool,
}

/// The policy after a change, and the number of tokens that the change has added and revoked.
struct Change {
    policy: Policy,
    added: usize,
    revoked: usize,
}

/// Edits the tokens of the current policy, and gives the result to all shards. An edit that changes nothing is applied
/// too, which finishes an interrupted command.
async fn change(
    client: &Client,
    mut policy: Policy,
    edit: impl Fn(&mut Vec<StoredToken>),
) -> Result<Change, Unfinished> {
    let own = match credentials::chosen() {
        Ok(Some(credentials)) => credentials.token_hash().await.map(|hash| hash.to_bytes()),
        _ => None,
    };
    let (mut attempt, mut added, mut revoked) = (0, 0, 0);
    loop {
        let stop = move |why: Diagnostic| Unfinished { failure: refused(why), may_be_applied: false };
        let mut tokens = policy.tokens().to_vec();
        edit(&mut tokens);
        let gone: Vec<&StoredToken> = policy.tokens().iter().filter(|it| !tokens.contains(it)).collect();
        if gone.iter().any(|it| Some(it.hash) == own) {
            return Err(stop("cannot revoke the token that this command uses".hint(
                "run the command with other credentials, such as a new token from \
                 `palisade access token add`",
            )));
        }
        // An earlier attempt may have been applied although it failed.
        added = added.max(tokens.len() + gone.len() - policy.tokens().len());
        revoked = revoked.max(gone.len());
        let document = policy.document.with_tokens(tokens).map_err(|why| stop(why.explain()))?;
        let error = match client.apply_access_with_tokens(document.clone(), policy.revision).await {
            Ok(revision) => {
                return Ok(Change { policy: Policy { revision, document: document.into() }, added, revoked });
            }
            Err(error) => error,
        };
        attempt += 1;
        let now = if error.is_final() { Policy::read(client).await.ok().flatten() } else { None };
        match now {
            Some(now) if now.revision != policy.revision && attempt < ATTEMPTS => policy = now,
            now => {
                let retry = "the change may have been applied in some shards, so run the same command again";
                let may_be_applied =
                    now.is_none_or(|now| now.tokens() == document.tokens().map_or(&[][..], |it| it.all()));
                return Err(Unfinished {
                    failure: connect::change_failure(&error, "", retry),
                    may_be_applied,
                });
            }
        }
    }
}

rows! {
    struct TokenChangeJson(name: &Name, change: &Change, files: &TokenFiles) {
        name: String = name.to_string(),
        revision: u64 = change.policy.revision.0,
        added: usize = change.added,
        revoked: usize = change.revoked,
        tokens: usize = change.policy.count(name),
        in_files_of: Vec<u32> = files.nodes_of(name).map(|node| node.0).collect(),
    }

    struct TokenNameJson(name: &Name, tokens: usize, files: &TokenFiles) {
        name: String = name.to_string(),
        tokens: usize = tokens,
        in_files_of: Vec<u32> = files.nodes_of(name).map(|node| node.0).collect(),
    }
}

fn report(global: &Global, name: &Name, change: &Change, files: &TokenFiles) -> Result<u8, Failure> {
    let text = format!(
        "{}: {} added, {} revoked, {} in the policy of revision {}",
        word(name),
        change.added,
        change.revoked,
        change.policy.count(name),
        change.policy.revision
    );
    conclude(global, TokenChangeJson::new(name, change, files), text)
}

/// The token of the command, and whether its file was created just now.
fn token_of(args: &NewTokenArgs, name: &Name, policy: &Policy) -> Result<(StoredToken, bool), Failure> {
    let stored = |token: palisade_tls::Token| StoredToken::new(name.clone(), token.hash().to_bytes());
    let read = || Files::default().token(&args.file).map(stored);
    if args.existing {
        return Ok((read().map_err(IssueError::Read)?, false));
    }
    crate::commands::node::act_for(&args.file)?;
    match create_policy_token(&args.file) {
        Ok(token) => Ok((stored(token), true)),
        // Only a repetition uses the file unasked. Any other token in it may have been revoked for a reason.
        Err(IssueError::Exists(_)) => {
            read().ok().filter(|it| policy.tokens().contains(it)).map(|it| (it, false)).ok_or_else(|| {
                refused(format!("{} already exists and is never overwritten", args.file.display()).hint(
                    "choose another path, or add --existing to store the token in that file, unless \
                     that token was revoked",
                ))
            })
        }
        Err(error) => Err(error.into()),
    }
}

async fn add(global: &Global, args: &NewTokenArgs, replaces: bool) -> Result<u8, Failure> {
    let (name, client) = (parse(&args.name)?, connect::client(global)?);
    let policy = Policy::read(&client).await?.ok_or_else(|| {
        refused(
            "the cluster has no access policy to store the token in"
                .hint("run `palisade access apply` first"),
        )
    })?;
    if replaces && policy.count(&name) == 0 {
        return Err(unknown(&name, &TokenFiles::ask(&client).await?));
    }
    let (token, is_created) = token_of(args, &name, &policy)?;
    let is_repeated = policy.tokens().contains(&token);
    let edit = |tokens: &mut Vec<StoredToken>| {
        tokens.retain(|it| !replaces || it.name != name || *it == token);
        if !tokens.contains(&token) {
            tokens.push(token.clone());
        }
    };
    let change = change(&client, policy, edit).await.map_err(|Unfinished { failure, may_be_applied }| {
        if is_created && !may_be_applied {
            // The file would only stand in the way of the next attempt.
            let _ = std::fs::remove_file(&args.file);
        }
        failure
    })?;
    let files = TokenFiles::ask(&client).await?;
    if replaces {
        warn_of_files(&name, &files);
    } else if is_repeated {
        remark("the file already contains a valid token of this name, so no token was created");
    }
    advise(global, args, &name, &change, &files);
    report(global, &name, &change, &files)
}

/// Says what the new token still needs.
fn advise(global: &Global, args: &NewTokenArgs, name: &Name, change: &Change, files: &TokenFiles) {
    let may_do_something = |caller: Caller| {
        let rights = change.policy.document.rights(&caller);
        Verb::ALL
            .iter()
            .any(|&verb| rights.meet(Need::All(verb)) || (verb.has_keys() && !rights.keys(verb).is_empty()))
    };
    if !Caller::new(vec![name.clone()], None).is_ok_and(may_do_something) {
        remark(
            format!("warning: no rule gives {} a permission", word(name))
                .hint("add a rule, and run `palisade access apply`"),
        );
    }
    if !files.without_tls.is_empty() {
        remark(format!(
            "warning: TLS is off on {}, so the token works there only over loopback",
            named(files.without_tls.iter().copied())
        ));
    }
    if !global.json {
        let then = match change.policy.count(name) {
            1 => String::new(),
            _ => format!(", and then run `palisade access token revoke --old {}`", quoted(name)),
        };
        let file = quoted(&args.file.display().to_string());
        remark(format!("next: run the client with --token-file {file}{then}"));
    }
}

fn warn_of_files(name: &Name, files: &TokenFiles) {
    files.still_accepted(name).iter().for_each(|text| remark(text.context("warning")));
    files.warn_of_doubt();
}

fn unknown(name: &Name, files: &TokenFiles) -> Failure {
    files.warn_of_doubt();
    let cause = format!("the access policy has no token of {}", word(name));
    refused(match files.still_accepted(name) {
        Some(text) => cause.append(", but ").append(text),
        None => cause.hint(
            "unless the name's tokens were already revoked, check the name with `palisade access token list`",
        ),
    })
}

/// Whether any shard has a token of the name. After an interrupted revocation, shard 0 has none.
async fn is_in_any_shard(client: &Client, name: &Name) -> Result<bool, CallError> {
    for shard in all_shards(client.shards().await?) {
        if Policy::read(&client.shard(shard)).await?.is_some_and(|it| it.count(name) > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn revoke(global: &Global, name: &Name, keeps_newest: bool) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let policy = match Policy::read(&client).await? {
        Some(policy) if is_in_any_shard(&client, name).await? => policy,
        _ => return Err(unknown(name, &TokenFiles::ask(&client).await?)),
    };
    let edit = |tokens: &mut Vec<StoredToken>| {
        let kept = tokens.iter().rfind(|it| keeps_newest && it.name == *name).cloned();
        tokens.retain(|it| it.name != *name || Some(it) == kept.as_ref());
    };
    let change = change(&client, policy, edit).await.map_err(|unfinished| unfinished.failure)?;
    let files = TokenFiles::ask(&client).await?;
    warn_of_files(name, &files);
    report(global, name, &change, &files)
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let report = super::read(global).await?;
    let files = TokenFiles::ask(&connect::client(global)?).await?;
    let mut counts: BTreeMap<&Name, usize> = files.nodes.keys().map(|name| (name, 0)).collect();
    for token in report.document.iter().filter_map(|(it, _)| it.tokens()).flat_map(|it| it.all()) {
        *counts.entry(&token.name).or_default() += 1;
    }
    for (&name, &count) in &counts {
        let places = [
            (count > 0).then(|| format!("{count} in the policy")),
            files
                .nodes
                .contains_key(name)
                .then(|| format!("in the token file of {}", named(files.nodes_of(name)))),
        ];
        let places: Vec<String> = places.into_iter().flatten().collect();
        print(
            global,
            TokenNameJson::new(name, count, &files),
            format!("{}: {}", word(name), places.join("; ")),
        )?;
    }
    files.warn_of_doubt();
    say_if_none(global, counts.is_empty(), "`palisade access token add` creates a token");
    Ok(0)
}
