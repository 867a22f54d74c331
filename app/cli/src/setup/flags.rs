//! The flags that `init` and `join` share. The agent's flags become configuration files, so that every later start
//! has them too.

use super::configuration::{FLAGS, FRAGMENTS, Files};
use super::place::Place;
use crate::agent::AgentFlags;
use crate::entrypoint;
use anyhow::{Context, ensure};
use clap::Args;
use config::Inputs;
use gocompat::tree::{self, Tree};
use serde_json::{Value, json};
use server::joining::Patience;
use std::path::{self, PathBuf};

/// How to set up the node.
#[derive(Args)]
pub struct SetupFlags {
    /// Keep all files in this directory and run the agent in the foreground; needs neither root nor systemd
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: Option<PathBuf>,
    /// Also run `rutter dns install`, so that all programs on this machine resolve the names of services
    #[arg(long)]
    pub dns: bool,
    /// Let programs on this machine reach every service port on 127.0.0.1, and the named virtual IPs
    #[arg(long)]
    pub proxy: bool,
    /// Register Docker's containers by their labels, and let them resolve names and use the API; for the system service,
    /// this includes -dns where that can work
    #[arg(long)]
    pub docker: bool,
    /// Whether the command runs in the container image.
    #[arg(skip)]
    pub is_in_image: bool,
    /// How long `join` waits for the servers, from a flag of its own.
    #[arg(skip)]
    pub patience: Patience,
    #[command(flatten, next_help_heading = "Agent options, which are saved in the configuration")]
    agent: AgentFlags,
}

/// The agent's flags, in the form in which they are saved.
pub struct SavedFlags {
    /// The configuration files that hold them.
    pub files: Files,
    /// The absolute paths of `-config-file` and `-config-dir`.
    pub config_paths: Vec<PathBuf>,
    /// The value of `-server`, which can only confirm the node's role.
    pub is_server: Option<bool>,
}

impl SetupFlags {
    /// Hides the agent's flags that these commands refuse, and keeps rare flags out of the short help.
    pub fn shorten_help(flag: clap::Arg) -> clap::Arg {
        let is_of_agent = flag.get_help_heading().is_some_and(|it| it.starts_with("Agent options"));

        match flag.get_long().unwrap_or_default() {
            "dev"
            | "server"
            | "bootstrap"
            | "bootstrap-expect"
            | "data-dir"
            | "config-format"
            | "disable-keyring-file" => flag.hide(true),
            "node" | "datacenter" | "bind" | "advertise" | "config-file" | "hcl" => flag,
            _ => flag.hide_short_help(is_of_agent),
        }
    }

    /// Whether any flag was given.
    pub fn are_given(&self) -> bool {
        let inputs = self.agent.clone().into_inputs();
        let has_files = !inputs.paths.is_empty() || !inputs.fragments.is_empty();

        self.dir.is_some()
            || self.dns
            || self.proxy
            || self.docker
            || inputs.dev
            || has_files
            || !settings(&inputs).is_null()
    }

    /// The value of `-node`.
    pub(super) fn node_name(&self) -> Option<String> {
        self.agent.clone().into_inputs().flags.node_name
    }

    /// The place that `-dir` or the image selects. `command` is shown in the advice if there is none.
    pub(super) fn place(&self, command: &str) -> anyhow::Result<Place> {
        if self.dir.is_some() || !self.is_in_image {
            return Place::choose(self.dir.as_deref(), command);
        }

        // The new node would silently start without that data.
        let place = Place::Directory(entrypoint::NODE.into());
        ensure!(
            place.records().exists()
                || !server::data_directory::has_data(entrypoint::DATA.as_ref()),
            "{} has the data of an agent that neither `init` nor `join` has set up; nothing changed. Use a new volume, \
             or secure that agent with `rutter operator secure`",
            entrypoint::DATA
        );
        Ok(place)
    }

    /// Adds the agent's flags to those that earlier commands have saved.
    pub(super) fn into_saved(self, place: &Place) -> anyhow::Result<SavedFlags> {
        let mut inputs = self.agent.into_inputs();
        check(&inputs, place)?;

        let is_server = inputs.flags.server.take();
        let own_files = [&mut inputs.flags.pid_file, &mut inputs.flags.log_file];
        for path in own_files.into_iter().flatten().chain(&mut inputs.paths) {
            *path = path::absolute(&path)?;
        }
        inputs.paths.retain(|path| *path != place.config());

        let mut files = Files::new();
        let given = settings(&inputs);
        if !given.is_null() {
            let file = place.config().join(FLAGS);
            let saved =
                std::fs::read(&file).map_or(Ok(Value::Null), |it| serde_json::from_slice(&it));
            let mut saved = saved.with_context(|| format!("cannot read {}", file.display()))?;

            merge(&mut saved, given);
            files.insert(FLAGS, format!("{saved:#}\n"));
        }
        if !inputs.fragments.is_empty() {
            let text = inputs.fragments.join("\n");
            files.insert(
                FRAGMENTS,
                format!("# From -hcl of `rutter init` or `rutter join`.\n{text}\n"),
            );
        }

        Ok(SavedFlags { files, config_paths: inputs.paths, is_server })
    }
}

fn check(inputs: &Inputs, place: &Place) -> anyhow::Result<()> {
    let flags = &inputs.flags;

    ensure!(!inputs.dev, "-dev stores no data; for a trial, run `rutter dev`");
    ensure!(flags.data_dir.is_none(), "use -dir in place of -data-dir");
    ensure!(inputs.format.is_none(), "in place of -config-format, name your files *.hcl or *.json");
    ensure!(
        flags.bootstrap.is_none() && flags.bootstrap_expect.is_none(),
        "leave out -bootstrap and -bootstrap-expect: `rutter init` creates the cluster, and other servers join it"
    );
    ensure!(
        inputs.paths.iter().all(|path| *place != Place::Service || *path == place.config()),
        "the service reads only /etc/rutter; put your files there, and leave out -config-file and -config-dir"
    );
    Ok(())
}

/// The flags as the keys of a configuration file; null if there are none.
fn settings(inputs: &Inputs) -> Value {
    let mut settings = inputs.other_flags.as_ref().map(to_json).unwrap_or_default();
    merge(&mut settings, json!(inputs.flags));
    settings
}

fn to_json(tree: &Tree) -> Value {
    match &tree.value {
        tree::Value::Null => Value::Null,
        tree::Value::Bool(is) => json!(is),
        tree::Value::Number(text) => text.parse().unwrap_or_default(),
        tree::Value::Text(text) => json!(text),
        tree::Value::List(items) => items.iter().map(to_json).collect(),
        tree::Value::Object(members) => {
            let mut object = Value::Null;
            for member in members {
                merge(&mut object, json!({ &member.key: to_json(&member.tree) }));
            }
            object
        }
    }
}

/// Overrides settings key by key. Nulls and empty blocks stand for flags that were not given.
fn merge(settings: &mut Value, over: Value) {
    match over {
        Value::Null => {}
        Value::Object(members) => {
            let mut merged = settings.as_object().cloned().unwrap_or_default();
            for (key, value) in members {
                merge(merged.entry(key).or_insert(Value::Null), value);
            }

            merged.retain(|_, value| !value.is_null());
            if !merged.is_empty() {
                *settings = Value::Object(merged);
            }
        }
        value => *settings = value,
    }
}
