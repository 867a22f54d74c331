//! `rutter register-ecs-task` beside a task whose metadata the test serves.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use blackbox::aws::{ACCESS_KEY, CloudMap, SECRET, endpoint, records, with_cloud_map};
use blackbox::server::{Launch, Server};
use blackbox::stand_in::{ANY_PORT, Background, response};
use blackbox::wait::{SOON, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cloud_map::access_keys::{create_key, secured_server};

const ID: &str = "16becc2685584af19fbdf81be062a266";

/// The metadata services of ECS and EC2, with a task that the test changes.
struct Metadata {
    url: String,
    task: Arc<Mutex<Value>>,
}

impl Metadata {
    fn start(mode: &str, ports: Value) -> Result<Metadata> {
        let networks = json!([{ "NetworkMode": mode, "IPv4Addresses": ["172.31.87.2"] }]);
        let task = Arc::new(Mutex::new(json!({
            "Cluster": "arn:aws:ecs:us-east-1:123456789012:cluster/tutorial",
            "TaskARN": format!("arn:aws:ecs:us-east-1:123456789012:task/tutorial/{ID}"),
            "Family": "web", "DesiredStatus": "RUNNING", "AvailabilityZone": "us-east-1a",
            "Containers": [
                { "Name": "app", "Type": "NORMAL", "KnownStatus": "RUNNING", "Networks": networks, "Ports": ports },
                { "Name": "sidecar", "Type": "NORMAL", "KnownStatus": "RUNNING", "Networks": networks },
            ],
        })));

        let served = Arc::clone(&task);
        let server = Background::answering(ANY_PORT, move |request| {
            let has_token = request.header("x-aws-ec2-metadata-token") == "t";
            let task = served.lock().expect("no thread panics");

            let body = match (request.method.as_str(), request.path.as_str()) {
                ("GET", "/v4/abc") => task["Containers"][1].to_string(),
                ("GET", "/v4/abc/task") => task.to_string(),
                ("PUT", "/latest/api/token") => "t".to_owned(),
                ("GET", "/latest/meta-data/local-ipv4") if has_token => "10.0.0.9".to_owned(),
                _ => String::new(),
            };
            response("200 OK", body)
        })?;
        Ok(Metadata { url: format!("http://{}", server.detach()), task })
    }

    fn change(&self, change: impl FnOnce(&mut Value)) {
        change(&mut self.task.lock().expect("no thread panics"));
    }

    /// The command for this task and a server. It has no credentials, and finds EC2's service only here.
    fn sidecar(&self, server: &Server, service: &str) -> Result<Launch> {
        Ok(self.sidecar_of(&endpoint(server)?.to_string(), service))
    }

    fn sidecar_of(&self, servers: &str, service: &str) -> Launch {
        let flags = ["-server", servers, "-service", service, "-interval=100ms"];

        self.beside(Launch::bare(&["register-ecs-task"]).args(&flags))
    }

    /// Gives a command the environment of a container of this task.
    fn beside(&self, launch: Launch) -> Launch {
        launch
            .env("ECS_CONTAINER_METADATA_URI_V4", format!("{}/v4/abc", self.url))
            .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.url)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_ACCESS_KEY_ID", "")
    }
}

/// A server with the service `web.tutorial`, and the id of that.
fn with_service(launch: &Launch) -> Result<(Server, CloudMap, String)> {
    let server = launch.start()?;
    let mut api = CloudMap::of(&server)?;
    let namespace = api.namespace("PrivateDns", "tutorial")?;
    let mut web = records(&["SRV"]);
    web["HealthCheckCustomConfig"] = json!({});
    let id = api.service(&namespace, "web", web)?;
    Ok((server, api, id))
}

/// Waits until the service has exactly these instances, each as `ADDRESS:PORT STATUS`.
fn has(api: &mut CloudMap, expected: &[&str]) -> Result<()> {
    let all = json!({ "NamespaceName": "tutorial", "ServiceName": "web", "HealthStatus": "ALL" });
    until("the instances", SOON, || {
        let found = api.call("DiscoverInstances", all.clone())?["Instances"].take();
        let line = |one: &Value| {
            let ip = &one["Attributes"]["AWS_INSTANCE_IPV4"];
            let port = &one["Attributes"]["AWS_INSTANCE_PORT"];
            format!("{ip}:{port} {}", one["HealthStatus"]).replace('"', "")
        };
        ensure!(
            found.as_array().into_iter().flatten().map(line).eq(expected.iter().copied()),
            "{found}"
        );
        Ok(())
    })
}

#[test]
fn a_task_in_a_vpc_is_registered_with_its_health_until_sigterm() -> Result<()> {
    let (server, mut api, id) = with_service(&with_cloud_map(Launch::dev(), ""))?;
    let metadata = Metadata::start("awsvpc", json!([{ "ContainerPort": 80 }]))?;
    let mut sidecar =
        metadata.sidecar(&server, "web.tutorial")?.args(&["-attribute=stage=prod"]).spawn()?;
    has(&mut api, &["172.31.87.2:80 HEALTHY"])?;
    let instance = json!({ "ServiceId": id, "InstanceId": ID });
    let attributes = api.call("GetInstance", instance.clone())?["Instance"]["Attributes"].take();
    ensure!(
        attributes["ECS_CLUSTER_NAME"] == "tutorial" && attributes["stage"] == "prod",
        "{attributes}"
    );
    metadata.change(|task| task["Containers"][0]["Health"] = json!({ "status": "UNHEALTHY" }));
    has(&mut api, &["172.31.87.2:80 UNHEALTHY"])?;
    api.call("DeregisterInstance", instance)?;
    has(&mut api, &["172.31.87.2:80 UNHEALTHY"])?;
    sidecar.signal(Signal::SIGTERM)?;
    ensure!(sidecar.wait_end(2 * SOON)?.success(), "{}", sidecar.output());
    has(&mut api, &[])
}

