//! A node's certificate and its wall clock. No node can know alone whose clock is wrong, so members tell each other the
//! date, and a quorum of the voters is right. A wrong clock matters only once it has cost a good certificate.

use alloc::collections::BTreeMap;
use core::ops::RangeInclusive;
use core::time::Duration;

use palisade_raft::Membership;
use palisade_types::{NodeId, Time};

use super::Unfit;

/// Clocks that differ by no more seconds agree: the dates are old when they are compared.
const TOLERANCE: i64 = 5;
/// How long the date of another member counts.
const FRESH: Duration = Duration::from_secs(3);
/// A certificate is about to expire in the last of so many parts of its life …
const PARTS: i64 = 20;
/// … and for at most so many seconds.
const ENDING_MAX: i64 = 60;

#[derive(Debug, Default)]
pub(super) struct Dates {
    today: i64,
    /// `None` without TLS.
    certificate: Option<RangeInclusive<i64>>,
    /// When each was heard, and its date.
    peers: BTreeMap<NodeId, (Time, i64)>,
    /// By how many seconds a quorum is ahead of this node at least, or behind it; 0 if none is.
    skew: i64,
    /// Since the clock went wrong it has refused a certificate that a quorum would have taken.
    has_refused: bool,
}

impl Dates {
    pub(super) fn own(&mut self, today: i64, certificate: RangeInclusive<i64>) {
        (self.today, self.certificate) = (today, Some(certificate));
    }

    pub(super) fn of_peer(&mut self, now: Time, from: NodeId, today: i64) {
        self.peers.insert(from, (now, today));
    }

    pub(super) fn refused(&mut self, valid_at: i64) {
        let needed = valid_at.saturating_sub(self.today);
        self.has_refused |= self.skew != 0 && (self.skew.min(0)..=self.skew.max(0)).contains(&needed);
    }

    pub(super) fn judge(&mut self, now: Time, voters: &Membership) -> Option<Unfit> {
        let certificate = self.certificate.clone()?;
        self.peers.retain(|_, (heard, _)| now < *heard + FRESH);
        self.skew = self.skew_of(voters);
        self.has_refused &= self.skew != 0;

        let agreed = self.today.saturating_add(self.skew);
        let ending = (certificate.end().saturating_sub(*certificate.start()) / PARTS).min(ENDING_MAX);
        if !certificate.contains(&agreed) {
            Some(Unfit::Certificate)
        } else if self.has_refused || !certificate.contains(&self.today) {
            Some(Unfit::Clock)
        } else {
            (certificate.end() - agreed < ending).then_some(Unfit::CertificateEnds)
        }
    }

    fn skew_of(&self, voters: &Membership) -> i64 {
        // A node that joins knows none yet.
        if voters.voters().is_empty() {
            return 0;
        }
        let ahead = |node| self.peers.get(&node).map_or(0, |(_, date)| date.saturating_sub(self.today));
        let (ahead, behind) = (voters.reached(ahead), voters.reached(|node| ahead(node).saturating_neg()));
        if ahead > TOLERANCE {
            ahead
        } else if behind > TOLERANCE {
            -behind
        } else {
            0
        }
    }
}
