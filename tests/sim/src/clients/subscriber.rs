//! A process that watches, in either world: an application with one watch, or a proxy with watches that
//! come and go. Each watch has an application of its own, which keeps its cursor when the watch ends.

use palisade_client_core::{
    CoreConfig, Driven, WatchError, WatchEvent, WatchFrom, WatchId, WatchItem, WatchNews, Watches,
};
use palisade_types::{Cursor, Mutants, Rng, Selector, Time};

use crate::check::merged::Merged;
use crate::check::watches::Committed;
use crate::check::{Checked, Violation, demand};
use crate::clients::driver::side_links;

/// What one application wants, and what it knows.
struct Subscription {
    selector: Selector,
    /// Its watch, while it has one.
    id: Option<WatchId>,
    cursor: Option<Cursor>,
    /// What it has been told since it began. `None` before that.
    told: Option<Merged>,
    /// Its watch is of a cluster that has been replaced.
    is_outdated: bool,
}

/// What the watches of a run were told.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WatchCounts {
    pub(crate) told: u64,
    pub(crate) told_lasting: u64,
    pub(crate) coalesced: u64,
    pub(crate) anew: u64,
    pub(crate) observed: u64,
    pub(crate) resets: u64,
}

pub(crate) struct Subscriber {
    /// `None` while it is down.
    process: Option<Box<Watches>>,
    subscriptions: Vec<Subscription>,
    last_id: u64,
    pub(crate) rng: Rng,
}

impl Subscription {
    /// Where its next watch begins: mostly after the cursor that it has kept.
    fn begin(&mut self, id: WatchId, logs: &[Committed], rng: &mut Rng) -> WatchFrom {
        (self.id, self.is_outdated) = (Some(id), false);
        self.cursor.take_if(|_| !rng.per_mille(850));
        if let Some((cursor, told)) = self.cursor.as_ref().zip(self.told.as_mut()) {
            told.restart(logs, cursor);
            return WatchFrom::Cursor(cursor.clone());
        }
        self.told = Some(Merged::new(&self.selector, logs.len() as u32));
        if rng.per_mille(700) { WatchFrom::Present } else { WatchFrom::Now }
    }

    fn on_news(&mut self, logs: &[Committed], news: WatchNews, counts: &mut WatchCounts) -> Checked {
        let Some(told) = &mut self.told else { return Ok(()) };
        let observed = told.observed();
        let cursor = match news {
            WatchNews::Broken => return Ok(()),
            WatchNews::Failed(WatchError::ClusterReset) if self.is_outdated => {
                (self.id, counts.resets) = (None, counts.resets + 1);
                return Ok(());
            }
            WatchNews::Failed(error) => return Err(Violation::new("W6", format!("a watch fails: {error}"))),
            news if self.is_outdated => {
                return Err(Violation::new("V7", format!("a watch of the old cluster is told {news:?}")));
            }
            WatchNews::Note(note) => {
                told.on_note(logs, &note)?;
                counts.told += u64::from(!note.event.is_present);
                counts.coalesced += u64::from(note.coalesced);
                note.cursor
            }
            WatchNews::Item(item) => {
                told.on_item(logs, &item)?;
                match item {
                    WatchItem::Listing(_) => {
                        // What was known is given up for the present state.
                        (self.cursor, counts.anew) = (None, counts.anew + 1);
                        None
                    }
                    WatchItem::Row(_) => None,
                    WatchItem::Change { event, cursor, coalesced } => {
                        counts.told_lasting += u64::from(event.is_lasting());
                        counts.told += 1;
                        counts.coalesced += u64::from(coalesced);
                        cursor
                    }
                    WatchItem::Listed { cursor } | WatchItem::Progress { cursor } => Some(cursor),
                }
            }
        };
        counts.observed += told.observed() - observed;
        self.cursor = told.keeps(cursor.or(self.cursor.take()));
        Ok(())
    }
}

impl Subscriber {
    /// With several selectors it is a proxy.
    pub(crate) fn new(selectors: Vec<Selector>, rng: Rng) -> Subscriber {
        let new =
            |selector| Subscription { selector, id: None, cursor: None, told: None, is_outdated: false };
        Subscriber { process: None, subscriptions: selectors.into_iter().map(new).collect(), last_id: 0, rng }
    }

    pub(crate) fn is_proxy(&self) -> bool {
        self.subscriptions.len() > 1
    }

    pub(crate) fn machine(&mut self) -> Option<&mut (dyn Driven<Event = WatchEvent> + 'static)> {
        Some(self.process.as_deref_mut()?)
    }

    /// Starts the process, with all its watches.
    pub(crate) fn start(&mut self, now: Time, config: CoreConfig, mutants: Mutants, logs: &[Committed]) {
        self.kill();
        let seed = self.rng.next_u64();
        let mut watches = Watches::new(config, seed).expect("an endpoint");
        watches.set_mutants(mutants);
        watches.allow_side_links(side_links(seed));
        if !self.is_proxy() {
            watches.wait_for_capacity();
        }
        self.process = Some(Box::new(watches));
        self.resubscribe(now, logs);
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
        self.subscriptions.iter_mut().for_each(|subscription| subscription.id = None);
    }

    /// Begins all watches that the process lacks.
    pub(crate) fn resubscribe(&mut self, now: Time, logs: &[Committed]) {
        for at in 0..self.subscriptions.len() {
            if self.subscriptions[at].id.is_none() {
                self.toggle(now, at, logs);
            }
        }
    }

    /// One of a proxy's watches comes or goes.
    pub(crate) fn churn(&mut self, now: Time, logs: &[Committed]) {
        let at = self.rng.below(self.subscriptions.len() as u64) as usize;
        self.toggle(now, at, logs);
    }

    fn toggle(&mut self, now: Time, at: usize, logs: &[Committed]) {
        let Some(watches) = &mut self.process else { return };
        let subscription = &mut self.subscriptions[at];
        if let Some(id) = subscription.id.take() {
            return watches.remove(now, id);
        }
        self.last_id += 1;
        let from = subscription.begin(WatchId(self.last_id), logs, &mut self.rng);
        watches.add(now, WatchId(self.last_id), subscription.selector.clone(), from);
    }

    /// Judges what a watch is told. `logs` has the committed log of each shard.
    pub(crate) fn on_event(
        &mut self,
        logs: &[Committed],
        event: WatchEvent,
        counts: &mut WatchCounts,
    ) -> Checked {
        match self.subscriptions.iter_mut().find(|it| it.id == Some(event.id)) {
            Some(subscription) => subscription.on_news(logs, event.news, counts),
            None => Err(Violation::new("W6", format!("a watch that is over is told {event:?}"))),
        }
    }

    /// Another cluster has taken the place of the one that all watches know.
    pub(crate) fn outdate(&mut self) {
        for subscription in &mut self.subscriptions {
            (subscription.is_outdated, subscription.cursor) = (true, None);
        }
    }

    /// Whether any watch is left.
    pub(crate) fn is_watching(&self) -> bool {
        self.subscriptions.iter().any(|subscription| subscription.id.is_some())
    }

    /// W7 and V7: each watch that is left has been told everything.
    pub(crate) fn finish(&self, logs: &[Committed]) -> Checked {
        self.subscriptions.iter().filter(|it| it.id.is_some()).try_for_each(|it| {
            demand(!it.is_outdated, "V7", || format!("{:?} never hears of the new cluster", it.selector))?;
            it.told.iter().try_for_each(|told| told.finish(logs))
        })
    }
}
