//! Resolves the configuration: no optional values, all texts parsed, dependencies between keys checked. Pure except for
//! this host's name and addresses, which are read if they are not configured.

use crate::addresses::{Addresses, addresses, client_addresses};
use crate::config::{Checks, Config, Queries};
use crate::http_api::http_api;
use crate::log::log_to;
use crate::members::{self, members};
use crate::ports::{check_ports, ports};
use crate::prefer;
use crate::raw::{Raw, RawDns};
use crate::values::{duration_of, nanos};
use anyhow::{Context, bail, ensure};
use integration::KeyError;
use model::{Nanos, Node, NodeName, Text, TextMap};
use rutter_core::Expect;
use std::time::Duration;
use uuid::Uuid;

/// Consul's minimal session TTL.
const SESSION_TTL_MIN: Nanos = Nanos::seconds(10);
/// Consul's limits for a value and a transaction.
const KV_MAX_VALUE_SIZE: i64 = 512 * 1024;
const TXN_MAX_REQ_LEN: i64 = KV_MAX_VALUE_SIZE;
/// The upper limit for both: what fits into a log entry.
const MAX_KV_VALUE: usize = 15 << 20;

/// Consul's default and maximal wait time of a blocking query.
const DEFAULT_QUERY_TIME: Duration = Duration::from_secs(300);
const MAX_QUERY_TIME: Duration = Duration::from_secs(600);

/// Consul's limit on the output of a check, and the time after which a new output is written to the catalog.
const CHECK_OUTPUT_MAX_SIZE: i64 = 4096;
const CHECK_UPDATE_INTERVAL: Nanos = Nanos::seconds(300);

/// All errors in a configuration, one a line; most begin with their key.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.iter().map(|fault| format!("{fault:#}")).collect::<Vec<_>>().join("\n"))]
pub struct Faults(pub Vec<anyhow::Error>);

/// The purpose of a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// To run a server in memory.
    Dev,
    /// To run or validate any other agent.
    Serve,
}

/// Validates the settings and adds defaults.
pub fn resolve(raw: Raw, purpose: Use) -> Result<Config, Faults> {
    let faults: Vec<_> = faults(&raw, purpose).into_iter().filter_map(Result::err).collect();
    if !faults.is_empty() {
        return Err(Faults(faults));
    }

    fill_in(raw, purpose == Use::Dev).map_err(|error| Faults(vec![error]))
}

/// Validates each part of the configuration by itself.
fn faults(raw: &Raw, purpose: Use) -> Vec<anyhow::Result<()>> {
    let datacenter = raw.datacenter.as_deref().unwrap_or("dc1").to_ascii_lowercase();
    vec![
        check_role(raw, purpose),
        check_datacenter(&datacenter),
        addresses(raw).and_then(|own| members(raw, own.bind, 0)).map(drop),
        client_addresses(raw).map(drop),
        ports(raw).map(drop),
        check_ports(raw),
        crate::wan::wan(raw, None).map(drop),
        node_id(raw).map(drop),
        node_name(raw).map(drop),
        check_node_meta(raw),
        log_level(raw.log_level.as_deref().unwrap_or("info")).map(drop),
        dns_config(raw, &datacenter).map(drop),
        checks(raw).map(drop),
        queries(raw).map(drop),
        http_api(raw, false).map(drop),
        limits(raw).map(drop),
        session_ttl_min(raw).map(drop),
        log_to(raw).map(drop),
    ]
}

