//! Commands work with agents that have fields and words of a later version.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, Recorder};
use serde_json::Value;

/// Runs a command against an agent that always sends this body, and expects success without a warning.
fn output(command: &str, body: &'static str) -> Result<String> {
    let agent = Recorder::start("200 OK", body)?;

    Cli::of(agent.addr).output(&Vec::from_iter(command.split(' ')))
}

#[test]
fn the_words_and_fields_of_a_newer_agent_are_printed() -> Result<()> {
    for (command, body) in [
        ("sources", r#"[{"State": "novel", "New": 1}]"#),
        ("sinks", r#"[{"State": "novel", "HolderState": "novel", "New": 1}]"#),
        ("why web", r#"{"Kind": "novel", "Instances": [{"New": 1}]}"#),
        ("history", r#"{"Rows": [{"Kind": "novel", "Action": "x", "Door": "x", "New": 1}]}"#),
        ("blame web", r#"{"Subject": "x", "Rows": [{"Kind": "novel", "New": 1}]}"#),
        ("converge", r#"{"Consumers": ["novel"], "New": 1}"#),
        ("vip list", r#"{"VIPs": [{"Datapath": "novel", "New": 1}]}"#),
        ("weight", r#"[{"Service": "novel", "New": 1}]"#),
        ("services port", r#"[{"Service": "novel", "New": 1}]"#),
        ("route list", r#"[{"Service": "novel", "New": 1}]"#),
        ("route set a.example web", r#"{"After": {"Service": "novel", "New": 1}, "New": 1}"#),
        ("route remove a.example", r#"{"Before": {"Route": "novel", "New": 1}, "New": 1}"#),
        ("route acme", r#"{"Directory": "novel", "New": 1}"#),
        ("route certificate", r#"[{"Issuer": "novel", "New": 1}]"#),
        ("route domains", r#"[{"Domain": "novel", "New": 1}]"#),
        ("operator agents", r#"{"ShutOut": ["novel"], "New": 1}"#),
        ("operator history", r#"{"Age": "novel", "New": 1}"#),
    ] {
        let text = output(command, body)?;
        ensure!(text.contains("novel"), "{command}: {text}");

        let json: Value = output(&format!("{command} -format=json"), body)?.parse()?;
        ensure!(json == body.parse::<Value>()?, "{command}: {json}");
    }
    Ok(())
}

#[test]
fn a_response_of_another_form_is_not_taken_for_an_empty_list() -> Result<()> {
    let agent = Recorder::start("200 OK", r#"{"Sources": [{"State": "failing"}]}"#)?;

    Cli::of(agent.addr).run(&["sources"])?.has_error(1, &["unexpected form"])
}
