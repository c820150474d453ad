use std::assert_matches;

use super::*;
use crate::test_util::rounds;

fn term(number: u64, owner: Option<(u32, u128)>) -> TokenRecord {
    TokenRecord {
        token: FencingToken::from_number(number).unwrap(),
        owner: owner.map(|(node, incarnation)| Owner {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        }),
    }
}

fn write(image: &mut [u8], index: usize, record: TokenRecord) {
    for at in offsets(index).unwrap() {
        image[at..at + SLOT_LENGTH].copy_from_slice(&slot(index, record));
    }
}

/// Returns a store with `terms` records, and the last of them.
fn file_with_terms(terms: usize) -> (Vec<u8>, TokenRecord) {
    let mut bytes = new_file_bytes("ledger", None).unwrap();
    let mut last = term(1, None);
    for index in 1..=terms {
        last = term(index as u64 * 3, Some((7, u128::MAX - index as u128)));
        write(&mut bytes, index, last);
    }
    (bytes, last)
}

#[test]
fn written_records_are_read_back() {
    for record in [
        None,
        Some(term(1, None)),
        Some(term(u64::MAX, Some((u32::MAX, u128::MAX)))),
    ] {
        let next = 1 + usize::from(record.is_some());
        let bytes = new_file_bytes("ledger", record).unwrap();
        assert_eq!(
            read("ledger", &bytes).unwrap(),
            Journal { last: record, next }
        );
    }
    let (bytes, last) = file_with_terms(63);
    let full = Journal {
        last: Some(last),
        next: 64,
    };
    assert_eq!(read("ledger", &bytes).unwrap(), full);
    assert_eq!(
        (offsets(63).is_some(), offsets(64), offsets(usize::MAX)),
        (true, None, None)
    );
}

#[test]
fn name_has_1_to_32_bytes_and_must_match_exactly() {
    for (length, fits) in [(0, false), (1, true), (32, true), (33, false), (300, false)] {
        assert_eq!(
            new_file_bytes(&"n".repeat(length), None).is_ok(),
            fits,
            "{length}"
        );
    }
    let bytes = new_file_bytes("ledger", None).unwrap();
    for other in ["ledge", "ledgers", "", "Ledger"] {
        assert_matches!(read(other, &bytes), Err(StoreError::Foreign), "{other}");
    }
}

#[test]
fn j1_truncated_file_is_an_error() {
    let (bytes, _) = file_with_terms(3);
    for length in 0..LENGTH {
        let error = read("ledger", &bytes[..length]).unwrap_err();
        assert_matches!(
            error,
            StoreError::Corrupt(_) | StoreError::Foreign,
            "{length}"
        );
    }
    let longer = [&bytes[..], &[0]].concat();
    assert_matches!(read("ledger", &longer), Err(StoreError::Corrupt(_)));
}

#[test]
fn j2_flipped_byte_is_repaired_or_reported() {
    for (terms, step) in [(0, 1), (1, 1), (3, 1), (63, 31)] {
        let (bytes, last) = file_with_terms(terms);
        let last = (terms > 0).then_some(last);
        // Without `MAINSTAY_THOROUGH`, test only every 19th offset. The step is odd, because even
        // and odd offsets get different damage.
        let sparse = if rounds(10) == 10 { 1 } else { 19 };
        for at in (0..LENGTH).step_by(step * sparse) {
            let mut damaged = bytes.clone();
            damaged[at] ^= if at % 2 == 0 { 0xFF } else { 1 << (at / 2 % 8) };
            match read("ledger", &damaged) {
                Ok(journal) => assert_eq!(journal.last, last, "byte {at}"),
                Err(StoreError::Corrupt(_)) => {}
                Err(other) => panic!("byte {at}: {other:?}"),
            }
        }
    }
}

#[test]
fn j2_record_survives_the_loss_of_either_half_of_the_file() {
    let (bytes, last) = file_with_terms(3);
    for lost in [0..HALF_LENGTH, HALF_LENGTH..LENGTH] {
        for filler in [0x00, 0xA5] {
            let mut damaged = bytes.clone();
            damaged[lost.clone()].fill(filler);
            // Random data after the last record is not blank, and is reported.
            match read("ledger", &damaged) {
                Ok(journal) => assert_eq!(journal.last, Some(last)),
                Err(error) => assert!(filler != 0 && matches!(error, StoreError::Corrupt(_))),
            }
        }
    }
}

