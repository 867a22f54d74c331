//! The stream of a daemon's events: opened again whenever it ends. Nothing waits for it.
//!
//! Podman 2.0 and 5.2 send its headers only with the first event, so it has no time limit. The lists show whether the
//! daemon responds.

use net::client::Limits;
use net::docker::{Daemon, DockerError};
use serde_json::Value;
use sources::upstream::Backoff;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tracing::debug;

/// The events after which a container may have other instances. In Podman's filters they are `died` and `remove`.
const EVENTS: &str = r#"{"type":["container","network"],"event":["start","restart","die","died","destroy","remove","pause","unpause","rename","health_status","connect","disconnect"]}"#;
/// The most bytes of an event.
const MAX_EVENT: usize = 4 << 20;
const SILENCE: Duration = Duration::from_secs(365 * 86_400);

/// What happens on the stream.
pub enum StreamEvent {
    /// It is open: from now on, changes are reported.
    Opened,
    /// The container with this id may have changed.
    Changed(String),
    /// Its process has ended.
    Died(String),
    /// It ended, or cannot be opened. It will be tried again.
    Closed(DockerError),
}

/// Follows the stream for ever.
pub async fn follow(daemon: &Daemon, connect: Duration, sender: Sender<StreamEvent>) {
    let mut backoff = Backoff::default();
    loop {
        let error = match receive(daemon, connect, &sender, &mut backoff).await {
            Ok(()) => DockerError::Failed("it has ended the stream".into()),
            Err(error) => error,
        };
        debug!(%daemon, %error, "stream of Docker events is closed");

        let _ = sender.send(StreamEvent::Closed(error)).await;
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

async fn receive(
    daemon: &Daemon,
    connect: Duration,
    sender: &Sender<StreamEvent>,
    backoff: &mut Backoff,
) -> Result<(), DockerError> {
    let limits = Limits { connect, silence: SILENCE, total: None };
    let mut events = daemon.get(&["events"], &[("filters", EVENTS)], limits).await?;
    debug!(%daemon, "stream of Docker events is open");

    let mut line = Vec::new();
    // The receiver owns this future, so it is there.
    let _ = sender.send(StreamEvent::Opened).await;

    while let Some(part) = events.body.next().await? {
        backoff.reset();
        for chunk in part.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(chunk);
            if line.len() > MAX_EVENT {
                return Err(DockerError::Failed("an event is too large".into()));
            }
            if chunk.ends_with(b"\n")
                && let Some(event) = parse(&std::mem::take(&mut line))
            {
                let _ = sender.send(event).await;
            }
        }
    }
    Ok(())
}

/// The next list repairs what an event that cannot be parsed would have changed.
fn parse(line: &[u8]) -> Option<StreamEvent> {
    let event: Value = serde_json::from_slice(line).ok()?;
    let actor = &event["Actor"];
    // Docker's events of a network have the network's id, Podman's that of the container.
    let of_network =
        if event["Type"] == "network" { actor["Attributes"]["container"].as_str() } else { None };
    let id = of_network.or(actor["ID"].as_str()).filter(|id| !id.is_empty())?.to_owned();
    debug!(container = id, action = event["Action"].as_str(), "Docker reports an event");

    Some(if event["Action"] == "die" || event["Action"] == "died" {
        StreamEvent::Died(id)
    } else {
        StreamEvent::Changed(id)
    })
}
