//! The settings of an agent as Mesos-DNS's HTTP API reports them.

use super::MesosDns;
use crate::dns_api::{self as api, Credentials, MASKED_SECRET};
use gocompat::settings::Key;
use integration::Setup;
use sources::Configured;
use std::net::{IpAddr, SocketAddr};

impl MesosDns {
    /// The settings under Mesos-DNS's names. What an agent does not have is reported with its default there.
    pub fn report(&self, config: &Setup) -> api::Config {
        let zone = &self.zone;
        let recursors = &config.dns.recursors;
        let absolute = |name: &str| format!("{}.", name.replace('@', ".").trim_end_matches('.'));
        let zone_resolvers = self.zone_resolvers.iter();
        api::Config {
            port: config.dns_port.unwrap_or_default().into(),
            timeout: i64::try_from(recursors.timeout.as_secs()).unwrap_or(i64::MAX),
            http_port: self.http_port.unwrap_or_default().into(),
            ttl: zone.ttl.into(),
            srv_record_default_weight: zone.srv_weight.into(),
            soa_refresh: zone.soa_refresh.into(),
            soa_retry: zone.soa_retry.into(),
            soa_expire: zone.soa_expire.into(),
            soa_minttl: zone.ttl.into(),
            soa_mname: absolute(&zone.soa_mname),
            soa_rname: absolute(&zone.soa_rname),
            zone_resolvers: zone_resolvers.map(|(zone, all)| (zone.clone(), texts(all))).collect(),
            resolvers: texts(&recursors.servers),
            ip_sources: zone.ip_sources.iter().map(|source| source.name().to_owned()).collect(),
            domain: zone.domain.clone(),
            listener: first(&config.dns_addresses),
            http_listener: first(self.http_addresses.as_ref().unwrap_or(&config.http)),
            recurse_on: zone.recurse_on,
            dns_on: config.dns_port.is_some(),
            external_on: !recursors.servers.is_empty(),
            enforce_rfc952: zone.enforce_rfc952,
            set_truncate_bit: zone.set_truncate_bit,
            enumeration_on: self.enumeration_on,
            ..master(&config.sources)
        }
    }
}

/// The settings of the first source that reads a Mesos master.
fn master(sources: &[Configured]) -> api::Config {
    let source = sources.iter().find(|source| source.factory.kind == "mesos");
    let key = |name| -> Option<(&Configured, &Key)> {
        Some((source?, source?.factory.keys.iter().find(|key| key.name == name)?))
    };
    let text = |name| key(name).map_or("", |(source, key)| source.settings.text(key)).to_owned();
    let urls = key("masters").map_or(&[][..], |(source, key)| source.settings.texts(key));
    let user = text("user");
    let service_account = text("dcos_credentials_file");
    let authentication = match (user.is_empty(), service_account.is_empty()) {
        (_, false) => "iam",
        (false, true) => "basic",
        (true, true) => "",
    };
    let secret = if user.is_empty() { "" } else { MASKED_SECRET };
    api::Config {
        masters: urls.iter().map(|url| host(url).to_owned()).collect(),
        zk: text("zk")
            .rsplit_once('@')
            .map_or_else(|| text("zk"), |(_, rest)| format!("zk://{MASKED_SECRET}@{rest}")),
        mesos_https_on: urls.iter().any(|url| url.starts_with("https:")),
        ca_cert_file: text("ca_file"),
        mesos_credentials: Credentials { principal: user, secret: secret.to_owned() },
        iam_config_file: service_account,
        mesos_authentication: authentication.to_owned(),
        ..api::Config::default()
    }
}

fn texts(addresses: &[SocketAddr]) -> Vec<String> {
    addresses.iter().map(SocketAddr::to_string).collect()
}

fn first(addresses: &[IpAddr]) -> String {
    addresses.first().map(IpAddr::to_string).unwrap_or_default()
}

/// The host and port of a URL, as Mesos-DNS lists masters.
fn host(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split('/').next().unwrap_or_default()
}
