//! `marathon_lb.py`: its flags, its files, and its modes.

use blackbox::addresses::ClosedPort;
use blackbox::edge::{NGINX2, ROUTER, end, serves};
use blackbox::expect::{contains, equals};
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::run;
use blackbox::traffic::Backend;
use blackbox::wait::{SOON, until, until_true};
use fakes::http::{Reply, Request, Server};
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::*;

/// A page of port 9090.
fn admin(path: &str) -> Result<String> {
    Ok(Http::new((ROUTER, 9090).into()).get(path)?.expect_status(200)?.text())
}

#[test]
#[ignore = "full tier: other programs"]
fn marathon_lb_gives_all_fixtures_their_meaning() -> Result<()> {
    on_own_machine(&["haproxy", "python3"], || {
        let mut cases = 0;
        for entry in std::fs::read_dir(fixtures::path("haproxy"))? {
            let case = entry?.file_name().to_string_lossy().into_owned();
            if !case.starts_with('0') {
                continue;
            }
            let site = Site::new(&apps_of(&case))?;
            let lb = fixtures::json(&format!("haproxy/{case}/expected.json"))["lb"].take();
            let texts =
                |key: &str| lb[key].as_array().into_iter().flatten().filter_map(Value::as_str);
            let mut flags: Vec<String> =
                texts("groups").map(|it| format!("--group={it}")).collect();
            flags.push(format!("--ssl-certs={}", texts("ssl_certs").collect::<Vec<_>>().join(",")));
            flags.extend((lb["haproxy_map"] == true).then(|| "--haproxy-map".to_owned()));
            flags.extend((lb["bind_http_https"] == false).then(|| "--dont-bind".to_owned()));
            let file = "/etc/haproxy/haproxy.cfg";
            let first = ["-H", "-m", &site.marathon.url(), "--haproxy-config", file];
            ends(&site.program("marathon_lb.py", &first)?.args(&flags), 0)?;
            let verify = fixtures::path("haproxy/verify.py").display().to_string();
            let verdict = run(&["python3", &verify, &case, file, "/etc/haproxy"])?;
            ensure!(verdict == "same\n" && site.reloads() == 1, "{case}: {verdict}");
            cases += 1;
        }
        ensure!(cases >= 9);
        Ok(())
    })
}

#[test]
fn flags_have_the_spellings_of_argparse() -> Result<()> {
    let site = Site::new(&[web(31000)])?;
    let closed = ClosedPort::reserve()?;
    let url = site.marathon.url();
    let away = closed.addr.to_string();
    let lb = |words: &str| {
        site.program(
            "marathon_lb.py",
            &words.replace("URL", &url).replace("AWAY", &away).split(' ').collect::<Vec<_>>(),
        )
    };
    for words in [
        "--marathon=URL --group=external --dry",
        "--marathon http://AWAY URL/ --group a --group * -dH",
        "-m http://AWAY -mURL --group external --dr --health --max-reload-retries -1 --lru 5",
    ] {
        contains(&ends(&lb(words)?, 0)?, &["\nbackend web_10000\n"])?;
    }
    for (words, error) in [
        ("-m URL", "--group is required"),
        ("-m URL --group a --skip", "--skip"),
        ("-m URL --group a --min-serv-port-ip-per-task 0", "both be 0"),
        ("-m URL --group a --max-serv-port-ip-per-task 80", "must not be higher"),
        ("-m URL --group a --log-level loud", "use CRITICAL"),
        ("-m zk://AWAY --group a", "no address of Marathon"),
        ("-m URL --group a -c '", "not closed"),
    ] {
        contains(&ends(&lb(words)?, 2)?, &[error])?;
    }
    let help = ends(&lb("--longhelp")?, 0)?;
    contains(
        &help,
        &["Usage: marathon_lb.py", "--ssl-certs", "`HAPROXY_{n}_VHOST`", "`BACKEND_HEAD`"],
    )?;
    ensure!(site.reloads() == 0 && !site.file().exists());
    Ok(())
}

