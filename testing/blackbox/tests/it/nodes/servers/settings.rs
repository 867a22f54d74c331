//! The blocks that concern the whole cluster outlive every server, and a rebuild.

use std::fs;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, equals};
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::setup::{Machine, Site, recovery_secret};
use blackbox::stand_in::{Background, response};
use fakes::marathon::Marathon;
use serde_json::{Value, json};

use super::has_voters;
use crate::nodes::saved_token;

const FILE: &str = "config/cluster-settings.hcl";

fn configure(machine: &Machine, text: &str) -> Result<()> {
    fs::create_dir_all(machine.dir().join("config"))?;

    Ok(fs::write(machine.dir().join("config/mine.hcl"), text)?)
}

fn call_cloud_map(server: &Machine, operation: &str, body: &Value) -> Result<Value> {
    let target = format!("X-Amz-Target: Route53AutoNaming_v20170314.{operation}");
    let curl = "curl -sS --noproxy * --aws-sigv4 aws:amz:us-east-1:servicediscovery -u AKIDSHOP:secret-of-shop \
                -H Content-Type:application/x-amz-json-1.1 http://127.0.0.1:8500/";

    let body = body.to_string();
    let words = Vec::from_iter(curl.split(' ').chain(["-H", &target, "-d", &body]));
    Ok(serde_json::from_str(&server.host.run(&words)?)?)
}

/// Registers `web.shop.internal` at 10.0.0.9.
fn fill_cloud_map(server: &Machine) -> Result<()> {
    call_cloud_map(
        server,
        "CreatePrivateDnsNamespace",
        &json!({ "Name": "shop.internal", "Vpc": "vpc-1" }),
    )?;
    let namespace = &call_cloud_map(server, "ListNamespaces", &json!({}))?["Namespaces"][0]["Id"];

    let records = json!({ "DnsRecords": [{ "Type": "A", "TTL": 0 }] });
    let service = json!({ "Name": "web", "NamespaceId": namespace, "DnsConfig": records });
    let service = &call_cloud_map(server, "CreateService", &service)?["Service"]["Id"];

    let instance = json!({ "ServiceId": service, "InstanceId": "a", "Attributes": { "AWS_INSTANCE_IPV4": "10.0.0.9" } });
    contains(&call_cloud_map(server, "RegisterInstance", &instance)?.to_string(), &["OperationId"])
}

fn resolves(machine: &Machine, name: &str, address: &str) -> Result<()> {
    eventually(name, || {
        let found = machine.host.run(&["dig", "+short", "@127.0.0.1", "-p", "8600", name])?;
        contains(&found, &[address])
    })
}

/// Marathon and a receiver of alerts, outside the cluster.
struct Outside {
    marathon: Marathon,
    alerts: Arc<Mutex<String>>,
    address: Ipv4Addr,
    _receiver: Background,
}

impl Outside {
    fn start(address: Ipv4Addr) -> Result<Outside> {
        let alerts = Arc::<Mutex<String>>::default();
        let received = Arc::clone(&alerts);
        let receiver = Background::answering((address, 9093).into(), move |request| {
            *received.lock().expect("no holder panics") += &String::from_utf8_lossy(&request.body);
            response("200 OK", "")
        })?;

        let marathon = Marathon::recorded_at((address, 8080).into(), 0)?;
        Ok(Outside { marathon, alerts, address, _receiver: receiver })
    }

    fn blocks(&self, token: &str) -> String {
        format!(
            r#"cloud_map {{ access_keys {{ AKIDSHOP = "secret-of-shop" }} acl_tokens {{ AKIDSHOP = {token:?} }} }}
               mesos_dns {{ ttl = 0 ip_sources = ["host"] http_port = -1 http_listener = "127.0.0.1" }}
               source "marathon" "main" {{ urls = [{:?}] resync = "5s" token = {token:?} }}
               sink "webhook" "chat" {{ url = "http://{}:9093/" delay = "0s" token = {token:?} }}
               sink "webhook" "local" {{ url = "http://localhost:9093/" services = ["none"] token = {token:?} }}"#,
            self.marathon.url(),
            self.address,
        )
    }

