//! consul-template, installed from source, writes a file that follows the registry.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use blackbox::expect::contains;
use blackbox::golang;
use blackbox::server::{Launch, Process, Server};
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};
use testkit::scheduled;

const PACKAGE: &str = "github.com/hashicorp/consul-template";
const VERSION: &str = "v0.41.1";

/// Uses all functions for which templates usually query Consul.
const TEMPLATE: &str = r#"{{ range datacenters }}datacenter {{ . }}
{{ end }}{{ range nodes }}node {{ .Node }}
{{ end }}{{ range services }}service {{ .Name }} {{ .Tags | join "," }}
{{ end }}{{ range service "web" }}passing {{ .ID }} {{ .Address }}:{{ .Port }} {{ .Tags | join "," }} {{ .ServiceMeta.slot }}
{{ end }}{{ range service "web|any" }}any {{ .ID }} {{ .Status }}
{{ end }}{{ range service "even.web" }}even {{ .ID }}
{{ end }}{{ range connect "web" }}mesh {{ .ID }}
{{ end }}limit {{ keyOrDefault "app/limit" "none" }}{{ if keyExists "app/flag" }} flagged{{ end }}
{{ range ls "app" }}ls {{ .Key }}={{ .Value }}
{{ end }}{{ range tree "app" }}tree {{ .Key }}={{ .Value }}
{{ end }}"#;

/// A running consul-template and the file that it writes.
struct Template {
    process: Process,
    written: PathBuf,
}

impl Template {
    /// Starts it; the test is skipped if it cannot be installed.
    fn start(server: &Server, text: &str, words: &[&str]) -> Result<Template> {
        let program = golang::installed(PACKAGE, VERSION)?;
        let address = server.http.to_string();
        let launch = Launch::bare(&["-consul-addr", &address, "-log-level=info"]).program(&program);
        let read = launch.dir().join("in.tpl");
        let written = launch.dir().join("out");
        std::fs::write(&read, text)?;
        let pair = format!("{}:{}", read.display(), written.display());
        let process = launch.args(&["-template", &pair]).args(words).spawn()?;
        Ok(Template { process, written })
    }

    fn comes_to(&self, what: &str, expected: &str) -> Result<()> {
        let come = until(what, SOON, || {
            let seen = std::fs::read_to_string(&self.written)?;
            // The other members of a server with two agents.
            let seen = seen.split_inclusive('\n').filter(|line| !line.starts_with("node other"));
            let seen: String = seen.collect();
            ensure!(seen == expected, "\n{seen}instead of\n{expected}");
            Ok(())
        });
        come.with_context(|| format!("its output:\n{}", self.process.output()))
    }
}

