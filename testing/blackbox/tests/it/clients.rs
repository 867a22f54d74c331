//! Client libraries of other projects use the whole API; the programs are in `testing/clients`.

use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::three_on_loopback;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed, require};
use testkit::scheduled;

/// Runs a program against a server that does not lead, and against a client agent.
///
/// The scheduled run adds the agent's server, its second agent, and a server in memory.
fn walk(program: impl Fn() -> Command) -> Result<()> {
    {
        let [_leader, follower, _other] = three_on_loopback()?;
        walk_at(&follower, program())?;
    }

    let launches = [Launch::in_trio(1), Launch::in_trio(0), Launch::in_trio(2), Launch::dev()];
    for launch in launches.into_iter().take(scheduled::size(1, 4)) {
        walk_at(&launch.start()?, program())?;
    }
    Ok(())
}

/// The program must reach its last line.
fn walk_at(server: &Server, mut program: Command) -> Result<()> {
    program.arg(server.http.ip().to_string()).arg(server.http.port().to_string());

    let output = printed(program)?;
    ensure!(output.ends_with("walked through\n"), "it ended early:\n{output}");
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
