//! `palisade why`: who holds a key, what that holder waits for, and so on. Also how other commands report deadlocks.

use std::collections::BTreeSet;

use palisade_client::views::KeyView;
use palisade_client::{
    Client, Deadlock, DeadlockLink, Grant, Mode, SessionId, ShardId, Standing, Wait, Why, WhyHolder, WhyStep,
};
use palisade_types::{Diagnostic, Explain};

use super::lookalikes::Lookalikes;
use super::reads::{self, say_how};
use crate::args::{DescribeArgs, Global};
use crate::exit::Failure;
use crate::output::row::rows;
use crate::output::stored::out_of_service;
use crate::output::{Output, span, word};

/// `status` shows at most this many deadlocks, and `why` looks for drains and pauses in as many keys.
const SHOWN_MAX: usize = 10;
/// Keys that are deeper in the chain are indented no further.
const DEPTH_MAX: usize = 8;

/// Advice for a key that may be misspelled.
pub(super) const FIND_A_KEY: &str = "to find a key by part of its name, run `palisade locks --search TEXT`";

pub(crate) async fn run(global: &Global, args: &DescribeArgs) -> Result<u8, Failure> {
    let client = reads::client(global, args.how)?;
    let answer = client.why(&args.key).await?;
    let mut notes = Vec::new();
    for step in answer.value.steps.iter().take(SHOWN_MAX).filter(|_| !global.json) {
        notes.extend(notes_on(&client, &step.key).await.into_iter().flatten());
    }
    let mut out = Output::new(global.json);
    say_how(&mut out, answer.read, &mut None)?;
    out.line(WhyJson::new(&answer.value), || why_text(&answer.value, notes))?;
    out.flush()?;
    if answer.value.steps.iter().all(|step| step.holders.is_empty()) {
        Lookalikes::new(global, &client).say_if_value(&args.key).await;
    }
    Ok(0)
}

/// A line for an unknown key, for the pause of a job, and for each drained place of a pool.
async fn notes_on(client: &Client, key: &str) -> Option<Vec<String>> {
    let description = client.describe(key).await.ok()?.value;
    if description.class.is_none() {
        return Some(vec![
            "".hint(format!("the cluster has no record of {}; {FIND_A_KEY}", word(key))).lines(),
        ]);
    }
    let view = KeyView::read(client, &description, 1).await.ok()?;
    Some(out_of_service(&view).map(|(what, how)| format!("{}: {what} {how}", word(key))).collect())
}

/// The certain and the possible deadlocks in these shards. They are not known if a leader does not answer, or
/// if the client may read no key.
pub(crate) async fn deadlocks_in(client: &Client, shards: &[ShardId]) -> Option<[Vec<Deadlock>; 2]> {
    if shards.is_empty() {
        return None;
    }
    client.waits_in(shards).await.ok().map(|graph| graph.value.certain_and_possible_deadlocks().into())
}

/// What `status` says about deadlocks of one kind.
pub(crate) fn reports(deadlocks: &[Deadlock]) -> impl Iterator<Item = Diagnostic> {
    let others = |next| format!("and {} more {}s", deadlocks.len() - SHOWN_MAX, kind(next)).into();
    deadlocks.iter().take(SHOWN_MAX).map(deadlock_text).chain(deadlocks.get(SHOWN_MAX).map(others))
}

fn kind(deadlock: &Deadlock) -> &'static str {
    if deadlock.is_certain { "deadlock" } else { "possible deadlock" }
}

fn who(owner: Option<&str>, session: SessionId) -> String {
    match owner {
        Some(summary) if session == SessionId::default() => summary.to_owned(),
        Some(owner) => format!("{owner} (session {session})"),
        None => format!("session {session}"),
    }
}

fn is_reservation(grant: &Grant) -> bool {
    grant.session == SessionId::default()
}

