//! `rutter reset -proxy`, `-docker` and `-load-balancer`: takes one role from a node, which keeps running.
//!
//! As in a whole reset, each step looks for what is left, so a repeated command continues an interrupted one.

use super::departure::resign_as_load_balancer;
use super::leftovers::Leftovers;
use super::node::Node;
use crate::setup::configuration::{DOCKER_HOST, LOAD_BALANCER};
use crate::setup::place::{Place, is_in_use};
use crate::setup::state::State;
use crate::setup::{docker, proxy, systemd};
use crate::{local_agent, output};
use anyhow::Context;
use clap::Args;
use config::Loaded;

/// The roles to take away.
#[derive(Args)]
pub struct Roles {
    /// Only take the local proxy away, with its virtual IPs
    #[arg(long)]
    proxy: bool,
    /// Only stop registering and serving Docker's containers
    #[arg(long)]
    docker: bool,
    /// Only take the load balancer away: its HAProxy, its token and the keys of sites
    #[arg(long)]
    load_balancer: bool,
}

/// What `init` or `join` has added for a role.
struct Role {
    file: &'static str,
    drop_in: Option<&'static str>,
    /// The kind of its sink or source.
    kind: &'static str,
    /// What its end means, for the user's confirmation.
    effect: &'static str,
}

const PROXY: Role = Role {
    file: proxy::FILE,
    drop_in: Some(proxy::DROP_IN),
    kind: "vip",
    effect: "The local proxy ends, so programs here lose the service ports and the virtual IPs.",
};

const DOCKER: Role = Role {
    file: DOCKER_HOST,
    drop_in: Some(docker::DROP_IN),
    kind: "docker",
    effect: "Docker's containers are deregistered, and lose the agent's DNS and API.",
};

const BALANCER: Role = Role {
    file: LOAD_BALANCER,
    drop_in: None,
    kind: "haproxy",
    effect: "HAProxy stops, so visitors who still come to this machine reach no site. Its token and keys end.",
};

impl Roles {
    pub fn is_empty(&self) -> bool {
        self.chosen().is_empty()
    }

    fn chosen(&self) -> Vec<Role> {
        let all = [(self.proxy, PROXY), (self.docker, DOCKER), (self.load_balancer, BALANCER)];

        all.into_iter().filter_map(|(is_chosen, role)| is_chosen.then_some(role)).collect()
    }

    /// Says what will happen, lets `confirm` ask, and does it.
    pub fn take_from(
        &self,
        node: &Node,
        confirm: impl FnOnce(&[String]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let roles = self.chosen();
        let files = Vec::from_iter(roles.iter().map(|role| role.file));

        let remaining = node.load_without(&files).with_context(|| {
            format!("the agent would not start without {}; nothing changed", files.join(" and "))
        })?;
        for role in &roles {
            role.check_ends(&remaining, &node.place)?;
        }

        let mut plan = Vec::from_iter(roles.iter().map(|role| role.effect.to_owned()));
        plan.push(format!(
            "{} stays in its cluster, and its agent restarts in place.",
            node.name()
        ));
        confirm(&plan)?;

        // The restart below would make the agent miss this request.
        let resigned = if self.load_balancer { resign_as_load_balancer(node) } else { Ok(()) };

        self.dismantle(node, &roles)
            .context("the role is not gone yet; remove the cause, and rerun the command")?;
        resigned.context("HAProxy has ended, but the servers still list this machine as a load balancer, and commands \
                          wait for it. Rerun the command while the agent runs and reaches them")?;

        output::print(&format!("Done. {} keeps its other roles.", node.name()));
        Ok(())
    }

    fn dismantle(&self, node: &Node, roles: &[Role]) -> anyhow::Result<()> {
        let mut sinks = node.sinks();
        sinks.retain(|sink| roles.iter().any(|role| role.kind == sink.factory.kind));

        let leftovers = Leftovers::new(node);
        leftovers.move_configuration(&Vec::from_iter(roles.iter().map(|role| role.file)))?;
        if self.load_balancer {
            proxy::take_back_ports(&node.place)?;
        }
        if node.place == Place::Service {
            let drop_ins = roles.iter().filter_map(|role| role.drop_in);
            leftovers.move_unit_files(drop_ins.map(systemd::drop_in).collect())?;
        }

        // A running sink would start its HAProxy again.
        restart_agent(node)?;
        leftovers.move_written(&super::clean_up(&sinks)?)?;

        if self.docker {
            node.place.as_agent(|| docker::withdraw_token(&node.data))?;
        }
        self.forget(&node.place)
    }

    /// Keeps the next start of the node from announcing a role that it has lost.
    fn forget(&self, place: &Place) -> anyhow::Result<()> {
        let Some(mut state) = State::load(place)? else { return Ok(()) };

        if self.docker {
            state.serves_docker = false;
            state.container_ports = None;
        }
        if self.load_balancer {
            state.load_balancer_token.clear();
        }
        state.store(place)
    }
}

impl Role {
    /// Fails if the user's own files would keep the role, perhaps without its token.
    fn check_ends(&self, remaining: &Loaded, place: &Place) -> anyhow::Result<()> {
        let sinks = remaining.own.sinks.iter().map(|it| ("sink", it.factory.kind, &it.name));
        let sources = remaining.own.sources.iter().map(|it| ("source", it.factory.kind, &it.name));

        match sinks.chain(sources).find(|(_, kind, _)| *kind == self.kind) {
            Some((block, kind, name)) => anyhow::bail!(
                "your own files in {} have the block {block} {kind:?} {name:?}; nothing changed. Remove it, and rerun \
                 the command",
                place.config().display()
            ),
            None => Ok(()),
        }
    }
}

fn restart_agent(node: &Node) -> anyhow::Result<()> {
    match node.place {
        _ if !is_in_use(&node.data) => Ok(()),
        // Only a new process of the service loses its group and its capability.
        Place::Service => systemd::systemctl("restart"),
        Place::Directory(_) => local_agent::restart(&node.data),
    }
}