#[test]
fn a_task_registers_over_https_with_only_the_variables_of_an_access_key() -> Result<()> {
    let founder = secured_server()?;
    let mut api = CloudMap::with_token(founder.server.http, &founder.token);
    let namespace = api.namespace("PrivateDns", "tutorial")?;
    api.service(&namespace, "web", records(&["SRV"]))?;

    let metadata = Metadata::start("awsvpc", json!([{ "ContainerPort": 80 }]))?;
    let mut launch = metadata.beside(Launch::bare(&["register-ecs-task", "-service=web.tutorial"]));
    for (name, value) in create_key(&founder.operator, &["tutorial"])? {
        launch = launch.env(&name, value);
    }

    let (status, output) = launch.clone().env("AWS_CA_BUNDLE", "missing.pem").run()?;
    ensure!(!status.success() && output.contains("AWS_CA_BUNDLE cannot be used"), "{output}");

    let sidecar = launch.spawn()?;
    has(&mut api, &["172.31.87.2:80 UNKNOWN"]).map_err(|error| error.context(sidecar.output()))
}

#[test]
fn a_task_on_a_bridge_has_the_address_and_port_of_its_host() -> Result<()> {
    let (server, mut api, id) = with_service(&with_cloud_map(Launch::dev(), ""))?;
    let metadata = Metadata::start("bridge", json!([{ "ContainerPort": 80 }]))?;
    let launch = metadata.sidecar(&server, &id)?;
    let file = launch.dir().join("metadata.json");
    let mappings = json!([{ "ContainerPort": 80, "HostPort": 32768 }]);
    let sidecar = launch.clone().env("ECS_CONTAINER_METADATA_FILE", &file).spawn()?;
    sidecar.wait_for_output(&["The address of the host is not known", "set SD_HOST_IP"])?;
    let ready = json!({ "MetadataFileStatus": "READY", "HostPrivateIPv4Address": "10.0.0.7", "PortMappings": mappings });
    std::fs::write(&file, ready.to_string())?;
    has(&mut api, &["10.0.0.7:32768 HEALTHY"])?;
    metadata.change(|task| task["DesiredStatus"] = "STOPPED".into());
    has(&mut api, &[])?;
    drop(sidecar);

    metadata.change(|task| {
        task["DesiredStatus"] = "RUNNING".into();
        task["Containers"][0]["Ports"] = mappings;
    });
    let by_ec2 = launch.clone().env("AWS_EC2_METADATA_DISABLED", "false").spawn()?;
    has(&mut api, &["10.0.0.9:32768 HEALTHY"])?;
    drop(by_ec2);
    let _by_variable = launch.env("SD_HOST_IP", "10.0.0.8").spawn()?;
    has(&mut api, &["10.0.0.8:32768 HEALTHY"])
}

#[test]
fn a_wrong_service_or_key_ends_the_command_and_the_right_key_is_accepted() -> Result<()> {
    let durable = Launch::durable();
    let (open, _, _) = with_service(&with_cloud_map(durable.clone(), ""))?;
    let metadata = Metadata::start("awsvpc", json!([{ "ContainerPort": 80 }]))?;
    let (status, output) = metadata.sidecar(&open, "db.tutorial")?.run()?;
    ensure!(status.code() == Some(1) && output.contains("has no service db.tutorial"), "{output}");
    open.stop()?;
    let server =
        with_cloud_map(durable, &format!("access_keys {{ {ACCESS_KEY} = {SECRET:?} }}")).start()?;
    let unsigned = metadata.sidecar(&server, "web.tutorial")?;
    let (status, output) = unsigned.run()?;
    ensure!(
        status.code() == Some(1) && output.contains("MissingAuthenticationTokenException"),
        "{output}"
    );
    let signed = unsigned
        .env("AWS_ACCESS_KEY_ID", ACCESS_KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET)
        .spawn()?;
    signed
        .wait_for_output(&[&format!("Task {ID} is registered in web.tutorial as HEALTHY")])
        .map(drop)
}

#[test]
fn a_silent_server_is_left_for_the_next_and_a_new_service_gets_the_task_again() -> Result<()> {
    let (server, mut api, id) = with_service(&with_cloud_map(Launch::dev(), ""))?;
    let metadata = Metadata::start("awsvpc", json!([{ "ContainerPort": 80 }]))?;
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let servers = format!("{},{}", silent.local_addr()?, endpoint(&server)?);
    let sidecar = metadata.sidecar_of(&servers, "web.tutorial").spawn()?;
    has(&mut api, &["172.31.87.2:80 HEALTHY"])?;

    let service = api.call("GetService", json!({ "Id": id }))?["Service"].take();
    until("the deletion", SOON, || {
        // The task may be registered again before the second call.
        api.call("DeregisterInstance", json!({ "ServiceId": id, "InstanceId": ID }))?;
        api.call("DeleteService", json!({ "Id": id }))
    })?;
    sidecar.wait_for_output(&["has no service web.tutorial"])?;
    let mut web = records(&["SRV"]);
    web["HealthCheckCustomConfig"] = json!({});
    api.service(service["NamespaceId"].as_str().unwrap_or_default(), "web", web)?;
    has(&mut api, &["172.31.87.2:80 HEALTHY"])
}
