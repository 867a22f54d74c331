//! The steps that `init` and `join` share.
//!
//! Nothing of the node changes before [`Installation::begin`]. That step writes the configuration first, with which the
//! agent refuses to start until the data directory is secured. So a reboot in between never starts an open node.

use super::configuration::{
    self, DEFAULTS, DOCKER_HOST, FLAGS, Files, LOAD_BALANCER, MEMBERSHIP, Machine, Membership,
};
use super::flags::{SavedFlags, SetupFlags};
use super::place::{NewDirectories, Place, is_in_use};
use super::state::{Origin, Owed, State};
use super::systemd;
use super::{docker, launch, proxy, saved_token};
use crate::progress::holds_within;
use crate::{entrypoint, output};
use anyhow::{Context, ensure};
use config::{Config, Inputs, Loaded, Raw};
use server::data_directory;
use server::joining::Patience;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The file with the secret by which the servers recognise a machine that asks again.
pub const MACHINE_SECRET: &str = "node-secret";

const HTTPS_PORT: u16 = 8501;

/// How long a process that was just told to stop may keep its lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// A machine that one command is setting up.
pub struct Installation {
    pub place: Place,
    /// The node's data directory.
    pub data: PathBuf,
    /// The record of an earlier command.
    pub earlier: Option<State>,
    /// The settings of the user's files and flags.
    pub written: Raw,
    /// The configuration files that are yet to be written.
    pub files: Files,
    config_paths: Vec<PathBuf>,
    server_flag: Option<bool>,
    installs_dns: bool,
    /// Whether a flag or a new invitation asks for the local proxy.
    pub wants_proxy: bool,
    serves_docker: bool,
    /// Whether the settings of the container image apply.
    pub is_in_image: bool,
    /// The address to advertise, if the user has left the choice to rutter.
    address: Option<IpAddr>,
    /// How long `join` waits for the servers.
    pub patience: Patience,
    pause: Option<systemd::Pause>,
    directories: NewDirectories,
    _lock: File,
}

impl Installation {
    /// Locks the place against other commands, and reads what is there.
    pub fn open(place: Place, flags: SetupFlags) -> anyhow::Result<Installation> {
        let SetupFlags {
            dns: installs_dns,
            proxy: wants_proxy,
            docker: serves_docker,
            is_in_image,
            patience,
            ..
        } = flags;
        let SavedFlags { files, mut config_paths, is_server } = flags.into_saved(&place)?;

        let mut directories = NewDirectories::default();
        if let Place::Directory(directory) = &place {
            directories.create(directory, 0o700)?;
        }
        directories.create(&place.config(), 0o755)?;
        directories.create(&place.records(), 0o700)?;

        let lock = File::open(place.records())?;
        ensure!(
            holds_within(LOCK_TIMEOUT, || lock.try_lock().is_ok()),
            "another `rutter init` or `rutter join` is setting up this node; wait until it has finished"
        );

        let earlier = State::load(&place)?;
        if config_paths.is_empty()
            && let Some(earlier) = &earlier
        {
            config_paths.clone_from(&earlier.config_paths);
        }
        if is_in_image {
            entrypoint::add_configuration(&mut config_paths);
        }

        let mut this = Installation {
            data: place.data(),
            place,
            earlier,
            written: Raw::default(),
            files,
            config_paths,
            server_flag: is_server,
            installs_dns,
            wants_proxy,
            serves_docker,
            is_in_image,
            address: None,
            patience,
            pause: None,
            directories,
            _lock: lock,
        };

        this.written = this.with_inputs(|mut inputs| {
            inputs.paths.retain(|path| *path != this.place.config().join(MEMBERSHIP));
            Ok(inputs.written())
        })?;
        if let Some(data) = &this.written.data_dir {
            this.data = std::path::absolute(data)?;
        }
        Ok(this)
    }

    /// The record of the node, if it is set up and still has its data.
    pub fn member(&self) -> Option<State> {
        let has_data = self.data.join(config::steps::FILE).exists();
        self.earlier.clone().filter(|state| state.is_complete && has_data)
    }