fn fill_in(mut raw: Raw, dev: bool) -> anyhow::Result<Config> {
    let server = dev || raw.server == Some(true);
    raw.server = Some(server);
    let addresses = addresses(&raw)?;
    let (http, dns_addresses) = client_addresses(&raw)?;
    let datacenter = raw.datacenter.as_deref().unwrap_or("dc1").to_ascii_lowercase();
    let node_id = node_id(&raw)?;
    let name = node_name(&raw)?;
    let limits = limits(&raw)?;
    let ports = ports(&raw)?;
    let mut members = members(&raw, addresses.bind, ports.serf_lan)?;
    if dev {
        members.expect = Expect::Alone;
    }
    Ok(Config {
        access: crate::acl::AccessControl::default(),
        connect: crate::connect::Connect::by_default(dev),
        tls: crate::tls::TlsConfig::default(),
        secured: crate::steps::Steps::default(),
        https: crate::addresses::https_addresses(&raw),
        warnings: warnings(&raw, &name, dev),
        errors: members::errors(&raw, &members),
        telemetry: Default::default(),
        members,
        wan: crate::wan::wan(&raw, ports.serf_wan)?,
        server,
        node: node_row(&name, &addresses, &raw),
        node_id: node_id.unwrap_or_else(Uuid::new_v4),
        node_id_given: node_id.is_some(),
        bind: addresses.bind,
        advertise: addresses.advertise,
        http,
        dns_addresses,
        dns_public_addresses: crate::addresses::public_dns_addresses(&raw, addresses.advertise)?,
        dev,
        log_level: log_level(raw.log_level.as_deref().unwrap_or("info"))?,
        log: log_to(&raw)?,
        bootstrap: raw.bootstrap == Some(true) && !dev,
        auto_reload: raw.auto_reload_config.unwrap_or(false),
        queries: queries(&raw)?,
        session_ttl_min: session_ttl_min(&raw)?,
        kv_max_value_size: limits.kv_max_value_size,
        txn_max_req_len: limits.txn_max_req_len,
        http_max_conns_per_client: limits.http_max_conns_per_client,
        http_api: http_api(&raw, dev)?,
        coordinates: !raw.disable_coordinates.unwrap_or(false),
        checks: checks(&raw)?,
        ports,
        dns: dns::Config { node: name.clone(), ..dns_config(&raw, &datacenter)? },
        data: if dev { None } else { raw.data_dir },
        pid_file: raw.pid_file.filter(|file| !file.as_os_str().is_empty()),
        primary_datacenter: raw
            .primary_datacenter
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| datacenter.clone()),
        datacenter,
    })
}

fn node_id(raw: &Raw) -> anyhow::Result<Option<Uuid>> {
    let given = raw.node_id.as_deref().filter(|id| !id.is_empty());
    given.map(Uuid::parse_str).transpose().context(KeyError::that("node_id", "must be a UUID"))
}

fn node_name(raw: &Raw) -> anyhow::Result<String> {
    let name =
        raw.node_name.clone().filter(|name| !name.is_empty()).map_or_else(net::host::name, Ok)?;
    ensure!(!name.is_empty(), KeyError::that("node_name", "cannot be empty"));
    Ok(name)
}

fn session_ttl_min(raw: &Raw) -> anyhow::Result<Nanos> {
    Ok(duration_of("session_ttl_min", &raw.session_ttl_min)?.unwrap_or(SESSION_TTL_MIN))
}

/// The block `limits`.
struct Limits {
    kv_max_value_size: usize,
    txn_max_req_len: usize,
    http_max_conns_per_client: Option<usize>,
}

fn limits(raw: &Raw) -> anyhow::Result<Limits> {
    let bytes = |key: &str, given: Option<i64>, usual| {
        let bytes = positive(key, given.unwrap_or(usual))?;
        ensure!(
            bytes <= MAX_KV_VALUE,
            KeyError::new(
                key,
                format!("{key}={bytes} is more than the {MAX_KV_VALUE} bytes that the log takes")
            )
        );
        Ok(bytes)
    };
    let typed = &raw.limits;
    Ok(Limits {
        kv_max_value_size: bytes(
            "limits.kv_max_value_size",
            typed.kv_max_value_size,
            KV_MAX_VALUE_SIZE,
        )?,
        txn_max_req_len: bytes(
            "limits.txn_max_req_len",
            typed.txn_max_req_len.filter(|it| *it != 0),
            TXN_MAX_REQ_LEN,
        )?,
        http_max_conns_per_client: typed
            .http_max_conns_per_client
            .map(|most| usize::try_from(most).ok().filter(|most| *most > 0).unwrap_or(usize::MAX)),
    })
}

