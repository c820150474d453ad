//! Simulates a power cut during a write. No stored record may be lost, whatever happens to the
//! blocks that were being written.

use super::*;
use crate::coordination::FencingToken;

const BLOCK: usize = 4096;

/// A disk that fails after a number of steps.
struct FailingDisk {
    /// The data that a restart will find.
    durable: Vec<u8>,
    /// Writes that are not yet synced.
    written: Vec<(usize, Vec<u8>)>,
    steps_left: usize,
}

impl FailingDisk {
    fn step(&mut self) -> io::Result<()> {
        let left = self.steps_left.checked_sub(1);
        self.steps_left = left.ok_or_else(|| io::Error::other("power cut"))?;
        Ok(())
    }

    fn flush(&mut self) {
        for (offset, bytes) in self.written.drain(..) {
            self.durable[offset..offset + bytes.len()].copy_from_slice(&bytes);
        }
    }
}

impl Disk for FailingDisk {
    fn write(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        // Recorded first: a write that is interrupted may have begun.
        self.written.push((offset, bytes.to_owned()));
        self.step()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.step()?;
        self.flush();
        Ok(())
    }
}

fn term(number: u64) -> TokenRecord {
    TokenRecord {
        token: FencingToken::from_number(number).unwrap(),
        owner: None,
    }
}

/// Ways in which a power cut can damage a sector that is being written.
const DAMAGE: [fn(&mut [u8]); 4] = [
    |_| {},
    |sector| sector.fill(0),
    |sector| sector.fill(0xff),
    |sector| sector.reverse(),
];

#[test]
fn power_cut_that_damages_sectors_loses_no_record() {
    for records in [0, 1, 7, 8, 30, 62] {
        let mut image = journal::new_file_bytes("ledger", None).unwrap();
        for number in 1..=records {
            let slot = journal::slot(number, term(u64::try_from(number).unwrap()));
            for offset in journal::offsets(number).unwrap() {
                image[offset..offset + slot.len()].copy_from_slice(&slot);
            }
        }
        let before = journal::read("ledger", &image).unwrap();
        let next = term(100);
        let offsets = journal::offsets(before.next).unwrap();
        for (steps_left, sector) in (0..=4).flat_map(|steps| [(steps, 512), (steps, BLOCK)]) {
            for damage in DAMAGE {
                let mut disk = FailingDisk {
                    durable: image.clone(),
                    written: Vec::new(),
                    steps_left,
                };
                let written = write_twice(&mut disk, offsets, &journal::slot(before.next, next));
                let damaged_offsets: Vec<_> =
                    disk.written.iter().map(|(offset, _)| *offset).collect();
                disk.flush();
                for offset in damaged_offsets {
                    let start = offset / sector * sector;
                    damage(&mut disk.durable[start..start + sector]);
                }
                let found = journal::read("ledger", &disk.durable).unwrap().last;
                let is_kept = found == Some(next) || (written.is_err() && found == before.last);
                assert!(is_kept, "{records} records, {steps_left} steps: {found:?}");
            }
        }
    }
}
