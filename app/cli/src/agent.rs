//! `rutter agent`: Consul's flags, which override the configuration files.

use super::dialect::Dialect;
use super::entrypoint;
use super::flags::variable;
use super::key_flags::KeyFlags;
use super::stateful_set;
use anyhow::Context;
use clap::Args;
use config::exposure::VARIABLE;
use config::{Format, Inputs, Raw};
use server::wiring;
use std::path::PathBuf;

/// Flags of `rutter agent`; each overrides the configuration key of the same meaning.
#[derive(Args, Clone, Default)]
#[command(
    after_help = "Examples:\n  $ rutter agent -dev\n  $ rutter agent -server -bootstrap-expect=1 -data-dir=/var/lib/rutter \\\n      -config-file=/etc/rutter/agent.hcl\n  $ rutter agent -server -data-dir=/var/lib/rutter -retry-join=10.0.0.1 \\\n      -config-dir=/etc/rutter\n  $ rutter agent -data-dir=/var/lib/rutter -retry-join=10.0.0.1 -insecure\n\n\
                  With the block cloud_map, the AWS CLI and SDKs find the agent after:\n  \
                  export AWS_ENDPOINT_URL_SERVICEDISCOVERY=http://127.0.0.1:8550\n  \
                  export AWS_ENDPOINT_URL_ROUTE_53=http://127.0.0.1:8550\n  \
                  export AWS_DISABLE_HOST_PREFIX_INJECTION=true"
)]
pub struct AgentFlags {
    /// Run an in-memory server on loopback; no data is stored
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    dev: Option<bool>,
    /// Start even if other machines can join this agent, or use its API, without a secret (RUTTER_INSECURE)
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    insecure: Option<bool>,
    /// Run as a server, which stores the replicated log; otherwise as a client agent
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    server: Option<bool>,
    /// Run as the first server, which needs no others
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    bootstrap: Option<bool>,
    /// Number of servers to wait for before they elect a leader; 1 for a single server
    #[arg(long, value_name = "N")]
    bootstrap_expect: Option<i64>,
    /// Directory for stored data
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Configuration file, or directory of `.hcl` and `.json` files; may be repeated, later ones
    /// override earlier ones
    #[arg(long, visible_alias = "config-dir", value_name = "PATH")]
    config_file: Vec<PathBuf>,
    /// Format of all configuration files, whatever their extension: hcl or json
    #[arg(long, value_name = "LANGUAGE", value_parser = Format::named)]
    config_format: Option<Format>,
    /// Configuration in HCL, which overrides files and flags; may be repeated
    #[arg(long, value_name = "TEXT")]
    hcl: Vec<String>,
    /// Reload configuration files when they change
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    auto_reload_config: Option<bool>,
    /// File to write the process id to
    #[arg(long, value_name = "FILE")]
    pid_file: Option<PathBuf>,
    /// Address to advertise to other nodes; default: the bind address
    #[arg(long, value_name = "IP")]
    advertise: Option<String>,
    /// Address to advertise to other datacenters
    #[arg(long, value_name = "IP")]
    advertise_wan: Option<String>,
    /// DNS domain to serve
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// Alternative name of the DNS domain
    #[arg(long, value_name = "NAME")]
    alt_domain: Option<String>,
    /// Metadata of this node, `key:value`; may be repeated
    #[arg(long, value_name = "PAIR", value_parser = pair)]
    node_meta: Vec<(String, String)>,
    /// Wait time of a blocking query that does not set one
    #[arg(long, value_name = "TIME")]
    default_query_time: Option<String>,
    /// Maximum wait time of a blocking query
    #[arg(long, value_name = "TIME")]
    max_query_time: Option<String>,
    /// Network that may send HTTP writes, such as 10.0.0.0/8; may be repeated
    #[arg(long, value_name = "NETWORK")]
    allow_write_http_from: Vec<String>,
    /// Datacenter that is authoritative for data shared by all datacenters
    #[arg(long, value_name = "NAME")]
    primary_datacenter: Option<String>,
    #[command(flatten)]
    key_flags: KeyFlags,
    /// Name of this node; default: the host name
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Id of this node; default: a random one, stored in the data directory
    #[arg(long, value_name = "UUID")]
    node_id: Option<String>,
    /// Address to bind for traffic between nodes
    #[arg(long, value_name = "IP")]
    bind: Option<String>,
    /// Addresses to bind for HTTP and DNS, separated by spaces
    #[arg(long, value_name = "IP")]
    client: Option<String>,
    /// Name of this datacenter
    #[arg(long, value_name = "NAME")]
    datacenter: Option<String>,
    /// Log level: trace, debug, info, warn or err
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Write log lines as JSON
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    log_json: Option<bool>,
    /// Also write the log to a file; the time of its creation is added to its name
    #[arg(long, value_name = "PATH")]
    log_file: Option<PathBuf>,
    /// Size at which the log file is rotated; 0 for no limit
    #[arg(long, value_name = "BYTES")]
    log_rotate_bytes: Option<i64>,
    /// Age at which the log file is rotated; default: 24h
    #[arg(long, value_name = "TIME")]
    log_rotate_duration: Option<String>,
    /// Number of rotated log files to keep; 0 for all, -1 for none
    #[arg(long, value_name = "N")]
    log_rotate_max_files: Option<i64>,
    /// Also write the log to syslog
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    syslog: Option<bool>,
    /// Enable script checks, also those registered over HTTP: anyone who may register a check can
    /// then run programs on this host
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    enable_script_checks: Option<bool>,
    /// Enable script checks defined in configuration files only
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    enable_local_script_checks: Option<bool>,
    /// Maximum stored size of a check's output; default: 4096
    #[arg(long, value_name = "BYTES")]
    check_output_max_size: Option<i64>,
    /// Port for HTTP; 0 for any free port, -1 to disable
    #[arg(long, value_name = "PORT")]
    http_port: Option<i64>,
    /// Port for DNS over UDP and TCP; 0 for any free port, -1 to disable
    #[arg(long, value_name = "PORT")]
    dns_port: Option<i64>,
    /// Port for connections from other servers; 0 for any free port
    #[arg(long, value_name = "PORT")]
    server_port: Option<i64>,
    /// The directory of the `init` or `join` that has become this agent, and that reports when it is ready
    #[arg(long, hide = true, value_name = "DIR")]
    setup_dir: Option<PathBuf>,
    /// Whether the entry point of the container image has started it.
    #[arg(skip)]
    pub(super) is_in_image: bool,
}

