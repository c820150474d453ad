//! The file format of a token store: slots that are filled in order, with two copies of each.
//!
//! # Invariants
//! - J1: the length never changes, so a truncated file is detected.
//! - J2: every slot has a copy in each half, 4 KiB apart. A complete record survives the loss of
//!   either copy.
//! - J3: each slot is written only once. So only the first slot after the complete ones can be
//!   torn, and all later slots are blank. A crash cannot cause any other damage, so it is an error.
//! - J4: tokens increase from slot to slot.
//! - J5: the second copy of a slot is written after the first is on disk. So a power cut damages at
//!   most one half, even if it damages the whole block that is being written.

use crate::coordination::{FencingToken, Incarnation, NodeId, Owner};

use super::{StoreError, TokenRecord};

/// The length of the file in bytes.
pub(super) const LENGTH: usize = 2 * HALF_LENGTH;

/// The longest name in bytes.
pub(super) const MAX_NAME: usize = 32;

const HALF_LENGTH: usize = 4096;
const SLOT_LENGTH: usize = 64;
const SLOTS: usize = HALF_LENGTH / SLOT_LENGTH;
const MAGIC: &[u8; 8] = b"mstoken1";

/// 64 bytes: a checksum, followed by the content. The checksum also covers the number of the slot.
pub(super) type Slot = [u8; SLOT_LENGTH];

const BLANK: Slot = [0; SLOT_LENGTH];

/// The content of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Journal {
    /// The last complete record.
    pub(super) last: Option<TokenRecord>,
    /// The slot for the next record.
    pub(super) next: usize,
}

/// Returns the bytes of a new file that contains only `last`.
pub(super) fn new_file_bytes(name: &str, last: Option<TokenRecord>) -> Result<Vec<u8>, StoreError> {
    let mut header = [0; SLOT_LENGTH];
    write_bytes(&mut header, 4, MAGIC);
    let length = u8::try_from(name.len()).unwrap_or(u8::MAX);
    if !(1..=MAX_NAME).contains(&usize::from(length)) {
        return Err(StoreError::Name);
    }
    write_bytes(&mut header, 12, &[length]);
    write_bytes(&mut header, 13, name.as_bytes());
    let mut half = Vec::with_capacity(LENGTH);
    half.extend(with_checksum(0, header));
    half.extend(last.into_iter().flat_map(|record| slot(1, record)));
    half.resize(HALF_LENGTH, 0);
    half.extend_from_within(..);
    Ok(half)
}

/// Returns the offsets of both copies of slot `index`, or `None` after the last slot.
pub(super) fn offsets(index: usize) -> Option<[usize; 2]> {
    if index >= SLOTS {
        return None;
    }
    let first = index.checked_mul(SLOT_LENGTH)?;
    Some([first, first.checked_add(HALF_LENGTH)?])
}

/// Returns the bytes of slot `index`.
pub(super) fn slot(index: usize, record: TokenRecord) -> Slot {
    let mut bytes = [0; SLOT_LENGTH];
    write_bytes(&mut bytes, 4, &record.token.number().to_le_bytes());
    if let Some(owner) = record.owner {
        write_bytes(&mut bytes, 12, &owner.incarnation.0.to_le_bytes());
        write_bytes(&mut bytes, 28, &owner.node.0.to_le_bytes());
        write_bytes(&mut bytes, 32, &[1]);
    }
    with_checksum(index, bytes)
}

/// Reads a file, which must be the store called `name`.
pub(super) fn read(name: &str, bytes: &[u8]) -> Result<Journal, StoreError> {
    let (Some(first), Some(second)) = (bytes.get(..HALF_LENGTH), bytes.get(HALF_LENGTH..LENGTH))
    else {
        return Err(damaged(bytes, "the file is too short"));
    };
    if bytes.len() != LENGTH {
        return Err(damaged(bytes, "the file is too long"));
    }
    let mut journal = Journal {
        last: None,
        next: 1,
    };
    let mut is_past_end = false;
    let (first, _) = first.as_chunks::<SLOT_LENGTH>();
    let (second, _) = second.as_chunks::<SLOT_LENGTH>();
    for (index, (a, b)) in first.iter().zip(second).enumerate() {
        match read_slot(index, a, b)? {
            SlotState::Blank | SlotState::Broken if index == 0 => {
                return Err(damaged(bytes, "the header is damaged"));
            }
            SlotState::Valid(_) | SlotState::Broken if is_past_end => {
                return Err(StoreError::Corrupt("there is data after the last record"));
            }
            SlotState::Blank | SlotState::Broken => is_past_end = true,
            SlotState::Valid(bytes) if index == 0 => check_header(name, bytes)?,
            SlotState::Valid(bytes) => {
                let record = record(bytes)?;
                if journal.last.is_some_and(|last| last.token >= record.token) {
                    return Err(StoreError::Corrupt("the tokens are not in ascending order"));
                }
                journal.last = Some(record);
                journal.next = index.saturating_add(1);
            }
        }
    }
    Ok(journal)
}

