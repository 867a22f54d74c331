//! Bad templates, labels and certificates: no working site fails, and each mistake is reported for as long as it lasts.

use super::*;
use marathon_lb::templates::CAUSE;
use std::fs;
use std::os::unix::fs::PermissionsExt;

const KEYS: &str = r#"bind_http_https = false templates = "PLACE/files" trusted_services = ["*"]"#;

const GOOD_HEAD: &str =
    "\nbackend {backend}\n  balance {balance}\n  mode {mode}\n  timeout server 77s\n";

/// Templates that cannot be parsed, that HAProxy rejects, or with which it cannot open a port.
const BAD_TEMPLATES: [(&str, &str); 9] = [
    ("BACKEND_HEAD", "\nbackend {backend}\n  timeuot server 7s\n"),
    ("BACKEND_HEAD", "\nbackend {backend}\n  mode {mood}\n"),
    ("BACKEND_HTTP_OPTIONS", "  errorfile 503 /no/such/file\n"),
    ("BACKEND_SERVER_OPTIONS", "  server {serverName} {host_ipv4}:{port} nonsense\n"),
    ("FRONTEND_HEAD", "\nfrontend {backend}\n  bind 192.0.2.1:{servicePort}\n  mode {mode}\n"),
    ("FRONTEND_BACKEND_GLUE", "  use_backend {backend} if no_such_acl\n"),
    ("HTTP_FRONTEND_ACL", "  acl host_{cleanedUpHostname} hdr(host -i {hostname}\n"),
    (
        "HTTPS_FRONTEND_HEAD",
        "\nfrontend marathon_https_in\n  bind 127.0.0.1:1 ssl {sslCerts} strict\n",
    ),
    ("HEAD", "global\n  nonsense\n"),
];

const BAD_LABELS: [&str; 8] = [
    "BIND_OPTIONS=nonsense",
    "BACKEND_HTTP_OPTIONS=timeuot server 1s",
    "BACKEND_HTTP_OPTIONS=.if 1",
    "BALANCE=nonsense",
    "BIND_ADDR=192.0.2.1",
    "SSL_CERT=/no/such.pem",
    "VHOSTS=a",
    "BACKEND_WEIGHT=heavy",
];

/// A certificate with its key, which lasts for 100 days and expires so many days from now.
pub(super) fn certificate(days: i64) -> String {
    let now = jiff::Timestamp::now().as_second();
    let key = || pki::Key::generate(pki::Algorithm::P256).unwrap();
    let terms = |purpose| pki::Terms {
        common_name: "a".to_owned(),
        serial: 1,
        not_before: now + (days - 100) * 86_400,
        not_after: now + days * 86_400,
        purpose,
        ..pki::Terms::default()
    };

    let authority = terms(pki::Purpose::Authority { permitted: Vec::new() });
    let root = pki::Issuer::root(&authority, key()).unwrap();
    root.certificate().pem() + &root.key().pem()
}

fn replace(file: &Path, text: &str) {
    os::files::replace(file, text).unwrap();
}

impl Router {
    async fn write_template(&self, name: &str, text: &str) {
        replace(&self.file(&format!("HAPROXY_{name}")), text);
        self.sink.access().page("hup").await;
    }

    fn configuration(&self) -> String {
        fs::read_to_string(self.place.path().join("haproxy.cfg")).unwrap()
    }
}

/// A sink that serves the host `a` over HTTP and HTTPS.
struct Site {
    router: Router,
    http: u16,
    https: u16,
}

impl Site {
    fn new(days: i64) -> Site {
        let [http, https] = [(); 2].map(|()| testkit::reserve_port());
        let router = Router::with(&Site::keys(http, https, "a.pem"));

        replace(&router.file("a.pem"), &certificate(days));
        Site { router, http, https }
    }

    fn keys(http: u16, https: u16, certificate: &str) -> String {
        format!(
            r#"templates = "PLACE/files" ssl_certs = ["PLACE/files/{certificate}"] trusted_services = ["*"]
               http_bind = "127.0.0.1:{http}" https_bind = "127.0.0.1:{https}""#
        )
    }

