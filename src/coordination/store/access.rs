//! The path, the permissions and the lock of a store's file.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::StoreError;

/// The number of links that Linux follows (`path_resolution(7)`).
const MAX_LINKS: usize = 40;

/// Makes a path absolute, because the process may change its working directory later.
///
/// The path stays relative if the working directory has no usable path, as below a private folder
/// of another user. Only the relative path works there.
pub(in crate::coordination) fn anchor(path: &Path) -> PathBuf {
    let start = std::env::current_dir().ok().filter(|start| start.exists());
    start.unwrap_or_default().join(path)
}

/// Follows symbolic links at the end of the path. The file need not exist.
///
/// The lock file and the new file are created next to the result, and the rename replaces it.
/// Renaming onto a link would replace the link. A lock next to the link would be invisible to a
/// process that opens the file directly.
pub(super) fn resolve_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = anchor(path);
    for _ in 0..MAX_LINKS {
        // An error means that this is not a link, or that it does not exist.
        let Ok(next) = fs::read_link(&path) else {
            return Ok(path);
        };
        path = match path.parent() {
            Some(folder) => folder.join(next),
            None => next,
        };
    }
    Err(io::Error::other("too many symbolic links"))
}

/// Copies the mode and the owner of the file at `path` to `new`, which will replace it.
pub(super) fn copy_owner_and_mode(path: &Path, new: &File) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(old) => platform::copy_owner_and_mode(&old, new),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns true if `path` still refers to the open `file`. It does not if the file was removed or
/// replaced.
pub(in crate::coordination) fn is_same_file(path: &Path, file: &File) -> io::Result<bool> {
    match fs::metadata(path) {
        Ok(found) => Ok(platform::is_same(&found, &file.metadata()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Locks `file` for as long as it is open.
pub(in crate::coordination) fn lock_exclusively(file: &File) -> Result<(), StoreError> {
    platform::lock(file).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => StoreError::Locked,
        _ => error.into(),
    })
}

#[cfg(unix)]
mod platform {
    use std::fs::{File, Metadata};
    use std::io;
    use std::os::unix::fs::{MetadataExt as _, fchown};

    use rustix::fs::{FlockOperation, flock};

    pub(super) fn lock(file: &File) -> io::Result<()> {
        Ok(flock(file, FlockOperation::NonBlockingLockExclusive)?)
    }

    pub(super) fn is_same(one: &Metadata, other: &Metadata) -> bool {
        (one.dev(), one.ino()) == (other.dev(), other.ino())
    }

    pub(super) fn copy_owner_and_mode(old: &Metadata, new: &File) -> io::Result<()> {
        let created = new.metadata()?;
        if (created.uid(), created.gid()) != (old.uid(), old.gid()) {
            // Usually only root may do this. Otherwise the new file belongs to the current user.
            _ = fchown(new, Some(old.uid()), Some(old.gid()));
        }
        // Set after the owner, because a change of the owner clears some mode bits.
        new.set_permissions(old.permissions())
    }
}

#[cfg(not(unix))]
mod platform {
    use std::fs::{File, Metadata};
    use std::io;

    // A lock is safe only with `is_same`, which this platform lacks.
    pub(super) fn lock(_file: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Never called, because locks are not supported on this platform.
    pub(super) fn is_same(_one: &Metadata, _other: &Metadata) -> bool {
        false
    }

    pub(super) fn copy_owner_and_mode(old: &Metadata, new: &File) -> io::Result<()> {
        new.set_permissions(old.permissions())
    }
}