enum SlotState<'a> {
    /// Nothing was stored here: one copy is blank, and the other is not complete.
    Blank,
    /// Both copies are incomplete or damaged. In the last slot that was written, this is a torn
    /// write.
    Broken,
    Valid(&'a [u8]),
}

fn read_slot<'a>(index: usize, a: &'a [u8], b: &'a [u8]) -> Result<SlotState<'a>, StoreError> {
    match (has_valid_checksum(index, a), has_valid_checksum(index, b)) {
        (true, true) if a != b => Err(StoreError::Corrupt("the two copies of a record differ")),
        (true, _) => Ok(SlotState::Valid(a)),
        (_, true) => Ok(SlotState::Valid(b)),
        // J5: a stored record has two complete copies. A power cut that damages a whole sector can
        //     also damage blank slots.
        _ if a == BLANK || b == BLANK => Ok(SlotState::Blank),
        _ => Ok(SlotState::Broken),
    }
}

/// Returns `Corrupt` if either half has our magic number or the file is empty, and otherwise
/// `Foreign`.
fn damaged(bytes: &[u8], damage: &'static str) -> StoreError {
    let has_magic_at = |at: usize| bytes.get(at..).is_some_and(|rest| rest.starts_with(MAGIC));
    let is_ours =
        has_magic_at(4) || has_magic_at(HALF_LENGTH.saturating_add(4)) || bytes.is_empty();
    if is_ours {
        StoreError::Corrupt(damage)
    } else {
        StoreError::Foreign
    }
}

fn check_header(name: &str, slot: &[u8]) -> Result<(), StoreError> {
    let length = usize::from(byte(slot, 12));
    let is_named = slot.get(13..).and_then(|rest| rest.get(..length)) == Some(name.as_bytes());
    let is_ours = slot.get(4..12) == Some(MAGIC) && is_named;
    if is_ours {
        Ok(())
    } else {
        Err(StoreError::Foreign)
    }
}

fn record(slot: &[u8]) -> Result<TokenRecord, StoreError> {
    let token = FencingToken::from_number(u64::from_le_bytes(read_bytes(slot, 4)))
        .ok_or(StoreError::Corrupt("a token is zero"))?;
    let owner = (byte(slot, 32) == 1).then(|| Owner {
        node: NodeId(u32::from_le_bytes(read_bytes(slot, 28))),
        incarnation: Incarnation(u128::from_le_bytes(read_bytes(slot, 12))),
    });
    Ok(TokenRecord { token, owner })
}

fn with_checksum(index: usize, mut slot: Slot) -> Slot {
    let sum = checksum(index, &slot);
    write_bytes(&mut slot, 0, &sum.to_le_bytes());
    slot
}

fn has_valid_checksum(index: usize, slot: &[u8]) -> bool {
    u32::from_le_bytes(read_bytes(slot, 0)) == checksum(index, slot)
}

/// Returns the CRC-32 of IEEE 802.3, which detects every error burst of up to 32 bits.
fn checksum(index: usize, slot: &[u8]) -> u32 {
    let index = u8::try_from(index).unwrap_or(u8::MAX);
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[index]);
    hasher.update(slot.get(4..).unwrap_or_default());
    hasher.finalize()
}

/// The caller checks the length. Bytes that do not fit would be dropped.
fn write_bytes(slot: &mut Slot, at: usize, bytes: &[u8]) {
    for (to, from) in slot.iter_mut().skip(at).zip(bytes) {
        *to = *from;
    }
}

/// Missing bytes are read as zero.
fn read_bytes<const N: usize>(slot: &[u8], at: usize) -> [u8; N] {
    let mut bytes = [0; N];
    for (to, from) in bytes.iter_mut().zip(slot.iter().skip(at)) {
        *to = *from;
    }
    bytes
}

fn byte(slot: &[u8], at: usize) -> u8 {
    let [byte] = read_bytes(slot, at);
    byte
}

#[cfg(test)]
mod tests;
