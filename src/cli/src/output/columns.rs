//! The listings as tables, for a terminal: the headings of each, and the cells of a row.

use palisade_client::views::Role;
use palisade_client::{
    ActionRow, FoundLock, HolderInfo, LockRow, NoteRow, PoolRow, ResourceRow, SessionClaim, SessionRow,
    ShardId, Standing, ValueRow,
};

use super::stored::{class_name, drained_places};
use super::time::TimeOfDay;
use super::{act_phrase, bytes_text, protectors, span};

fn who(owner: Option<&str>) -> String {
    owner.unwrap_or("-").to_owned()
}

pub(crate) const AWAITED_LOCKS: &[&str] =
    &["KEY", "CLASS", "EPOCH", "WAITING", "LONGEST WAIT", "HELD FOR", "HOLDER"];

pub(crate) fn awaited_lock(row: &FoundLock, role: Role) -> Vec<String> {
    let mut cells = lock(&row.lock, role);
    cells.insert(4, row.waited_ms.map(span).unwrap_or_default());
    cells
}

pub(crate) const LOCKS: &[&str] = &["KEY", "CLASS", "EPOCH", "WAITING", "HELD FOR", "HOLDER"];

pub(crate) fn lock(row: &LockRow, role: Role) -> Vec<String> {
    let holder = |it: &HolderInfo| {
        let more = if row.holding > 1 { format!(" and {} more", row.holding - 1) } else { String::new() };
        let standing =
            if it.standing == Standing::Live { String::new() } else { format!(", {}", it.standing) };
        let session = if it.reservation().is_some() { String::new() } else { format!(" ({})", it.session) };
        format!("{}{session}{standing}{more}", who(it.owner.as_deref()))
    };
    let (time, holder) = row
        .holder
        .as_ref()
        .map_or_else(|| (String::new(), "free".to_owned()), |it| (span(it.held_ms), holder(it)));
    vec![
        row.key.to_string(),
        class_name(row.class, role),
        row.epoch.to_string(),
        row.waiting.to_string(),
        time,
        holder,
    ]
}

pub(crate) const NOTES: &[&str] = &["KEY", "EPOCH", "NOTE"];

pub(crate) fn note(row: &NoteRow) -> Vec<String> {
    vec![row.key.to_string(), row.note.epoch.to_string(), bytes_text(&row.note.value)]
}

pub(crate) const POOLS: &[&str] = &["KEY", "PLACES", "HELD", "WAITING", "DRAINED"];

pub(crate) fn pool(row: &PoolRow) -> Vec<String> {
    vec![
        row.key.to_string(),
        row.size.to_string(),
        row.held.to_string(),
        row.waiting.to_string(),
        drained_places(row),
    ]
}

pub(crate) const SESSIONS: &[&str] = &["SESSION", "TTL", "HOLDS", "AWAITS", "HAS PUT", "OWNER"];

/// `name`: what its client has proved, as it follows the owner.
pub(crate) fn session(row: &SessionRow, name: &str) -> Vec<String> {
    let ttl = if row.quarantined { "in quarantine".to_owned() } else { span(row.ttl_ms.into()) };
    let counts = [row.held, row.waiting, row.values].map(|count| count.to_string());
    let incarnation = row.incarnation.as_deref().map(|it| format!(" ({it})")).unwrap_or_default();
    [row.session.to_string(), ttl]
        .into_iter()
        .chain(counts)
        .chain([who(row.owner.as_deref()) + &incarnation + name])
        .collect()
}

pub(crate) const SESSION_KEYS: &[&str] = &["KEY", "IS", "FOR"];

pub(crate) fn claim(claim: &SessionClaim) -> Vec<String> {
    let state = claim.epoch.map_or("awaited".to_owned(), |epoch| format!("held under epoch {epoch}"));
    vec![claim.key.to_string(), state, span(claim.for_ms)]
}

pub(crate) const RESOURCES: &[&str] = &["RESOURCE", "KEYS"];

pub(crate) fn resource(row: &ResourceRow) -> Vec<String> {
    vec![row.resource.to_string(), protectors(row)]
}

pub(crate) const VALUES: &[&str] = &["KEY", "VALUE", "SESSION", "OWNER"];

pub(crate) fn value(row: &ValueRow) -> Vec<String> {
    let session = match row.is_lasting() {
        true => "lasting".to_owned(),
        false => format!("{}{}", row.session, if row.ending { ", ended" } else { "" }),
    };
    vec![row.key.to_string(), bytes_text(&row.value), session, who(row.owner.as_deref())]
}

/// Without the first where there is one shard.
pub(crate) const ACTS: &[&str] = &["SHARD", "ACTION", "TIME", "WHAT", "BY", "REASON"];

pub(crate) fn act(shard: ShardId, row: &ActionRow) -> Vec<String> {
    vec![
        shard.to_string(),
        row.revision.to_string(),
        TimeOfDay::ago(row.ago_ms).local(),
        act_phrase(&row.action),
        row.by.to_string(),
        row.reason.to_string(),
    ]
}
