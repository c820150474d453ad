//! A watched file is applied when it changes, however it is replaced.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use mainstay::stack::{Registry, Stack, StackHandle};
use mainstay::timeout::TimeoutConfig;
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use test_support::{Events, Metrics};
use tokio::time::sleep;

use crate::file::{Folder, settings};
use crate::file_late::warnings;

const SECOND: Duration = Duration::from_secs(1);

/// Long enough for one check of the file, and for the second check that follows a change.
const CHECK_TIME: Duration = Duration::from_secs(6);

fn limit_is(stack: &StackHandle, seconds: u32) -> bool {
    settings(stack, "timeout") == TimeoutConfig::from(seconds * SECOND).into()
}

fn file(seconds: u32) -> String {
    format!("[payments]\ntimeout.limit = '{seconds}s'\n")
}

/// A stack whose timeout is 1 s by the code, and which is listed.
fn payments(registry: &Registry) -> StackHandle {
    let stack = Stack::client("payments").timeout(SECOND);
    stack.registry(registry).build().unwrap().handle().clone()
}

/// Returns how many changes were applied and rejected since the last call.
fn reloads(snapshotter: &Snapshotter) -> [u64; 2] {
    let metrics = snapshotter.snapshot().into_vec();
    ["applied", "rejected"].map(|outcome| {
        let counts = metrics.iter().filter_map(|(key, _, _, value)| match value {
            DebugValue::Counter(count)
                if key.key().name() == "mainstay_reloads_total"
                    && key.key().labels().any(|label| label.value() == outcome) =>
            {
                Some(count)
            }
            _ => None,
        });
        counts.sum()
    })
}

#[tokio::test(start_paused = true)]
async fn changes_are_applied_until_the_watch_is_dropped() {
    let recorder = DebuggingRecorder::new();
    let _current = metrics::set_default_local_recorder(&recorder);
    let reloads = || reloads(&recorder.snapshotter());
    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = payments(&registry);
    let path = folder.write(file(2));
    registry.load(&path).unwrap();
    let watch = registry.watch(&path);
    sleep(10 * CHECK_TIME).await;
    assert_eq!(reloads(), [1, 0], "the file did not change");

    folder.write(file(3));
    sleep(CHECK_TIME).await;
    assert!(limit_is(&stack, 3));
    folder.write("[payments]\ntimeout.limit = 3");
    sleep(10 * CHECK_TIME).await;
    assert!(limit_is(&stack, 3));
    assert_eq!(reloads(), [1, 1], "a rejected file is reported once");
    folder.write(file(4));
    sleep(CHECK_TIME).await;
    assert!(limit_is(&stack, 4));

    drop(watch);
    folder.write(file(5));
    sleep(10 * CHECK_TIME).await;
    assert!(limit_is(&stack, 4));
    assert_eq!(reloads(), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn watch_alone_loads_the_file_and_finds_new_stacks() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let first = payments(&registry);
    let _watch = registry.watch(folder.write(file(2)));
    sleep(SECOND).await;
    assert!(limit_is(&first, 2));
    let second = payments(&registry);
    sleep(CHECK_TIME).await;
    assert!(limit_is(&second, 2));
}

/// Kubernetes mounts `stacks.toml` as a link into `..data`, which is a link to a folder, and
/// exchanges the second link.
#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn exchanged_folder_of_a_mounted_volume_is_noticed() {
    use std::os::unix::fs::symlink;

    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = payments(&registry);
    let publish = |version: &str, seconds| {
        fs::create_dir(folder.path(version)).unwrap();
        fs::write(folder.path(version).join("stacks.toml"), file(seconds)).unwrap();
        symlink(version, folder.path("..data_tmp")).unwrap();
        fs::rename(folder.path("..data_tmp"), folder.path("..data")).unwrap();
    };
    publish("..1", 2);
    let path = folder.path("stacks.toml");
    symlink("..data/stacks.toml", &path).unwrap();
    registry.load(&path).unwrap();
    let _watch = registry.watch(&path);
    sleep(CHECK_TIME).await;
    assert!(limit_is(&stack, 2));
    publish("..2", 3);
    fs::remove_dir_all(folder.path("..1")).unwrap();
    sleep(CHECK_TIME).await;
    assert!(limit_is(&stack, 3));
}

