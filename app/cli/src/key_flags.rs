//! Flags of the agent that only set the configuration key of the same meaning.
//!
//! Many belong to features that do not exist yet. The key decides what happens: it is ignored with a
//! warning, so that existing scripts still start an agent, or rejected if it would have added protection.
//!
//! Source: Consul, "Agents configuration flags".

use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use gocompat::tree::{Member, Place, Tree, Value};

/// The type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FlagType {
    /// A boolean: no value, `=true` or `=false`.
    Bool,
    /// An integer.
    Number,
    /// A string.
    Text,
    /// A string; the flag may be repeated.
    Strings,
}

use FlagType::{Bool, Number, Strings, Text};

/// Flag, configuration key, type.
const FLAGS: &[(&str, &str, FlagType)] = &[
    ("disable-host-node-id", "disable_host_node_id", Bool),
    ("disable-keyring-file", "disable_keyring_file", Bool),
    ("encrypt", "encrypt", Text),
    ("grpc-port", "ports.grpc", Number),
    ("grpc-tls-port", "ports.grpc_tls", Number),
    ("https-port", "ports.https", Number),
    ("join", "start_join", Strings),
    ("join-wan", "start_join_wan", Strings),
    ("non-voting-server", "non_voting_server", Bool),
    ("primary-gateway", "primary_gateways", Strings),
    ("protocol", "protocol", Number),
    ("raft-protocol", "raft_protocol", Number),
    ("read-replica", "read_replica", Bool),
    ("recursor", "recursors", Strings),
    ("rejoin", "rejoin_after_leave", Bool),
    ("retry-interval", "retry_interval", Text),
    ("retry-interval-wan", "retry_interval_wan", Text),
    ("retry-join", "retry_join", Strings),
    ("retry-join-wan", "retry_join_wan", Strings),
    ("retry-max", "retry_max", Number),
    ("retry-max-wan", "retry_max_wan", Number),
    ("segment", "segment", Text),
    ("serf-lan-allowed-cidrs", "serf_lan_allowed_cidrs", Strings),
    ("serf-lan-bind", "serf_lan", Text),
    ("serf-lan-port", "ports.serf_lan", Number),
    ("serf-wan-allowed-cidrs", "serf_wan_allowed_cidrs", Strings),
    ("serf-wan-bind", "serf_wan", Text),
    ("serf-wan-port", "ports.serf_wan", Number),
    ("ui", "ui_config.enabled", Bool),
    ("ui-content-path", "ui_config.content_path", Text),
    ("ui-dir", "ui_config.dir", Text),
];

/// Flags that have an effect, with the name of their value and what the short help says.
const HELP: &[(&str, &str, &str)] = &[
    ("disable-keyring-file", "BOOL", "Do not store the key for gossip in the data directory"),
    ("encrypt", "KEY", "Gossip encryption key, from `rutter keygen`"),
    ("https-port", "PORT", "Port for HTTP with TLS; default: none"),
    ("join", "ADDRESS", "The same as -retry-join"),
    ("join-wan", "ADDRESS", "The same as -retry-join-wan"),
    (
        "recursor",
        "ADDRESS",
        "Address of a DNS server for names outside the domain; may be repeated",
    ),
    ("rejoin", "BOOL", "Let a client agent that has left join its known members again"),
    ("retry-interval", "TIME", "Time between two attempts to join; default: 30s"),
    ("retry-interval-wan", "TIME", "The same for other datacenters"),
    ("retry-join", "ADDRESS", "Address of a member to join; may be repeated"),
    ("retry-join-wan", "ADDRESS", "Address of a server of another datacenter; may be repeated"),
    ("retry-max", "N", "Number of attempts to join before the agent exits; default: no limit"),
    ("retry-max-wan", "N", "The same for other datacenters"),
    ("serf-lan-bind", "IP", "Address to bind for gossip; default: the bind address"),
    (
        "serf-lan-port",
        "PORT",
        "Port for gossip over UDP and TCP; 0 for any free port; default: 8301",
    ),
    ("serf-wan-bind", "IP", "Address to bind for gossip with other datacenters"),
    ("serf-wan-port", "PORT", "Port for gossip with other datacenters; default: 8302"),
    ("ui", "BOOL", "Serve the web UI at /ui/; default: only with -dev"),
    ("ui-content-path", "PATH", "Path of the web UI; default: /ui/"),
];

/// The flags that were given, as the members of a configuration file.
#[derive(Clone, Default)]
pub struct KeyFlags(Vec<Member>);

impl KeyFlags {
    /// The equivalent configuration file; `None` if no flag was given.
    pub fn tree(&self) -> Option<Tree> {
        let members = self.0.clone();
        (!members.is_empty()).then(|| tree(Value::Object(members)))
    }
}

fn tree(value: Value) -> Tree {
    Tree { place: Place { line: 1, column: 1 }, value }
}

fn member(key: &str, value: Value) -> Member {
    let place = Place { line: 1, column: 1 };
    match key.split_once('.') {
        Some((block, key)) => {
            let inner = Value::Object(vec![member(key, value)]);
            Member { key: block.to_owned(), place, tree: tree(inner) }
        }
        None => Member { key: key.to_owned(), place, tree: tree(value) },
    }
}

impl Args for KeyFlags {
    fn augment_args(command: Command) -> Command {
        FLAGS.iter().fold(command, |command, (flag, key, flag_type)| {
            let shown = HELP.iter().find(|(shown, ..)| shown == flag);
            let arg = Arg::new(*flag).long(*flag).hide_short_help(shown.is_none());
            let arg = match shown {
                Some((_, value, help)) => arg.value_name(*value).help(*help),
                None => arg.help(format!("Sets the configuration key {key}")),
            };
            command.arg(match flag_type {
                Bool => arg
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true")
                    .value_parser(super::go_bool),
                Number => arg.value_parser(clap::value_parser!(i64)),
                Text => arg,
                Strings => arg.action(ArgAction::Append),
            })
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        KeyFlags::augment_args(command)
    }
}

impl FromArgMatches for KeyFlags {
    fn from_arg_matches(given: &ArgMatches) -> Result<KeyFlags, Error> {
        let value = |flag: &str, flag_type: FlagType| match flag_type {
            Bool => given.get_one::<bool>(flag).map(|is| Value::Bool(*is)),
            Number => given.get_one::<i64>(flag).map(|is| Value::Number(is.to_string())),
            Text => given.get_one::<String>(flag).map(|is| Value::Text(is.clone())),
            Strings => given
                .get_many::<String>(flag)
                .map(|all| Value::List(all.map(|is| tree(Value::Text(is.clone()))).collect())),
        };
        let all = FLAGS.iter();
        let members =
            all.filter_map(|(flag, key, flag_type)| Some(member(key, value(flag, *flag_type)?)));
        Ok(KeyFlags(members.collect()))
    }

    fn update_from_arg_matches(&mut self, given: &ArgMatches) -> Result<(), Error> {
        *self = KeyFlags::from_arg_matches(given)?;
        Ok(())
    }
}
