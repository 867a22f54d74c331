//! The list of all commands, by task. Each has one line in its group, and one in the `run` of that group.
//!
//! Defining all commands takes most of the time of a short one. So a line that begins with a command gets only its group.

use crate::dialect::Dialect;
use crate::{
    acl, agent, catalog, cluster_status, completion, config, connect, convention, converge,
    credentials, debug, dev, dns, doctor, drain, entrypoint, event, flapping, force_leave,
    go_flags, help, history, import, info, intention, invite, join, keygen, keyring, kv, leave,
    lock, login, maint, manual_pages, members, monitor, nodes, operator, reload, restart, route,
    rtt, services, setup, sinks, snapshot, sources, tls, validate, version, watch, weight, why,
    wrapper,
};
use clap::Subcommand;
use client::failure::Outcome;
use std::ffi::OsString;

/// The commands for one task.
pub struct Group {
    /// Its heading in `help all`.
    pub heading: &'static str,
    has: fn(&str) -> bool,
    /// Adds its commands to the root.
    pub define: fn(clap::Command) -> clap::Command,
}

impl Group {
    const fn of<G: Subcommand>(heading: &'static str) -> Group {
        Group { heading, has: G::has_subcommand, define: G::augment_subcommands }
    }
}

pub static GROUPS: [Group; 8] = [
    Group::of::<Start>("Start an agent"),
    Group::of::<Register>("Register and find services"),
    Group::of::<Deploy>("Deploy"),
    Group::of::<Diagnose>("Find out what is wrong"),
    Group::of::<Store>("Store and coordinate"),
    Group::of::<Operate>("Operate a cluster"),
    Group::of::<Secure>("Secure a cluster"),
    Group::of::<About>("About this program"),
];

#[derive(Subcommand)]
pub enum Command {
    #[command(flatten)]
    Start(Start),
    #[command(flatten)]
    Register(Register),
    #[command(flatten)]
    Deploy(Deploy),
    #[command(flatten)]
    Diagnose(Diagnose),
    #[command(flatten)]
    Store(Store),
    #[command(flatten)]
    Operate(Operate),
    #[command(flatten)]
    Secure(Secure),
    #[command(flatten)]
    About(About),
}

impl Command {
    /// Tells the commands that care whether the entry point of the container image has started them.
    pub fn note_image(&mut self, is_in_image: bool) {
        // `docker exec` bypasses the entry point, but must find the same node.
        let has_image = is_in_image || entrypoint::has_marker();

        match self {
            Command::Start(Start::Agent(flags)) => flags.is_in_image = is_in_image,
            Command::Start(Start::Init(init)) => init.setup.is_in_image = has_image,
            Command::Operate(Operate::Join(join)) => join.setup.is_in_image = has_image,
            Command::Operate(Operate::Reset(reset)) => reset.is_in_image = has_image,
            _ => {}
        }
    }

    /// Whether the command starts or removes an agent, or has its own advice about a missing one.
    pub fn expects_absent_agent(&self) -> bool {
        matches!(
            self,
            Command::Start(Start::Init(_))
                | Command::Operate(Operate::Join(_) | Operate::Reset(_))
                | Command::Register(Register::Run(_))
        )
    }

    pub fn run(self, invoked_as: &str, commit: &str) -> Outcome {
        let dialect = Dialect::of(invoked_as);

        match self {
            Command::Start(command) => command.run(invoked_as, commit),
            Command::Register(command) => command.run(dialect),
            Command::Deploy(command) => command.run(),
            Command::Diagnose(command) => command.run(),
            Command::Store(command) => command.run(dialect),
            Command::Operate(command) => command.run(),
            Command::Secure(command) => command.run(dialect),
            Command::About(command) => command.run(invoked_as, commit),
        }
    }
}

#[derive(Subcommand)]
pub enum Start {
    /// Run one or more servers with a sample service, without configuration
    Dev(dev::DevFlags),
    /// Create a secured cluster, with this machine as its first server
    Init(Box<setup::Init>),
    /// Run an agent, which serves HTTP and DNS
    Agent(Box<agent::AgentFlags>),
    /// Check configuration files without starting an agent
    Validate(validate::ValidateFlags),
    /// Make the agent reload its configuration
    Reload(reload::Reload),
    /// Restart the agent without its clients noticing
    Restart(restart::Restart),
}

