//! `source "ecs"` with the fake ECS: tasks become DNS records. `docs/protocols/ecs.md` lists these tests.

mod access;
mod balancing;
mod events;
mod faults;
mod mapping;
mod moto;
mod sizes;

use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::wait::until_at_ease;
use fakes::Ecs;
use fakes::ecs::{ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY};
use serde_json::{Value, json};

/// Long enough for the source's retries and for large polls of a debug build, on a busy machine too.
const LONG: Duration = Duration::from_secs(180);

/// The keys of a source that notices changes at once.
const QUICK: &str = r#"interval = "100ms" services_interval = "100ms" calls_per_second = 1000"#;

fn wait<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, LONG, Duration::from_millis(50), probe)
}

/// Adds a source with these keys. All its calls go to `endpoint`, whatever the environment of the test has.
fn with_source(launch: Launch, endpoint: &str, keys: &str) -> Launch {
    let [config, credentials] =
        ["aws-config", "aws-credentials"].map(|name| launch.dir().join(name));
    launch
        .hcl(&format!(r#"source "ecs" "prod" {{ {keys} }}"#))
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_ENDPOINT_URL", endpoint)
        .env("AWS_REGION", REGION)
        .env("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID)
        .env("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY)
        .env("AWS_CONFIG_FILE", config)
        .env("AWS_SHARED_CREDENTIALS_FILE", credentials)
        .env("NO_PROXY", "127.0.0.1")
}

/// A server in memory whose source reads the fake quickly, with these keys in addition.
fn start(ecs: &Ecs, keys: &str) -> Result<Server> {
    with_source(Launch::dev(), &ecs.url(), &format!("{QUICK} {keys}")).start()
}

/// A fake with the service `web`, whose tasks `t1`, `t2` … have the addresses 10.0.0.1, 10.0.0.2 …
fn web(tasks: usize) -> Result<Ecs> {
    let ecs = Ecs::start(1)?;
    ecs.account().service("web", "awsvpc");
    for number in 1..=tasks {
        ecs.account().task("web", &format!("t{number}"), &format!("10.0.0.{number}"));
    }
    Ok(ecs)
}

/// The data of the records for a question such as `web.prod.local A`, sorted.
fn answers(server: &Server, question: &str) -> Result<Vec<String>> {
    let records = server.dig(question)?.answer;
    let mut data: Vec<String> =
        records.iter().filter_map(|one| Some(one.splitn(5, ' ').nth(4)?.to_owned())).collect();
    data.sort();
    Ok(data)
}

/// Waits until a question has exactly these answers.
fn resolves(server: &Server, question: &str, expected: &[&str]) -> Result<()> {
    wait(question, || {
        let found = answers(server, question)?;
        ensure!(
            found == expected,
            "{found:?} instead of {expected:?}; the source: {}",
            report(server)?
        );
        Ok(())
    })
}

/// Waits until the service `web` has the addresses of the tasks with these numbers.
fn web_has(server: &Server, tasks: &[u8]) -> Result<()> {
    let addresses: Vec<String> = tasks.iter().map(|number| format!("10.0.0.{number}")).collect();
    resolves(server, "web.prod.local A", &addresses.iter().map(String::as_str).collect::<Vec<_>>())
}

fn report(server: &Server) -> Result<Value> {
    Ok(server.client().get_json("/v1/rutter/sources")?[0].clone())
}

/// Waits until a member of the source's report has a value.
fn reports(server: &Server, member: &str, value: impl Into<Value> + Copy) -> Result<()> {
    wait(member, || {
        let report = report(server)?;
        ensure!(report[member] == value.into(), "{report}");
        Ok(())
    })
}

/// Waits until the source's report contains all these texts.
fn wait_for_diagnostic(server: &Server, texts: &[&str]) -> Result<()> {
    wait("a diagnostic", || {
        let report = report(server)?.to_string();
        ensure!(texts.iter().all(|text| report.contains(text)), "{texts:?} is not in {report}");
        Ok(())
    })
}

/// Waits until an operation was called so many more times.
fn more_calls(ecs: &Ecs, operation: &str, count: usize) -> Result<()> {
    let before = ecs.account().calls_of(operation);
    wait(operation, || {
        ensure!(ecs.account().calls_of(operation) >= before + count, "too few calls");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn each_network_mode_has_its_address_and_its_port() -> Result<()> {
    let ecs = web(1)?;
    {
        let mut account = ecs.account();
        let binding = |host: u16| json!([{ "bindIP": "0.0.0.0", "containerPort": 80, "hostPort": host, "protocol": "tcp" }]);
        account.host("h1", "i-1");
        account.machines.insert("i-1".into(), "10.9.0.1".into());
        account.host("far", "mi-1")["attributes"][0] =
            json!({ "name": "sd.ip", "value": "192.168.7.7" });
        account.host("lost", "mi-2");
        for (service, network) in
            [("bridge", "bridge"), ("host", "host"), ("anywhere", "bridge"), ("quiet", "none")]
        {
            account.service(service, network);
        }
        account.task_on("bridge", "b1", "h1", binding(32768));
        account.task_on("bridge", "b2", "h1", binding(32769));
        account.task_on("host", "o1", "h1", binding(80));
        account.task_on("quiet", "q1", "h1", json!([]));
        account.task_on("anywhere", "a1", "far", binding(32770))["launchType"] = json!("EXTERNAL");
        account.task_on("anywhere", "a2", "lost", binding(32771))["launchType"] = json!("EXTERNAL");
        account.service("range", "bridge");
        let labels = json!({ "discovery.service": "range", "discovery.port": "8004" });
        let range =
            account.define("range", "bridge", json!([{ "containerPortRange": "8000-8010" }]));
        range["containerDefinitions"][0]["dockerLabels"] = labels;
        account.task_on(
            "range",
            "r1",
            "h1",
            json!([{ "containerPortRange": "8000-8010", "hostPortRange": "40000-40010" }]),
        );
        account.service("dual", "awsvpc");
        account.task("dual", "d1", "10.0.1.1")["containers"][0]["networkInterfaces"][0]["ipv6Address"] =
            json!("fd00::1");
    }
    let server = start(&ecs, "")?;
    resolves(&server, "web.prod.local SRV", &["1 1 80 t1.web.prod.local."])?;
    resolves(&server, "t1.web.prod.local A", &["10.0.0.1"])?;
    resolves(
        &server,
        "bridge.prod.local SRV",
        &["1 1 32768 b1.bridge.prod.local.", "1 1 32769 b2.bridge.prod.local."],
    )?;
    resolves(&server, "b2.bridge.prod.local A", &["10.9.0.1"])?;
    resolves(&server, "host.prod.local SRV", &["1 1 80 o1.host.prod.local."])?;
    resolves(&server, "host.prod.local A", &["10.9.0.1"])?;
    resolves(&server, "range.prod.local SRV", &["1 1 40004 r1.range.prod.local."])?;
    resolves(&server, "anywhere.prod.local SRV", &["1 1 32770 a1.anywhere.prod.local."])?;
    resolves(&server, "a1.anywhere.prod.local A", &["192.168.7.7"])?;
    resolves(&server, "dual.prod.local AAAA", &["fd00::1"])?;
    ensure!(server.dig("quiet.prod.local A")?.status == "NXDOMAIN");
    wait_for_diagnostic(&server, &["task has no address", "container instance lost", "sd.ip"])?;

    let instance = server.client().get_json("/v1/catalog/service/host")?[0].take();
    ensure!(
        instance["ServiceAddress"] == "10.9.0.1" && instance["ServicePort"] == 80,
        "{instance}"
    );
    ensure!(instance["ServiceMeta"]["EC2_INSTANCE_ID"] == "i-1", "{instance}");
    more_calls(&ecs, "ListTasks", 3)?;
    let calls =
        ["DescribeTaskDefinition", "DescribeInstances"].map(|it| ecs.account().calls_of(it));
    ensure!(calls == [7, 1], "definitions and machines are read once: {calls:?}");
    ecs.account().host("h1", "i-1")["status"] = json!("DRAINING");
    wait("the host's new status", || {
        contains(&server.client().get("/v1/rutter/why/host")?.text(), &["draining"])
    })
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_task_is_served_from_when_it_runs_until_ecs_decides_to_stop_it() -> Result<()> {
    let ecs = web(3)?;
    ecs.account().change("t3", "lastStatus", "PENDING");
    let server = start(&ecs, "")?;
    web_has(&server, &[1, 2])?;
    ecs.account().change("t3", "lastStatus", "RUNNING");
    web_has(&server, &[1, 2, 3])?;
    ecs.account().change("t1", "desiredStatus", "STOPPED");
    web_has(&server, &[2, 3])?;
    reports(&server, "InCatalog", 2)
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn unhealthy_tasks_are_served_only_if_all_are_unhealthy() -> Result<()> {
    let ecs = web(3)?;
    let server = start(&ecs, "")?;
    web_has(&server, &[1, 2, 3])?;
    ecs.account().change("t2", "healthStatus", "UNHEALTHY");
    web_has(&server, &[1, 3])?;
    for id in ["t1", "t3"] {
        ecs.account().change(id, "healthStatus", "UNHEALTHY");
    }
    web_has(&server, &[1, 2, 3])?;
    ecs.account().change("t2", "healthStatus", "HEALTHY");
    web_has(&server, &[2])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_task_with_a_health_check_is_served_after_its_first_result() -> Result<()> {
    let ecs = web(2)?;
    let check = json!({ "command": ["CMD", "true"] });
    ecs.account().definitions.entry("web:1".into()).or_default()["containerDefinitions"][0]["healthCheck"] =
        check;
    ecs.account().change("t1", "healthStatus", "HEALTHY");
    let server = start(&ecs, "")?;
    web_has(&server, &[1])?;
    ecs.account().tasks.entry("t2".into()).or_default()["containers"][0]["healthStatus"] =
        json!("HEALTHY");
    web_has(&server, &[1, 2])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_target_counts_in_the_alternate_group_and_from_its_first_result() -> Result<()> {
    let ecs = web(3)?;
    ecs.account().service("web", "awsvpc")["loadBalancers"] = json!([{
        "targetGroupArn": "tg/empty", "containerName": "app", "containerPort": 80,
        "advancedConfiguration": { "alternateTargetGroupArn": "tg/green" },
    }]);
    ecs.account().targets =
        vec![("10.0.0.2".into(), 80, "initial"), ("10.0.0.3".into(), 80, "unhealthy")];
    let server = start(&ecs, r#"target_health = true interval = "1h""#)?;
    web_has(&server, &[1])?;
    ecs.account().targets[0].2 = "healthy";
    web_has(&server, &[1, 2])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_registry_of_another_account_is_found_by_its_arn() -> Result<()> {
    let ecs = web(1)?;
    let owner = "210987654321";
    let arn = format!("arn:aws:servicediscovery:us-east-1:{owner}:service/srv-1");
    ecs.account().service("web", "awsvpc")["serviceRegistries"] = json!([{ "registryArn": arn }]);
    let records = json!({ "DnsRecords": [{ "Type": "A", "TTL": 5 }] });
    let service = json!({ "Name": "api", "ResourceOwner": owner, "NamespaceId": "ns-1", "DnsConfig": records });
    ecs.account().cloud_map = [
        ("srv-1".into(), service),
        ("ns-1".into(), json!({ "Name": "shared", "ResourceOwner": owner })),
    ]
    .into();
    resolves(&start(&ecs, "read_cloud_map = true")?, "api.shared A", &["10.0.0.1"])
}
