//! The documents that the fake serves, in the form of AWS's responses, and shortcuts that make the usual ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::CallFault;

/// The region of the account.
pub const REGION: &str = "us-east-1";

/// The ARN of a resource of ECS, such as `task/prod/1234`.
pub fn arn(resource: &str) -> String {
    format!("arn:aws:ecs:{REGION}:123456789012:{resource}")
}

/// An account with the cluster `prod`, and those that its services name. Documents are found by the last segment of their ARN.
#[derive(Debug, Default)]
pub struct Account {
    /// The tasks, also those that are being stopped.
    pub tasks: BTreeMap<String, Value>,
    /// The tasks that `ListTasks` wrongly leaves out.
    pub unlisted: BTreeSet<String>,
    /// The services.
    pub services: BTreeMap<String, Value>,
    /// The task definitions, by family and revision.
    pub definitions: BTreeMap<String, Value>,
    /// The container instances.
    pub hosts: BTreeMap<String, Value>,
    /// The private address of each EC2 instance.
    pub machines: BTreeMap<String, String>,
    /// The EC2 instances in a disrupted zone. A call that names one of them fails.
    pub disrupted: BTreeSet<String>,
    /// The targets of all target groups but `empty`: the id, the port and the state.
    pub targets: Vec<(String, u16, &'static str)>,
    /// The services and namespaces of Cloud Map. One with a `ResourceOwner` is shared, and found only by its ARN.
    pub cloud_map: BTreeMap<String, Value>,
    /// The messages in the queue, by their receipt, each with how often it was received.
    pub queue: BTreeMap<usize, (String, u32)>,
    /// The size of pages, if it is smaller than what is requested.
    pub page: Option<usize>,
    /// The faults, by operation.
    pub faults: BTreeMap<&'static str, CallFault>,
    /// The secret of the access key, if it is not the usual one.
    pub secret: Option<&'static str>,
    /// Whether requests without a signature are served.
    pub is_public: bool,
    /// The external id of the role that must be assumed for all calls, if there is one.
    pub role: Option<&'static str>,
    /// The operations that were called, in order.
    pub calls: Vec<String>,
    sent: usize,
}

impl Account {
    /// Adds revision 1 of a family, whose container `app` has these port mappings.
    pub fn define(&mut self, family: &str, network: &str, ports: Value) -> &mut Value {
        let definition = json!({
            "taskDefinitionArn": arn(&format!("task-definition/{family}:1")),
            "family": family, "revision": 1, "networkMode": network, "status": "ACTIVE",
            "containerDefinitions": [{ "name": "app", "image": "httpd:2.4", "essential": true, "portMappings": ports }],
        });
        put(&mut self.definitions, &format!("{family}:1"), definition)
    }

    /// Adds a service, and a family of the same name in this network mode with port 80.
    pub fn service(&mut self, name: &str, network: &str) -> &mut Value {
        self.define(
            name,
            network,
            json!([{ "containerPort": 80, "protocol": "tcp", "name": "http" }]),
        );
        let service = json!({
            "serviceArn": arn(&format!("service/prod/{name}")), "serviceName": name, "status": "ACTIVE",
            "clusterArn": arn("cluster/prod"), "serviceRegistries": [], "loadBalancers": [],
            "deployments": [{ "id": "ecs-svc/1", "status": "PRIMARY" }], "createdAt": 1_795_193_593.2,
        });
        put(&mut self.services, name, service)
    }

    /// Adds a running task of a service on Fargate, with all the members that ECS returns.
    pub fn task(&mut self, service: &str, id: &str, address: &str) -> &mut Value {
        let task_arn = arn(&format!("task/prod/{id}"));
        let attachment = "a844f895-cf11-4705-8bb8-8153a9cb6493";
        let detail = |name: &str, value: &str| json!({ "name": name, "value": value });
        let time = 1_795_193_593.217;
        let attachments = json!([{
            "id": attachment, "type": "ElasticNetworkInterface", "status": "ATTACHED",
            "details": [
                detail("subnetId", "subnet-6f93bc8c33887af07"), detail("networkInterfaceId", "eni-761c28c98151980c4"),
                detail("macAddress", "02:00:00:19:7b:e4"), detail("privateDnsName", "ip.ec2.internal"),
                detail("privateIPv4Address", address),
            ],
        }]);
        let containers = json!([{
            "containerArn": arn(&format!("container/prod/{id}/{attachment}")), "taskArn": task_arn,
            "name": "app", "image": "httpd:2.4", "imageDigest": format!("sha256:{:064}", 0), "cpu": "0",
            "runtimeId": format!("{id}-2531612879"), "lastStatus": "RUNNING", "healthStatus": "UNKNOWN",
            "networkBindings": [], "networkInterfaces": [{ "attachmentId": attachment, "privateIpv4Address": address }],
        }]);
        let task = json!({
            "taskArn": task_arn, "clusterArn": arn("cluster/prod"), "version": 3,
            "taskDefinitionArn": arn(&format!("task-definition/{service}:1")),
            "group": format!("service:{service}"), "startedBy": "ecs-svc/1", "launchType": "FARGATE",
            "lastStatus": "RUNNING", "desiredStatus": "RUNNING", "healthStatus": "UNKNOWN", "connectivity": "CONNECTED",
            "availabilityZone": "us-east-1a", "platformVersion": "1.4.0", "platformFamily": "Linux",
            "cpu": "256", "memory": "512", "enableExecuteCommand": false, "ephemeralStorage": { "sizeInGiB": 20 },
            "createdAt": time, "connectivityAt": time, "pullStartedAt": time, "pullStoppedAt": time, "startedAt": time,
            "attributes": [{ "name": "ecs.cpu-architecture", "value": "x86_64" }], "tags": [],
            "overrides": { "containerOverrides": [{ "name": "app" }], "inferenceAcceleratorOverrides": [] },
            "attachments": attachments, "containers": containers,
        });
        put(&mut self.tasks, id, task)
    }

