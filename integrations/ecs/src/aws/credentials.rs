//! The credentials of a source, cached for all of its calls.
//!
//! They are loaded again shortly before they expire, and when AWS rejects them. The SDK's providers read their files only
//! once, so each load has new providers. If a load fails, the old credentials are used until they expire.

use super::loader;
use super::transport::Transport;
use crate::settings::{Access, Login};
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::sts::AssumeRoleProvider;
use aws_config::{BehaviorVersion, Region};
use aws_credential_types::Credentials;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;

/// How long before their end credentials are renewed.
const EARLY: Duration = Duration::from_secs(300);
/// How long credentials without an end are used.
const MAX_USE: Duration = Duration::from_secs(900);
/// The shortest time between two loads, so that the calls of one poll share one.
const PAUSE: Duration = Duration::from_secs(1);
/// The same while the old credentials can still be used.
const LONG_PAUSE: Duration = Duration::from_secs(30);
const LOAD_LIMIT: Duration = Duration::from_secs(20);

/// The cache.
#[derive(Debug)]
pub struct CredentialCache {
    access: Access,
    transport: Transport,
    is_rejected: AtomicBool,
    /// Held during a load, for which all other calls have to wait.
    last: Mutex<Option<Loaded>>,
}

/// The result of the last load.
#[derive(Debug)]
struct Loaded {
    at: Instant,
    credentials: Result<Credentials, String>,
}

impl CredentialCache {
    /// An empty cache.
    pub fn new(access: Access, transport: Transport) -> CredentialCache {
        CredentialCache {
            access,
            transport,
            is_rejected: AtomicBool::new(false),
            last: Mutex::new(None),
        }
    }

    /// Makes one of the next calls load them again.
    pub fn reload(&self) {
        self.is_rejected.store(true, Ordering::Relaxed);
    }

    /// The credentials; the error says why there are none.
    pub async fn get(&self) -> Result<Credentials, String> {
        let mut last = self.last.lock().await;
        let is_rejected = self.is_rejected.load(Ordering::Relaxed);
        if let Some(last) = last.as_ref().filter(|last| !last.is_due(is_rejected)) {
            return last.credentials.clone();
        }
        self.is_rejected.store(false, Ordering::Relaxed);
        let loaded = timeout(LOAD_LIMIT, load(&self.access, &self.transport)).await;
        let mut credentials =
            loaded.unwrap_or_else(|_| Err(format!("no result within {LOAD_LIMIT:?}")));
        let old = last.take().and_then(|last| last.credentials.ok());
        if let (Err(error), Some(old)) =
            (&credentials, old.filter(|old| !ends_within(old, Duration::ZERO)))
        {
            warn!(error, "credentials for AWS cannot be renewed, the old ones are used");
            credentials = Ok(old);
        }
        *last = Some(Loaded { at: Instant::now(), credentials: credentials.clone() });
        credentials
    }
}

impl Loaded {
    fn is_due(&self, is_rejected: bool) -> bool {
        let pause = match &self.credentials {
            Ok(valid) if !is_rejected && !ends_within(valid, Duration::ZERO) => {
                if ends_within(valid, EARLY) { LONG_PAUSE } else { MAX_USE }
            }
            _ => PAUSE,
        };
        self.at.elapsed() >= pause
    }
}

fn ends_within(credentials: &Credentials, time: Duration) -> bool {
    credentials.expiry().is_some_and(|end| end <= SystemTime::now() + time)
}

async fn load(access: &Access, transport: &Transport) -> Result<Credentials, String> {
    let mut loader =
        loader(access).http_client(transport.http_client()).retry_config(transport.retry_config());
    match &access.login {
        Login::Key { id, secret_file, token_file } => {
            let token = match token_file {
                Some(file) => Some(secret(file).await?),
                None => None,
            };
            let key = Credentials::new(id, secret(secret_file).await?, token, None, "rutter");
            loader = loader.credentials_provider(key);
        }
        Login::Given { id, secret, token } => {
            let token = token.as_ref().map(|it| it.0.to_string());
            let key = Credentials::new(id, secret.0.to_string(), token, None, "rutter");
            loader = loader.credentials_provider(key);
        }
        // In the default chain, the environment would count before the profile.
        Login::Profile(name) => {
            let config = ProviderConfig::without_region()
                .with_http_client(transport.http_client())
                .with_region(access.region.clone().map(Region::new))
                .with_behavior_version(Some(BehaviorVersion::latest()));
            let profile = ProfileFileCredentialsProvider::builder().configure(&config);
            loader = loader.credentials_provider(profile.profile_name(name).build());
        }
        Login::Default | Login::Anonymous => {}
    }
    let config = loader.load().await;
    let mut provider = config.credentials_provider().expect("the loader has a default chain");
    if let Some(role) = &access.role {
        let mut assumed =
            AssumeRoleProvider::builder(role).session_name("rutter").configure(&config);
        if let Some(id) = &access.external_id {
            assumed = assumed.external_id(id);
        }
        provider = SharedCredentialsProvider::new(assumed.build().await);
    }
    provider.provide_credentials().await.map_err(|error| super::chain(&error))
}

async fn secret(file: &Path) -> Result<String, String> {
    let text = tokio::fs::read(file).await.and_then(|bytes| algorithms::text::read(&bytes[..]));
    text.map(|text| text.trim().to_owned()).map_err(|error| format!("{}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::read;

    #[tokio::test]
    #[ignore = "full tier: the AWS SDK"]
    async fn a_key_is_read_again_when_it_was_rejected_and_kept_when_its_file_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        let block =
            format!(r#"region = "r" access_key_id = "a" secret_access_key_file = {file:?}"#);
        let cache = CredentialCache::new(read(&block).0.access, Transport::default());
        let secret = async |is_rejected| {
            if let Some(last) = &mut *cache.last.lock().await {
                last.at -= PAUSE;
            }
            if is_rejected {
                cache.reload();
            }
            cache.get().await.map(|key| key.secret_access_key().to_owned())
        };
        assert!(secret(false).await.unwrap_err().contains("No such file"));
        std::fs::write(&file, "one\n").unwrap();
        assert_eq!(secret(false).await.unwrap(), "one");
        std::fs::write(&file, "two").unwrap();
        assert_eq!(secret(false).await.unwrap(), "one");
        assert_eq!(secret(true).await.unwrap(), "two");
        std::fs::remove_file(&file).unwrap();
        assert_eq!(secret(true).await.unwrap(), "two");
    }
}