/// Runs an agent until it is stopped.
pub fn run(flags: AgentFlags, invoked_as: &str, commit: &str) -> anyhow::Result<()> {
    if flags.dev() {
        crate::dev::become_target(flags.http_port)?;
    }

    let is_in_image = flags.is_in_image;
    let setup_dir = flags.setup_dir.clone();
    let mut inputs = flags.into_inputs();
    inputs.insecure = allows_open_agent(invoked_as, variable(VARIABLE).as_deref())?;
    if is_in_image {
        entrypoint::prepare(&mut inputs)?;
    }
    stateful_set::restrict_bootstrap(&mut inputs)?;

    let mut loaded = inputs
        .load()
        .inspect_err(|_| wiring::release_sockets())
        .map_err(|error| with_first_steps(error, invoked_as))?;
    if is_in_image {
        loaded.warnings.extend(entrypoint::without_volume(&loaded.config));
    }
    if let Some(directory) = setup_dir {
        crate::setup::finish_in_background(directory, loaded.config.clone());
    }

    wiring::run(wiring::Plan {
        loaded,
        inputs,
        sample: false,
        invoked_as: invoked_as.to_owned(),
        version: crate::version::with_commit(commit),
    })
}

/// Whether the program's name, or this value of `RUTTER_INSECURE`, allows an agent that is open to its network.
///
/// Consul's agent is open by default, and its tutorials and scripts rely on that.
pub(super) fn allows_open_agent(invoked_as: &str, variable: Option<&str>) -> anyhow::Result<bool> {
    match variable {
        None | Some("") => Ok(Dialect::of(invoked_as) == Dialect::Consul),
        Some(text) => super::go_bool(text).with_context(|| format!("{VARIABLE} must be 1 or 0")),
    }
}

