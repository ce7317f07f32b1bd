//! The reads about past holders. Each is answered from memory as far as possible.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::history::{GapCause, HISTORY_ROWS_MAX, HistoryGap, HistoryPage, HistoryQuery, Tenure};
use palisade_types::reply::ReadMark;
use palisade_types::{Epoch, Key, OperatorRow, SessionId};

use super::search::{Question, Search, Wanted};
use super::{Job, today_ms, undated};
use crate::action::Actions;
use crate::replica::queries::Read;
use crate::shard::Shard;

impl Shard {
    /// Answers [`palisade_wire::Query::History`], now or through the driver.
    pub(crate) fn read_history(
        &mut self,
        read: &Read,
        mark: ReadMark,
        query: &HistoryQuery,
        out: &mut Actions,
    ) {
        let query = HistoryQuery { rows: query.rows.min(HISTORY_ROWS_MAX), ..query.clone() };
        let rows = query.rows as usize;
        let (tenures, unlisted) = self.replica.machine.held_tenures(&query, rows + 1, undated(&self.replica));
        let mut page = HistoryPage { unlisted, ..self.page_of(tenures) };
        let is_whole = page.cut(rows);
        let (end, end_ms) = (self.replica.machine.revision(), today_ms(&self.replica));
        if self.collector.is_none() {
            page.gaps.push(HistoryGap { from_ms: 0, until_ms: end_ms, why: GapCause::Off });
        }
        let wanted = Wanted::Ended(Question { query, end, end_ms });
        let search = Search { conn: read.conn, id: read.id, read: mark, page, wanted };
        self.finish_search(search, is_whole, out);
    }

    /// Answers [`palisade_wire::Query::RecentHolders`], now or through the driver.
    pub(crate) fn read_recent_holders(&mut self, read: &Read, mark: ReadMark, key: &Key, out: &mut Actions) {
        let mut tenures = self.replica.machine.recent_tenures(key, undated(&self.replica));
        let mut lacking = Vec::new();
        for (at, tenure) in tenures.iter_mut().enumerate() {
            let Some(end) = tenure.end else { continue };
            match self.watches.release_of(end.revision, key, tenure.session, tenure.epoch) {
                Some((event, actor)) => (tenure.owner, tenure.actor) = (event.owner, actor),
                None => lacking.push(at),
            }
        }
        let (is_whole, page) = (lacking.is_empty(), self.page_of(tenures));
        let wanted = Wanted::Owners(key.clone(), lacking);
        self.finish_search(Search { conn: read.conn, id: read.id, read: mark, page, wanted }, is_whole, out);
    }

    /// The operator's action that has ended a grant. The caller may have no right beyond this key, so the end of a
    /// session is told only if that session is known to have had the grant.
    pub(crate) fn taken_by(&self, key: &Key, session: SessionId, epoch: Epoch) -> Option<OperatorRow> {
        let machine = &self.replica.machine;
        let clock_ms = machine.stamp(self.replica.clock.now_ms(self.replica.seen));
        machine.act_against(key, session, epoch, clock_ms).filter(|row| {
            row.act.ends().is_none()
                || machine.shows_grant(key, session, epoch)
                || self.watches.release_of(row.revision, key, session, epoch).is_some()
        })
    }

    fn page_of(&self, tenures: Vec<Tenure>) -> HistoryPage {
        let (cluster, node) = (self.replica.config.watch.cluster, self.replica.config.node);
        HistoryPage { tenures, ..HistoryPage::empty(cluster, node) }
    }

    fn finish_search(&mut self, search: Search, is_whole: bool, out: &mut Actions) {
        if !is_whole && let Some(collector) = &mut self.collector {
            collector.hand_over(&self.replica, out);
            return out.history.push(Job::Search(Box::new(search)));
        }
        out.replies.push((search.conn, search.id, search.reply()));
    }
}
