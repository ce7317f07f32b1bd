//! Epochs, revisions and session IDs follow the date, so a test reads them and compares them with each other.

use super::Cluster;

/// A leap skips about a thousand epochs for each millisecond since the previous leap.
const LEAP_MIN: u64 = 100;

/// Whether `epoch` can be that of the very next grant after `before`. Any election in between makes it leap.
pub(crate) fn is_next(before: u64, epoch: u64) -> bool {
    epoch == before + 1 || epoch > before + LEAP_MIN
}

/// The epoch of the first fence of this key in the text, which must be that of an exclusive holder.
#[track_caller]
pub(crate) fn epoch_in(text: &str, key: &str) -> u64 {
    let Some((_, rest)) = text.split_once(&format!("{key}@")) else { panic!("no fence of {key} in: {text}") };
    let mut numbers = rest.split(|c: char| !c.is_ascii_digit()).map(|digits| digits.parse().expect(text));
    let epoch = numbers.next().expect("an epoch");
    assert_eq!(numbers.next(), Some(epoch), "the barrier in: {text}");
    epoch
}

impl Cluster {
    /// The epoch of the key's last grant.
    #[track_caller]
    pub(crate) fn last_epoch(&self, key: &str) -> u64 {
        self.object(&format!("describe '{key}'"))["epoch"].as_u64().expect("an epoch")
    }

    /// Takes the key away from its newest holder.
    #[track_caller]
    pub(crate) fn force_release(&self, key: &str) {
        let epoch = self.last_epoch(key);
        self.prints(&format!("palisade force-release '{key}' --epoch {epoch} --reason 'a drill'"));
    }
}
