//! `palisade access token`: changes and lists the tokens that are stored in the access policy.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use palisade_client::{Caller, Client, Need, StoredToken, Verb};
use palisade_tls::issue::{IssueError, create_policy_token};
use palisade_tls::{Files, token_name};
use palisade_types::doubt::named;
use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, Name};

use super::token_change::{Change, Edit, Policy, Revokes, Unfinished, change};
use super::token_files::TokenFiles;
use crate::args::Global;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::row::rows;
use crate::output::{conclude, print, remark, say_if_none, word};
use crate::process::shell::quoted;

#[derive(Subcommand, Debug)]
pub(crate) enum TokenVerb {
    /// Create a token that all nodes accept.
    ///
    /// The name's other tokens stay valid. To rotate without a gap, add a token, give it to the clients, and run
    /// `revoke --old`.
    Add(NewTokenArgs),
    /// Create a token, and immediately revoke the name's other tokens.
    Rotate(NewTokenArgs),
    /// Revoke the tokens of a name, also those in token files, and close their connections.
    Revoke {
        /// The client's name, with or without `token:`.
        name: String,
        /// Keep the name's newest token.
        #[arg(long)]
        old: bool,
    },
    /// List the names that have tokens, in the policy or in a node's token file.
    List,
}

#[derive(Args, Debug)]
pub(crate) struct NewTokenArgs {
    /// The client's name, which becomes token:NAME.
    pub(crate) name: String,
    /// The file to write the token to. The file is never overwritten.
    pub(crate) file: PathBuf,
    /// Store the token that FILE already contains, instead of creating one.
    #[arg(long)]
    pub(crate) existing: bool,
}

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

fn report(global: &Global, edit: &Edit<'_>, change: &Change, files: &TokenFiles) -> Result<u8, Failure> {
    let name = edit.name;
    let is_overruled = edit.revokes.is_some() && change.overrules;
    if let Some(why) = files.listing(name).filter(|_| edit.revokes.is_some() && !is_overruled) {
        return Err(refused(why.context(format!("revoked only the tokens of {} in the policy", word(name))).hint(
            "delete the name's lines from the `tokens` file of every node. The policy overrules those files only \
             while it has room",
        )));
    }
    let in_files = match is_overruled && files.nodes.contains_key(name) {
        true => "; the name's lines in token files no longer count",
        false => "",
    };
    let text = format!(
        "{}: {} added, {} revoked, {} in the policy of revision {}{in_files}",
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
        Err(IssueError::Exists(_)) => read()
            .ok()
            .filter(|it| policy.tokens().contains(it))
            .map(|it| (it, false))
            .ok_or_else(|| exists(args)),
        Err(error) => Err(error.into()),
    }
}

fn exists(args: &NewTokenArgs) -> Failure {
    refused(format!("{} already exists and is never overwritten", args.file.display()).hint(
        "choose another path, or add --existing to store the token in that file, unless that token was revoked",
    ))
}

