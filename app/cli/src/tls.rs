//! `rutter tls`: creates an authority and certificates as files, with Consul's names. No agent is needed.

use super::failure::Outcome;
use super::output;
use clap::{Args, Subcommand};
use pki::{Algorithm, Certificate, Issuer, Key, Purpose, Terms};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::OpenOptionsExt;

/// Certificates of one kind in a directory have the numbers up to this one.
const LAST_FILE_NUMBER: u32 = 10_000;
/// A certificate is valid this long before it was made, for machines whose clocks are behind.
const BACKDATED_SECONDS: i64 = 60;

const SERVER_WARNING: &str = "\
==> WARNING: Server Certificates grants authority to become a
    server and access all state in the cluster including root keys
    and all ACL tokens. Do not distribute them to production hosts
    that are not server nodes. Store them as securely as CA keys.";

/// Creates an authority and certificates.
#[derive(Subcommand)]
pub enum Tls {
    /// Create a certificate authority for the agents
    #[command(subcommand)]
    Ca(CaCommand),
    /// Create certificates for servers, client agents and commands
    #[command(subcommand)]
    Cert(CertCommand),
}

#[derive(Subcommand)]
pub enum CaCommand {
    /// Write the certificate and the key of a new certificate authority (CA)
    Create(CreateAuthority),
}

#[derive(Subcommand)]
pub enum CertCommand {
    /// Write a new certificate and its key
    Create(CreateCertificate),
}

impl Tls {
    /// Runs the subcommand.
    pub fn run(self) -> Outcome {
        match self {
            Tls::Ca(CaCommand::Create(command)) => command.run(),
            Tls::Cert(CertCommand::Create(command)) => command.run(),
        }
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter tls ca create\n  $ rutter tls ca create -name-constraint"
)]
pub struct CreateAuthority {
    /// For how many days the CA is valid
    #[arg(long, default_value_t = 1825)]
    days: u32,
    /// The domain of the cluster, with which the names of the files begin
    #[arg(long, default_value = "consul")]
    domain: String,
    /// Let the CA sign only for the domain, localhost and the additional constraints
    #[arg(long)]
    name_constraint: bool,
    /// Another domain that -name-constraint permits; may be repeated
    #[arg(long, value_name = "DOMAIN")]
    additional_name_constraint: Vec<String>,
    /// The id of a cluster, which becomes a SPIFFE id in the certificate
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// The common name of the CA
    #[arg(long, value_name = "NAME")]
    common_name: Option<String>,
}

