//! A worker of the storm: it takes random keys, and from time to time it is cut off while it holds one.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use palisade_types::Rng;
use serde_json::json;

use super::balancer::{Balancer, Kind};
use super::deploys::ITEMS;
use super::driver::{Driver, Held};
use super::judge::Grant;
use super::language::Language;
use super::meddler::{Call, Meddler, RENEW, locked};
use super::site::{PROXIES, Victim};
use super::stage::post;
use crate::support::network::Switch;
use crate::support::until;

pub(super) const TTL: Duration = Duration::from_secs(12);
const KEYS: usize = 3;
const TIMEOUTS_MS: [u64; 8] = [0, 20, 100, 100, 100, 300, 300, 2000];
/// How long a worker keeps a lock, and how long it rests after each try.
const PACE_MAX_MS: u64 = 40;

/// What all workers share.
pub(super) struct Field<'a> {
    switch: &'a Switch,
    /// Those that all use, and last the spare one.
    proxies: Vec<String>,
    workers: usize,
    pub(super) is_over: AtomicBool,
    /// How many holders have been cut off and succeeded by another. The worker of this number is the next.
    pub(super) hand_overs: AtomicUsize,
    pub(super) grants: [Mutex<Vec<Grant>>; KEYS],
    /// The grants to the jobs of the workers that are restarted.
    pub(super) items: [Mutex<Vec<Grant>>; ITEMS],
    /// Each job's key, and whether it got all its items.
    pub(super) jobs: Mutex<Vec<(String, bool)>>,
    /// Sessions that were lost by workers with a way to the leader.
    pub(super) losses: Mutex<Vec<String>>,
    pub(super) counts: Mutex<BTreeMap<String, u64>>,
}

impl Field<'_> {
    pub(super) fn new(switch: &Switch, proxies: Vec<String>, workers: usize) -> Field<'_> {
        let (is_over, hand_overs, grants, items, jobs, losses, counts) = Default::default();
        Field { switch, proxies, workers, is_over, hand_overs, grants, items, jobs, losses, counts }
    }

    pub(super) fn count(&self, what: String) {
        *locked(&self.counts).entry(what).or_default() += 1;
    }

    pub(super) fn goes_on(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }
}

/// Ends the storm when it is dropped, so that the others stop if one thread fails.
pub(super) struct EndsStorm<'a>(pub(super) &'a AtomicBool);

impl Drop for EndsStorm<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Cut {
    WithItsProxy,
    FromAllProxies,
    ByAPause,
}

pub(super) struct Worker {
    number: usize,
    /// Its language, and its balancer if it has one.
    pub(super) kind: String,
    driver: Driver,
    _balancer: Option<Mutex<Balancer>>,
    pub(super) meddler: Meddler,
    is_cut_off: AtomicBool,
}

impl Worker {
    pub(super) fn start(
        number: usize,
        language: Language,
        behind: Option<Kind>,
        field: &Field,
        seed: u64,
    ) -> Worker {
        let name = format!("{language:?}-{number}");
        let meddler = Meddler::start(&name, field.proxies[..PROXIES].to_vec(), seed);
        let balancer = behind.map(|kind| Balancer::start(kind, meddler.doors.map(|door| door.to_string())));
        let urls = balancer.as_ref().map_or_else(|| meddler.urls(), |balancer| balancer.address.clone());
        let driver = Driver::start(language.driver().env("PALISADE_URL", urls), &name, TTL);
        let kind =
            format!("{language:?}{}", behind.map_or(String::new(), |kind| format!(" behind {kind:?}")));
        let is_cut_off = AtomicBool::new(false);
        Worker { number, kind, driver, _balancer: balancer.map(Mutex::new), meddler, is_cut_off }
    }

    /// Whether no renewal of it is overdue.
    pub(super) fn has_recovered(&self) -> bool {
        let is_recent = |renewed: Instant| renewed.elapsed() < TTL / 3 + Duration::from_millis(500);
        self.is_cut_off.load(Ordering::Relaxed) || self.meddler.renewed().is_some_and(is_recent)
    }

