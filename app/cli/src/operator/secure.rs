//! `rutter operator secure`.

mod anonymous;
mod tokens;
mod transition;

use super::owner::as_agent_of;
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::output;
use api::{NodeFiles, SecuringProgress};
use clap::Args;
use client::{Client, ClientError, Query};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PATH: &str = "/v1/rutter/secure";

/// How often a request is sent before the command gives up, and the pause between two attempts. A member that has just
/// taken a step connects anew.
const ATTEMPTS: usize = 8;
const PAUSE: Duration = Duration::from_millis(500);

/// The time for a step on all members.
const STEP_LIMIT: Duration = Duration::from_secs(120);

const UNREACHABLE_ADVICE: &str = "-prepare needs the HTTP port of a node, which listens only on loopback unless \
    client_addr is set there. An invitation needs no such port: run `rutter invite` on a server, and then \
    `rutter join INVITATION` here.";

/// What is true after each step.
const STEPS: [(&str, &str); 10] = [
    ("authority", "the servers sign certificates"),
    ("certificates", "every node has a certificate and accepts TLS"),
    ("use-tls", "nodes connect to each other with TLS"),
    ("require-tls", "nodes refuse each other without TLS"),
    ("new-root", "the key of the root has crossed the network only with TLS"),
    ("accept-key", "every node has the gossip key"),
    ("use-key", "gossip is encrypted"),
    ("require-key", "nodes refuse gossip without the key"),
    ("open-acls", "ACLs are enabled"),
    ("deny-by-default", "ACLs deny what no rule allows"),
];

/// Gives a running cluster TLS, a gossip key and ACLs.
#[derive(Args)]
#[command(
    long_about = "Gives a running cluster TLS, a gossip key and ACLs, in steps after each of which all nodes and \
                  clients still work. Run it again to continue after an interruption.",
    after_help = "Examples:\n  $ rutter operator secure\n  $ rutter operator secure -dry-run\n  \
                  $ rutter operator secure -prepare=/var/lib/rutter -server"
)]
pub struct Secure {
    /// Print the steps that are left, and change nothing
    #[arg(long, conflicts_with = "prepare")]
    dry_run: bool,
    /// Stop after this step
    #[arg(long, value_name = "STEP", value_parser = STEPS.map(|(name, _)| name), conflicts_with = "prepare")]
    until: Option<String>,
    /// Give the anonymous token no policy, so that programs without a token lose their access at once
    #[arg(long, conflicts_with = "prepare")]
    no_transition: bool,
    /// The file for the secret of the management token, which a later run reads
    #[arg(long, value_name = "FILE", default_value = "management.token")]
    token_out: PathBuf,
    /// Write what a new node needs to join the secured cluster into this data directory
    #[arg(long, value_name = "DIR")]
    prepare: Option<PathBuf>,
    /// With -prepare: the new node is a server
    #[arg(long, requires = "prepare")]
    server: bool,
    /// With -prepare: do nothing if the directory is prepared already, so that this can run before every start
    #[arg(long, requires = "prepare")]
    if_new: bool,
    #[command(flatten)]
    client: ClientFlags,
}

/// Repeats a request that fails for a reason that may pass.
async fn repeat<T, F: Future<Output = Result<T, ClientError>>>(
    request: impl Fn() -> F,
) -> Result<T, ClientError> {
    for _ in 1..ATTEMPTS {
        match request().await {
            // 401: the leader has not enabled ACLs yet.
            Err(error) if error.is_transient() || has_status(&error, 401) => {
                tokio::time::sleep(PAUSE).await
            }
            result => return result,
        }
    }
    request().await
}

fn has_status(error: &ClientError, status: u16) -> bool {
    matches!(error, ClientError::ErrorStatus { code, .. } if *code == status)
}

/// The server's own words, without the status.
fn cause(error: ClientError) -> String {
    match error {
        ClientError::ErrorStatus { code: 500, body } => body,
        other => other.to_string(),
    }
}