impl CreateAuthority {
    fn run(self) -> Outcome {
        let files = Files::named(&format!("{}-agent-ca", self.domain));
        if let Some(name) = files.existing() {
            return Err(format!("{name} already exists.").into());
        }
        let mut permitted = Vec::new();
        if self.name_constraint {
            permitted = self.additional_name_constraint;
            permitted.extend([self.domain.clone(), "localhost".to_owned()]);
        }
        let terms = valid_for(self.days).map_err(text)?;
        let common_name = self.common_name.filter(|name| !name.is_empty());
        let cluster_id = self.cluster_id.filter(|id| !id.is_empty());
        let terms = Terms {
            common_name: common_name.unwrap_or_else(|| format!("Consul Agent CA {}", terms.serial)),
            uri: cluster_id.map(|id| format!("spiffe://{id}.{}", self.domain)),
            purpose: Purpose::Authority { permitted },
            ..terms
        };
        let key = Key::generate(Algorithm::P256).map_err(text)?;
        let root = Issuer::root(&terms, key).map_err(text)?;
        files.save(root.certificate(), root.key())
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter tls cert create -server -dc dc1\n  \
                        $ rutter tls cert create -client -additional-ipaddress 10.0.0.7")]
pub struct CreateCertificate {
    /// Create the certificate of a server
    #[arg(long)]
    server: bool,
    /// Create the certificate of a client agent
    #[arg(long)]
    client: bool,
    /// Create a certificate for commands and other clients of the HTTP API
    #[arg(long)]
    cli: bool,
    /// The certificate of the CA
    #[arg(long, value_name = "FILE", default_value = "#DOMAIN#-agent-ca.pem")]
    ca: String,
    /// The key of the CA
    #[arg(long, value_name = "FILE", default_value = "#DOMAIN#-agent-ca-key.pem")]
    key: String,
    /// With -server: add the name NODE.server.DC.DOMAIN
    #[arg(long)]
    node: Option<String>,
    /// For how many days the certificate is valid
    #[arg(long, default_value_t = 365)]
    days: u32,
    /// The datacenter
    #[arg(long, default_value = "dc1")]
    dc: String,
    /// The domain of the cluster
    #[arg(long, default_value = "consul")]
    domain: String,
    /// Another DNS name besides localhost; may be repeated
    #[arg(long, value_name = "NAME")]
    additional_dnsname: Vec<String>,
    /// Another IP address besides 127.0.0.1; may be repeated
    #[arg(long, value_name = "ADDRESS")]
    additional_ipaddress: Vec<String>,
}

impl CreateCertificate {
    fn run(self) -> Outcome {
        let kind = match (self.server, self.client, self.cli) {
            _ if self.ca.is_empty() => return Err("Please provide the ca".into()),
            _ if self.key.is_empty() => return Err("Please provide the key".into()),
            (true, false, false) => "server",
            (false, true, false) => "client",
            (false, false, true) => "cli",
            _ => return Err("Please provide either -server, -client, or -cli".into()),
        };
        let terms = self.terms(kind)?;
        let prefix = format!("{}-{kind}-{}", self.dc, self.domain);
        let files = (0..=LAST_FILE_NUMBER)
            .map(|number| Files::named(&format!("{prefix}-{number}")))
            .find(|files| files.existing().is_none())
            .ok_or("Could not find a filename that doesn't already exist")?;
        let [ca_file, key_file] =
            [&self.ca, &self.key].map(|it| it.replacen("#DOMAIN#", &self.domain, 1));
        let ca = fs::File::open(&ca_file)
            .and_then(algorithms::input::document)
            .map_err(|error| format!("cannot read CA: {ca_file}: {error}"))?;
        let key = fs::File::open(&key_file)
            .and_then(algorithms::input::document)
            .map_err(|error| format!("cannot read CA key: {key_file}: {error}"))?;
        if self.server {
            output::print(SERVER_WARNING);
        }
        output::print(&format!("==> Using {ca_file} and {key_file}"));
        let ca = Certificate::from_pem(&ca).map_err(|error| format!("{ca_file}: {error}"))?;
        let key = Key::from_pem(&key).map_err(|error| format!("{key_file}: {error}"))?;
        let issuer =
            Issuer::new(ca, key).map_err(|error| format!("{ca_file}, {key_file}: {error}"))?;
        let key = Key::generate(Algorithm::P256).map_err(text)?;
        let certificate = issuer.sign(&terms, &key.public()).map_err(text)?;
        let now = terms.not_before + BACKDATED_SECONDS;
        certificate.verify(&[], issuer.certificate(), now).map_err(text)?;
        files.save(&certificate, &key)
    }

    fn terms(&self, kind: &str) -> Result<Terms, String> {
        let given = |list: &[String]| -> Vec<String> {
            list.iter().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect()
        };
        let name = format!("{kind}.{}.{}", self.dc, self.domain);
        let mut dns_names = given(&self.additional_dnsname);
        match self.node.as_deref().filter(|node| !node.is_empty()) {
            Some(_) if !self.server => return Err("-node requires -server".to_owned()),
            node => dns_names.extend(node.map(|node| format!("{node}.{name}"))),
        }
        dns_names.extend([name.clone(), "localhost".to_owned()]);
        let mut addresses: Vec<IpAddr> = Vec::new();
        for address in given(&self.additional_ipaddress) {
            let invalid = |_| format!("-additional-ipaddress: {address:?} is not an IP address");
            addresses.push(address.parse().map_err(invalid)?);
        }
        addresses.extend((!self.cli).then_some(IpAddr::from(Ipv4Addr::LOCALHOST)));
        let purpose = if self.cli { Purpose::Any } else { Purpose::ServerAndClient };
        Ok(Terms {
            common_name: name,
            dns_names,
            addresses,
            purpose,
            ..valid_for(self.days).map_err(text)?
        })
    }
}

fn text(error: pki::Error) -> String {
    error.to_string()
}

/// Terms with a serial number and the times; 0 days are a year, as in Consul.
fn valid_for(days: u32) -> Result<Terms, pki::Error> {
    let now = jiff::Timestamp::now().as_second();
    Ok(Terms {
        serial: pki::random_serial()?,
        not_before: now - BACKDATED_SECONDS,
        not_after: now + i64::from(if days == 0 { 365 } else { days }) * 86_400,
        ..Terms::default()
    })
}

/// The names of the files of a certificate and its key.
struct Files {
    certificate: String,
    key: String,
}

impl Files {
    fn named(stem: &str) -> Files {
        Files { certificate: format!("{stem}.pem"), key: format!("{stem}-key.pem") }
    }

    fn existing(&self) -> Option<&String> {
        [&self.certificate, &self.key].into_iter().find(|name| fs::symlink_metadata(name).is_ok())
    }

    /// Writes both files or none. Existing files are never replaced.
    fn save(&self, certificate: &Certificate, key: &Key) -> Outcome {
        create(&self.key, &key.pem(), 0o600)?;
        create(&self.certificate, &certificate.pem(), 0o666)
            .inspect_err(|_| drop(fs::remove_file(&self.key)))?;
        output::print(&format!("==> Saved {}\n==> Saved {}", self.certificate, self.key));
        Ok(())
    }
}

fn create(name: &str, content: &str, mode: u32) -> Result<(), String> {
    let failed = |error| format!("cannot write {name}: {error}");
    let mut file =
        OpenOptions::new().write(true).create_new(true).mode(mode).open(name).map_err(failed)?;
    let written = file.write_all(content.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(name))).map_err(failed)
}