/// Consul's warnings at the start.
fn warnings(raw: &Raw, node_name: &str, dev: bool) -> Vec<String> {
    let mut warnings: Vec<String> =
        agent::undiscoverable("Node name", node_name).into_iter().collect();
    if !dev && raw.bootstrap == Some(true) {
        warnings.push("bootstrap = true: do not enable unless necessary".to_owned());
    }
    if raw.bootstrap_expect == Some(1) {
        let same = "BootstrapExpect is set to 1; this is the same as Bootstrap mode.";
        warnings.push(same.to_owned());
    }
    if raw.bootstrap_expect == Some(2) {
        let two =
            "bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance.";
        warnings.push(two.to_owned());
    } else if raw.bootstrap_expect.is_some_and(|expected| expected > 2 && expected % 2 == 0) {
        let even = "bootstrap_expect is even number: A cluster with an even number of servers does \
                    not achieve optimum fault tolerance.";
        warnings.push(even.to_owned());
    }
    if raw.client_addr.as_deref() == Some("") {
        warnings.push(
            "client_addr is empty: HTTP and DNS listen only where the block addresses says"
                .to_owned(),
        );
    }
    warnings.extend(members::warnings(raw));
    warnings.extend(prefer::warning(raw));
    warnings.extend(crate::http_api::warning(raw));
    warnings
}

/// Source: Consul, "check_output_max_size" and the related keys.
fn checks(raw: &Raw) -> anyhow::Result<Checks> {
    let output = raw.check_output_max_size.unwrap_or(CHECK_OUTPUT_MAX_SIZE);
    let output = usize::try_from(output).ok().filter(|output| *output > 0);
    let output = output.with_context(|| {
        let why = "must be positive, to discard check output use the discard_check_output flag";
        KeyError::that("check_output_max_size", why).related_to("discard_check_output")
    })?;
    let interval = duration_of("check_update_interval", &raw.check_update_interval)?
        .unwrap_or(CHECK_UPDATE_INTERVAL);
    Ok(Checks {
        output_max_size: output,
        update_interval: interval.positive().unwrap_or_default(),
        discard_output: raw.discard_check_output == Some(true),
        scripts: scripts(raw),
    })
}

/// Which script checks are enabled.
pub(super) fn scripts(raw: &Raw) -> agent::Scripts {
    if raw.enable_script_checks == Some(true) {
        agent::Scripts::On
    } else if raw.enable_local_script_checks == Some(true) {
        agent::Scripts::Local
    } else {
        agent::Scripts::Off
    }
}

/// Consul's rules with its messages.
fn check_role(raw: &Raw, purpose: Use) -> anyhow::Result<()> {
    let dev = purpose == Use::Dev;
    let server = raw.server.unwrap_or(false) || dev;
    let expected = raw.bootstrap_expect.unwrap_or(0);
    let bootstrap = raw.bootstrap == Some(true);
    let data = raw.data_dir.as_ref().filter(|dir| !dir.as_os_str().is_empty());
    ensure!(
        server || !bootstrap,
        KeyError::among(&["bootstrap", "server"], "'bootstrap = true' requires 'server = true'")
    );
    ensure!(
        expected >= 0,
        KeyError::that(
            "bootstrap_expect",
            format!("cannot be {expected}. Must be greater than or equal to zero")
        )
    );
    ensure!(
        server || expected == 0,
        KeyError::among(
            &["bootstrap_expect", "server"],
            "'bootstrap_expect > 0' requires 'server = true'"
        )
    );
    ensure!(
        !dev || expected <= 1,
        KeyError::among(&["bootstrap_expect"], "'bootstrap_expect > 0' not allowed in dev mode")
    );
    ensure!(
        dev || !bootstrap || expected == 0,
        KeyError::among(
            &["bootstrap_expect", "bootstrap"],
            "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive"
        )
    );
    // The message is Consul's.
    ensure!(dev || data.is_some(), KeyError::that("data_dir", "cannot be empty"));
    Ok(())
}

/// Source: Consul, "-datacenter": letters, digits, hyphens and underscores.
fn check_datacenter(name: &str) -> anyhow::Result<()> {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    ensure!(
        !name.is_empty() && name.chars().all(fits),
        KeyError::that("datacenter", "can only contain lowercase alphanumeric, - or _ characters.")
    );
    Ok(())
}

