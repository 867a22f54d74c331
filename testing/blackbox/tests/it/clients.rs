//! Client libraries of other projects use the whole API; the programs are in `testing/clients`.

use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::three_on_loopback;
use blackbox::server::Launch;
use blackbox::tools::{installed, present, printed};

/// Runs a program against a server in memory, one that does not lead, and a server and its two client agents. It must reach its last line.
fn walk(program: impl Fn() -> Command) -> Result<()> {
    let [_leader, follower, _other] = three_on_loopback()?;
    let others = [Launch::dev()].into_iter().chain((0..3).map(Launch::in_trio));
    for server in [Ok(follower)].into_iter().chain(others.map(|launch| launch.start())) {
        let server = server?;
        let mut command = program();
        command.arg(server.http.ip().to_string()).arg(server.http.port().to_string());
        let output = printed(command)?;
        ensure!(output.ends_with("walked through\n"), "it ended early:\n{output}");
    }
    Ok(())
}

#[test]
fn py_consul_uses_the_whole_api() -> Result<()> {
    let test = "py_consul_uses_the_whole_api";
    if !present(test, &["python3"]) {
        return Ok(());
    }
    let Some(packages) = installed(test, "python") else { return Ok(()) };
    walk(|| {
        let mut python = Command::new("python3");
        python.arg("-B").arg(workspace().join("testing/clients/python/walk.py"));
        python.env("PYTHONPATH", &packages).env_remove("CONSUL_HTTP_TOKEN");
        python
    })
}

#[test]
fn the_npm_package_consul_uses_the_whole_api() -> Result<()> {
    let test = "the_npm_package_consul_uses_the_whole_api";
    if !present(test, &["node"]) {
        return Ok(());
    }
    let Some(packages) = installed(test, "node") else { return Ok(()) };
    walk(|| {
        let mut node = Command::new("node");
        node.arg(workspace().join("testing/clients/node/walk.js"));
        node.env("NODE_PATH", packages.join("node_modules"));
        node
    })
}