/// Adds what to type to Consul's message for an agent that is neither in memory nor has a data directory.
fn with_first_steps(error: anyhow::Error, invoked_as: &str) -> anyhow::Error {
    if !error.downcast_ref::<config::Invalid>().is_some_and(|invalid| invalid.lacks_data_dir) {
        return error;
    }

    let name = if invoked_as == "consul" { "consul" } else { "rutter" };
    anyhow::anyhow!(
        "{error:#}\n\nThe agent was not started. It needs a directory for its data; run one of these:\n\n  \
         {name} dev                             # a trial in memory\n  \
         {name} init                            # the first server of a secured cluster\n  \
         {name} join INVITATION                 # a further machine of that cluster\n  \
         {name} agent -config-dir=/etc/rutter   # with data_dir in a file\n\n\
         `{name} agent -h` lists all flags."
    )
}

impl AgentFlags {
    /// Whether `-dev` is set.
    pub(super) fn dev(&self) -> bool {
        self.dev.unwrap_or(false)
    }

    /// The inputs from which the configuration is loaded.
    pub(super) fn into_inputs(self) -> Inputs {
        Inputs {
            paths: self.config_file.clone(),
            format: self.config_format,
            fragments: self
                .hcl
                .iter()
                .cloned()
                .chain(self.syslog.map(|is| format!("enable_syslog = {is}")))
                .chain(self.insecure.map(|is| format!("insecure = {is}")))
                .collect(),
            other_flags: self.key_flags.tree(),
            dev: self.dev(),
            only_checked: false,
            flags: self.into_raw(),
            ..Inputs::default()
        }
    }

    fn into_raw(self) -> Raw {
        let ports = config::RawPorts {
            http: self.http_port,
            dns: self.dns_port,
            server: self.server_port,
            ..Default::default()
        };
        let given = |list: Vec<String>| Some(list).filter(|list| !list.is_empty());
        let node_meta = Some(self.node_meta).filter(|pairs| !pairs.is_empty());
        let http_config = config::RawHttp {
            allow_write_http_from: given(self.allow_write_http_from),
            ..Default::default()
        };
        Raw {
            server: self.server,
            bootstrap: self.bootstrap,
            bootstrap_expect: self.bootstrap_expect,
            data_dir: self.data_dir,
            node_name: self.node,
            node_id: self.node_id,
            bind_addr: self.bind,
            client_addr: self.client,
            datacenter: self.datacenter,
            log_level: self.log_level,
            log_file: self.log_file,
            log_rotate_bytes: self.log_rotate_bytes,
            log_rotate_duration: self.log_rotate_duration,
            log_rotate_max_files: self.log_rotate_max_files,
            enable_script_checks: self.enable_script_checks,
            enable_local_script_checks: self.enable_local_script_checks,
            check_output_max_size: self.check_output_max_size,
            auto_reload_config: self.auto_reload_config,
            pid_file: self.pid_file,
            advertise_addr: self.advertise,
            advertise_addr_wan: self.advertise_wan,
            domain: self.domain,
            alt_domain: self.alt_domain,
            node_meta: node_meta.map(|pairs| pairs.into_iter().collect()),
            log_json: self.log_json,
            default_query_time: self.default_query_time,
            max_query_time: self.max_query_time,
            primary_datacenter: self.primary_datacenter,
            http_config,
            ports,
            ..Raw::default()
        }
    }
}

/// Parses `key:value`; without a colon the value is empty.
fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once(':').unwrap_or((text, ""));
    if key.is_empty() {
        return Err("expected key:value".to_owned());
    }
    Ok((key.to_owned(), value.to_owned()))
}
