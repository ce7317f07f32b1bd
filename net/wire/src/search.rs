//! A step of a search, and what it has found.

use palisade_types::search::{Claimant, Match, Matches, Search};
use palisade_types::{DecodeError, Reader, Writer};

use crate::findings::put_list;
use crate::rows::{list, lock_row, put_lock_row, put_value_row, value_row};

pub(crate) fn put_search(w: &mut Writer<'_>, search: &Search) {
    w.bool(search.values);
    for name in [&search.text, &search.prefix, &search.after] {
        w.opt_name(name.as_deref());
    }
    w.u32(search.rows);
}

pub(crate) fn search(r: &mut Reader<'_>) -> Result<Search, DecodeError> {
    let (values, text) = (r.bool("values")?, r.opt_name()?);
    Ok(Search { values, text, prefix: r.opt_name()?, after: r.opt_name()?, rows: r.u32()? })
}

pub(crate) fn put_matches(w: &mut Writer<'_>, matches: &Matches) {
    put_list(w, &matches.rows, put_match);
    w.opt_name(matches.next.as_deref());
    put_list(w, &matches.crowded, |w, key| w.name(key));
}

pub(crate) fn matches(r: &mut Reader<'_>) -> Result<Matches, DecodeError> {
    Ok(Matches { rows: list(r, one_match)?, next: r.opt_name()?, crowded: list(r, |r| r.name())? })
}

fn put_match(w: &mut Writer<'_>, row: &Match) {
    w.bool(matches!(row, Match::Value(_)));
    match row {
        Match::Value(value) => put_value_row(w, value),
        Match::Lock(lock, claimant) => {
            put_lock_row(w, lock);
            w.optional(claimant.as_ref(), |w, claimant| {
                w.session(claimant.session);
                w.name(&claimant.owner);
                w.bool(claimant.is_waiting);
            });
        }
    }
}

fn one_match(r: &mut Reader<'_>) -> Result<Match, DecodeError> {
    if r.bool("is_value")? {
        return Ok(Match::Value(value_row(r)?));
    }
    let claimant = |r: &mut Reader<'_>| {
        Ok(Claimant { session: r.session()?, owner: r.name()?, is_waiting: r.bool("is_waiting")? })
    };
    Ok(Match::Lock(lock_row(r)?, r.optional(claimant)?))
}
