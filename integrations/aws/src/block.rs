//! The block `cloud_map`: the APIs of AWS Cloud Map and Route 53.

pub mod dns;
pub mod keys;

use crate::{AccessKey, Signatures};
use catalog::cloud_map::Quotas;
use gocompat::settings::{Diagnostic, Key, Settings, members};
use gocompat::tree::{Member, Tree, Value};
use integration::block::{self, Errors};
use keys::KEYS;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The name of the block.
pub const BLOCK: &str = "cloud_map";

/// The settings of the block.
#[derive(Debug, Clone, PartialEq)]
pub struct CloudMap {
    /// The port of the APIs; `None` if they are only on the agent's HTTP port.
    pub port: Option<u16>,
    /// The addresses of that port; `None` for those of the agent's HTTP port.
    pub addresses: Option<Vec<IpAddr>>,
    /// The time between two probes of an instance.
    pub probe_interval: Duration,
    /// The settings of the APIs.
    pub api: crate::Settings,
    /// The settings of the DNS names.
    pub dns: crate::CloudMapDns,
}

impl Default for CloudMap {
    fn default() -> CloudMap {
        resolve(&Settings::defaults(KEYS), &mut Errors::default())
    }
}

impl CloudMap {
    /// Reads the block. The error is everything that is wrong with it.
    pub fn read(block: Tree) -> Result<CloudMap, Vec<Diagnostic>> {
        let block::Body { place, members: given } = block::members(BLOCK, block)?;
        let mut given: Vec<Member> = given.into_iter().map(with_lists).collect();
        let (settings, resolved) =
            block::read(BLOCK, block::Body { place, members: given.clone() }, KEYS, resolve)?;
        if !settings.truth(&keys::AWS_COMPAT) {
            return Ok(resolved);
        }
        let of_aws = gocompat::hcl::parse(keys::AS_ON_AWS).ok().and_then(members);
        let mut of_aws = of_aws.expect("a test has read the values");
        of_aws
            .retain(|default| !given.iter().any(|set| set.key.eq_ignore_ascii_case(&default.key)));
        given.extend(of_aws);
        block::read(BLOCK, block::Body { place, members: given }, KEYS, resolve)
            .map(|(_, resolved)| resolved)
    }
}

/// In a block of lists, `name = "one"` is short for a list.
fn with_lists(member: Member) -> Member {
    let is_of_lists = |key: &Key| {
        key.form == gocompat::settings::Form::TextsByName
            && key.name.eq_ignore_ascii_case(&member.key)
    };
    if !KEYS.iter().any(is_of_lists) {
        return member;
    }
    let Some(inner) = members(member.tree.clone()) else { return member };

    let as_list = |one: Member| match one.tree.value {
        Value::Text(_) => Member {
            tree: Tree { place: one.tree.place, value: Value::List(vec![one.tree]) },
            ..one
        },
        _ => one,
    };
    let value = Value::Object(inner.into_iter().map(as_list).collect());
    Member { tree: Tree { place: member.tree.place, value }, ..member }
}

fn resolve(settings: &Settings, errors: &mut Errors) -> CloudMap {
    // All numbers are within the limits of their keys.
    let number = |key: &Key| settings.whole(key).unsigned_abs();
    let rate = |key: &Key| u32::try_from(settings.whole(key)).unwrap_or(u32::MAX);
    let mut text = |key: Key, is_valid: fn(&str) -> bool, must_be: &str| {
        let value = settings.text(&key);
        let checked = is_valid(value).then(|| value.to_owned());
        errors.check(key, checked.ok_or_else(|| format!("{value:?} must be {must_be}")))
    };
    let account = text(
        keys::ACCOUNT,
        |id| id.len() == 12 && id.bytes().all(|b| b.is_ascii_digit()),
        "twelve digits",
    );
    let is_region = |name: &str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    let region = text(keys::REGION, is_region, "a region such as eu-west-1");
    let status = text(keys::HTTP_STATUS, |name| matches!(name, "wire" | "trait"), "wire or trait");
    let consul_name =
        text(keys::CONSUL_NAME, |name| name.contains("{service}"), "a name with {service}");
    let is_name =
        |name: &str| name.bytes().all(|b| b.is_ascii_graphic()) && !name.starts_with("arn:");
    let consul_namespace = text(keys::CONSUL_NAMESPACE, is_name, "printable ASCII without spaces");
    let given_keys = settings.texts_by_name(&keys::ACCESS_KEYS);
    let mode = signatures(settings.text(&keys::SIGNATURES), !given_keys.is_empty());
    let dns = dns::resolve(settings, errors);
    let api = crate::Settings {
        account,
        region,
        signatures: errors.check(keys::SIGNATURES, mode.map(Some)).unwrap_or(Signatures::Strict),
        access_keys: access_keys(settings, given_keys, errors),
        aws_compat: settings.truth(&keys::AWS_COMPAT),
        has_modelled_statuses: status == "trait",
        operation_delay_ms: number(&keys::OPERATION_DELAY),
        custom_health_delay_ms: number(&keys::CUSTOM_HEALTH_DELAY),
        allow_private_targets: settings.truth(&keys::ALLOW_PRIVATE_TARGETS),
        quotas: Quotas {
            namespaces: number(&keys::MAX_NAMESPACES),
            services: number(&keys::MAX_SERVICES),
            service_instances: number(&keys::MAX_SERVICE_INSTANCES),
            namespace_instances: number(&keys::MAX_NAMESPACE_INSTANCES),
        },
        discover_rate: rate(&keys::DISCOVER_RATE),
        revision_rate: rate(&keys::REVISION_RATE),
        ec2_instances: errors
            .check(keys::EC2_INSTANCES, each(settings.texts_by_name(&keys::EC2_INSTANCES), ipv4)),
        consul_name,
        consul_namespace,
        consul_services: settings.texts(&keys::CONSUL_SERVICES).to_vec(),
        reserved_domains: Vec::new(),
        name_servers: dns.name_servers.clone(),
    };
    CloudMap {
        port: u16::try_from(settings.whole(&keys::PORT)).ok(),
        addresses: errors.addresses(settings, keys::LISTENER),
        probe_interval: Duration::from_millis(number(&keys::HEALTH_CHECK_INTERVAL)),
        api,
        dns,
    }
}

