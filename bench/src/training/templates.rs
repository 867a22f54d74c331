//! The training load for templates: 1,000 of them with 100 services each, among 10,000 services.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::http::Connection;
use crate::process::Server;

const TEMPLATES: usize = 1_000;
const SHOWN: usize = 100;
const SERVICES: usize = 10_000;
const CHANGES: usize = 50;

/// Has all templates rendered, and then changes single services.
pub fn train() -> Result<()> {
    let server = Server::rutter_with(|directory| {
        let block = |number: usize| {
            let first = number * SERVICES / TEMPLATES;
            let file = directory.join(format!("out/{number}"));
            let text = format!(
                "{{{{ key `start` }}}}{{{{ range loop {first} {} }}}}{{{{ range service (print `s` (modulo {SERVICES} .)) }}}}\
                 server {{{{ .Address }}}}:{{{{ .Port }}}};\n{{{{ end }}}}{{{{ end }}}}",
                first + SHOWN
            );
            format!(
                "sink \"template\" \"t{number}\" {{ contents = {text:?} destination = {file:?} }}\n"
            )
        };
        let config = directory.join("sinks.hcl");
        std::fs::write(&config, (0..TEMPLATES).map(block).collect::<String>())?;
        Ok(vec![format!("-config-file={}", config.display())])
    })?;

    let mut http = Connection::open(server.http_port)?;
    http.put("/v1/catalog/register", br#"{"Node": "app", "Address": "10.0.0.1"}"#)?;
    for first in (0..SERVICES).step_by(50) {
        register(&mut http, first..first + 50, 80)?;
    }
    http.put("/v1/kv/start", b"")?;
    converge(&mut http)?;

    for change in 0..CHANGES {
        register(&mut http, change * 197..change * 197 + 1, 81)?;
        converge(&mut http)?;
    }
    Ok(())
}

fn register(http: &mut Connection, services: std::ops::Range<usize>, port: u16) -> Result<()> {
    let operation = |number| {
        let instance =
            json!({"ID": format!("s{number}"), "Service": format!("s{number}"), "Port": port});
        json!({"Service": {"Verb": "set", "Node": "app", "Service": instance}})
    };
    http.put("/v1/txn", Value::from_iter(services.map(operation)).to_string().as_bytes())
}

fn converge(http: &mut Connection) -> Result<()> {
    let found: Value = serde_json::from_slice(&http.get("/v1/rutter/converge?wait=60s")?.1)?;
    ensure!(found["Missing"] == json!([]), "not all sinks have converged: {}", found["Missing"][0]);
    Ok(())
}
