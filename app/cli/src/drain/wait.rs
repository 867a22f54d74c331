//! The waits of a rollout: until nothing uses an old instance, and until all proxies serve a new one.
//!
//! They print nothing, because `rutter run` shares them. A load balancer that may serve the old state fails a wait. Any
//! other proxy whose state is unknown delays it only for a while, and then becomes a warning: one broken laptop must not
//! stop all deployments.

use crate::output::escaped;
use crate::progress::Wait;
use api::{Drain, DrainUse, DrainedInstance, Serving, UnknownProxy};
use client::{Client, ClientError, Query, Response, path};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long one request waits for a change.
const ROUND: Duration = Duration::from_secs(30);

/// The pause between two requests that do not block.
const POLL_PAUSE: Duration = Duration::from_millis(250);

/// How long a proxy that does not respond delays a wait.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// The result of a wait.
#[derive(Debug, PartialEq, Eq)]
pub enum Waited {
    /// The goal is reached, except perhaps at the proxies or ports that the warnings describe.
    Reached { warnings: Vec<String> },
    /// The instances no longer exist.
    Gone,
    /// The time is over, and these obstacles are left.
    TimedOut { obstacles: Vec<String> },
}

/// Decides when a wait is over.
struct Limits {
    deadline: Instant,
    /// Since when some proxy has been unknown without interruption.
    unknown_since: Option<Instant>,
}

impl Limits {
    fn judge(
        &mut self,
        pending: &[String],
        unknown: &[UnknownProxy],
        now: Instant,
    ) -> Option<Waited> {
        let may_respond = unknown.iter().any(|proxy| proxy.is_temporary);
        self.unknown_since = may_respond.then(|| self.unknown_since.unwrap_or(now));
        let is_patient = self.unknown_since.is_some_and(|since| now < since + PATIENCE);

        if pending.is_empty() && !is_patient {
            Some(Waited::Reached { warnings: obstacles(&[], unknown) })
        } else if now >= self.deadline {
            Some(Waited::TimedOut { obstacles: obstacles(pending, unknown) })
        } else {
            None
        }
    }
}

fn obstacles(pending: &[String], unknown: &[UnknownProxy]) -> Vec<String> {
    let texts = pending.iter().chain(unknown.iter().map(|proxy| &proxy.text));
    texts.map(|text| escaped(text).to_string()).collect()
}

/// Waits until nothing uses the draining instances at `path`. Calls `on_change` whenever other users or states remain.
pub async fn until_unused(
    client: &Client,
    path: &str,
    query: &Query,
    deadline: Instant,
    wait: &Wait,
    mut on_change: impl FnMut(&[DrainUse]),
) -> Result<Waited, ClientError> {
    let mut limits = Limits { deadline, unknown_since: None };
    let mut known = String::new();

    loop {
        let mut query = query.clone();
        if !known.is_empty() {
            let left =
                deadline.duration_since(Instant::now()).clamp(Duration::from_millis(1), ROUND);
            query = query.blocking("uses", &known, left);
        }

        let Some(response) = find_across_restart(client, path, &query, deadline, wait).await?
        else {
            return Ok(Waited::Gone);
        };
        let Drain { uses, unknown, .. } = response.parse()?;

        let names = DrainUse::parameter(&uses);
        if !uses.is_empty() && names != known {
            on_change(&uses);
        }
        known = names;

        let pending = Vec::from_iter(uses.into_iter().map(|one| one.text));
        if let Some(waited) = limits.judge(&pending, &unknown, Instant::now()) {
            return Ok(waited);
        }

        wait.set_obstacle(obstacles(&pending, &unknown).join("; "));
        if pending.is_empty() {
            sleep(POLL_PAUSE).await;
        }
    }
}

/// Retries a read for a while, because the agent may be restarting.
async fn find_across_restart(
    client: &Client,
    path: &str,
    query: &Query,
    mut deadline: Instant,
    wait: &Wait,
) -> Result<Option<Response>, ClientError> {
    loop {
        match client.find(path, query).await {
            Err(error) if error.is_transient() && Instant::now() < deadline => {
                deadline = deadline.min(Instant::now() + PATIENCE);
                wait.set_obstacle(error.to_string());
            }
            result => return result,
        }

        sleep(POLL_PAUSE).await;
    }
}

/// Waits until these instances are healthy, and all proxies that route to them serve them.
pub async fn until_served(
    client: &Client,
    instances: &[DrainedInstance],
    deadline: Instant,
    wait: &Wait,
) -> Result<Waited, ClientError> {
    let mut limits = Limits { deadline, unknown_since: None };
    let mut all_warnings = Vec::new();

    for instance in instances {
        match one_served(client, instance, &mut limits, wait).await? {
            Waited::Reached { warnings } => all_warnings.extend(warnings),
            other => return Ok(other),
        }
    }

    all_warnings.sort();
    all_warnings.dedup();
    Ok(Waited::Reached { warnings: all_warnings })
}

async fn one_served(
    client: &Client,
    instance: &DrainedInstance,
    limits: &mut Limits,
    wait: &Wait,
) -> Result<Waited, ClientError> {
    let DrainedInstance { service, id, node, .. } = instance;
    let query = Query::new().with("id", id).with("node", node);

    loop {
        let Some(response) = client.find(&path("/v1/rutter/served/", service), &query).await?
        else {
            return Ok(Waited::Gone);
        };

        let Serving { is_healthy, mut pending, unknown, warnings: of_proxies, .. } =
            response.parse()?;
        if !is_healthy {
            pending.push(format!("{id} on {node} has a critical check"));
        }

        match limits.judge(&pending, &unknown, Instant::now()) {
            Some(Waited::Reached { mut warnings }) => {
                warnings.extend(of_proxies.iter().map(|text| escaped(text).to_string()));
                return Ok(Waited::Reached { warnings });
            }
            Some(failed) => return Ok(failed),
            None => {}
        }

        wait.set_obstacle(obstacles(&pending, &unknown).join("; "));
        sleep(POLL_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_proxy_delays_a_wait_only_while_it_may_still_respond() {
        let warned = || Some(Waited::Reached { warnings: vec!["lb".to_owned()] });
        let timed_out = Waited::TimedOut { obstacles: vec!["used".to_owned(), "lb".to_owned()] };
        let used = ["used".to_owned()];

        for (pending, is_temporary, seconds, expected) in [
            (&[][..], false, 0, warned()),
            (&[], true, 29, None),
            (&[], true, 30, warned()),
            (&used, true, 30, None),
            (&used, false, 60, Some(timed_out)),
        ] {
            let start = Instant::now();
            let mut limits = Limits { deadline: start + 2 * PATIENCE, unknown_since: None };
            let unknown = [UnknownProxy { is_temporary, text: "lb".to_owned() }];

            limits.judge(pending, &unknown, start);
            let later = start + Duration::from_secs(seconds);
            assert_eq!(limits.judge(pending, &unknown, later), expected, "after {seconds} s");
        }
    }
}
