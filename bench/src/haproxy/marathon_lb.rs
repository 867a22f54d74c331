//! One run of `rutter marathon-lb`, from its start to its end, with the read of thousands of apps.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fakes::fixtures;
use serde_json::{Value, json};
use testkit::stand_in::{ANY_PORT, Background, response};

use crate::measure::{ROUNDS, Spread};
use crate::process::{private_directory, program};

const APPS: u16 = 5_000;
const TASKS: u16 = 3;
const LIMIT_MS: f64 = 400.0;

/// A certificate with its key, without which HAProxy rejects port 443.
const CERTIFICATE: &str = concat!(
    include_str!("../../../testing/fixtures/tls/server.pem"),
    include_str!("../../../testing/fixtures/tls/server_key.pem")
);

/// Measures runs that write a new file, with and without HAProxy's validation, and runs that find no change.
pub fn run() -> Result<()> {
    let body = apps()?;
    println!("  {APPS} apps with {TASKS} tasks each, a response of {} KB", body.len() / 1000);
    let marathon = serve(body)?;
    let directory = private_directory()?;
    let directory = directory.path();
    let file = directory.join("haproxy.cfg");
    std::fs::write(directory.join("cert.pem"), CERTIFICATE)?;
    let mut written = Vec::new();
    let mut unchanged = Vec::new();
    let mut validated = Vec::new();
    for _ in 0..ROUNDS {
        std::fs::write(&file, "")?;
        written.push(once(marathon, directory, &["--skip-validation"])?);
        unchanged.push(once(marathon, directory, &[])?);
        std::fs::write(&file, "")?;
        validated.push(once(marathon, directory, &[])?);
        let servers = std::fs::read_to_string(&file)?.matches("\n  server 10_").count();
        ensure!(servers == usize::from(APPS * TASKS), "{servers} servers are in the file");
    }
    let written = Spread::of(written);
    println!("  read, rendered and written: {} ms", written.show(0));
    println!("  to the limit of {LIMIT_MS:.0} ms: × {:.2}", written.median / LIMIT_MS);
    println!("  without a change: {} ms", Spread::of(unchanged).show(0));
    println!("  written after `haproxy -c`: {} ms", Spread::of(validated).show(0));
    Ok(())
}

/// The milliseconds of one run.
fn once(marathon: SocketAddr, directory: &Path, flags: &[&str]) -> Result<f64> {
    let mut command = program()?;
    command.args(["marathon-lb", "-m", &marathon.to_string(), "--group=external", "-H"]);
    command.args(["--haproxy-config=haproxy.cfg", "--ssl-certs=cert.pem", "--root=."]);
    command.args(flags).current_dir(directory).env("TMPDIR", directory);
    let began = Instant::now();
    let output = command.output()?;
    let took = began.elapsed();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(took.as_secs_f64() * 1e3)
}

/// The response to `/v2/apps`: copies of a recorded app with a health check, each with a port and a host of its own.
fn apps() -> Result<String> {
    let recorded = fixtures::json("marathon/apps.json");
    let mut recorded = recorded["apps"].as_array().into_iter().flatten();
    let model = recorded.find(|app| app["id"] == "/nginx2").context("the recorded app")?;
    let app = |number: u16| {
        let task = |index: u16| {
            let mut task = model["tasks"][0].clone();
            task["id"] = json!(format!("app-{number}.35b05b03-9741-11e9-a1b2-70b3d580000{index}"));
            task["host"] = json!(format!("10.0.{index}.{}", number % 200 + 1));
            task["ports"] = json!([20_000 + number]);
            task
        };
        let mut app = model.clone();
        app["id"] = json!(format!("/app-{number}"));
        app["container"]["portMappings"][0]["servicePort"] = json!(10_000 + number);
        app["labels"]["HAPROXY_0_VHOST"] = json!(format!("app-{number}.example"));
        app["tasks"] = (0..TASKS).map(task).collect();
        app
    };
    Ok(json!({ "apps": (0..APPS).map(app).collect::<Vec<Value>>() }).to_string())
}

/// Answers each request with this body, in one piece. The fake Marathon would cut it into many.
fn serve(body: String) -> Result<SocketAddr> {
    let answer = Arc::<[u8]>::from(response("200 OK", body));

    let server = Background::start(ANY_PORT, move |mut request| {
        let answer = Arc::clone(&answer);
        async move {
            request.send(answer).await;
        }
    })?;
    Ok(server.detach())
}
