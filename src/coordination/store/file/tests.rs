use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::*;
use crate::coordination::{FencingToken, Incarnation, NodeId, Owner};

/// A temporary folder that is removed when it is dropped.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("mainstay-store-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    fn store(&self) -> PathBuf {
        self.0.join("tokens")
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}

fn term(number: u64) -> TokenRecord {
    TokenRecord {
        token: FencingToken::from_number(number).unwrap(),
        owner: Some(Owner {
            node: NodeId(2),
            incarnation: Incarnation(number.into()),
        }),
    }
}

fn open(folder: &Folder) -> Result<FileTokenStore, StoreError> {
    FileTokenStore::open(folder.store(), "ledger")
}

fn create(folder: &Folder) -> Result<FileTokenStore, StoreError> {
    FileTokenStore::create(folder.store(), "ledger")
}

#[test]
fn last_record_is_loaded_after_any_number_of_terms() {
    let folder = Folder::new();
    assert_eq!(create(&folder).unwrap().load(), None);
    let mut number = 0;
    for terms in [0, 1, 62, 63, 0] {
        let store = open(&folder).unwrap();
        for _ in 0..terms {
            number += 1;
            store.record(term(number)).unwrap();
            assert_eq!(store.load(), Some(term(number)));
            assert_eq!(
                fs::metadata(folder.store()).unwrap().len(),
                8192,
                "the file size is constant"
            );
        }
        drop(store);
        let expected = (number > 0).then(|| term(number));
        assert_eq!(open(&folder).unwrap().load(), expected, "{terms}");
    }
}

#[test]
fn copy_of_an_open_file_has_the_last_record() {
    let (folder, copied) = (Folder::new(), Folder::new());
    let store = create(&folder).unwrap();
    for number in 1..=66 {
        store.record(term(number)).unwrap();
        let bytes = fs::read(folder.store()).unwrap();
        assert!(bytes[..4096] == bytes[4096..], "each record has two copies");
        if number < 60 && number % 30 != 0 {
            continue;
        }
        fs::copy(folder.store(), copied.store()).unwrap();
        assert_eq!(open(&copied).unwrap().load(), Some(term(number)));
    }
}

#[test]
fn lower_token_and_other_owner_are_rejected() {
    let folder = Folder::new();
    let store = create(&folder).unwrap();
    store.record(term(7)).unwrap();
    store.record(term(7)).unwrap();
    for late in [
        term(6),
        TokenRecord {
            owner: None,
            ..term(7)
        },
    ] {
        assert_matches!(store.record(late), Err(StoreError::Behind { high }) if high == term(7).token);
    }
    drop(store);
    let store = open(&folder).unwrap();
    assert_matches!(store.record(term(6)), Err(StoreError::Behind { .. }));
    store.record(term(u64::MAX)).unwrap();
    assert_eq!(store.load(), Some(term(u64::MAX)));
}

#[test]
fn open_needs_an_existing_file_and_create_a_missing_one() {
    let folder = Folder::new();
    assert_matches!(open(&folder), Err(StoreError::Missing));
    create(&folder).unwrap().record(term(3)).unwrap();
    assert_matches!(create(&folder), Err(StoreError::Exists));
    assert_eq!(open(&folder).unwrap().load(), Some(term(3)));
    fs::remove_file(folder.store()).unwrap();
    assert_matches!(open(&folder), Err(StoreError::Missing));
    assert_matches!(
        FileTokenStore::create(folder.store(), ""),
        Err(StoreError::Name)
    );
    assert!(!folder.store().exists());
    let nowhere = folder.0.join("none/tokens");
    assert_matches!(
        FileTokenStore::create(nowhere, "ledger"),
        Err(StoreError::Io(_))
    );
}

#[test]
fn second_open_of_a_store_is_rejected() {
    let folder = Folder::new();
    let store = create(&folder).unwrap();
    assert_matches!(open(&folder), Err(StoreError::Locked));
    assert_matches!(create(&folder), Err(StoreError::Locked));
    // The full file is replaced, and the lock stays.
    for number in 1..=64 {
        store.record(term(number)).unwrap();
    }
    assert_matches!(open(&folder), Err(StoreError::Locked));
    drop(store);
    assert!(open(&folder).is_ok());
}

#[test]
fn foreign_and_damaged_files_are_rejected_and_unchanged() {
    let folder = Folder::new();
    create(&folder).unwrap().record(term(3)).unwrap();
    let other = FileTokenStore::open(folder.store(), "stock");
    assert_matches!(other, Err(StoreError::Foreign));
    let whole = fs::read(folder.store()).unwrap();
    let is_rejected = |bytes: &[u8], is_expected: fn(&StoreError) -> bool| {
        fs::write(folder.store(), bytes).unwrap();
        assert!(open(&folder).is_err_and(|error| is_expected(&error)));
        assert_eq!(fs::read(folder.store()).unwrap(), bytes);
    };
    is_rejected(&whole[..8191], |error| {
        matches!(error, StoreError::Corrupt(_))
    });
    is_rejected(&vec![1; 1 << 20], |error| {
        matches!(error, StoreError::Foreign)
    });
    is_rejected(b"", |error| matches!(error, StoreError::Corrupt(_)));
    fs::write(folder.store(), whole).unwrap();
    assert_eq!(open(&folder).unwrap().load(), Some(term(3)));
}