    pub(super) fn work(&self, field: &Field, mut random: Rng) {
        let _ends = EndsStorm(&field.is_over);
        for session in (0..).take_while(|_| field.goes_on()) {
            // Nobody else wants this lock, so it is valid exactly as long as the session.
            let anchor = self.driver.lock(&format!("{}/{session}", self.driver.owner));
            self.is_cut_off.store(false, Ordering::Relaxed);
            while field.goes_on() && anchor.is_valid() {
                self.cycle(field, &mut random);
                std::thread::sleep(Duration::from_millis(random.below(PACE_MAX_MS)));
            }
            if !anchor.is_valid() && !self.is_cut_off.load(Ordering::Relaxed) {
                locked(&field.losses).push(format!("a session was lost\n{}", self.meddler.story(RENEW)));
            }
        }
    }

    fn cycle(&self, field: &Field, random: &mut Rng) {
        let (key, is_shared) = (random.below(KEYS as u64) as usize, random.below(5) == 0);
        let timeout = TIMEOUTS_MS[random.below(TIMEOUTS_MS.len() as u64) as usize];
        let lock = match self.driver.ask_lock(&format!("key-{key}"), is_shared, Some(timeout)).end() {
            Ok(lock) => lock,
            Err((kind, message)) => {
                assert!(["busy", "unavailable", "lost"].contains(&kind.as_str()), "{kind}: {message}");
                return field.count(format!("tries that ended as {kind}"));
            }
        };
        field.count(format!("grants to {}", self.kind));
        let (worker, epoch, asked, received) =
            (self.driver.owner.clone(), lock.epoch(), lock.sent, lock.received);
        let mut grant =
            Grant { worker, epoch, is_shared, asked, received, believed_until: lock.believed_until() };
        let turn = field.hand_overs.load(Ordering::Relaxed);
        if turn % field.workers == self.number && !is_shared && grant.believed_until.is_some() {
            let cut = [Cut::WithItsProxy, Cut::FromAllProxies, Cut::ByAPause][turn % 3];
            self.lose(field, key, &lock, &mut grant, cut);
        } else {
            std::thread::sleep(Duration::from_millis(random.below(PACE_MAX_MS)));
        }
        grant.believed_until = grant.believed_until.min(Some(Instant::now()));
        locked(&field.grants[key]).push(grant);
        if let Err((kind, message)) = lock.ask("release", json!({})).end() {
            assert!(["unavailable", "lost"].contains(&kind.as_str()), "{kind}: {message}");
            field.count(format!("releases that ended as {kind}"));
        }
    }

    /// Is cut off until another worker has been granted the key, and keeps asking the client what it believes.
    fn lose(&self, field: &Field, key: usize, lock: &Held, grant: &mut Grant, cut: Cut) {
        let (spare, its_host) = (&field.proxies[PROXIES], Victim::Proxy(PROXIES).address());
        if cut == Cut::WithItsProxy {
            // The proxy has seen the session alive, and could go on saying so.
            post(spare, "/v1/locks/describe", json!({ "key": "any" }));
            self.meddler.use_proxies(vec![spare.clone()]);
            let moved = Some(Instant::now());
            until("a renewal through it", || {
                (self.meddler.renewed() > moved || !lock.is_valid()).then_some(())
            });
        }
        let mut ask = || grant.believed_until = grant.believed_until.max(lock.believed_until());
        ask();
        self.is_cut_off.store(lock.is_valid(), Ordering::Relaxed);
        let silence = (cut == Cut::FromAllProxies).then(|| self.meddler.trap(|_: &Call| true));
        match cut {
            Cut::WithItsProxy => field.switch.cut_off(&its_host),
            Cut::FromAllProxies => (),
            Cut::ByAPause => self.driver.pause(),
        }
        let is_succeeded = || locked(&field.grants[key]).last().is_some_and(|next| next.epoch > lock.epoch());
        until("another worker gets the key", || {
            if cut != Cut::ByAPause {
                ask();
            }
            (is_succeeded() || !field.goes_on()).then_some(())
        });
        self.driver.resume();
        ask();
        field.switch.mend(&its_host);
        self.meddler.use_proxies(field.proxies[..PROXIES].to_vec());
        drop(silence);
        if is_succeeded() {
            field.count(format!("hand-overs by expiry, cut off {cut:?}"));
            field.hand_overs.fetch_add(1, Ordering::Relaxed);
        }
    }
}
