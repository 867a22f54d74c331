//! Real responses agree with the OpenAPI document that the agent serves. The calls are in `testing/clients/python`.

mod generated_clients;

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::server::Launch;
use blackbox::tools::{installed, printed, require};

use crate::acl_management::clients::ISSUE;

#[test]
#[ignore = "full tier: other programs"]
fn every_operation_responds_as_the_openapi_document_says() -> Result<()> {
    require(&["python3", "openssl"]);
    let packages = installed("python");
    let scripts = workspace().join("testing/clients/python");

    let launch = Launch::durable();
    let directory = launch.dir().to_owned();
    fs::create_dir(directory.join("services"))?;
    fs::write(directory.join("page.j2"), "text\n")?;
    let settings = fs::read_to_string(scripts.join("openapi.hcl"))?;
    let settings = settings.replace("DIRECTORY", &directory.to_string_lossy());
    let server = launch.hcl(&settings).start_until_leader()?;

    let document = directory.join("openapi.json");
    fs::write(&document, server.client().get_json("/v1/rutter/openapi.json")?.to_string())?;

    let mut issue = Command::new("sh");
    issue.args(["-c", ISSUE]).current_dir(&directory);
    let issued = printed(issue)?;
    let (jwt, key) = issued.split_once('\n').unwrap_or_default();

    let mut python = Command::new("python3");
    python.arg("-B").arg(scripts.join("openapi.py")).env("PYTHONPATH", &packages);
    python.arg(server.http.to_string()).arg(document).args([key, jwt]);
    let output = printed(python)?;
    ensure!(output.contains("walked through"), "it ended early:\n{output}");
    Ok(())
}
