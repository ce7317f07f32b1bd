//! What a new policy changes: its rules and limits, and the permissions of the names that use the cluster now.

use std::cmp::Reverse;

use palisade_client::{AccessReport, Client, Document, Rights, Rule, Verb};
use palisade_types::caller::ANONYMOUS;
use palisade_types::{Diagnostic, Explain};

use super::file;
use super::live::{self, Live};
use crate::args::Global;
use crate::output::row::rows;
use crate::output::{remark, word};

/// The most names in the text. `--json` has all.
const NAMES_SHOWN: usize = 20;
/// The most prefixes in one phrase.
const PREFIXES_SHOWN: usize = 3;

#[derive(Default)]
pub(super) struct Change {
    added: Vec<String>,
    removed: Vec<String>,
    /// The most severe first. `None` if the live names are unknown.
    losses: Option<Vec<Loss>>,
}

struct Loss {
    live: Live,
    is_total: bool,
    what: String,
}

rows! {
    pub(super) struct ChangeJson(change: &Change) {
        /// The rules and limits that the file adds, each as one line of text.
        added: Vec<String> = change.added.clone(),
        /// The rules and limits that the file removes.
        removed: Vec<String> = change.removed.clone(),
        /// The live names that lose permissions. Null if the command could not check that.
        losses: Option<Vec<LossJson>> = change.losses.as_ref().map(|all| all.iter().map(LossJson::new).collect()),
    }

    struct LossJson(loss: &Loss) {
        name: String = loss.live.caller.name().to_string(),
        sessions: u64 = loss.live.sessions,
        loses: String = loss.what.clone(),
    }
}

impl Change {
    pub(super) fn between(present: &AccessReport, new: &Document) -> Change {
        let before = present.document.as_ref().map(|(old, _)| file::entries(old)).unwrap_or_default();
        let after = file::entries(new);
        let only_in =
            |one: &[String], other: &[String]| one.iter().filter(|it| !other.contains(it)).cloned().collect();
        Change { added: only_in(&after, &before), removed: only_in(&before, &after), losses: None }
    }

    pub(super) async fn find_losses(
        &mut self,
        global: &Global,
        client: &Client,
        present: &AccessReport,
        new: &Document,
    ) {
        let old = present.document.as_ref().map(|(old, _)| &**old);
        // Rules only allow, so nobody loses anything while all of them stay.
        let live = match old.is_some_and(|old| old.rules().iter().all(|rule| new.rules().contains(rule))) {
            true => Some(Vec::new()),
            false => live::names(global, client).await,
        };
        self.losses = live.map(|live| losses(live, old, new));
    }

    pub(super) fn say(&self) {
        self.lines().iter().for_each(remark);
    }

    fn lines(&self) -> Vec<Diagnostic> {
        let mut lines: Vec<_> = self.removed.iter().map(|entry| "- ".append(entry)).collect();
        lines.extend(self.added.iter().map(|entry| "+ ".append(entry)));
        let losses = self.losses.as_deref().unwrap_or_default();
        lines.extend(losses.iter().take(NAMES_SHOWN).map(|Loss { live, what, .. }| {
            let has = match live.sessions {
                0 => "is connected".to_owned(),
                1 => "has 1 session".to_owned(),
                count => format!("has {count} sessions"),
            };
            format!("warning: {} {has}, and loses {what}", word(live.caller.name())).into()
        }));
        if losses.len() > NAMES_SHOWN {
            let count = losses.len();
            lines
                .push(format!("warning: {count} live names lose permissions").hint("add --json to list all"));
        }
        lines
    }
}

fn losses(live: Vec<Live>, old: Option<&Document>, new: &Document) -> Vec<Loss> {
    let open = Document::new(vec![Rule::new(&["*", ANONYMOUS], Verb::ALL, &[""])], Vec::new());
    let old = old.unwrap_or_else(|| open.as_ref().expect("a valid rule"));
    let loss = |live: Live| {
        let (before, after) = (old.rights(&live.caller), new.rights(&live.caller));
        let lost = lost(&before, &after)?;
        let is_total = Verb::ALL.iter().all(|verb| after.keys(*verb).is_empty());
        Some(Loss { live, is_total, what: if is_total { "all permissions".to_owned() } else { lost } })
    };
    let mut losses: Vec<_> = live.into_iter().filter_map(loss).collect();
    losses.sort_by_key(|loss| Reverse((loss.is_total, loss.live.sessions)));
    losses
}