fn signatures(name: &str, has_keys: bool) -> Result<Signatures, String> {
    match (name, has_keys) {
        ("auto" | "strict", true) => Ok(Signatures::Strict),
        ("strict", false) => Err("strict needs at least one of access_keys".to_owned()),
        ("auto" | "lenient", _) => Ok(Signatures::Lenient),
        ("off", _) => Ok(Signatures::Off),
        _ => Err(format!("{name:?} must be auto, strict, lenient or off")),
    }
}

/// Reads the list of each name. An error has the name but no value, which may be a secret.
fn each<T>(
    lists: &BTreeMap<String, Vec<String>>,
    read: fn(&[String]) -> Result<T, &'static str>,
) -> Result<BTreeMap<String, T>, String> {
    let one = |(name, list): (&String, &Vec<String>)| {
        Ok((name.clone(), read(list).map_err(|must_be| format!("{name} must be {must_be}"))?))
    };
    lists.iter().map(one).collect()
}

/// The access keys, each with its token.
fn access_keys(
    settings: &Settings,
    given: &BTreeMap<String, Vec<String>>,
    errors: &mut Errors,
) -> BTreeMap<String, AccessKey> {
    let mut keys = errors.check(keys::ACCESS_KEYS, each(given, access_key));
    let assigned = settings.texts_by_name(&keys::ACL_TOKENS).iter().try_for_each(|(id, secret)| {
        let key = keys.get_mut(id).ok_or_else(|| format!("{id} is not one of access_keys"))?;
        let [secret] = &secret[..] else {
            return Err(format!("{id} must be the secret of one token"));
        };
        key.acl_token = Some(catalog::Token::new(secret));
        Ok(())
    });
    errors.check(keys::ACL_TOKENS, assigned);
    keys
}

fn access_key(parts: &[String]) -> Result<AccessKey, &'static str> {
    if !(1..=3).contains(&parts.len()) || parts[0].is_empty() {
        return Err("a secret, or a list of secret, session token and time of expiry");
    }
    let expires = parts.get(2).map(|time| time.parse()).transpose();
    let expires =
        expires.map_err(|_| "a list whose third item is a time such as 2030-01-31T12:00:00Z")?;
    let token = parts.get(1).filter(|token| !token.is_empty()).cloned();
    Ok(AccessKey { secret: parts[0].clone(), token, expires, acl_token: None })
}

fn ipv4(parts: &[String]) -> Result<Ipv4Addr, &'static str> {
    let address = if let [one] = parts { one.parse().ok() } else { None };
    address.ok_or("one IPv4 address")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<CloudMap, String> {
        let line = |one: Diagnostic| format!("{}: {}\n", one.place.line, one.what);
        let read = CloudMap::read(gocompat::hcl::parse(text).expect(text));
        read.map_err(|all| all.into_iter().map(line).collect())
    }

    #[test]
    fn an_empty_block_has_the_defaults() {
        let default = read("").expect("no key is required");
        assert_eq!(default.port, Some(8550));
        assert_eq!(default, CloudMap::default());
    }

    #[test]
    fn access_keys_make_signatures_strict_and_are_not_printed() {
        let text =
            r#"access_keys { A = "hidden" B = ["hidden", "token", "2030-01-31T12:00:00Z"] }"#;
        let api = read(text).expect("it is valid").api;
        assert_eq!(
            (api.signatures, api.access_keys["A"].secret.as_str()),
            (Signatures::Strict, "hidden")
        );
        assert!(api.access_keys["B"].token.is_some() && api.access_keys["B"].expires.is_some());
        assert!(!format!("{api:?}").contains("hidden"));
    }

    #[test]
    fn aws_compat_sets_only_the_keys_that_are_not_set() {
        let api = read("max_namespaces = 7 aws_compat = true").expect("it is valid").api;
        let found = (api.quotas.namespaces, api.custom_health_delay_ms, api.allow_private_targets);
        assert_eq!(found, (7, 30_000, false));
    }

    #[test]
    fn a_wrong_value_is_reported_with_its_key_and_line() {
        for (text, expected) in [
            ("\naccount = \"12\"", "2: cloud_map: account: \"12\" must be twelve digits"),
            ("region = \"eu west\"", "must be a region such as eu-west-1"),
            ("signatures = \"strict\"", "strict needs at least one of access_keys"),
            ("signatures = \"on\"", "must be auto, strict, lenient or off"),
            ("access_keys { A = \"\" }", "access_keys: A must be a secret"),
            (
                "access_keys { A = [\"hidden\", \"\", \"soon\"] }",
                "A must be a list whose third item is a time",
            ),
            ("ec2_instances { i-1 = \"::1\" }", "i-1 must be one IPv4 address"),
            ("consul_name = \"web\"", "must be a name with {service}"),
            ("listener = \"unix\"", "is not a list of IP addresses"),
            ("prot = 1", "prot; did you mean port?"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.contains(expected) && !error.contains("hidden"), "{text}: {error}");
        }
    }

    #[test]
    fn the_manual_has_each_key_with_its_default() {
        let text = include_str!("../../../docs/manual/configuration.md");
        for row in KEYS.iter().map(Key::row) {
            assert!(text.contains(&row), "configuration.md lacks {row}");
        }
    }
}
