//! The values of the candidates in elections. The ceiling of a pool's member is stored as such a value too.

use alloc::vec::Vec;

use palisade_types::{PoolSize, Value};

use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;
use crate::containers::slab::Slot;

pub(crate) fn ceiling_value(max_places: PoolSize) -> Value {
    Value::from(max_places.get().to_le_bytes())
}

/// What a candidate says.
#[derive(Clone)]
pub(crate) struct Candidate {
    /// What its campaign said: part of what a repetition must repeat.
    campaign: Value,
    /// What it proclaimed since.
    proclaimed: Option<Value>,
}

impl Candidate {
    fn value(&self) -> &Value {
        self.proclaimed.as_ref().unwrap_or(&self.campaign)
    }

    fn bytes(&self) -> u64 {
        (self.campaign.len() + self.proclaimed_len()) as u64
    }

    pub(crate) fn proclaimed_len(&self) -> usize {
        self.proclaimed.as_ref().map_or(0, |value| value.len())
    }
}

/// All candidates, by the places of their claims.
#[derive(Default)]
pub(crate) struct Candidates {
    /// The order of places means nothing, so no command may depend on it.
    pub(crate) by_claim: FreezableMap<Slot, Candidate>,
    /// Of all values.
    bytes: u64,
}

impl Candidates {
    pub(crate) fn insert(&mut self, claim: Slot, campaign: Value) {
        self.bytes += campaign.len() as u64;
        let before = self.by_claim.insert(claim, Candidate { campaign, proclaimed: None });
        assert!(before.is_none(), "a claim is one candidate");
    }

    pub(crate) fn remove(&mut self, claim: Slot) {
        let gone = self.by_claim.remove(&claim);
        self.bytes -= gone.map_or(0, |candidate| candidate.bytes());
    }

    pub(crate) fn proclaim(&mut self, claim: Slot, value: Value) {
        let candidate = self.by_claim.get_mut(&claim).expect("who leads has campaigned");
        self.bytes -= candidate.bytes();
        candidate.proclaimed = Some(value);
        self.bytes += candidate.bytes();
    }

    /// Their claims, in no order that means anything.
    pub(crate) fn claims(&self) -> impl Iterator<Item = Slot> {
        self.by_claim.keys().copied()
    }

    pub(crate) fn freeze(&mut self) {
        self.by_claim.freeze();
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        self.by_claim.thaw(garbage);
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.by_claim.discard(garbage);
    }

    /// The next candidates of the freeze.
    pub(crate) fn give<R>(
        &mut self,
        bytes_max: usize,
        record: impl Fn(Slot, Value, Option<Value>) -> R,
    ) -> Option<Vec<R>> {
        let size = |_: &Slot, candidate: &Candidate| 24 + candidate.bytes() as usize;
        let given = self.by_claim.give(bytes_max, size)?;
        let archived = given
            .into_iter()
            .map(|(claim, Candidate { campaign, proclaimed })| record(claim, campaign, proclaimed));
        Some(archived.collect())
    }

    /// Puts a candidate back, of a claim that has none.
    pub(crate) fn restore(&mut self, claim: Slot, campaign: Value, proclaimed: Option<Value>) -> bool {
        let candidate = Candidate { campaign, proclaimed };
        self.bytes += candidate.bytes();
        self.by_claim.insert(claim, candidate).is_none()
    }

    /// What a campaign said, and what its candidate says now.
    pub(crate) fn said(&self, claim: Slot) -> Option<(&Value, &Value)> {
        let candidate = self.by_claim.get(&claim)?;
        Some((&candidate.campaign, candidate.value()))
    }

    /// What a candidate says now.
    pub(crate) fn value(&self, claim: Slot) -> Value {
        self.by_claim.get(&claim).expect("who leads has campaigned").value().clone()
    }

    /// The ceiling of a member.
    pub(crate) fn ceiling(&self, claim: Slot) -> Option<PoolSize> {
        PoolSize::new(u16::from_le_bytes(self.said(claim)?.1.as_ref().try_into().ok()?))
    }

    /// The size of one candidate's values.
    pub(crate) fn bytes_of(&self, claim: Slot) -> i64 {
        self.by_claim.get(&claim).map_or(0, Candidate::bytes).cast_signed()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_claim.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        assert_eq!(self.bytes, self.by_claim.values().map(Candidate::bytes).sum::<u64>());
    }
}
