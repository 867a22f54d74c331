//! The stand-in of ECS, with one service that has a registry of Cloud Map.

use std::net::SocketAddr;

use anyhow::Result;
use blackbox::cluster::CLIENT;
use blackbox::tools::run;
use fakes::ecs::{Account, REGION, arn};
use serde_json::{Value, json};

use super::fleet::{CLOUD_ADDRESSES, CLOUD_PORT, Member, Publisher};
use super::labels;
use crate::cast::{Orchestrator, Service};

/// The id of the service's registry.
pub const ECS_REGISTRY: &str = "srv-cart";

const NAME: &str = "cart";

/// The port at which the version of a stuck deployment would listen.
const NEXT_PORT: u16 = 8081;

/// The task of a stuck deployment.
const PENDING_TASK: &str = "pending";

/// An account with the cluster `prod`.
pub struct Ecs(fakes::Ecs);

impl Ecs {
    pub(super) fn start(seed: u64) -> Result<Ecs> {
        run(&["ip", "route", "add", "local", CLOUD_ADDRESSES, "dev", "lo"])?;
        let ecs = fakes::Ecs::start_at(SocketAddr::from((CLIENT, Orchestrator::Ecs.port())), seed)?;

        let mut account = ecs.account();
        account.is_public = true;
        account.service(NAME, "awsvpc")["serviceRegistries"] = registries(CLOUD_PORT);
        define(&mut account, 1, CLOUD_PORT);
        define(&mut account, 2, NEXT_PORT);
        drop(account);

        Ok(Ecs(ecs))
    }

    pub(super) fn publisher(&'static self) -> Publisher {
        let publish = |members: &[Member]| {
            self.list_tasks(members);
            Ok(())
        };

        Publisher { service: Service::Cart, steps: vec![Box::new(publish)] }
    }

    fn list_tasks(&self, members: &[Member]) {
        let id = |member: &Member| format!("task{}", member.number);
        let mut account = self.0.account();

        for member in members {
            let task = account.task(NAME, &id(member), &member.endpoint.ip().to_string());
            let health = if member.is_healthy { "HEALTHY" } else { "UNHEALTHY" };
            task["healthStatus"] = health.into();
            task["containers"][0]["healthStatus"] = health.into();
        }

        for (name, task) in &mut account.tasks {
            if name != PENDING_TASK && !members.iter().any(|member| id(member) == *name) {
                stop(task);
            }
        }
    }

    /// Begins a deployment to another port, whose task never starts. The old tasks keep running at the old port.
    pub fn begin_stuck_deployment(&self) {
        let mut account = self.0.account();

        let service = account.services.entry(NAME.to_owned()).or_default();
        service["serviceRegistries"] = registries(NEXT_PORT);
        service["deployments"] = json!([
            { "id": "ecs-svc/2", "status": "PRIMARY" },
            { "id": "ecs-svc/1", "status": "ACTIVE" },
        ]);

        let task = account.task(NAME, PENDING_TASK, "");
        task["taskDefinitionArn"] = arn(&format!("task-definition/{NAME}:2")).into();
        task["startedBy"] = "ecs-svc/2".into();
        task["lastStatus"] = "PENDING".into();
    }

    pub fn roll_back(&self) {
        let mut account = self.0.account();

        let service = account.services.entry(NAME.to_owned()).or_default();
        service["serviceRegistries"] = registries(CLOUD_PORT);
        service["deployments"] = json!([{ "id": "ecs-svc/1", "status": "PRIMARY" }]);

        stop(account.tasks.entry(PENDING_TASK.to_owned()).or_default());
    }

    pub(super) fn hang(&self, hangs: bool) {
        super::hang(&self.0.http, hangs);
    }
}

fn stop(task: &mut Value) {
    task["lastStatus"] = "STOPPED".into();
    task["desiredStatus"] = "STOPPED".into();
    task["version"] = 6.into();
}

fn registries(port: u16) -> Value {
    let registry = format!("arn:aws:servicediscovery:{REGION}:123456789012:service/{ECS_REGISTRY}");
    json!([{ "registryArn": registry, "containerName": "app", "containerPort": port }])
}

fn define(account: &mut Account, revision: u32, port: u16) {
    let name = format!("{NAME}:{revision}");
    let container = json!({
        "name": "app",
        "essential": true,
        "portMappings": [{ "containerPort": port }],
        "healthCheck": { "command": ["CMD", "true"] },
        "dockerLabels": labels(Service::Cart),
    });
    let definition = json!({
        "taskDefinitionArn": arn(&format!("task-definition/{name}")),
        "family": NAME,
        "revision": revision,
        "networkMode": "awsvpc",
        "containerDefinitions": [container],
    });

    account.definitions.insert(name, definition);
}
