//! Who gets keys, when they are deleted, and what a load balancer without them says.

use super::*;
use algorithms::sync::lock;
use rutter_core::KeyGrant;
use std::assert_matches;

async fn with_certificate() -> (Shop, DeliveredCertificate) {
    let mut shop = Shop::new("", &["shop.test"]).await;
    let certificate = issue("shop.test");
    shop.servers.deliver(&[&certificate]);

    shop.serves("shop.test", &certificate).await;
    shop.site.apply().await;
    (shop, certificate)
}

async fn loses_its_keys(shop: &Shop) {
    let until = Instant::now() + LIMIT;

    while !shop.keys().is_empty() {
        assert!(Instant::now() < until);
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn only_a_sink_that_trusts_no_service_has_keys() {
    let (mut shop, certificate) = with_certificate().await;

    shop.servers.go_down();
    shop.reconfigure(r#"trusted_services = ["web"]"#);
    shop.site.router.sink.begin().await;
    assert_eq!(shop.keys(), [] as [PathBuf; 0], "they are gone before a label is rendered");

    shop.site.apply().await;
    shop.reports("shop.test: this load balancer trusts services").await;
    assert_matches!(shop.visit("shop.test").await, Visit::Failed(_));
    assert!(shop.plain("shop.test", &[]).await.starts_with("308"));

    shop.servers.fail(None);
    shop.servers.challenge("shop.test", &["token"]);
    shop.until("shop.test", |it| it.challenges == Some(vec!["token".to_owned()])).await;
    assert!(!lock(&shop.servers.requests).last().unwrap().may_have_keys);

    // The labels in the file that HAProxy still has could read the keys.
    shop.reconfigure("");
    assert!(!KeyStore::new(&shop.site.router.block.settings, "lb".into()).has_safe_file());
    shop.serves("shop.test", &certificate).await;

    // So could the labels of another sink.
    let other = Router::with(r#"bind_http_https = false trusted_services = ["*"]"#);
    let own = shop.site.router.sink.access();
    own.note_sinks(&[Arc::clone(&own), other.sink.access()]);
    shop.is_barred("shop.test", "another HAProxy sink").await;
    loses_its_keys(&shop).await;

    own.note_sinks(std::slice::from_ref(&own));
    shop.serves("shop.test", &certificate).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_removed_sink_deletes_its_keys_and_a_changed_one_does_not() {
    let (mut shop, certificate) = with_certificate().await;
    shop.servers.go_down();

    let before = shop.site.router.sink.access();
    shop.reconfigure("log_requests = true");
    before.note_sinks(&[shop.site.router.sink.access()]);
    shop.site.apply().await;
    shop.serves("shop.test", &certificate).await;

    shop.site.router.sink.access().note_sinks(&[]);
    loses_its_keys(&shop).await;

    // The file that stays behind is still valid.
    shop.reboot().await;
    assert_eq!(shop.visit("shop.test").await, Visit::Refused);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn no_page_shows_a_key_and_a_reset_deletes_it() {
    let (mut shop, certificate) = with_certificate().await;
    let (_, key) = pem(&certificate).split_once("PRIVATE KEY-----\n").unwrap();
    let secret = key.lines().nth(1).unwrap();

    let access = shop.site.router.sink.access();
    for page in ["status", "_haproxy_getconfig", "_haproxy_getrender", "_haproxy_getcomplaints"] {
        let shown = format!("{:?}", access.page(page).await.unwrap().unwrap());
        assert!(!shown.contains(secret), "{page}");
    }
    let file = format!("haproxy.cfg.sites/{}.pem", certificate.fingerprint);
    assert!(access.page(&file).await.is_none());

    shop.site.router.restart();
    let settings = shop.site.router.block.settings.clone();
    let cleanup = tokio::task::spawn_blocking(move || crate::cleanup::clean_up(&settings));
    assert!(cleanup.await.unwrap().unwrap().notes[0].contains("private keys"));
    assert_eq!(shop.keys(), [] as [PathBuf; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_barred_host_has_its_cause_and_remedy() {
    let mut shop = Shop::new("", &["shop.test"]).await;
    let options =
        RouteOptions { is_https: true, group: "external".parse().ok(), ..RouteOptions::default() };
    shop.site.set_with("blog.test", "web", options);

    shop.servers.change(|it| it.granted = KeyGrant::NoRecord);
    shop.reports("blog.test and 1 more: this load balancer has not joined with an invitation")
        .await;

    shop.servers.change(|it| it.granted = KeyGrant::Groups(vec!["internal".parse().unwrap()]));
    shop.is_barred("blog.test", " -group=external`").await;
    shop.until("shop.test", |it| it.https == HttpsState::Missing).await;

    // Visitors who have had HTTPS are not sent back to plain text, even while the port is taken.
    let occupant = std::net::TcpListener::bind(("127.0.0.1", shop.site.https)).unwrap();
    let certificate = issue("shop.test");
    shop.servers.deliver(&[&certificate]);
    shop.is_barred("shop.test", "cannot open its HTTPS port").await;
    assert!(shop.plain("shop.test", &[]).await.starts_with("308"));
    drop(occupant);

    let mut closed = Router::new();
    let hosts = ["shop.test".parse().unwrap()];
    closed
        .apply_until(&view(&[]), |it| it.sink.access().hosts(&hosts)[0].challenges.is_none())
        .await;
}
