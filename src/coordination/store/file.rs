//! A token store in a file.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crate::coordination::Incarnation;
use crate::sync::Lock;

use super::journal::{self, Journal};
use super::{StoreError, TokenRecord, TokenStore, access};

/// Stores the highest token in a file of 8 KiB, with a checksum for each record.
///
/// [`record`](TokenStore::record) returns after `fdatasync(2)`. A write that was interrupted by a
/// crash is ignored. Any other damage is an error when the store is opened.
///
/// Each record has two copies, 4 KiB apart. The second one is written after the first is on disk. A
/// record is lost without an error only if both copies are damaged and no record follows it.
///
/// If the file is missing, [`open`](Self::open) returns an error. Call [`create`](Self::create)
/// only for the first start. This is why no function opens or creates a store in one call.
///
/// If the file was lost, the new store needs a new identity. An acceptor needs an
/// [`AcceptorId`](crate::coordination::AcceptorId) that was never used. A gate needs a resource
/// without data.
///
/// There are two more files next to `path`. `path.lock` is locked while the store is open, and is
/// not removed. `path.new` exists only while the file is being replaced. The file system must
/// support locks and atomic renames, so use a local disk and not a network share.
///
/// It works on Unix only. On other systems it fails with [`ErrorKind::Unsupported`].
///
/// If `path` is a symbolic link, the store uses the target of the link, and creates the other files
/// next to the target. The file keeps its mode. It also keeps its owner, if the process is allowed
/// to set it.
///
/// All functions that use the disk block the thread.
#[derive(Debug)]
pub struct FileTokenStore {
    path: PathBuf,
    name: String,
    state: Lock<State>,
    /// Locks out other processes while the store is open.
    _lock: File,
}

#[derive(Debug)]
struct State {
    last: Option<TokenRecord>,
    next: usize,
    /// `None` after a failure. The content of the disk is then unknown, and another sync would not
    /// help: the kernel reports an error only once.
    file: Option<File>,
}

impl FileTokenStore {
    /// Creates an empty store with this name.
    ///
    /// # Errors
    /// Returns [`Exists`](StoreError::Exists), [`Locked`](StoreError::Locked),
    /// [`Name`](StoreError::Name), or an error of the file system.
    pub fn create(path: impl AsRef<Path>, name: &str) -> Result<Self, StoreError> {
        let path = access::resolve_links(path.as_ref())?;
        let lock = lock_file(&path)?;
        if path.try_exists()? {
            return Err(StoreError::Exists);
        }
        Self::with_new_file(path, name, lock, None)
    }

    /// Opens the store with this name.
    ///
    /// This writes the records to disk again. After a failed sync, the data that was read may exist
    /// only in memory.
    ///
    /// # Errors
    /// Returns [`Missing`](StoreError::Missing), [`Locked`](StoreError::Locked),
    /// [`Foreign`](StoreError::Foreign), [`Corrupt`](StoreError::Corrupt), or an error of the file
    /// system.
    pub fn open(path: impl AsRef<Path>, name: &str) -> Result<Self, StoreError> {
        let path = access::resolve_links(path.as_ref())?;
        let lock = lock_file(&path)?;
        let Journal { last, .. } = read_journal(&path, name)?;
        Self::with_new_file(path, name, lock, last)
    }

