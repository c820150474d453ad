//! Calls cargo from a test, to find the files that it has built.

use std::env;
use std::process::Command;

use serde_json::Value;

/// Runs a build command, and returns its JSON messages.
pub fn messages(arguments: &[&str]) -> Vec<Value> {
    // Cargo has set these for this test. The build script of ring would run again if it saw them.
    let inherited = env::vars_os().filter(|(name, _)| {
        let name = name.to_string_lossy();
        !name.starts_with("CARGO_PKG_") && !name.starts_with("CARGO_MANIFEST_")
    });
    let built = Command::new(env!("CARGO"))
        .env_clear()
        .envs(inherited)
        .args(arguments)
        .arg("--message-format=json-render-diagnostics")
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&built.stderr);
    assert!(built.status.success(), "{errors}");
    let messages = String::from_utf8(built.stdout).unwrap();
    let parse = |line| serde_json::from_str(line).unwrap();
    messages.lines().map(parse).collect()
}