    /// The directory of [`MACHINE_SECRET`]. Until the node is complete, its data may still be moved away.
    pub fn secret_directory(&self) -> PathBuf {
        if self.member().is_some() { self.data.clone() } else { self.place.records() }
    }

    fn changed_files(&self) -> impl Iterator<Item = (&&'static str, &String)> {
        self.files.iter().filter(|(name, text)| {
            !fs::read_to_string(self.place.config().join(name)).is_ok_and(|old| old == **text)
        })
    }

    /// Whether a pending file differs from the file that is there.
    pub fn has_changed_files(&self) -> bool {
        self.changed_files().next().is_some()
    }

    /// What a running agent must do once the pending files are written.
    fn owed_for_files(&self) -> Option<Owed> {
        let owed = |name: &str| match name {
            // Joining again changes only tokens and sinks in these two, unless it has asked for a restart itself.
            MEMBERSHIP | LOAD_BALANCER => Owed::Reload,
            // The system service gets its new capability only at a restart.
            proxy::FILE if self.place != Place::Service => Owed::Reload,
            _ => Owed::Restart,
        };

        self.changed_files().map(|(name, _)| owed(name)).max()
    }

    /// Fails if the command has new flags for an agent that runs in the foreground, where only its user can stop it.
    pub fn check_flags_can_apply(&self) -> anyhow::Result<()> {
        let has_new_flags = self.changed_files().any(|(name, _)| {
            // `-docker` changes none of the agent's own ports, so a restart in place is safe.
            ![MEMBERSHIP, LOAD_BALANCER, DOCKER_HOST, proxy::FILE].contains(name)
        });

        if self.place != Place::Service && has_new_flags {
            self.check_stopped()?;
        }
        Ok(())
    }

    /// Reads the configuration with the pending files.
    pub fn load(&self) -> anyhow::Result<Loaded> {
        self.with_inputs(|inputs| inputs.load())
    }

    /// Reads the configuration with the pending files, and checks that it is still that of the recorded node.
    pub fn load_as(&self, state: &State) -> anyhow::Result<Loaded> {
        let loaded = self.load()?;

        ensure!(
            loaded.config.node.name.as_str() == state.node
                && loaded.config.datacenter == state.datacenter,
            "this node is {} in the datacenter {}, and its certificate and tokens depend on that; nothing changed. \
             Rerun the command without another name or datacenter",
            state.node,
            state.datacenter
        );
        Ok(loaded)
    }

    /// Reads the configuration as it will be once the pending files are written.
    fn with_inputs<T>(&self, read: impl FnOnce(Inputs) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let mut by_name = BTreeMap::new();
        for entry in fs::read_dir(self.place.config())? {
            let entry = entry?;
            if entry.path().extension().is_some_and(|it| it == "hcl" || it == "json") {
                by_name.insert(entry.file_name(), entry.path());
            }
        }

        let mut drafts = Vec::new();
        for (name, text) in self.changed_files() {
            let path = self.place.records().join(name);
            let draft = os::files::Draft::at(&path).and_then(|draft| draft.with(text));
            drafts.push(draft.with_context(|| format!("cannot write {}", path.display()))?);
            by_name.insert(OsString::from(name), path);
        }

        let flags = by_name.get(&OsString::from(FLAGS)).cloned();
        let paths = by_name.into_values().chain(launch::later_paths(&self.config_paths, flags));
        let advertise_addr = self.address.map(|address| address.to_string());
        let mut inputs = Inputs {
            paths: paths.collect(),
            defaults: Raw { advertise_addr, ..Raw::default() },
            assumes_secured: true,
            ..Inputs::default()
        };

        if self.is_in_image {
            entrypoint::add_settings(&mut inputs)?;
        }
        read(inputs)
    }