    /// Returns an error if a file at `path` is damaged, or belongs to another store. It takes no
    /// lock: a record that another process is writing reads like one that a crash has cut off.
    pub(in crate::coordination) fn check_contents(
        path: &Path,
        name: &str,
    ) -> Result<(), StoreError> {
        match read_journal(path, name) {
            Ok(_) | Err(StoreError::Missing) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the error that a store at `path` would get for a missing permission. It takes no
    /// lock and changes no file of the store, because another process may be using it.
    pub(in crate::coordination) fn check_permissions(path: &Path) -> io::Result<()> {
        let unless_missing = |opened: io::Result<File>| match opened {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        };
        let path = access::resolve_links(path)?;
        unless_missing(
            OpenOptions::new()
                .write(true)
                .open(with_suffix(&path, ".lock")),
        )?;
        // The store only reads this file, and then replaces it with a new one.
        unless_missing(File::open(&path))?;
        let probe = with_suffix(&path, &format!(".check-{:x}", Incarnation::random().0));
        File::create_new(&probe)?;
        fs::remove_file(probe)
    }

    fn with_new_file(
        path: PathBuf,
        name: &str,
        lock: File,
        last: Option<TokenRecord>,
    ) -> Result<Self, StoreError> {
        let (file, next) = replace(&path, name, last)?;
        Ok(Self {
            path,
            name: name.to_owned(),
            state: Lock::new(State {
                last,
                next,
                file: Some(file),
            }),
            _lock: lock,
        })
    }

    /// Writes `record`, and returns the file and its next free slot. A full file is replaced by a
    /// new one with only this record.
    fn append(
        &self,
        mut file: File,
        next: usize,
        record: TokenRecord,
    ) -> Result<(File, usize), StoreError> {
        let Some(offsets) = journal::offsets(next) else {
            return replace(&self.path, &self.name, Some(record));
        };
        write_twice(&mut file, offsets, &journal::slot(next, record))?;
        Ok((file, next.saturating_add(1)))
    }
}

impl TokenStore for FileTokenStore {
    fn load(&self) -> Option<TokenRecord> {
        self.state.lock().last
    }

    fn record(&self, record: TokenRecord) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        if !TokenRecord::needs_write(state.last, record)? {
            return Ok(());
        }
        let file = state.file.take().ok_or(StoreError::Failed)?;
        let (file, next) = self.append(file, state.next, record)?;
        *state = State {
            last: Some(record),
            next,
            file: Some(file),
        };
        Ok(())
    }
}

/// The file to write to. Tests replace it to simulate a power cut.
trait Disk {
    fn write(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<()>;
}

impl Disk for File {
    fn write(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        self.seek(SeekFrom::Start(u64::try_from(offset).unwrap_or(u64::MAX)))?;
        self.write_all(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }
}

/// Writes the second copy only after the first is on disk. A power cut may damage the whole sector
/// that is being written, with the records before this one. Until then, the other copy must stay
/// untouched.
fn write_twice(disk: &mut impl Disk, offsets: [usize; 2], slot: &[u8]) -> io::Result<()> {
    for offset in offsets {
        disk.write(offset, slot)?;
        disk.sync()?;
    }
    Ok(())
}

fn lock_file(path: &Path) -> Result<File, StoreError> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(with_suffix(path, ".lock"))?;
    access::lock_exclusively(&file)?;
    Ok(file)
}

/// Atomically replaces the file at `path` with one that contains only `last`.
fn replace(
    path: &Path,
    name: &str,
    last: Option<TokenRecord>,
) -> Result<(File, usize), StoreError> {
    let image = journal::new_file_bytes(name, last)?;
    let new = with_suffix(path, ".new");
    // After a crash, this file can be left over, and belong to another user.
    _ = fs::remove_file(&new);
    let mut file = File::create(&new)?;
    access::copy_owner_and_mode(path, &file)?;
    file.write_all(&image)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    parent_folder(path)?.sync_all()?;
    Ok((file, if last.is_some() { 2 } else { 1 }))
}

fn read_journal(path: &Path, name: &str) -> Result<Journal, StoreError> {
    let file = File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => StoreError::Missing,
        _ => error.into(),
    })?;
    // With this capacity the file is read at once, not in pieces between which a writer could run.
    let mut bytes = Vec::with_capacity(journal::LENGTH);
    let max_length = u64::try_from(journal::LENGTH).unwrap_or(u64::MAX);
    file.take(max_length.saturating_add(1))
        .read_to_end(&mut bytes)?;
    journal::read(name, &bytes)
}

fn parent_folder(path: &Path) -> io::Result<File> {
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(all(test, not(mainstay_loom)))]
mod power_tests;
#[cfg(all(test, unix, not(mainstay_loom)))]
mod tests;
