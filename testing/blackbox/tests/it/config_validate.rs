//! `rutter validate`, and an agent's messages about invalid configuration.

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::server::Launch;

#[test]
fn valid_files_are_accepted() -> Result<()> {
    let launch = Launch::bare(&["validate"]);
    let file = launch.dir().join("a.hcl");
    std::fs::write(
        &file,
        "node_name = \"n\"\ndata_dir = \"/x\"\nbind_addr = \"127.0.0.1\"\nservice { name = \"web\" }",
    )?;
    let (status, output) = launch.clone().args(&[&file]).run()?;
    ensure!(status.success() && output == "Configuration is valid!\n", "{output}");
    let (status, output) = launch.clone().args(&["-quiet"]).args(&[&file]).run()?;
    ensure!(status.success() && output.is_empty(), "{output}");
    let other = launch.dir().join("a.conf");
    std::fs::write(&other, r#"{"node_name": "n", "data_dir": "/x", "bind_addr": "127.0.0.1"}"#)?;
    let (status, output) = launch.clone().args(&["-config-format=json"]).args(&[&other]).run()?;
    ensure!(status.success() && output == "Configuration is valid!\n", "{output}");
    Ok(())
}

#[test]
fn a_script_gets_errors_and_warnings_as_json() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("a.hcl");
    let path = file.display().to_string();

    for Case { extra, code, errors, warnings } in [
        Case { extra: "", code: 0, errors: 0, warnings: 0 },
        Case { extra: "enable_script_checks = true", code: 0, errors: 0, warnings: 1 },
        Case { extra: "datacentre = \"x\"\nlog_level = \"loud\"", code: 1, errors: 2, warnings: 0 },
    ] {
        let valid = "node_name = \"n\"\ndata_dir = \"/x\"\nbind_addr = \"127.0.0.1\"";
        std::fs::write(&file, format!("{valid}\n{extra}"))?;

        let ran = Cli::new().run(&["validate", "-json", &path])?;
        let report: serde_json::Value = serde_json::from_str(&ran.out)?;

        ensure!(ran.code == code && report["IsValid"] == (code == 0), "{ran:?}");
        ensure!(report["Errors"].as_array().map(Vec::len) == Some(errors), "{ran:?}");
        ensure!(report["Warnings"].as_array().map(Vec::len) == Some(warnings), "{ran:?}");
    }
    Ok(())
}

/// Settings beside a valid configuration, the exit status, and the numbers of messages.
struct Case {
    extra: &'static str,
    code: i32,
    errors: usize,
    warnings: usize,
}

#[test]
fn the_data_directory_can_be_a_flag_as_for_the_agent() -> Result<()> {
    let launch = Launch::bare(&["validate", "-data-dir=data", "a.hcl"]);
    std::fs::write(launch.dir().join("a.hcl"), "node_name = \"n\"\nbind_addr = \"127.0.0.1\"")?;

    let (status, output) = launch.clone().run()?;

    ensure!(status.success() && output == "Configuration is valid!\n", "{output}");
    ensure!(!launch.dir().join("data").exists(), "validating must not create the directory");
    Ok(())
}

#[test]
fn all_errors_are_reported_at_once() -> Result<()> {
    let launch = Launch::bare(&["validate", "."]);
    std::fs::write(launch.dir().join("a.hcl"), "datacentre = \"x\"\nlog_level = \"loud\"\n")?;
    std::fs::write(
        launch.dir().join("b.json"),
        "{\"service\": {\n \"name\": \"w\", \"prot\": 1}}",
    )?;
    let (status, output) = launch.run()?;
    ensure!(status.code() == Some(1), "{status}");
    let lines: Vec<&str> = output.lines().collect();
    ensure!(
        lines
            == [
                "Error: Config validation failed: ./a.hcl:1: invalid config key datacentre; did you mean datacenter?",
                "./b.json:2: invalid config key service.prot; did you mean port?",
                "data_dir cannot be empty",
                "./a.hcl:2: log_level \"loud\" is none of trace, debug, info, warn, err",
            ],
        "{output}"
    );
    let (status, output) = Launch::bare(&["validate"]).run()?;
    ensure!(status.code() == Some(1), "{status}");
    ensure!(output.contains("Must specify at least one config file or directory"), "{output}");
    Ok(())
}

#[test]
fn every_flag_of_consul_is_accepted() -> Result<()> {
    // Nothing responds there, so the agent keeps trying.
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let join = format!("-retry-join={}", silent.local_addr()?);
    let flags = [
        "-ui",
        "-syslog=false",
        "-rejoin",
        &join,
        "-retry-interval=5s",
        "-retry-max=3",
        "-recursor=10.0.0.2",
        "-serf-lan-port=0",
        "-serf-wan-port=-1",
        "-grpc-port=-1",
        "-https-port=-1",
        "-raft-protocol=3",
        "-protocol=2",
        "-disable-host-node-id",
        "-domain=corp.",
        "-alt-domain=alt.",
        "-node-meta=rack:7",
        "-default-query-time=1s",
        "-max-query-time=2s",
        "-log-json",
        "-advertise=10.9.9.9",
        "-bootstrap-expect=1",
        "-primary-datacenter=dc1",
        "-ui-content-path=/x/",
    ];
    let launch = Launch::dev().args(&flags);
    let pid = launch.dir().join("pid");
    let server = launch.args(&["-pid-file"]).args(&[&pid]).start()?;
    let own = server.client().get_json("/v1/agent/self")?;
    ensure!(own["Meta"]["rack"] == "7" && own["Member"]["Addr"] == "10.9.9.9", "{own}");
    ensure!(std::fs::read_to_string(&pid)? == server.process.pid().to_string(), "the pid file");
    let output = server.process.output();
    ensure!(output.contains("raft_protocol is accepted but has no effect"), "{output}");
    ensure!(output.lines().any(|line| line.starts_with("{\"@level\"")), "{output}");
    server.stop()?;
    ensure!(!pid.exists(), "the pid file must be removed");
    for (flag, key) in [
        ("-serf-lan-allowed-cidrs=10.0.0.0/8", "serf_lan_allowed_cidrs"),
        ("-serf-wan-allowed-cidrs=10.0.0.0/8", "serf_wan_allowed_cidrs"),
    ] {
        let (status, output) = Launch::dev().args(&[flag]).run()?;
        ensure!(!status.success() && output.contains(key), "{flag}: {output}");
        ensure!(output.contains("refuses to start"), "{flag}: {output}");
    }
    Ok(())
}
