//! The webhook with the real Alertmanager, through a real proxy, and under a rate limit.

use super::{Delivery, receiver, set_status};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::stand_in::{Inbox, response};
use blackbox::wait::until_at_ease;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

/// Prints the requests that it gets. Its argument is the directory of its certificate.
const HTTPS_RECEIVER: &str = r#"
import http.server, socketserver, ssl, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.headers, self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[1] + "/cert", sys.argv[1] + "/key")
server = socketserver.TCPServer(("192.0.2.1", 8443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"#;

/// Runs another program. Its words are separated by white space.
fn program(name: &str, words: &str) -> Launch {
    Launch::bare(&Vec::from_iter(words.split_whitespace())).program(Path::new(name))
}

/// Waits until Alertmanager has exactly the alerts with these names, and returns them.
fn alerts(names: &[&str]) -> Result<Value> {
    until_at_ease("the alerts", Duration::from_secs(55), Duration::from_millis(250), || {
        let alerts = Http::new("127.0.0.1:9093".parse()?).get_json("/api/v2/alerts")?;
        let found = alerts.as_array().into_iter().flatten();

        ensure!(found.map(|alert| &alert["labels"]["alertname"]).eq(names), "{alerts}");
        Ok(alerts)
    })
}

fn set_minimum(server: &Server, count: u32) -> Result<()> {
    server.client().put_ok(&format!("/v1/rutter/min-healthy/web?count={count}"), "").map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn alertmanager_has_one_alert_for_a_service_even_after_its_restart() -> Result<()> {
    on_own_machine(&["prometheus-alertmanager"], || {
        let files = tempfile::tempdir()?;
        let dir = files.path().display();
        let routes = "{route: {receiver: none}, receivers: [{name: none}]}";
        std::fs::write(files.path().join("routes.yml"), routes)?;

        let flags = format!(
            "--config.file={dir}/routes.yml --storage.path={dir}
             --cluster.listen-address= --web.listen-address=127.0.0.1:9093"
        );
        let alertmanager = program("prometheus-alertmanager", &flags);
        let first_run = alertmanager.spawn()?;
        alerts(&[])?;

        let block = r#"sink "webhook" "ops" {
            url = "http://127.0.0.1:9093/api/v2/alerts" body = "alertmanager" delay = "0s"
        }"#;
        let server = Launch::dev().hcl(block).start()?;
        set_status(&server, "web", "critical")?;
        set_minimum(&server, 2)?;
        let down = alerts(&["RutterServiceDown"])?;
        ensure!(down[0]["startsAt"].as_str() <= down[0]["updatedAt"].as_str(), "{down}");
        contains(&down.to_string(), &["disk full"])?;

        set_status(&server, "web", "passing")?;
        let before = alerts(&["RutterServiceDegraded"])?;

        drop(first_run);
        let _second_run = alertmanager.spawn()?;
        let after = alerts(&["RutterServiceDegraded"])?;
        ensure!(after[0]["startsAt"] == before[0]["startsAt"], "{before} {after}");

        set_minimum(&server, 0)?;
        alerts(&[]).map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn alerts_go_through_the_proxy_of_the_environment() -> Result<()> {
    on_own_machine(&["tinyproxy", "openssl", "python3"], || {
        let files = tempfile::tempdir()?;
        let dir = files.path().display();

        // Loopback addresses are never proxied.
        ensure!(program("ip", "address add 192.0.2.1/32 dev lo").run()?.0.success());
        let certificate = format!(
            "req -x509 -newkey ed25519 -nodes -subj /CN=chat -keyout {dir}/key -out {dir}/cert
             -addext subjectAltName=IP:192.0.2.1 -addext basicConstraints=CA:FALSE"
        );
        ensure!(program("openssl", &certificate).run()?.0.success());
        let secure =
            program("python3", "-u -c").args(&[HTTPS_RECEIVER]).args(&[files.path()]).spawn()?;
        let plain = Inbox::start("192.0.2.1:8080".parse()?)?;

        std::fs::write(
            files.path().join("proxy"),
            "Listen 127.0.0.1\nPort 3128\nBasicAuth ops pass-word\n",
        )?;
        let proxy = program("tinyproxy", &format!("-d -c {dir}/proxy")).spawn()?;

        let server = Launch::dev()
            .hcl(r#"sink "webhook" "secure" { url = "https://192.0.2.1:8443/" delay = "0s" }"#)
            .hcl(r#"sink "webhook" "plain" { url = "http://192.0.2.1:8080/" delay = "0s" }"#)
            .env("SSL_CERT_FILE", files.path().join("cert"))
            .env("HTTPS_PROXY", "http://ops:pass%2Dword@127.0.0.1:3128")
            .env("HTTP_PROXY", "ops:pass-word@127.0.0.1:3128")
            .env("NO_PROXY", "other.example")
            .start()?;
        set_status(&server, "web", "critical")?;

        ensure!(Delivery::receive(&plain)?.respond(200)?["Service"] == "web");
        eventually("the alert", || contains(&secure.output(), &["disk full"]))?;
        ensure!(!secure.output().contains("proxy-authorization"), "{}", secure.output());

        let requests = ["CONNECT 192.0.2.1:8443", "POST http://192.0.2.1:8080/"];
        eventually("the proxy's log", || contains(&proxy.output(), &requests))
    })
}

#[test]
#[ignore = "full tier: slow"]
fn slack_gets_one_message_per_second_and_none_during_its_retry_after() -> Result<()> {
    let (receiver, block) = receiver(r#"body = "slack" delay = "0s""#)?;
    let server = Launch::dev().hcl(&block).start()?;
    set_status(&server, "db", "critical")?;
    set_status(&server, "web", "critical")?;

    let limited = Delivery::receive(&receiver)?;
    let refused_at = Instant::now();
    limited.exchange.finish(response("429 -\r\nRetry-After: 4", ""))?;

    // A busy machine only makes these times longer.
    for earliest in [4, 5] {
        Delivery::receive(&receiver)?.respond(200)?;
        ensure!(refused_at.elapsed() >= Duration::from_secs(earliest));
    }
    Ok(())
}
