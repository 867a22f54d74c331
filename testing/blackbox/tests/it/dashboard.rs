//! The dashboard in `examples/grafana` queries only metrics that exist, and Prometheus accepts its queries.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::addresses::own_loopback;
use blackbox::binary::workspace;
use blackbox::edge::Haproxy;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process, Server};
use blackbox::tools::{dig, require};
use blackbox::wait::until;
use serde_json::Value;

/// For Prometheus to start, scrape and evaluate, on a busy machine.
const EVALUATED: Duration = Duration::from_secs(60);

/// All queries of a dashboard, with their panel's title.
fn queries(file: &str) -> Result<Vec<(String, String)>> {
    let path = workspace().join("examples/grafana").join(file);
    let dashboard: Value = serde_json::from_str(&std::fs::read_to_string(path)?)?;
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().context("panels")? {
        let title = panel["title"].as_str().context("a title")?;
        for target in panel["targets"].as_array().into_iter().flatten() {
            let query = target["expr"].as_str().context("an expression")?;
            queries.push((title.to_owned(), query.to_owned()));
        }
    }
    ensure!(queries.len() > 5, "only {} queries", queries.len());
    Ok(queries)
}

/// A query with Grafana's variables filled in.
fn filled(query: &str) -> String {
    query.replace("$instance", ".*").replace("$route", ".*").replace("$__rate_interval", "10s")
}

/// Causes events of each kind that a panel shows.
fn disturb(server: &Server) -> Result<()> {
    let mut http = server.client();
    for _ in 0..3 {
        http.put_ok("/v1/kv/a", "1")?;
        http.get("/v1/nowhere")?;
        for question in ["web.service.consul A", "nope.service.consul SRV", "consul SOA +tcp"] {
            dig(server.dns, question)?;
        }
    }
    Ok(())
}

/// The names of the metrics in a query, each with the labels that the query uses.
fn names(query: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut names: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let part = |sign: char| sign.is_ascii_alphanumeric() || sign == '_' || sign == ':';
    let grouped: BTreeSet<String> = query
        .split("by (")
        .skip(1)
        .filter_map(|rest| rest.split(')').next())
        .flat_map(|list| list.split(',').map(|label| label.trim().to_owned()))
        .collect();
    for at in query.match_indices("rutter_").map(|(at, _)| at) {
        let end = query[at..].find(|sign| !part(sign)).map_or(query.len(), |end| at + end);
        let labels = names.entry(query[at..end].to_owned()).or_default();
        labels.extend(grouped.iter().cloned());
        let matchers = query[end..].strip_prefix('{').and_then(|rest| rest.split('}').next());
        for matcher in matchers.into_iter().flat_map(|list| list.split("\",")) {
            let label: String = matcher.chars().take_while(|sign| part(*sign)).collect();
            labels.insert(label);
        }
    }
    names
}

/// The labels of all samples, by metric.
fn labels_by_metric(text: &str) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut metrics: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (name, labels) = line.split_once(['{', ' ']).unwrap_or((line, ""));
        let known = metrics.entry(name).or_default();
        known.extend(labels.split("=\"").filter_map(|part| part.rsplit(['"', ',']).next()));
    }
    metrics
}