#[test]
fn leftover_files_and_torn_records_are_ignored() {
    let folder = Folder::new();
    fs::write(with_suffix(&folder.store(), ".new"), b"half a fil").unwrap();
    fs::write(with_suffix(&folder.store(), ".lock"), b"").unwrap();
    create(&folder).unwrap().record(term(3)).unwrap();
    // A torn record in the next slot, as after a crash.
    let mut bytes = fs::read(folder.store()).unwrap();
    bytes[128..140].copy_from_slice(&journal::slot(2, term(9))[..12]);
    fs::write(folder.store(), bytes).unwrap();
    let store = open(&folder).unwrap();
    assert_eq!(store.load(), Some(term(3)));
    store.record(term(4)).unwrap();
    drop(store);
    assert_eq!(open(&folder).unwrap().load(), Some(term(4)));
}

#[test]
fn failed_store_rejects_records_until_reopened() {
    let folder = Folder::new();
    let store = create(&folder).unwrap();
    for number in 1..=63 {
        store.record(term(number)).unwrap();
    }
    // The file is full, and the folder for its replacement is missing.
    let elsewhere = folder.0.with_extension("moved");
    fs::rename(&folder.0, &elsewhere).unwrap();
    assert_matches!(store.record(term(64)), Err(StoreError::Io(_)));
    fs::rename(&elsewhere, &folder.0).unwrap();
    assert_matches!(store.record(term(65)), Err(StoreError::Failed));
    assert!(
        store.record(term(63)).is_ok(),
        "the stored record is accepted again"
    );
    assert_eq!(store.load(), Some(term(63)));
    drop(store);
    let store = open(&folder).unwrap();
    assert_eq!(store.load(), Some(term(63)));
    store.record(term(65)).unwrap();
}

#[test]
fn concurrent_records_keep_the_highest_token() {
    let folder = Folder::new();
    let store = Arc::new(create(&folder).unwrap());
    let writers = (0..4u64).map(|writer| {
        let store = Arc::clone(&store);
        std::thread::spawn(move || {
            for number in 1..=20 {
                let result = store.record(term(number * 4 - writer));
                assert_matches!(result, Ok(()) | Err(StoreError::Behind { .. }));
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.join().unwrap();
    }
    drop(store);
    assert_eq!(open(&folder).unwrap().load(), Some(term(80)));
}

#[test]
fn symbolic_link_is_followed_and_kept() {
    let (folder, real) = (Folder::new(), Folder::new());
    // The link points to a second link, which is relative to its own folder.
    std::os::unix::fs::symlink("real", real.store()).unwrap();
    std::os::unix::fs::symlink(real.store(), folder.store()).unwrap();
    let target = real.0.join("real");
    create(&folder).unwrap().record(term(3)).unwrap();
    let store = open(&folder).unwrap();
    let second = FileTokenStore::open(&target, "ledger");
    assert_matches!(second, Err(StoreError::Locked));
    // The full file is replaced at the target of the link.
    for number in 4..=70 {
        store.record(term(number)).unwrap();
    }
    drop(store);
    assert!(folder.store().is_symlink() && real.store().is_symlink());
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 1, "no other file");
    let last = FileTokenStore::open(&target, "ledger").unwrap().load();
    assert_eq!(last, Some(term(70)));
    assert_matches!(create(&folder), Err(StoreError::Exists));
}

#[test]
fn loop_of_symbolic_links_is_an_error() {
    let folder = Folder::new();
    std::os::unix::fs::symlink("tokens", folder.store()).unwrap();
    assert_matches!(open(&folder), Err(StoreError::Io(_)));
    assert_matches!(create(&folder), Err(StoreError::Io(_)));
}

#[test]
fn replaced_file_keeps_its_mode_and_owner() {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

    let folder = Folder::new();
    drop(create(&folder).unwrap());
    for mode in [0o600, 0o660] {
        fs::set_permissions(folder.store(), fs::Permissions::from_mode(mode)).unwrap();
        // Works only for root. Other users stay the owner of the file.
        _ = chown(folder.store(), Some(1234), Some(4321));
        let before = fs::metadata(folder.store()).unwrap();
        let store = open(&folder).unwrap();
        let first = store.load().map_or(1, |last| last.token.number() + 1);
        // One more record than fits, so that the file is replaced again.
        for number in first..first + 64 {
            store.record(term(number)).unwrap();
        }
        let after = fs::metadata(folder.store()).unwrap();
        assert_eq!(after.mode() & 0o7777, mode);
        assert_eq!((after.uid(), after.gid()), (before.uid(), before.gid()));
    }
}
