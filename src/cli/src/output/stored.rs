//! What a key stores beyond its holders, a note, the slots of a job, the places of a pool: how they are shown.

use palisade_client::views::{Job, KeyView, Role};
use palisade_client::{Class, HolderInfo, Note, NoteRow, OutOfService, PoolRow, RunState, SlotRun};

use crate::output::jobs::{self, JobStateJson};
use crate::output::row::rows;
use crate::output::time::TimeOfDay;
use crate::output::{BytesJson, bytes_text, span, word};

/// Which place a holder of a pool has, unless it has left since.
pub(crate) fn place_of(view: &KeyView, holder: &HolderInfo) -> Option<u16> {
    let is_same = |it: &HolderInfo| (it.session, it.epoch) == (holder.session, holder.epoch);
    view.places.iter().find(|(_, row)| row.holder.as_ref().is_some_and(is_same)).map(|(place, _)| *place)
}

/// Who drained the key, if it is a drained place.
fn drain(view: &KeyView) -> Option<&OutOfService> {
    let (pool, place) = view.place_of.as_ref()?;
    pool.drained.iter().find(|(it, _)| it == place).map(|(_, out)| out)
}

/// What is drained or paused: that word, and then which place, by whom and why.
pub(crate) fn out_of_service(view: &KeyView) -> impl Iterator<Item = (&'static str, String)> {
    let of_pool = view.pool.iter().flat_map(|pool| &pool.drained);
    let drained = of_pool.map(|(place, out)| format!("place {place} {}", out_text(out)));
    let drained = drained.chain(drain(view).map(out_text)).map(|how| ("drained", how));
    drained.chain(view.job.iter().filter_map(Job::pause).map(|out| ("paused", out_text(out))))
}

fn members(view: &KeyView) -> impl Iterator<Item = String> {
    let heading = view.members.first().map(|_| format!("members   {}", view.members.len()));
    heading.into_iter().chain(view.members.iter().map(|member| {
        let owner = member.owner.as_deref().map(|owner| format!("{}, ", word(owner))).unwrap_or_default();
        let ceiling = if member.share == member.max_places { " (its ceiling)" } else { "" };
        format!(
            "  {owner}session {}: holds {} of its share of {}{ceiling}, joined {} ago",
            member.session,
            member.held,
            member.share,
            span(member.for_ms)
        )
    }))
}

/// What there is to add to a description, for people.
pub(crate) fn lines(view: &KeyView) -> impl Iterator<Item = String> {
    let note =
        view.note.iter().map(|note| format!("note      epoch {}: {}", note.epoch, bytes_text(&note.value)));
    let heading = view.runs.first().map(|_| "last slots, newest first".to_owned());
    let run =
        |run: &SlotRun| format!("  {} {} {}", run.slot, run_text(run), TimeOfDay::ago(run.ago_ms).local());
    let out = out_of_service(view).map(|(what, how)| format!("{what:<9} {how}"));
    members(view)
        .chain(out)
        .chain(view.job.iter().flat_map(jobs::lines))
        .chain(note)
        .chain(heading)
        .chain(view.runs.iter().map(run))
}

rows! {
    /// What there is to add to a description.
    pub(crate) struct StoredJson(stored: &KeyView) {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        drained: Vec<palisade_proxy::Drained> =
            stored.pool.iter().flat_map(|pool| pool.drained.clone()).map(palisade_proxy::Drained::new).collect(),
        #[serde(rename = "drained", skip_serializing_if = "Option::is_none")]
        drained_place: Option<palisade_proxy::OutOfService> = drain(stored).cloned().map(palisade_proxy::OutOfService::new),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        members: Vec<palisade_proxy::PoolMember> = stored.members.iter().cloned().map(palisade_proxy::PoolMember::new).collect(),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        slots: Vec<RunJson> = stored.runs.iter().map(RunJson::new).collect(),
        ?note: Option<NoteJson> = stored.note.is_some().then(|| NoteJson::new(stored.note.as_ref())),
        ?size: Option<u16> = stored.pool.as_ref().map(|pool| pool.size),
        ..job: Option<JobStateJson> = stored.job.as_ref().map(JobStateJson::new),
    }
}

pub(crate) fn class_name(class: Class, role: Role) -> String {
    match role {
        Role::Lock => class.to_string(),
        Role::Job => "once".to_owned(),
        Role::Pool => "pool".to_owned(),
    }
}

rows! {
    pub(crate) struct NoteJson(note: Option<&Note>) {
        epoch: Option<u64> = note.map(|note| note.epoch.0),
        ..value: BytesJson = BytesJson::new(note.map(|note| &*note.value)),
    }

    pub(crate) struct KeyNoteJson(key: &str, note: Option<&Note>) {
        key: String = key.to_owned(),
        ..note: NoteJson = NoteJson::new(note),
    }
}

pub(crate) fn note_text(row: &NoteRow) -> String {
    format!("{:<32} epoch {:<16} {}", row.key.as_str(), row.note.epoch.0, bytes_text(&row.note.value))
}

/// Only the reason is free text, and it ends the line.
pub(crate) fn out_text(out: &OutOfService) -> String {
    format!("for {}, by {}: {}", span(out.ago_ms), word(&out.by), out.reason)
}

pub(crate) fn drained_places(pool: &PoolRow) -> String {
    pool.drained.iter().map(|(place, _)| format!("#{place}")).collect::<Vec<_>>().join(", ")
}

rows! {
    pub(crate) struct RunJson(run: &SlotRun) {
        tries: u16 = run.tries,
        epoch: u64 = run.epoch.0,
        owner: Option<String> = run.owner.as_deref().map(String::from),
        ago_ms: u64 = run.ago_ms,
        time: String = TimeOfDay::ago(run.ago_ms).utc(),
        ..slot: SlotJson = SlotJson::new(&run.slot, run.state),
    }

    pub(crate) struct SlotJson(slot: &str, state: RunState) {
        slot: String = slot.to_owned(),
        state: &'static str = state.word(),
        status: Option<u8> = state.status(),
    }
}

/// How, when and where a run went.
pub(crate) fn run_text(run: &SlotRun) -> String {
    let owner = run.owner.as_deref().map(|owner| format!("{}, ", word(owner))).unwrap_or_default();
    let when = match run.state {
        RunState::Running => format!("for {}", span(run.ago_ms)),
        _ => format!("{} ago", span(run.ago_ms)),
    };
    format!("{} ({when}, {owner}try {}, epoch {})", run.state, run.tries, run.epoch)
}

pub(crate) fn pool_text(pool: &PoolRow) -> String {
    let places = format!("{} of {} held", pool.held, pool.size);
    let drained = if pool.drained.is_empty() { "" } else { "  drained " };
    format!(
        "{:<32} {places:<21} waiting {}{drained}{}",
        pool.key.as_str(),
        pool.waiting,
        drained_places(pool)
    )
}
