//! Which certificate a client gets, through renewals, mistakes and restarts.

use super::servers::{with_long_chain, with_wrong_key};
use super::*;
use model::acl::Secret;
use pki::Algorithm;
use std::assert_matches;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::AtomicBool;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn certificates_come_and_go_without_a_reload_or_a_failed_request() {
    let mut shop = Shop::new("", &["shop.test", "blog.test"]).await;
    assert_eq!(shop.site.apply().await.diagnostics, []);
    assert!(matches!(shop.visit("shop.test").await, Visit::Failed(_)), "the port is still closed");

    // It is not to be presented for its other name.
    let mut first = issue("shop.test other.test");
    first.names.truncate(1);
    shop.servers.deliver(&[&first]);
    shop.serves("shop.test", &first).await;
    for unknown in ["other.test", "127.0.0.1"] {
        assert_eq!(shop.visit(unknown).await, Visit::Refused, "{unknown}");
    }

    let reloads = shop.reloads().await;
    let has_ended = Arc::new(AtomicBool::new(false));
    let port = shop.site.https;
    let end = Arc::clone(&has_ended);
    let client = std::thread::spawn(move || {
        while !end.load(Ordering::Relaxed) {
            let visit = visit(port, "shop.test");
            assert_matches!(visit, Visit::Served(_));
        }
    });

    let blog = issue("blog.test");
    let mut newest = first;
    for algorithm in [Algorithm::P256, Algorithm::Rsa2048, Algorithm::P384, Algorithm::P256] {
        newest = issue_with("shop.test", algorithm, -1..90);
        shop.servers.deliver(&[&newest, &blog]);
        shop.serves("shop.test", &newest).await;
    }
    shop.serves("blog.test", &blog).await;

    shop.servers.deliver(&[&newest]);
    shop.until("blog.test", |it| it.https == HttpsState::Missing).await;
    assert_eq!(shop.visit("blog.test").await, Visit::Refused);
    assert_eq!(shop.reloads().await, reloads);

    shop.reload().await;
    shop.serves("shop.test", &newest).await;
    assert_eq!(shop.visit("blog.test").await, Visit::Refused);

    let long = with_long_chain(issue("shop.test"));
    shop.servers.deliver(&[&long]);
    shop.serves("shop.test", &long).await;
    has_ended.store(true, Ordering::Relaxed);
    client.join().unwrap();

    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&shop.directory()), 0o700);
    assert_eq!(Vec::from_iter(shop.keys().iter().map(|key| mode(key))), [0o600]);

    // The port closes with the last certificate, which must not hold up later reloads.
    shop.servers.deliver(&[]);
    shop.until("shop.test", |it| it.https == HttpsState::Missing).await;
    shop.reload().await;
    assert_eq!((shop.site.apply().await.diagnostics, shop.keys()), (vec![], vec![]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_rejected_certificate_costs_only_its_own_names() {
    let mut shop = Shop::new("", &["shop.test", "blog.test", "new.test"]).await;
    let working = issue("shop.test");
    shop.servers.deliver(&[&working]);
    shop.serves("shop.test", &working).await;

    let blog = issue("blog.test");
    let unreadable =
        DeliveredCertificate { pem: Some(Secret("no PEM".into())), ..issue("new.test") };
    shop.servers.deliver(&[&with_wrong_key(issue("shop.test")), &blog, &unreadable]);
    shop.serves("blog.test", &blog).await;
    shop.is_barred("new.test", "rejects the certificate").await;

    let finding = shop.reports("for shop.test: ").await;
    assert_eq!(finding.cause, "HAProxy rejects a certificate");
    assert!(
        !finding.detail.contains(".rutter-") && !finding.detail.contains("BEGIN"),
        "{finding:?}"
    );
    shop.reload().await;
    shop.serves("shop.test", &working).await;

    // A file that is damaged later stops neither a reload nor a start, and the next delivery repairs it.
    let file = shop.directory().join(format!("{}.pem", blog.fingerprint));
    std::fs::write(&file, "damaged").unwrap();
    shop.servers.go_down();
    shop.reload().await;
    shop.until("blog.test", |it| !matches!(it.https, HttpsState::Serving { .. })).await;
    shop.serves("shop.test", &working).await;

    shop.servers.fail(None);
    shop.serves("blog.test", &blog).await;

    shop.servers.go_down();
    std::fs::remove_file(&file).unwrap();
    shop.reboot().await;
    assert_eq!(shop.visit("shop.test").await, Visit::Served(working.fingerprint));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_delivered_certificate_wins_over_the_operators_whatever_their_keys_are() {
    let keys = r#"ssl_certs = ["PLACE/files"]"#;
    let mut shop = Shop::new(keys, &["shop.test", "own.test", "*.wild.test", "*.own.test"]).await;
    let own = issue("shop.test own.test *.own.test");
    std::fs::write(shop.site.router.file("own.pem"), pem(&own)).unwrap();
    shop.serves("shop.test", &own).await;

    // HAProxy by itself prefers ECDSA, even in a wildcard.
    let rsa = issue_with("a.own.test a.wild.test shop.test", Algorithm::Rsa2048, -1..90);
    let wildcard = issue("*.wild.test");
    shop.servers.deliver(&[&rsa, &wildcard]);
    for host in ["shop.test", "a.own.test", "a.wild.test"] {
        shop.serves(host, &rsa).await;
    }
    shop.serves("b.wild.test", &wildcard).await;
    shop.serves("b.own.test", &own).await;
    shop.serves("own.test", &own).await;
    assert_eq!(shop.visit("127.0.0.1").await, Visit::Invalid, "the default is still presented");

    shop.servers.deliver(&[&wildcard]);
    shop.serves("shop.test", &own).await;
    shop.serves("a.wild.test", &wildcard).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_new_load_balancer_waits_for_its_certificates_and_a_restarted_one_does_not() {
    let mut shop = Shop::new("", &["shop.test"]).await;
    let certificate = issue_with("shop.test", Algorithm::P256, -5..1);
    shop.servers.deliver(&[&certificate]);
    shop.servers.go_down();

    let view = shop.site.view();
    shop.reports("not ready without them: no server responds").await;
    shop.site.router.apply_until(&view, |it| it.process.query("show info").is_ok()).await;
    assert!(!shop.site.router.sink.apply(&view).await.is_complete);
    assert_eq!(shop.health().await, 503);

    shop.servers.fail(None);
    shop.site.apply().await;
    assert_eq!(shop.visit("shop.test").await, Visit::Served(certificate.fingerprint));
    assert_eq!(shop.health().await, 200);

    shop.servers.go_down();
    shop.reboot().await;
    assert_eq!(shop.visit("shop.test").await, Visit::Served(certificate.fingerprint));
    assert_eq!(shop.health().await, 200);

    shop.site.apply().await;
    let finding = shop.reports("no server delivers a new one").await;
    assert_eq!(finding.cause, "certificate expires soon");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_full_bind_line_keeps_the_operators_certificates_working() {
    let own = issue("own.test");
    let delivered = issue("shop.test");

    for count in [29, 30] {
        let files = Vec::from_iter((0..count).map(|number| format!("PLACE/files/{number}.pem")));
        let keys = format!("group_https_by_vhost = {} ssl_certs = {files:?}", count == 29);
        let mut shop = Shop::new(&keys, &["shop.test", "own.test"]).await;
        for number in 0..count {
            std::fs::write(shop.site.router.file(&format!("{number}.pem")), pem(&own)).unwrap();
        }

        shop.servers.deliver(&[&delivered]);
        shop.serves("own.test", &own).await;
        match count {
            29 => shop.serves("shop.test", &delivered).await,
            _ => shop.is_barred("shop.test", "too many entries in `ssl_certs`").await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn more_certificates_than_fit_a_response_arrive_also_with_grouped_hosts() {
    let mut shop = Shop::new("group_https_by_vhost = true", &["*.test"]).await;
    let all = Vec::from_iter((0..130).map(|number| issue(&format!("s{number}.test"))));
    shop.servers.deliver(&Vec::from_iter(&all));

    shop.site.apply().await;
    for number in [0, 129] {
        assert_eq!(
            shop.visit(&format!("s{number}.test")).await,
            Visit::Served(all[number].fingerprint)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_renewal_that_cannot_be_saved_is_served_and_saved_later() {
    let mut shop = Shop::new("", &["shop.test"]).await;
    let first = issue("shop.test");
    let renewed = issue("shop.test");
    shop.servers.deliver(&[&first]);
    shop.serves("shop.test", &first).await;

    // A directory in the place of its file stops even root from saving it.
    let file = shop.directory().join(format!("{}.pem", renewed.fingerprint));
    std::fs::create_dir(&file).unwrap();
    shop.servers.deliver(&[&renewed]);
    shop.serves("shop.test", &renewed).await;

    std::fs::remove_dir(&file).unwrap();
    let old = shop.directory().join(format!("{}.pem", first.fingerprint));
    shop.site.router.apply_until(&shop.site.view(), |_| !old.exists()).await;
    shop.reboot().await;
    assert_eq!(shop.visit("shop.test").await, Visit::Served(renewed.fingerprint));
}
