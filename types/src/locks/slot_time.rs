//! The times that the names of slots stand for.

const DAY: u64 = 24 * 60;

/// The period that a slot's name begins with, in minutes since 1970. A period without an offset counts as UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotTime {
    pub start: u64,
    pub minutes: u64,
    /// Whether the name is nothing but this period.
    pub is_whole_name: bool,
}

impl SlotTime {
    /// Reads the names of a schedule, of `hour`, `day` and `week`, of a month such as `2026-10`, and `20261025`.
    pub fn of(slot: &str) -> Option<SlotTime> {
        let name = slot.as_bytes();
        let number = |at: usize, digits: usize, most: u64| {
            let digit = |sum: u64, byte: &u8| Some(10 * sum + u64::from(char::from(*byte).to_digit(10)?));
            name.get(at..at + digits)?.iter().try_fold(0, digit).filter(|number| *number <= most)
        };
        let ordinal = |at, most| number(at, 2, most).filter(|number| *number > 0);
        let whole = |start, minutes| SlotTime { start, minutes, is_whole_name: true };
        let year = number(0, 4, 2999).filter(|year| *year > 1970)?;
        match name[4..] {
            [b'-', b'W', _, _] => {
                // The first week has the fourth of January, and 1970 began on a Thursday.
                let fourth = days(year, 1, 4);
                let monday = fourth - (fourth + 3) % 7 + 7 * (ordinal(6, 53)? - 1);
                Some(whole(monday * DAY, 7 * DAY))
            }
            [b'-', _, _] => Some(whole(days(year, ordinal(5, 12)?, 1) * DAY, 28 * DAY)),
            [b'-', _, _, b'-', _, _, ref rest @ ..] => {
                let day = days(year, ordinal(5, 12)?, ordinal(8, 31)?) * DAY;
                let hour = || Some(day + 60 * number(11, 2, 23)?);
                let offset = || Some(60 * number(14, 2, 23)? + number(16, 2, 59)?);
                let within = || match rest {
                    [b'T', _, _, b':', _, _, b'Z'] => Some(whole(hour()? + number(14, 2, 59)?, 1)),
                    [b'T', _, _, b'+', _, _, _, _] => Some(whole(hour()? - offset()?, 60)),
                    [b'T', _, _, b'-', _, _, _, _] => Some(whole(hour()? + offset()?, 60)),
                    _ => None,
                };
                Some(within().unwrap_or(SlotTime {
                    start: day,
                    minutes: DAY,
                    is_whole_name: rest.is_empty(),
                }))
            }
            [_, _, _, _] => Some(whole(days(year, ordinal(4, 12)?, ordinal(6, 31)?) * DAY, DAY)),
            _ => None,
        }
    }

    /// The hour in UTC in which a slot of `hour` begins. Hosts in all zones agree on it.
    pub fn hour(self) -> Option<u64> {
        (self.minutes == 60).then_some(self.start / 60)
    }

    /// Whether this period is over before the other begins.
    pub fn precedes(self, other: SlotTime) -> bool {
        self.start + self.minutes <= other.start
    }
}

/// The days from 1970 to a date.
fn days(year: u64, month: u64, day: u64) -> u64 {
    const BEFORE_MONTH: [u64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let leap_days = |year: u64| year / 4 - year / 100 + year / 400;
    let leap_days = leap_days(year - u64::from(month <= 2)) - leap_days(1969);
    365 * (year - 1970) + leap_days + BEFORE_MONTH[month as usize - 1] + day - 1
}
