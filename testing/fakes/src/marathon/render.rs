//! Marathon's responses and events for a live cluster, and the responses that are derived from a list of apps.

use serde_json::{Value, json};

use super::definition::ports;
use crate::cluster::{App, Change, Deployment, Health, Task, World};

/// An app as `/v2/apps` has it, with its tasks.
pub(crate) fn app(world: &World, app: &App) -> Value {
    let mut shown = app.definition.clone();
    let count = |of: &dyn Fn(&Task) -> bool| app.tasks.iter().filter(|task| of(task)).count();
    let alive = |task: &Task| !task.health.is_empty() && task.health.iter().all(|h| h.alive);
    shown["tasksStaged"] = json!(count(&|task| task.state == "TASK_STAGING"));
    shown["tasksRunning"] = json!(count(&|task| task.state == "TASK_RUNNING"));
    shown["tasksHealthy"] = json!(count(&alive));
    shown["tasksUnhealthy"] = json!(count(&|task| !task.health.is_empty() && !alive(task)));
    shown["deployments"] = app.deployment.iter().map(|id| json!({ "id": id })).collect();
    shown["tasks"] = app.tasks.iter().chain(&app.fallen).map(|one| task(world, one)).collect();
    shown
}

fn task(world: &World, task: &Task) -> Value {
    let agent = &world.agents[task.agent];
    let service = ports(&task.definition).into_iter().map(|port| port.service);
    let addresses = [json!({ "ipAddress": task.container, "protocol": "IPv4" })];
    let mut shown = json!({
        "ipAddresses": if task.started.is_some() { &addresses[..] } else { &[] },
        "stagedAt": format!("{:.3}", task.staged),
        "state": task.state,
        "ports": task.ports,
        "version": task.version,
        "id": task.id,
        "appId": task.app,
        "slaveId": agent.id,
        "host": agent.at.host,
        "servicePorts": service.collect::<Vec<_>>(),
    });
    if let Some(started) = task.started {
        shown["startedAt"] = json!(format!("{started:.3}"));
    }
    shown["healthCheckResults"] =
        task.listed_health().iter().map(|one| health(task, one)).collect();
    shown
}

fn health(task: &Task, health: &Health) -> Value {
    let since = format!("{:.3}", health.since);
    let instance = instance(&task.id);
    if health.alive {
        return json!({
            "alive": true, "consecutiveFailures": 0, "firstSuccess": since, "lastSuccess": since,
            "instanceId": instance,
        });
    }
    json!({
        "alive": false, "consecutiveFailures": 1, "lastFailure": since,
        "lastFailureCause": health.cause, "instanceId": instance,
    })
}

/// The instance of a task: `redis.instance-UUID` of `redis.instance-UUID._app.1`.
fn instance(task: &str) -> &str {
    task.split_once("._app").map_or(task, |(instance, _)| instance)
}

/// `/v2/tasks` as text: a line for each app and service port, with a tab after every element.
pub fn text(apps: &[Value]) -> String {
    let mut lines = Vec::new();
    for app in apps {
        let id = app["id"].as_str().unwrap_or_default().trim_start_matches('/').replace('/', "_");
        let tasks = app["tasks"].as_array().into_iter().flatten();
        let running: Vec<&Value> = tasks.filter(|task| task["state"] == "TASK_RUNNING").collect();
        for (index, port) in ports(app).iter().enumerate() {
            let host = |task: &&Value| {
                let host = task["host"].as_str().unwrap_or_default();
                format!("{host}:{}\t", task["ports"][index].as_u64().unwrap_or(0))
            };
            let mut hosts: Vec<String> = running.iter().map(host).collect();
            hosts.sort();
            lines.push(format!("{id}\t{}\t{}\n", port.service, hosts.concat()));
        }
    }
    lines.concat()
}

/// `/v2/groups`: apps without their tasks, nested by their ids.
pub fn groups(apps: &[Value], version: &Value) -> Value {
    group("/", apps, version)
}

fn group(id: &str, apps: &[Value], version: &Value) -> Value {
    let prefix = if id == "/" { id.to_owned() } else { format!("{id}/") };
    let mut own = Vec::new();
    let mut inner = Vec::<(&str, Vec<Value>)>::new();
    for app in apps {
        let rest = app["id"].as_str().and_then(|app| app.strip_prefix(&prefix));
        match rest.unwrap_or_default().split_once('/') {
            None => own.push(without(app, &["deployments", "tasks"])),
            Some((name, _)) => match inner.iter_mut().find(|(of, _)| *of == name) {
                Some((_, apps)) => apps.push(app.clone()),
                None => inner.push((name, vec![app.clone()])),
            },
        }
    }
    let groups = inner.iter().map(|(name, apps)| group(&format!("{prefix}{name}"), apps, version));
    json!({
        "id": id, "apps": own, "dependencies": [], "groups": groups.collect::<Vec<_>>(),
        "pods": [], "version": version,
    })
}

