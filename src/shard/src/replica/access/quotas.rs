//! Charges connections, watches and refusals to their accounts, and enforces the quotas of connections and watches.

use alloc::sync::Arc;

use palisade_types::access::Document;
use palisade_types::usage::{AccountKind, Quota};
use palisade_types::{Caller, ConnId, Refusal, Selector};
use palisade_wire::{Permission, Request};

use super::meters::Meters;
use crate::action::Actions;
use crate::replica::Replica;
use crate::watch::Watches;

/// A watch is charged to the prefixes that cover all of its keys.
fn key_of(selector: &Selector) -> Option<&str> {
    match selector {
        Selector::Key(key) | Selector::Prefix(key) => Some(key),
        Selector::Keys => Some(""),
        Selector::Sessions => None,
    }
}

fn charge_prefixes(meters: &mut Meters, document: &Document, selector: &Selector, more: i64) {
    for prefix in key_of(selector).into_iter().flat_map(|key| document.accounts_over(key)) {
        let meter = meters.of(AccountKind::Prefix, prefix);
        meters[meter].watches = meters[meter].watches.saturating_add_signed(more);
    }
}

impl Replica {
    /// Brings the meters up to date with the time, the watches that have ended, and the policy.
    pub(crate) fn follow_accounts(&mut self, watches: &mut Watches) {
        self.clients.meters.pass_time(self.seen);
        for (conn, selector) in watches.take_ended() {
            self.charge_watch(conn, &selector, -1);
        }
        let Some(document) = self.machine.access().map(|in_force| &in_force.document) else { return };
        if self.clients.policy.as_ref().is_some_and(|followed| Arc::ptr_eq(followed, document)) {
            return;
        }
        self.rates.follow(document);
        self.clients.follow(document);
        for (selector, count) in watches.by_selector() {
            charge_prefixes(&mut self.clients.meters, document, selector, count as i64);
        }
    }

    /// A watch has begun (1) or ended (-1).
    pub(crate) fn charge_watch(&mut self, conn: ConnId, selector: &Selector, more: i64) {
        let (client, meters) = self.clients.with_meters(conn);
        client.watches = client.watches.saturating_add_signed(more);
        meters[client.meter].watches = meters[client.meter].watches.saturating_add_signed(more);
        if let Some(document) = &self.clients.policy {
            charge_prefixes(&mut self.clients.meters, document, selector, more);
        }
    }

    /// Whether the quotas allow one more watch.
    pub(crate) fn admit_watch(&mut self, conn: ConnId, selector: &Selector) -> Result<(), Refusal> {
        let Some(in_force) = self.machine.access() else { return Ok(()) };
        let (client, meters) = self.clients.with_meters(conn);
        let of_name = client.party.rights(in_force).bounds().watches;
        let of_name = (AccountKind::Name, client.party.caller().name().as_str(), of_name);
        let limits = key_of(selector).into_iter().flat_map(|key| in_force.document.limits_over(key));
        let of_prefixes = limits.map(|(_, prefix, bounds)| (AccountKind::Prefix, prefix, bounds.watches));
        for (kind, account, quota) in [of_name].into_iter().chain(of_prefixes) {
            let used = || meters.find(kind, account).map_or(0, |meter| meters[meter].watches);
            if let Some(quota) = quota.map(u64::from).filter(|quota| used() >= *quota) {
                return Err(Quota::Watches.exceeded(kind, account, quota));
            }
        }
        Ok(())
    }

    /// See [`crate::Shard::admit_visitor`].
    pub(crate) fn admit_visitor(&mut self, caller: &Arc<Caller>) -> Result<(), Refusal> {
        let bounds = self.machine.access().map(|in_force| in_force.document.bounds_of(caller.names()));
        let Some(quota) = bounds.and_then(|bounds| bounds.get(Quota::Connections)) else { return Ok(()) };
        let meter = self.clients.meter_of(caller);
        let meter = &mut self.clients.meters[meter];
        if meter.connections < quota {
            return Ok(());
        }
        meter.refusals += 1;
        Err(Quota::Connections.exceeded(AccountKind::Name, caller.name(), quota))
    }

    /// Counts a request for the rate that readers see. As in the quota, renewals and releases do not count.
    #[inline]
    pub(crate) fn meter_request(&mut self, conn: ConnId, request: &Request) {
        let request = if let Request::WithToken { request, .. } = request { request } else { request };
        if !matches!(request.permission(), Permission::None | Permission::ToEnd(..)) {
            let (client, meters) = self.clients.with_meters(conn);
            meters[client.meter].count_request();
            if self.machine.access().is_none() {
                meters.count_for_owner(|| Some(self.machine.session(request.session()?)?.owner?.as_str()));
            }
        }
    }

    /// Counts a refusal, if its cause is a quota, a limit, overload or a missing permission.
    #[cold]
    pub(crate) fn meter_refusal(&mut self, conn: ConnId, refusal: &Refusal, out: &mut Actions) {
        out.notices.extend(self.rates.explanation.take());
        if refusal.limit_kind().is_some()
            || refusal.is_not_allowed()
            || matches!(refusal, Refusal::Busy { .. })
        {
            let (client, meters) = self.clients.with_meters(conn);
            meters[client.meter].refusals += 1;
        }
    }
}