/// The registered state, from which the expected file is made.
#[derive(Default)]
struct State {
    /// Instances of `web` with their statuses.
    web: Vec<(usize, &'static str)>,
    keys: Vec<(&'static str, &'static str)>,
}

impl State {
    fn file(&self) -> String {
        let mut lines =
            vec!["datacenter dc1".to_owned(), "node n1".to_owned(), "service consul ".to_owned()];
        let tags = |number: usize| if number.is_multiple_of(2) { "even" } else { "odd" };
        let mut all: Vec<_> = self.web.iter().map(|(number, _)| tags(*number)).collect();
        all.sort_unstable();
        all.dedup();
        if !all.is_empty() {
            lines.push(format!("service web {}", all.join(",")));
        }
        let passing = self.web.iter().filter(|(_, status)| *status == "passing");
        for (n, _) in passing.clone() {
            lines.push(format!("passing web-{n} 10.4.0.{n}:{} {} s{n}", 8000 + n, tags(*n)));
        }
        lines.extend(self.web.iter().map(|(n, status)| format!("any web-{n} {status}")));
        lines.extend(
            passing.filter(|(n, _)| n.is_multiple_of(2)).map(|(n, _)| format!("even web-{n}")),
        );
        let value = |key| self.keys.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
        let flag = value("app/flag").map_or("", |_| " flagged");
        lines.push(format!("limit {}{flag}", value("app/limit").unwrap_or("none")));
        let below = || self.keys.iter().filter_map(|(key, v)| Some((key.strip_prefix("app/")?, v)));
        lines.extend(
            below().filter(|(key, _)| !key.contains('/')).map(|(k, v)| format!("ls {k}={v}")),
        );
        lines.extend(below().map(|(key, value)| format!("tree {key}={value}")));
        lines.join("\n") + "\n"
    }
}

fn instance(number: usize) -> Value {
    json!({ "ID": format!("web-{number}"), "Name": "web", "Address": format!("10.4.0.{number}"),
            "Port": 8000 + number, "Tags": [if number.is_multiple_of(2) { "even" } else { "odd" }],
            "Meta": { "slot": format!("s{number}") },
            "Check": { "CheckID": format!("beat-{number}"), "TTL": "1h", "Status": "passing" } })
}

fn follow(launch: Launch) -> Result<()> {
    let server = launch.start()?;
    let template = Template::start(&server, TEMPLATE, &[])?;
    let mut http = server.client();
    let mut state = State::default();
    template.comes_to("nothing registered", &state.file())?;

    for number in 1..=5 {
        http.register_service(instance(number))?;
        state.web.push((number, "passing"));
        if [2, 5].contains(&number) {
            template.comes_to("scaled up", &state.file())?;
        }
    }
    for (report, status) in [("fail", "critical"), ("warn", "warning"), ("pass", "passing")] {
        http.put_ok(&format!("/v1/agent/check/{report}/beat-2"), "")?;
        state.web[1].1 = status;
        template.comes_to(report, &state.file())?;
    }
    for (key, value) in
        [("app/a/deep", "3"), ("app/flag", "on"), ("app/limit", "10"), ("app/limit", "20")]
    {
        http.put_ok(&format!("/v1/kv/{key}"), value)?;
        state.keys.retain(|(name, _)| *name != key);
        state.keys.push((key, value));
        template.comes_to(key, &state.file())?;
    }
    ensure!(http.delete("/v1/kv/app/?recurse")?.status == 200, "the keys are deleted");
    state.keys.clear();
    template.comes_to("without keys", &state.file())?;
    for number in (2..=5).rev() {
        http.deregister_service(&format!("web-{number}"))?;
        state.web.pop();
    }
    template.comes_to("scaled down", &state.file())?;
    http.deregister_service("web-1")?;
    state.web.clear();
    template.comes_to("the last instance is deregistered", &state.file())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_template_follows_an_agent_in_memory() -> Result<()> {
    follow(Launch::dev())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_template_follows_a_durable_server_and_its_agents() -> Result<()> {
    scheduled::size(1..2, 0..3).try_for_each(|place| follow(Launch::in_trio(place)))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_template_waits_for_its_key_and_is_written_once() -> Result<()> {
    let server = Launch::dev().start()?;
    let text =
        "{{ key \"needed\" }}\n{{ with node }}{{ .Node.Node }} {{ len .Services }}{{ end }}\n";
    let mut template = Template::start(&server, text, &["-once"])?;
    let mut http = server.client();
    until("it runs", SOON, || contains(&template.process.output(), &["(runner) starting"]))?;
    ensure!(!template.written.exists(), "nothing is written before the key is there");
    http.put_ok("/v1/kv/needed", "here")?;
    let status = template.process.wait_end(SOON)?;
    ensure!(status.success(), "{status}: {}", template.process.output());
    template.comes_to("it is written", "here\nn1 1\n")
}

#[test]
#[ignore = "full tier: other programs"]
fn with_deduplication_one_process_queries_and_both_write() -> Result<()> {
    let server = Launch::dev().start()?;
    let text = "{{ range service \"web\" }}{{ .ID }}\n{{ end }}end\n";
    let first = Template::start(&server, text, &["-dedup"])?;
    let second = Template::start(&server, text, &["-dedup"])?;
    let mut http = server.client();
    for (number, expected) in [(1, "web-1\nend\n"), (2, "web-1\nweb-2\nend\n")] {
        http.register_service(instance(number))?;
        for template in [&first, &second] {
            template.comes_to("both write", expected)?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_certificate_and_the_roots_follow_a_rotation() -> Result<()> {
    let server = Launch::dev().start()?;
    let text = "{{ range caRoots }}{{ .RootCertPEM }}{{ end }}{{ with caLeaf \"web\" }}{{ .CertPEM }}{{ end }}";
    let template = Template::start(&server, text, &[])?;
    let mut http = server.client();
    for config in [json!({}), json!({ "Rotate": true })] {
        http.put_ok("/v1/connect/ca/configuration", json!({ "Config": config }).to_string())?;
        let roots = http.get_json("/v1/connect/ca/roots")?["Roots"].take();
        let leaf = http.get_json("/v1/agent/connect/ca/leaf/web")?["CertPEM"].take();
        let all =
            roots.as_array().into_iter().flatten().map(|root| &root["RootCert"]).chain([&leaf]);
        template.comes_to("it is written", &all.filter_map(Value::as_str).collect::<String>())?;
    }
    Ok(())
}
