//! What `reset` can still find out about a node. Any of its files may be missing or damaged.

use crate::output;
use crate::setup::configuration::{
    DEFAULTS, DOCKER_HOST, FLAGS, FRAGMENTS, LOAD_BALANCER, MEMBERSHIP,
};
use crate::setup::launch::{later_paths, local_api};
use crate::setup::place::Place;
use crate::setup::state::State;
use crate::setup::{cluster_settings, load_balancer, proxy};
use config::{Inputs, Loaded, Raw};
use integration::sink_review::Configured;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The configuration files that `init` and `join` write.
pub const GENERATED: [&str; 8] = [
    cluster_settings::FILE,
    proxy::FILE,
    DOCKER_HOST,
    LOAD_BALANCER,
    FRAGMENTS,
    FLAGS,
    DEFAULTS,
    MEMBERSHIP,
];

/// A node, or the remains of one.
pub struct Node {
    pub place: Place,
    pub data: PathBuf,
    /// Empty if the record is missing or damaged.
    pub state: State,
    /// `None` if not even the generated files are valid.
    loaded: Option<Loaded>,
}

/// Whether `init` or `join` has begun to change the configuration or the data.
pub fn is_set_up(place: &Place) -> bool {
    let has_record = !matches!(State::load(place), Ok(None));

    has_record && place.records().exists()
        || [DEFAULTS, MEMBERSHIP].iter().all(|name| place.config().join(name).exists())
}

impl Node {
    pub fn read(place: Place) -> Node {
        let state = State::load(&place).ok().flatten().unwrap_or_default();

        let flags = Some(place.config().join(FLAGS)).filter(|file| file.exists());
        let mut paths = vec![place.config()];
        paths.extend(later_paths(&state.config_paths, flags));
        let all = inputs(paths);

        let configured = all.written().data_dir.and_then(|data| std::path::absolute(data).ok());
        let data = configured.unwrap_or_else(|| place.data());

        let loaded = match all.load() {
            Ok(loaded) => Some(loaded),
            Err(_) if !place.config().join(MEMBERSHIP).exists() => None,
            Err(error) => {
                output::eprint(&format!(
                    "Warning: the configuration is invalid, so the ports and sinks in your own files are ignored: {error:#}"
                ));
                let mut generated = GENERATED.map(|name| place.config().join(name)).to_vec();
                generated.retain(|file| file.exists());
                generated.sort();
                inputs(generated).load().ok()
            }
        };
        Node { place, data, state, loaded }
    }

    /// The node's name, or a placeholder for messages.
    pub fn name(&self) -> &str {
        match &self.loaded {
            _ if !self.state.node.is_empty() => &self.state.node,
            Some(loaded) => loaded.config.node.name.as_str(),
            None => "NAME",
        }
    }

    pub fn is_server(&self) -> bool {
        self.state.is_server || self.data.join("identity").exists()
    }

    /// Where this machine reaches the agent's HTTP port, if the configuration says so.
    pub fn api(&self) -> Option<SocketAddr> {
        local_api(&self.loaded.as_ref()?.config)
    }

    pub fn dns_port(&self) -> Option<u16> {
        self.loaded.as_ref()?.config.ports.dns
    }

    /// The configured sinks, and the generated sinks whose files were deleted: a removed sink leaves its target running.
    pub fn sinks(&self) -> Vec<Configured> {
        let mut sinks = self.loaded.as_ref().map_or_else(Vec::new, |it| it.own.sinks.clone());

        let deleted = [
            load_balancer::deleted_block(&self.place),
            proxy::deleted_block(&self.place, &self.data),
        ];
        for block in deleted.into_iter().flatten() {
            let mut alone = Inputs { fragments: vec![block], ..inputs(Vec::new()) };
            alone.defaults.data_dir = Some(self.data.clone());

            match alone.load() {
                Ok(loaded) => sinks.extend(loaded.own.sinks),
                Err(error) => output::eprint(&format!(
                    "Warning: a sink whose file was deleted may stay in effect: {error:#}"
                )),
            }
        }
        sinks
    }

    /// The configuration as it would be without these files.
    pub fn load_without(&self, left_out: &[&str]) -> anyhow::Result<Loaded> {
        let mut names = self.file_names();
        names.retain(|name| !left_out.contains(&name.as_str()));

        let files = names.iter().map(|name| self.place.config().join(name));
        let flags = Some(self.place.config().join(FLAGS)).filter(|file| file.exists());
        inputs(files.chain(later_paths(&self.state.config_paths, flags)).collect()).load()
    }

    /// The names of the configuration files that `reset` leaves alone.
    pub fn own_files(&self) -> Vec<String> {
        let mut names = self.file_names();
        names.retain(|name| !GENERATED.contains(&name.as_str()));
        names
    }

    fn file_names(&self) -> Vec<String> {
        let entries = self.place.config().read_dir().into_iter().flatten().flatten();
        let files = entries
            .filter(|entry| entry.path().extension().is_some_and(|it| it == "hcl" || it == "json"));

        let mut names =
            Vec::from_iter(files.map(|entry| entry.file_name().to_string_lossy().into_owned()));
        names.sort();
        names
    }
}

/// Inputs that also load on a machine without a network, and after the data has been moved.
fn inputs(paths: Vec<PathBuf>) -> Inputs {
    let defaults = Raw { advertise_addr: Some("127.0.0.1".to_owned()), ..Raw::default() };

    Inputs { paths, defaults, assumes_secured: true, ..Inputs::default() }
}
