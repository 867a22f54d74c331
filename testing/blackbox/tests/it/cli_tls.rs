//! `rutter tls` writes files that OpenSSL accepts, and signs with authorities that OpenSSL has made.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::tools::require;

/// Runs a command in a directory, and checks whether it succeeds and that its output has these parts.
fn check(directory: &Path, line: &str, succeeds: bool, parts: &[&str]) -> Result<()> {
    let words: Vec<&str> = line.split(' ').collect();
    let mut command = Cli::new().command(&words);
    if words[0] == "openssl" {
        command = Command::new("openssl");
        command.args(&words[1..]);
    }
    let ran = command.current_dir(directory).output()?;
    let text = String::from_utf8([ran.stdout, ran.stderr].concat())?;
    ensure!(ran.status.success() == succeeds, "{line}: {}\n{text}", ran.status);
    ensure!(parts.iter().all(|part| text.contains(part)), "{line}: expected {parts:?} in\n{text}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn created_certificates_have_consuls_names() -> Result<()> {
    require(&["openssl"]);
    let directory = tempfile::tempdir()?;
    let works = |line: &str, parts: &[&str]| check(directory.path(), line, true, parts);
    let fails = |line: &str, part: &str| check(directory.path(), line, false, &[part]);
    fails("tls cert create -server", "cannot read CA: consul-agent-ca.pem")?;
    works("tls ca create -name-constraint", &["==> Saved consul-agent-ca.pem\n"])?;
    fails("tls ca create", "consul-agent-ca.pem already exists.")?;
    let server = "tls cert create -server -dc east -node a -additional-ipaddress=::1";
    works(server, &["WARNING", "==> Saved east-server-consul-0-key.pem\n"])?;
    works(server, &["==> Saved east-server-consul-1.pem\n"])?;
    works("tls cert create -client", &["==> Saved dc1-client-consul-0.pem\n"])?;
    works("tls cert create -cli", &["==> Saved dc1-cli-consul-0.pem\n"])?;
    let verify = "openssl verify -x509_strict -CAfile consul-agent-ca.pem";
    for rest in [
        "-purpose sslserver -verify_hostname server.east.consul east-server-consul-0.pem",
        "-purpose sslclient -verify_hostname a.server.east.consul -verify_ip ::1 east-server-consul-1.pem",
        "-verify_hostname client.dc1.consul -verify_ip 127.0.0.1 dc1-client-consul-0.pem",
        "-purpose sslclient -verify_hostname localhost dc1-cli-consul-0.pem",
    ] {
        works(&format!("{verify} {rest}"), &["OK"])?;
    }
    for key in ["consul-agent-ca-key.pem", "dc1-client-consul-0-key.pem"] {
        works(&format!("openssl pkey -check -noout -in {key}"), &["valid"])?;
        ensure!(directory.path().join(key).metadata()?.permissions().mode() & 0o777 == 0o600);
    }
    fails("tls cert create -server -client", "Please provide either -server, -client, or -cli")?;
    fails("tls cert create -client -node a", "-node requires -server")?;
    fails("tls cert create -client -additional-ipaddress a", "is not an IP address")?;
    fails("tls cert create -client -additional-dnsname a.org", "outside the name constraints")?;
    fails("tls cert create -client -key dc1-cli-consul-0-key.pem", "does not belong")?;
    ensure!(!directory.path().join("dc1-client-consul-1-key.pem").exists());

    let subject = "-subj /DC=org/DC=example/OU=a/OU=b/CN=own";
    works(&format!("openssl req -x509 -newkey rsa:2048 -nodes {subject} -keyout k -out c"), &[])?;
    works("tls cert create -client -domain own -ca c -key k", &[])?;
    works("openssl verify -CAfile c dc1-client-own-0.pem", &["OK"])
}
