//! Fetches and caches the keys of issuers, from a JWKS URL or by OpenID Connect Discovery.
//!
//! Anyone may try to log in, so logins share one request to the issuer, and a wrong signature causes at most one
//! request a second.

use super::keys::{self, Key};
use algorithms::sync::lock;
use arc_swap::ArcSwapOption;
use foldhash::HashMap;
use gocompat::quote;
use net::client::{Client, Limits, Request};
use net::secret::UrlText;
use net::tls::{self, Trust};
use serde_json::Value;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;
use url::Url;

/// How long fetched keys are used. A key that the issuer withdraws is accepted for at most this long.
const KEYS_LIFETIME: Duration = Duration::from_secs(300);

/// The shortest time between two fetches from one issuer.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time for one request to an issuer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest response of an issuer, in bytes.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;

/// The most issuers whose keys are cached. One more empties the cache.
const MAX_CACHED_SETS: usize = 1024;

/// A server that has an issuer's keys.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Remote {
    /// The URL of the key set, or of the issuer.
    pub(super) url: String,
    /// The authorities of the server's certificate in PEM; those of the machine if empty.
    pub(super) authorities: String,
    /// Whether the URL is that of the issuer.
    pub(super) is_discovery: bool,
}

impl fmt::Debug for Remote {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Remote").field(&UrlText(&self.url)).finish()
    }
}

/// The keys that this agent has fetched.
#[derive(Default)]
pub struct KeySets(Mutex<HashMap<Remote, Arc<KeySet>>>);

#[derive(Default)]
struct KeySet {
    /// The last keys that were received, and when. Logins read them while a fetch is running.
    received: ArcSwapOption<(Arc<[Key]>, Instant)>,
    /// How and when the last fetch ended. It is locked during a fetch.
    last_fetch: tokio::sync::Mutex<Option<(Result<(), String>, Instant)>>,
}

impl KeySets {
    /// Whether the issuer's keys pass a test. If the cached ones do not, the issuer may have new ones.
    pub(super) async fn any(
        &self,
        remote: &Remote,
        passes: impl Fn(&[Key]) -> bool,
    ) -> Result<bool, String> {
        let set = self.of(remote);
        if set.fresh().is_some_and(|keys| passes(&keys)) {
            return Ok(true);
        }
        // In a task of its own, so that a client cannot cause more fetches by closing its connection.
        let fetching = Arc::clone(&set);
        let remote = remote.clone();
        let fetched = tokio::spawn(async move { fetching.refresh(&remote).await }).await;
        fetched.map_err(|why| why.to_string())??;
        Ok(set.fresh().is_some_and(|keys| passes(&keys)))
    }

    fn of(&self, remote: &Remote) -> Arc<KeySet> {
        let mut sets = lock(&self.0);
        if sets.len() >= MAX_CACHED_SETS && !sets.contains_key(remote) {
            sets.clear();
        }
        Arc::clone(sets.entry(remote.clone()).or_default())
    }
}

impl KeySet {
    fn fresh(&self) -> Option<Arc<[Key]>> {
        let received = self.received.load_full()?;
        (received.1.elapsed() < KEYS_LIFETIME).then(|| Arc::clone(&received.0))
    }

    /// Fetches the keys, unless that was just done. Old keys remain if it fails.
    async fn refresh(&self, remote: &Remote) -> Result<(), String> {
        let mut last = self.last_fetch.lock().await;
        if let Some((outcome, _)) = last.as_ref().filter(|(_, at)| at.elapsed() < FETCH_INTERVAL) {
            return outcome.clone();
        }
        let store =
            |keys: Vec<Key>| self.received.store(Some(Arc::new((keys.into(), Instant::now()))));
        let outcome = remote.fetch().await.map(store);
        *last = Some((outcome.clone(), Instant::now()));
        outcome
    }
}

impl Remote {
    /// Fetches the keys once, so that a wrong URL is reported when the auth method is written.
    pub async fn check(&self) -> Result<(), String> {
        let setting = if self.is_discovery { "OIDCDiscoveryURL" } else { "JWKSURL" };
        self.fetch().await.map(drop).map_err(|why| format!("error checking {setting}: {why}"))
    }

    async fn fetch(&self) -> Result<Vec<Key>, String> {
        let authorities = match self.authorities.as_str() {
            "" => tokio::task::spawn_blocking(tls::system_authorities).await.ok(),
            pem => tls::authorities_in(pem),
        };
        let authorities = authorities.ok_or("could not parse CA PEM value successfully")?;
        let client = Client::new(&[], Trust::Authorities(authorities));
        let url = if self.is_discovery { self.discover(&client).await? } else { self.url.clone() };
        let url = UrlText(&url);

        keys::parse_set(&get(&client, url).await?).map_err(|why| format!("{url}: {why}"))
    }

    /// The URL of a provider's key set.
    async fn discover(&self, client: &Client) -> Result<String, String> {
        let url = format!("{}/.well-known/openid-configuration", self.url.trim_end_matches('/'));
        let url = UrlText(&url);

        let provider: Value = serde_json::from_slice(&get(client, url).await?)
            .map_err(|why| format!("{url}: it is not JSON: {why}"))?;
        if provider["issuer"] != self.url {
            let issuer = &provider["issuer"];
            let expected = quote(&UrlText(&self.url).to_string());
            return Err(format!("{url}: the issuer is {issuer} instead of {expected}"));
        }
        let keys = provider["jwks_uri"].as_str().ok_or(format!("{url}: it has no jwks_uri"))?;
        Ok(keys.to_owned())
    }
}

async fn get(client: &Client, text: UrlText<'_>) -> Result<Vec<u8>, String> {
    let url = Url::parse(text.0).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url =
        url.ok_or_else(|| format!("{} is not a URL with http or https", quote(&text.to_string())))?;
    let client = client.for_servers(std::slice::from_ref(&url));
    let limits = Limits { total: Some(FETCH_TIMEOUT), ..Limits::default() };
    let response = client.send(Request { limits, ..Request::get(url) }).await;
    let mut response = response.map_err(|why| why.to_string())?;
    if !response.status.is_success() {
        return Err(format!("{text}: {}", response.status));
    }
    response.body.read(MAX_DOCUMENT_BYTES).await.map_err(|why| why.to_string())
}
