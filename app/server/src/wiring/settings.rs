//! The settings of HTTP and DNS, from the configuration and the ports that were bound.

use super::role::largest_entry;
use crate::nofile;
use crate::sockets::{Sockets, local_addresses};
use cluster::Expect;
use config::Config;
use config::{BUILD_DATE, CONSUL_VERSION};
use rutter_http::{Identity, Settings};
use std::net::{SocketAddr, TcpListener};

/// What this node reports about itself. The DNS port is added when it is served.
pub(super) fn identity_of(
    config: &Config,
    sockets: &Sockets,
    encrypted: bool,
) -> anyhow::Result<Identity> {
    let http = local_addresses(&sockets.http)?;
    let server = sockets.server.as_ref().map(TcpListener::local_addr).transpose()?;
    let server_port = server.map_or(config.ports.server, |address| address.port());
    Ok(Identity {
        node_name: config.node.name.clone(),
        node_id: config.node_id,
        node_meta: config.node.meta.clone().unwrap_or_default(),
        datacenter: config.datacenter.clone(),
        primary_datacenter: config.primary_datacenter.clone(),
        version: CONSUL_VERSION.to_owned(),
        revision: String::new(),
        build_date: BUILD_DATE.to_owned(),
        address: config.advertise,
        server_address: SocketAddr::new(config.advertise, server_port),
        serf_lan_port: sockets.gossip_port(config),
        join_port: config.members.join.port,
        serf_wan_port: sockets.wan_port(config),
        wan_join_port: config.wan.join.port,
        http_port: http.first().map_or(0, SocketAddr::port),
        dns_port: 0,
        server: config.server,
        bootstrap: config.members.expect == Expect::Alone,
        bootstrap_expect: config.members.expected(),
        encrypted,
        dev_mode: config.dev,
        data_dir: config.data.as_ref().map_or(String::new(), |dir| dir.display().to_string()),
    })
}

pub(super) fn http_settings(config: &Config) -> Settings {
    let translates = config.dns.translates_wan.then(|| {
        (
            http::HeaderName::from_static("x-consul-translate-addresses"),
            http::HeaderValue::from_static("true"),
        )
    });
    Settings {
        session_ttl_min: config.session_ttl_min,
        default_query_time: config.queries.default_time,
        max_query_time: config.queries.max_time,
        discovery_max_stale: config.queries.discovery_max_stale,
        kv_max_value_size: config.kv_max_value_size,
        txn_max_req_len: config.txn_max_req_len,
        coordinates: config.coordinates,
        xds: config.ports.xds,
        printable_paths: config.http_api.printable_paths,
        use_cache: config.http_api.use_cache,
        response_headers: config
            .http_api
            .response_headers
            .iter()
            .cloned()
            .chain(translates)
            .collect(),
        block_endpoints: config.http_api.block_endpoints.clone(),
        allow_write_from: config.http_api.allow_write_from.clone(),
        ui_path: config.http_api.ui_path.clone(),
        has_initial_management: config.server && config.access.initial_management.is_some(),
        mesh: config.connect.guards,
        ..Settings::default()
    }
}

pub(super) fn dns_settings(config: &Config, shares: &nofile::Shares) -> dns::Config {
    let mut settings = config.dns.clone();
    settings.limits.tcp_connections = shares.dns_tcp;
    settings.limits.sent_to_recursors = shares.recursions;
    settings
}

/// The default limit for loopback. All wrappers of a machine come from there, and each keeps a connection.
const LOOPBACK_CONNECTIONS: usize = 4096;

pub(super) fn http_limits(config: &Config, shares: &nofile::Shares) -> net::http::Limits {
    let usual = net::http::Limits::default();
    let entry = largest_entry(config);

    // With few file descriptors, local programs must still leave connections to other machines.
    let of_loopback = LOOPBACK_CONNECTIONS.min(shares.http / 2).max(usual.connections_per_client);
    let configured = config.http_max_conns_per_client;

    net::http::Limits {
        connections: shares.http,
        refusing: shares.refusing,
        connections_per_client: configured.unwrap_or(usual.connections_per_client),
        connections_of_loopback: Some(configured.unwrap_or(of_loopback)),
        head: config.http_api.max_header_bytes.unwrap_or(usual.head),
        // The JSON of an entry is slightly longer than the entry.
        body: entry + entry / 4,
        ..usual
    }
}
