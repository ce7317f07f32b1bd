//! `net/PROTOCOL.md` names what the code knows.

use palisade_types::{BadRequestKind, LimitKind, Refusal, shard_of};
use palisade_wire::{FRAME_BYTES_MAX, Kind, REQUEST_BODY_BYTES_MAX};

const TEXT: &str = include_str!("../../PROTOCOL.md");
const RETIRED: [u16; 4] = [0x0193, 0x01a1, 0x01e9, 0x02a0];

#[test]
fn the_document_lists_every_kind_under_its_number_and_no_other() {
    for kind in Kind::ALL {
        let number = format!("`{:#06x}`", kind.number());
        let name = format!("{kind:?}");
        let listed = TEXT.lines().any(|line| {
            (line.starts_with("| ") || line.starts_with("**"))
                && line.contains(&number)
                && line.contains(&name)
        });
        assert!(listed, "{number} {name} is missing");
    }
    let mut numbers: Vec<&str> =
        TEXT.split("`0x").skip(1).filter_map(|rest| rest.split('`').next()).collect();
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers.len(), Kind::ALL.len() + RETIRED.len());
}

#[test]
fn the_numbers_of_deleted_frames_are_never_used_again() {
    for number in RETIRED {
        assert_eq!(Kind::from_number(number), None);
        assert!(TEXT.contains(&format!("`{number:#06x}`")));
    }
}

#[test]
fn the_document_gives_the_limits_of_the_code() {
    assert!(TEXT.contains("| frame | 1,048,576 bytes") && FRAME_BYTES_MAX == 1_048_576);
    assert!(TEXT.contains("push frame | 20,480 bytes") && REQUEST_BODY_BYTES_MAX == 20_480);
}

#[test]
fn the_document_lists_every_kind_of_limit_with_its_number_and_label() {
    for kind in &LimitKind::ALL[1..] {
        let (Refusal::QuotaExceeded { what, .. } | Refusal::SessionFull { what, .. }) = kind.exceeded(0u32)
        else {
            panic!("{kind:?} is no limit");
        };
        let (begin, end) = (format!("| {} | {kind:?} |", kind.number()), format!("| `{what}` |"));
        assert!(TEXT.lines().any(|line| line.starts_with(&begin) && line.ends_with(&end)), "{kind:?}");
    }
}

#[test]
fn the_document_lists_every_kind_of_bad_request_with_its_number_and_label() {
    for kind in BadRequestKind::ALL {
        let Refusal::BadRequest { reason } = kind.refusal("…") else { panic!("{kind:?}") };
        let label = reason.message().trim_end_matches('…');
        let is_listed = |end| TEXT.contains(&format!("| {} | `{label}{end}", kind.number()));
        assert!(is_listed("` |") || is_listed("; hint: "), "{kind:?}");
    }
}

#[test]
fn the_document_gives_the_shards_of_keys_as_the_code_does() {
    let (_, table) = TEXT.split_once("| Key | Text | CRC-32 | Of 4 | Of 61 |\n").unwrap();
    let rows: Vec<&str> = table.lines().skip(1).take_while(|row| !row.is_empty()).collect();
    assert_eq!(rows.len(), 9);
    for row in rows {
        let [four, many] = [4, 61].map(|shards| shard_of(row.split('`').nth(1).unwrap(), shards));
        assert!(row.ends_with(&format!("| {four} | {many} |")), "{row}");
    }
}
