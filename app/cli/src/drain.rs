//! `rutter drain`: takes the instances of a service on a node out of use in order.

use super::failure::{CommandFailure, Outcome};
use super::flags::ClientFlags;
use super::output::{self, escaped};
use super::status;
use api::{DrainUse, DrainedInstance};
use clap::Args;
use client::{Client, Query, path};
use http::Method;
use std::io::IsTerminal;
use std::time::Duration;
use tokio::time::Instant;

/// How long one request waits for a change.
const ROUND: Duration = Duration::from_secs(30);

/// The pause after a check has failed, before it is run again.
const RECHECK_PAUSE: Duration = Duration::from_secs(1);

/// How long a person has to cancel the draining of the last instance. A question would block a script on a terminal.
const GRACE: Duration = Duration::from_secs(10);

/// Takes the instances of a service on a node out of use without breaking connections.
#[derive(Args)]
#[command(
    long_about = "Takes the instances of a service on a node out of use without breaking connections: DNS and the HTTP \
                  API no longer return them, and proxies finish their open connections. SERVICE may also be the id of \
                  one instance. With -wait, the command ends when nothing uses them any more: no proxy has a connection, \
                  and no client can have an earlier DNS response. It may be repeated. At the time limit it names what is \
                  left, and exits with 2.",
    after_help = "Examples:\n  $ rutter drain web@n1 -wait -reason='new kernel'\n  $ rutter drain web@n1 -undo"
)]
pub struct Drain {
    /// The service or the instance's id, and the node
    #[arg(value_name = "SERVICE@NODE")]
    name: String,
    /// Put the instances back into use
    #[arg(long, conflicts_with = "reason")]
    undo: bool,
    /// Wait until nothing uses the instances any more; with -undo, until new results of their checks pass
    #[arg(long)]
    wait: bool,
    /// Do not warn or pause before the last instance of a service
    #[arg(long)]
    force: bool,
    /// Time limit for -wait
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = status::duration)]
    timeout: Duration,
    /// Reason, which `why` and health queries show
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    client: ClientFlags,
}

impl Drain {
    /// Changes the instances and waits if required.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let path = path("/v1/rutter/drain/", &self.name);
        if self.undo && self.wait {
            return self.undo_when_passing(&client, &path).await;
        }

        if !self.undo && !self.force {
            warn_before_the_last(&client, &path).await;
        }
        let method = if self.undo { Method::DELETE } else { Method::PUT };
        let query = Query::new().with_some("reason", self.reason.as_deref());
        let changed = client.request(method, &path, &query, "").await;
        let changed =
            changed.and_then(|response| response.parse::<api::Drain>()).map_err(status::reason)?;
        for instance in &changed.instances {
            output::print(&state(instance));
        }
        if self.wait { self.wait(&client, &path).await } else { Ok(()) }
    }

    /// Has the agent run the checks of the instances until they pass. The agent then ends the draining.
    async fn undo_when_passing(&self, client: &Client, path: &str) -> Outcome {
        let ends = Instant::now() + self.timeout;

        loop {
            let left = ends.saturating_duration_since(Instant::now());
            let query = Query::new().blocking("passing", true, left.max(RECHECK_PAUSE));
            let response = client.request(Method::DELETE, path, &query, "").await;
            let found = response
                .and_then(|response| response.parse::<api::Drain>())
                .map_err(status::reason)?;

            let instances = &found.instances;
            if instances.iter().all(|instance| !instance.is_draining) {
                instances.iter().for_each(|instance| output::print(&state(instance)));
                return Ok(());
            }

            if Instant::now() >= ends {
                let Drain { name, timeout, .. } = self;
                let text = format!(
                    "The checks of {name} have not passed within {timeout:?}, so it is still draining"
                );
                return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
            }
            tokio::time::sleep(RECHECK_PAUSE).await;
        }
    }

    /// Prints what still uses the instances whenever that changes, until nothing does.
    async fn wait(&self, client: &Client, path: &str) -> Outcome {
        let ends = Instant::now() + self.timeout;
        let mut known = String::from("-");
        loop {
            let left = ends.saturating_duration_since(Instant::now());
            let wait = left.clamp(Duration::from_millis(1), ROUND);
            let query = Query::new().blocking("uses", &known, wait);
            let Some(response) = client.find(path, &query).await.map_err(status::reason)? else {
                output::print("The instances no longer exist");
                return Ok(());
            };
            let found = response.parse::<api::Drain>().map_err(status::reason)?;
            let uses = &found.uses;
            if uses.is_empty() {
                output::print("Nothing uses them any more");
                return Ok(());
            }
            if left.is_zero() {
                let text = format!("Still in use after {:?}:{}", self.timeout, lines(uses));
                return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
            }
            let names = DrainUse::parameter(uses);
            if names != known {
                output::print(&format!("Waiting:{}", lines(uses)));
                known = names;
            }
        }
    }
}

/// An error is left to the request that drains, which has it too.
async fn warn_before_the_last(client: &Client, path: &str) {
    let Ok(found) = client.get_typed::<api::Drain>(path, &Query::new()).await else { return };
    let Some(instance) = found.body.instances.first() else { return };
    if found.body.are_last != Some(true) {
        return;
    }

    let service = escaped(&instance.service);
    output::eprint(&format!(
        "Warning: no other instance of {service} is served; clients will find none"
    ));
    if std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
        output::eprint(&format!(
            "Nothing has changed yet. Press Ctrl-C within {GRACE:?} to cancel; -force skips this"
        ));
        tokio::time::sleep(GRACE).await;
    }
}

fn lines(uses: &[DrainUse]) -> String {
    uses.iter().map(|one| format!("\n  {}", escaped(&one.text))).collect()
}

fn state(instance: &DrainedInstance) -> String {
    let name = format!("{} on {}", escaped(&instance.id), escaped(&instance.node));
    match instance.is_draining {
        true => format!("{name} is draining: {}", escaped(&instance.reason)),
        false => format!("{name} is in use"),
    }
}