    /// Adds a running task of a service on a container instance, with these bindings.
    pub fn task_on(&mut self, service: &str, id: &str, host: &str, bindings: Value) -> &mut Value {
        let task = self.task(service, id, "");
        task["containerInstanceArn"] = json!(arn(&format!("container-instance/prod/{host}")));
        task["launchType"] = json!("EC2");
        task["attachments"] = json!([]);
        let container = &mut task["containers"][0];
        container["networkInterfaces"] = json!([]);
        container["networkBindings"] = bindings;
        task
    }

    /// Adds a container instance on the machine with this id.
    pub fn host(&mut self, id: &str, machine: &str) -> &mut Value {
        let host = json!({
            "containerInstanceArn": arn(&format!("container-instance/prod/{id}")), "ec2InstanceId": machine,
            "status": "ACTIVE", "agentConnected": true, "attributes": [{ "name": "ecs.os-type", "value": "linux" }],
        });
        put(&mut self.hosts, id, host)
    }

    /// Adds the services `app-0`, `app-1` and so on, and distributes this number of tasks among them.
    pub fn fill(&mut self, services: usize, tasks: usize) {
        for number in 0..services {
            self.service(&format!("app-{number}"), "awsvpc");
        }
        for number in 0..tasks {
            let address = format!("10.1.{}.{}", number / 250, number % 250 + 1);
            self.task(&format!("app-{}", number % services), &format!("{number:032x}"), &address);
        }
    }

    /// Sets a member of a task and increases its version. Returns the event that ECS would send.
    pub fn change(&mut self, id: &str, member: &str, value: &str) -> Value {
        let task = self.tasks.get_mut(id).expect("the test has added the task");
        task[member] = json!(value);
        task["version"] = json!(task["version"].as_u64().unwrap_or(0) + 1);
        self.event(id)
    }

    /// The event with the present state of a task.
    pub fn event(&self, id: &str) -> Value {
        let mut detail = self.tasks[id].clone();
        if detail["attachments"][0].is_object() {
            detail["attachments"][0]["type"] = json!("eni");
        }
        detail["createdAt"] = json!("2026-11-20T16:53:13.2Z");
        detail.as_object_mut().expect("a task is an object").remove("tags");
        // Health has no events, and is not in those about other changes.
        detail.as_object_mut().expect("a task is an object").remove("healthStatus");
        for container in detail["containers"]
            .as_array_mut()
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            container.remove("healthStatus");
        }
        json!({
            "version": "0", "id": "b2b7", "detail-type": "ECS Task State Change", "source": "aws.ecs",
            "account": "123456789012", "region": REGION, "resources": [detail["taskArn"]], "detail": detail,
        })
    }

    /// Adds a message to the queue.
    pub fn send(&mut self, body: impl ToString) {
        self.sent += 1;
        self.queue.insert(self.sent, (body.to_string(), 0));
    }

    /// How often an operation was called.
    pub fn calls_of(&self, operation: &str) -> usize {
        self.calls.iter().filter(|called| *called == operation).count()
    }

    /// Records a call, and returns its number among those of its operation.
    pub(super) fn count(&mut self, operation: &str) -> usize {
        self.calls.push(operation.to_owned());
        self.calls_of(operation)
    }
}

fn put<'m>(
    documents: &'m mut BTreeMap<String, Value>,
    name: &str,
    document: Value,
) -> &'m mut Value {
    let place = documents.entry(name.to_owned()).or_default();
    *place = document;
    place
}
