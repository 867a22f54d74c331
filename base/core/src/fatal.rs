//! How a part of the agent tells the process that it cannot go on.

use tokio::sync::watch;

/// Waits for a failure on this channel. Never returns if the senders end without one, as they do at an orderly stop.
pub async fn first_failure<E: Clone>(mut failure: watch::Receiver<Option<E>>) -> E {
    let sent = failure.wait_for(Option::is_some).await.map(|error| error.clone());

    match sent {
        Ok(Some(error)) => error,
        Ok(None) | Err(_) => std::future::pending().await,
    }
}
