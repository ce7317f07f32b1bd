//! The thread that reads changed certificates and tokens, finds the clients that they no longer cover, and warns of
//! certificates that end soon.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use palisade_datadir::passed::Passed;
use palisade_os::clock;
use palisade_tls::{FileError, Problem, RELOAD_INTERVAL, Reloading, expiry, unix_now};
use palisade_types::{Explain, Time};

use super::certificates::{Certificates, Proof};
use super::trials::names_passed;
use super::{Guard, lock, lower_priority};
use crate::inbox::Event;
use crate::views::Cores;

/// The time between two warnings of the same end.
const WARN_EVERY: Duration = Duration::from_secs(3_600);

/// Starts the thread, which runs until the process ends. From here on SIGHUP wakes it.
///
/// # Errors
/// When the system refuses a thread or a descriptor.
pub(crate) fn start_renewal(guard: Arc<Guard>, cores: Cores) -> io::Result<()> {
    let (mut hangups, bell) = UnixStream::pair()?;
    hangups.set_read_timeout(Some(RELOAD_INTERVAL))?;
    signal_hook::low_level::pipe::register(libc::SIGHUP, bell)?;
    let mut renewal = Renewal { guard, proofs: Vec::new(), warned: BTreeMap::new() };
    let run = move || {
        lower_priority();
        loop {
            if hangups.read(&mut [0; 64]).is_ok() {
                tracing::info!("received SIGHUP; checking the credential files for changes");
                renewal.guard.issuers.log();
            }
            if renewal.renew() {
                cores.running().for_each(|core| core.inbox.send(Event::Withdrawn));
            }
            renewal.warn(clock::now());
        }
    };
    std::thread::Builder::new().name("credentials".into()).spawn(run).map(drop)
}

/// What the thread does at one look. Returns whether a pass may have lapsed.
#[cfg(test)]
pub(crate) fn renew_once(guard: &Arc<Guard>) -> bool {
    Renewal { guard: Arc::clone(guard), proofs: Vec::new(), warned: BTreeMap::new() }.renew()
}

struct Renewal {
    guard: Arc<Guard>,
    /// Those of open connections, each with the set that verified it last.
    proofs: Vec<(Weak<Proof>, Arc<Certificates>)>,
    /// When each end was last warned of, by name and serial number, and by whether it has passed.
    warned: BTreeMap<(String, bool), Time>,
}

impl Renewal {
    /// Returns whether a pass may have lapsed.
    fn renew(&mut self) -> bool {
        let old = self.guard.certificates();
        if let Some(set) =
            self.reload("certificates", self.guard.certificates.as_ref(), |new| self.check(new))
        {
            let serial = set.identity.certificate().serial();
            let authorities = set.authorities.certificates().len();
            tracing::info!(serial, authorities, "new certificates are in use");
            set.log_warnings();
            for host in old.iter().flat_map(|old| set.own().hosts_dropped(old.own())) {
                tracing::warn!(
                    host,
                    "the new certificate lacks a host name that the old certificate had, so clients that \
                     connect to that name will fail"
                );
            }
            self.guard.try_again();
            self.record(&set);
            self.warned.clear();
        }
        let has_new_tokens = self.reload("tokens", self.guard.tokens.as_ref(), |_| Ok(())).is_some();
        if has_new_tokens {
            tracing::info!("new tokens are in use");
        }
        let may_lapse = has_new_tokens | self.review();
        self.guard.withdrawals.fetch_add(u64::from(may_lapse), Ordering::Release);
        may_lapse
    }

    /// The next start must not fall behind this set either.
    fn record(&self, set: &Certificates) {
        let Some(place) = lock(&self.guard.place).clone() else { return };
        let dir = &self.guard.dir;
        if let Err(error) = Passed::read(dir).add(dir, names_passed(set.trials(&place))) {
            tracing::warn!(
                %error,
                "cannot record which checks the new certificates passed, so the next start cannot detect a \
                 regression"
            );
        }
    }

    /// Returns the contents if they are new and in use.
    fn reload<T>(
        &self,
        what: &str,
        files: Option<&Reloading<T>>,
        check: impl FnOnce(&T) -> Result<(), FileError>,
    ) -> Option<Arc<T>> {
        let files = files?;
        let result = files.reload_settled(check);
        match &result {
            Ok(false) => {}
            Ok(true) => {
                self.guard.reloads.one();
                if let Some(error) = files.refusal() {
                    self.guard.bad_reloads.one();
                    tracing::warn!(%error, "not all {what} are in use");
                }
            }
            Err(error) => {
                self.guard.bad_reloads.one();
                tracing::warn!(%error, "the new {what} are refused, and the old ones stay in use");
            }
        }
        (result == Ok(true)).then(|| files.current())
    }

    /// A set that works is not replaced by one that members or clients would refuse at their next handshake.
    fn check(&self, new: &Certificates) -> Result<(), FileError> {
        let both = self.guard.certificates().zip(lock(&self.guard.place).clone());
        let why = both.and_then(|(old, place)| new.worse_than(&old, &place));
        why.map_or(Ok(()), |why| Err(Problem::Unfit(why).of(&self.guard.certificate_file)))
    }

    /// Verifies the certificates of open connections again if an authority is gone. Returns whether one has failed.
    fn review(&mut self) -> bool {
        let Some(current) = self.guard.certificates() else { return false };
        self.proofs.append(&mut lock(&self.guard.proofs));
        self.proofs.retain(|(proof, _)| proof.strong_count() > 0);
        // Many connections share a chain.
        let (mut verdicts, mut has_failed) = (BTreeMap::new(), false);
        for (proof, set) in self.proofs.iter_mut().filter(|(_, set)| !Arc::ptr_eq(set, &current)) {
            let before = std::mem::replace(set, Arc::clone(&current));
            let Some(proof) = proof.upgrade() else { continue };
            let chain = || proof.chain.iter().map(|one| one.der().to_vec()).collect::<Vec<_>>();
            let verify = || current.authorities.verify_client(&proof.chain, proof.at).is_ok();
            let is_trusted = match proof.is_of_peer_authority {
                // A member's CA may have left the file for nodes, and still be in the file for clients.
                true => current.is_of_peer_authority(&proof.chain, proof.at),
                false => {
                    current.authorities.include(&before.authorities)
                        || *verdicts.entry(chain()).or_insert_with(verify)
                }
            };
            if !is_trusted {
                proof.distrust();
                has_failed = true;
            }
        }
        has_failed
    }

    fn warn(&mut self, now: Time) {
        let (Some(set), today) = (self.guard.certificates(), unix_now()) else { return };
        self.warned.retain(|_, at| now < *at + WARN_EVERY);
        for (role, one) in set.needed().filter(|(_, one)| one.is_due(today)) {
            let (name, serial, left) = (one.label(), one.serial(), one.not_after() - today);
            let Entry::Vacant(entry) = self.warned.entry((format!("{name} {serial}"), left < 0)) else {
                continue;
            };
            entry.insert(now);
            let why = format!("a certificate {}", expiry(left)).hint("replace the certificate in its file");
            if left < 0 {
                tracing::error!(role, name, serial, "{why}");
            } else {
                tracing::warn!(role, name, serial, "{why}");
            }
        }
    }
}
