//! The warnings about near misses reach the author of a policy or of a configuration.

use super::{Caller, ROOT, agent_of, protected, start};
use anyhow::{Result, ensure};
use blackbox::server::Launch;
use serde_json::json;

#[test]
fn a_rule_without_effect_is_named_when_it_is_written_read_and_loaded() -> Result<()> {
    let launch = protected(Launch::durable(), "");
    let server = start(&launch)?;
    let agent_launch = agent_of(&server, "c2", "");
    let agent = start(&agent_launch)?;
    let root = Caller::new(&agent, ROOT);

    let nested = r#"key_prefix "" { policy = "read" key "pin" { policy = "deny" } }"#;
    let warning = r#"key "pin" has no effect"#;
    let ran = root.cli().run(&["acl", "policy", "create", "-name=nested", "-rules", nested])?;
    ensure!(ran.code == 1 && ran.err.contains(warning), "{ran:?}");

    let policy = json!({"Name": "nested", "Rules": nested});
    let refusal = root.send("PUT", "/v1/acl/policy?known-rules-only", &policy)?;
    ensure!(refusal.status == 400 && refusal.text().contains(warning), "{refusal:?}");

    root.send("PUT", "/v1/acl/policy", &policy)?.expect_status(200)?;
    root.cli().run(&["acl", "policy", "read", "-name=nested"])?.has_error(0, &[warning])?;

    // The command converts the line ends, while the API stores the text as it is.
    let rules = "# note\roperator = \"deny\"\r";
    let printed = root.cli().output(&["acl", "policy", "create", "-name=cli", "-rules", rules])?;
    ensure!(printed.contains("# note\noperator"), "{printed}");
    let response = root.send("PUT", "/v1/acl/policy", &json!({"Name": "api", "Rules": rules}))?;
    ensure!(response.header("x-rutter-warning").is_some_and(|it| it.contains("comment hides")));

    server.kill()?;
    start(&launch)?.process.wait_for_output(&["nested", "has no effect inside"]).map(drop)
}

#[test]
fn protection_that_cannot_work_is_refused_at_the_start_at_a_reload_and_by_validate() -> Result<()> {
    let launch = Launch::dev();
    let file = launch.dir().join("agent.hcl").display().to_string();
    let launch = launch.args(&["-config-file", &file]);

    std::fs::write(&file, r#"acl = "enabled = true""#)?;
    let (status, output) = launch.run()?;
    ensure!(!status.success() && output.contains("agent.hcl:1: acl has no effect"), "{output}");

    std::fs::write(&file, "")?;
    let server = launch.start()?;
    std::fs::write(&file, r#"data_dir = "data" bind_addr = "127.0.0.1" audit { enable = true }"#)?;

    let cli = Caller::new(&server, "").cli();
    for words in [&["reload"][..], &["validate", &file]] {
        let ran = cli.run(words)?;
        ensure!(
            ran.code == 1 && ran.err.contains("agent.hcl:1: audit.enable is unknown"),
            "{ran:?}"
        );
    }
    Ok(())
}