#[test]
fn j3_torn_write_leaves_the_old_or_the_new_record() {
    let (bytes, last) = file_with_terms(2);
    let next = term(99, Some((1, 1)));
    let mut written = bytes.clone();
    write(&mut written, 3, next);
    let [first, second] = offsets(3).unwrap();
    for a in 0..=SLOT_LENGTH {
        for b in 0..=SLOT_LENGTH {
            let mut torn = bytes.clone();
            torn[first..first + a].copy_from_slice(&written[first..first + a]);
            torn[second..second + b].copy_from_slice(&written[second..second + b]);
            let read = read("ledger", &torn).unwrap().last;
            // The last bytes of a record are zero, so a tear there changes nothing.
            assert!(
                read == Some(next) || (read == Some(last) && a < 33 && b < 33),
                "{a}, {b}"
            );
        }
    }
}

#[test]
fn j3_j4_damage_not_caused_by_a_crash_is_an_error() {
    let read_with_damage = |damaged_slots: &[usize], filler: u8| {
        let (mut bytes, _) = file_with_terms(3);
        for &index in damaged_slots {
            for at in offsets(index).unwrap() {
                bytes[at..at + SLOT_LENGTH].fill(filler);
            }
        }
        read("ledger", &bytes)
    };
    assert!(read_with_damage(&[4], 9).is_ok(), "a torn tail");
    for (damaged_slots, filler) in [
        (&[2][..], 9),
        (&[2], 0),
        (&[5], 9),
        (&[4, 5], 9),
        (&[1, 2], 0),
    ] {
        let error = read_with_damage(damaged_slots, filler).unwrap_err();
        assert_matches!(error, StoreError::Corrupt(_), "{damaged_slots:?} {filler}");
    }
    let (mut bytes, last) = file_with_terms(3);
    write(&mut bytes, 4, last);
    assert_matches!(
        read("ledger", &bytes),
        Err(StoreError::Corrupt(_)),
        "the tokens do not increase"
    );
    let (mut bytes, _) = file_with_terms(3);
    let [first, _] = offsets(3).unwrap();
    bytes[first..first + SLOT_LENGTH].copy_from_slice(&slot(3, term(1000, None)));
    assert_matches!(
        read("ledger", &bytes),
        Err(StoreError::Corrupt(_)),
        "the copies differ"
    );
    let (mut bytes, _) = file_with_terms(3);
    let moved = slot(3, term(1000, None));
    for at in offsets(4).unwrap() {
        bytes[at..at + SLOT_LENGTH].copy_from_slice(&moved);
    }
    assert_eq!(
        read("ledger", &bytes).unwrap().next,
        4,
        "a record in the wrong slot is ignored"
    );
}

#[test]
fn unknown_file_is_foreign_and_empty_file_is_damaged() {
    for bytes in [&b"{}"[..], &[7; LENGTH], &[0; LENGTH], &[7; LENGTH + 1]] {
        assert_matches!(read("ledger", bytes), Err(StoreError::Foreign));
    }
    assert_matches!(read("ledger", &[]), Err(StoreError::Corrupt(_)));
}

/// Files of the first release must stay readable.
#[test]
fn file_format_is_stable() {
    let bytes = new_file_bytes("ledger", Some(term(7, Some((2, 3))))).unwrap();
    let hex = |slot: usize| {
        let (pairs, _) = bytes[slot * SLOT_LENGTH..][..SLOT_LENGTH].as_chunks::<16>();
        let text = |pair: &[u8; 16]| format!("{:032x}", u128::from_be_bytes(*pair));
        let texts: Vec<_> = pairs.iter().map(text).collect();
        texts.concat()
    };
    let header = "eb92ccba6d73746f6b656e31066c6564676572";
    assert_eq!(hex(0).trim_end_matches('0'), header);
    let record = "b135a6020700000000000000030000000000000000000000000000000200000001";
    assert_eq!(hex(1).trim_end_matches('0'), record);
    assert_eq!(bytes[..HALF_LENGTH], bytes[HALF_LENGTH..]);
    assert!(
        bytes[2 * SLOT_LENGTH..HALF_LENGTH]
            .iter()
            .all(|&byte| byte == 0)
    );
}

#[test]
fn checksum_matches_the_standard_check_values() {
    // The sum covers the index, and the bytes behind the slot's own sum.
    assert_eq!(
        checksum(b'1'.into(), b"----23456789"),
        0xCBF4_3926,
        "the check value of CRC-32/ISO-HDLC"
    );
    assert_eq!(checksum(0, &[]), 0xD202_EF8D);
}
