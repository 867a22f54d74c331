//! Consul, Nomad, Vault, OpenTofu and Traefik with the configurations of the manual, by `testing/clients/stack`.

use anyhow::Result;
use blackbox::aws;
use blackbox::binary::{rutter, workspace};
use blackbox::tools::{clients, installed, printed, require, skip};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// Runs a scenario with loopback only. All its processes end with it.
fn run(scenario: &str) -> Result<()> {
    let programs = installed("stack").join("programs");
    require(&["unshare", "ip", "python3", "/usr/bin/python3"]);
    if !nix::unistd::geteuid().is_root() {
        skip("only root can start Nomad as another user");
    }
    let directory =
        tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o755)).tempdir()?;
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "--pid",
        "--fork",
        "--mount-proc",
        "--kill-child",
        "/usr/bin/python3",
        "-B",
    ]);
    command
        .arg(workspace().join("testing/clients/stack/scenarios.py"))
        .arg(scenario)
        .arg(&programs);
    command
        .current_dir(&directory)
        .env_clear()
        .env("HOME", directory.path())
        .env("RUTTER_BIN", rutter());
    // Debian's Prometheus is built without the discovery for Consul.
    let prometheus = clients("prometheus").join("programs");
    let mut own = format!("{}/bin:{}/bin", programs.display(), prometheus.display());
    if let Some(consul) = std::env::var_os("CONSUL_BIN") {
        let first = directory.path().join("chosen");
        std::fs::create_dir(&first)?;
        std::os::unix::fs::symlink(std::fs::canonicalize(consul)?, first.join("consul"))?;
        own = format!("{}:{own}", first.display());
    }
    command.env("PATH", format!("{own}:/usr/sbin:/usr/bin:/sbin:/bin"));
    command.env("PYTHONPATH", installed("aws"));
    command.env("AWS_PYTHON", aws::python()?);
    command.env("CHECKPOINT_DISABLE", "1").env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("RABBITMQ_ROOT", clients("rabbitmq").join("root"));
    for name in ["RUTTER_SEED", "RUTTER_POLICIES"] {
        command.envs(std::env::var_os(name).map(|value| (name, value)));
    }
    printed(command).map(|output| println!("{output}"))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_job_and_a_vault_move_from_the_real_consul() -> Result<()> {
    run("move")
}

#[test]
#[ignore = "full tier: other programs"]
fn a_job_keeps_the_tokens_of_its_logins_in_a_move() -> Result<()> {
    run("identities")
}

#[test]
#[ignore = "full tier: other programs"]
fn the_real_consul_is_copied_and_followed() -> Result<()> {
    run(if std::env::var_os("RUTTER_SOAK_IMPORT").is_some() { "size" } else { "live" })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_snapshot_of_the_real_consul_is_read() -> Result<()> {
    run("snapshot")
}

#[test]
#[ignore = "full tier: other programs"]
fn opentofu_applies_the_example() -> Result<()> {
    run("terraform")
}

#[test]
#[ignore = "full tier: other programs"]
fn traefik_routes_by_the_example() -> Result<()> {
    run("traefik")
}

#[test]
#[ignore = "full tier: other programs"]
fn an_import_outlives_a_restart_of_consul_and_the_end_of_its_token() -> Result<()> {
    run("interrupted")
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_joins_the_task_of_ecs_that_has_a_tag() -> Result<()> {
    run("tasks")
}

#[test]
#[ignore = "full tier: other programs"]
fn no_service_that_has_registered_over_http_is_lost_in_a_move() -> Result<()> {
    run("registrations")
}

#[test]
#[ignore = "full tier: other programs"]
fn generated_policies_allow_the_same_as_in_the_real_consul() -> Result<()> {
    run("differential")
}

/// `cargo xtask soak clients` runs these, and the full tier leaves them out.
mod soak {
    use super::*;

    #[test]
    #[ignore = "full tier: other programs"]
    fn prometheus_watches_hundreds_of_services_over_https() -> Result<()> {
        require(&["ss"]);
        installed("prometheus");
        run("prometheus")
    }

    #[test]
    #[ignore = "full tier: other programs"]
    fn rabbitmq_registers_again_at_an_agent_that_has_lost_its_disk() -> Result<()> {
        installed("rabbitmq");
        run("rabbitmq")
    }

    #[test]
    #[ignore = "full tier: other programs"]
    fn a_blocking_query_needs_no_more_memory_over_http_2() -> Result<()> {
        run("waiting")
    }
}
