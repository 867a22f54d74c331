//! Client libraries manage ACLs, at a server and at a client agent; the programs are in `testing/clients`.

use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::golang;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed, require};

use super::{client_of, server};

/// Runs a program with a new server, and with a client agent of another.
fn walk(program: impl Fn(&Server) -> Command) -> Result<()> {
    let servers = [server(Launch::dev())?, server(Launch::durable())?];
    for agent in [&servers[0], &client_of(&servers[1])?] {
        let mut command = program(agent);
        for setting in ["CONSUL_HTTP_ADDR", "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_SSL"] {
            command.env_remove(setting);
        }
        let output = printed(command)?;
        ensure!(output.ends_with("walked through\n"), "it ended early:\n{output}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn consuls_go_client_manages_acls_and_logs_in() -> Result<()> {
    let program = golang::program("api")?;
    walk(|agent| {
        let mut command = Command::new(&program);
        command.arg("acl").arg(agent.http.to_string());
        command
    })
}

/// Prints a JWT, and in the following lines the public key that signed it.
pub(crate) const ISSUE: &str = r#"set -e
encode() { base64 -w0 | tr '+/' '-_' | tr -d =; }
openssl genpkey -algorithm ed25519 -out key
printf %s "$(printf '{"alg":"EdDSA"}' | encode)." > signed
printf '{"sub":"Billing","iat":1,"exp":99999999999}' | encode >> signed
echo "$(cat signed).$(openssl pkeyutl -sign -inkey key -rawin -in signed | encode)"
openssl pkey -in key -pubout"#;

fn walk_in_python(kind: &str) -> Result<()> {
    require(&["python3", "openssl"]);
    let packages = installed(kind);
    let directory = tempfile::tempdir()?;
    let mut issue = Command::new("sh");
    issue.args(["-c", ISSUE]).current_dir(&directory);
    let issued = printed(issue)?;
    let (jwt, key) = issued.split_once('\n').unwrap_or_default();
    walk(|agent| {
        let mut python = Command::new("python3");
        python.arg("-B").arg(workspace().join("testing/clients").join(kind).join("acl.py"));
        python.arg(agent.http.ip().to_string()).arg(agent.http.port().to_string());
        python.args([key, jwt]).env("PYTHONPATH", &packages);
        python
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn py_consul_manages_acls_and_logs_in() -> Result<()> {
    walk_in_python("python")
}

#[test]
#[ignore = "full tier: other programs"]
fn python_consul2_manages_acls_and_logs_in() -> Result<()> {
    walk_in_python("consul2")
}
