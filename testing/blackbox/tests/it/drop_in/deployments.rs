//! All three commands in the states of a deployment that the recordings of Marathon show.

use blackbox::expect::{contains, equals};
use blackbox::wait::{SOON, until, until_true};
use fakes::marathon::recorded::{Recording, Replay};

use super::*;

const EARLY: &str = "2024-01-05T08:00:00.001Z";
const LATE: &str = "2024-01-05T09:00:00.001Z";
const LATEST: &str = "2024-01-05T10:00:00.001Z";

/// The app `/web` in this version. Service port 10000 is the public one.
fn version(version: &str, service_ports: &[u16], tasks: &[Value]) -> Value {
    let ports = Value::from_iter(service_ports.iter().map(|port| json!({ "port": port })));

    json!({
        "id": "/web", "version": version, "portDefinitions": ports, "ports": service_ports, "tasks": tasks,
        "versionInfo": { "lastConfigChangeAt": version, "lastScalingAt": version },
        "labels": { "HAPROXY_GROUP": "external" },
    })
}

fn task(version: &str, ports: &[u16]) -> Value {
    json!({
        "id": format!("web.instance-{}._app.1", ports[0]), "appId": "/web", "host": "127.0.0.1", "ports": ports,
        "state": "TASK_RUNNING", "version": version, "stagedAt": version, "startedAt": version,
    })
}

/// The ports of the servers behind service port 10000 in a configuration, ascending.
fn public_servers(config: &str) -> Vec<u16> {
    let section = config.split("\n\n").map(str::trim_start).find(|section| {
        let title = section.lines().next().unwrap_or_default();
        title.ends_with("10000") && !title.starts_with("frontend")
    });
    let words = section
        .unwrap_or_default()
        .lines()
        .filter(|line| line.starts_with("  server "))
        .flat_map(str::split_whitespace);

    let mut ports: Vec<u16> =
        words.filter_map(|word| Some(word.parse::<SocketAddr>().ok()?.port())).collect();
    ports.sort_unstable();
    ports
}

fn all_commands_serve(site: &Site, expected: &[u16]) -> Result<()> {
    let url = site.marathon.url();

    for command in [
        site.marathon_lb(&["--dry", "--health-check"]),
        site.program("servicerouter.py", &["-m", &url, "--dry"])?,
        site.program("haproxy-marathon-bridge", &[&url])?,
    ] {
        let config = ends(&command, 0)?;
        ensure!(public_servers(&config) == expected, "expected {expected:?}: {config}");
    }
    Ok(())
}

fn comes_to(site: &Site, expected: &[u16]) -> Result<()> {
    until(&format!("the servers {expected:?}"), SOON, || {
        equals(public_servers(&site.config()?), expected)
    })
}

#[test]
fn no_command_publishes_the_admin_port_of_another_version() -> Result<()> {
    // A deployment, and a rollback, whose version is older than the version that it replaces.
    for (replaced, present) in [(EARLY, LATE), (LATE, EARLY)] {
        let site = Site::new(&[version(replaced, &[10001, 10000], &[])])?;
        let tasks = [task(replaced, &[31001, 31002]), task(present, &[31003])];
        site.list(&[version(present, &[10000], &tasks)]);

        all_commands_serve(&site, &[31002, 31003])?;
    }
    Ok(())
}

#[test]
fn no_command_publishes_a_task_that_is_not_ready_or_is_being_killed() -> Result<()> {
    let mut tasks = [task(EARLY, &[31001]), task(EARLY, &[31002]), task(LATE, &[31003])];
    tasks[1]["state"] = json!("TASK_KILLING");
    let mut app = version(LATE, &[10000], &tasks);
    app["deployments"] = json!([{ "id": "1" }]);
    app["readinessChecks"] = json!([{ "name": "ready" }]);
    app["readinessCheckResults"] =
        json!([{ "name": "ready", "taskId": tasks[2]["id"], "ready": false }]);

    let site = Site::new(&[version(EARLY, &[10000], &[])])?;
    site.list(&[app]);

    all_commands_serve(&site, &[31001])
}