impl Secure {
    /// Takes the steps that are left.
    pub async fn run(self) -> Outcome {
        // This must need no server: all of them may be starting at once.
        if let Some(directory) = &self.prepare
            && self.if_new
            && directory.join(config::steps::FILE).exists()
        {
            output::print(&format!("{} is prepared already.", directory.display()));
            return Ok(());
        }

        let mut session = tokens::Session::begin(&self.client, &self.token_out).await?;
        if let Some(directory) = &self.prepare {
            return prepare(&session.client, directory, self.server).await;
        }
        let position = |name: &str| STEPS.iter().position(|(known, _)| *known == name);
        let last = self.until.as_deref().and_then(position).unwrap_or(STEPS.len());
        // Only the last step needs the token.
        if last >= STEPS.len() - 1 {
            match session.check_file().await {
                Err(why) if self.dry_run => output::eprint(&format!("Warning: {why}")),
                checked => checked?,
            }
        }

        let mut has_taken_step = false;
        while let Some(name) = next(&session.client).await? {
            let at = position(&name)
                .ok_or_else(|| format!("The step {name} is unknown here; use a newer command"))?;
            if self.dry_run || at > last {
                let left = STEPS[at..].iter().map(|(name, text)| format!("\n  {name}: {text}"));
                output::print(&format!("Steps that are left:{}", left.collect::<String>()));
                return Ok(());
            }

            if let Err(why) = self.take_step(&mut session, &name).await {
                session.print_advice();
                return Err(format!(
                    "The step {name} failed:\n{why}\nThe cluster works as before. Run the command again to continue."
                ).into());
            }
            has_taken_step = true;
            output::print(&format!("{name}: {}", STEPS[at].1));
        }

        output::print("The cluster has TLS, a gossip key and ACLs.");
        session.print_advice();
        if anonymous::is_in_transition(&session.client).await {
            if has_taken_step {
                output::print(&session.transition_notice());
            } else {
                output::eprint(&format!("Warning: {}", session.transition_notice()));
            }
        }
        Ok(())
    }

    async fn take_step(&self, session: &mut tokens::Session<'_>, name: &str) -> Result<(), String> {
        if name == "deny-by-default" {
            session.become_manager().await?;
            if !self.no_transition {
                anonymous::keep_permissions(&session.client).await?;
            }
        }

        send_step(session, name).await
    }
}

async fn next(client: &Client) -> Result<Option<String>, CommandFailure> {
    let query = Query::new().with_timeout(STEP_LIMIT);
    let progress = repeat(|| client.get_typed::<SecuringProgress>(PATH, &query)).await;
    let progress =
        progress.map_err(|error| format!("No further step was taken:\n{}", cause(error)))?;
    Ok(progress.body.next)
}

async fn send_step(session: &mut tokens::Session<'_>, name: &str) -> Result<(), String> {
    let path = format!("{PATH}/step/{name}");
    let query = Query::new().with_timeout(STEP_LIMIT);
    match repeat(|| session.client.put(&path, &query, "")).await {
        // An earlier attempt has enabled ACLs on the leader.
        Err(error) if name == "open-acls" && has_status(&error, 403) => {
            session.become_manager().await?;
            repeat(|| session.client.put(&path, &query, "")).await.map(drop).map_err(cause)
        }
        result => result.map(drop).map_err(cause),
    }
}

async fn prepare(client: &Client, directory: &Path, is_server: bool) -> Outcome {
    let path = format!("{PATH}/files/{}", if is_server { "server" } else { "agent" });
    let files = client
        .request(http::Method::POST, &path, &Query::new(), "")
        .await
        .and_then(|it| it.parse());
    let NodeFiles(files) = files.map_err(|error| match error {
        ClientError::Unreachable(_) => {
            format!("No file was written: {error}\n{UNREACHABLE_ADVICE}")
        }
        other => format!("No file was written: {}", cause(other)),
    })?;

    let mut texts = Vec::new();
    for (name, content) in files {
        let Value::String(text) = content else {
            return Err(
                format!("No file was written: the agent has sent no text for {name:?}").into()
            );
        };
        texts.push((name, text));
    }

    let written = as_agent_of(directory, |data| {
        let files = server::joining::write_files(data, texts)?;
        Ok(Vec::from_iter(
            files.iter().map(|file| directory.join(file.strip_prefix(data).unwrap_or(file))),
        ))
    });
    for file in written.map_err(|error| format!("Cannot write {error:#}"))? {
        output::print(&format!("==> Saved {}", file.display()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_step_has_its_text() {
        assert!(
            config::steps::Step::all()
                .map(|step| step.name())
                .eq(super::STEPS.map(|(name, _)| name))
        );
    }
}
