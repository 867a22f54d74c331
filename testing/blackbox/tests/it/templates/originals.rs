//! Templates of consul-template, nixy and bamboo give the texts of these programs, and their APIs work.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use blackbox::addresses::own_loopback;
use blackbox::binary::workspace;
use blackbox::expect::has_field;
use blackbox::http::Http;
use blackbox::server::{Launch, Process, Server};
use blackbox::stand_in::{ANY_PORT, Background, response};
use blackbox::tools::{curl, find, require};
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};

use super::{put, register, status, wait_for_diagnostic, with_sink};

/// Two tests use the ports of the same tasks, and addresses of loopback are given out again.
static TASK_PORTS: Mutex<()> = Mutex::new(());

fn fixture(name: &str) -> PathBuf {
    workspace().join("testing/fixtures/templates").join(name)
}

/// An agent that reads the apps of the fixture; `host` replaces the hosts of their tasks.
fn with_marathon(launch: Launch, host: Option<&str>) -> Result<Launch> {
    let mut apps = std::fs::read_to_string(fixture("marathon.json"))?;
    for own in ["10.0.0.1", "10.0.0.2", "10.0.0.3"] {
        apps = apps.replace(own, host.unwrap_or(own));
    }

    let marathon = Background::answering(ANY_PORT, move |request| {
        if request.path.starts_with("/v2/apps") || request.path.starts_with("/v2/info") {
            response("200 OK", &apps)
        } else {
            response("404 Not Found", "")
        }
    })?;
    let address = marathon.detach();

    let block = format!("source \"marathon\" \"main\" {{ urls = [\"http://{address}\"] }}");
    Ok(launch.hcl(&block))
}

fn has_apps(server: &Server) -> Result<()> {
    until("all tasks", SOON, || {
        has_field(&server.client().get_json("/v1/rutter/sources")?, "/0/InCatalog", 8)
    })
}

/// Renders each template of a program, with the syntax that is recognised if `flags` have none.
fn gives_the_original_texts(server: &Server, program: &str, flags: &[&str]) -> Result<()> {
    let mut wrong = Vec::new();
    let mut count = 0;
    for entry in std::fs::read_dir(fixture(program))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "tmpl") {
            let ran = server
                .cli()
                .run(&[&["template", "-dry"], flags, &[&path.display().to_string()]].concat())?;
            let expected = std::fs::read_to_string(path.with_extension("out"))?;
            wrong.extend((ran.out != expected).then(|| {
                format!("{}:\n{}{}\ninstead of\n{expected}", path.display(), ran.out, ran.err)
            }));
            count += 1;
        }
    }
    ensure!(wrong.is_empty() && count >= 10, "{count} templates\n{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn templates_of_consul_template_give_its_texts() -> Result<()> {
    let server = Launch::dev().start()?;
    let data: Value = serde_json::from_slice(&std::fs::read(fixture("catalog.json"))?)?;
    for body in data["registrations"].as_array().context("a list")? {
        server.client().register_in_catalog(body)?;
    }
    for (key, value) in data["keys"].as_object().context("a map")? {
        put(&server, key, value.as_str().context("a text")?)?;
    }
    gives_the_original_texts(&server, "consul-template", &[])
}

#[test]
fn templates_of_nixy_and_bamboo_give_their_texts() -> Result<()> {
    let launch = with_marathon(Launch::dev(), None)?;
    let server = launch.start()?;
    has_apps(&server)?;
    let service =
        json!({"version": "2", "config": {"Acl": "hdr(host) -i blog.example", "timeout": "5s"}});
    put(&server, "bamboo/%252Fblog", &service.to_string())?;
    gives_the_original_texts(&server, "nixy", &["-syntax=nixy", "-set=xproxy=edge"])?;
    gives_the_original_texts(&server, "bamboo", &[])
}

fn api(server: &Server, sink: &str) -> Result<Http> {
    until("the address of the API", SOON, || {
        Ok(Http::new(status(server, sink)?["Listen"].as_str().context("no address")?.parse()?))
    })
}

/// Waits until a proxy passes a request to the backend with this port.
fn routes(proxy: SocketAddr, host: &str, path: &str, port: u16) -> Result<()> {
    until(&format!("{host}{path} to reach {port}"), SOON, || {
        let (body, code) = curl(proxy, path, &["-H", &format!("Host: {host}")])?;
        ensure!(body.ends_with(&format!(":{port}")), "{code} {body}");
        Ok(())
    })
}

fn program(name: &str, words: &[&str]) -> Result<Process> {
    Launch::bare(words).program(&find(name).context("not installed")?).spawn()
}

/// Writes a configuration of nginx with this text in its block `http`; returns the flags for it.
fn nginx_flags(dir: &Path, http: &str) -> Result<String> {
    let dir = dir.display();
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|of| format!("{of}_temp_path {dir}/{of};"));
    let text = format!(
        "daemon off; pid {dir}/pid; error_log stderr; events {{}} http {{ access_log off; {} {http} }}",
        paths.concat()
    );
    std::fs::write(format!("{dir}/nginx.conf"), text)?;
    Ok(format!("-p {dir} -e stderr -c {dir}/nginx.conf"))
}

