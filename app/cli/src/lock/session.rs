//! The session of a lock. It is renewed so often that a few failed renewals do no harm.

use super::lease::{self, Lease};
use crate::kv::Pair;
use bytes::Bytes;
use client::{Client, ClientError, Query, path};
use http::Method;
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;

/// The time between renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);

/// The timeout of a renewal, after which it is retried.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between a failed renewal and the next.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A session on the agent's node.
pub struct Session<'c> {
    /// The client for all requests of the lock.
    pub client: &'c Client,
    /// Its id.
    pub id: String,
    /// The query parameters and timeout of all requests of the lock.
    pub query: Query,
    /// The time of the last renewal.
    pub lease: Lease,
}

impl<'c> Session<'c> {
    /// Creates a session.
    pub async fn create(
        client: &'c Client,
        name: &str,
        query: &Query,
    ) -> Result<Session<'c>, ClientError> {
        let ttl = format!("{}s", lease::TTL.as_secs());
        let body = json!({ "Name": name, "TTL": ttl }).to_string();
        let requested = lease::now();
        let created = client.put("/v1/session/create", query, body).await?.json()?;
        let id = created["ID"].as_str().unwrap_or_default().to_owned();
        Ok(Session { client, id, query: query.clone(), lease: Lease::new(requested) })
    }

    /// Renews the session; never returns. Its loss is detected by watching the lock's key, and by the lease.
    pub async fn renew(&self) -> Infallible {
        let path = path("/v1/session/renew/", &self.id);
        let query = self.query.clone().with_timeout(RENEWAL_TIMEOUT);
        let mut pause = RENEWAL_INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            let requested = lease::now();
            let renewed = self.client.put(&path, &query, "").await;
            pause = if renewed.is_ok() { RENEWAL_INTERVAL } else { RETRY_INTERVAL };
            if renewed.is_ok() {
                self.lease.renew(requested);
            }
        }
    }

    /// Reads the keys at `path` consistently, after waiting for a change unless `index` is 0; returns their index too.
    pub async fn read(
        &self,
        path: &str,
        query: Query,
        index: u64,
        wait: Duration,
    ) -> Result<(Vec<Pair>, u64), ClientError> {
        let query = query.with("consistent", "");
        let query = if index == 0 { query } else { query.blocking("index", index, wait) };
        match self.client.send(Method::GET, path, &query, Bytes::new()).await? {
            response if response.status == 404 => Ok((Vec::new(), response.index())),
            response if response.status.is_success() => {
                Ok((Pair::all(&response)?, response.index()))
            }
            response => Err(response.status_error()),
        }
    }

    /// Deletes the key at `path`, unless it has changed since the index `modified`. Returns whether it was deleted.
    pub async fn delete_unchanged(&self, path: &str, modified: u64) -> Result<bool, ClientError> {
        let query = self.query.clone().with("cas", modified);
        Ok(self.client.request(Method::DELETE, path, &query, Bytes::new()).await?.is_true())
    }

    /// Destroys the session. If that fails, it expires after its TTL.
    pub async fn destroy(&self) {
        let path = path("/v1/session/destroy/", &self.id);
        let _ = self.client.put(&path, &self.query, "").await;
    }
}