#[test]
fn a_replacement_waits_for_its_own_health_result_which_has_no_event() -> Result<()> {
    let with_last_success = |time: &str| {
        let mut tasks = [task(EARLY, &[31001]), task(EARLY, &[31002])];
        tasks[0]["healthCheckResults"] = json!([{ "alive": true, "lastSuccess": LATEST }]);
        tasks[1]["healthCheckResults"] = json!([{ "alive": true, "lastSuccess": time }]);
        tasks[1]["id"] = json!("web.instance-31002._app.2");
        tasks[1]["stagedAt"] = json!(LATE);
        tasks[1]["startedAt"] = json!(LATE);

        let mut app = version(EARLY, &[10000], &tasks);
        app["healthChecks"] = json!([{ "protocol": "HTTP" }]);
        [app]
    };
    let site = Site::new(&with_last_success(EARLY))?;
    let _lb = site.marathon_lb(&["--sse", "--health-check", "--skip-validation"]).spawn()?;
    comes_to(&site, &[31001])?;

    // The start and the opening of the stream explain two reads.
    until_true("a read without a cause", SOON, || site.marathon.http.requests("/v2/apps") > 2)?;
    site.list(&with_last_success(LATEST));

    comes_to(&site, &[31001, 31002])
}

#[test]
fn marathon_lb_checks_a_containers_port_at_its_mapping_and_keeps_the_mode() -> Result<()> {
    let mut app = version(EARLY, &[], &[task(EARLY, &[31001, 31002])]);
    app["networks"] = json!([{ "mode": "container/bridge" }]);
    app["container"]["portMappings"] = json!([
        { "containerPort": 80, "hostPort": 0, "servicePort": 10000 },
        { "containerPort": 8081, "hostPort": 0, "servicePort": 10001 },
    ]);
    app["healthChecks"] = json!([{ "protocol": "MESOS_HTTP", "port": 8081 }]);
    let site = Site::new(std::slice::from_ref(&app))?;
    let server = "127.0.0.1:31001 check inter 60s fall 4 port 31002\n";
    contains(&ends(&site.marathon_lb(&["--dry"]), 0)?, &[server])?;

    app["healthChecks"] = json!([{ "protocol": "MESOS_HTTP", "portIndex": 1 }]);
    app["labels"]["HAPROXY_0_MODE"] = json!("tcp");
    app["labels"]["HAPROXY_0_BACKEND_HEALTHCHECK_PORT_INDEX"] = json!("1");
    site.list(&[app]);
    contains(&ends(&site.marathon_lb(&["--dry"]), 0)?, &[server, "bind *:10000\n  mode tcp\n"])
}

#[test]
fn a_recorded_kill_withdraws_the_task_while_marathon_still_lists_it_as_running() -> Result<()> {
    for (name, mode) in
        [("marathon_lb.py", "--sse"), ("servicerouter.py", "--listening=http://127.0.0.1:0")]
    {
        let marathon = Replay::start(Recording::load("scaling"))?;
        let restart = marathon.time_of("restart");
        marathon.play_to(restart - 1.0);

        let site = Site::new(&[])?;
        let flags = ["-m", &marathon.url(), "--group=*", "--skip-validation", mode];
        let _router = site.program(name, &flags)?.spawn()?;
        until_true("the event stream", SOON, || marathon.events().subscribers() > 0)?;
        comes_to(&site, &[31320, 31336])?;

        marathon.play_to(restart + 2.2);
        comes_to(&site, &[31163, 31254, 31320, 31336])?;

        marathon.play_to(restart + 5.0);
        ensure!(marathon.truth().iter().filter(|task| task.told_to_stop).count() == 2);
        comes_to(&site, &[31163, 31254])?;
    }
    Ok(())
}