    /// Makes sure that the data directory is writable, and neither in use nor part of another cluster.
    pub fn claim_data(&mut self) -> anyhow::Result<()> {
        let data = &self.data;
        let knows_others = ["members", "wan-members", "cluster"]
            .iter()
            .any(|name| data.join(name).metadata().is_ok_and(|file| file.len() > 0));
        ensure!(
            !knows_others,
            "{} belongs to a node of an existing cluster; nothing changed. To secure that cluster, run \
             `rutter operator secure`. To start afresh, stop the agent and move that directory away",
            data.display()
        );

        self.directories.create(data, 0o700)?;
        if self.place == Place::Service {
            systemd::install()?;
            if fs::read_dir(data)?.next().is_none() {
                let user = systemd::user()?;
                nix::unistd::chown(data, Some(user.uid), Some(user.gid))?;
            }
            self.pause = Some(systemd::Pause::begin()?);
        }

        self.check_stopped()?;
        self.place.as_agent(|| {
            os::files::check_replaceable(&data.join(config::steps::FILE))
                .with_context(|| format!("the agent cannot write to {}", data.display()))
        })
    }

    /// Fails if an agent uses the data directory.
    pub fn check_stopped(&self) -> anyhow::Result<()> {
        ensure!(
            holds_within(LOCK_TIMEOUT, || !is_in_use(&self.data)),
            "an agent is running with the data in {}; nothing changed. Stop it, and rerun the command",
            self.data.display()
        );
        Ok(())
    }

    /// Decides the node's name and addresses. `servers` is empty for the first server.
    pub fn describe(&mut self, is_server: bool, servers: &[SocketAddr]) -> anyhow::Result<Machine> {
        ensure!(
            self.server_flag.is_none_or(|flag| flag == is_server),
            "-server cannot choose the role: `rutter init` and invitations from `rutter invite -server` make servers"
        );
        let written = &self.written;

        // The package binds loopback, which no other machine could reach. A flag still overrides our value.
        let is_packaged = self.place == Place::Service
            && written.bind_addr.as_deref() == Some("127.0.0.1")
            && !self.files.get(FLAGS).is_some_and(|flags| flags.contains("\"bind_addr\""));
        let own_bind = if is_packaged { None } else { written.bind_addr.as_deref() };
        let binds_all = own_bind.is_none_or(|bind| ["0.0.0.0", "::", "[::]"].contains(&bind));

        let advertised =
            [&written.advertise_addr, &written.advertise_addr_ipv4, &written.advertise_addr_ipv6];
        let advertised = advertised.into_iter().flatten().next();
        if binds_all && advertised.is_none() {
            self.address = Some(net::host::address_for_new_node(servers)?);
        }

        let address = self.address.or_else(|| advertised?.trim_matches(['[', ']']).parse().ok());
        let is_ipv6 = address.is_some_and(|address| address.is_ipv6());
        let all_addresses = if is_ipv6 { "::" } else { "0.0.0.0" };
        let needs_bind = is_packaged || is_ipv6 && own_bind.is_none();

        let host = net::host::name().context("cannot read the host name")?;
        let earlier_name = self.member().map(|state| state.node);
        let node = written.node_name.clone().or(earlier_name).unwrap_or_else(|| host.clone());

        // The next container gets another address.
        let https_address = own_bind.filter(|_| !self.is_in_image).unwrap_or(all_addresses);

        Ok(Machine {
            host_names: host_names(&host, &node, is_server),
            node,
            is_server,
            data: self.data.clone(),
            bind: needs_bind.then_some(all_addresses),
            https_address: https_address.to_owned(),
            https_port: https_port(written)?,
        })
    }

