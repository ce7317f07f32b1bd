//! `palisade access`: shows, checks, applies and tests the access document.

mod apply;
mod base;
mod change;
mod file;
mod gaps;
mod live;
mod overrides;
mod tags;
mod token;
mod token_change;
mod token_files;

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use palisade_client::{AccessReport, Caller, Client, Document, Need, Revision, Rule, Verb};
use palisade_types::caller::{ANONYMOUS, NAME_KINDS};
use palisade_types::shards::all_shards;
use palisade_types::{Explain, Name};

pub(crate) use self::base::in_force;
use self::token::TokenVerb;
use crate::args::Global;
use crate::connect;
use crate::connect::advice;
use crate::connect::shards::{self, Access};
use crate::exec::hold::check_name;
use crate::exit::{self, Failure};
use crate::output::row::{Brief, rows};
use crate::output::{conclude, print, remark, word};

#[derive(Args, Debug)]
pub(crate) struct AccessArgs {
    #[command(subcommand)]
    pub(crate) verb: AccessVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum AccessVerb {
    /// Print the access policy, in the format that `apply` reads.
    Show,
    /// Validate a policy file. You do not need a running cluster.
    Check {
        /// The policy file in TOML, or `-` for stdin.
        file: PathBuf,
    },
    /// Replace the access policy.
    ///
    /// The cluster then rejects every request that the new policy does not allow. The command prints the added and
    /// removed rules and limits to stderr, and warns of each live name that loses permissions. It refuses a file that
    /// could undo a change that you have not seen.
    Apply {
        /// The policy file in TOML, or `-` for stdin.
        file: PathBuf,
        /// Replace the policy only if it has this revision, whoever changed it last.
        ///
        /// Use 0 to require that the cluster has no policy yet.
        #[arg(long, value_name = "N")]
        if_revision: Option<u64>,
        /// Show what would change, and apply nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Show whether a client has a permission, and which rule decides.
    ///
    /// The command also prints the quotas of the client and of the key to stderr.
    Test(AccessTestArgs),
    /// Print the names that this client is authenticated as.
    Whoami,
    /// Add, rotate, revoke or list the tokens that are stored in the access policy.
    #[command(subcommand)]
    Token(TokenVerb),
}

#[derive(Args, Debug)]
pub(crate) struct AccessTestArgs {
    /// Test the client with this name, such as cn:reports. Repeat the option if the client has several names.
    #[arg(long = "as", value_name = "NAME", required = true)]
    pub(crate) who: Vec<String>,
    /// The permission to test.
    #[arg(value_name = "PERMISSION", value_parser = verbs())]
    pub(crate) verb: Verb,
    /// The key [default: all keys].
    pub(crate) key: Option<String>,
    /// Test this policy file, without a cluster [default: the cluster's current policy].
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}

fn verbs() -> impl TypedValueParser<Value = Verb> {
    let words = PossibleValuesParser::new(Verb::ALL.iter().map(|verb| verb.word()));
    words.try_map(|word| Verb::parse(&word).ok_or("unknown permission"))
}

pub(crate) async fn run(global: &Global, args: AccessArgs) -> Result<u8, Failure> {
    match args.verb {
        AccessVerb::Show => show(global, &read(global).await?),
        AccessVerb::Check { file } => summary(global, &file::read(&file)?.0),
        AccessVerb::Apply { file, if_revision, dry_run } => {
            apply::run(global, &file, if_revision.map(Revision), dry_run).await
        }
        AccessVerb::Test(args) => test(global, &args).await,
        AccessVerb::Whoami => whoami(global).await,
        AccessVerb::Token(verb) => token::run(global, verb).await,
    }
}

/// That of shard 0, which decides.
async fn read(global: &Global) -> Result<AccessReport, Failure> {
    let client = connect::client(global)?;
    let report = client.access().await?.value;
    if shards::are_several(&client).await {
        warn_of_differences(&client).await?;
    }
    Ok(report)
}

async fn warn_of_differences(client: &Client) -> Result<(), Failure> {
    let read = |shard| {
        let client = client.shard(shard);
        async move { (shard, Access::read(&client).await) }
    };
    let mut all = Vec::new();
    for (shard, access) in shards::each(all_shards(client.shards().await?).map(read)).await? {
        match access {
            Ok(access) => all.push((shard, access)),
            Err(error) => {
                remark(advice::text(&error).context(format!(
                    "warning: cannot check whether shard {shard} has the same access policy"
                )))
            }
        }
    }
    shards::differing_access(&all).iter().for_each(|it| remark(it.context("warning")));
    Ok(())
}

rows! {
    struct PolicyJson(report: &AccessReport) {
        revision: u64 = report.document.as_ref().map_or(0, |_| report.revision.0),
        name: Option<String> = report.document.as_ref().map(|(_, by)| by.name.to_string()),
        from: Option<String> = report.document.as_ref().and_then(|(_, by)| by.from.as_deref()).map(String::from),
        document: Option<file::DocumentJson> = report.document.as_ref().map(|(it, _)| file::DocumentJson::new(it)),
    }
}

fn show(global: &Global, report: &AccessReport) -> Result<u8, Failure> {
    let mut text = format!("# {}", in_force(report.revision));
    if let Some((document, by)) = &report.document {
        text += &format!(", applied by {}\n\n{}", word(&by.name), file::to_toml(document));
    }
    conclude(global, PolicyJson::new(report), text)
}

fn summary(global: &Global, document: &Document) -> Result<u8, Failure> {
    let (rules, limits) = (document.rules().len(), document.limits().len());
    if !document.rules().iter().any(|rule| rule.may.contains(&Verb::Access)) {
        remark(
            "no rule grants the `access` permission, so only the `admins` in palisade.toml could replace this policy",
        );
    }
    conclude(global, Brief::Policy { rules, limits }, format!("valid; rules: {rules}, limits: {limits}"))
}

/// The client that the values of an option describe.
pub(super) fn caller(option: &str, names: &[String]) -> Result<Caller, Failure> {
    let name = |text: &String| {
        if names != [ANONYMOUS] && !NAME_KINDS.iter().any(|kind| text.starts_with(kind)) {
            return Err(
                format!("the name {text:?} has no kind").hint("begin it with uri:, dns:, cn: or token:")
            );
        }
        Name::new(text).map_err(|error| error.to_string().into())
    };
    let names = names.iter().map(name).collect::<Result<_, _>>();
    let caller = names.and_then(|names| Caller::new(names, None).map_err(|error| error.explain()));
    caller.map_err(|why| Failure::usage(why.context(option)))
}

async fn test(global: &Global, args: &AccessTestArgs) -> Result<u8, Failure> {
    let (caller, verb) = (caller("--as", &args.who)?, args.verb);
    let need = match &args.key {
        Some(key) if verb.has_keys() => check_name("KEY", key).map(|()| Need::Key(verb, key))?,
        Some(_) => {
            return Err(Failure::usage(
                format!("the permission `{verb}` applies to the whole cluster, not to a key")
                    .hint("omit the key"),
            ));
        }
        None => Need::All(verb),
    };
    let document = match &args.file {
        Some(path) => Some(file::read(path)?.0.into()),
        None => read(global).await?.document.map(|(document, _)| document),
    };
    let verdict = |allowed: bool, rule: Option<usize>, text: String| {
        print(global, Brief::Permission { allowed, rule }, text)?;
        Ok(if allowed { 0 } else { exit::NOT_ALLOWED })
    };
    let Some(document) = document else {
        return verdict(true, None, format!("allowed: there is {}", in_force(Revision(0))));
    };
    if !global.json {
        remark_on_quotas(&document, &caller, args.key.as_deref());
    }
    // Rules only allow, so each can be judged alone.
    let allows = |rule: &Rule| {
        Document::new(vec![rule.clone()], Vec::new()).is_ok_and(|alone| alone.rights(&caller).meet(need))
    };
    if let Some((rule, number)) = document.rules().iter().zip(1..).find(|(rule, _)| allows(rule)) {
        return verdict(true, Some(number), format!("allowed by rule {number}:\n{}", file::rule_toml(rule)));
    }
    let admins = if verb == Verb::Access { "; the `admins` in palisade.toml need no rule" } else { "" };
    let mut text = format!("not allowed: no rule gives {caller} {need}{admins}");
    for (rule, number) in document.rules().iter().zip(1..) {
        if allows(&Rule::new(&rule.who, &rule.may, &rule.keys)) {
            text += &format!("\nrule {number} excepts this client:\n{}", file::rule_toml(rule));
        }
    }
    verdict(false, None, text)
}

/// Says which values apply where several limits overlap.
fn remark_on_quotas(document: &Document, caller: &Caller, key: Option<&str>) {
    let own = (format!("of {caller}"), document.bounds_of(caller.names()));
    let prefixes = key.into_iter().flat_map(|key| document.accounts_over(key));
    let shared = prefixes.map(|prefix| (format!("under {prefix:?}"), document.bounds_under(prefix)));
    for (whose, bounds) in [own].into_iter().chain(shared).filter(|(_, it)| *it != Default::default()) {
        remark(format!("quotas {whose}: {}", file::quotas(&bounds)));
    }
}

async fn whoami(global: &Global) -> Result<u8, Failure> {
    let answer = connect::client(global)?.whoami().await?;
    let AccessReport { caller, revision, .. } = answer.value;
    let names: Vec<&str> = caller.names().iter().map(|name| name.as_str()).collect();
    let from = caller.address().map(|address| address.as_str());
    let mut lines: Vec<String> = names.iter().map(|name| format!("name   {name}")).collect();
    lines.extend(from.map(|from| format!("from   {from}")));
    lines.extend([format!("admin  {}", if caller.is_admin() { "yes" } else { "no" }), in_force(revision)]);
    let row = Brief::Caller { names, from, admin: caller.is_admin(), revision: revision.0 };
    conclude(global, row, lines.join("\n"))
}