#[test]
fn one_run_keeps_the_files_of_marathon_lb() -> Result<()> {
    let site = Site::new(&[])?;
    let lb = site.marathon_lb(&["--skip-validation", "--archive-versions=2"]);
    site.write("etc/haproxy/haproxy.cfg", "# by hand\n")?;
    site.write("etc/haproxy/app2backend.map", "/old old_1\n")?;
    for port in [31000, 31001, 31002, 31002] {
        site.list(&[web(port)]);
        ends(&lb, 0)?;
    }
    ensure!(site.reloads() == 3 && site.file().metadata()?.permissions().mode() & 0o777 == 0o755);
    let read = |path: &str| std::fs::read_to_string(site.path(path));
    ensure!(read("hap_cfg.1")? == site.config()? && read("hap_cfg.3").is_err());
    contains(&read("hap_cfg.2")?, &[":31001"])?;
    ensure!(read("etc/haproxy/app2backend.map")?.is_empty());
    let format = ["--dry", "--log-format", "%(levelname)s %(name)s %(message)s"];
    equals(ends(&lb.args(&format), 0)?, "INFO marathon_lb configuration unchanged\n")
}

#[test]
fn credentials_come_from_flags_files_urls_variables_and_vault() -> Result<()> {
    let site = Site::new(&[web(31000)])?;
    site.marathon.http.require("Basic bWU6cDp3");
    site.write("secret", "me:p:w\n")?;
    let vault = |request: &Request| match (&*request.path, request.header("x-vault-token")) {
        ("/v1/secret/lb", Some("t")) => {
            Reply::json(200, &json!({ "data": { "user": "me", "pass": "p:w" } }))
        }
        _ => Reply::message(403, ""),
    };
    let vault = Server::start(([127, 0, 0, 1], 0).into(), 1, Box::new(vault))?;
    let lb = site.marathon_lb(&["--dry"]);
    contains(&ends(&lb, 1)?, &["401"])?;
    for lb in [
        lb.clone().args(&["--auth-credentials=me:p:w"]),
        lb.clone().args(&[Path::new("--marathon-auth-credential-file"), &site.path("secret")]),
        lb.clone().args(&["-m", &format!("http://me:p%3Aw@{}", site.marathon.http.addr)]),
        lb.clone().env("MARATHON_USER", "me").env("MARATHON_PASSWORD", "p:w"),
        lb.env("VAULT_TOKEN", "t")
            .env("VAULT_HOST", "http://127.0.0.1")
            .env("VAULT_PORT", vault.addr.port().to_string())
            .env("VAULT_PATH", "secret/lb"),
    ] {
        contains(&ends(&lb, 0)?, &["backend web_10000"])?;
    }
    Ok(())
}

