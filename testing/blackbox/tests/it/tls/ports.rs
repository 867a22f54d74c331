//! HTTPS, DNS over TLS and the dialects, with curl, dig, Python and the command line.

use super::{Authority, Pair, curl, does_not_start};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::equals;
use blackbox::http::Http;
use blackbox::server::{Launch, Server};
use blackbox::tools::{dig, require, run};
use std::fs;

const TOOLS: &[&str] = &["curl", "dig", "python3"];

fn with_https(authority: &Authority, pair: &Pair, more: &str) -> Launch {
    authority.configure(Launch::dev().args(&["-https-port", "0"]), pair, more)
}

fn url(server: &Server, path: &str) -> Result<String> {
    Ok(format!("https://{}{path}", server.address_of("https")?))
}

#[test]
#[ignore = "full tier: other programs"]
fn every_port_for_clients_serves_tls() -> Result<()> {
    require(TOOLS);
    let authority = Authority::new()?;
    let pair = authority.issue(&["-server"])?;
    let ca = authority.file();
    let launch = with_https(&authority, &pair, r#"dialects = ["mesos_dns", "cloud_map"]"#);
    let server = launch
        .hcl("ports { dns_tls = 0 } mesos_dns { http_port = 0 } cloud_map { port = 0 }")
        .start()?;
    let https = server.address_of("https")?;
    let trusted = ["--cacert", &ca];
    let cli =
        Cli::new().env("CONSUL_HTTP_ADDR", &format!("https://{https}")).env("CONSUL_CACERT", &ca);
    let value = "v".repeat(400_000);
    ensure!(cli.run_with(&["kv", "put", "large", "-"], &value)?.code == 0);
    ensure!(curl(&url(&server, "/v1/kv/large?raw")?, &trusted)? == value);
    let script = "import ssl, sys, urllib.request as r; \
        print(len(r.urlopen(sys.argv[1], context=ssl.create_default_context(cafile=sys.argv[2])).read()))";
    ensure!(
        run(&["python3", "-c", script, &url(&server, "/v1/kv/large?raw")?, &ca])? == "400000\n"
    );
    let dug = dig(
        server.address_of("dns_tls")?,
        &format!("+tls-ca={ca} +tls-hostname=localhost consul.service.consul"),
    )?;
    ensure!(dug.data() == ["127.0.0.1"], "{dug:?}");
    let version =
        curl(&format!("https://{}/v1/version", server.address_of("mesos_dns")?), &trusted)?;
    ensure!(version.contains("Mesos-DNS"), "{version}");
    let zones = curl(
        &format!("https://{}/2013-04-01/hostedzone", server.address_of("cloud_map")?),
        &trusted,
    )?;
    ensure!(zones.contains("ListHostedZonesResponse"), "{zones}");
    let endpoint =
        format!("AWS_ENDPOINT_URL_ROUTE_53=https://{}\n", server.address_of("cloud_map")?);
    server.process.wait_for_output(&[&endpoint])?;

    let plain = Http::new(https).get("/v1/status/leader")?.expect_status(400)?;
    ensure!(plain.text().starts_with("Client sent an HTTP request to an HTTPS server."));
    let reverse = Cli::new().run(&["members", &format!("-http-addr=https://{}", server.http)])?;
    ensure!(reverse.err.contains("server gave HTTP response to HTTPS client"), "{reverse:?}");
    server.process.wait_for_output(&["it sends plain text, and this port needs TLS"])?;
    server
        .process
        .wait_for_output(&["it speaks TLS, and this port has none; use a port with TLS"])?;
    ensure!(server.metric(r#"rutter_tls_refused_connections_total{port="https"}"#)? == 1);

    let key = fs::read_to_string(&pair.key)?;
    let secret = key.lines().nth(1).context("an empty key")?;
    let shown = server.client().get("/v1/agent/self")?.text() + &server.process.output();
    ensure!(!shown.contains(secret));
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn clients_need_a_certificate_a_version_and_a_suite_as_configured() -> Result<()> {
    require(TOOLS);
    let authority = Authority::new()?;
    let other = Authority::new()?;
    let own = authority.issue(&["-cli"])?;
    let stranger = other.issue(&["-cli"])?;
    let ca = authority.file();
    let settings = r#"https { verify_incoming = true tls_cipher_suites = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384" }
        dns { tls_min_version = "TLSv1_3" } "#;
    let launch = with_https(&authority, &authority.issue(&["-server"])?, settings);
    let server = launch.hcl("ports { dns_tls = 0 }").start()?;
    let leader = url(&server, "/v1/status/leader")?;
    let with = |pair: &Pair, url: &str, more: &[&str]| {
        curl(url, &[&["--cacert", &ca, "--cert", &pair.cert, "--key", &pair.key], more].concat())
    };
    ensure!(with(&own, &leader, &[])?.contains("127.0.0.1"));
    with(&own, &leader, &["--tls-max", "1.2", "--ciphers", "ECDHE-ECDSA-AES256-GCM-SHA384"])?;
    let refused = |result: Result<String>, cause: &str| {
        ensure!(result.is_err(), "{result:?} despite: {cause}");
        server.process.wait_for_output(&["connection refused", cause]).map(drop)
    };
    refused(
        curl(&leader, &["--cacert", &ca]),
        "it has no certificate, and this port has verify_incoming",
    )?;
    refused(
        with(&stranger, &leader, &[]),
        "signed by an unknown authority; add its CA certificate to ca_file",
    )?;
    refused(
        with(&own, &leader, &["--tls-max", "1.2", "--ciphers", "ECDHE-ECDSA-AES128-GCM-SHA256"]),
        "no version or suite",
    )?;
    ensure!(
        with(&own, &format!("https://{}", server.address_of("dns_tls")?), &["--tls-max", "1.2"])
            .is_err()
    );
    eventually("the refusal", || {
        equals(server.metric(r#"rutter_tls_refused_connections_total{port="dns"}"#)?, 1)
    })?;

    // The cluster's own authority gives a certificate to every service.
    let leaf = server.client().get_json("/v1/agent/connect/ca/leaf/web")?;
    let service = Pair { cert: other.path("web.pem"), key: other.path("web-key.pem") };
    fs::write(&service.cert, leaf["CertPEM"].as_str().context("no certificate")?)?;
    fs::write(&service.key, leaf["PrivateKeyPEM"].as_str().context("no key")?)?;
    ensure!(with(&service, &leader, &[]).is_err());
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_certificate_that_ends_is_reported_and_replaced_without_a_dropped_connection() -> Result<()> {
    require(TOOLS);
    let authority = Authority::new()?;
    let old = authority.issue(&["-server", "-days=10"])?;
    let ca = authority.file();
    let new = authority.issue(&["-server", "-additional-dnsname=new.test"])?;
    let server = with_https(&authority, &old, "").start()?;
    server.process.wait_for_output(&["certificate expires soon", &old.cert])?;
    let end = || {
        server.metric(&format!("rutter_tls_file_expiry_timestamp_seconds{{file={:?}}}", old.cert))
    };
    let first_end = end()?;
    let https = server.address_of("https")?;
    let to_new = format!("new.test:{}:127.0.0.1", https.port());
    let by_new_name = || {
        curl(
            &format!("https://new.test:{}/v1/status/leader", https.port()),
            &["--cacert", &ca, "--resolve", &to_new],
        )
    };
    ensure!(by_new_name().is_err());
    server.client().put_ok("/v1/kv/key", "before")?;
    let index = server.client().get_json("/v1/kv/key")?[0]["ModifyIndex"].clone();
    let blocking = url(&server, &format!("/v1/kv/key?raw&index={index}"))?;
    let waiters = server.metric("rutter_waiters")?;
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| curl(&blocking, &["--cacert", &ca]));
        eventually("the blocking query", || {
            ensure!(server.metric("rutter_waiters")? > waiters);
            Ok(())
        })?;
        fs::copy(&new.cert, &old.cert)?;
        let reload = server.cli().run(&["reload"])?;
        ensure!(
            reload.code == 1 && reload.err.contains("key_file is not the key of"),
            "{reload:?}"
        );
        curl(&url(&server, "/v1/status/leader")?, &["--cacert", &ca])?;
        // As an editor on Windows saves it.
        fs::write(
            &old.key,
            format!("\u{feff}{}", fs::read_to_string(&new.key)?.replace('\n', "\r\n")),
        )?;
        eventually("the new certificate", by_new_name)?;
        server.client().put_ok("/v1/kv/key", "after")?;
        ensure!(waiting.join().expect("curl does not panic")? == "after");
        ensure!(end()? > first_end + 300 * 86_400);
        Ok(())
    })
}

#[test]
fn files_that_cannot_be_used_are_named_at_the_start() -> Result<()> {
    let authority = Authority::new()?;
    let server = authority.issue(&["-server"])?;
    let client = authority.issue(&["-client"])?;
    let with = |cert: &str, key: &str, more| {
        with_https(&authority, &Pair { cert: cert.into(), key: key.into() }, more)
    };
    does_not_start(&with("/absent.pem", &server.key, ""), "cannot read /absent.pem")?;
    does_not_start(&with(&server.key, &server.cert, ""), "has no certificate in PEM")?;
    does_not_start(&with(&server.cert, &client.key, ""), "key_file is not the key of")?;
    let verifies = "internal_rpc { verify_server_hostname = true }";
    does_not_start(&with(&client.cert, &client.key, verifies), "is not valid for server.dc1.consul")
}

#[test]
#[ignore = "full tier: other programs"]
fn curl_gets_the_same_responses_in_both_versions_of_http() -> Result<()> {
    require(&["curl"]);
    let authority = Authority::new()?;
    let launch = with_https(&authority, &authority.issue(&["-server"])?, "");
    let server = launch.hcl("http_config { max_header_bytes = 8192 }").start()?;

    let long_header = format!("X-Long: {}", "x".repeat(50_000));
    let large_file = authority.path("large");
    fs::write(&large_file, vec![b'x'; 6 << 20])?;
    let expect = "-HExpect: 100-continue";
    let cases: [(&str, &[&str], &[&str]); 6] = [
        (r#"/v1/health/service/consul?filter=Service.Service=="consul""#, &[], &["200"]),
        ("/v1/kv/<a>`b`", &[], &["404"]),
        ("/v1/kv/a", &["-XPUT", "-dvalue", expect], &["100", "200"]),
        ("/v1/kv/a", &["-T", &large_file, expect], &["413"]),
        ("/v1/kv/a", &["-H", &long_header], &["431"]),
        ("/v1/kv/a", &["-XPUT", "-dvalue", "-H", &long_header], &["431"]),
    ];

    let ca = authority.file();
    for (path, arguments, expected) in cases {
        for (flag, version) in [("--http1.1", "HTTP/1.1 "), ("--http2", "HTTP/2 ")] {
            let common = [flag, "--include", "--expect100-timeout", "60", "--cacert", &ca];
            let output = curl(&url(&server, path)?, &[&common, arguments].concat())?;

            let statuses: Vec<_> =
                output.lines().filter_map(|line| line.strip_prefix(version)?.get(..3)).collect();
            ensure!(statuses == expected, "{flag} {path}: {output}");
        }
    }

    // This endpoint succeeds without reading the body.
    let unread = url(&server, "/v1/agent/maintenance?enable=false")?;
    curl(&unread, &["--http2", "--fail", "--cacert", &ca, "-XPUT", "-dvalue", expect])?;
    Ok(())
}
