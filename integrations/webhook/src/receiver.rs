//! The HTTP requests to the receiver of the alerts.

use crate::settings::Config;
use http::{Method, StatusCode};
use net::client::{Client, ClientError, Proxy, Request, UnusableProxy};
use net::tls::{Trust, system_authorities};
use std::time::Duration;

/// How long the receiver may take to respond.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

/// The longest wait that `Retry-After` can ask for, so that one wrong header does not end all alerts.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

pub struct Receiver<'c> {
    config: &'c Config,
    client: Result<Client, UnusableProxy>,
}

pub enum SendError {
    /// This node cannot even connect to the receiver.
    Unreachable(String),
    NoResponse(String),
    Refused {
        status: StatusCode,
        retry_after: Duration,
    },
    NotRecorded(String),
}

impl<'c> Receiver<'c> {
    pub fn new(config: &'c Config) -> Self {
        let url = config.url.expose();
        let client =
            Client::new(std::slice::from_ref(url), Trust::Authorities(system_authorities()));

        Receiver { config, client: Proxy::for_url(url).map(|proxy| client.through(proxy)) }
    }

    pub async fn post(&self, body: String) -> Result<(), SendError> {
        let client =
            self.client.as_ref().map_err(|error| SendError::Unreachable(error.to_string()))?;

        let mut request = Request::new(Method::POST, self.config.url.clone());
        request.body = body.into();
        request.headers = self.config.headers.clone();
        request.limits.total = Some(REQUEST_LIMIT);

        match client.send(request).await {
            Ok(response) if response.status.is_success() => Ok(()),
            Ok(response) => Err(SendError::Refused {
                status: response.status,
                retry_after: response.retry_after().unwrap_or_default().min(MAX_RETRY_AFTER),
            }),
            Err(ClientError::Failed { why, .. }) => {
                if is_reachable(self.config).await {
                    Err(SendError::NoResponse(why))
                } else {
                    Err(SendError::Unreachable(why))
                }
            }
            Err(ClientError::Elsewhere { .. }) => {
                Err(SendError::NoResponse("it redirects to another server".to_owned()))
            }
            Err(ClientError::TooLarge { .. }) => {
                Err(SendError::NoResponse("its response is too large".to_owned()))
            }
        }
    }
}

/// Only connects, because any request could raise an alert.
pub async fn is_reachable(config: &Config) -> bool {
    let url = config.url.expose();
    let Ok(proxy) = Proxy::for_url(url) else { return false };

    net::client::can_connect(proxy.as_ref(), url).await
}