async fn add(global: &Global, args: &NewTokenArgs, replaces: bool) -> Result<u8, Failure> {
    let (name, client) = (parse(&args.name)?, connect::client(global)?);
    let policy = Policy::read(&client).await?.ok_or_else(|| {
        refused(
            "the cluster has no access policy to store the token in"
                .hint("run `palisade access apply` first"),
        )
    })?;
    if replaces && let Some(files) = lacking(&client, &name).await? {
        return Err(refused(unknown(&name, &files)));
    }
    let (token, is_created) = token_of(args, &name, &policy)?;
    let is_repeated = policy.tokens().contains(&token);
    let repeats_rotation = replaces && is_repeated && !args.existing;
    if repeats_rotation && policy.count(&name) > 1 {
        return Err(exists(args));
    }
    let revokes = replaces.then_some(Revokes::Others);
    let edit = Edit { name: &name, adds: Some(token), revokes };
    let change = change(&client, policy, &edit).await.map_err(|Unfinished { failure, may_be_applied }| {
        if is_created && !may_be_applied {
            // The file would only stand in the way of the next attempt.
            let _ = std::fs::remove_file(&args.file);
        }
        failure
    })?;
    if repeats_rotation {
        let why = format!("the token in {} is not new, and stays valid", args.file.display());
        return Err(refused(
            why.hint("choose a new path. If you are repeating an interrupted rotation, it is complete"),
        ));
    }
    let files = TokenFiles::ask(&client).await?;
    if is_repeated && !replaces {
        remark("the file already contains a valid token of this name, so no token was created");
    }
    advise(global, args, &name, &change, &files);
    report(global, &edit, &change, &files)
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

fn unknown(name: &Name, files: &TokenFiles) -> Diagnostic {
    let cause = format!("the cluster has no token of {}", word(name));
    files.doubt.iter().fold(cause.explain(), |cause, doubt| cause.append(", but ").append(doubt)).hint(
        "unless the name's tokens were already revoked, check the name with `palisade access token list`",
    )
}

/// The token files, if neither they nor any shard has a token of the name. An interrupted revocation leaves none in
/// shard 0.
async fn lacking(client: &Client, name: &Name) -> Result<Option<TokenFiles>, Failure> {
    for shard in all_shards(client.shards().await?) {
        if Policy::read(&client.shard(shard)).await?.is_some_and(|it| it.count(name) > 0) {
            return Ok(None);
        }
    }
    // The files are usually alike, and another node may hang.
    let nearest = client.host_status().await.ok().and_then(|host| host.file_tokens);
    if nearest.is_some_and(|(names, _)| names.contains(name)) {
        return Ok(None);
    }
    Ok(Some(TokenFiles::ask(client).await?).filter(|files| !files.nodes.contains_key(name)))
}

async fn revoke(global: &Global, name: &Name, keeps_newest: bool) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let policy = Policy::read(&client).await?.ok_or_else(|| {
        refused("the cluster has no access policy to record a revocation in".hint(
            "delete the name's lines from the `tokens` file of every node, or run `palisade access apply` first",
        ))
    })?;
    let revokes = Some(if keeps_newest { Revokes::AllButNewest } else { Revokes::Others });
    let edit = Edit { name, adds: None, revokes };
    let unconfirmed = lacking(&client, name).await?;
    if let Some(files) = unconfirmed.as_ref().filter(|files| files.doubt.is_none()) {
        return Err(refused(unknown(name, files)));
    }
    if keeps_newest && policy.count(name) == 0 {
        let why = format!("the access policy has no token of {} to keep", word(name));
        return Err(refused(
            why.hint("first run `palisade access token add`, or omit --old to revoke all tokens"),
        ));
    }
    let change = change(&client, policy, &edit).await.map_err(|unfinished| unfinished.failure)?;
    match unconfirmed {
        // The name is revoked in case a silent node lists it, but it may just as well be misspelled.
        Some(files) if change.overrules => Err(refused(
            unknown(name, &files).append(". Any token that such a file lists for the name is revoked"),
        )),
        _ => report(global, &edit, &change, &TokenFiles::ask(&client).await?),
    }
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let report = super::read(global).await?;
    let files = TokenFiles::ask(&connect::client(global)?).await?;
    let mut counts: BTreeMap<&Name, usize> = files.nodes.keys().map(|name| (name, 0)).collect();
    for token in report.document.iter().filter_map(|(it, _)| it.tokens()).flat_map(|it| it.all()) {
        *counts.entry(&token.name).or_default() += 1;
    }
    let overruled = report.document.as_ref().and_then(|(it, _)| it.overruled());
    for (&name, &count) in &counts {
        let revoked = if overruled.is_some_and(|it| it.names.contains(name)) { "revoked " } else { "" };
        let places = [
            (count > 0).then(|| format!("{count} in the policy")),
            files
                .nodes
                .contains_key(name)
                .then(|| format!("{revoked}in the token file of {}", named(files.nodes_of(name)))),
        ];
        let places: Vec<String> = places.into_iter().flatten().collect();
        print(
            global,
            TokenNameJson::new(name, count, &files),
            format!("{}: {}", word(name), places.join("; ")),
        )?;
    }
    files.doubt.iter().for_each(|why| remark(why.context("warning")));
    say_if_none(global, counts.is_empty(), "`palisade access token add` creates a token");
    Ok(0)
}
