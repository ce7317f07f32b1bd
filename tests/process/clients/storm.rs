//! Workers in all languages contend for a few keys, while proxies and leaders are killed, paused and cut off. One worker
//! of each client has two URLs, and the other is behind nginx.
//!
//! A round of faults begins when no renewal is overdue, so every worker has more than half of its TTL before it. It
//! lasts a quarter of the TTL at most, and leaves a majority of the nodes and two proxies. So no loss has an excuse.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use palisade_types::Rng;
use serde_json::json;

use super::balancer::Kind;
use super::deploys::{audit, deploy_repeatedly};
use super::driver::Driver;
use super::http::Answer;
use super::judge::{TWO_BELIEVERS, judge};
use super::language::Language;
use super::meddler::{Call, RENEW, locked, opens};
use super::rust;
use super::site::{Fault, PROXIES, Site, Victim, endpoints};
use super::weather::weather;
use super::worker::{EndsStorm, Field, TTL, Worker};
use crate::support::network::{Switch, enter};
use crate::support::{half_the_host, note, until};

const FAULTS: [Fault; 3] = [Fault::Killed, Fault::Paused, Fault::CutOff];

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

/// What a proxy must never do.
fn answer_renewal_itself(call: Call) {
    std::thread::spawn(call.copy());
    call.answer_itself(Answer::new(200, json!({ "lost_tickets": [] })));
}

/// Each round strikes the leader and one proxy. Three rounds have all faults, and nine have all pairs of them.
fn strike(site: &mut Site, field: &Field, workers: &[Worker], length: Duration, mut random: Rng) {
    let (_ends, began) = (EndsStorm(&field.is_over), Instant::now());
    for round in 0.. {
        let leader = site.until_whole();
        until("all have renewed", || {
            (workers.iter().all(Worker::has_recovered) || !field.goes_on()).then_some(())
        });
        let has_all = round >= FAULTS.len() && field.hand_overs.load(Ordering::Relaxed) > 0;
        if !field.goes_on() || (has_all && began.elapsed() > length) {
            return;
        }
        let proxy = Victim::Proxy(random.below(PROXIES as u64) as usize);
        let faults =
            [("leaders", FAULTS[round % 3], leader), ("proxies", FAULTS[(round + round / 3) % 3], proxy)];
        for (who, fault, victim) in faults {
            site.begin(fault, victim);
            field.count(format!("{who} {fault:?}"));
        }
        let longest = TTL.as_millis() as u64 / 4;
        std::thread::sleep(Duration::from_millis(random.between(longest / 2, longest)));
        faults.into_iter().for_each(|(_, fault, victim)| site.end(fault, victim));
        // The workers get on with their work in between.
        std::thread::sleep(Duration::from_millis(random.below(longest)));
    }
}

/// All that went wrong, or `None` if no storm can be made here.
fn storm(length: Duration, renewals: fn(Call)) -> Option<Vec<String>> {
    let languages = Some(Language::installed()).filter(|all| !all.is_empty())?;
    let _half = half_the_host();
    let switch =
        Switch::make().map_err(|why| note(&format!("SKIPPED: no network namespaces: {why}"))).ok()?;
    let mut site = Site::start(&switch);
    site.until_whole();
    let seed = number("TEST_STORM_SEED", 1);
    let mut random = Rng::new(seed);
    let ways = [Some(Kind::Nginx).filter(|nginx| nginx.is_installed()), None];
    let crew: Vec<_> = languages.iter().flat_map(|language| ways.map(|way| (*language, way))).collect();
    let field = Field::new(&switch, (0..=PROXIES).map(|n| site.proxy(n)).collect(), crew.len());
    let start = |(number, (language, way))| Worker::start(number, language, way, &field, random.next_u64());
    let workers: Vec<Worker> = crew.into_iter().enumerate().map(start).collect();
    // Leases meet only the faults of the rounds, which are bounded.
    let is_no_lease = |call: &Call| call.request.path != RENEW && !opens(call);
    let rules = |worker: &Worker| {
        [
            worker.meddler.rule(is_no_lease, weather(random.next_u64(), 20)),
            worker.meddler.rule(RENEW, renewals),
        ]
    };
    let _rules: Vec<_> = workers.iter().map(rules).collect();
    let began = Instant::now();
    let urls = Vec::from_iter((0..PROXIES).map(|n| site.proxy(n))).join(",");
    let rust_host = switch.plug("10.78.0.21").expect("a host");
    std::thread::scope(|threads| {
        for language in &languages {
            let start = |name: &str| Driver::start(language.driver().env("PALISADE_URL", &urls), name, TTL);
            let (field, random) = (&field, random.fork());
            threads.spawn(move || deploy_repeatedly(&format!("{language:?}"), start, field, random));
        }
        for (kind, is_blocking) in [("RustAsync", false), ("RustBlocking", true)] {
            let serve = move |input, output| rust::serve(is_blocking, endpoints(), input, output);
            let (field, host, random) = (&field, rust_host.name(), random.fork());
            threads.spawn(move || {
                enter(host);
                deploy_repeatedly(
                    kind,
                    |name| Driver::on_thread(serve, name, TTL, serde_json::json!({})),
                    field,
                    random,
                );
            });
        }
        for worker in &workers {
            let (field, random) = (&field, random.fork());
            threads.spawn(move || worker.work(field, random));
        }
        strike(&mut site, &field, &workers, length, random.fork());
    });

    let mut faults = audit(&field, &site.proxy(0));
    let (counts, losses) = (locked(&field.counts), locked(&field.losses));
    faults.extend(field.grants.iter().chain(&field.items).flat_map(|grants| judge(&locked(grants))));
    let lines: String =
        counts.iter().flat_map(|(what, count)| [format!("\n{count:>8} "), what.clone()]).collect();
    note(&format!(
        "a storm of {:.0?} with seed {seed}:{lines}\n{:>8} grants against the rules\n{:>8} sessions lost without being cut off",
        began.elapsed(),
        faults.len(),
        losses.len()
    ));
    let idle = workers.iter().filter(|worker| !counts.contains_key(&format!("grants to {}", worker.kind)));
    faults.extend(idle.map(|worker| format!("{} was granted nothing", worker.kind)).chain(losses.clone()));
    if !faults.is_empty() {
        eprintln!("{}", site.logs());
    }
    Some(faults)
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn nobody_believes_beside_another_and_no_live_worker_loses_its_session() {
    let Some(faults) = storm(Duration::from_secs(number("TEST_STORM_SECONDS", 30)), Call::pass) else {
        return;
    };
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_proxy_that_answers_renewals_itself_makes_two_believers() {
    let Some(faults) = storm(Duration::ZERO, answer_renewal_itself) else { return };
    assert!(faults.iter().any(|fault| fault.starts_with(TWO_BELIEVERS)), "{}", faults.join("\n"));
}
