//! `servicerouter.py`, as its users run it.

use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex};

use blackbox::edge::{NGINX2, ROUTER, serves};
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::run;
use blackbox::traffic::Backend;
use blackbox::wait::{SOON, until};
use fakes::http::{Reply, Request, Server};
use nix::sys::signal::Signal;

use super::*;

const NAME: &str = "servicerouter.py";

/// The app with its labels as environment variables.
fn by_environment(mut app: Value) -> Value {
    app["env"] = app["labels"].take();
    app
}

#[test]
#[ignore = "full tier: other programs"]
fn one_run_writes_and_reloads_only_after_a_change() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let one = Backend::start("one")?;
        let two = Backend::start("two")?;
        // Its label is no group for servicerouter; the other app has one.
        let other = by_environment(app("/other", 10001, json!({}), &[two.addr]));
        let site = Site::new(&[app("/web", 10000, json!({}), &[one.addr]), other])?;
        site.with_haproxy()?;
        let url = site.marathon.url();
        let file = site.file().display().to_string();
        let router = site.program(NAME, &["--marathon", &url, "--haproxy-config", &file])?;
        contains(&ends(&router, 0)?, &["servicerouter: port not opened", "mesosphere.com.pem"])?;
        serves(NGINX2, "one")?;
        contains(&site.config()?, &["  bind *:81\n", "  bind *:10000\n  mode tcp\n"])?;
        ensure!(!site.config()?.contains("other"));
        let written = site.file().metadata()?;
        ends(&router, 0)?;
        ensure!(site.reloads() == 1 && site.file().metadata()?.ino() == written.ino());
        ensure!(written.mode() & 0o777 == 0o644);
        site.list(&[app("/web", 10000, json!({}), &[two.addr])]);
        ends(&router, 0)?;
        ensure!(site.reloads() == 2);
        serves(NGINX2, "two")?;
        contains(&ends(&site.program(NAME, &["--help"])?, 0)?, &["--listening", "_VHOST"])?;
        contains(&ends(&site.program(NAME, &[])?, 2)?, &["--marathon/-m is required"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_listening_router_subscribes_and_follows_each_callback() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let one = Backend::start("one")?;
        let two = Backend::start("two")?;
        let site = Site::new(&[])?;
        site.with_haproxy()?;
        let state = Arc::new(Mutex::new((one.addr, Vec::new())));
        let shared = Arc::clone(&state);
        let answer = move |request: &Request| {
            let (task, calls) = &mut *shared.lock().expect("no panic");
            calls.extend(request.all("callbackUrl").map(|url| format!("{} {url}", request.method)));
            Reply::json(200, &json!({ "apps": [app("/web", 10000, json!({}), &[*task])] }))
        };
        let marathon = Server::start(([127, 0, 0, 1], 0).into(), 1, Box::new(answer))?;
        let url = format!("http://{}", marathon.addr);
        let own = "http://192.168.59.1";
        let mut router = site.program(NAME, &["-m", &url, "-l", own])?.spawn()?;
        serves(NGINX2, "one")?;
        state.lock().expect("no panic").0 = two.addr;
        let post = |body: &str| Http::new((ROUTER, 8000).into()).send("POST", "/", body.as_bytes());
        post("<html>")?.expect_status(400)?;
        post(r#"{"eventType": "status_update_event"}"#)?.expect_status(200)?;
        serves(NGINX2, "two")?;
        router.signal(Signal::SIGTERM)?;
        ensure!(router.wait_end(SOON)?.success(), "{}", router.output());
        let calls = state.lock().expect("no panic").1.clone();
        ensure!(calls == [format!("POST {own}"), format!("DELETE {own}")], "{calls:?}");

        // This Marathon has no subscriptions, as all since 1.5.
        site.list(&[app("/web", 10000, json!({}), &[one.addr])]);
        let router = site.program(NAME, &["-m", &site.marathon.url(), "-l", own])?.spawn()?;
        router.wait_for_output(&["stream of events is used instead", "receiving events"])?;
        serves(NGINX2, "one")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn servicerouter_has_sticky_sessions_redirects_tls_and_hosts() -> Result<()> {
    on_own_machine(&["haproxy", "curl"], || {
        let task = Backend::start("shop")?;
        let settings = json!({
            "HAPROXY_0_VHOST": "shop.example", "HAPROXY_0_STICKY": "true", "HAPROXY_0_MODE": "tcp",
            "HAPROXY_0_REDIRECT_TO_HTTPS": "true", "HAPROXY_0_SSL_CERT": "/etc/ssl/payments.pem",
        });
        let site = Site::new(&[by_environment(app("/shop", 10000, settings, &[task.addr]))])?;
        site.write("etc/ssl/mesosphere.com.pem", &std::fs::read_to_string("/etc/ssl/cert.pem")?)?;
        site.with_haproxy()?;
        let router = site.program(NAME, &["-m", &site.marathon.url(), "--group", "*"])?;
        ends(&router, 0)?;
        let get = |url: &str, header: &str| run(&["curl", "-sSik", "-H", header, url]);
        let cookie = format!("mesosphere_server_id=127_0_0_1_{}", task.addr.port());
        until("the app's own port", SOON, || {
            contains(&get("https://127.0.0.1:10000", "A: b")?, &[&cookie])
        })?;
        contains(
            &get("http://127.0.0.1", "Host: shop.example")?,
            &[" 301 ", "https://shop.example/"],
        )?;
        contains(&get("https://127.0.0.1", "Host: shop.example")?, &[" 200 ", "\nshop"])?;
        contains(&get("http://127.0.0.1:81", "X-Marathon-App-Id: /shop")?, &[" 200 ", "\nshop"])?;
        for case in
            ["02-vhost-two-hosts", "03-sticky-redirect", "04-ssl-termination", "06-path-proxypass"]
        {
            site.list(&apps_of(case).into_iter().map(by_environment).collect::<Vec<_>>());
            let output = ends(&router.clone().args(&["--command", "true"]), 0)?;
            ensure!(output.lines().count() == 2, "{case}: {output}");
            let expected = fixtures::json(&format!("haproxy/{case}/expected.json"));
            for backend in expected["backends"].as_object().context("backends")?.keys() {
                contains(&site.config()?, &[&format!("\nbackend {backend}\n")])?;
            }
        }
        Ok(())
    })
}

#[test]
fn templates_have_servicerouters_names_and_placeholders() -> Result<()> {
    let settings = json!({
        "HAPROXY_0_REDIRECT_TO_HTTPS": "true", "HAPROXY_0_SSL_CERT": "/a.pem", "HAPROXY_0_MODE": "http",
        "HAPROXY_0_BIND_ADDR": "10.0.0.42",
    });
    let mut listed = by_environment(app("/web", 10000, settings, &["10.0.0.1:31000".parse()?]));
    listed["healthChecks"] = json!([{ "path": "/up" }]);
    let site = Site::new(&[listed])?;
    let router = site.program(NAME, &["-m", &site.marathon.url(), "--group=external", "--dry"])?;
    let redirect = "  bind 10.0.0.42:80\n  redirect scheme https if !{ ssl_fc }\n";
    let plain = ends(&router, 0)?;
    contains(&plain, &[redirect, "  server 10_0_0_1_31000 10.0.0.1:31000\n"])?;
    ensure!(!plain.contains("httpchk"), "{plain}");
    std::fs::create_dir(router.dir().join("templates"))?;
    for (name, text) in [
        ("HEAD", "global\n  daemon\n  maxconn 7\n"),
        (
            "FRONTEND_HEAD",
            "\nfrontend {backend}\n  bind {bindAddr}:{servicePort}{sslCertOptions} v4v6\n",
        ),
        ("BACKEND_REDIRECT_HTTP_TO_HTTPS", "  bind {bindAddr}:8080\n"),
        ("BACKEND_HTTP_HEALTHCHECK_OPTIONS", "  option httpchk GET {healthCheckPath}\n"),
        ("BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS", "  check fall {healthCheckFalls}\n"),
    ] {
        std::fs::write(router.dir().join(format!("templates/HAPROXY_{name}")), text)?;
    }
    let own = ends(&router, 0)?;
    ensure!(
        own.starts_with("global\n  daemon\n  maxconn 7\n\nfrontend marathon_http_in\n"),
        "{own}"
    );
    let frontend = "  bind 10.0.0.42:10000 ssl crt /a.pem v4v6\n  bind 10.0.0.42:8080\n";
    contains(&own, &[frontend, "httpchk GET /up\n", ":31000 check fall 4\n"])
}