    fn use_certificate(&mut self, name: &str) {
        self.router.reconfigure(&Site::keys(self.http, self.https, name));
    }

    async fn answers_over_tls(&self) -> bool {
        status_of(&format!("https://127.0.0.1:{}/", self.https), &["-HHost: a"]).await == 200
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn no_working_site_fails_for_any_series_of_mistakes() {
    for seed in testkit::scheduled::seeds(0..1, 20) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut site = Site::new(90);
        let origins = [Origin::start().await, Origin::start().await];
        let port = testkit::reserve_port();
        let web = member("web", &origins[0], port, &["VHOST=a"]);
        site.router.apply(&view_of(&[&web])).await;
        let loads = [Load::start(port, 1), Load::start(site.http, 1)];

        let mut history = Vec::new();
        for _ in 0..10 {
            let label = BAD_LABELS[random.usize(..BAD_LABELS.len())];
            let (name, text) = BAD_TEMPLATES[random.usize(..BAD_TEMPLATES.len())];
            let mut instances = vec![member("web", &origins[0], port, &["VHOST=a"])];

            let mistake = random.u8(..8);
            history.push(format!("{mistake}: {name} {label}"));
            match mistake {
                0 | 1 => site.router.write_template(name, text).await,
                2 => instances.push(member("web", &origins[1], port, &["VHOST=b", label])),
                3 => instances[0] = member("web", &origins[0], port, &["VHOST=a", label]),
                4 => instances.push(member("new", &origins[1], testkit::reserve_port(), &[label])),
                5 => {
                    let texts = [String::new(), certificate(90)[..300].to_owned(), certificate(-1)];
                    replace(&site.router.file("a.pem"), &texts[random.usize(..texts.len())]);
                }
                6 => site.use_certificate(["a.pem", "mistyped.pem"][random.usize(..2)]),
                _ => site.router.restart(),
            }

            // A further service needs a reload, and shows that the mistakes stop nothing.
            let fresh = testkit::reserve_port();
            instances.push(member("fresh", &origins[0], fresh, &[]));
            let view = view_of(&Vec::from_iter(&instances));
            site.router.apply(&view).await;
            site.router.saves(&view, &fresh.to_string()).await;

            assert_eq!(status_of(&url(fresh), &[]).await, 200, "seed {seed}: {history:#?}");
            assert!(site.answers_over_tls().await, "seed {seed}: {history:#?}");
        }

        for load in loads {
            let (_, failures) = load.end().await;
            assert!(failures.is_empty(), "seed {seed}: {:?} in {history:#?}", failures.first());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_typo_is_one_finding_with_its_line_until_it_is_corrected_and_outlives_a_reboot() {
    let mut router = Router::with(KEYS);
    let origin = Origin::start().await;
    let [a, b] = [(); 2].map(|()| testkit::reserve_port());
    let view = view_of(&[&member("a", &origin, a, &[]), &member("b", &origin, b, &[])]);
    router
        .write_template("BACKEND_HEAD", &format!("\u{feff}{GOOD_HEAD}").replace('\n', "\r\n"))
        .await;
    router.apply(&view).await;

    router.write_template("BACKEND_HEAD", &GOOD_HEAD.replace("timeout", "timeuot")).await;
    for has_rebooted in [false, true] {
        if has_rebooted {
            router.kill();
            fs::remove_dir_all(router.process.run_directory()).unwrap();
            router.restart();
        }

        let [finding] = &router.apply(&view).await.diagnostics[..] else {
            panic!("not one finding")
        };
        assert_eq!(finding.cause, CAUSE);
        assert!(finding.remedy().contains("/files/HAPROXY_BACKEND_HEAD, line 5;"), "{finding:?}");
        assert_eq!(status_of(&url(b), &[]).await, 200);
        assert!(router.configuration().contains("timeout server 77s"));
    }

    replace(&router.file("HAPROXY_BACKEND_HEAD"), &GOOD_HEAD.replace("77s", "78s"));
    router.apply_while(&view, |it| !it.is_complete || !it.diagnostics.is_empty()).await;
    assert!(router.configuration().contains("timeout server 78s"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_first_template_with_a_typo_publishes_nothing_and_blames_no_app() {
    let mut router = Router::with(KEYS);
    let origin = Origin::start().await;
    let view = view_of(&[&member("web", &origin, testkit::reserve_port(), &[])]);
    router.write_template("BACKEND_HEAD", &GOOD_HEAD.replace("timeout", "timeuot")).await;

    router.reports(&view, "HAPROXY_BACKEND_HEAD, line 5").await;

    assert_eq!(router.sink.apply(&view).await.diagnostics.len(), 1);
    assert!(!router.place.path().join("haproxy.cfg").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_template_that_used_to_work_or_was_never_needed_has_its_line_named_too() {
    let mut router = Router::with(KEYS);
    let origin = Origin::start().await;
    let [port, sticky_port] = [(); 2].map(|()| testkit::reserve_port());
    let web = member("web", &origin, port, &[]);
    let list = router.file("list");
    replace(&list, "10.0.0.1\n");
    router
        .write_template(
            "BACKEND_HTTP_OPTIONS",
            &format!("  acl listed src -f {}\n", list.display()),
        )
        .await;
    router.write_template("BACKEND_STICKY_OPTIONS", "  # Ours.\n  cooky id insert\n").await;
    router.apply(&view_of(&[&web])).await;

    let view = view_of(&[&web, &member("sticky", &origin, sticky_port, &["STICKY=true"])]);
    let refusal = router.reports(&view, "HAPROXY_BACKEND_STICKY_OPTIONS, line 2").await;
    assert_eq!(refusal.subject.service, "sticky");

    fs::remove_file(&list).unwrap();
    let view = view_of(&[&web]);
    router.sink.access().page("usr1").await;
    router.reports(&view, "HAPROXY_BACKEND_HTTP_OPTIONS, line 1").await;
    assert_eq!(status_of(&url(port), &[]).await, 200);

    replace(&list, "10.0.0.1\n");
    router.apply_while(&view, |it| !it.diagnostics.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_site_outlives_the_file_that_its_label_names_and_its_instances_are_followed() {
    let mut router = Router::with(KEYS);
    let [old, new] = [Origin::start().await, Origin::start().await];
    let [port, other_port] = [(); 2].map(|()| testkit::reserve_port());
    let list = router.file("list");
    let label = format!("BACKEND_HTTP_OPTIONS=acl listed src -f {}", list.display());
    replace(&list, "10.0.0.1\n");
    router.apply(&view_of(&[&member("web", &old, port, &[&label])])).await;

    fs::remove_file(&list).unwrap();
    let view =
        view_of(&[&member("web", &new, port, &[&label]), &member("other", &old, other_port, &[])]);
    let finding = router.reports(&view, "label HAPROXY_0_BACKEND_HTTP_OPTIONS").await;
    assert_eq!(finding.subject.service, "web");
    assert_eq!(status_of(&url(port), &[]).await, 200);
    assert_eq!(new.requests(), 1);

    replace(&list, "10.0.0.1\n");
    assert_eq!(router.apply(&view).await.diagnostics, []);
    assert_eq!(status_of(&url(other_port), &[]).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_refusal_a_closed_port_and_an_expiring_certificate_are_reported_after_a_restart_too() {
    let mut site = Site::new(3);
    let origin = Origin::start().await;
    let squatter = std::net::TcpListener::bind(("0.0.0.0", testkit::reserve_port())).unwrap();
    let busy = squatter.local_addr().unwrap().port();
    let view = view_of(&[
        &member("web", &origin, testkit::reserve_port(), &["VHOST=a"]),
        &member("closed", &origin, busy, &[]),
        &member("refused", &origin, testkit::reserve_port(), &["BIND_OPTIONS=nonsense"]),
    ]);

    for _ in 0..2 {
        site.router.apply(&view).await;
        for text in ["app refused: HAProxy refuses it", "app closed: port", "a.pem expires at"] {
            site.router.reports(&view, text).await;
        }
        assert_eq!(site.router.obstacles("web", &origin), [""; 0]);
        assert_eq!(site.router.obstacles("closed", &origin), ["port not opened"]);
        assert_eq!(site.router.obstacles("refused", &origin), ["not published"]);

        site.router.saves(&view, "HAProxy refuses it").await;
        site.router.restart();
    }
    site.router.apply(&view).await;
    assert_eq!(site.router.status("reloads").await, 0);

    drop(squatter);
    replace(&site.router.file("a.pem"), &certificate(90));
    site.router.apply_while(&view, |it| it.diagnostics.len() > 1).await;
    assert_eq!(status_of(&url(busy), &[]).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_certificate_that_is_not_valid_or_gone_does_not_replace_a_good_one() {
    for (in_directory, replacement, expected) in [
        (false, Some(certificate(-1)), "a.pem expired at"),
        (false, Some(certificate(105)), "a.pem is not valid before"),
        (false, None, "a.pem: it does not exist"),
        (true, None, "the directory has no certificate"),
    ] {
        let mut site = Site::new(90);
        if in_directory {
            site.use_certificate("");
        }
        let origin = Origin::start().await;
        let view = view_of(&[&member("web", &origin, testkit::reserve_port(), &["VHOST=a"])]);
        site.router.apply(&view).await;

        let file = site.router.file("a.pem");
        match replacement {
            Some(text) => replace(&file, &text),
            None => fs::remove_file(&file).unwrap(),
        }
        let finding = site.router.reports(&view, expected).await;
        assert!(
            finding.detail.ends_with("a copy of its last good version is in use"),
            "{finding:?}"
        );

        site.router.kill();
        site.router.apply_until(&view, |router| !router.process.status().workers.is_empty()).await;
        site.router.apply(&view).await;
        assert!(site.answers_over_tls().await, "{expected}");
        assert!(site.router.configuration().contains("/run/certificates/"), "{expected}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_requested_reload_says_whether_the_templates_are_applied() {
    let mut router = Router::with(KEYS);
    let origin = Origin::start().await;
    let view = view_of(&[&member("web", &origin, testkit::reserve_port(), &[])]);
    router.apply(&view).await;

    for (text, is_applied) in
        [(GOOD_HEAD.replace("timeout", "timeuot"), false), (GOOD_HEAD.to_owned(), true)]
    {
        replace(&router.file("HAPROXY_BACKEND_HEAD"), &text);
        let access = router.sink.access();
        let request = tokio::spawn(async move { access.page("reload").await.unwrap() });
        router.apply_until(&view, |_| request.is_finished()).await;

        assert_eq!(request.await.unwrap().is_ok(), is_applied);
        assert_eq!(router.configuration().contains("77s"), is_applied);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn the_owner_of_a_site_learns_that_it_is_redirected_to_a_closed_port() {
    let mut site = Site::new(90);
    site.use_certificate("missing.pem");
    let origin = Origin::start().await;
    let labels = ["VHOST=a", "REDIRECT_TO_HTTPS=true"];
    let view = view_of(&[&member("web", &origin, testkit::reserve_port(), &labels)]);

    let finding = site.router.reports(&view, "redirected to HTTPS").await;
    assert_eq!(finding.subject.service, "web");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_version_outside_the_supported_ones_is_reported_and_only_an_old_one_is_refused() {
    let real = testkit::find("haproxy").unwrap();

    for (version, is_used) in [("2.4.24", false), ("9.0.1", true)] {
        let mut router = Router::with(r#"bind_http_https = false program = "PLACE/files/haproxy""#);
        let script = format!(
            "#!/bin/sh\n[ \"$1\" != -v ] || exec echo HAProxy version {version}\nexec {} \"$@\"\n",
            real.display()
        );
        replace(&router.file("haproxy"), &script);
        fs::set_permissions(router.file("haproxy"), fs::Permissions::from_mode(0o755)).unwrap();

        let origin = Origin::start().await;
        let port = testkit::reserve_port();
        let view = view_of(&[&member("web", &origin, port, &[])]);
        router.reports(&view, "install a version from 2.6 to 3.4").await;

        if is_used {
            router.apply(&view).await;
            assert!(router.configuration().contains(&format!("frontend web_{port}_in\n")));
        }
        assert_eq!(status_of(&url(port), &[]).await, if is_used { 200 } else { 0 });
    }
}