/// Changes the file shortly before the watch checks it, and finishes the change shortly after it.
async fn change_during_a_check(begin: impl FnOnce(&Folder)) {
    let recorder = DebuggingRecorder::new();
    let _current = metrics::set_default_local_recorder(&recorder);
    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = payments(&registry);
    let path = folder.write(file(2));
    registry.load(&path).unwrap();
    let _watch = registry.watch(&path);
    sleep(Duration::from_millis(4900)).await;
    begin(&folder);
    for _ in 0..20 {
        sleep(Duration::from_millis(10)).await;
        assert!(limit_is(&stack, 2));
    }
    folder.write(file(3));
    sleep(CHECK_TIME).await;
    assert!(limit_is(&stack, 3));
    assert_eq!(reloads(&recorder.snapshotter()), [2, 0]);
}

#[tokio::test(start_paused = true)]
async fn emptied_file_is_not_applied_before_it_is_written() {
    change_during_a_check(|folder| drop(folder.write("# no settings yet\n"))).await;
}

#[tokio::test(start_paused = true)]
async fn file_that_is_away_for_a_moment_changes_nothing() {
    change_during_a_check(|folder| fs::remove_file(folder.path("stacks.toml")).unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn missing_file_keeps_the_settings_and_is_reported_once() {
    let recorder = DebuggingRecorder::new();
    let _current = metrics::set_default_local_recorder(&recorder);
    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = payments(&registry);
    let _watch = registry.watch(folder.path("stacks.toml"));
    sleep(10 * CHECK_TIME).await;
    assert_eq!(reloads(&recorder.snapshotter()), [0, 1]);
    let path = folder.write(file(2));
    sleep(CHECK_TIME).await;
    fs::remove_file(&path).unwrap();
    sleep(10 * CHECK_TIME).await;
    assert!(limit_is(&stack, 2));
    assert_eq!(reloads(&recorder.snapshotter()), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn file_that_is_cut_within_a_line_changes_nothing() {
    let old = "# Limits.\r\n[payments]\r\n  timeout.limit = '2s'\r\n  bulkhead = 250\r\n";
    let other = "[payments]\nbulkhead = 350 # more\ntimeout.limit = '3s'\n";
    for (whole, next) in [(old, old), (old, other), (old.trim_end(), old.trim_end())] {
        let (folder, registry) = (Folder::new(), Registry::new());
        let stack = payments(&registry);
        let path = folder.write(whole);
        registry.load(&path).unwrap();
        let (_watch, bulkhead) = (registry.watch(&path), settings(&stack, "bulkhead"));
        let cuts = (0..next.len()).map(|length| &next[..length]);
        for cut in cuts.filter(|cut| !cut.ends_with('\n')) {
            folder.write(cut);
            sleep(CHECK_TIME).await;
            assert!(limit_is(&stack, 2), "{cut:?}");
            assert_eq!(settings(&stack, "bulkhead"), bulkhead, "{cut:?}");
        }
        folder.write(file(4));
        sleep(CHECK_TIME).await;
        assert!(limit_is(&stack, 4));
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_never_has_a_final_line_break_is_applied() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let stack = payments(&registry);
    let _watch = registry.watch(folder.write(file(2).trim_end()));
    for seconds in [2, 3] {
        folder.write(file(seconds).trim_end());
        sleep(CHECK_TIME).await;
        assert!(limit_is(&stack, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn reload_is_logged_and_a_rejection_shows_until_fixed() {
    let (folder, registry) = (Folder::new(), Registry::new());
    let (_stack, path) = (payments(&registry), folder.write(file(2)));
    let metrics = Metrics::of("registry", path.display().to_string().leak());
    let is_rejected = || metrics.value("mainstay_settings_rejected", None) > 0.5;
    metrics.record(|| registry.load(&path).unwrap());
    let (_watch, events) = (registry.watch(&path), Events::capture());
    assert!(!is_rejected());

    folder.write("[payments]\ntimeout.limt = '3s'\n");
    sleep(100 * CHECK_TIME).await;
    let warnings = warnings(&events);
    assert_matches!(&warnings[..], [only] if only.contains(":2:9: payments.timeout.limt"));
    assert!(is_rejected());

    folder.write(file(3) + "retry = 'off'\n");
    sleep(CHECK_TIME).await;
    let logged = events.fields().pop().unwrap();
    let changes = "payments.retry.enabled: true -> false; payments.timeout.limit: \"2s\" -> \"3s\"";
    assert!(logged.ends_with(changes), "{logged}");
    assert!(!is_rejected());
}