#[test]
#[ignore = "full tier: other programs"]
fn the_dashboard_uses_existing_metrics_and_labels() -> Result<()> {
    let server = super::metrics::busy()?;
    disturb(&server)?;
    let text = server.client().get("/metrics")?.text();
    let metrics = labels_by_metric(&text);
    // Prometheus adds these when it scrapes.
    let added = ["instance", "job"];
    for (title, query) in queries("rutter.json")? {
        let names = names(&query);
        ensure!(!names.is_empty(), "{title}: {query}");
        for (name, labels) in names {
            let known = metrics.get(name.as_str());
            let known = known.with_context(|| format!("{title}: no {name} in\n{text}"))?;
            let mut unknown = labels.iter().filter(|label| {
                !added.contains(&label.as_str()) && !known.contains(label.as_str())
            });
            ensure!(unknown.next().is_none(), "{title}: {labels:?} of {name}: {known:?}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn each_alert_fires_for_its_fault_and_uses_existing_metrics() -> Result<()> {
    let directory = workspace().join("examples/grafana");
    let manual = std::fs::read_to_string(workspace().join("docs/manual/metrics.md"))?;
    let rules = names(&std::fs::read_to_string(directory.join("alerts.yml"))?);
    for name in rules.keys() {
        ensure!(manual.contains(&format!("`{name}`")), "docs/manual/metrics.md has no {name}");
    }
    require(&["promtool"]);
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules", "alerts-test.yml"]).current_dir(directory);
    blackbox::tools::printed(promtool).map(drop)
}

#[test]
fn names_and_labels_are_found_in_a_query() {
    let query = "sum by (le, route) (rate(rutter_a_bucket{instance=~\"$instance\",code!=\"5,}\"}[5m])) / rutter_b";
    let found = names(query);
    assert_eq!(found.keys().collect::<Vec<_>>(), ["rutter_a_bucket", "rutter_b"]);
    let labels: Vec<&String> = found["rutter_a_bucket"].iter().collect();
    assert_eq!(labels, ["code", "instance", "le", "route"]);
}

/// A Prometheus that scrapes servers, ended when this value is dropped.
struct Prometheus {
    _process: Process,
    at: SocketAddr,
}

impl Prometheus {
    fn start(directory: &Path, servers: &[SocketAddr], path: &str) -> Result<Prometheus> {
        let targets = serde_json::to_string(servers)?;
        let at = TcpListener::bind((own_loopback(), 0))?.local_addr()?;
        let config = directory.join("prometheus.yml");
        let text = format!(
            "global: {{scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}}\n\
             rule_files: ['*.rules']\nscrape_configs:\n- \
             {{job_name: rutter, metrics_path: {path}, static_configs: [{{targets: {targets}}}]}}\n"
        );
        std::fs::write(&config, text)?;

        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", directory.join("data").display()))
            .arg(format!("--web.listen-address={at}"))
            .current_dir(directory);
        Ok(Prometheus { _process: Process::capture(&mut command)?, at })
    }

    /// The samples of an expression now.
    fn query(&self, expression: &str) -> Result<Vec<Value>> {
        let encoded: String = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let answer = Http::new(self.at).get(&format!("/api/v1/query?query={encoded}"))?;
        let json: Value = serde_json::from_str(&answer.text())?;
        ensure!(json["status"] == "success", "{expression}: {json}");
        Ok(json["data"]["result"].as_array().cloned().unwrap_or_default())
    }

    /// Waits until an expression has a sample.
    fn holds(&self, expression: &str) -> Result<()> {
        until(expression, EVALUATED, || {
            ensure!(
                !self.query(expression)?.is_empty(),
                "the alerts are {:?}",
                self.query("ALERTS")?
            );
            Ok(())
        })
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn prometheus_has_data_for_every_panel() -> Result<()> {
    let tools = ["prometheus", "dig"];
    require(&tools);
    let server = super::metrics::busy()?;
    let directory = tempfile::tempdir()?;
    let prometheus = Prometheus::start(directory.path(), &[server.http], "/metrics")?;

    has_data_for("rutter.json", &prometheus, || disturb(&server))
}

#[test]
#[ignore = "full tier: other programs"]
fn prometheus_has_data_for_every_panel_about_routes() -> Result<()> {
    on_own_machine(&["prometheus", "haproxy"], || {
        let haproxy = Haproxy::default();
        let sink = format!(
            r#"sink "haproxy" "edge" {{ groups = ["external"] run_dir = {:?} }}"#,
            haproxy.directory
        );
        let server = Launch::dev().hcl(&sink).start()?;
        let set = server.cli().run(&["route", "set", "shop.example", "web", "-wait=2m"])?;
        ensure!(set.code == 0, "{set:?}");

        let directory = tempfile::tempdir()?;
        let prometheus =
            Prometheus::start(directory.path(), &[server.http], "/v1/rutter/service-metrics")?;
        let mut visitor = Http::new(SocketAddr::from(([127, 0, 0, 1], 80))).host("shop.example");

        has_data_for("routes.json", &prometheus, || visitor.get("/").map(drop))
    })
}

/// Repeats `disturb` until each query of a dashboard gives a number.
fn has_data_for(
    file: &str,
    prometheus: &Prometheus,
    mut disturb: impl FnMut() -> Result<()>,
) -> Result<()> {
    let mut left = queries(file)?;
    until("data for every query", EVALUATED, || {
        disturb()?;
        let mut empty = Vec::new();
        for (title, query) in std::mem::take(&mut left) {
            let drawn = prometheus.query(&filled(&query));
            let number = |sample: &Value| sample["value"][1].as_str() != Some("NaN");
            if !drawn.as_ref().is_ok_and(|samples| samples.iter().any(number)) {
                empty.push((title, query, drawn));
            }
        }
        let left_queries = format!("{empty:#?}");
        left = empty.into_iter().map(|(title, query, _)| (title, query)).collect();
        ensure!(left.is_empty(), "no data yet:\n{left_queries}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn alerts_on_the_names_of_consul_fire_when_a_server_is_killed() -> Result<()> {
    require(&["prometheus"]);
    let [leader, one, _other] = blackbox::cluster::three_on_loopback()?;
    let directory = tempfile::tempdir()?;
    let rules = [
        ("Unhealthy", "consul_autopilot_healthy == 0"),
        ("NoTolerance", "consul_autopilot_failure_tolerance < 1"),
        ("Election", "increase(consul_raft_state_candidate[10s]) > 0"),
    ];
    let listed = rules.map(|(name, rule)| serde_json::json!({ "alert": name, "expr": rule }));
    std::fs::write(
        directory.path().join("consul.rules"),
        serde_json::json!({ "groups": [{ "name": "consul", "rules": listed }] }).to_string(),
    )?;
    let prometheus = Prometheus::start(directory.path(), &[one.http], "/v1/agent/metrics")?;
    prometheus.holds(
        "consul_autopilot_failure_tolerance == 1 unless on() count_over_time(ALERTS[10s])",
    )?;
    leader.kill()?;
    prometheus.holds("count(count_over_time(ALERTS{alertstate='firing'}[10s])) == 3")
}

#[test]
#[ignore = "full tier: other programs"]
fn the_shipped_alerts_fire_for_each_server_that_dies_and_after_the_last() -> Result<()> {
    require(&["prometheus"]);
    let servers = blackbox::cluster::three_on_loopback()?;

    // The rules are the shipped ones, but they do not wait for minutes.
    let directory = tempfile::tempdir()?;
    let rules = std::fs::read_to_string(workspace().join("examples/grafana/alerts.yml"))?;
    let at_once =
        Vec::from_iter(rules.lines().filter(|line| !line.trim_start().starts_with("for:")));
    std::fs::write(directory.path().join("shipped.rules"), at_once.join("\n"))?;

    let targets = servers.each_ref().map(|server| server.http);
    let prometheus = Prometheus::start(directory.path(), &targets, "/metrics")?;
    let firing = |labels: &str| format!("ALERTS{{alertstate='firing',{labels}}}");
    prometheus.holds("count(rutter_leader) == 3 unless on() ALERTS{severity='critical'}")?;

    let [first, second, third] = servers;
    first.kill()?;
    prometheus.holds(&firing(&format!("alertname='RutterNodeDown',instance='{}'", targets[0])))?;
    prometheus.holds(&firing("alertname='RutterProblem',kind='server-down'"))?;

    second.kill()?;
    prometheus.holds(&firing("alertname='RutterProblem',kind='no-leader'"))?;

    third.kill()?;
    prometheus.holds(&firing("alertname='RutterServersGone'"))?;
    prometheus.holds(&format!("count({}) == 3", firing("alertname='RutterNodeDown'")))
}
