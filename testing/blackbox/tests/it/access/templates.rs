//! Templates need the permissions for what they read, and no others.

use super::{Caller, ROOT, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{comes_to, equals};
use blackbox::server::Launch;
use serde_json::Value;

const READS: &str = r#"key_prefix "app/" { policy = "read" }"#;

#[test]
fn a_template_reads_single_keys_without_other_permissions_but_lists_none() -> Result<()> {
    let launch = protected(Launch::dev(), "enable_key_list_policy = true");
    let out = launch.dir().join("out");
    let source = launch.dir().join("many.ctmpl");
    let list = r#"{{ range tree "app/" }}{{ .Value }}{{ end }}"#;
    let sink = format!(
        r#"sink "template" "t" {{ destination = {out:?} wait = "0s" contents = {list:?} }}"#
    );
    let server = start(&launch.hcl(&sink))?;
    let root = Caller::new(&server, ROOT);
    root.put("/v1/kv/app/7", &"live".into())?;
    let app = root.issue("app", READS)?;
    root.assign("default", &app)?;
    std::fs::write(
        &source,
        r#"{{ range loop 300 }}{{ keyOrDefault (print "app/" .) "" }}{{ end }}"#,
    )?;
    let ran = server.cli().run(&["template", &source.display().to_string()])?;
    ensure!(ran.out == "live" && ran.err.is_empty(), "{}", ran.err);
    eventually("the diagnostic", || {
        ensure!(root.get("/v1/rutter/sinks")?.text().contains("key:list") && !out.exists());
        Ok(())
    })?;
    root.change(&app, &READS.replace("read", "list"))?;
    eventually("the file", || equals(std::fs::read_to_string(&out)?, "live"))
}

#[test]
fn a_list_that_may_be_hidden_is_written_with_a_warning() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let out = launch.dir().join("out");
    let list = r#"nodes:{{ range service "web" }} {{ .Node }}{{ end }}"#;
    let keys = format!("destination = {out:?} contents = {list:?} reload_interval = \"0s\"");
    let server = start(&launch.hcl(&format!(r#"sink "template" "t" {{ {keys} }}"#)))?;

    let root = Caller::new(&server, ROOT);
    root.register("m2", "web", "10.0.0.2")?;
    let rules = r#"service "web" { policy = "read" } node "m1" { policy = "read" }"#;
    root.assign("default", &root.issue("one-node", rules)?)?;

    root.sees("/v1/rutter/sinks", "the token lacks node:read for some nodes")?;
    comes_to(&out, "nodes:")?;

    root.register("m1", "web", "10.0.0.1")?;
    comes_to(&out, "nodes: m1")?;
    root.sees("/v1/rutter/sinks", r#""Complaints": []"#)
}

#[test]
fn the_command_checks_exactly_the_reads_of_its_final_rendering() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let source = launch.dir().join("in.ctmpl");
    let server = start(&launch)?;

    let root = Caller::new(&server, ROOT);
    root.put("/v1/kv/app/stage", &"live".into())?;
    root.put("/v1/kv/live/mode", &"on".into())?;
    root.register("m1", "web", "10.0.0.1")?;
    let others = r#"key_prefix "live/" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let app = root.issue("app", &format!("{READS} {others}"))?;

    let rows = [
        // The first rendering lacks the key, and asks for the prefix `none/`.
        (
            r#"{{ range tree (print (keyOrDefault "app/stage" "none") "/") }}{{ .Value }}{{ end }}"#,
            Ok("on"),
        ),
        // So many keys are fetched as one prefix, which the token may read in part.
        (r#"{{ range loop 300 }}{{ keyExists (print "other/" .) }}{{ end }}"#, Err("key:read")),
        (r#"{{ (node "m1").Node.Address }}"#, Ok("10.0.0.1")),
        (r#"{{ (node "m1").Services }}"#, Err("service:read")),
    ];

    for (text, expected) in rows {
        std::fs::write(&source, text)?;
        let ran = app.cli().run(&["template", &source.display().to_string()])?;

        let is_right = match expected {
            Ok(output) => ran.code == 0 && ran.out == output,
            Err(right) => ran.code == 1 && ran.err.contains(&format!("lacks permission '{right}'")),
        };
        ensure!(is_right, "{text}: {ran:?}");
    }
    Ok(())
}

#[test]
fn the_pages_of_bamboo_need_the_right_for_its_keys() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let keys = format!("destination = {:?} token = {ROOT:?}", launch.dir().join("out"));
    let sink = format!(r#"sink "template" "t" {{ {keys} syntax = "bamboo" contents = "x" }}"#);
    let server = start(&launch.hcl(&sink))?;
    let root = Caller::new(&server, ROOT);
    let path = "/v1/rutter/sinks/template/t/services";
    eventually("the page", || root.ok("GET", path, &Value::Null))?;
    let rules =
        ["agent", "node", "service"].map(|it| format!(r#"{it}_prefix "" {{ policy = "read" }}"#));
    root.issue("monitor", &rules.join("\n"))?.refused("GET", path, &Value::Null, 403, "key:read")
}

#[test]
fn a_certificate_needs_the_right_for_its_service_and_follows_a_rotation() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let out = launch.dir().join("out");
    let source = launch.dir().join("leaf.ctmpl");
    std::fs::write(
        &source,
        r#"{{ range caRoots }}{{ .RootCertPEM }}{{ end }}{{ with caLeaf "web" }}{{ .CertPEM }}{{ .PrivateKeyPEM }}{{ end }}"#,
    )?;
    let server =
        start(&launch.hcl(&format!(
            r#"sink "template" "t" {{ destination = {out:?} source = {source:?} }}"#
        )))?;
    let root = Caller::new(&server, ROOT);
    let app = root.issue("app", r#"service "other" { policy = "write" }"#)?;
    root.assign("default", &app)?;
    eventually("the diagnostic", || {
        ensure!(
            root.get("/v1/rutter/sinks")?.text().contains("needs service:write") && !out.exists()
        );
        Ok(())
    })?;
    root.change(&app, r#"service "web" { policy = "write" }"#)?;
    // After the rotation there are two roots, and the leaf is followed by the cross-signed one.
    for (rotates, certificates) in [(false, 2), (true, 4)] {
        root.put(
            "/v1/connect/ca/configuration",
            &serde_json::json!({ "Config": { "Rotate": rotates } }),
        )?;
        let text = eventually("the file", || {
            let text = std::fs::read_to_string(&out)?;
            ensure!(
                text.matches("BEGIN CERTIFICATE").count() == certificates
                    && text.contains("PRIVATE KEY"),
                "{text}"
            );
            Ok(text)
        })?;
        ensure!(server.cli().output(&["template", &source.display().to_string()])? == text);
    }
    Ok(())
}
