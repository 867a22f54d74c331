//! The `acl` commands. The examples of the manual have their ordinary use, and that of `login`.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, Recorder};
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

use super::server;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn json_of(cli: &Cli, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&cli.output(&words(&format!("acl {line} -format=json")))?)?)
}

/// A new server, and commands with its first token.
fn bootstrapped() -> Result<(Server, Cli)> {
    const SECRET: &str = "8f3c1b52-7d0e-4a96-b1c4-5e2f9a6d7c30";
    let agent = server(Launch::dev())?;
    let ran = agent.cli().run_with(&words("acl bootstrap -"), &format!("{SECRET}\n"))?;
    ensure!(ran.out.contains(&format!("\nSecretID:         {SECRET}\n")), "{ran:?}");
    let cli = agent.cli().env("CONSUL_HTTP_TOKEN", SECRET);
    Ok((agent, cli))
}

/// The names in all links of a token or a role.
fn links(object: &Value) -> String {
    let members = ["Policies", "Roles", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];
    let all = members.iter().filter_map(|member| object[member].as_array()).flatten();
    let name = |link: &Value| {
        let names = [
            &link["Name"],
            &link["ServiceName"],
            &link["NodeName"],
            &link["TemplateVariables"]["Name"],
        ];
        names.iter().find_map(|name| name.as_str()).unwrap_or("?").to_owned()
    };
    all.map(name).collect::<Vec<_>>().join(" ")
}

#[test]
fn an_update_replaces_appends_or_merges_links() -> Result<()> {
    let (_agent, cli) = bootstrapped()?;
    json_of(&cli, "policy create -name=a")?;
    let b =
        json_of(&cli, "policy create -name=b")?["ID"].as_str().unwrap_or_default()[..13].to_owned();
    json_of(&cli, "role create -name=r -policy-name=a")?;
    let token =
        json_of(&cli, "token create -policy-name=a -service-identity=web:dc1,dc2 -expires-ttl=1h")?;
    let update = format!(
        "token update -accessor-id={}",
        &token["AccessorID"].as_str().unwrap_or_default()[..13]
    );
    let file = tempfile::NamedTempFile::new()?;
    let block = |name| format!("TemplatedPolicy \"builtin/service\" {{\n  Name = \"{name}\"\n}}\n");
    std::fs::write(&file, block("x") + &block("y"))?;
    let file = file.path().display();
    for (line, expected) in [
        (format!("{update} -description=kept"), "a web"),
        (format!("{update} -policy-id={b}"), "b web"),
        (format!("{update} -append-policy-name=a -append-policy-name=b"), "b a web"),
        (format!("{update} -merge-policies -policy-name=a -role-name=r"), "b a r web"),
        (format!("{update} -service-identity=db -append-node-identity=n:dc1"), "b a r db n"),
        (format!("{update} -append-templated-policy-file={file}"), "b a r db n x y"),
        (format!("{update} -replace-templated-policy=builtin/node -var=name:z"), "b a r db n z"),
        ("role update -name=r -policy-name=b -service-identity=s".to_owned(), "a b s"),
        ("role update -name=r -no-merge -policy-name=b".to_owned(), "b"),
    ] {
        let got = links(&json_of(&cli, &line)?);
        ensure!(got == expected, "{line}: {got}");
    }
    json_of(&cli, "policy update -name=a -description=kept -valid-datacenter=dc1")?;
    let policy = json_of(&cli, "policy update -name=a -rules=acl=\"read\"")?;
    ensure!(policy["Description"] == "kept" && policy["Datacenters"] == json!(["dc1"]), "{policy}");
    let policy = json_of(&cli, "policy update -name=a -no-merge")?;
    ensure!(policy["Description"] == "" && policy["Rules"] == "", "{policy}");
    Ok(())
}

#[test]
fn an_update_of_a_login_keeps_what_no_flag_sets() -> Result<()> {
    let (_agent, cli) = bootstrapped()?;
    let flags = "-kubernetes-host=https://a.example -kubernetes-ca-cert=c -kubernetes-service-account-jwt=j";
    json_of(
        &cli,
        &format!("auth-method create -name=k -type=kubernetes -max-token-ttl=90s {flags}"),
    )?;
    let method = json_of(&cli, "auth-method update -name=k -kubernetes-host=https://b.example")?;
    let config = json!({"Host": "https://b.example", "CACert": "c", "ServiceAccountJWT": "j"});
    ensure!(method["Config"] == config && method["MaxTokenTTL"] == "1m30s", "{method}");
    let listed = "k:\n   Type:         kubernetes\n   Description:  \n\n";
    cli.prints(&words("acl auth-method list"), listed)?;

    let flags = "-bind-type=templated-policy -bind-name=builtin/node -bind-vars=name=a";
    let rule = json_of(&cli, &format!("binding-rule create -method=k {flags}"))?;
    let id = rule["ID"].as_str().unwrap_or_default();
    let expected = format!(
        "ID:           {id}\nAuthMethod:   k\nDescription:  d\nBindType:     templated-policy\n\
         BindName:     builtin/node\nBindVars:     \n     - Name: a\nSelector:     \n\n"
    );
    cli.prints(&["acl", "binding-rule", "update", "-id", &id[..4], "-description=d"], &expected)?;
    let deleted = format!("Binding rule \"{id}\" deleted successfully\n");
    cli.prints(&["acl", "binding-rule", "delete", "-id", &id[..4]], &deleted)?;
    cli.prints(&words("acl binding-rule list"), "")
}