    /// Requires that names resolve, that a new app is read, and that an outage is reported.
    fn is_served(&self, server: &Machine, agent: &Machine, app: &str) -> Result<()> {
        resolves(agent, "web.shop.internal", "10.0.0.9")?;

        self.marathon.edit(|apps| {
            let task = json!({
                "id": format!("{app}.1"), "appId": format!("/{app}"), "host": "10.0.0.8", "ports": [31000],
                "slaveId": "S1", "state": "TASK_RUNNING", "startedAt": "2026-01-01T00:00:00.000Z",
            });
            apps.push(json!({ "id": format!("/{app}"), "instances": 1, "ports": [0], "tasks": [task] }));
        });
        resolves(agent, &format!("{app}.marathon.mesos"), "10.0.0.8")?;

        let service = format!("down-{app}");
        server.rutter(&["services", "register", &format!("-name={service}"), "-port=80"])?;
        let check =
            json!({ "Name": "probe", "ServiceID": service, "TTL": "1s", "Status": "passing" })
                .to_string();
        let token = format!("X-Consul-Token: {}", saved_token(server)?);
        let url = "127.0.0.1:8500/v1/agent/check/register";
        server.host.run(&[
            "curl",
            "-fsS",
            "--noproxy",
            "*",
            "-XPUT",
            "-H",
            &token,
            "-d",
            &check,
            url,
        ])?;

        eventually("the alert", || {
            contains(&self.alerts.lock().expect("no holder panics"), &[&service])
        })
    }
}

#[test]
#[ignore = "full tier: namespaces"]
fn sources_zones_and_alerts_outlive_all_servers_and_a_rebuild() -> Result<()> {
    on_own_machine(&["curl", "dig"], || {
        let site = Site::new()?;
        let outside = Outside::start(site.connect_this_process(100)?)?;
        let mut server = site.first_server()?;
        let secret = recovery_secret(&server.log()).context("no recovery secret")?;

        let token = server.rutter(&[
            "acl",
            "token",
            "create",
            "-policy-name=global-management",
            "-format=json",
        ])?;
        let token: Value = serde_json::from_str(&token)?;
        configure(&server, &outside.blocks(token["SecretID"].as_str().context("no secret")?))?;
        server.init(&[])?;
        fill_cloud_map(&server)?;

        let mut agent = site.machine("a1", 10)?;
        agent.join(&server.rutter(&["invite"])?, &[])?;
        ensure!(!agent.dir().join(FILE).exists(), "a client agent has got the secrets");
        outside.is_served(&server, &agent, "first")?;

        // The third server gets the blocks from the second, which has had no file of the user's.
        for (name, number) in [("s2", 2), ("s3", 3)] {
            let mut next = site.machine(name, number)?;
            next.join(&server.rutter(&["invite", "-server"])?, &[])?;
            next.rutter(&["status", "-ready", "-wait", "-servers=2"])?;
            if number == 2 {
                let left_behind = [
                    "s1: http_listener of mesos_dns",
                    r#"s1: sink "webhook" "local" (url on loopback)"#,
                ];
                contains(&next.log(), &left_behind)?;
            }

            server.rutter(&["reset", "-dir=node", "-force"])?;
            has_voters(&next, &[name])?;
            server = next;
        }
        outside.is_served(&server, &agent, "replaced")?;

        let blocks = fs::read_to_string(server.dir().join(FILE))?;
        fs::write(server.home().join("secret"), secret)?;
        server.rutter(&["snapshot", "save", "last.snap"])?;
        server.kill();
        fs::remove_dir_all(server.dir())?;

        server.init(&["-restore=last.snap", "-secret-file=secret"])?;
        equals(fs::read_to_string(server.dir().join(FILE))?, blocks)?;
        agent.rutter(&["status", "-ready", "-wait"])?;
        outside.is_served(&server, &agent, "rebuilt")
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_server_keeps_its_own_block_and_reports_a_difference_and_a_missing_file() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.machine("s1", 1)?;
    let mut second = site.machine("s2", 2)?;

    // A relative path is in the home directory of each machine.
    let source = r#"source "marathon" "main" { urls = ["http://10.0.0.99"] user = "u" password_file = "password" }"#;
    fs::write(first.home().join("password"), "secret")?;
    configure(&first, &format!("mesos_dns {{ ttl = 5 }}\n{source}"))?;
    configure(&second, "mesos_dns { ttl = 6 }")?;

    first.init(&[])?;
    second.join(&first.rutter(&["invite", "-server"])?, &[])?;
    contains(&second.log(), &["needs its password_file"])?;
    let written = fs::read_to_string(second.dir().join(FILE))?;
    ensure!(written.contains("marathon") && !written.contains("mesos_dns"), "{written}");

    let missing = Finding::wait_for(&first.cli(), "file-missing", &["s2", "password_file"])?;
    missing
        .ends_by("copy that file", || Ok(fs::write(second.home().join("password"), "secret")?))?;

    let difference = Finding::wait_for(&first.cli(), "settings-differ", &["mesos_dns", "in ttl"])?;
    difference.ends_by("the same block", || {
        configure(&second, "mesos_dns { ttl = 5 }")?;
        second.rutter(&["reload"]).map(drop)
    })
}
