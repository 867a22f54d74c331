//! The training load for Cloud Map: signed `DiscoverInstances` of 100 instances, and `RegisterInstance` with a DNS query.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use serde_json::{Value, json};

use crate::http::{self, Connection};
use crate::load::{Client, Pool};
use crate::lookup::Resolver;
use crate::process::Server;
use crate::queries;

const CONNECTIONS: u64 = 32;
const INSTANCES: usize = 100;
const REGISTRATIONS: usize = 900;

/// A server with the instances of one service in a namespace.
struct Registry {
    server: Server,
    namespace: Value,
}

/// Discovers and registers instances.
pub fn train(length: Duration) -> Result<()> {
    let registry = filled()?;
    discoverers(&registry.server)?.push(length)?;
    register_and_resolve(&registry)
}

fn names() -> Value {
    json!({ "NamespaceName": "bench.example", "ServiceName": "web" })
}

fn filled() -> Result<Registry> {
    let block = r#"cloud_map { port = -1 access_keys { KEY = "secret" } }"#;
    let server = Server::rutter_with(|_| Ok(vec!["-hcl".to_owned(), block.to_owned()]))?;
    let mut api = Connection::open(server.http_port)?;
    let created = call(&mut api, "CreatePublicDnsNamespace", &json!({ "Name": "bench.example" }))?;
    let namespace =
        call(&mut api, "GetOperation", &created)?["Operation"]["Targets"]["NAMESPACE"].take();
    let web = service(&mut api, &namespace, "web")?;
    for number in 0..INSTANCES {
        call(&mut api, "RegisterInstance", &registration(&web, number))?;
    }

    let found = call(&mut api, "DiscoverInstances", &names())?;
    ensure!(found["Instances"].as_array().map(Vec::len) == Some(INSTANCES), "{found}");
    Ok(Registry { server, namespace })
}

fn register_and_resolve(Registry { server, namespace }: &Registry) -> Result<()> {
    let mut api = Connection::open(server.http_port)?;
    let service = &service(&mut api, namespace, "growing")?;

    let resolver = Resolver::of(server)?;
    for number in 0..REGISTRATIONS {
        let request = signed("RegisterInstance", &registration(service, number))?;
        let name = format!("task-{number}.growing.bench.example");
        let question = queries::question(0, &name, queries::A);

        api.send(&request)?;
        ensure!(
            resolver.ask(&question)? == 1,
            "instance {number} was acknowledged before DNS had it"
        );
    }
    Ok(())
}

fn discoverers(server: &Server) -> Result<Pool<impl Client + use<>>> {
    let request = signed("DiscoverInstances", &names())?;
    let write = move |_, out: &mut Vec<u8>| out.extend_from_slice(&request);
    Pool::open(&[server.http_port], (0..CONNECTIONS).map(|_| http::Pusher::new(write.clone())))
}

fn service(api: &mut Connection, namespace: &Value, name: &str) -> Result<Value> {
    let dns = json!({ "DnsRecords": [{ "Type": "A", "TTL": 10 }, { "Type": "SRV", "TTL": 10 }] });
    let input = json!({ "Name": name, "NamespaceId": namespace, "DnsConfig": dns, "HealthCheckCustomConfig": {} });
    Ok(call(api, "CreateService", &input)?["Service"]["Id"].take())
}

/// An instance with the attributes that ECS writes.
fn registration(service: &Value, number: usize) -> Value {
    json!({ "ServiceId": service, "InstanceId": format!("task-{number}"), "Attributes": {
        "AWS_INSTANCE_IPV4": format!("10.0.{}.{}", number / 250, number % 250 + 1), "AWS_INSTANCE_PORT": "8080",
        "AVAILABILITY_ZONE": "us-east-1a", "REGION": "us-east-1", "ECS_CLUSTER_NAME": "bench",
        "ECS_SERVICE_NAME": "web", "ECS_TASK_DEFINITION_FAMILY": "web",
    }})
}

fn call(api: &mut Connection, operation: &str, input: &Value) -> Result<Value> {
    serde_json::from_slice(api.send(&signed(operation, input)?)?).context(operation.to_owned())
}

/// A whole request with its signature, which is valid for five minutes.
fn signed(operation: &str, input: &Value) -> Result<Vec<u8>> {
    let body = input.to_string();
    let target = format!("Route53AutoNaming_v20170314.{operation}");
    let headers = [
        ("host", "bench"),
        ("content-type", "application/x-amz-json-1.1"),
        ("x-amz-target", &target),
    ];
    let identity = Credentials::new("KEY", "secret", None, None, "bench").into();
    let params = SigningParams::builder().identity(&identity).settings(SigningSettings::default());
    let params =
        params.region("us-east-1").name("servicediscovery").time(SystemTime::now()).build()?;
    let request = SignableRequest::new(
        "POST",
        "/",
        headers.into_iter(),
        SignableBody::Bytes(body.as_bytes()),
    )?;
    let signature = sign(request, &params.into())?.into_parts().0;
    let all = headers.into_iter().chain(signature.headers());
    let head: String = all.map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    Ok(format!("POST / HTTP/1.1\r\n{head}content-length: {}\r\n\r\n{body}", body.len())
        .into_bytes())
}