#[test]
fn a_wrong_command_says_what_is_wrong() -> Result<()> {
    let (_agent, cli) = bootstrapped()?;
    let table = r#"
        acl token create | Cannot create a token without specifying -policy-name
        acl token create -policy-name=x | Failed to create new token: Unexpected response code: 500 (No such ACL policy
        acl token create -policy-id=0000 | cannot resolve policy ID 0000: Partial policy ID is not unique
        acl token create -policy-id= | No such policy ID with prefix
        acl token create -node-identity=n | Malformed -node-identity argument: "n"
        acl token create -templated-policy=builtin/node -var=n | malformed -var argument
        acl token read | Must specify the -accessor-id parameter
        acl token read -accessor-id=zz | cannot determine token ID: No such token ID with prefix: zz
        acl token read -self -expanded | Cannot use both
        acl token update -accessor-id=anonymous -policy-name=a -append-policy-name=b | Cannot combine the use of
        acl policy create | Missing required '-name' flag
        acl policy create -name=a -rules=@absent | cannot load rules: Failed to read file: open absent
        acl policy read -name=a | policy not found: a
        acl policy delete -name=a | cannot determine policy ID: No such policy with name: a
        acl role read -name=a | Role not found with name "a"
        acl auth-method create -name=a -type=jwt -config=[] | cannot parse JSON configuration file
        acl binding-rule create -method=a | Missing required '-bind-name' flag
        acl templated-policy preview -name=builtin/node | name is required
        acl set-agent-token default | Missing TOKEN argument
        acl set-agent-token other x | Unknown token type
        acl bootstrap | Failed ACL bootstrapping: Unexpected response code: 403
        login -method=a -token-sink-file=t | Missing required '-bearer-token-file' flag
        login -method=a -token-sink-file=t -bearer-token-file=/dev/null | No bearer token found in /dev/null
        logout | cannot destroy token: Unexpected response code: 403"#;
    for (line, part) in table.lines().filter_map(|row| row.split_once(" | ")) {
        let ran = cli.run(&words(line))?;
        ensure!(ran.code == 1 && ran.out.is_empty() && ran.err.contains(part), "{line}: {ran:?}");
    }
    Ok(())
}

#[test]
fn a_login_sends_no_token_and_stores_its_own_privately() -> Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let agent = Recorder::start("200 OK", r#"{"SecretID": "new"}"#)?;
    let directory = tempfile::tempdir()?;
    let proof = directory.path().join("jwt");
    let sink = directory.path().join("run/token");
    std::fs::write(&proof, "a.b.c\n")?;
    let [proof_text, sink_text] = [&proof, &sink].map(|path| path.display().to_string());
    let cli = Cli::of(agent.addr)
        .env("CONSUL_HTTP_TOKEN", "old")
        .env("CONSUL_HTTP_TOKEN_FILE", &sink_text);
    cli.prints(
        &["login", "-method=ci", "-bearer-token-file", &proof_text, "-token-sink-file", &sink_text],
        "",
    )?;
    ensure!(!agent.last().to_lowercase().contains("x-consul-token"), "{}", agent.last());
    ensure!(std::fs::read_to_string(&sink)? == "new");
    ensure!(sink.metadata()?.permissions().mode() & 0o777 == 0o600);
    ensure!(std::fs::read_dir(directory.path().join("run"))?.count() == 1);
    Ok(())
}

#[test]
fn unknown_blocks_of_a_policy_are_stored_only_under_the_name_consul() -> Result<()> {
    let (_agent, cli) = bootstrapped()?;
    let directory = tempfile::tempdir()?;
    let consul = cli.named_consul(directory.path())?;
    let warning =
        "Warning: the policy is stored, but these blocks are unknown and have no effect: ";
    for (command, rules, expected) in [
        (
            "create",
            r#"servce_prefix "" { policy = "read" }"#,
            r#""servce_prefix" (did you mean "service_prefix"?)"#,
        ),
        (
            "update",
            r#"{"a\né": {}, "b": {}, "c": {}, "d": {}}"#,
            r#""a\n\u{e9}", "b", "c", and 1 more"#,
        ),
    ] {
        let words = ["acl", "policy", command, "-name=p", "-rules", rules];
        let before = cli.output(&["acl", "policy", "list"])?;
        cli.run(&words)?.has_error(1, &[expected])?;
        cli.prints(&["acl", "policy", "list"], &before)?;

        let ran = consul.run(&words)?;
        ensure!(ran.code == 0 && ran.err == format!("{warning}{expected}\n"), "{ran:?}");
        ensure!(ran.out.contains(rules), "{ran:?}");
    }
    cli.output(&["acl", "policy", "update", "-name=p", "-rules", "acl = \"read\""]).map(drop)
}

#[test]
fn the_time_of_a_token_is_in_the_zone_of_the_command() -> Result<()> {
    let (_agent, cli) = bootstrapped()?;
    contains(&cli.env("TZ", "ABC-5").output(&words("acl token read -self"))?, &[" +0500 ABC\n"])
}
