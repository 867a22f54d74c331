//! `rutter drain`: takes instances out of use gracefully, puts them back, and lists the drains.

pub mod wait;

use super::convention::{WaitLimit, is_list};
use super::failure::{CommandFailure, Outcome};
use super::flags::ClientFlags;
use super::output::{self, Format, escaped};
use super::progress::{self, Wait};
use super::route::effect::Dependents;
use super::status;
use api::{DrainRule, DrainedInstance};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use client::{Client, Query, path};
use http::Method;
use std::io::IsTerminal;
use std::time::Duration;
use tokio::time::Instant;
use wait::{PATIENCE, Waited, until_served, until_unused};

/// The pause after a check has failed, before it is run again.
const RECHECK_PAUSE: Duration = Duration::from_secs(1);

/// How long a person has to cancel the draining of the last instance. A question would block a script on a terminal.
const GRACE: Duration = Duration::from_secs(10);

/// Takes the instances of a service on a node out of use without breaking connections.
#[derive(Args)]
#[command(
    long_about = "Takes the instances of a service on a node out of use without breaking connections: DNS and the HTTP \
                  API no longer return them, and proxies finish their open connections. SERVICE may also be the id of \
                  one instance. With -wait, the command ends when nothing uses them any more: no proxy on any host has a connection, \
                  and no client can have an earlier DNS response. It may be repeated. At the time limit it names what is \
                  left, and exits with 2.",
    after_help = "Examples:\n  $ rutter drain web@n1 -wait -reason='new kernel'\n  $ rutter drain web@n1 -undo\n  $ rutter drain -list"
)]
pub struct Drain {
    /// The service or the instance's id, and the node; with -tag or -list, the service is enough
    #[arg(value_name = "SERVICE@NODE", required_unless_present = "list")]
    name: Option<String>,
    /// The service of `drain list SERVICE`
    #[arg(value_name = "SERVICE", hide = true)]
    listed: Option<String>,
    /// Select the instances that have this tag, now or later
    #[arg(long, value_name = "TAG", value_parser = NonEmptyStringValueParser::new())]
    tag: Option<String>,
    /// Which later instances the drain covers; default: the setting drain_scope
    #[arg(long, value_name = "SCOPE", value_parser = ["registration", "program", "service"], conflicts_with_all = ["tag", "undo"])]
    scope: Option<String>,
    /// List the drains, also those without an instance
    #[arg(long, conflicts_with_all = ["tag", "scope", "undo", "wait", "reason"])]
    list: bool,
    /// Output format of -list
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Put the instances back into use
    #[arg(long, conflicts_with = "reason")]
    undo: bool,
    /// Wait until nothing uses the instances any more; with -undo, until they pass their checks and are served
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", hide_default_value = true)]
    wait: WaitLimit,
    /// Do not warn or pause before the last instance of a service; also drain a tag that no instance has yet
    #[arg(long)]
    force: bool,
    /// Timeout for -wait
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = status::duration)]
    timeout: Duration,
    /// Reason, which `why` and health queries show
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    client: ClientFlags,
}

/// The request that names the selected instances.
struct Target {
    path: String,
    query: Query,
}

impl Drain {
    /// Changes the instances and waits if required.
    pub async fn run(mut self) -> Outcome {
        if self.name_asks_for_list() {
            self.list = true;
            self.name = self.listed.take();
        }
        if let Some(extra) = &self.listed {
            return Err(format!(
                "unexpected argument {extra:?}; name one SERVICE@NODE. Nothing was changed."
            )
            .into());
        }
        if self.format == Format::Json && !self.list {
            return Err("only -list prints JSON. Nothing was changed.".into());
        }
        self.timeout = self.wait.in_place_of_timeout().unwrap_or(self.timeout);

        let client = self.client.client()?;
        if self.list {
            return self.print_list(&client).await;
        }

        let target = self.target()?;
        if !self.undo && !self.force {
            warn_before_the_last(&client, &target).await;
        }

        let wait = Wait::default();
        if self.undo {
            let goal = format!("{} to be served", self.name());
            wait.announcing(&goal, self.end(&client, &target, &wait)).await
        } else {
            let goal = format!("{} to drain", self.name());
            wait.announcing(&goal, self.begin(&client, &target, &wait)).await
        }
    }

