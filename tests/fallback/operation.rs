//! The settings file, the status page, metrics and events.

use std::path::PathBuf;
use std::{fs, process};

use axum::body::{Body, to_bytes};
use http::Request;
use mainstay::chaos::ChaosConfig;
use mainstay::status::Health;
use mainstay::{Kind, Ratio};
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::Value;
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::{BoxError, ServiceExt as _};

use crate::fixtures::{Act, Shop, get, kind, request, text};

struct File(PathBuf);

impl File {
    fn new(name: &str) -> Self {
        let name = format!("{name}-{}.toml", process::id());
        Self([env!("CARGO_TARGET_TMPDIR"), &name].iter().collect())
    }

    fn write(&self, settings: &str) -> &PathBuf {
        fs::write(&self.0, format!("[shop]\n{settings}\n")).unwrap();
        &self.0
    }
}

impl Drop for File {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.0));
    }
}

#[tokio::test(start_paused = true)]
async fn switch_follows_each_form_in_the_file() {
    let (shop, file) = (Shop::new([Act::Status(200)]), File::new("forms"));
    for (settings, users) in [
        ("switch = 'off'", 0..1),
        ("switch = false", 0..1),
        ("switch = '10%'", 70..130),
        ("switch = { on = false, share = '50%' }", 0..1),
        ("switch = { share = 0.5 }", 450..550),
        ("switch = 'on'", 1000..1001),
        ("switch.on = false", 0..1),
        ("", 1000..1001),
    ] {
        shop.registry.load(file.write(settings)).unwrap();
        let is_in = |user: &u32| shop.switch.is_on_for(user.to_string());
        let found = (0..1000).filter(is_in).count();
        assert!(users.contains(&found), "{settings}: {found}");
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_line_is_named_and_changes_nothing() {
    let (shop, file) = (Shop::new([Act::Status(200)]), File::new("wrong"));
    for (settings, field) in [
        ("switch.enabled = false", "shop.switch.enabled"),
        ("switch = '101%'", "shop.switch"),
        ("chaos = { fail = '60%', hang = '50%' }", "shop.chaos.hang"),
        ("chaos.lasts = '0s'", "shop.chaos.lasts"),
        ("chaos.seed = -1", "shop.chaos.seed"),
    ] {
        let settings = format!("{settings}\nfallback = 'off'");
        let error = shop.registry.load(file.write(&settings)).unwrap_err();
        let error = error.to_string();
        assert!(error.contains(":2:") && error.contains(field), "{error}");
    }
    shop.switch.reconfigure(false).unwrap();
    assert!(shop.cause(get()).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn edit_of_a_watched_file_applies_within_six_seconds() {
    let (shop, file) = (Shop::new([Act::Status(200)]), File::new("watched"));
    let _watch = shop.registry.watch(file.write(""));
    sleep(SECOND / 2).await;
    file.write("switch = 'off'");
    sleep(6 * SECOND).await;
    assert_eq!(kind(shop.cause(get()).await), Some(Kind::SwitchedOff));
}

#[tokio::test(start_paused = true)]
async fn other_edits_of_the_file_do_not_prolong_the_faults() {
    let (shop, file) = (Shop::new([Act::Status(200)]), File::new("faults"));
    let chaos = "chaos = { enabled = true, fail = '100%', lasts = '1m', seed = 7 }";
    for (attempts, expected) in [(1, Some(Kind::Injected)), (2, None), (3, None)] {
        let settings = format!("{chaos}\nretry = {attempts}");
        shop.registry.load(file.write(&settings)).unwrap();
        assert_eq!(kind(shop.cause(get()).await), expected);
        sleep(60 * SECOND).await;
    }
}

/// Makes one call for each line of the metrics, and leaves the switch and the faults on.
async fn eventful(shop: &Shop) -> Result<(), BoxError> {
    shop.cause(get()).await;
    shop.cause(request("POST")).await;
    shop.switch.reconfigure(false)?;
    shop.cause(get()).await;
    shop.switch.reconfigure(true)?;
    let faults = ChaosConfig::default().enabled(true).fail(Ratio::ONE);
    shop.part("chaos").reconfigure(faults.into())?;
    shop.cause(get()).await;
    Ok(shop.switch.reconfigure(Ratio::new(0.125)?)?)
}

#[tokio::test(start_paused = true)]
async fn each_layer_has_a_line_on_the_status_page() -> Result<(), BoxError> {
    let shop = Shop::new([Act::Status(500)]);
    let router = Health::new(&shop.registry).router::<()>();
    eventful(&shop).await?;
    let read = async |path| {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let body = router.clone().oneshot(request).await.unwrap().into_body();
        text(&to_bytes(body, usize::MAX).await.unwrap())
    };
    sleep(5 * SECOND).await;
    let page = read("/").await;
    for line in [
        "<dt>fallback</dt><dd>answered 3, the last 5 s ago; not answered 1<",
        "<dt>switch</dt><dd>on for 12.5 %<",
        "<dt>chaos</dt><dd>injects faults for another 9 min; injected 3<",
    ] {
        assert!(page.contains(line), "{line} is not in {page}");
    }
    let state: Value = serde_json::from_str(&read("/state.json").await)?;
    let parts = state["stacks"][0]["parts"].as_array().unwrap();
    let part = |kind: &str| parts.iter().find(|part| part["kind"] == kind).unwrap();
    assert_eq!(part("fallback")["answered"], 3);
    assert_eq!(part("switch")["on_share"], 0.125);
    assert!(part("switch")["degraded"] == true && part("chaos")["degraded"] == true);
    sleep(600 * SECOND).await;
    assert!(read("/").await.contains("<dt>chaos</dt><dd>ended;"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn status_page_names_the_switch_if_no_call_passes() -> Result<(), BoxError> {
    let shop = Shop::new([Act::Status(200)]);
    let router = Health::new(&shop.registry).router::<()>();
    shop.switch.reconfigure(false)?;
    shop.cause(get()).await;
    let page = router.oneshot(Request::new(Body::empty())).await?;
    let page = text(&to_bytes(page.into_body(), usize::MAX).await?);
    assert!(page.contains("No call that the switch let pass"), "{page}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_use_is_counted_and_the_faults_are_logged() -> Result<(), BoxError> {
    let (recorder, events) = (PrometheusBuilder::new().build_recorder(), Events::capture());
    let shop = metrics::with_local_recorder(&recorder, || Shop::new([Act::Status(500)]));
    eventful(&shop).await?;
    let expect = |metric: &str, layer: &str, rest: &str| {
        let line = format!("mainstay_{metric}{{layer=\"{layer}\",name=\"shop\"{rest}\n");
        let text = recorder.handle().render();
        assert!(text.contains(&line), "{line} is not in {text}");
    };
    for cause in ["response", "switched_off", "rejection"] {
        expect(
            "fallbacks_total",
            "fallback",
            &format!(",cause=\"{cause}\"}} 1"),
        );
    }
    expect(
        "fallbacks_missed_total",
        "fallback",
        r#",why="may_have_run"} 1"#,
    );
    expect("rejections_total", "switch", r#",kind="switched_off"} 1"#);
    expect("switch_off_share", "switch", "} 0.875");
    expect("chaos_faults_total", "chaos", r#",fault="fail"} 3"#);

    shop.switch.reconfigure(true)?;
    expect("switch_off_share", "switch", "} 0");
    sleep(600 * SECOND).await;
    shop.cause(get()).await;
    let lines = events.fields();
    for event in ["faults are injected", "faults have ended"] {
        let found = lines.iter().filter(|line| line.contains(event));
        assert_eq!(found.count(), 1, "{lines:?}");
    }
    let names_the_fault = |line: &String| line.contains("detail=`fail` for 1 of the calls; the");
    assert!(lines.iter().any(names_the_fault), "{lines:?}");
    Ok(())
}
