//! `rutter reset`, the inverse of `init` and `join` (decision 0069).
//!
//! It keeps no record of its own. Each step looks for what is left of the node, and comes before the step that removes
//! what it needs, so a repeated command continues an interrupted one. Only the first step can be refused.
//!
//! | to find | look in |
//! |---|---|
//! | what the machine has | `node` |
//! | leaving the cluster, and the majority | `departure` |
//! | taking away only the proxy, Docker or the load balancer | `roles` |
//! | where the files go | `leftovers` |
//! | the saved credentials, also those of a laptop | `saved` |

mod departure;
mod leftovers;
mod node;
mod roles;
mod saved;

use super::place::Place;
use super::{docker, systemd};
use crate::{dns, entrypoint, local_agent, output};
use anyhow::{Context, ensure};
use clap::Args;
use departure::Departure;
use integration::sink_review;
use leftovers::Leftovers;
use nix::unistd::geteuid;
use node::{GENERATED, Node};
use roles::Roles;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

/// Undoes `init` and `join` on this machine.
#[derive(Args)]
#[command(
    long_about = "Undoes `rutter init` and `rutter join` on this machine. The node leaves its cluster, and its service, \
                  its HAProxy and the forwarding of `rutter dns install` end. Its data, backups, generated files and \
                  saved credentials are moved aside, and your own files stay. On a machine without a node, it removes \
                  the saved credentials of the current cluster.\n\n\
                  With -proxy, -docker or -load-balancer, it takes only that role away, and the node keeps running.",
    after_help = "Examples:\n  $ rutter reset\n  $ rutter reset -dir=./node -force\n  $ rutter reset -load-balancer"
)]
pub struct Reset {
    /// The directory that `init` or `join` was given; default: the system service
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long)]
    force: bool,
    /// Delete the files instead of moving them aside, and also those that earlier resets have kept
    #[arg(long, conflicts_with = "Roles")]
    delete: bool,
    #[command(flatten)]
    roles: Roles,
    /// Whether the command runs in the container image.
    #[arg(skip)]
    pub(crate) is_in_image: bool,
}

impl Reset {
    /// Says what will happen, asks, and does it.
    pub fn run(self) -> anyhow::Result<()> {
        let place = match &self.dir {
            Some(directory) => {
                ensure!(
                    directory.is_dir(),
                    "{} is not a directory; nothing changed",
                    directory.display()
                );
                Place::choose(Some(directory), "reset")?
            }
            None if self.is_in_image && Path::new(entrypoint::NODE).is_dir() => {
                Place::Directory(entrypoint::NODE.into())
            }
            None => Place::Service,
        };

        ensure!(
            self.roles.is_empty() || node::is_set_up(&place),
            "neither `rutter init` nor `rutter join` has set up a node here; nothing changed"
        );

        let has_leftovers = place.records().exists()
            || has_unused_unit(&place) && geteuid().is_root()
            || self.delete && leftovers::exists(&place);
        if !node::is_set_up(&place) && !has_leftovers {
            if place == Place::Service {
                return self.reset_laptop();
            }

            output::print("No node is set up in that directory. Nothing was changed.");
            return Ok(());
        }

        ensure!(
            place != Place::Service || geteuid().is_root(),
            "only root can reset the system service; nothing changed. Run the command with sudo"
        );
        let _lock = lock_out_setup(&place)?;

        let node = Node::read(place);
        if !self.roles.is_empty() {
            self.roles.take_from(&node, |plan| self.confirm(plan))
        } else if node::is_set_up(&node.place) {
            self.reset_node(&node)
        } else {
            self.clear_leftovers(&node)
        }
    }

    fn reset_node(&self, node: &Node) -> anyhow::Result<()> {
        ensure!(
            local_agent::find(&node.data).is_none_or(|agent| agent.as_raw() != 1),
            "the container would end with its agent, in the middle of the reset; nothing changed. Stop the container, \
             and run `reset` in a new one with the same volume"
        );

        let departure = Departure::prepare(node)?;
        let has_resolver = dns::is_installed_for(node.dns_port());
        ensure!(
            !has_resolver || geteuid().is_root(),
            "this machine's resolver forwards to the node, and only root can undo that; nothing changed. Run \
             `sudo rutter dns uninstall` first"
        );

        let mut plan = vec![departure.announcement()];
        if node.place == Place::Service {
            plan.push("The service is stopped and disabled.".to_owned());
        }
        if has_resolver {
            plan.push("The resolver stops forwarding names to the agent.".to_owned());
        }
        if !node.sinks().is_empty() {
            plan.push(
                "The node's sinks end, including a HAProxy that the agent has started.".to_owned(),
            );
        }
        plan.push(self.fate_of("Its data, backups, generated files and saved credentials"));
        self.confirm(&plan)?;

        let advice = departure.leave()?;
        let dismantled = self.dismantle(node, has_resolver);
        if let Some(advice) = advice {
            output::eprint(&format!("Warning: {advice}"));
        }
        dismantled.context("the reset is not complete; remove the cause, and rerun the command")?;

        let own_files = node.own_files();
        if !own_files.is_empty() {
            let directory = node.place.config();
            output::print(&format!(
                "These files stay in {}, and apply to the next node: {}.",
                directory.display(),
                own_files.join(", ")
            ));
        }
        output::print("This machine is reset, and ready for `rutter join` or `rutter init`.");
        Ok(())
    }