impl Start {
    fn run(self, invoked_as: &str, commit: &str) -> Outcome {
        match self {
            Start::Dev(flags) => dev::run(flags, commit).map_err(Into::into),
            Start::Init(command) => command.run().map_err(Into::into),
            Start::Agent(flags) => agent::run(*flags, invoked_as, commit).map_err(Into::into),
            Start::Validate(flags) => flags.run(invoked_as),
            Start::Reload(command) => client::run(command.run()),
            Start::Restart(command) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum Register {
    /// Run a program, and keep it registered meanwhile
    Run(Box<wrapper::Run>),
    /// List or find services, or register or deregister them with the local agent
    #[command(subcommand)]
    Services(services::Services),
    /// List the datacenters, nodes and services of the catalog
    #[command(subcommand)]
    Catalog(catalog::Catalog),
    /// Watch for changes and run a program on each
    Watch(watch::Watch),
    /// Make services resolve by name for all programs on this machine
    #[command(subcommand)]
    Dns(dns::Dns),
}

impl Register {
    fn run(self, dialect: Dialect) -> Outcome {
        match self {
            Register::Run(command) => client::run(command.run()),
            Register::Services(command) => client::run(command.run()),
            Register::Catalog(command) => client::run(command.run()),
            Register::Watch(command) => client::run(command.run(dialect)),
            Register::Dns(command) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum Deploy {
    /// Lead a host name or a port to a service, and switch between its versions
    #[command(subcommand)]
    Route(route::Route),
    /// Take the instances of a service on a node out of use gracefully
    Drain(drain::Drain),
    /// Set the share of the traffic that instances get
    Weight(weight::Weight),
    /// Enable or disable maintenance mode for a node or a service
    Maint(maint::Maint),
    /// Wait until DNS and all sinks have applied the catalog
    Converge(converge::Converge),
    /// List or release the instances that are withheld because they flap
    Flapping(flapping::Flapping),
}

impl Deploy {
    fn run(self) -> Outcome {
        match self {
            Deploy::Route(command) => client::run(command.run()),
            Deploy::Drain(command) => client::run(command.run()),
            Deploy::Weight(command) => client::run(command.run()),
            Deploy::Maint(command) => client::run(command.run()),
            Deploy::Converge(command) => client::run(command.run()),
            Deploy::Flapping(command) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum Diagnose {
    /// Show the state of the cluster, and what needs attention
    Status(cluster_status::Status),
    /// Explain why the instances of a service are returned or withheld
    Why(why::Why),
    /// Find registrations and clocks that are wrong
    Doctor(doctor::Doctor),
    /// List the sources that import services into the catalog, with their errors
    Sources(sources::Sources),
    /// List the sinks that update other programs from the catalog, with their errors
    Sinks(sinks::Sinks),
    /// List what changed, when and by whom
    History(history::History),
    /// Show how the catalog differs from an earlier state
    Diff(history::Diff),
    /// Show who gave each field of a service, node or key its value
    Blame(history::Blame),
    /// Print the log of an agent as it is written
    Monitor(monitor::Monitor),
    /// Print statistics of the agent
    Info(info::Info),
    /// Write an archive for a bug report, without secrets
    Debug(debug::DebugFlags),
}

impl Diagnose {
    fn run(self) -> Outcome {
        match self {
            Diagnose::Status(command) => client::run(command.run()),
            Diagnose::Why(command) => client::run(command.run()),
            Diagnose::Doctor(command) => client::run(command.run()),
            Diagnose::Sources(command) => client::run(command.run()),
            Diagnose::Sinks(command) => client::run(command.run()),
            Diagnose::History(command) => client::run(command.run()),
            Diagnose::Diff(command) => client::run(command.run()),
            Diagnose::Blame(command) => client::run(command.run()),
            Diagnose::Monitor(command) => client::run(command.run()),
            Diagnose::Info(command) => client::run(command.run()),
            Diagnose::Debug(command) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum Store {
    /// Read and write the key-value store
    #[command(subcommand)]
    Kv(kv::Kv),
    /// Run a program while holding a lock
    Lock(lock::Lock),
    /// Fire an event
    Event(event::Event),
    /// Store, read and delete config entries
    #[command(subcommand)]
    Config(config::Config),
}

impl Store {
    fn run(self, dialect: Dialect) -> Outcome {
        match self {
            Store::Kv(command) => client::run(command.run(dialect)),
            Store::Lock(command) => client::run(command.run(dialect)),
            Store::Event(command) => client::run(command.run()),
            Store::Config(command) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum Operate {
    /// List the members of the cluster
    Members(members::Members),
    /// List the machines of a secured cluster, change what they may do, and remove them
    #[command(subcommand)]
    Nodes(nodes::Nodes),
    /// Invite a machine to a secured cluster
    Invite(Box<invite::Invite>),
    /// Add this machine to a cluster with an invitation, or make its agent join an address
    Join(Box<join::Join>),
    /// Undo init and join on this machine
    Reset(setup::Reset),
    /// Make the agent leave the cluster and exit
    Leave(leave::Leave),
    /// Mark a failed member as left
    ForceLeave(force_leave::ForceLeave),
    /// Estimate the round-trip time between two nodes
    Rtt(rtt::Rtt),
    /// Inspect and change the servers of the cluster
    #[command(subcommand)]
    Operator(Box<operator::Operator>),
    /// Save, inspect and restore backups of the catalog
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// Take over the data or the configuration of another program
    #[command(subcommand)]
    Import(import::Import),
}

impl Operate {
    fn run(self) -> Outcome {
        match self {
            Operate::Members(command) => client::run(command.run()),
            Operate::Nodes(command) => client::run(command.run()),
            Operate::Invite(command) => client::run(command.run()),
            Operate::Join(command) => command.run(),
            Operate::Reset(command) => command.run().map_err(Into::into),
            Operate::Leave(command) => client::run(command.run()),
            Operate::ForceLeave(command) => client::run(command.run()),
            Operate::Rtt(command) => client::run(command.run()),
            Operate::Operator(command) => client::run(command.run()),
            Operate::Snapshot(command) => client::run(command.run()),
            Operate::Import(import::Import::Consul(command)) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum Secure {
    /// Manage access control: tokens, policies, roles and logins
    #[command(subcommand)]
    Acl(Box<acl::Acl>),
    Credentials(credentials::SavedCredentials),
    /// Get a token from an auth method
    Login(login::Login),
    /// Delete the token of a login
    Logout(login::Logout),
    /// Create a certificate authority and certificates as files
    #[command(subcommand)]
    Tls(tls::Tls),
    /// Inspect and change the certificate authority of the cluster
    #[command(subcommand)]
    Connect(connect::Connect),
    /// Read and change which services may connect to which
    #[command(subcommand)]
    Intention(intention::Intention),
    /// Generate a key for gossip encryption
    Keygen(keygen::Keygen),
    /// List and replace the keys for gossip encryption on all members
    Keyring(keyring::Keyring),
}

impl Secure {
    fn run(self, dialect: Dialect) -> Outcome {
        match self {
            Secure::Acl(command) => client::run(command.run(dialect)),
            Secure::Credentials(command) => command.run(),
            Secure::Login(command) => client::run(command.run()),
            Secure::Logout(command) => client::run(command.run()),
            Secure::Tls(command) => command.run(),
            Secure::Connect(command) => client::run(command.run()),
            Secure::Intention(command) => client::run(command.run()),
            Secure::Keygen(command) => command.run(),
            Secure::Keyring(command) => client::run(command.run()),
        }
    }
}

#[derive(Subcommand)]
pub enum About {
    /// Print the version
    #[command(short_flag_alias = 'v', long_flag_alias = "version")]
    Version(version::Version),
    /// Print a shell completion script
    Completion(completion::Completion),
    /// Write a page for `man` about each command
    #[command(hide = true)]
    ManualPages(manual_pages::ManualPages),
}

impl About {
    fn run(self, invoked_as: &str, commit: &str) -> Outcome {
        match self {
            About::Version(command) => command.run(invoked_as, commit),
            About::Completion(command) => command.run(tree(invoked_as), invoked_as),
            About::ManualPages(command) => command.run(tree(invoked_as)),
        }
    }
}

/// All commands with their flags, under the name by which the program was invoked.
pub fn tree(invoked_as: &str) -> clap::Command {
    let own = GROUPS.iter().fold(root(), |root, group| (group.define)(root));
    let added = integration::each(|it| it.commands).map(|it| defined(it).long_about(None));
    let mut tree = completed(own.subcommands(added), invoked_as);

    if tree.get_name() == "rutter" {
        let programs = integration::each(|it| it.programs);
        tree = tree.subcommands(programs.map(|it| (it.definition)().name(it.command)));
    }
    tree
}

/// As much of [`tree`] as clap needs for this line.
pub fn tree_for(invoked_as: &str, arguments: &[OsString]) -> clap::Command {
    let first = arguments.get(1).and_then(|word| word.to_str()).unwrap_or_default();

    match GROUPS.iter().find(|group| (group.has)(first)) {
        Some(group) => completed((group.define)(root()), invoked_as),
        None => tree(invoked_as),
    }
}

fn root() -> clap::Command {
    clap::Command::new("rutter")
        .about("Service discovery in one binary")
        .disable_version_flag(true)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .after_help(
            "Long flags take one dash or two. `rutter COMMAND -h` shows examples of each command.\n\n\
             Examples:\n  $ rutter dev\n  $ rutter status",
        )
}

fn defined(command: &integration::Command) -> clap::Command {
    (command.define)(clap::Command::new(command.name)).about(command.about)
}

/// Adds the importers, and what all commands share.
fn completed(root: clap::Command, invoked_as: &str) -> clap::Command {
    let name = if invoked_as == "consul" { "consul" } else { "rutter" };

    // With one order for all, the help lists them by name.
    let mut root = root.mut_subcommands(|it| it.display_order(0));
    if root.find_subcommand("import").is_some() {
        let importers = integration::each(|it| it.importers).map(defined);
        root = root.mut_subcommand("import", |it| it.subcommands(importers));
    }

    let root = convention::extend(go_flags::with_go_rules(root, name));
    help::with_first_screen(root.name(name).bin_name(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::Line;
    use clap::FromArgMatches;

    #[test]
    fn the_last_of_a_repeated_flag_wins_and_booleans_parse_as_in_go() {
        for (typed, dev) in [
            ("rutter agent -dev=1", "true"),
            ("rutter agent -dev -dev=F", "false"),
            ("rutter agent -bind=127.0.0.1 -bind 127.0.0.2 -dev", "true"),
        ] {
            let Ok(Command::Start(Start::Agent(flags))) = parse(typed) else { panic!("{typed}") };
            assert_eq!(flags.dev().to_string(), dev, "{typed}");
        }
        assert!(parse("rutter agent --dev=maybe").is_err());
    }

    fn parse(typed: &str) -> Result<Command, clap::Error> {
        let arguments = Vec::from_iter(typed.split(' ').map(OsString::from));
        let tree = tree_for("rutter", &arguments);
        let matches = tree.clone().try_get_matches_from(Line::read(&tree, arguments).words)?;
        Command::from_arg_matches(&matches)
    }

    /// Every command without subcommands, with its full name.
    fn leaves(command: &clap::Command, path: &str, found: &mut Vec<(String, clap::Command)>) {
        let path = format!("{path} {}", command.get_name());
        if command.has_subcommands() {
            let below = command.get_subcommands().filter(|below| below.get_name() != "help");
            below.for_each(|below| leaves(below, &path, found));
        } else {
            found.push((path.trim().to_owned(), command.clone()));
        }
    }

    #[test]
    fn the_help_of_each_command_has_an_example() {
        let mut found = Vec::new();
        leaves(&tree("rutter"), "", &mut found);
        assert!(found.len() > 20, "{}", found.len());
        for (path, command) in found {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains(&format!("$ {path}")), "{path}: {help:?}");
            assert!(command.get_about().is_some(), "{path}");
        }
    }

    #[test]
    fn examples_use_the_name_consul_when_invoked_so() {
        let mut found = Vec::new();
        leaves(&tree("consul"), "", &mut found);
        for (path, command) in found {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("$ consul "), "{path}: {help:?}");
            assert!(!help.contains("rutter"), "{path}: {help:?}");
        }
    }

    #[test]
    fn the_command_definitions_are_consistent() {
        tree("rutter").debug_assert();
    }

    #[test]
    fn a_group_alone_has_the_help_of_the_whole_tree() {
        let whole = tree("rutter");

        for name in whole.get_subcommands().map(clap::Command::get_name) {
            let line = ["rutter", name, "--help"].map(OsString::from);
            let help =
                |tree: clap::Command| tree.try_get_matches_from(&line).unwrap_err().to_string();

            assert_eq!(help(tree_for("rutter", &line)), help(whole.clone()));
        }
    }

    #[test]
    fn the_version_can_be_requested_by_a_flag() {
        for typed in ["rutter -v", "rutter -version", "rutter --version", "rutter version"] {
            assert!(matches!(parse(typed), Ok(Command::About(About::Version(_)))), "{typed}");
        }
    }
}
