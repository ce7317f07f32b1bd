use super::*;

const NOW: &str = "2026-12-29T08:00";

fn utc(text: &str) -> u64 {
    format!("{text}Z").parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned()
}

fn in_berlin(text: &str, now: &str) -> Option<When> {
    read(text, timestamp(utc(now)).unwrap(), &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap())
}

#[test]
fn a_time_is_read_in_the_local_zone_and_lasts_for_its_last_unit() {
    for (start, length, spellings) in [
        ("2026-12-29T02:00", 60_000, "03:00|3am|3:00AM|today 03:00|04:00 +02:00|02:00 UTC|Tue 3am"),
        ("2026-12-29T03:00", 60_000, "03:00 UTC"),
        ("2026-12-29T02:00:15", 1_000, "3:00:15|03:00:15"),
        ("2026-12-28T22:30", 60_000, "23:30|11:30pm"),
        ("2026-12-28T21:00", 60_000, "yesterday 22:00"),
        ("2026-12-28T18:00", 60_000, "3am Asia/Tokyo"),
        ("2026-12-28T11:00", 60_000, "noon|12pm"),
        ("2026-12-28T23:00", 60_000, "midnight|12am"),
        ("2026-12-28T02:00", 60_000, "yesterday 3am|Monday 3:00|Mon 28 Dec, 03:00|Mon, 28 Dec 03:00"),
        ("2026-12-28T02:00", 60_000, "2026-12-28 03:00|2026-12-28 03:00 +0100|2026-12-28 03:00 CET"),
        ("2026-07-01T01:00", 60_000, "2026-07-01 03:00|2026-07-01T01:00Z|1 July 2026 3am"),
        ("2026-07-01T01:00:05", 1_000, "2026-07-01 03:00:05 CEST|2026-07-01 01:00:05 UTC"),
        ("2026-12-28T01:00:05", 1_000, "2026-12-28 03:00:05 CEST|2026-12-28 04:00:05 +03"),
        ("2026-12-28T02:00", 1_000, "28 Dec 2026, 03:00:00|1798423200|Mon, 28 Dec 2026 02:00:00 GMT"),
        ("2026-12-28T03:00", 1_000, "2026-12-28T03:00:00Z|2026-12-28 03:00:00Z"),
        ("2026-09-28T01:00", 1_000, "28 Sept 2026, 03:00:00|2026-09-28T03+0200|2026-09-27T20:00:00-05:00"),
        ("2026-12-28T02:00:00.250", 1, "2026-12-28T03:00:00.250|2026-12-28T02:00:00.250123Z|1798423200250"),
        ("2026-12-28T23:00", 86_400_000, "today|29 Dec"),
        ("2026-12-27T23:00", 86_400_000, "yesterday|monday|28 Dec|2026-12-28"),
        ("2025-12-29T23:00", 86_400_000, "30 Dec"),
        ("2026-10-24T22:00", 90_000_000, "2026-10-25"),
        ("2026-12-20T23:00", 604_800_000, "2026-W52"),
        (NOW, 1, "now"),
        ("2026-12-29T00:00", 1, "8h"),
        ("2026-12-29T06:30", 1, "-1h30m|90min"),
        ("2026-12-29T07:00", 1, "1h|1 hour ago|1 h 0 min ago"),
        ("2026-12-27T20:00", 1, "1.5d ago|1d12h"),
    ] {
        for text in spellings.split('|') {
            let found = in_berlin(text, NOW).map(|when| (when.period, when.warning));
            assert_eq!(found, Some((utc(start)..=utc(start) + length - 1, None)), "{text}");
        }
    }
}

#[test]
fn what_could_mean_another_time_is_refused() {
    let all = "|3|0300|3:5|25:00|13pm|03:00 PST|3am 4am|03:00 UTC +02|2026-02-30|1969-01-01|d|+1h|1M|UTC|Dec|Dec 2026|\
               Tue 28 Dec|2026-12-28 03|2026-12-28T03|03/04/26|é:é|9999-12-31|2026-W52 03:00";
    for text in all.split('|') {
        assert!(in_berlin(text, NOW).is_none(), "{text}");
    }
    for text in ["3", "03/04/2026", "03:00-04:00"] {
        assert!(when(text).unwrap_err().contains("ambiguous"), "{text}");
    }
}

/// The start of a time, and the start of the last time that its warning quotes.
fn with_alternative(when: When, words: &str) -> [u64; 2] {
    let warning = when.warning.unwrap();
    assert!(warning.to_string().contains(words), "{warning}");
    let other = in_berlin(warning.to_string().rsplit('\'').nth(1).unwrap(), NOW).unwrap();
    assert_eq!(other.warning, None);
    [*when.period.start(), *other.period.start()]
}

#[test]
fn a_repeated_time_is_called_ambiguous_and_the_other_occurrence_can_be_pasted() {
    let (first, second) = (utc("2026-10-25T00:30"), utc("2026-10-25T01:30"));
    let read = |text, now| with_alternative(in_berlin(text, now).unwrap(), "ambiguous");
    assert_eq!(read("02:30", "2026-10-25T08:00"), [second, first]);
    assert_eq!(read("02:30", "2026-10-25T01:10"), [first, second]);
    assert_eq!(read("2026-10-25 02:30:00", NOW), [first, second]);
}

#[test]
fn a_skipped_time_is_named() {
    let skipped = in_berlin("2026-03-29 02:30", NOW).unwrap();
    assert_eq!(with_alternative(skipped, "does not exist"), [utc("2026-03-29T01:30"); 2]);
}

#[test]
fn an_end_without_a_date_is_ambiguous_only_if_it_has_come_twice_since_the_start() {
    let end = |text, since| in_berlin(text, NOW).unwrap().as_end(utc(since));
    for (text, start) in [("04:00", "2026-12-29T03:00"), ("11:00", "2026-12-29T10:00")] {
        let end = end(text, "2026-12-28T21:00");
        assert_eq!((*end.period.start(), end.warning), (utc(start), None));
    }
    let both = [utc("2026-12-29T03:00"), utc("2026-12-20T03:00")];
    assert_eq!(with_alternative(end("04:00", "2026-12-20T01:00"), "ambiguous"), both);
}

#[test]
fn a_range_is_not_read_as_a_time_with_an_offset() {
    let ranges = "03:00-04:00|3:00-04|3am-04:00|03:00:00-04:00:00|yesterday 03:00-04:00|2026-12-28 03:00-04:00|\
                  2026-12-28 03:00:00-04:00:00";
    for text in ranges.split('|') {
        assert!(when(text).is_err_and(|why| why.contains("a range")), "{text}");
    }
    for time in "T03:00-04:00| 03:00:00-04:00| 03:00:00-04| 03:00 -0400| 03:00 -04:00".split('|') {
        assert_eq!(
            *when(&format!("2026-12-28{time}")).unwrap().period.start(),
            utc("2026-12-28T07:00"),
            "{time}"
        );
    }
}
