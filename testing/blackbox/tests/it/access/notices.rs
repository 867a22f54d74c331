//! Commands and DNS do not report as healthy or absent what ACLs may hide.

use super::{Caller, ROOT, protected, start};
use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::server::Launch;
use std::process::Command;

#[test]
fn commands_say_that_a_token_may_not_see_everything() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let anonymous = server.cli();
    let root = server.cli().env("CONSUL_HTTP_TOKEN", ROOT);
    for line in ["history", "catalog services", "catalog nodes", "members", "kv export"] {
        let words: Vec<_> = line.split(' ').collect();
        let ran = anonymous.run(&words)?;
        ensure!(
            ran.err.contains("ACLs may hide") && !ran.out.contains("ACL"),
            "{line}: {}",
            ran.err
        );
        ensure!(root.run(&words)?.err.is_empty(), "{line}");
    }

    // An empty file must not pass for a backup.
    ensure!(anonymous.run(&["kv", "export"])?.code == 1);

    for notice in ["ACLs may hide", "findings are not listed"] {
        ensure!(anonymous.run(&["doctor"])?.out.contains(notice), "{notice}");
        ensure!(!root.run(&["doctor"])?.out.contains(notice), "{notice}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_has_the_same_error_for_hidden_and_absent_names() -> Result<()> {
    let server = start(&protected(Launch::durable(), ""))?;
    let agent = start(&Launch::client_of(&server, "a"))?;
    Caller::new(&server, ROOT).register("m1", "web", "10.0.0.1")?;
    for dns in [server.dns, agent.dns] {
        for name in ["web.service.consul", "absent.service.consul", "n1.node.consul"] {
            let host = format!("@{}", dns.ip());
            let port = dns.port().to_string();
            let out = Command::new("dig").args([&host, "-p", &port, name]).output()?.stdout;
            contains(&String::from_utf8(out)?, &["NXDOMAIN", "ACLs may hide it"])?;
        }
    }
    Ok(())
}