    /// Drafts the configuration, and checks it together with the user's files and flags.
    pub fn configure(&mut self, machine: &Machine, cluster: &Membership) -> anyhow::Result<Loaded> {
        let is_same_node = self
            .earlier
            .as_ref()
            .is_some_and(|it| it.is_server == machine.is_server && it.node == machine.node);
        if !is_same_node || !self.place.config().join(DEFAULTS).exists() {
            self.files.insert(DEFAULTS, configuration::defaults(&self.place, machine));
        }
        self.files.insert(MEMBERSHIP, configuration::membership(machine, cluster));

        let loaded = self.load()?;
        let config = &loaded.config;
        let domain = cluster.domain.trim_matches('.');

        let primary = cluster.primary.as_ref().unwrap_or(&config.primary_datacenter);

        let requirements = [
            (config.server == machine.is_server, format!("server = {}", machine.is_server)),
            (config.members.expect == cluster::Expect::Unknown, "bootstrap_expect = 0".to_owned()),
            (config.members.keyring_file, "disable_keyring_file = false".to_owned()),
            (
                config.datacenter.eq_ignore_ascii_case(&cluster.datacenter),
                format!("datacenter = {:?}", cluster.datacenter),
            ),
            (
                config.dns.domain.trim_matches('.').eq_ignore_ascii_case(domain),
                format!("domain = {domain:?}"),
            ),
            (
                config.primary_datacenter.eq_ignore_ascii_case(primary),
                format!("primary_datacenter = {primary:?}"),
            ),
            (
                cluster.wan_servers.is_empty() || config.ports.serf_wan.is_some(),
                "a port in ports.serf_wan".to_owned(),
            ),
        ];
        for (is_met, setting) in requirements {
            ensure!(
                is_met,
                "this node needs {setting}, but a flag or a file in {} overrides that. Remove your setting, and \
                 rerun the command",
                self.place.config().display()
            );
        }
        Ok(loaded)
    }

    /// The datacenter and the domain that the user has configured.
    pub fn configured_cluster(&self) -> Membership {
        Membership {
            datacenter: self.written.datacenter.as_deref().unwrap_or("dc1").to_lowercase(),
            domain: self.written.domain.as_deref().unwrap_or("consul").to_owned(),
            ..Membership::default()
        }
    }

    /// The record of the interrupted command that this command continues.
    pub fn interrupted(&self, origin: &Origin) -> Option<&State> {
        self.earlier.as_ref().filter(|state| !state.is_complete && state.origin == *origin)
    }

    /// Records the command, writes the configuration, and moves the data of another cluster out of the way.
    pub fn begin(&mut self, state: &mut State) -> anyhow::Result<()> {
        // A plain `init` secures the single server that it finds, with its data.
        let adopts_data = state.origin == Origin::Init && self.earlier.is_none();
        let is_continued = self.interrupted(&state.origin).is_some();

        state.config_paths.clone_from(&self.config_paths);
        state.moving_to = self.earlier.as_ref().and_then(|earlier| earlier.moving_to.clone());
        if !adopts_data && !is_continued && data_directory::has_data(&self.data) {
            state.moving_to.get_or_insert_with(|| free_name(&self.data, "previous"));
        }
        state.store(&self.place)?;

        if let Some(pause) = self.pause.take() {
            pause.keep_stopped();
        }
        self.write_config()?;

        if let Some(directory) = state.moving_to.take() {
            self.place.as_agent(|| Ok(data_directory::move_data(&self.data, &directory)?))?;
            output::print(&format!("The node's earlier data is kept in {}.", directory.display()));
            state.store(&self.place)?;
        }

        if let Some(address) = self.address {
            self.place.as_agent(|| Ok(config::last_address::store(&self.data, address)?))?;
        }
        Ok(())
    }

