//! An agent that starts in the data directory of Consul's agent.
//!
//! The files are those that Consul 1.7.3 wrote for a service with a sidecar and two checks, a script check of the node,
//! and maintenance of both the service and the node.

use super::*;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/consul/agent-directory");
const DIRECTORIES: [&str; 3] = ["services", "checks", "checks/state"];

/// The contents of Consul's files in a data directory, by their relative paths.
fn files_in(data: &Path) -> Result<BTreeMap<PathBuf, String>> {
    let mut files = BTreeMap::new();
    for directory in DIRECTORIES {
        for entry in fs::read_dir(data.join(directory))? {
            let path = entry?.path();
            if path.is_file() {
                files.insert(path.strip_prefix(data)?.to_owned(), fs::read_to_string(&path)?);
            }
        }
    }
    Ok(files)
}

/// Fills a data directory with the recorded files, in which the report on the TTL check has not ended.
fn put_consuls_files(data: &Path) -> Result<()> {
    for directory in DIRECTORIES {
        fs::create_dir_all(data.join(directory))?;
    }
    for (path, text) in files_in(Path::new(RECORDED))? {
        fs::write(data.join(path), text.replace("\"Expires\":1", "\"Expires\":9"))?;
    }
    Ok(())
}

fn ids(agent: &Server, list: &str) -> Result<Vec<String>> {
    let all = agent.client().get_json(&format!("/v1/agent/{list}"))?;
    Ok(all.as_object().into_iter().flat_map(|all| all.keys().cloned()).collect())
}

#[test]
fn consuls_registrations_are_adopted_once_and_its_files_stay() -> Result<()> {
    let data = tempfile::tempdir()?;
    put_consuls_files(data.path())?;
    fs::write(data.path().join("services/damaged"), r#"{"Service": {"ID": "#)?;
    let before = files_in(data.path())?;

    let agent = Launch::durable_at(data.path()).args(&["-enable-script-checks"]).start()?;
    ensure!(ids(&agent, "services")? == ["shop-1", "shop-1-sidecar-proxy"]);
    let checks = agent.client().get_json("/v1/agent/checks")?;
    ensure!(checks.as_object().is_some_and(|all| all.len() == 7), "{checks}");
    ensure!(checks["_service_maintenance:shop-1"]["Notes"] == "why", "{checks}");
    ensure!(checks["_node_maintenance"]["Status"] == "critical", "{checks}");
    ensure!(checks["service:shop-1:2"]["Status"] == "passing", "{checks}");
    has(agent.client(), "/v1/agent/checks", "/disk/Status", &json!("passing"))?;
    has(agent.client(), "/v1/catalog/service/shop", "/0/ServiceMeta", &json!({ "k": "v" }))?;
    prints(&agent.process, &["services/damaged"])?;

    agent.client().deregister_service("shop-1-sidecar-proxy")?;
    agent.kill()?;
    let agent = Launch::durable_at(data.path()).args(&["-enable-script-checks"]).start()?;
    ensure!(ids(&agent, "services")? == ["shop-1"]);
    ensure!(files_in(data.path())? == before);
    Ok(())
}

#[test]
fn an_adopted_script_needs_the_same_permission_as_a_registered_one() -> Result<()> {
    let data = tempfile::tempdir()?;
    put_consuls_files(data.path())?;

    let agent = Launch::durable_at(data.path()).start()?;
    ensure!(!ids(&agent, "checks")?.contains(&"disk".to_owned()));
    ensure!(ids(&agent, "services")?.len() == 2);
    prints(&agent.process, &["not adopted", "disk"])
}

#[test]
fn a_service_of_the_configuration_stays_in_maintenance() -> Result<()> {
    let data = tempfile::tempdir()?;
    put_consuls_files(data.path())?;
    fs::remove_dir_all(data.path().join("services"))?;

    let agent = Launch::durable_at(data.path())
        .args(&[r#"-hcl=service { id = "shop-1" name = "shop" }"#])
        .start()?;
    ensure!(ids(&agent, "checks")?.contains(&"_service_maintenance:shop-1".to_owned()));
    Ok(())
}
