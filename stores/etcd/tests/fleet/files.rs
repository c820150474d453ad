//! A key together with a settings file.

use super::{OFF, Shop, put, start};

#[tokio::test]
async fn corrected_file_lets_the_value_apply_that_it_had_blocked() {
    let etcd = start().await;
    let shop = Shop::new();
    let file = std::env::temp_dir().join(format!("mainstay-fleet-{}.toml", std::process::id()));
    let load = |timeout: &str| {
        std::fs::write(&file, format!("offers.timeout = '{timeout}'\n")).unwrap();
        shop.registry.load(&file).unwrap();
        std::fs::remove_file(&file).unwrap();
    };
    load("1s");
    let value = format!("{OFF}\noffers.deadline = '500ms'");
    put(&etcd, &value).await;
    let _watch = shop.watch(etcd.address()).await;
    assert!(shop.switch.is_on());
    load("100ms");
    shop.until(false).await;
}