    fn dismantle(&self, node: &Node, has_resolver: bool) -> anyhow::Result<()> {
        if node.place == Place::Service {
            systemd::disable()?;
        }
        // The lock keeps a supervisor from starting the agent again.
        let _data_lock = local_agent::stop(&node.data)?;

        if has_resolver {
            dns::uninstall()?;
        }

        let mut written = clean_up(&node.sinks())?;
        written.push(node.place.writable("rutter.pid"));

        let leftovers = Leftovers::new(node);
        saved::forget_node(node, &leftovers.of_settings())?;
        leftovers.move_written(&written)?;
        leftovers.move_backups()?;
        leftovers.move_data()?;
        node.place.as_agent(|| docker::withdraw_token(&node.data))?;
        if node.place == Place::Service {
            leftovers.move_application_files()?;
            leftovers.move_unit()?;
        }
        leftovers.move_configuration(&GENERATED)?;
        leftovers.move_records()?;

        self.finish(&leftovers)
    }

    /// Handles a place without a node. Any data there is from before an interrupted `init` or `join`, and stays.
    fn clear_leftovers(&self, node: &Node) -> anyhow::Result<()> {
        self.confirm(&[
            "No node is set up here.".to_owned(),
            self.fate_of("The files that an interrupted command has left"),
        ])?;

        let leftovers = Leftovers::new(node);
        if has_unused_unit(&node.place) {
            leftovers.move_unit()?;
        }
        leftovers.move_records()?;

        self.finish(&leftovers)
    }

    fn reset_laptop(&self) -> anyhow::Result<()> {
        let Some(current) = saved::CurrentCluster::find()? else {
            output::print(
                "This machine has no node and no saved credentials. Nothing was changed.",
            );
            return Ok(());
        };

        let fate = if self.delete { "deleted" } else { "moved aside" };
        self.confirm(&[
            "This machine has no node.".to_owned(),
            format!("Your saved credentials for the cluster {} are {fate}.", current.name()),
        ])?;

        current.forget(self.delete)
    }

    fn fate_of(&self, files: &str) -> String {
        if self.delete {
            format!("{files} are deleted for good, and so is all that earlier resets have kept.")
        } else {
            format!("{files} are moved aside.")
        }
    }

    fn confirm(&self, plan: &[String]) -> anyhow::Result<()> {
        output::print(&format!("In this reset:\n  - {}", plan.join("\n  - ")));
        if self.force {
            return Ok(());
        }

        ensure!(
            io::stdin().is_terminal(),
            "there is no terminal to ask for confirmation; nothing changed. Rerun the command with -force"
        );
        eprint!("Continue? [y/N] ");

        let mut answer = String::new();
        io::stdin().read_line(&mut answer).context("cannot read the answer; nothing changed")?;
        ensure!(
            ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()),
            "cancelled; nothing changed"
        );
        Ok(())
    }

    fn finish(&self, leftovers: &Leftovers<'_>) -> anyhow::Result<()> {
        if self.delete {
            leftovers.delete_all()?;
            output::print("Deleted the files.");
            return Ok(());
        }

        let directories =
            Vec::from_iter(leftovers.used().iter().map(|path| path.display().to_string()));
        output::print(&format!(
            "The files are kept in {}. They contain secrets; `rutter reset{} -delete` deletes them.",
            directories.join(" and "),
            leftovers.place().flag()
        ));
        Ok(())
    }
}

/// Ends what these sinks have left running, and returns the files that they have written. No agent may run them any more.
fn clean_up(sinks: &[sink_review::Configured]) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();

    for sink in sinks {
        let cleanup = sink_review::clean_up(sink)?;
        for note in &cleanup.notes {
            output::print(note);
        }
        files.extend(cleanup.files);
    }
    Ok(files)
}

/// Whether `init` or `join` has installed the unit, and has failed before it set up a node.
fn has_unused_unit(place: &Place) -> bool {
    *place == Place::Service && systemd::installed_unit().is_some() && !systemd::is_in_use()
}

/// Takes the lock of `init` and `join`; `None` if the directory of their records is gone.
fn lock_out_setup(place: &Place) -> anyhow::Result<Option<File>> {
    let records = place.records();
    let lock = match File::open(&records) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => {
            opened.with_context(|| format!("cannot read {}; nothing changed", records.display()))?
        }
    };

    ensure!(
        lock.try_lock().is_ok(),
        "`rutter init`, `join` or `reset` is working on this node; nothing changed. Wait until it has finished"
    );
    Ok(Some(lock))
}

/// The command that resets the node with this data directory; `None` if neither `init` nor `join` has set it up.
pub fn command_for(data: &Path) -> Option<String> {
    // Only root can look into the service's records.
    if data == Place::Service.data() && Place::Service.records().exists() {
        return Some("sudo rutter reset".to_owned());
    }

    let place = Place::Directory(data.parent()?.to_owned());
    node::is_set_up(&place).then(|| format!("rutter reset{}", place.flag()))
}