fn deadlock_text(deadlock: &Deadlock) -> Diagnostic {
    let link = |DeadlockLink { grant, wait, .. }: &DeadlockLink| {
        let holder = who(grant.owner.as_deref(), grant.session);
        let waits = if wait.blocks { "waits" } else { "may be waiting" };
        format!("\n  {holder} holds {} and {waits} for {}", word(&grant.key), word(&wait.key))
    };
    let links: String = deadlock.links.iter().map(link).collect();
    let hint = if deadlock.is_certain {
        format!(
            "to end the deadlock, stop one of these processes and wait for its TTL, or take a lock away with the \
             command below. The old holder may keep running without the lock:\n  {}",
            deadlock.command()
        )
    } else {
        "a holder may just be slow while another thread or process waits. Check whether the holders are making \
         progress".to_owned()
    };
    format!("{} for {}:{links}", kind(deadlock), span(deadlock.for_ms())).hint(hint)
}

/// The nearest holder from which the chain leads to no other key.
fn end_of_chain(why: &Why) -> Option<&WhyHolder> {
    why.steps.iter().find_map(|step| {
        step.holders.iter().find(|holder| holder.waits.iter().all(|wait| wait.key == step.key))
    })
}

/// The chain as a tree, and what follows from it.
fn why_text(why: &Why, notes: Vec<String>) -> String {
    let mut tree =
        Tree { why, lines: Vec::new(), path: Vec::new(), shown: BTreeSet::new(), has_cycle: false };
    why.steps.first().into_iter().for_each(|step| tree.step(step));
    let Tree { mut lines, has_cycle, .. } = tree;
    lines.extend(notes);
    if why.more {
        lines.push(
            "Some waits may be missing: there are too many to list, a shard is down or not upgraded, or you \
             lack permission to read some keys."
                .to_owned(),
        );
    }
    let holders = || why.steps.iter().flat_map(|step| &step.holders);
    let verdict = if let Some(deadlock) = why.deadlock.as_ref().or(why.possible_deadlock.as_ref()) {
        deadlock_text(deadlock)
    } else if has_cycle {
        "These waits form a cycle, but a holder may still continue, for example in another thread. If nothing \
         moves, run this command again in a minute."
            .into()
    } else if let Some(dead) = holders().find(|holder| holder.grant.standing == Standing::Quarantined) {
        let session = dead.grant.session;
        "".hint(format!(
            "once that process is dead, run: palisade report-dead --session {session} --evidence TEXT"
        ))
    } else if let Some(last) = end_of_chain(why).filter(|last| is_reservation(&last.grant)) {
        let key = word(&last.grant.key);
        "".hint(format!(
            "if the reservation is no longer needed, run: palisade unreserve {key} --reservation ID"
        ))
    } else if let Some(last) = end_of_chain(why) {
        let holder = who(last.grant.owner.as_deref(), last.grant.session);
        "".hint(format!("no lock is known to block {holder}; if it takes too long, check that process"))
    } else {
        return lines.join("\n");
    };
    format!("{}\n\n{}", lines.join("\n"), verdict.lines())
}

struct Tree<'a> {
    why: &'a Why,
    lines: Vec<String>,
    /// The keys from the root to the present step.
    path: Vec<&'a str>,
    shown: BTreeSet<&'a str>,
    has_cycle: bool,
}

impl<'a> Tree<'a> {
    fn say(&mut self, extra: usize, text: &str) {
        let indent = 4 * self.path.len().saturating_sub(1).min(DEPTH_MAX) + extra;
        self.lines.push(format!("{:indent$}{text}", ""));
    }

    fn step(&mut self, step: &'a WhyStep) {
        self.path.push(&step.key);
        self.shown.insert(&step.key);
        let waiting = match step.waiting {
            0 => String::new(),
            waiting => format!("; {waiting} waiting"),
        };
        if step.holders.is_empty() {
            self.say(0, &format!("{} is not held{waiting}", word(&step.key)));
        }
        for WhyHolder { grant, waits, .. } in &step.holders {
            self.say(0, &format!("{}{waiting}", grant_text(grant)));
            if waits.is_empty() && grant.standing == Standing::Live && !is_reservation(grant) {
                self.say(
                    2,
                    if self.why.more {
                        "the holder has no known waits"
                    } else {
                        "the holder is not waiting for a lock"
                    },
                );
            }
            waits.iter().for_each(|wait| self.wait(grant, wait));
        }
        self.path.pop();
    }

