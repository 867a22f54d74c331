//! The events that Marathon reports, and what each of them changes.
//!
//! | event | action |
//! |---|---|
//! | `status_update_event` | the task's state is set, or the task is removed; then its app is read |
//! | `instance_changed_event` | the app is read; a repeated `Running` means that the task is being killed |
//! | `api_post_event` | the app is refreshed with its new definition; if the event lacks that, everything is read |
//! | `instance_health_changed_event`, `health_status_changed_event` | the task's health is set |
//! | `unhealthy_instance_kill_event` (up to 1.3 `unhealthy_task_kill_event`) | the task is being killed |
//! | `unknown_instance_terminated_event` | the task is removed |
//! | `app_terminated_event` | the app is removed |
//! | `pod_created_event`, `pod_updated_event`, `pod_deleted_event` | the pods are read |
//! | `group_change_success` | the apps of the group are read |
//! | `deployment_success`, `deployment_step_success`, `deployment_failed` | the tasks that waited for readiness are ready, or abandoned; their apps are read |
//! | `scheduler_registered_event`, `scheduler_reregistered_event` | everything is read |
//! | any other | none |
//!
//! `event_stream_attached` is ignored: opening our own stream already causes a full read.
//!
//! Source: Marathon, "Event Bus"; `Events.scala`.

use super::types;
use serde::Deserialize;

/// What follows from an event.
#[derive(Debug)]
pub enum Action {
    /// The event does not affect any instance.
    None,
    /// Read everything.
    ReadAll,
    /// The condition or the goal of an instance has changed.
    InstanceChanged {
        /// The app.
        app: String,
        /// The id of the instance.
        id: String,
        /// Its condition now.
        condition: Condition,
    },
    /// A deployment no longer checks the readiness of tasks.
    DeploymentEnded {
        /// The apps for which it has ended.
        apps: Vec<String>,
        /// The version of the tasks that it has started.
        version: String,
        /// Whether they all became ready.
        has_succeeded: bool,
    },
    /// Read the apps of a group.
    ReadGroup(String),
    /// Read all pods.
    ReadPods,
    /// Store the new definition of an app, whose deployment begins.
    Define(Box<types::App>),
    /// Remove an app with its tasks.
    RemoveApp(String),
    /// Store a task's new state.
    Status(Box<Status>),
    /// Set the health of a task.
    Health(HealthChange),
    /// The task is being killed.
    Kill {
        /// The app.
        app: String,
        /// The id of the task or of its instance.
        id: String,
    },
    /// The instance is gone.
    RemoveInstance {
        /// The app.
        app: String,
        /// The id of the instance.
        id: String,
    },
}

/// The condition of an instance, as far as it matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It has got new tasks.
    Provisioned,
    /// Its tasks run.
    Running,
    /// Any other condition.
    Other,
}

/// The new health of an instance.
#[derive(Debug)]
pub struct HealthChange {
    /// The app.
    pub app: String,
    /// The id of the task or of its instance.
    pub id: String,
    /// Whether it is healthy; `None` if there is no result.
    pub is_healthy: Option<bool>,
    /// Whether this is the result of a single check, which the event does not name.
    pub is_of_one_check: bool,
}

/// The new state of a task.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub app_id: String,
    pub task_id: String,
    pub task_status: String,
    pub slave_id: Option<String>,
    pub host: Option<String>,
    pub ip_addresses: Option<Vec<types::Address>>,
    pub ports: Option<Vec<i64>>,
    pub version: Option<String>,
}

/// The fields that are used from events other than `status_update_event`. Each event has only a few of them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Fields {
    app_id: Option<String>,
    run_spec_id: Option<String>,
    instance_id: Option<String>,
    task_id: Option<String>,
    group_id: Option<String>,
    healthy: Option<bool>,
    alive: Option<bool>,
    app_definition: Option<Box<types::App>>,
    condition: Option<String>,
    plan: Option<Plan>,
    current_step: Option<Step>,
}

