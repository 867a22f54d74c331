//! 1,000 templates of 100 services each, among 10,000 services: the time until all are written, and what one change
//! renders and costs. Each service is in ten templates.

use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::http::Connection;
use crate::measure::{Spread, cpu_seconds, resident_bytes};
use crate::process::Server;

const TEMPLATES: usize = 1_000;
const SHOWN: usize = 100;
const SERVICES: usize = 10_000;
const CHANGES: usize = 50;

/// Measures the first rendering of all, then single changes.
pub fn run() -> Result<()> {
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
    let began = Instant::now();
    http.put("/v1/kv/start", b"")?;
    converge(&mut http)?;
    println!("  all {TEMPLATES} files written after {:.2} s", began.elapsed().as_secs_f64());
    let before = renderings(&mut http)?;
    let cpu = cpu_seconds(server.pid())?;
    let mut times = Vec::new();
    for change in 0..CHANGES {
        let began = Instant::now();
        register(&mut http, change * 197..change * 197 + 1, 81)?;
        converge(&mut http)?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    let cpu = (cpu_seconds(server.pid())? - cpu) * 1e3 / CHANGES as f64;
    let rendered = (renderings(&mut http)? - before) as f64 / CHANGES as f64;
    println!(
        "  one change: {rendered:.1} renderings, {} ms until all are written, {cpu:.1} ms of CPU",
        Spread::of(times).show(1)
    );
    println!("  {:.0} MiB resident", resident_bytes(server.pid())? / f64::from(1 << 20));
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

fn renderings(http: &mut Connection) -> Result<u64> {
    let count = |number| {
        let page = http.get(&format!("/v1/rutter/sinks/template/t{number}/status"))?.1;
        Ok(serde_json::from_slice::<Value>(&page)?["Renderings"].as_u64().unwrap_or(0))
    };
    (0..TEMPLATES).map(count).sum()
}