/// The permissions that are gone, if any. Those that are gone for the same keys share a phrase.
fn lost(before: &Rights, after: &Rights) -> Option<String> {
    let mut phrases: Vec<(Vec<String>, String)> = Vec::new();
    for &verb in Verb::ALL {
        let left = after.keys(verb);
        let gone: Vec<_> = before.keys(verb).iter().filter(|prefix| !left.covers(prefix)).collect();
        let kept: Vec<_> =
            left.iter().filter(|prefix| gone.iter().any(|it| prefix.starts_with(it))).collect();
        let except = if kept.is_empty() { String::new() } else { format!(" except {}", listed(&kept)) };
        let keys = match gone[..] {
            [] => continue,
            _ if !verb.has_keys() => String::new(),
            [""] => format!(" for all keys{except}"),
            _ => format!(" for {}{except}", listed(&gone)),
        };
        match phrases.iter_mut().find(|(_, known)| *known == keys) {
            Some((verbs, _)) => verbs.push(format!("`{verb}`")),
            None => phrases.push((vec![format!("`{verb}`")], keys)),
        }
    }
    let phrases: Vec<_> = phrases.into_iter().map(|(verbs, keys)| verbs.join(", ") + &keys).collect();
    (!phrases.is_empty()).then(|| phrases.join("; "))
}

fn listed(prefixes: &[&str]) -> String {
    let shown: Vec<_> = prefixes.iter().take(PREFIXES_SHOWN).map(|prefix| format!("{prefix:?}")).collect();
    match prefixes.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use palisade_client::Caller;
    use palisade_types::Name;

    use super::*;

    fn live(names: &[&str], sessions: u64) -> Live {
        let names = names.iter().map(|name| Name::new(name).unwrap()).collect();
        Live { caller: Caller::new(names, None).unwrap(), sessions }
    }

    fn policy(who: &str, may: &[Verb], keys: &[&str]) -> Document {
        Document::new(vec![Rule::new(&[who], may, keys)], Vec::new()).unwrap()
    }

    #[test]
    fn a_client_loses_what_none_of_its_names_keeps() {
        let (both, old) =
            ([Verb::Read, Verb::Lock], policy("cn:a", &[Verb::Read, Verb::Lock], &["a/", "b/"]));
        let lost =
            |old, new: Document| losses(vec![live(&["uri:a", "cn:a"], 1)], old, &new).pop().map(|it| it.what);
        assert_eq!(lost(Some(&old), policy("uri:*", &both, &[""])), None);
        for (old, new, what) in [
            (Some(&old), policy("cn:b", &both, &["a/", "b/"]), "all permissions"),
            (Some(&old), policy("cn:a", &both, &["a/"]), r#"`read`, `lock` for "b/""#),
            (
                Some(&old),
                policy("cn:a", &[Verb::Read], &["a/x/", "b/"]),
                r#"`read` for "a/" except "a/x/"; `lock` for "a/", "b/""#,
            ),
            (
                None,
                policy("cn:{team}", &both, &["{team}/"]),
                r#"`read`, `lock` for all keys except "a/"; `put`, `operate` for all keys; `members`, `backup`, `access`, `delegate`"#,
            ),
        ] {
            assert_eq!(lost(old, new).as_deref(), Some(what));
        }
    }

    #[test]
    fn of_many_names_those_that_lose_most_are_shown() {
        let mut names: Vec<_> = (0..10_000).map(|n| live(&[&format!("cn:{n}")], n)).collect();
        names.push(live(&["token:cut"], 0));
        let losses =
            losses(names, Some(&policy("*", &[Verb::Lock], &[""])), &policy("cn:*", &[Verb::Lock], &["a/"]));
        let lines = Change { losses: Some(losses), ..Change::default() }.lines();
        assert_eq!(lines.len(), NAMES_SHOWN + 1);
        assert_eq!(lines[0].message(), "warning: token:cut is connected, and loses all permissions");
        assert!(
            lines[1].to_string().contains("cn:9999 has 9999 sessions")
                && lines[NAMES_SHOWN].to_string().contains("10001 live names")
        );
    }
}
