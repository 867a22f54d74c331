//! Client libraries of other projects use the whole API; the programs are in `testing/clients`.

use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::three_on_loopback;
use blackbox::server::Launch;
use blackbox::tools::{installed, printed, require};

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
#[ignore = "full tier: other programs"]
fn py_consul_uses_the_whole_api() -> Result<()> {
    require(&["python3"]);
    let packages = installed("python");
    walk(|| {
        let mut python = Command::new("python3");
        python.arg("-B").arg(workspace().join("testing/clients/python/walk.py"));
        python.env("PYTHONPATH", &packages).env_remove("CONSUL_HTTP_TOKEN");
        python
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_npm_package_consul_uses_the_whole_api() -> Result<()> {
    require(&["node"]);
    let packages = installed("node");
    walk(|| {
        let mut node = Command::new("node");
        node.arg(workspace().join("testing/clients/node/walk.js"));
        node.env("NODE_PATH", packages.join("node_modules"));
        node
    })
}
