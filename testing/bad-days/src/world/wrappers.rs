//! The third way in through a client agent: `rutter run`.
//!
//! The instances are web servers of the test, so the wrapped program only sleeps. The wrapper runs outside the worker's
//! network, where it does not take the instance's port for that of another program, and reaches the agent by its socket.

use std::collections::BTreeMap;

use anyhow::Result;
use blackbox::server::{Launch, Process};
use nix::sys::signal::Signal;

use super::agents::id;
use super::fleet::{HEALTH_PATH, Member};
use super::labels;
use crate::cast::{Node, Service};
use crate::site::{HTTP_SOCKET, Site, Token};

/// The wrappers of one service on one worker.
pub(super) struct Wrappers {
    site: &'static Site,
    service: Service,
    worker: Node,
    /// The processes by the id of their instance.
    running: BTreeMap<String, Process>,
}

impl Wrappers {
    pub fn new(site: &'static Site, service: Service, worker: Node) -> Wrappers {
        Wrappers { site, service, worker, running: BTreeMap::new() }
    }

    /// Whether an instance is one of those that run under the wrapper.
    pub fn wraps(&self, member: &Member) -> bool {
        member.host == Some(self.worker) && member.number.is_multiple_of(2)
    }

    pub fn is_running(&self, id: &str) -> bool {
        self.running.contains_key(id)
    }

    /// Starts and stops wrappers. A wrapper that has found no agent at its start is started again, as systemd would do.
    pub fn follow(&mut self, members: &[Member]) -> Result<()> {
        self.running.retain(|_, process| matches!(process.ended(), Ok(None)));

        let wrapped = members.iter().filter(|member| self.wraps(member));
        let desired: BTreeMap<String, &Member> =
            wrapped.map(|member| (id(self.service, member), member)).collect();

        for (_, process) in self.running.iter().filter(|(id, _)| !desired.contains_key(*id)) {
            process.signal(Signal::SIGTERM)?;
        }
        for (id, member) in desired {
            if !self.is_running(&id) {
                let process = self.launch(&id, member).spawn()?;
                self.running.insert(id, process);
                self.site.diary.amend(member.endpoint, |truth, _| truth.is_wrapped = true);
            }
        }
        Ok(())
    }

    fn launch(&self, id: &str, member: &Member) -> Launch {
        let socket = self.site.machine(self.worker).file(HTTP_SOCKET);
        let mut flags = vec![
            format!("-http-addr=unix://{}", socket.display()),
            format!("-name={}", self.service),
            format!("-id={id}"),
            format!("-address={}", member.endpoint.ip()),
            format!("-port={}", member.endpoint.port()),
            format!("-check-http={HEALTH_PATH}"),
        ];
        for (name, value) in labels(self.service).as_object().into_iter().flatten() {
            flags.push(format!("-meta={name}={}", value.as_str().unwrap_or_default()));
        }

        let launch = Launch::bare(&["run"]).args(&flags).args(&["--", "sleep", "3600"]);
        launch.env("CONSUL_HTTP_TOKEN", self.site.secret(Token::Wrapper))
    }
}