    fn wait(&mut self, grant: &Grant, wait: &'a Wait) {
        let waiter = match (wait.blocks, wait.owner == grant.owner) {
            (false, false) => {
                format!("a process that it started, {},", who(wait.owner.as_deref(), wait.session))
            }
            (false, true) => "the same session, perhaps in another thread,".to_owned(),
            (true, true) => "the holder".to_owned(),
            (true, false) => format!("a command under it, {},", who(wait.owner.as_deref(), wait.session)),
        };
        let above = if self.shown.contains(wait.key.as_str()) { " (see above)" } else { "" };
        self.say(2, &format!("{waiter} has waited {} for {}{above}", span(wait.waited_ms), word(&wait.key)));
        // Threads that take turns at one key are no cycle.
        let is_same_key = self.path.last() == Some(&wait.key.as_str());
        self.has_cycle |= self.path.contains(&wait.key.as_str()) && (wait.blocks || !is_same_key);
        let why = self.why;
        if let Some(next) = why.steps.iter().find(|step| step.key == wait.key && above.is_empty()) {
            self.step(next);
        }
    }
}

fn grant_text(grant: &Grant) -> String {
    let how = if grant.mode == Mode::Shared { "shared" } else { "held" };
    let standing = match grant.standing {
        Standing::Live => "",
        Standing::Ending => ", whose session has ended",
        Standing::Quarantined => ", in quarantine",
    };
    let holder = who(grant.owner.as_deref(), grant.session);
    format!(
        "{} is {how} by {holder} for {}, epoch {}{standing}",
        word(&grant.key),
        span(grant.held_ms),
        grant.epoch
    )
}

rows! {
    struct WhyJson(why: &Why) {
        steps: Vec<StepJson> = why.steps.iter().map(StepJson::new).collect(),
        deadlock: Option<DeadlockJson> = why.deadlock.as_ref().map(DeadlockJson::new),
        possible_deadlock: Option<DeadlockJson> = why.possible_deadlock.as_ref().map(DeadlockJson::new),
        more: bool = why.more,
    }

    struct StepJson(step: &WhyStep) {
        key: String = step.key.to_string(),
        waiting: u32 = step.waiting,
        holders: Vec<GrantJson> = step.holders.iter().map(|it| GrantJson::new(&it.grant, &it.waits)).collect(),
    }

    struct DeadlockJson(deadlock: &Deadlock) {
        for_ms: u64 = deadlock.for_ms(),
        links: Vec<GrantJson> =
            deadlock.links.iter().map(|it| GrantJson::new(&it.grant, std::slice::from_ref(&it.wait))).collect(),
        ?command: Option<String> = deadlock.is_certain.then(|| deadlock.command()),
    }

    struct GrantJson(grant: &Grant, waits: &[Wait]) {
        key: String = grant.key.to_string(),
        epoch: u64 = grant.epoch.0,
        mode: String = grant.mode.to_string(),
        session: String = grant.session.to_string(),
        owner: Option<String> = grant.owner.as_deref().map(String::from),
        held_ms: u64 = grant.held_ms,
        standing: String = grant.standing.to_string(),
        waits: Vec<WaitJson> = waits.iter().map(WaitJson::new).collect(),
    }

    pub(super) struct WaitJson(wait: &Wait) {
        key: String = wait.key.to_string(),
        session: String = wait.session.to_string(),
        owner: Option<String> = wait.owner.as_deref().map(String::from),
        waited_ms: u64 = wait.waited_ms,
        blocks: bool = wait.blocks,
    }
}
