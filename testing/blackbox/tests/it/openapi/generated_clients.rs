//! Real generators make working clients from the whole document. Their users are in `testing/clients/openapi-*`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::golang;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed, require};
use serde_json::Value;

#[test]
#[ignore = "full tier: other programs"]
fn a_generated_python_client_registers_finds_locks_and_deletes_one_key() -> Result<()> {
    require(&["python3"]);
    let packages = installed("openapi-python");
    let sources = workspace().join("testing/clients/openapi-python");
    let launch = Launch::dev();
    let server = start(&launch)?;

    // A warning means that an operation, a response or a schema was left out.
    let mut generate = Command::new("python3");
    generate.args(["-m", "openapi_python_client", "generate", "--meta=none", "--fail-on-warning"]);
    generate.arg("--path").arg(save_document(&server, launch.dir())?);
    generate.arg("--config").arg(sources.join("settings.yml"));
    generate.env("PYTHONPATH", &packages).current_dir(launch.dir());
    printed(generate)?;

    let mut program = Command::new("python3");
    program.arg("-B").arg(sources.join("main.py"));
    program.env("PYTHONPATH", std::env::join_paths([packages.as_path(), launch.dir()])?);
    run(program, &server)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_generated_go_client_registers_finds_locks_and_deletes_one_key() -> Result<()> {
    require(&["java", "go"]);
    let libraries = installed("openapi-go").join("lib/*");
    let sources = workspace().join("testing/clients/openapi-go");
    let launch = Launch::dev();
    let server = start(&launch)?;

    let mut generate = Command::new("java");
    generate.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dlog.level=warn"]);
    generate.arg("-cp").arg(libraries).arg("org.openapitools.codegen.OpenAPIGenerator");
    generate.args(["generate", "-g", "go", "-o", "rutter", "--package-name", "rutter"]);
    generate.args(["-p", "withGoMod=false,disallowAdditionalPropertiesIfNotPresent=false"]);
    generate.args(["--global-property", "apiTests=false,apiDocs=false,modelDocs=false"]);
    generate.arg("-i").arg(save_document(&server, launch.dir())?).current_dir(launch.dir());
    printed(generate)?;

    for file in ["go.mod", "main.go"] {
        fs::copy(sources.join(file), launch.dir().join(file))?;
    }
    run(Command::new(golang::build(launch.dir(), "generated")?), &server)
}

/// A session needs the node's own check, which the leader registers.
fn start(launch: &Launch) -> Result<Server> {
    launch.start_until("the node's check", |server| {
        ensure!(server.client().get_json("/v1/health/state/passing")?[0].is_object());
        Ok(())
    })
}

fn document(server: &Server) -> Result<Value> {
    server.client().get_json("/v1/rutter/openapi.json")
}

fn save_document(server: &Server, directory: &Path) -> Result<PathBuf> {
    let path = directory.join("openapi.json");
    fs::write(&path, document(server)?.to_string())?;
    Ok(path)
}

fn run(mut program: Command, server: &Server) -> Result<()> {
    program.arg(format!("http://{}", server.http)).args(simple_reads(&document(server)?));
    let decoded = printed(program)?;

    for expected in ["agent/readAgent", "catalog/listInstances", "diagnosis/explain"] {
        ensure!(decoded.lines().any(|line| line == expected), "no {expected} in:\n{decoded}");
    }
    Ok(())
}

/// The reads of JSON that need at most a name in their path, as `TAG/OPERATION`.
fn simple_reads(document: &Value) -> Vec<String> {
    let mut reads = Vec::new();
    for (path, methods) in document["paths"].as_object().into_iter().flatten() {
        let read = &methods["get"];
        let mut parameters = read["parameters"].as_array().into_iter().flatten();
        let needs_query = parameters.any(|it| it["in"] == "query" && it["required"] == true);
        let returns_json = read["responses"]["200"]["content"]["application/json"].is_object();

        if returns_json && !needs_query && path.matches('{').count() <= 1 {
            let tag = read["tags"][0].as_str().unwrap_or_default();
            let name = read["operationId"].as_str().unwrap_or_default();
            reads.push(format!("{tag}/{name}"));
        }
    }
    reads
}
