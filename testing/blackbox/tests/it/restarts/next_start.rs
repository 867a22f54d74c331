//! No command replaces an agent whose next start the next program would refuse.

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::Launch;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};

const RETIRED: &str = r#"source "file" "a" { path = "list" enforce_permissions = false }"#;

#[test]
fn validate_checks_a_running_agent_with_its_own_flags_and_directory() -> Result<()> {
    let launch = Launch::durable().args(&["-config-file=relative.hcl"]);
    fs::write(launch.dir().join("relative.hcl"), "")?;

    let data = format!("-data-dir={}", launch.dir().join("data").display());
    let validate = || Cli::new().run(&["validate", "-running", &data, "/dev/null"]);

    validate()?.has_error(0, &["No agent"])?;

    let server = launch.start()?;
    let ran = validate()?;
    ensure!(ran.code == 0 && ran.out.contains("valid"), "{ran:?}");

    fs::write(launch.dir().join("relative.hcl"), RETIRED)?;
    for ran in [validate()?, server.cli().run(&["restart"])?] {
        ensure!(ran.code == 1, "{ran:?}");
        contains(&ran.err, &["relative.hcl:1: enforce_permissions cannot be turned off"])?;
    }
    server.still_responds()
}

#[test]
fn the_next_program_refuses_a_restart_that_the_running_program_would_accept() -> Result<()> {
    let launch = Launch::durable().args(&["-config-file=agent.hcl"]);
    fs::write(launch.dir().join("agent.hcl"), "")?;

    let program = launch.dir().join("rutter");
    symlink(rutter(), &program)?;
    let server = launch.program(&program).start()?;

    // The file changes after the agent has checked it, so only the next program sees what it must refuse.
    let next = format!("#!/bin/sh\necho '{RETIRED}' > agent.hcl\nexec {:?} \"$@\"\n", rutter());
    fs::remove_file(&program)?;
    fs::write(&program, next)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;

    let response = server.client().put("/v1/rutter/restart", "")?.expect_status(500)?;
    contains(&response.text(), &["could not start with this program", "cannot be turned off"])?;
    server.still_responds()
}

#[test]
fn a_new_port_that_is_taken_ends_no_agent() -> Result<()> {
    let launch = Launch::durable().args(&["-config-file=agent.hcl"]);
    let file = launch.dir().join("agent.hcl");
    fs::write(&file, "")?;
    let server = launch.start()?;

    let taken = TcpListener::bind("127.0.0.1:0")?;
    let port = taken.local_addr()?.port();
    fs::write(&file, format!("xds {{ port = {port} }}"))?;

    let data = format!("-data-dir={}", launch.dir().join("data").display());
    let validate = || Cli::new().run(&["validate", "-running", &data, "/dev/null"]);
    for ran in [validate()?, server.cli().run(&["restart"])?] {
        ensure!(ran.code == 1, "{ran:?}");
        contains(&ran.err, &[&port.to_string(), "in use"])?;
    }
    server.still_responds()?;

    drop(taken);
    fs::write(&file, format!("xds {{ port = {port} }}\ncloud_map {{ port = {port} }}"))?;
    for ran in [validate()?, server.cli().run(&["restart"])?] {
        contains(&ran.err, &["xds", "cloud_map", "both need the port"])?;
    }

    // The agent's own ports are no obstacle.
    fs::write(&file, "")?;
    let ran = validate()?;
    ensure!(ran.code == 0, "{ran:?}");
    Ok(())
}

#[test]
fn a_server_starts_as_the_same_node_with_emptied_files() -> Result<()> {
    let key = r#"encrypt = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=""#;
    let launch = Launch::durable().hcl(key);
    let data = launch.dir().join("data");

    let server = launch.start()?;
    server.cli().output(&["kv", "put", "kept", "yes"])?;
    let id = fs::read_to_string(data.join("node-id"))?;
    server.kill()?;

    for file in ["node-id", "serf/local.keyring"] {
        fs::File::options().write(true).open(data.join(file))?.set_len(0)?;
    }
    let server = launch.start()?;
    contains(&server.cli().output(&["kv", "get", "kept"])?, &["yes"])?;
    ensure!(fs::read_to_string(data.join("node-id"))? == id);
    Ok(())
}
