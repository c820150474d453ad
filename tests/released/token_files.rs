//! The token files of the released commit. Their store needs the file locks of Unix.

use std::fs;
use std::path::PathBuf;

use mainstay::coordination::{FileTokenStore, TokenStore as _};

use crate::tokens;

/// A folder that is removed after its test.
struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn released_token_files_are_opened_and_continued() {
    let folder = format!("mainstay-released-{}", std::process::id());
    let folder = Folder(std::env::temp_dir().join(folder));
    fs::create_dir_all(&folder.0).unwrap();
    let files: [&[u8]; 3] = [
        include_bytes!("samples/new.tokens"),
        include_bytes!("samples/some.tokens"),
        include_bytes!("samples/full.tokens"),
    ];
    for ((name, terms), bytes) in tokens::FILES.into_iter().zip(files) {
        let path = folder.0.join(name);
        fs::write(&path, bytes).unwrap();
        let open = || FileTokenStore::open(&path, tokens::NAME).unwrap();
        let store = open();
        assert_eq!(store.load(), tokens::term(terms), "{name}");
        let next = tokens::term(terms + 1).unwrap();
        store.record(next).unwrap();
        drop(store);
        assert_eq!(open().load(), Some(next), "{name}");
    }
}
