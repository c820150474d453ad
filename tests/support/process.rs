//! Tests that need a process of their own.

use std::env;
use std::process::Command;

/// Runs the test `name` again in a new process, and returns true once it has passed there. In that
/// process, it returns false. Use it if a test depends on the state of the whole process.
pub fn passes_in_own_process(name: &str) -> bool {
    const MARK: &str = "MAINSTAY_OWN_PROCESS";
    if env::var_os(MARK).is_some() {
        return false;
    }
    let mut child = Command::new(env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(MARK, "1").output();
    let text = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(text.contains("ok. 1 passed"), "{text}");
    true
}