    /// Writes the pending files. The user may have edited the files that they replace, so those are kept.
    fn write_config(&self) -> anyhow::Result<()> {
        for (name, text) in self.changed_files() {
            let file = self.place.config().join(name);
            if *name != FLAGS
                && let Ok(old) = fs::read(&file)
            {
                let copy = free_name(&self.place.records(), name);
                os::files::replace(&copy, old)?;
                output::print(&format!("The earlier {name} is kept as {}.", copy.display()));
            }

            let written = self.place.write_config(name, text);
            written.with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }

    /// Starts a node whose data directory is complete. With `-dir`, this process becomes the agent.
    pub fn start(mut self, mut state: State) -> anyhow::Result<()> {
        let loaded = self.load_as(&state)?;
        if self.wants_proxy {
            proxy::draft(&mut self, &loaded);
        }

        let config = loaded.config;
        self.check_flags_can_apply()?;
        if self.place == Place::Service {
            systemd::install()?;
        }
        proxy::prepare(&self)?;
        if self.serves_docker {
            docker::prepare(&mut self, &mut state)?;
        }

        let earlier = self.member();
        state.owed = state.owed.max(self.owed_for_files());
        if let Some(earlier) = &earlier {
            State { owed: state.owed, ..earlier.clone() }.store(&self.place)?;
        }
        self.write_config()?;

        state.is_complete = true;
        state.installs_dns = self.installs_dns;
        state.serves_docker = self.serves_docker;
        state.config_paths.clone_from(&self.config_paths);
        state.store(&self.place)?;

        // An image of this machine without its data directory must not pass for this node. Usually the file is gone.
        let _ = fs::remove_file(self.place.records().join(MACHINE_SECRET));

        let is_new_token = earlier.is_none_or(|earlier| earlier.user_token != state.user_token);
        saved_token::save(&state, &config, &self.data, is_new_token);
        if state.owes_secret {
            launch::print_recovery_secret(&self.data)?;
            state.owes_secret = false;
            state.store(&self.place)?;
        }

        self.run_agent(&mut state, &config)?;
        launch::finish(&self.place, &state, &config, launch::OnTimeout::Fail)?;

        state.owed = None;
        state.store(&self.place)
    }

    /// Starts or restarts the agent, as far as that is needed. A reload is left to [`launch::finish`].
    fn run_agent(&self, state: &mut State, config: &Config) -> anyhow::Result<()> {
        let is_running = match self.place {
            Place::Service => is_in_use(&self.data),
            Place::Directory(_) => self.check_stopped().is_err(),
        };
        if !is_running {
            state.owed = None;
            state.store(&self.place)?;
        }

        let needs_restart = state.owed == Some(Owed::Restart);
        match &self.place {
            Place::Service => launch::start_service(config, needs_restart)?,
            Place::Directory(directory) if !is_running => {
                return Err(launch::become_agent(directory, state, self.is_in_image));
            }
            Place::Directory(_) if needs_restart => {
                crate::local_agent::restart(&self.data)?;
                output::print("The running agent was restarted.");
            }
            Place::Directory(_) => output::print("The agent is already running."),
        }

        if needs_restart {
            state.owed = None;
            state.store(&self.place)?;
        }
        Ok(())
    }
}

/// The first of `NAME.1`, `NAME.2` and so on that does not exist in a directory.
fn free_name(directory: &Path, name: &str) -> PathBuf {
    let mut numbered = (1..u64::MAX).map(|number| directory.join(format!("{name}.{number}")));
    numbered.find(|path| !path.exists()).expect("no directory has that many entries")
}

/// The names of the host and the node, as far as the certificate authority accepts them.
fn host_names(host: &str, node: &str, is_server: bool) -> Vec<String> {
    let mut names = vec![host.to_ascii_lowercase(), node.to_ascii_lowercase()];
    names.dedup();

    names.retain(|name| {
        name.split('.').all(is_label) && (is_server || !name.starts_with("server."))
    });
    names
}

fn is_label(text: &str) -> bool {
    (1..=63).contains(&text.len())
        && text.trim_matches('-') == text
        && text.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
}

/// The port for HTTPS. Servers that share a machine are told apart by their HTTP ports, and then need no further flag.
fn https_port(written: &Raw) -> anyhow::Result<u16> {
    let is_shared = match written.ports.http {
        None => false,
        Some(http) if http == 0 || http == i64::from(HTTPS_PORT) => true,
        Some(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, HTTPS_PORT)).is_err(),
    };
    if !is_shared {
        return Ok(HTTPS_PORT);
    }

    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_gets_only_the_names_that_it_can_have() {
        for (host, node, is_server, expected) in [
            ("Web-1", "web-1", false, "web-1"),
            ("db.example.com", "db", false, "db.example.com db"),
            ("(none)", "my node", true, ""),
            ("server.example.com", "a1", false, "a1"),
            ("server.example.com", "s1", true, "server.example.com s1"),
        ] {
            assert_eq!(host_names(host, node, is_server).join(" "), expected);
        }
    }
}
