//! Receives events from a queue of SQS. It needs only outgoing connections, so it also works outside of AWS.
//!
//! A message is deleted once it is applied. If the process ends before the catalog has the change, a poll repairs that.

use super::aws::{Aws, AwsError, Message};
use super::events;
use super::follow::SourceState;
use rutter_core::Finding;
use sources::upstream::Backoff;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;
use url::Url;

/// How often a message that cannot be parsed is received before it is deleted, so that a dead-letter queue can get it.
const MAX_RECEIVES: u32 = 3;
/// The shortest time between two calls without a message, for servers that do not wait.
const PAUSE: Duration = Duration::from_millis(200);

/// Applies the events of a queue; never returns.
pub async fn follow(aws: &Aws, queue: &Url, shared: &SourceState) {
    let mut backoff = Backoff::default();
    loop {
        let began = Instant::now();
        match exchange(aws, queue, shared).await {
            Ok(deleted) => {
                shared.queue_was_read(Ok(()));
                backoff.reset();
                if deleted == 0 {
                    sleep_until(began + PAUSE).await;
                }
            }
            Err(error) => {
                let Finding { cause, detail, .. } = error.into();
                let detail = format!("{queue}: {cause}: {detail}; changes are found by polls");
                shared.queue_was_read(Err(Finding::failure("queue cannot be read", detail)));
                sleep(backoff.next_wait()).await;
            }
        }
    }
}

/// Receives, applies and deletes messages; returns how many it has deleted.
async fn exchange(aws: &Aws, queue: &Url, shared: &SourceState) -> Result<usize, AwsError> {
    let mut messages = aws.receive(queue).await?;
    messages.retain(|message| is_done(message, shared));
    if !messages.is_empty() {
        aws.delete(queue, &messages).await?;
    }
    Ok(messages.len())
}

fn is_done(message: &Message, shared: &SourceState) -> bool {
    let Err(error) = events::parse(message.body.as_bytes()).map(|event| shared.apply(event)) else {
        return true;
    };
    let is_deleted = message.receives >= MAX_RECEIVES;
    warn!(error = error.to_string(), is_deleted, "message in the queue of ECS cannot be parsed");
    is_deleted
}
