//! The keys of the block `cloud_map` for its DNS names.

use crate::CloudMapDns;
use gocompat::settings::{Key, Settings};
use integration::Setup;
use integration::block::Errors;
use net::Network;
use rutter_core::NameServers;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub const MULTIVALUE_MAX: Key = Key::whole(
    "multivalue_max",
    "the most records of a MULTIVALUE service in a response, or 0 for all that fit; with more, clients need TCP sooner",
    8,
    0,
    4096,
);
pub const VPCS: Key = Key::texts_by_name("vpcs", "the networks of each VPC, by its id");
pub const VPC_DEFAULT: Key = Key::text_or(
    "vpc_default",
    "which clients are in a VPC that `vpcs` does not have: `all` or `none`; `auto` is `none` if `vpcs` is set, else `all`",
    "auto",
);
pub const NS_NAMES: Key = Key::texts_or(
    "ns_names",
    "the name servers of each zone, at most 8; `ns1.NAMESPACE` if none are given",
    &[],
);
pub const SOA_MNAME: Key = Key::text_or(
    "soa_mname",
    "the primary server in SOA records; the first name server if none is given",
    "",
);
pub const SOA_RNAME: Key = Key::text_or(
    "soa_rname",
    "the mailbox in SOA records, with `@` or as a domain name; `hostmaster.NAMESPACE` if none is given",
    "",
);
pub const API_HOSTS: Key = Key::texts_or(
    "api_hosts",
    "the host names of the API, each of which gets a name `data-HOST`",
    &[],
);

/// Validates the values.
pub fn resolve(settings: &Settings, errors: &mut Errors) -> CloudMapDns {
    let mut one = |key: Key, text: &str| {
        errors.check(key, (!text.is_empty()).then(|| host_name(text)).transpose())
    };
    let primary = one(SOA_MNAME, settings.text(&SOA_MNAME));
    let mailbox = one(SOA_RNAME, &settings.text(&SOA_RNAME).replacen('@', ".", 1));
    let names = errors.check(NS_NAMES, name_servers(settings.texts(&NS_NAMES)));
    let api_hosts = settings.texts(&API_HOSTS).iter().map(|text| api_host(text)).collect();
    let is_open = match settings.text(&VPC_DEFAULT) {
        // Whoever lists the networks of one VPC means private zones to be private.
        "auto" => Ok(settings.texts_by_name(&VPCS).is_empty()),
        "all" => Ok(true),
        "none" => Ok(false),
        other => Err(format!("{other:?} must be auto, all or none")),
    };
    CloudMapDns {
        multivalue_max: u32::try_from(settings.whole(&MULTIVALUE_MAX)).unwrap_or(u32::MAX),
        vpcs: errors.check(VPCS, networks(settings.texts_by_name(&VPCS))),
        unmapped_vpcs_are_open: errors.check(VPC_DEFAULT, is_open),
        name_servers: NameServers { names, primary, mailbox },
        api_hosts: errors.check(API_HOSTS, api_hosts),
        ..CloudMapDns::default()
    }
}

/// The settings with which an agent serves Cloud Map's names; `None` if it does not.
///
/// `before` are those until a reload. They stay if the block was removed, so that no private zone is opened.
pub fn desired(config: &Setup, before: Option<CloudMapDns>) -> Option<CloudMapDns> {
    let block = config.blocks.get::<super::CloudMap>();
    if block.is_none() && before.is_some() {
        return before;
    }
    let rows = catalog::Interest::CloudMap(model::Tenant::DEFAULT);
    let has_source = config.sources.iter().any(|source| source.factory.holds.contains(&rows));
    let mut names = match block {
        Some(block) => block.dns.clone(),
        None if has_source || config.dev => CloudMapDns::default(),
        None => return None,
    };
    let api = block.and_then(|block| block.addresses.as_ref()).unwrap_or(&config.http);
    names.listeners = reachable(&config.dns_addresses, config);
    names.public_listeners = reachable(&config.dns_public_addresses, config);
    names.api_addresses = reachable(api, config);
    let literals = names.api_addresses.iter().filter(|ip| ip.is_ipv4()).map(IpAddr::to_string);
    names
        .api_hosts
        .extend(["localhost", "127.0.0.1"].map(str::to_owned).into_iter().chain(literals));
    Some(names)
}

/// The addresses at which clients reach these listeners.
pub fn reachable(listeners: &[IpAddr], setup: &Setup) -> Vec<IpAddr> {
    let addresses =
        listeners.iter().map(|ip| if ip.is_unspecified() { setup.advertise } else { *ip });
    Vec::from_iter(addresses.collect::<BTreeSet<_>>())
}

fn name_servers(texts: &[String]) -> Result<Vec<String>, String> {
    match texts.len() <= dns::MAX_NAME_SERVERS {
        true => texts.iter().map(|text| host_name(text)).collect(),
        false => Err(format!("at most {} names are allowed", dns::MAX_NAME_SERVERS)),
    }
}

