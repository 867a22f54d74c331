//! The texts of the configuration that `init` and `join` write. Pure.
//!
//! The agent reads its files in alphabetical order, and later files win. So the defaults come before all files of the
//! user, and the flags after them. `setup.hcl` comes after the package's `rutter.hcl`, which is never edited: dpkg would
//! ask about it at the next upgrade.

use super::place::Place;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub const DEFAULTS: &str = "00-defaults.hcl";
pub const LOAD_BALANCER: &str = "load-balancer.hcl";
pub const MEMBERSHIP: &str = "setup.hcl";
pub const FLAGS: &str = "zz-flags.json";
pub const FRAGMENTS: &str = "zz-hcl.hcl";

/// The texts of configuration files, by their names.
pub type Files = BTreeMap<&'static str, String>;

/// What the configuration says about this machine.
pub struct Machine {
    pub node: String,
    pub is_server: bool,
    pub data: PathBuf,
    /// The names in its certificate.
    pub host_names: Vec<String>,
    /// The address to bind for other nodes; `None` if the user has chosen one, or the default fits.
    pub bind: Option<&'static str>,
    pub https_address: String,
    pub https_port: u16,
}

/// What the configuration says about the cluster.
#[derive(Default)]
pub struct Membership {
    pub datacenter: String,
    pub domain: String,
    /// The gossip addresses of the other servers.
    pub servers: Vec<String>,
    /// The primary datacenter, if that is another one.
    pub primary: Option<String>,
    /// The WAN gossip addresses of servers in other datacenters.
    pub wan_servers: Vec<String>,
    /// The secrets by their keys in `acl.tokens`.
    pub tokens: BTreeMap<&'static str, String>,
}

/// The settings that a user may want to change.
pub fn defaults(place: &Place, machine: &Machine) -> String {
    let mut text = format!(
        "# Defaults from `rutter init` or `rutter join`. Edit them, or override them in any other file of this directory.

data_dir = {data}

# The node's certificate has these names besides its address, and renews itself.
auto_encrypt {{ dns_san = {names} }}

# Look for lost servers this often, also after the node has left them at a shutdown.
retry_interval     = \"5s\"
rejoin_after_leave = true
",
        data = quoted(&machine.data),
        names = json!(machine.host_names),
    );

    if *place != Place::Service {
        text += &format!(
            "
# Stopping the agent keeps its services registered, so that a restart goes unnoticed. `rutter leave` withdraws them.
leave_on_terminate      = false
skip_leave_on_interrupt = true
pid_file                = {}
",
            quoted(&place.writable("rutter.pid"))
        );
    }
    if machine.is_server {
        text += &server_defaults(place, machine);
    }
    text
}

fn server_defaults(place: &Place, machine: &Machine) -> String {
    format!(
        "
# Operators reach the API and the web UI over HTTPS. Plain HTTP and DNS stay on loopback.
addresses {{ https = {address} }}
ports {{ https = {port} }}
ui_config {{ enabled = true }}

# A drain of SERVICE@NODE also covers the instances that start there later.
drain_scope = \"service\"

# A new server gets its vote when it has been healthy for this long.
autopilot {{ server_stabilization_time = \"2s\" }}

# Copy these backups to another machine. `rutter init -restore` needs one of them, and the recovery secret.
snapshot {{
  path        = {backups}
  interval    = \"1h\"
  keep        = 48
  secret_file = {secret}
}}
",
        address = json!(machine.https_address),
        port = machine.https_port,
        backups = quoted(&place.writable("backups")),
        secret = quoted(&machine.data.join(cluster::RECOVERY_SECRET_FILE)),
    )
}

/// The settings that make the machine a node of its cluster.
pub fn membership(machine: &Machine, membership: &Membership) -> String {
    let bind = machine.bind.map(|address| format!("bind_addr  = {}\n", json!(address)));

    let mut tokens = String::new();
    for (key, secret) in &membership.tokens {
        tokens += &format!("    {key} = {}\n", json!(secret));
    }

    format!(
        "# This node's place in its cluster. Joining again rewrites this file, so keep your own settings in another.

node_name  = {node}
datacenter = {datacenter}
domain     = {domain}
server     = {is_server}
{bind}
# The node also remembers the members that it has met. It never creates a cluster, even if it loses its data.
retry_join       = {servers}
bootstrap        = false
bootstrap_expect = 0
{federation}
# The certificate and the gossip key are in the data directory. Without them, this line keeps the node from starting.
tls {{ internal_rpc {{ verify_outgoing = true }} }}

acl {{
  enabled        = true
  default_policy = \"deny\"
  tokens {{
{tokens}  }}
}}
",
        node = json!(machine.node),
        datacenter = json!(membership.datacenter),
        domain = json!(membership.domain),
        is_server = machine.is_server,
        bind = bind.unwrap_or_default(),
        servers = json!(membership.servers),
        federation = federation(membership),
    )
}

/// The settings about other datacenters; empty if there are none.
fn federation(membership: &Membership) -> String {
    let mut text = String::new();

    if let Some(primary) = &membership.primary {
        text += &format!(
            "\n# Policies, roles and global tokens are copied from there.\nprimary_datacenter = {}\n",
            json!(primary)
        );
    }
    if !membership.wan_servers.is_empty() {
        text += &format!(
            "\nretry_join_wan     = {}\nretry_interval_wan = \"2s\"\n",
            json!(membership.wan_servers)
        );
    }
    text
}

/// The HAProxy sink of an invitation with `-load-balancer`.
pub fn load_balancer(place: &Place, token: &str, opens_web_ports: bool) -> String {
    /// HAProxy's sockets are in `run_dir`, and the path of a socket has at most 107 bytes.
    const MAX_RUN_DIR_BYTES: usize = 64;

    let directory = place.writable("run");
    let mut run_dir = String::new();
    if *place != Place::Service && directory.as_os_str().len() <= MAX_RUN_DIR_BYTES {
        run_dir = format!("  run_dir = {}\n", quoted(&directory));
    }

    format!(
        "# From `rutter join`. The agent runs HAProxy, which opens the -service-port of every service.

sink \"haproxy\" \"edge\" {{
  groups  = [\"external\"]
  token   = {token}
  config  = {config}
{run_dir}
  # Whether HAProxy also opens ports 80 and 443, which needs privileges.
  bind_http_https = {opens_web_ports}
}}
",
        token = json!(token),
        config = quoted(&place.writable("haproxy.cfg")),
    )
}

fn quoted(path: &Path) -> String {
    json!(path.to_string_lossy()).to_string()
}
