//! `rutter xds bootstrap`: prints the configuration with which a client finds its agent.
//!
//! Source: gRPC, "xDS Bootstrap File Format in gRPC"; Envoy, `config.bootstrap.v3.Bootstrap`.

use clap::{Args, Subcommand, ValueEnum};
use client::failure::Outcome;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The cluster by which Envoy reaches the agent.
const AGENT: &str = "rutter_xds_server";

/// Prints the configuration with which gRPC or Envoy follows the catalog.
#[derive(Args)]
pub struct Xds {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the bootstrap file; no agent is called
    #[command(
        after_help = "Examples:\n  $ export GRPC_XDS_BOOTSTRAP_CONFIG=$(rutter xds bootstrap)\n  \
        $ rutter xds bootstrap -format=envoy -token-file=edge.token > envoy.json"
    )]
    Bootstrap(Bootstrap),
}

#[derive(Args)]
struct Bootstrap {
    /// The client that reads it
    #[arg(long, value_enum, ignore_case = true, default_value = "grpc")]
    format: Format,
    /// The agent's port for xDS
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8502", value_parser = address)]
    address: Address,
    /// The client's name in `why`, `drain` and the log
    #[arg(long, value_name = "NAME", default_value = "client")]
    node_id: String,
    /// The client's availability zone; default: the agent's
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// The client's ACL token, which is printed; CONSUL_HTTP_TOKEN is not used
    #[arg(long, value_name = "SECRET", conflicts_with = "token_file")]
    token: Option<String>,
    /// The file with that token
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Use TLS, with the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The client's certificate
    #[arg(long, value_name = "FILE", requires_all = ["ca_file", "client_key"])]
    client_cert: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    client_key: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    Grpc,
    Envoy,
}

#[derive(Clone)]
struct Address {
    /// A name or an IP address, without brackets.
    host: String,
    port: u16,
}

fn address(text: &str) -> Result<Address, &'static str> {
    const USAGE: &str = "use HOST:PORT, without a scheme";

    let (host, port) = text.rsplit_once(':').ok_or(USAGE)?;
    let port = port.parse().map_err(|_| USAGE)?;
    if port == 0 || host.is_empty() || host.contains('/') {
        return Err(USAGE);
    }

    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    Ok(Address { host, port })
}

impl integration::Run for Xds {
    fn execute(self) -> Outcome {
        let Command::Bootstrap(mut flags) = self.command;
        if let Some(path) = &flags.token_file {
            flags.token = Some(
                read_token(path).map_err(|why| format!("-token-file {}: {why}", path.display()))?,
            );
        }

        // The client may start in another directory.
        let paths = [&mut flags.ca_file, &mut flags.client_cert, &mut flags.client_key];
        for path in paths.into_iter().flatten() {
            *path =
                std::path::absolute(&path).map_err(|why| format!("{}: {why}", path.display()))?;
            path.to_str().ok_or_else(|| format!("{} is not UTF-8", path.display()))?;
        }

        let mut config = match flags.format {
            Format::Grpc => flags.for_grpc(),
            Format::Envoy => flags.for_envoy(),
        };
        config["node"]["id"] = json!(flags.node_id);
        // gRPC for Node.js refuses a node without a locality.
        config["node"]["locality"] = flags.zone.map_or(json!({}), |zone| json!({ "zone": zone }));

        client::output::print_json(&config, "  ")
    }
}

fn read_token(path: &Path) -> Result<String, String> {
    let bytes = std::fs::File::open(path)
        .and_then(algorithms::input::document)
        .map_err(|why| client::output::file_error(&why))?;
    let text = algorithms::text::decode(&bytes).map_err(|why| why.to_string())?;

    match text.trim() {
        "" => Err("the file is empty".to_owned()),
        token => Ok(token.to_owned()),
    }
}

impl Bootstrap {
    fn for_grpc(&self) -> Value {
        let mut credentials = match &self.ca_file {
            Some(file) => json!({ "type": "tls", "config": { "ca_certificate_file": file } }),
            None => json!({ "type": "insecure" }),
        };
        if let Some((certificate, key)) = self.client_cert.as_ref().zip(self.client_key.as_ref()) {
            credentials["config"]["certificate_file"] = json!(certificate);
            credentials["config"]["private_key_file"] = json!(key);
        }

        let Address { host, port } = &self.address;
        let uri =
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let mut config = json!({
            "xds_servers": [{
                "server_uri": uri,
                "channel_creds": [credentials],
                "server_features": ["xds_v3"],
            }],
        });
        if let Some(token) = &self.token {
            config["node"]["metadata"] = json!({ "token": token });
        }
        config
    }

    fn for_envoy(&self) -> Value {
        let mut service = json!({ "envoy_grpc": { "cluster_name": AGENT } });
        if let Some(token) = &self.token {
            service["initial_metadata"] = json!([{ "key": "x-consul-token", "value": token }]);
        }

        json!({
            "node": { "cluster": "rutter" },
            "dynamic_resources": {
                "ads_config": {
                    "api_type": "GRPC",
                    "transport_api_version": "V3",
                    "set_node_on_first_message_only": true,
                    "grpc_services": [service],
                },
                "cds_config": { "ads": {}, "resource_api_version": "V3" },
            },
            "static_resources": { "clusters": [self.agent_cluster()] },
        })
    }

    /// The static cluster by which Envoy reaches the agent.
    fn agent_cluster(&self) -> Value {
        const OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

        let Address { host, port } = &self.address;
        let is_ip = host.parse::<IpAddr>().is_ok();
        let socket = json!({ "address": host, "port_value": port });
        let endpoint = json!({ "endpoint": { "address": { "socket_address": socket } } });

        let pings = json!({ "connection_keepalive": { "interval": "30s", "timeout": "10s" } });
        let http2 = json!({
            "@type": format!("type.googleapis.com/{OPTIONS}"),
            "explicit_http_config": { "http2_protocol_options": pings },
        });

        let mut cluster = json!({
            "name": AGENT,
            "type": if is_ip { "STATIC" } else { "STRICT_DNS" },
            "typed_extension_protocol_options": { OPTIONS: http2 },
            "load_assignment": { "cluster_name": AGENT, "endpoints": [{ "lb_endpoints": [endpoint] }] },
        });
        if !is_ip {
            // By default Envoy tries only the IPv6 addresses of a name that has any, such as `::1` for `localhost`.
            cluster["dns_lookup_family"] = json!("V4_PREFERRED");
        }

        if let Some(file) = &self.ca_file {
            let san_type = if is_ip { "IP_ADDRESS" } else { "DNS" };
            cluster["transport_socket"] = self.tls_socket(file, san_type);
        }

        cluster
    }

    /// Envoy's TLS settings. `san_type` is the type of name that the agent's certificate must have.
    fn tls_socket(&self, ca_file: &Path, san_type: &str) -> Value {
        let name = json!({ "san_type": san_type, "matcher": { "exact": self.address.host } });
        let mut tls = json!({
            "alpn_protocols": ["h2"],
            "tls_params": { "tls_maximum_protocol_version": "TLSv1_3" },
            "validation_context": {
                "trusted_ca": { "filename": ca_file },
                "match_typed_subject_alt_names": [name],
            },
        });
        if let (Some(certificate), Some(key)) = (&self.client_cert, &self.client_key) {
            tls["tls_certificates"] = json!([{
                "certificate_chain": { "filename": certificate },
                "private_key": { "filename": key },
            }]);
        }

        let kind =
            "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext";
        json!({
            "name": "envoy.transport_sockets.tls",
            "typed_config": { "@type": kind, "common_tls_context": tls },
        })
    }
}