fn log_level(text: &str) -> anyhow::Result<tracing::Level> {
    Ok(match text.to_ascii_lowercase().as_str() {
        "trace" => tracing::Level::TRACE,
        "debug" => tracing::Level::DEBUG,
        "" | "info" => tracing::Level::INFO,
        "warn" | "warning" => tracing::Level::WARN,
        "err" | "error" => tracing::Level::ERROR,
        _ => bail!(KeyError::that(
            "log_level",
            format!("{text:?} is none of trace, debug, info, warn, err")
        )),
    })
}

fn positive(name: &str, value: i64) -> anyhow::Result<usize> {
    match usize::try_from(value) {
        Ok(value) if value > 0 => Ok(value),
        _ => bail!(KeyError::new(name, format!("{name}={value} must be more than 0"))),
    }
}

/// A time that is not positive means the default.
fn queries(raw: &Raw) -> anyhow::Result<Queries> {
    let read = |name: &'static str, text: &Option<String>, usual: Duration| {
        anyhow::Ok(duration_of(name, text)?.and_then(Nanos::positive).unwrap_or(usual))
    };
    Ok(Queries {
        default_time: read("default_query_time", &raw.default_query_time, DEFAULT_QUERY_TIME)?,
        max_time: read("max_query_time", &raw.max_query_time, MAX_QUERY_TIME)?,
        discovery_max_stale: read("discovery_max_stale", &raw.discovery_max_stale, Duration::ZERO)?,
    })
}

fn dns_config(raw: &Raw, datacenter: &str) -> anyhow::Result<dns::Config> {
    let typed: &RawDns = &raw.dns_config;
    let usual = dns::Config::default();
    let ttl = |given: Nanos| given.positive().unwrap_or_default();
    let mut service_ttl = usual.service_ttl;
    for (service, text) in typed.service_ttl.iter().flatten() {
        let given = nanos(text)
            .with_context(|| KeyError::at(&format!("dns_config.service_ttl.{service}")))?;
        service_ttl.insert(service.clone(), ttl(given));
    }
    let soa = typed.soa.as_ref().map_or(usual.soa, |soa| dns::Soa {
        refresh: soa.refresh.unwrap_or(usual.soa.refresh),
        retry: soa.retry.unwrap_or(usual.soa.retry),
        expire: soa.expire.unwrap_or(usual.soa.expire),
        min_ttl: soa.min_ttl.unwrap_or(usual.soa.min_ttl),
    });
    duration_of("dns_config.cache_max_age", &typed.cache_max_age)?;
    let alt_domain = raw.alt_domain.clone().filter(|domain| !domain.is_empty());
    check_alt_domain(alt_domain.as_deref().unwrap_or_default(), datacenter)?;
    Ok(dns::Config {
        domain: raw.domain.clone().filter(|domain| !domain.is_empty()).unwrap_or(usual.domain),
        alt_domain,
        datacenter: datacenter.to_owned(),
        node: usual.node,
        availability_zone: prefer::own_zone(raw),
        prefer: prefer::kind(typed)?,
        prefer_min_instances: prefer::min_instances(typed, usual.prefer_min_instances)?,
        node_ttl: duration_of("dns_config.node_ttl", &typed.node_ttl)?.map_or(usual.node_ttl, ttl),
        service_ttl,
        only_passing: typed.only_passing.unwrap_or(usual.only_passing),
        a_record_limit: dns_limit("a_record_limit", typed.a_record_limit, usual.a_record_limit)?,
        udp_answer_limit: dns_limit(
            "udp_answer_limit",
            typed.udp_answer_limit,
            usual.udp_answer_limit,
        )?,
        disable_compression: typed.disable_compression.unwrap_or(usual.disable_compression),
        enable_truncate: typed.enable_truncate.unwrap_or(usual.enable_truncate),
        enable_additional_node_meta_txt: typed
            .enable_additional_node_meta_txt
            .unwrap_or(usual.enable_additional_node_meta_txt),
        soa,
        max_stale: dns_max_stale(raw)?,
        recursors: dns_recursors(raw)?,
        ..usual
    })
}

