//! Two clusters whose tasks have a health check, with a queue. Health has no events, and changes no version.

use super::{APART, REGISTERED, State, System, Task};
use crate::ecs::{CallFault, Ecs, REGION, arn};
use anyhow::Result;
use serde_json::json;

/// The id of the registry of the service [`REGISTERED`].
const REGISTRY: &str = "srv-registered";

/// The port of a stuck deployment.
const NEXT_PORT: u16 = 8081;

pub struct Clusters(Ecs);

impl Clusters {
    pub fn start() -> Result<Clusters> {
        let ecs = Ecs::start(1)?;
        ecs.account().is_public = true;
        ecs.account().service(APART, "awsvpc")["clusterArn"] = json!(arn("cluster/other"));
        Ok(Clusters(ecs))
    }
}

impl System for Clusters {
    fn keys(&self, interval_s: u32) -> String {
        let url = self.0.url();
        format!(
            r#"region = "{REGION}" anonymous = true endpoint = "{url}" queue_url = "{url}/1/events" clusters = ["prod", "other"]
               interval = "{interval_s}s" services_interval = "1h" calls_per_second = 1000
               registries {{ "{REGISTRY}" = ["prod.local/{REGISTERED}"] }}"#
        )
    }

    fn apply(&mut self, tasks: &[Task]) {
        let mut account = self.0.account();
        for task in tasks {
            if !account.services.contains_key(&task.service) {
                let service = account.service(&task.service, "awsvpc");
                if task.service == REGISTERED {
                    let registry = format!(
                        "arn:aws:servicediscovery:{REGION}:123456789012:service/{REGISTRY}"
                    );
                    service["serviceRegistries"] = json!([{ "registryArn": registry, "containerName": "app", "containerPort": 80 }]);
                }

                let definition =
                    account.definitions.entry(format!("{}:1", task.service)).or_default();
                definition["containerDefinitions"][0]["healthCheck"] =
                    json!({ "command": ["CMD", "true"] });
            }
            let cluster = account.services[&task.service]["clusterArn"].clone();
            let address = std::net::Ipv4Addr::from_bits(0x0a01_0001 + task.number).to_string();
            let it = account.task(&task.service, &task.id(), &address);
            it["clusterArn"] = cluster;
            match task.state {
                State::Starting => {}
                State::Ready => {
                    it["healthStatus"] = json!("HEALTHY");
                    it["containers"][0]["healthStatus"] = json!("HEALTHY");
                }
                State::Stopped => {
                    it["lastStatus"] = json!("STOPPED");
                    it["desiredStatus"] = json!("STOPPED");
                    it["version"] = json!(6);
                }
            }
        }
    }

    fn announce(&self, task: &Task) {
        let event = self.0.account().event(&task.id());
        if task.state != State::Ready {
            self.0.account().send(event);
        }
    }

    fn is_followed(&self) -> bool {
        self.0.account().calls_of("ReceiveMessage") > 0
    }

    fn refuse_events(&self) {
        self.0.account().faults.insert("ReceiveMessage", CallFault::Fails);
    }

    fn break_part(&mut self) {
        self.0.http.delay(Box::new(|request| {
            match String::from_utf8_lossy(&request.body).contains(r#""cluster":"other""#) {
                true => Box::pin(std::future::pending()),
                false => Box::pin(async {}),
            }
        }));
    }

    fn hang(&self, hangs: bool) {
        super::hang(&self.0.http, "/", hangs);
    }

    fn begin_stuck_deployment(&mut self, service: &str) {
        let mut account = self.0.account();

        let mut next = account.definitions[&format!("{service}:1")].clone();
        next["taskDefinitionArn"] = json!(arn(&format!("task-definition/{service}:2")));
        next["containerDefinitions"][0]["portMappings"] = json!([{ "containerPort": NEXT_PORT }]);
        account.definitions.insert(format!("{service}:2"), next);

        // ECS describes the registry only as the newest deployment has it.
        let service = account.services.entry(service.to_owned()).or_default();
        if let Some(registry) = service["serviceRegistries"].get_mut(0) {
            registry["containerPort"] = json!(NEXT_PORT);
        }
        service["deployments"] = json!([
            { "id": "ecs-svc/2", "status": "PRIMARY" },
            { "id": "ecs-svc/1", "status": "ACTIVE" },
        ]);
    }

    fn alike(&self) -> Option<[&'static str; 3]> {
        Some(["Api", "API", "api"])
    }
}
