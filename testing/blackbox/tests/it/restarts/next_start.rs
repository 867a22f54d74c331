//! No command replaces an agent whose next start the next program would refuse.

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::Launch;
use std::fs;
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