fn api_host(text: &str) -> Result<String, String> {
    let host = host_name(text)?;
    host_name(&format!("data-{host}")).map(|_| host)
}

/// A host name in lower case, without the last dot.
fn host_name(text: &str) -> Result<String, String> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_allowed);
    match name.len() <= 253 && name.split('.').all(is_label) {
        true => Ok(name),
        false => Err(format!("{text:?} is not a domain name")),
    }
}

fn networks(
    vpcs: &BTreeMap<String, Vec<String>>,
) -> Result<BTreeMap<String, Vec<Network>>, String> {
    let vpc = |(id, networks): (&String, &Vec<String>)| {
        let networks = networks.iter().map(|text| text.parse()).collect::<Result<_, _>>();
        Ok((id.clone(), networks.map_err(|why: net::NotANetwork| format!("{id}: {why}"))?))
    };
    vpcs.iter().map(vpc).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<CloudMapDns, String> {
        let block = super::super::CloudMap::read(gocompat::hcl::parse(text).expect(text));
        block.map(|block| block.dns).map_err(|errors| errors[0].what.replace("cloud_map: ", ""))
    }

    #[test]
    fn keys_are_read_with_their_defaults() {
        assert_eq!(read(""), Ok(CloudMapDns::default()));
        let text = r#"multivalue_max = 0
            vpcs = { "vpc-1" = ["10.0.0.0/8"] }
            vpc_default = "none"
            ns_names = ["A.dns.test."]
            soa_rname = "ops@dns.test"
            api_hosts = ["api.test"]"#;
        let names = vec!["a.dns.test".to_owned()];
        let mailbox = Some("ops.dns.test".to_owned());
        let expected = CloudMapDns {
            multivalue_max: 0,
            vpcs: [("vpc-1".to_owned(), vec!["10.0.0.0/8".parse().unwrap()])].into(),
            unmapped_vpcs_are_open: false,
            name_servers: NameServers { names, primary: None, mailbox },
            api_hosts: vec!["api.test".to_owned()],
            ..CloudMapDns::default()
        };
        assert_eq!(read(text), Ok(expected));
    }

    #[test]
    fn an_unlisted_vpc_has_no_clients_once_another_is_listed() {
        const VPCS: &str = r#"vpcs = { "vpc-1" = ["10.0.0.0/8"] }"#;

        for (vpcs, default, is_open) in [
            ("", "", true),
            ("", r#"vpc_default = "none""#, false),
            (VPCS, "", false),
            (VPCS, r#"vpc_default = "all""#, true),
        ] {
            let text = format!("{vpcs}\n{default}");
            assert_eq!(read(&text).map(|it| it.unmapped_vpcs_are_open), Ok(is_open), "{text}");
        }
    }

    #[test]
    fn a_wrong_value_is_reported_with_its_key() {
        let long = format!("api_hosts = [{:?}]", "a".repeat(60));
        let many = format!("ns_names = {:?}", ["a"; 9]);
        for (text, expected) in [
            (r#"vpcs = { v = ["10.0.0.1"] }"#, r#"vpcs: v: "10.0.0.1" is not a range"#),
            (r#"vpc_default = "some""#, r#"vpc_default: "some" must be"#),
            (r#"ns_names = ["a..b"]"#, r#"ns_names: "a..b" is not a domain name"#),
            (r#"soa_mname = "a b""#, "soa_mname: "),
            (r#"soa_rname = "a@b@c""#, "soa_rname: "),
            (r#"api_hosts = ["api:8550"]"#, "api_hosts: "),
            (&long, "api_hosts: "),
            (&many, "ns_names: at most 8"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn names_are_served_for_development_with_the_block_and_with_a_source_of_ecs() {
        integration::install(bundle::ALL);
        let loaded =
            config::Inputs { dev: true, ..Default::default() }.load().expect("it is valid");
        let mut config = loaded.own.setup(&loaded.config);
        assert!(desired(&config, None).is_some());
        config.dev = false;
        for factory in integration::each(|it| it.sources) {
            let name = "main".to_owned();
            let settings = Settings::default();
            config.sources = vec![sources::Configured { factory, name, settings }];
            assert_eq!(desired(&config, None).is_some(), factory.kind == "ecs", "{}", factory.kind);
        }
        config.sources.clear();
        config.blocks.insert(super::super::CloudMap::default());
        config.http = vec![IpAddr::from([0, 0, 0, 0])];
        config.advertise = IpAddr::from([10, 0, 0, 9]);
        let names = desired(&config, None).expect("there is a block");
        assert_eq!(names.api_hosts, ["localhost", "127.0.0.1", "10.0.0.9"]);
    }
}