    /// With -tag or -undo, `list` is the name of a service.
    fn name_asks_for_list(&self) -> bool {
        is_list(self.name()) && !self.list && !self.undo && self.tag.is_none()
    }

    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }

    /// Splits the name, in which the node is optional.
    fn service_and_node(&self) -> (&str, Option<&str>) {
        match self.name().rsplit_once('@') {
            Some((service, node)) => (service, Some(node)),
            None => (self.name(), None),
        }
    }

    fn target(&self) -> Result<Target, CommandFailure> {
        let Some(tag) = &self.tag else {
            return Ok(Target {
                path: path("/v1/rutter/drain/", self.name()),
                query: Query::new(),
            });
        };

        let (service, node) = self.service_and_node();
        // An unset variable in `web@$NODE` must not select all nodes.
        if node == Some("") {
            return Err(
                format!("{:?} has no node after the @; nothing changed", self.name()).into()
            );
        }

        let query = Query::new().with("tag", tag).with_some("node", node);
        Ok(Target { path: path("/v1/rutter/drain-tag/", service), query })
    }

    async fn begin(&self, client: &Client, target: &Target, wait: &Wait) -> Outcome {
        let query = target.query.clone().with_some("reason", self.reason.as_deref());
        let query = query.with_some("scope", self.scope.as_deref());
        let query = query.with_flag("force", self.force && self.tag.is_some());

        let dependents = self.dependents(client, target).await;
        let instances = change(client, Method::PUT, target, &query).await?;
        dependents.warn();
        if instances.is_empty() {
            output::print("No instance has that tag yet; those that get it will be draining");
            return Ok(());
        }

        print_states(&instances);
        if self.wait == WaitLimit::NoWait {
            return Ok(());
        }

        let deadline = Instant::now() + self.timeout;
        let waited = until_unused(client, &target.path, &target.query, deadline, wait, |uses| {
            let texts = Vec::from_iter(uses.iter().map(|one| escaped(&one.text).to_string()));
            output::print(&format!("Waiting:{}", lines(&texts)));
        });

        match waited.await.map_err(status::reason)? {
            Waited::Gone => output::print("The instances no longer exist"),
            Waited::Reached { warnings } => {
                output::print("Nothing uses them any more");
                progress::warn(&warnings);
            }
            Waited::TimedOut { obstacles } => {
                return Err(self.timed_out("Still in use", &obstacles));
            }
        }
        Ok(())
    }

    async fn dependents(&self, client: &Client, target: &Target) -> Dependents {
        let (name, node) = self.service_and_node();
        let mut selection =
            Query::new().with_some("node", node).with_some("tag", self.tag.as_deref());

        // The name can be that of a service or the id of an instance, and only the agent knows which.
        let found = client.get_typed::<api::Drain>(&target.path, &target.query).await;
        selection = match found.as_ref().map(|found| found.body.instances.as_slice()) {
            Ok([only]) => Query::new().with("node", &only.node).with("id", &only.id),
            _ => selection.with("service", name),
        };
        Dependents::of(client, selection).await
    }

    async fn end(&self, client: &Client, target: &Target, wait: &Wait) -> Outcome {
        // The instances with a tag are on many nodes, so no single agent can run their checks.
        let runs_checks = self.wait != WaitLimit::NoWait && self.tag.is_none();
        let mut deadline = Instant::now() + self.timeout;

        let mut instances = if runs_checks {
            wait.set_obstacle("its checks have not passed yet".to_owned());
            self.end_when_passing(client, target, deadline).await?
        } else {
            change(client, Method::DELETE, target, &target.query).await?
        };

        print_states(&instances);
        if instances.is_empty() {
            output::print("The drain has ended; no instance has that tag");
        }
        if self.tag.is_some() && instances.iter().any(|instance| instance.is_draining) {
            let (service, _) = self.service_and_node();
            progress::warn(&[format!(
                "another drain still withholds some of them; `rutter drain -list {service}` shows it"
            )]);
        }
        if self.wait == WaitLimit::NoWait {
            return Ok(());
        }

        // Existing scripts take success to mean that the checks have passed, so a slow proxy only causes a warning there.
        if runs_checks {
            deadline = deadline.min(Instant::now() + PATIENCE);
        }
        instances.retain(|instance| !instance.is_draining);

        match until_served(client, &instances, deadline, wait).await {
            Ok(Waited::Reached { warnings }) => progress::warn(&warnings),
            Ok(Waited::Gone) => {
                progress::warn(&["an instance was deregistered meanwhile".to_owned()])
            }
            Ok(Waited::TimedOut { obstacles }) if runs_checks => progress::warn(&obstacles),
            Ok(Waited::TimedOut { obstacles }) => {
                return Err(self.timed_out("Not served", &obstacles));
            }
            Err(error) if runs_checks => {
                progress::warn(&[format!("the state of the proxies is unknown: {error}")])
            }
            Err(error) => return Err(status::reason(error).into()),
        }
        Ok(())
    }

    /// Has the agent run the checks of the instances until they pass. The agent then ends the draining.
    async fn end_when_passing(
        &self,
        client: &Client,
        target: &Target,
        deadline: Instant,
    ) -> Result<Vec<DrainedInstance>, CommandFailure> {
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let query = Query::new().blocking("passing", true, left.max(RECHECK_PAUSE));
            let instances = change(client, Method::DELETE, target, &query).await?;
            if instances.iter().all(|instance| !instance.is_draining) {
                return Ok(instances);
            }

            if Instant::now() >= deadline {
                let text = format!(
                    "The checks of {} have not passed within {:?}, so it is still draining",
                    self.name(),
                    self.timeout
                );
                return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
            }
            tokio::time::sleep(RECHECK_PAUSE).await;
        }
    }

    fn timed_out(&self, state: &str, obstacles: &[String]) -> CommandFailure {
        let text = format!("{state} after {:?}:{}", self.timeout, lines(obstacles));
        CommandFailure { text, code: status::HAS_DIAGNOSTICS }
    }

    async fn print_list(&self, client: &Client) -> Outcome {
        let (service, node) = self.service_and_node();
        let path = path("/v1/rutter/drains/", service);
        let found = client.get_typed::<Vec<DrainRule>>(&path, &Query::new()).await;

        let mut rules = found.map_err(status::reason)?.body;
        if let Some(node) = node {
            rules.retain(|rule| rule.node.is_empty() || model::Folded::same(&rule.node, node));
        }

        self.format.print(&serde_json::json!(rules), || table(&rules))
    }
}

