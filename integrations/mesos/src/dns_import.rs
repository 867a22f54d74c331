//! `rutter import mesos-dns-config`: converts the configuration file of Mesos-DNS.
//!
//! The file is read as Mesos-DNS reads it: keys in any case, missing ones with their defaults. Our own readers then
//! validate the values, so what is printed can be loaded.

mod typed;

use crate::dns_block;
use anyhow::Context;
use clap::Args;
use client::failure::Outcome;
use client::output;
use gocompat::hcl::quote;
use gocompat::settings::Diagnostic;
use gocompat::tree::{Member, Place, Tree, Value};
use integration::{Command, Run};
use sources::Configured;
use std::path::PathBuf;
use typed::Typed;

/// Flags of `rutter import mesos-dns-config`.
#[derive(Args)]
#[command(
    long_about = "Converts the configuration file of Mesos-DNS and prints the result: what differs from the defaults \
                  of an agent, and comments about settings without an equivalent.",
    after_help = "Examples:\n  $ rutter import mesos-dns-config /etc/mesos-dns/config.json \\\n      > /etc/rutter/mesos.hcl"
)]
pub struct MesosDnsConfig {
    /// Configuration file of Mesos-DNS, in JSON
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

pub const COMMAND: Command = Command::of::<MesosDnsConfig>(
    "mesos-dns-config",
    "Convert the configuration file of Mesos-DNS",
);

impl Run for MesosDnsConfig {
    /// Prints the converted file, or all its errors.
    fn execute(self) -> Outcome {
        let shown = self.file.display().to_string();
        let bytes = std::fs::File::open(&self.file)
            .and_then(algorithms::input::document)
            .with_context(|| format!("cannot read {shown}"))?;
        output::print(&convert(&bytes, &shown)?);
        Ok(())
    }
}

/// The keys of Mesos-DNS that have no equivalent, and why none is needed.
const WITHOUT_EQUIVALENT: &[(&str, &str)] = &[
    ("RefreshSeconds", "changes are applied when the master reports them"),
    ("StateTimeoutSeconds", "reading the master's state may take 5 minutes"),
    ("ZkDetectionTimeout", "while no master leads, the last state is served"),
    ("SOAMinttl", "not used by Mesos-DNS either; negative responses are cached for `ttl`"),
    ("CertFile", "client certificates for the master are not supported"),
    ("KeyFile", "client certificates for the master are not supported"),
];

/// The file that the converted configuration names for the secret, which is not copied.
const PASSWORD_FILE: &str = "/etc/rutter/mesos.password";

/// Converts the content of a file, whose name in error messages is `shown`. The error has a line for each problem.
fn convert(bytes: &[u8], shown: &str) -> Result<String, String> {
    let typed = typed::read(bytes, shown)?;
    let config = &typed.config;
    if config.zk.is_empty() && config.masters.is_empty() {
        return Err(format!("{shown}: zk or masters must name the Mesos masters"));
    }
    if !config.dns_on && !config.http_on {
        return Err(format!("{shown}: dnsOn or httpOn must be true"));
    }
    let mut output = vec![format!("# Converted from {}.", quote(shown))];
    output.extend(dns_lines(&typed));
    let mut diagnostics = Vec::new();
    let blocks = [
        ("source \"mesos\" \"main\"", source_lines(&typed)),
        (dns_block::BLOCK, dns_block::changed(block(mesos_dns_members(&typed)))),
    ];
    for (name, lines) in blocks {
        output.push(String::new());
        match lines {
            Ok(lines) if lines.is_empty() => output.push(format!("{name} {{}}")),
            Ok(lines) => {
                output.push(format!("{name} {{"));
                output.extend(lines.into_iter().map(|line| format!("  {line}")));
                output.push("}".to_owned());
            }
            Err(wrong) => diagnostics.extend(wrong),
        }
    }
    if !diagnostics.is_empty() {
        let line = |one: &Diagnostic| format!("{shown}:{}: {}", one.place.line, one.what);
        return Err(diagnostics.iter().map(line).collect::<Vec<_>>().join("\n"));
    }
    let notes = notes(&typed);
    if !notes.is_empty() {
        output.push(String::new());
    }
    output.extend(notes.iter().map(|note| format!("# {note}")));
    Ok(output.join("\n"))
}

/// The agent's own settings: the address and port of DNS, and the resolvers for other domains.
fn dns_lines(typed: &Typed) -> Vec<String> {
    let config = &typed.config;
    let port = if config.dns_on { config.port } else { -1 };
    let mut lines = vec![
        format!("ports {{ dns = {port} }}"),
        format!("addresses {{ dns = {} }}", quote(&config.listener)),
    ];
    if !config.external_on {
        return lines;
    }
    if config.resolvers.is_empty() {
        lines.push(
            "# Mesos-DNS used the resolvers in its /etc/resolv.conf; list them here:".to_owned(),
        );
        lines.push("# recursors = []".to_owned());
    } else {
        let resolvers: Vec<String> = config.resolvers.iter().map(|text| quote(text)).collect();
        lines.push(format!("recursors = [{}]", resolvers.join(", ")));
    }
    lines.push(format!("dns_config {{ recursor_timeout = \"{}s\" }}", config.timeout));
    lines
}

/// The block of the source that reads the master.
fn source_lines(typed: &Typed) -> Result<Vec<String>, Vec<Diagnostic>> {
    let config = &typed.config;
    let scheme = if config.mesos_https_on { "https" } else { "http" };
    let masters = config.masters.iter().map(|master| format!("{scheme}://{master}"));
    let masters = typed.member("masters", "Masters", texts(masters));
    let text = |key: &str, from: &str, value: &str| {
        (!value.is_empty()).then(|| typed.member(key, from, Value::Text(value.to_owned())))
    };
    let mut members = vec![masters];
    members.extend(text("zk", "Zk", &config.zk));
    members.extend(text("ca_file", "CACertFile", &config.ca_cert_file));
    if config.mesos_https_on && config.ca_cert_file.is_empty() {
        members.push(typed.member("insecure", "MesosHTTPSOn", Value::Bool(true)));
    }
    match config.mesos_authentication.as_str() {
        "basic" => {
            members.extend(text("user", "MesosCredentials", &config.mesos_credentials.principal));
            members.extend(text("password_file", "MesosCredentials", PASSWORD_FILE));
        }
        "iam" => {
            members.extend(text("dcos_credentials_file", "IAMConfigFile", &config.iam_config_file));
        }
        _ => {}
    }
    let read = Configured::read(
        &Vec::from_iter(crate::INTEGRATION.sources),
        "mesos",
        "main",
        Place::default(),
        block(members),
    )?;
    Ok(read.settings.changed(read.factory.keys))
}

/// The members of the block `mesos_dns`: the keys that Mesos-DNS has, too.
fn mesos_dns_members(typed: &Typed) -> Vec<Member> {
    // Mesos-DNS's own defaults are names below `mesos`, whatever the domain is. Ours are below the domain.
    let of_domain = [dns_block::keys::SOA_MNAME.name, dns_block::keys::SOA_RNAME.name];
    let known = dns_block::KEYS.iter().filter_map(|key| {
        let (name, value) = typed.value(key.name)?;
        let is_default = of_domain.contains(&key.name) && !typed.is_changed(name);
        (!is_default).then(|| typed.member(key.name, name, value))
    });
    let off = typed.member("http_port", "HttpOn", Value::Number("-1".to_owned()));
    known.chain((!typed.config.http_on).then_some(off)).collect()
}

/// Comments about settings that have no equivalent.
fn notes(typed: &Typed) -> Vec<String> {
    let mut notes = Vec::new();
    if typed.config.mesos_authentication == "basic" {
        notes.push(format!("Write the secret of the user to {PASSWORD_FILE}."));
    }
    let changed = WITHOUT_EQUIVALENT.iter().filter(|(name, _)| typed.is_changed(name));
    notes.extend(changed.map(|(name, why)| format!("{name} has no equivalent: {why}.")));
    let unknown = typed.unknown.iter();
    notes.extend(
        unknown.map(|name| format!("{} is unknown to Mesos-DNS and ignored.", quote(name))),
    );
    notes
}

fn block(members: Vec<Member>) -> Tree {
    Tree { place: Place::default(), value: Value::Object(members) }
}

fn texts(all: impl Iterator<Item = String>) -> Value {
    let text = |text| Tree { place: Place::default(), value: Value::Text(text) };
    Value::List(all.map(text).collect())
}

#[cfg(test)]
mod tests;