/// The plan of a deployment.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Plan {
    version: Option<String>,
    steps: Option<Vec<Step>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Step {
    actions: Option<Vec<PlanAction>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PlanAction {
    app: Option<String>,
}

/// Translates an event into an action. `data` is parsed only if the action depends on it.
pub fn action(kind: &str, data: &str) -> Result<Action, serde_json::Error> {
    let fields = || serde_json::from_str::<Fields>(data);
    Ok(match kind {
        "status_update_event" => Action::Status(serde_json::from_str(data)?),
        "scheduler_registered_event" | "scheduler_reregistered_event" => Action::ReadAll,
        "pod_created_event" | "pod_updated_event" | "pod_deleted_event" => Action::ReadPods,
        "instance_changed_event" => {
            let fields = fields()?;
            let condition = match fields.condition.as_deref() {
                Some("Provisioned") => Condition::Provisioned,
                Some("Running") => Condition::Running,
                _ => Condition::Other,
            };
            Action::InstanceChanged { app: fields.app(), id: fields.id(), condition }
        }
        "instance_health_changed_event" | "health_status_changed_event" => {
            let fields = fields()?;
            let app = fields.app();
            let id = fields.id();
            let is_of_one_check = kind == "health_status_changed_event";
            let is_healthy = if is_of_one_check { fields.alive } else { fields.healthy };
            Action::Health(HealthChange { app, id, is_healthy, is_of_one_check })
        }
        "unknown_instance_terminated_event" => {
            let fields = fields()?;
            Action::RemoveInstance { app: fields.app(), id: fields.id() }
        }
        "api_post_event" => fields()?.app_definition.map_or(Action::ReadAll, Action::Define),
        "app_terminated_event" => Action::RemoveApp(fields()?.app()),
        "group_change_success" => Action::ReadGroup(fields()?.group_id.unwrap_or_default()),
        "deployment_success" | "deployment_step_success" | "deployment_failed" => {
            let fields = fields()?;
            let plan = fields.plan.unwrap_or_default();
            let steps = match kind {
                "deployment_step_success" => Vec::from_iter(fields.current_step),
                _ => plan.steps.unwrap_or_default(),
            };
            let actions = steps.into_iter().flat_map(|step| step.actions.unwrap_or_default());

            Action::DeploymentEnded {
                apps: actions.filter_map(|action| action.app).collect(),
                version: plan.version.unwrap_or_default(),
                has_succeeded: kind != "deployment_failed",
            }
        }
        "unhealthy_instance_kill_event" | "unhealthy_task_kill_event" => {
            let fields = fields()?;
            // The instance goes on with another task.
            let id = fields.task_id.clone().unwrap_or_else(|| fields.id());
            Action::Kill { app: fields.app(), id }
        }
        _ => Action::None,
    })
}

impl Fields {
    /// The app. The names of this field and of the id differ between events, and between versions of Marathon.
    fn app(&self) -> String {
        self.run_spec_id.clone().or_else(|| self.app_id.clone()).unwrap_or_default()
    }

    fn id(&self) -> String {
        self.instance_id.clone().or_else(|| self.task_id.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::sse::Parser;
    use super::*;
    use serde_json::Value;

    /// The effect that the fixture expects.
    fn effect(action: &Action) -> &'static str {
        match action {
            // The tasks' own events have reported everything; the read only confirms it.
            Action::DeploymentEnded { .. } => "none",
            Action::None => "none",
            Action::ReadAll => "full resync",
            Action::InstanceChanged { .. } | Action::Define(_) => "refresh app",
            Action::ReadGroup(_) => "refresh app list",
            Action::ReadPods => "refresh pods (ignored by a tasks-only source)",
            Action::RemoveApp(_) => "remove app",
            Action::Health(_) => "set health",
            Action::Kill { .. } => "drain endpoint",
            // Removes an instance that is known, which this one is not.
            Action::RemoveInstance { .. } => "none",
            Action::Status(status) => match &*status.task_status {
                "TASK_RUNNING" => "add-or-update endpoint",
                "TASK_KILLING" => "drain endpoint",
                "TASK_KILLED" | "TASK_FAILED" => "remove endpoint",
                _ => "set phase",
            },
        }
    }

    #[test]
    fn each_event_has_its_action() {
        let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/marathon");
        let expected = std::fs::read(format!("{fixtures}/events-expected.json")).unwrap();
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        let expected = expected["list"].as_array().unwrap();
        let stream = std::fs::read(format!("{fixtures}/events.txt")).unwrap();
        let mut events = Vec::new();
        Parser::default().read(&stream, &mut |event| events.push(event)).unwrap();
        assert_eq!(events.len(), expected.len());
        // The first one comes with the stream, and everything is read when that is opened.
        assert_eq!(events[0].kind, "event_stream_attached");
        for (position, (event, expected)) in events.iter().zip(expected).enumerate().skip(1) {
            let action = action(&event.kind, &event.data).unwrap();
            let number = position + 1;
            assert_eq!(event.kind, expected["event"].as_str().unwrap(), "event {number}");
            // An app is "held" by changing nothing.
            let expected =
                expected["effect"].as_str().unwrap().replace("hold last known state", "none");
            assert_eq!(effect(&action), expected, "event {number}: {event:?}");
        }
    }
}
