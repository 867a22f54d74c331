//! The `aws` command, boto3 and the SDK for JavaScript, with signatures that the server verifies.

use anyhow::{Result, ensure};
use blackbox::aws::{ACCESS_KEY, Clients, SECRET, endpoint, text};
use blackbox::binary::workspace;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed, require};
use serde_json::json;

use super::start;

/// A server that verifies signatures, and the clients.
fn strict() -> Result<(Server, Clients)> {
    let keys = format!(
        "access_keys {{\n{ACCESS_KEY} = {SECRET:?}\nVALID = [\"s\", \"t\", \"2999-01-01T00:00:00Z\"]\n\
         EXPIRED = [\"s\", \"t\", \"2020-01-01T00:00:00Z\"]\n}}"
    );
    let (server, _) = start(&keys)?;
    let clients = Clients::of(endpoint(&server)?);
    Ok((server, clients))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_command_prints_an_operation_with_the_keys_and_ids_of_aws() -> Result<()> {
    let (_server, clients) = strict()?;
    let created = clients.aws("servicediscovery create-public-dns-namespace --name Phoenix-Test-Public-Service-Discovery.com")?;
    let id = text(&created["OperationId"])?;
    ensure!(created == json!({ "OperationId": id }), "{created}");
    let operation =
        clients.aws(&format!("servicediscovery get-operation --operation-id {id}"))?["Operation"]
            .take();
    let namespace = text(&operation["Targets"]["NAMESPACE"])?;
    let date = &operation["CreateDate"];
    let expected = json!({
        "Id": id, "Type": "CREATE_NAMESPACE", "Status": "SUCCESS", "CreateDate": date, "UpdateDate": date,
        "Targets": { "NAMESPACE": namespace },
    });
    ensure!(operation == expected, "{operation}");
    let is_base32 = |text: &str, length| {
        text.len() == length && text.bytes().all(|b| matches!(b, b'a'..=b'z' | b'2'..=b'7'))
    };
    let (target, time) = id.split_once('-').unwrap_or_default();
    ensure!(
        is_base32(target, 32)
            && namespace.strip_prefix("ns-").is_some_and(|rest| is_base32(rest, 16))
    );
    ensure!(date.as_f64() == Some(u64::from_str_radix(time, 36)? as f64 / 1000.0), "{operation}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_command_creates_a_service_with_one_kind_of_health_check() -> Result<()> {
    let (server, mut api) = start("")?;
    let clients = Clients::of(endpoint(&server)?);
    let create = format!(
        "servicediscovery create-service --namespace-id {}",
        api.namespace("PublicDns", "a.example")?
    );
    let custom = "--health-check-custom-config FailureThreshold=1";
    let probed = "--health-check-config Type=HTTP";
    let message = clients.aws_fails(&format!("{create} --name both {custom} {probed}"))?;
    ensure!(message.contains("(InvalidInput)") && message.contains("but not both"), "{message}");
    let service = clients.aws(&format!("{create} --name custom {custom}"))?["Service"].take();
    ensure!(service["HealthCheckCustomConfig"] == json!({ "FailureThreshold": 1 }), "{service}");
    let service = clients.aws(&format!("{create} --name probed {probed}"))?["Service"].take();
    let expected = json!({ "Type": "HTTP", "ResourcePath": "/", "FailureThreshold": 1 });
    ensure!(service["HealthCheckConfig"] == expected, "{service}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn boto3_uses_every_operation_in_both_protocols() -> Result<()> {
    let (_server, clients) = strict()?;
    let output = clients.script("walk.py", &[])?;
    ensure!(output.ends_with("walked through\n"), "{output}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn each_violation_of_the_service_model_is_rejected() -> Result<()> {
    let (_server, clients) = strict()?;
    let rejected: usize = clients.script("violations.py", &[])?.trim().parse()?;
    ensure!(rejected > 200, "only {rejected} violations were tried");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_constraints_are_those_of_the_installed_botocore() -> Result<()> {
    let clients = Clients::of(([127, 0, 0, 1], 0).into());
    let generated = clients.script("shapes.py", &[])?;
    let file = workspace().join("integrations/aws/src/cloud_map/shapes.json");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&file, &generated)?;
    }
    ensure!(
        std::fs::read_to_string(file)? == generated,
        "`cargo xtask golden --update --full` writes shapes.json again"
    );
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_sdk_for_javascript_registers_and_discovers() -> Result<()> {
    let (_server, clients) = strict()?;
    require(&["node"]);
    let packages = installed("node");
    let mut node = clients.program("node");
    node.arg(workspace().join("testing/clients/node/cloud_map.js"))
        .env("NODE_PATH", packages.join("node_modules"));
    let output = printed(node)?;
    ensure!(output.ends_with("walked through\n"), "{output}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_replaces_the_access_keys() -> Result<()> {
    let config = |key: &str| json!({ "cloud_map": { "port": 0, "access_keys": { key: SECRET } } });
    let launch = Launch::dev().config(&config("OLD"));
    let server = launch.start()?;
    let clients = Clients::of(endpoint(&server)?);
    let message = clients.aws_fails("servicediscovery list-services")?;
    ensure!(message.contains("(UnrecognizedClientException)"), "{message}");
    drop(launch.config(&config(ACCESS_KEY)));
    server.cli().output(&["reload"])?;
    ensure!(clients.aws("servicediscovery list-services")? == json!({ "Services": [] }));
    let shown = server.client().get("/v1/agent/self")?.text() + &server.process.output();
    ensure!(
        !shown.contains(&format!("\"{SECRET}\"")) && !shown.contains("needs a restart"),
        "{shown}"
    );
    Ok(())
}