/// Ends the workers with their master.
struct Stopping(Process);

impl Drop for Stopping {
    fn drop(&mut self) {
        let _ = self.0.signal(nix::sys::signal::Signal::SIGTERM);
        let _ = self.0.wait_end(SOON);
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn nginx_serves_a_template_of_nixy_and_the_built_in_ones() -> Result<()> {
    require(&["nginx", "curl"]);
    let _turn = TASK_PORTS.lock();
    let at = {
        let ip = own_loopback();
        move |port: u16| SocketAddr::from((ip, port))
    };
    let _backends = blackbox::nginx::nginx(&[31002, 31005, 31007, 31011].map(at))?;
    let mut launch = with_marathon(Launch::dev(), Some(&at(0).ip().to_string()))?;
    let flags = nginx_flags(launch.dir(), &format!("include {}/*.inc;", launch.dir().display()))?;
    let _nginx = Stopping(program("nginx", &flags.split(' ').collect::<Vec<_>>())?);
    let nginx = find("nginx").context("not installed")?.display().to_string();
    let commands = format!("check = \"{nginx} {flags} -t\" reload = \"{nginx} {flags} -s reload\"");
    let source = fixture("nixy/subdomains.tmpl");
    let keys = format!(
        "source = {source:?} syntax = \"nixy\" realm = \"public\" listen = \"127.0.0.1:0\""
    );
    launch = with_sink(
        launch,
        "nixy.inc",
        &format!("{keys} {commands} variables = [\"LISTEN={}\"]", at(27100)),
    );
    for (name, port) in [("subdomains", 27101), ("paths", 27102), ("services", 27103)] {
        let keys = format!(
            "source = \"builtin:nginx-{name}\" {commands} variables = [\"listen={}\"]",
            at(port)
        );
        launch = with_sink(launch, &format!("{name}.inc"), &keys);
    }
    let server = launch.start()?;
    register(&server, "no;name", 80)?;
    routes(at(27100), "news.example", "/", 31005)?;
    routes(at(27101), "canary.shop.example.com", "/", 31011)?;
    routes(at(27102), "any", "/shop/canary/x", 31011)?;
    routes(at(27103), "blog", "/", 31005)?;
    wait_for_diagnostic(
        &server,
        &["invalid subdomain label", "bad_name", "duplicate subdomain label", "/other-blog"],
    )?;
    let streams = server.cli().run(&["template", "builtin:nginx-streams"])?.out;
    ensure!(
        streams.contains("listen 127.0.0.1:10053 udp;")
            && streams.contains("listen 127.0.0.1:10003;"),
        "{streams}"
    );

    let mut nixy = api(&server, "nixy.inc")?;
    let config = nixy.get_json("/v1/config")?;
    let apps: Vec<&String> = config["Apps"].as_object().context("no apps")?.keys().collect();
    ensure!(apps == ["/blog", "/shop/api"] && config["Realm"] == "public", "{config}");
    ensure!(nixy.get("/")?.text().starts_with("version: "));
    nixy.get("/other")?.expect_status(404)?;
    ensure!(nixy.get("/v1/reload")?.expect_status(202)?.text() == "queued\n");
    until("a healthy nixy", SOON, || {
        ensure!(nixy.get_json("/v1/health")?["Config"]["Message"] == "OK");
        ensure!(nixy.get("/v1/metrics")?.text().contains("\nnixy_reloads_successful 1\n"));
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_serves_a_template_of_bamboo_with_the_acls_of_its_api() -> Result<()> {
    require(&["haproxy", "nginx", "curl"]);
    let _turn = TASK_PORTS.lock();
    let ip = own_loopback();
    let [proxy, backend] = [27104, 31005].map(|port| SocketAddr::from((ip, port)));
    let _backend = blackbox::nginx::nginx(&[backend])?;
    let launch = with_marathon(Launch::dev(), Some(&ip.to_string()))?;
    let source = launch.dir().join("in.cfg");
    let file = launch.dir().join("out").display().to_string();
    let text = std::fs::read_to_string(fixture("bamboo/default.tmpl"))?;
    std::fs::write(&source, text.replace("*:80", &proxy.to_string()))?;
    let check = format!("{} -c -f {{{{.}}}}", find("haproxy").context("not installed")?.display());
    let keys = format!(
        "source = {source:?} syntax = \"bamboo\" listen = \"127.0.0.1:0\" check = {check:?}"
    );
    let server = with_sink(launch, "out", &keys).start()?;
    let mut bamboo = api(&server, "out")?;
    let serves = |part: &str, host, path| {
        until(part, SOON, || {
            std::fs::read_to_string(&file)?.find(part).context("not in the file")
        })?;
        let _haproxy = program("haproxy", &["-db", "-dR", "-n", "100", "-f", &file])?;
        routes(proxy, host, path, 31005)
    };
    serves("path_beg -i /blog", "any", "/blog/x")?;
    let created = bamboo.send(
        "POST",
        "/api/services",
        br#"{"id": "blog", "acl": "hdr(host) -i a.example"}"#,
    )?;
    ensure!(
        created.json()? == json!({"Id": "/blog", "Acl": "hdr(host) -i a.example", "Config": null})
    );
    serves("a.example", "a.example", "/")?;
    let stored = server.client().get("/v1/kv/bamboo/%252Fblog?raw")?.json()?;
    ensure!(
        stored == json!({"version": "2", "config": {"Acl": "hdr(host) -i a.example"}}),
        "{stored}"
    );

    bamboo.put_ok("/api/services//blog", r#"{"id": "/blog", "acl": "no_such_fetch x"}"#)?;
    wait_for_diagnostic(&server, &["check rejected the new file", "no_such_fetch"])?;
    ensure!(std::fs::read_to_string(&file)?.contains("a.example"));
    ensure!(bamboo.get_json("/api/services")?["/blog"]["Acl"] == "no_such_fetch x");
    bamboo.delete("/api/services/%2Fblog")?.expect_status(200)?;
    let state = bamboo.get_json("/api/state")?;
    ensure!(
        state["Services"] == json!({}) && state["Apps"][3]["MesosDnsId"] == "api-shop",
        "{state}"
    );
    for body in ["{}", "[", r#"{"id": 1}"#] {
        bamboo.send("POST", "/api/services", body.as_bytes())?.expect_status(400)?;
    }
    ensure!(bamboo.get("/status")?.text() == "OK");
    ensure!(bamboo.send("POST", "/api/marathon/event_callback", b"{}")?.text() == "Got it!");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn no_app_makes_nginx_reject_a_built_in_template() -> Result<()> {
    blackbox::own_machine::on_own_machine(&["nginx"], || {
        let long = "x".repeat(60);
        let endless = "x".repeat(5000);
        let cases = [
            ("good", "localhost", "good"),
            ("lost", "gone.invalid", "lost"),
            ("odd", "a;b", "odd"),
            ("twin", "::1", "GOOD"),
            (&long, "127.0.0.1", &long),
            ("endless", "127.0.0.1", &endless),
            ("a;b", "127.0.0.1", "c"),
        ];
        let apps = cases.iter().zip(10000..).map(|((id, host, name), port)| {
            let task = json!({ "id": format!("t{port}"), "appId": format!("/{id}"), "host": host, "ports": [port + 20000], "state": "TASK_RUNNING" });
            let docker = json!({ "network": "BRIDGE", "portMappings": [{ "containerPort": 80, "servicePort": port }] });
            json!({ "id": format!("/{id}"), "labels": { "subdomain": name }, "container": { "docker": docker }, "portDefinitions": [{ "port": port }], "tasks": [task] })
        });
        let portless = json!({ "id": "/batch", "tasks": [{ "id": "b", "appId": "/batch", "host": "127.0.0.1", "state": "TASK_RUNNING" }] });
        let marathon = fakes::Marathon::recorded(1)?;
        marathon.edit(|all| *all = apps.chain([portless]).collect());
        let mut launch = Launch::dev()
            .hcl(&format!("source \"marathon\" \"m\" {{ urls = [{:?}] }}", marathon.url()));
        let flags =
            nginx_flags(launch.dir(), &format!("include {}/*.inc;", launch.dir().display()))?;
        let nginx = find("nginx").context("not installed")?;
        let names = ["subdomains", "paths", "services"];
        for (name, port) in names.iter().zip(7000..) {
            let keys = format!(
                "source = \"builtin:nginx-{name}\" check = \"{} {flags} -t\" variables = [\"listen={port}\"]",
                nginx.display()
            );
            launch = with_sink(launch, &format!("{name}.inc"), &keys);
        }
        let ports = r#"syntax = "nixy" contents = "{{ range .Apps }}{{ range .PortDefinitions }}{{ .Port }}{{ .Labels }}{{ end }}{{ end }}""#;
        let server = with_sink(launch.clone(), "ports", ports).start()?;
        wait_for_diagnostic(&server, &["host name does not resolve", "gone.invalid"])?;
        let files = names.map(|it| (format!("{it}.inc"), "server 127.0.0.1:30004;")).into_iter();
        files.chain([("ports".into(), "10000map[]")]).try_for_each(|(name, expected)| {
            until(&name, SOON, || {
                let text = std::fs::read_to_string(launch.dir().join(&name)).unwrap_or_default();
                ensure!(
                    text.contains(expected),
                    "{text}{}",
                    server.client().get("/v1/rutter/sinks")?.text()
                );
                Ok(())
            })
        })
    })
}
