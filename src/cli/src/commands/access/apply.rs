//! `palisade access apply`: replaces the rules and limits.

use std::path::Path;

use palisade_client::{AccessReport, Need, Revision, Verb};
use palisade_types::Explain;

use super::base::{Base, in_force};
use super::change::{Change, ChangeJson};
use super::file;
use crate::args::Global;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::row::{Brief, merged};
use crate::output::{conclude, remark};

pub(super) async fn run(
    global: &Global,
    path: &Path,
    if_revision: Option<Revision>,
    dry_run: bool,
) -> Result<u8, Failure> {
    let (mut document, text) = file::read(path)?;
    let (base, client) = (Base::of(path, &text), connect::client(global)?);
    let before = client.whoami().await?.value;
    // Without the present policy, the cluster accepts only a retry, whose first attempt may have removed the permission.
    let present = match client.access().await.map(|answer| answer.value) {
        Ok(present) if if_revision.is_none_or(|expected| expected == present.revision) => Some(present),
        Ok(AccessReport { revision, .. }) if dry_run => {
            let why =
                format!("the access policy has revision {revision}, not {}", if_revision.unwrap_or_default());
            return Err(Failure::new(
                exit::REFUSED,
                why.hint("check the current policy with `palisade access show`"),
            ));
        }
        Err(error) if dry_run || !error.is_not_allowed() => return Err(error.into()),
        _ => None,
    };
    let expected = if_revision.unwrap_or(present.as_ref().unwrap_or(&before).revision);
    let mut change = Change::default();
    if let Some(present) = &present {
        change = Change::between(present, &document);
        if let Some(why) = base.conflict(present, &document).filter(|_| if_revision.is_none()) {
            change.say();
            return Err(Failure::new(exit::REFUSED, why.context("not applied")));
        }
        let origin = base.origin(present, &document);
        document = document.with_origin(origin);
    }
    if !document.rights(&before.caller).meet(Need::All(Verb::Access)) {
        remark(format!(
            "warning: this policy does not give {} the `access` permission, which is needed to replace it; \
             the `admins` in palisade.toml can always replace it",
            before.caller
        ));
    }
    let shards = client.shards().await?;
    // A hung node delays the search for live names, and must not delay a revocation.
    let (applied, ()) = tokio::join!(
        async {
            if dry_run {
                Ok(expected)
            } else {
                client.apply_access_with_tokens(document.clone(), expected).await
            }
        },
        async {
            if let Some(present) = &present {
                change.find_losses(global, &client, present, &document).await;
            }
        },
    );
    if !global.json {
        change.say();
    }
    let some = if shards > 1 { " in some shards" } else { "" };
    let retry = format!("the policy may have been applied{some}. Retry with --if-revision {expected}");
    let revision = applied.map_err(|error| connect::change_failure(&error, "", &retry))?;
    let changed = !dry_run && revision != before.revision;
    let all = if shards > 1 { format!("; all {shards} shards have it now") } else { String::new() };
    let text = match dry_run {
        true => format!("not applied (dry run): {}", in_force(revision)),
        false => format!("{}: {}{all}", if changed { "applied" } else { "unchanged" }, in_force(revision)),
    };
    conclude(global, merged(Brief::Applied { revision: revision.0, changed }, ChangeJson::new(&change)), text)
}
