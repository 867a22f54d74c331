//! What many commands share: their flags, a typed request, and the text of its failure.

use crate::failure::CommandFailure;
use crate::flags::ClientFlags;
use crate::output::Format;
use crate::status;
use clap::Args;
use client::{Client, ClientError, Query, Typed};
use http::Method;
use serde::de::DeserializeOwned;

#[derive(Args)]
pub struct Common {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
    #[command(flatten)]
    pub client: ClientFlags,
}

impl Common {
    /// A client of the agent that the flags name.
    pub fn client(&self) -> Result<Client, CommandFailure> {
        self.client.client()
    }
}

/// Sends a request, and parses its response. An error is the reason that the agent gives.
pub async fn send<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    query: &Query,
    body: impl Into<bytes::Bytes>,
) -> Result<Typed<T>, String> {
    let response = client.request(method, path, query, body.into()).await;
    response.and_then(|response| response.typed()).map_err(status::reason)
}

/// For `map_err`: says which action has failed, and the reason that the agent gives.
pub fn cannot(action: &str) -> impl FnOnce(ClientError) -> CommandFailure {
    move |error| format!("cannot {action}: {}", status::reason(error)).into()
}
