//! The recorded apps of `testing/fixtures/haproxy`, from a fake Marathon to the file that the real HAProxy has loaded.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::edge::{AS_MARATHON_LB, CONFIG, Edge, TOOLS};
use blackbox::expect::equals;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::printed;
use blackbox::traffic::FOLLOWED;
use blackbox::wait::until;
use fakes::{Marathon, fixtures};
use serde_json::Value;

/// The keys of the sink for the way in which the expected file was made.
fn keys(options: &Value) -> String {
    let names = [
        ("groups", "groups"),
        ("bind_http_https", "bind_http_https"),
        ("haproxy_map", "haproxy_map"),
        ("health_check", "health_check"),
        ("strict", "strict"),
        ("ssl_certs", "ssl_certs"),
    ];
    names.map(|(name, key)| format!("{key} = {}\n", options[name])).concat() + AS_MARATHON_LB
}

/// What `verify.py` finds different in the file that is in use.
fn differences(case: &str) -> Result<()> {
    let mut verify = Command::new("python3");
    verify.arg(fixtures::path("haproxy/verify.py")).args([case, CONFIG, "/etc/haproxy"]);
    verify.env("PASSWORDS_IN_BACKENDS", "1");
    equals(printed(verify)?, "same\n")
}

#[test]
#[ignore = "full tier: other programs"]
fn the_fixtures_have_the_expected_meaning_for_haproxy() -> Result<()> {
    on_own_machine(&[TOOLS, &["python3"]].concat(), || {
        let folder = std::fs::read_dir(fixtures::path("haproxy"))?;
        let cases = folder.map(|entry| Ok(entry?.path())).collect::<Result<Vec<PathBuf>>>()?;
        let mut cases: Vec<&PathBuf> = cases.iter().filter(|path| path.is_dir()).collect();
        cases.sort();
        ensure!(cases.len() >= 9, "{cases:?}");
        for case in cases {
            let name = case.file_name().and_then(|name| name.to_str()).context("a name")?;
            passes(name).with_context(|| name.to_owned())?;
        }
        Ok(())
    })
}

/// Runs one case, and ends everything that belongs to it.
fn passes(case: &str) -> Result<()> {
    let expected = fixtures::json(&format!("haproxy/{case}/expected.json"));
    let recorded = fixtures::json(&format!("haproxy/{case}/marathon-apps.json"));
    let marathon = Marathon::recorded(1)?;
    marathon.edit(|apps| *apps = recorded["apps"].as_array().cloned().unwrap_or_default());
    let url = marathon.url();
    let source = format!("source \"marathon\" \"main\" {{ urls = [{url:?}] }}");
    let edge = Edge::start(&keys(&expected["lb"]), &source)?;
    until("the expected meaning", FOLLOWED, || differences(case))?;
    edge.is_current()?;
    differences(case)?;
    // HAProxy reports which configuration it has loaded: the file's.
    let text = std::fs::read_to_string(CONFIG)?;
    let description = text.lines().find_map(|line| line.trim().strip_prefix("description "));
    let info = edge.haproxy.command("show info")?;
    let loaded = info.lines().find_map(|line| line.strip_prefix("description: "));
    ensure!(description.is_some() && loaded == description, "{loaded:?} of {description:?}");
    edge.agent.stop()?;
    edge.haproxy.end()
}