/// Source: Consul, `dns_config.allow_stale` and `max_stale`.
fn dns_max_stale(raw: &Raw) -> anyhow::Result<Option<Duration>> {
    let typed = &raw.dns_config;
    let limit = duration_of("dns_config.max_stale", &typed.max_stale)?;
    Ok(match typed.allow_stale {
        Some(false) => Some(Duration::ZERO),
        _ => limit.map(|limit| limit.positive().unwrap_or_default()),
    })
}

/// Source: Consul, `recursors`, `dns_config.recursor_timeout` and `recursor_strategy`.
fn dns_recursors(raw: &Raw) -> anyhow::Result<dns::Recursors> {
    let typed = &raw.dns_config;
    let usual = dns::Recursors::default();
    let timeout = duration_of("dns_config.recursor_timeout", &typed.recursor_timeout)?;
    let strategy = typed.recursor_strategy.as_deref().unwrap_or_default();
    Ok(dns::Recursors {
        servers: integration::addresses::resolvers(
            "recursors",
            raw.recursors.as_deref().unwrap_or_default(),
        )?,
        timeout: timeout.and_then(Nanos::positive).unwrap_or(usual.timeout),
        strategy: match strategy.to_ascii_lowercase().as_str() {
            "" | "sequential" => dns::Strategy::Sequential,
            "random" => dns::Strategy::Random,
            _ => bail!(KeyError::that(
                "dns_config.recursor_strategy",
                format!("{strategy:?} is neither \"sequential\" nor \"random\"")
            )),
        },
        ..usual
    })
}

fn dns_limit(key: &str, given: Option<i64>, usual: usize) -> anyhow::Result<usize> {
    let Some(given) = given else { return Ok(usual) };
    usize::try_from(given).ok().with_context(|| {
        KeyError::that(
            &format!("dns_config.{key}"),
            format!("cannot be {given}. Must be greater than or equal to zero"),
        )
    })
}

/// The second domain must not begin with a label that has a meaning within the zone.
fn check_alt_domain(domain: &str, datacenter: &str) -> anyhow::Result<()> {
    let first = domain.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let reserved = ["service", "connect", "node", "query", "addr", datacenter];
    ensure!(
        !reserved.contains(&&*first),
        KeyError::that(
            "alt_domain",
            format!("cannot start with {{service,connect,node,query,addr,{datacenter}}}")
        )
    );
    Ok(())
}

/// Source: Consul, "-node-meta".
fn check_node_meta(raw: &Raw) -> anyhow::Result<()> {
    let meta = raw.node_meta.iter().flatten();
    ensure!(
        meta.clone().count() <= 64,
        KeyError::new(
            "node_meta",
            "node_meta: Node metadata cannot contain more than 64 key/value pairs"
        )
    );
    for (key, value) in meta {
        let known = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let diagnostic = if key.is_empty() {
            "Key cannot be blank"
        } else if !key.chars().all(known) {
            "Key contains invalid characters"
        } else if key.len() > 128 {
            "Key is too long (limit: 128 characters)"
        } else if key.starts_with("consul-") {
            "Key prefix 'consul-' is reserved for internal use"
        } else if value.len() > 512 {
            "Value is too long (limit: 512 characters)"
        } else {
            continue;
        };
        bail!(KeyError::new(
            "node_meta",
            format!("node_meta: Couldn't load metadata pair ('{key}', '{value}'): {diagnostic}")
        ));
    }
    Ok(())
}

/// The row of this node in the catalog.
///
/// Source: observed on Consul 1.21, where each server's node has these addresses and metadata.
fn node_row(name: &str, addresses: &Addresses, raw: &Raw) -> Node {
    let mut meta = TextMap::from([
        ("consul-network-segment".into(), Text::default()),
        ("consul-version".into(), crate::CONSUL_VERSION.into()),
    ]);
    for (key, value) in raw.node_meta.iter().flatten() {
        meta.insert(Text::from(key.as_str()), Text::from(value.as_str()));
    }
    Node {
        name: NodeName::new(name),
        id: None,
        address: Text::from(addresses.advertise.to_string()),
        tagged_addresses: Some(addresses.tagged.clone()),
        meta: Some(meta),
        locality: None,
    }
}