/// An app without the fields whose names begin with one of these prefixes.
pub fn without(app: &Value, prefixes: &[&str]) -> Value {
    let fields = app.as_object().into_iter().flatten();
    let fields = fields.filter(|(name, _)| !prefixes.iter().any(|prefix| name.starts_with(prefix)));
    Value::Object(fields.map(|(name, value)| (name.clone(), value.clone())).collect())
}

/// The events that `/v2/events` sends for a change.
pub(crate) fn events(world: &World, change: &Change<'_>) -> Vec<Value> {
    match change {
        Change::Defined(Deployment { app, posted }) => {
            let mut events = Vec::from_iter(posted.map(|posted| api_post(app, posted)));
            events.push(json!({
                "eventType": "group_change_success", "groupId": "/",
                "version": app.definition["version"],
            }));
            events.push(deployment("deployment_info", app));
            events
        }
        // A new goal is announced by repeating the condition.
        Change::Placed(task) | Change::Decommissioned(task) => vec![instance_changed(world, task)],
        Change::State(task) => vec![status_update(world, task), instance_changed(world, task)],
        Change::Health(task) => health_events(world, task),
        Change::Deployed(app) => vec![deployment("deployment_success", app)],
        Change::Deleted(app) => {
            vec![json!({ "eventType": "app_terminated_event", "appId": app.id })]
        }
    }
}

/// The event has the port 0 wherever the client has left the choice of a service port to Marathon.
fn api_post(app: &App, posted: &Value) -> Value {
    let mut definition = app.definition.clone();

    for (given, stored, field) in [
        ("/portDefinitions", "/portDefinitions", "port"),
        ("/container/portMappings", "/container/portMappings", "servicePort"),
        ("/container/docker/portMappings", "/container/portMappings", "servicePort"),
    ] {
        let given = posted.pointer(given).and_then(Value::as_array).into_iter().flatten();
        let stored = definition.pointer_mut(stored).and_then(Value::as_array_mut);
        for (given, stored) in given.zip(stored.into_iter().flatten()) {
            stored[field] = json!(given[field].as_u64().unwrap_or(0));
        }
    }

    json!({
        "eventType": "api_post_event", "clientIp": "127.0.0.1",
        "uri": format!("/v2/apps/{}", app.id), "appDefinition": definition,
    })
}

fn health_events(world: &World, task: &Task) -> Vec<Value> {
    let alive = task.health.iter().all(|health| health.alive);
    let instance = instance(&task.id);
    let of_instance = json!({
        "eventType": "instance_health_changed_event", "instanceId": instance,
        "runSpecId": task.app, "healthy": alive, "runSpecVersion": task.version,
    });
    let mut events = Vec::new();

    // For Marathon, a result that equals the inherited one is no change.
    if task.inherited.iter().map(|health| health.alive).min() != Some(alive) {
        events.push(json!({
            "eventType": "health_status_changed_event", "appId": task.app,
            "instanceId": instance, "version": task.version, "alive": alive,
        }));
        events.push(of_instance.clone());
    }
    if crate::mesos::state::is_checked_by_mesos(task) {
        events.extend([status_update(world, task), of_instance]);
    }
    events
}

fn deployment(event: &str, app: &App) -> Value {
    let steps = json!([{ "actions": [{ "action": "ScaleApplication", "app": app.id }] }]);
    let plan = json!({
        "id": app.deployment, "steps": steps, "version": app.definition["version"],
    });
    json!({ "eventType": event, "id": app.deployment, "plan": plan, "currentStep": steps[0] })
}

fn status_update(world: &World, task: &Task) -> Value {
    let agent = &world.agents[task.agent];
    json!({
        "eventType": "status_update_event", "slaveId": agent.id, "taskId": task.id,
        "taskStatus": task.state, "message": "", "appId": task.app, "host": agent.at.host,
        "ipAddresses": [{ "ipAddress": task.container, "protocol": "IPv4" }],
        "ports": task.ports, "version": task.version,
    })
}

fn instance_changed(world: &World, task: &Task) -> Value {
    let agent = &world.agents[task.agent];
    let state = task.state.trim_start_matches("TASK_").to_lowercase();
    let condition = match task.state {
        "TASK_STAGING" => "Provisioned".to_owned(),
        _ => state[..1].to_uppercase() + &state[1..],
    };
    json!({
        "eventType": "instance_changed_event", "instanceId": instance(&task.id),
        "condition": condition, "runSpecId": task.app, "agentId": agent.id,
        "host": agent.at.host, "runSpecVersion": task.version,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn texts_and_groups_of_the_recorded_apps_are_the_recorded_ones() {
        let recorded = fixtures::json("marathon/apps.json");
        let apps = recorded["apps"].as_array().unwrap();
        assert_eq!(text(apps).as_bytes(), fixtures::bytes("marathon/tasks.txt"));
        let expected = fixtures::json("marathon/groups.json");
        assert_eq!(groups(apps, &expected["version"]), expected);
    }
}