async fn change(
    client: &Client,
    method: Method,
    target: &Target,
    query: &Query,
) -> Result<Vec<DrainedInstance>, CommandFailure> {
    let response = client.request(method, &target.path, query, "").await;
    let drain = response.and_then(|response| response.parse::<api::Drain>());

    Ok(drain.map_err(status::reason)?.instances)
}

fn table(rules: &[DrainRule]) -> String {
    if rules.is_empty() {
        return "No drain is in effect".to_owned();
    }

    let head = ["Service", "Node", "ID", "Tag", "Instances", "Reason"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for rule in rules {
        let count = rule.instances.to_string();
        let cells = [&rule.service, &rule.node, &rule.id, &rule.tag, &count, &rule.reason];
        let cells = cells.map(|cell| if cell.is_empty() { "*".to_owned() } else { cell.clone() });
        rows.push(cells.to_vec());
    }

    output::columns(&rows)
}

/// An error is left to the request that drains, which has it too.
async fn warn_before_the_last(client: &Client, target: &Target) {
    let Ok(found) = client.get_typed::<api::Drain>(&target.path, &target.query).await else {
        return;
    };
    let Some(instance) = found.body.instances.first() else { return };
    if !found.body.are_last {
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

fn lines(texts: &[String]) -> String {
    texts.iter().map(|text| format!("\n  {text}")).collect()
}

fn print_states(instances: &[DrainedInstance]) {
    for instance in instances {
        let id = escaped(&instance.id);
        let node = escaped(&instance.node);
        let name = format!("{id} on {node}");

        if instance.is_draining {
            output::print(&format!("{name} is draining: {}", escaped(&instance.reason)));
        } else if instance.is_unhealthy {
            output::print(&format!(
                "{name} is no longer drained, but a check or maintenance withholds it; see `rutter why {id}@{node}`"
            ));
        } else {
            output::print(&format!("{name} is in use"));
        }
    }
}
