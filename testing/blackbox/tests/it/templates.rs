//! `sink "template"` and `rutter template`.

mod builtin;
mod faults;
mod following;
mod originals;
mod rollouts;

use anyhow::{Result, ensure};
use blackbox::expect::{contains, has_field};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};

/// Adds a sink that writes the file `NAME` in the directory of the agent, without delays.
fn with_sink(launch: Launch, name: &str, keys: &str) -> Launch {
    let destination = launch.dir().join(name);
    let keys =
        format!("destination = {destination:?} wait = \"0s\" reload_interval = \"0s\" {keys}");
    launch.hcl(&format!("sink \"template\" {name:?} {{ {keys} }}"))
}

/// Waits until a sink has a diagnostic with all these words.
fn wait_for_diagnostic(server: &Server, words: &[&str]) -> Result<()> {
    until(&format!("a diagnostic with {words:?}"), SOON, || {
        contains(&server.client().get("/v1/rutter/sinks")?.text(), words)
    })
}

fn put(server: &Server, key: &str, value: &str) -> Result<()> {
    server.client().put_ok(&format!("/v1/kv/{key}"), value).map(drop)
}

fn register(server: &Server, service: &str, port: u16) -> Result<()> {
    let instance = json!({"ID": format!("{service}-{port}"), "Service": service, "Port": port});
    server.client().register_on_node("app", "127.0.0.1", &instance)
}

/// Waits until all sinks match the catalog.
fn converge(server: &Server) -> Result<()> {
    has_field(&server.client().get_json("/v1/rutter/converge?wait=25s")?, "/Missing", json!([]))
}

fn status(server: &Server, sink: &str) -> Result<Value> {
    server.client().get_json(&format!("/v1/rutter/sinks/template/{sink}/status"))
}
