//! Clocks that run fast or slow. True time is known to the world only; every machine has its own: one that runs by
//! the hardware alone, at a rate within the promised bound, and one that is slewed while the wall clock is corrected,
//! by which timers run.

use core::time::Duration;

use palisade_types::lease_clock::nap;
use palisade_types::time::nanos;
use palisade_types::{LeaseClock, Moment, Rng, SystemClock, Time};

/// Clocks stay within so many parts per million of true time (half a percent): what the leases
/// are promised to survive.
pub const RATE_PPM_MAX: u64 = 5_000;
/// So far is the clock of the timers slewed at the most: chronyd may do this much on Linux.
pub const SLEW_PPM_MAX: u64 = 100_000;

const MILLION: u64 = 1_000_000;
/// The slewed clock goes through so many rates, and then again.
const RATES: usize = 8;

/// How the clocks of a run are drawn.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rates {
    /// How far the rate of the hardware may be off, in parts per million.
    pub raw_ppm: u64,
    /// How far a clock may be slewed.
    pub slew_ppm: u64,
    /// A bug: what should be measured by the hardware's clock is measured by that of the timers.
    pub by_timers: bool,
}

/// One machine's clocks. They never go back and never jump while the machine runs.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    offset: u64,
    ppm: i64,
    rates: Rates,
    /// The rates of the slewed clock, one after the other, …
    slews: [i64; RATES],
    /// … and how long each of them lasts.
    each: u64,
}

impl Clock {
    /// Clocks drawn at random: any offset up to a day, any rates within those bounds.
    pub fn draw(rng: &mut Rng, rates: Rates) -> Clock {
        let ppm_max = rates.raw_ppm.min(RATE_PPM_MAX);
        let ppm = rng.between(0, 2 * ppm_max) as i64 - ppm_max as i64;
        Clock { offset: 0, ppm, rates, slews: [ppm; RATES], each: 1_000 * MILLION }.rebooted(rng)
    }

    /// Clocks like these that start from another origin, as after a reboot. The crystal stays.
    pub fn rebooted(self, rng: &mut Rng) -> Clock {
        let offset = rng.below(86_400_000_000_000);
        if self.rates.slew_ppm == 0 {
            return Clock { offset, ..self };
        }
        // Drawn apart, so that the rest of a seed's course stays what it was.
        let mut apart = Rng::new(offset);
        let most = self.rates.slew_ppm as i64;
        let mut slews = [0; RATES];
        for slew in &mut slews {
            *slew = match apart.below(4) {
                0 => self.ppm,
                1 => most,
                2 => -most,
                _ => apart.between(0, 2 * most as u64) as i64 - most,
            };
        }
        Clock { offset, slews, each: apart.between(1_000, 20_000) * MILLION, ..self }
    }

    /// The same, with timers that always run at this rate.
    pub fn slewed(self, ppm: i64) -> Clock {
        Clock { slews: [ppm; RATES], rates: Rates { slew_ppm: SLEW_PPM_MAX, ..self.rates }, ..self }
    }

    /// Whether timers run by another clock than the hardware's.
    fn is_slewed(self) -> bool {
        self.rates.slew_ppm > 0
    }

    /// What the clock shows that decides, at a true time.
    pub fn local(self, truth: Time) -> Time {
        if self.rates.by_timers { self.slewed_at(truth) } else { self.raw_at(truth) }
    }

    fn raw_at(self, truth: Time) -> Time {
        let drift = i128::from(truth.0) * i128::from(self.ppm) / 1_000_000;
        Time((i128::from(self.offset) + i128::from(truth.0) + drift) as u64)
    }

    fn slewed_at(self, truth: Time) -> Time {
        if !self.is_slewed() {
            return self.raw_at(truth);
        }
        let (whole, rest) = (truth.0 / self.each, truth.0 % self.each);
        let (rounds, place) = (whole / RATES as u64, (whole % RATES as u64) as usize);
        let shown = |times: u64, slew: i64| times / MILLION * MILLION.saturating_add_signed(slew);
        let round: u64 = self.slews.iter().map(|slew| shown(self.each, *slew)).sum();
        let begun: u64 = self.slews[..place].iter().map(|slew| shown(self.each, *slew)).sum();
        let rate = u128::from(MILLION.saturating_add_signed(self.slews[place]));
        let last = (u128::from(rest) * rate / u128::from(MILLION)) as u64;
        Time(self.offset + rounds * round + begun + last)
    }

    /// The true time at which a timer rings that is set at `from`.
    fn rings(self, from: Time, after: Duration) -> Time {
        let (mut at, mut left) = (from.0, u128::from(nanos(after)));
        loop {
            let piece = at / self.each;
            let rate = u128::from(MILLION.saturating_add_signed(self.slews[(piece % RATES as u64) as usize]));
            let end = (piece + 1) * self.each;
            let shown = u128::from(end - at) * rate / u128::from(MILLION);
            if shown >= left {
                return Time(at + (left * u128::from(MILLION)).div_ceil(rate) as u64);
            }
            (at, left) = (end, left - shown);
        }
    }

