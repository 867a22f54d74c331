//! The texts of the configuration that `init` and `join` write. Pure.
//!
//! The agent reads its files in alphabetical order, and later files win. So the defaults come before all files of the
//! user, and the flags after them. `setup.hcl` comes after the package's `rutter.hcl`, which is never edited: dpkg would
//! ask about it at the next upgrade.

use super::place::Place;
use gocompat::settings::members;
use gocompat::tree::{Tree, Value};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub const DEFAULTS: &str = "00-defaults.hcl";
pub const DOCKER_HOST: &str = "docker-host.hcl";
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
    } else {
        text += "
# Answer the servers' zones, such as those of Mesos-DNS and Cloud Map, before asking any recursor.
server_zones = \"all\"
";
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

# A new server gets its vote when it has been healthy for this long.
autopilot {{ server_stabilization_time = \"2s\" }}

# Copy these backups to another machine. `rutter init -restore` needs one of them, and the recovery secret.
snapshot {{
  path = {backups}
  keep = 48
}}
",
        address = json!(machine.https_address),
        port = machine.https_port,
        backups = quoted(&place.writable("backups")),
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
        "# This node's place in its cluster. `rutter join` maintains this file, so keep your own settings in another.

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

/// What differs between the files of new load balancers.
pub struct LoadBalancer<'t> {
    pub token: &'t str,
    pub opens_web_ports: bool,
    pub group: &'t str,
}

/// The HAProxy sink of an invitation with `-load-balancer`.
pub fn load_balancer(place: &Place, balancer: &LoadBalancer<'_>) -> String {
    /// HAProxy's sockets are in `run_dir`, and the path of a socket has at most 107 bytes.
    const MAX_RUN_DIR_BYTES: usize = 64;

    let directory = place.writable("run");
    let mut run_dir = String::new();
    if *place != Place::Service && directory.as_os_str().len() <= MAX_RUN_DIR_BYTES {
        run_dir = format!("  run_dir = {}\n", quoted(&directory));
    }

    format!(
        "# From `rutter join`. The agent runs HAProxy, which serves the routes and the labels of its groups.
# Edit this file, and run `rutter reload`. Joining again keeps your edits.

sink \"haproxy\" \"edge\" {{
  groups  = [\"{group}\"]
  token   = {token}
  config  = {config}
{run_dir}
  # Whether HAProxy also opens ports 80 and 443, which needs privileges.
  bind_http_https = {opens_web_ports}
}}
",
        group = balancer.group,
        token = json!(balancer.token),
        config = quoted(&place.writable("haproxy.cfg")),
        opens_web_ports = balancer.opens_web_ports,
    )
}

/// The file of a load balancer with another token, and otherwise as its user has left it.
///
/// Returns `None` if no HAProxy sink in it has a token. Further sinks to which the user has copied the token get the new
/// token too.
pub fn with_token(text: &str, token: &str) -> Option<String> {
    let file = gocompat::hcl::parse(text).ok()?;

    let kinds = members_named(file, "sink").flat_map(|sink| members_named(sink, "haproxy"));
    let mut sinks = Vec::from_iter(kinds.filter_map(members).flatten());
    // The user may have renamed the sink that `join` wrote, or added others before it.
    sinks.sort_by_key(|sink| sink.key != "edge");

    let earlier = members_named(sinks.into_iter().next()?.tree, "token").last()?;
    let Value::Text(earlier) = earlier.value else { return None };

    let literal = json!(earlier).to_string();
    if earlier.is_empty() || !text.contains(&literal) {
        return None;
    }
    Some(text.replace(&literal, &json!(token).to_string()))
}

/// The values with this key in a block.
pub fn members_named(block: Tree, name: &str) -> impl Iterator<Item = Tree> {
    let all = members(block).unwrap_or_default().into_iter();
    all.filter(move |member| member.key.eq_ignore_ascii_case(name)).map(|member| member.tree)
}

fn quoted(path: &Path) -> String {
    json!(path.to_string_lossy()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// The lines of a file that set something, without their alignment.
    fn settings_in_file(text: &str) -> BTreeSet<String> {
        let settings = text.lines().filter(|line| line.contains(" = "));
        settings.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect()
    }

    /// The settings in the first column of the tables that follow a heading of the manual.
    fn settings_in_manual(heading: &str) -> BTreeSet<String> {
        let page = include_str!("../../../../docs/manual/configuration.md");
        let (_, rest) = page.split_once(heading).expect(heading);
        let section = rest.lines().take_while(|line| !line.starts_with('#'));

        let cells = section.filter_map(|line| line.split('|').nth(1));
        let code = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
        code.filter(|text| text.contains(" = ")).map(str::to_owned).collect()
    }

    #[test]
    fn the_manual_has_exactly_the_defaults_of_a_node() {
        let machine = |is_server| Machine {
            node: "NODE".to_owned(),
            is_server,
            data: Place::Service.data(),
            host_names: vec!["HOST".to_owned()],
            bind: None,
            https_address: "0.0.0.0".to_owned(),
            https_port: 8501,
        };

        let server = defaults(&Place::Service, &machine(true));
        let client = defaults(&Place::Directory("DIRECTORY".into()), &machine(false));

        assert_eq!(
            settings_in_manual("\n## The defaults of init\n"),
            settings_in_file(&(server + &client))
        );
    }

    #[test]
    fn the_manual_has_exactly_the_defaults_of_a_load_balancer() {
        let balancer =
            LoadBalancer { token: "SECRET", opens_web_ports: true, group: api::INVITED_GROUP };

        assert_eq!(
            settings_in_manual("\n### On a load balancer\n"),
            settings_in_file(&load_balancer(&Place::Service, &balancer))
        );
    }

    #[test]
    fn only_the_token_of_a_load_balancer_is_replaced() {
        let edited = r#"# token = "in a comment"
            sink "haproxy" "other" { token = "own" }
            sink "haproxy" "edge" { ssl_certs = ["/a.pem"]
              token="TOKEN" # mine
            }
            sink "haproxy" "copy" { token = "TOKEN" }"#;
        let renamed = r#"sink "haproxy" "front" { token = "TOKEN" }"#;

        for text in [edited, renamed] {
            let replaced = with_token(&text.replace("TOKEN", "old"), "new");
            assert_eq!(replaced, Some(text.replace("TOKEN", "new")));
        }
    }

    #[test]
    fn a_file_without_a_token_is_left_alone() {
        for text in [
            "",
            "sink {",
            r#"sink "haproxy" "edge" { groups = ["a"] }"#,
            r#"sink "haproxy" "edge" { token = "" templates = "" }"#,
            r#"sink "vip" "edge" { token = "old" }"#,
        ] {
            assert_eq!(with_token(text, "new"), None, "{text}");
        }
    }
}