/// A Vault with HTTPS at port 8200. Its argument is the directory with its certificate.
const VAULT: &str = r#"
import http.server, socketserver, ssl, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        body = b'{"data": {"user": "me", "pass": "secret"}}'
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[1] + "/cert", sys.argv[1] + "/key")
server = socketserver.TCPServer(("127.0.0.1", 8200), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
print("listening")
server.serve_forever()
"#;

#[test]
#[ignore = "full tier: other programs"]
fn vault_gets_its_token_only_with_a_trusted_certificate() -> Result<()> {
    on_own_machine(&["openssl", "python3"], || {
        let files = tempfile::tempdir()?;
        let dir = files.path().display();
        let certificate = format!(
            "openssl req -x509 -newkey ed25519 -nodes -subj /CN=vault -keyout {dir}/key -out {dir}/cert
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        );
        run(&Vec::from_iter(certificate.split_whitespace()))?;

        let python = Launch::bare(&["-u", "-c", VAULT]).program(Path::new("python3"));
        let vault = python.args(&[files.path()]).spawn()?;
        vault.wait_for_output(&["listening"])?;

        let site = Site::new(&[web(31000)])?;
        site.marathon.http.require("Basic bWU6c2VjcmV0");
        let lb = site
            .marathon_lb(&["--dry"])
            .env("VAULT_TOKEN", "t")
            .env("VAULT_HOST", "127.0.0.1")
            .env("VAULT_PORT", "8200")
            .env("VAULT_PATH", "secret/lb");

        contains(&ends(&lb, 1)?, &["Vault cannot be read", "VAULT_CACERT"])?;
        ends(&lb.clone().env("VAULT_CACERT", files.path().join("cert")), 0)?;
        ends(&lb.env("VAULT_SKIP_VERIFY", "true"), 0).map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn port_9090_shows_passwords_only_on_request() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let hash = "$5$rutter$TGhqHXjMGerWElyeAlVd/Klr2mwHTAFL4xs23nPEa9A";
        let labels = json!({ "HAPROXY_0_VHOST": "a", "HAPROXY_0_AUTH": format!("r:ops:{hash}") });
        let site = Site::new(&[app("/web", 10000, labels, &[NGINX2])])?;
        site.with_haproxy()?;

        for flag in [None, Some("--show-passwords")] {
            let flags = Vec::from_iter(["--sse", "--dont-bind"].into_iter().chain(flag));
            let mut lb = site.marathon_lb(&flags).spawn()?;

            let shown = until("port 9090", SOON, || admin("/_haproxy_getconfig"))?;
            contains(&shown, &["userlist user_web_10000"])?;
            ensure!(shown.contains("TGhqHXjM") == flag.is_some(), "{shown}");

            lb.signal(Signal::SIGTERM)?;
            lb.wait_end(SOON)?;
        }
        Ok(())
    })
}

#[test]
fn apps_that_share_a_port_or_host_are_published_and_reported() -> Result<()> {
    let task = ["10.0.0.1:31000".parse()?];
    let labels =
        |weight| json!({ "HAPROXY_0_VHOST": "a.example", "HAPROXY_0_BACKEND_WEIGHT": weight });
    let site = Site::new(&[
        app("/a", 10000, labels("1"), &task),
        app("/b", 10000, labels("2"), &task),
        app("/stats", 9090, json!({}), &task),
    ])?;
    let output = ends(&site.marathon_lb(&["--dry"]), 0)?;
    contains(
        &output,
        &["app /b: port 10000 belongs to app /a", "app /stats: port 9090 belongs to"],
    )?;
    let rule = |app| output.find(&format!("use_backend {app}_10000 if host_")).context("a rule");
    ensure!(rule("b")? < rule("a")? && !output.contains("backend stats_9090"), "{output}");
    Ok(())
}

#[test]
fn a_grouped_host_serves_no_other_host_of_the_map() -> Result<()> {
    let host = |id, port, name| app(id, port, json!({ "HAPROXY_0_VHOST": name }), &[NGINX2]);
    let site = Site::new(&[host("/a", 10000, "a.example"), host("/b", 10001, "b.example")])?;
    let text = ends(&site.marathon_lb(&["--dry", "--haproxy-map", "--group-https-by-vhost"]), 0)?;
    let frontend = text.split("\n\n").find(|section| section.starts_with("frontend a_example"));
    let rules: Vec<&str> = frontend.context("a frontend")?.lines().skip(3).collect();
    ensure!(
        rules == ["  use_backend a_10000 if { req.hdr(host),field(1,:) -i a.example }"],
        "{text}"
    );
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn with_sse_events_and_signals_update_haproxy() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let tasks = [Backend::start("one")?, Backend::start("two")?];
        // Without a result, a task keeps its last one.
        let listed = |task: &Backend, results: Value| {
            let mut listed = app("/web", 10000, json!({}), &[task.addr]);
            listed["healthChecks"] = json!([{ "protocol": "COMMAND" }]);
            listed["tasks"][0]["healthCheckResults"] = results;
            [listed]
        };
        let alive = || json!([{ "alive": false }, { "alive": true }]);
        let site = Site::new(&listed(&tasks[0], alive()))?;
        site.with_haproxy()?;
        let mut lb =
            site.marathon_lb(&["--sse", "-H", "--max-backoff=1", "--dont-bind"]).spawn()?;
        serves(NGINX2, "one")?;
        lb.wait_for_output(&["receiving events"])?;
        until_true("the reload that opens the runtime socket", SOON, || site.reloads() == 2)?;
        site.list(&listed(&tasks[1], alive()));
        site.marathon.send(json!({ "eventType": "status_update_event" }));
        serves(NGINX2, "two")?;
        site.list(&listed(&tasks[1], Value::Null));
        lb.signal(Signal::SIGHUP)?;
        lb.signal(Signal::SIGUSR1)?;
        until_true("a reload", SOON, || site.reloads() == 4)?;
        until("port 9090", SOON, || {
            contains(&admin("/_haproxy_getconfig")?, &[&tasks[1].addr.to_string()])
        })?;
        site.list(&listed(&tasks[0], alive()));
        site.marathon.events().cut_inside(b"event: status_update_event\r\n");
        serves(NGINX2, "one")?;
        site.list(&listed(&tasks[1], alive()));
        until("the signal", SOON, || admin("/_mlb_signal/hup"))?;
        serves(NGINX2, "two")?;
        lb.signal(Signal::SIGTERM)?;
        ensure!(lb.wait_end(SOON)?.success() && site.reloads() == 6, "{}", lb.output());
        admin("/_haproxy_health_check").map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn in_the_modes_of_the_image_haproxy_runs_with_its_variables() -> Result<()> {
    on_own_machine(&["haproxy", "curl", "openssl"], || {
        let tasks = [Backend::start("one")?, Backend::start("two")?];
        let listed = |task: &Backend| {
            [app("/web", 10000, json!({ "HAPROXY_0_VHOST": "web" }), &[task.addr])]
        };
        let site = Site::new(&listed(&tasks[0]))?;
        site.write(
            "templates/HAPROXY_BACKEND_HTTP_OPTIONS",
            "  http-response set-header Via sandbox",
        )?;
        let words = ["poll", "--marathon", &site.marathon.url(), "--group", "external"];
        let launch = site.program("marathon_lb.py", &words)?.env("POLL_INTERVAL", "0.3");
        let mut lb = launch.clone().env("MESOS_SANDBOX", site.root.path()).spawn()?;
        serves(NGINX2, "one")?;
        contains(
            &run(&["curl", "-sSik", "-H", "Host: web", "https://127.0.0.1"])?,
            &["sandbox", "one"],
        )?;
        site.list(&listed(&tasks[1]));
        serves(NGINX2, "two")?;
        // The new worker serves before its reload has ended, and would then be missing among the pids.
        until("the end of the second reload", SOON, || {
            ensure!(lb.output().matches("HAProxy reloaded").count() >= 2, "{}", lb.output());
            Ok(())
        })?;
        lb.wait_for_output(&["configuration unchanged"])?;
        let pids = until("the processes", SOON, || admin("/_haproxy_getpids"))?;
        for pid in pids.split_whitespace().rev() {
            // A worker may have ended with its master.
            let _ = end(Pid::from_raw(pid.parse()?));
        }
        serves(NGINX2, "two")?;
        lb.wait_for_output(&["HAProxy started"])?;
        lb.signal(Signal::SIGTERM)?;
        ensure!(lb.wait_end(SOON)?.success() && site.reloads() == 0, "{}", lb.output());
        blackbox::edge::refuses(NGINX2)?;

        let pem = std::fs::read_to_string("/etc/ssl/cert.pem")?;
        let launch = launch.env("HAPROXY_SSL_CERT", pem.replace('\n', "\\n"));
        let _lb = launch.env("HAPROXY_SSL_CERT7", &pem).spawn()?;
        serves(NGINX2, "two")?;
        contains(&std::fs::read_to_string(site.path("etc/ssl/cert.pem"))?, &[&pem])?;
        contains(
            &std::fs::read_to_string(site.path("marathon-lb/haproxy.cfg"))?,
            &["/etc/ssl/cert7.pem"],
        )
    })
}