    /// The first true time at which it shows `local` or more; [`Time::FAR`] stays far.
    pub fn truth(self, local: Time) -> Time {
        if local.0 >= u64::MAX / 2 {
            return Time::FAR;
        }
        let since = i128::from(local.0) - i128::from(self.offset);
        if since <= 0 {
            return Time::ZERO;
        }
        let mut truth = match self.rates.by_timers {
            true => self.rings(Time::ZERO, Duration::from_nanos(since as u64)),
            false => Time((since * 1_000_000 / (1_000_000 + i128::from(self.ppm))) as u64),
        };
        while self.local(truth) < local {
            truth.0 += 1;
        }
        truth
    }

    /// When a server comes back that sleeps from `now` until a deadline: a timer that rings early it sets again, one
    /// that rings late is late.
    pub fn wakes(self, now: Time, deadline: Time) -> Time {
        match self.truth(deadline) {
            truth if truth == Time::FAR || !self.is_slewed() => truth,
            truth => truth.max(self.rings(now, deadline.since(self.local(now)))),
        }
    }

    fn moment(self, truth: Time) -> Moment {
        Moment::now(|clock| match clock {
            SystemClock::Raw => self.raw_at(truth),
            SystemClock::Monotonic | SystemClock::Boottime => self.slewed_at(truth),
        })
    }
}

/// The clock of leases of a client's process, on its machine.
#[derive(Debug)]
pub struct HolderClock {
    pub(crate) machine: Clock,
    leases: LeaseClock,
}

impl HolderClock {
    /// That of a process on this machine.
    pub fn new(machine: Clock) -> HolderClock {
        HolderClock { machine, leases: LeaseClock::new() }
    }

    /// What it shows at a true time; not earlier than what it has shown.
    pub fn local(&self, truth: Time) -> Time {
        match self.machine.rates.by_timers {
            true => self.machine.local(truth),
            false => self.leases.show(self.machine.moment(truth)),
        }
    }

    /// The true time by which it will have shown a deadline, whatever happens to the timers' clock.
    pub fn shows_by(&self, now: Time, deadline: Time) -> Time {
        let left = deadline.since(self.local(now));
        self.machine.truth(self.machine.local(now) + left)
    }

    /// When a client comes back that sleeps from `now` until a deadline.
    pub fn wakes(&self, now: Time, deadline: Time) -> Time {
        if deadline == Time::FAR || !self.machine.is_slewed() {
            return self.machine.truth(deadline);
        }
        let deadline = self.machine.moment(now) + deadline.since(self.local(now));
        let mut at = now;
        loop {
            match self.machine.moment(at).until(deadline) {
                Duration::ZERO => return at,
                left => at = self.machine.rings(at, nap(left)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLEWED: Rates = Rates { raw_ppm: RATE_PPM_MAX, slew_ppm: SLEW_PPM_MAX, by_timers: false };

    #[test]
    fn a_deadline_is_due_when_the_world_reaches_it_and_not_before() {
        let mut rng = Rng::new(7);
        for n in 0..1000 {
            let clock = Clock::draw(&mut rng, Rates { by_timers: n % 2 == 0, ..SLEWED });
            let local = clock.local(Time(rng.below(100_000_000_000)));
            let truth = clock.truth(local);
            assert!(clock.local(truth) >= local);
            assert!(truth == Time::ZERO || clock.local(Time(truth.0 - 1)) < local);
        }
    }

    #[test]
    fn timers_ring_by_the_slewed_clock_and_those_who_look_again_are_in_time_all_the_same() {
        let mut rng = Rng::new(8);
        let mut late = 0;
        for _ in 0..1000 {
            let machine = Clock::draw(&mut rng, SLEWED);
            let (now, length) =
                (Time(rng.below(100_000_000_000)), Duration::from_millis(rng.between(1, 60_000)));
            let rung = machine.rings(now, length);
            let slept = machine.slewed_at(rung).since(machine.slewed_at(now));
            assert!(slept.abs_diff(length) < Duration::from_nanos(20), "{slept:?} for {length:?}");
            let clock = HolderClock::new(machine);
            let deadline = clock.local(now) + length;
            let bound = clock.shows_by(now, deadline);
            late += u32::from(machine.wakes(now, machine.local(now) + length) > bound + length / 20);
            let woken = clock.wakes(now, deadline);
            assert!(woken <= bound + Duration::from_millis(2), "{woken} for {bound}");
        }
        assert!(late > 100, "in one go many are late by a twentieth: {late}");
    }
}
