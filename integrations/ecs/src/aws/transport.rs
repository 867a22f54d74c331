//! The settings that our calls share with the SDK's calls for credentials: certificate authorities, proxy and attempts.
//!
//! Unlike AWS's command line, the SDK for Rust ignores `AWS_CA_BUNDLE`, so we read it and hand the SDK a connector.

use super::retry::DEFAULT_ATTEMPTS;
use aws_config::SdkConfig;
use aws_config::retry::RetryConfig;
use aws_smithy_http_client::Connector;
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use aws_smithy_runtime_api::client::http::{
    HttpConnectorSettings, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_types::service_config::ServiceConfigKey;
use pki::pem;
use rustls::RootCertStore;
use rutter_core::Finding;
use std::num::NonZeroU32;
use tracing::warn;
use url::Url;

/// How a source reaches AWS.
#[derive(Debug, Clone, Default)]
pub struct Transport {
    tls: TlsContext,
    max_attempts: Option<NonZeroU32>,
}

impl Transport {
    /// Reads the settings from the environment and the profile. Fails if ECS needs a CA bundle that cannot be used.
    pub async fn load(config: &SdkConfig, endpoint: Option<&Url>) -> Result<Transport, Finding> {
        let mut transport = Transport::default();

        if let Some(path) = setting(config, "AWS_CA_BUNDLE", "ca_bundle") {
            let store = match read_bundle(&path).await {
                Ok(store) => store,
                // Plain HTTP needs no bundle. Any call with TLS then fails, rather than trusting other authorities.
                Err(error) if is_plain_http(config, endpoint) => {
                    warn!(path, %error, "CA bundle for AWS cannot be used, so only plain HTTP works");
                    TrustStore::empty()
                }
                Err(error) => {
                    let finding =
                        Finding::failure("CA bundle cannot be used", format!("{path}: {error}"));
                    let remedy = "name a PEM file in AWS_CA_BUNDLE or ca_bundle, or unset both";
                    return Err(finding.with_remedy(remedy));
                }
            };

            let tls = TlsContext::builder().with_trust_store(store).build();
            transport.tls = tls.expect("the builder accepts any trust store");
        }

        // The SDK's own loader would panic at an invalid number.
        if let Some(value) = setting(config, "AWS_MAX_ATTEMPTS", "max_attempts") {
            match value.trim().parse() {
                Ok(attempts) => transport.max_attempts = Some(attempts),
                Err(_) => warn!(
                    value,
                    "AWS_MAX_ATTEMPTS or max_attempts is not a positive number, and is ignored"
                ),
            }
        }

        Ok(transport)
    }

    /// The most attempts of one call.
    pub fn max_attempts(&self) -> u32 {
        self.max_attempts.map_or(DEFAULT_ATTEMPTS, NonZeroU32::get)
    }

    /// The retries of the SDK's calls.
    pub fn retry_config(&self) -> RetryConfig {
        RetryConfig::standard().with_max_attempts(self.max_attempts())
    }

    /// A connector with a connection pool of its own.
    pub fn connector(&self, settings: HttpConnectorSettings) -> Connector {
        Connector::builder()
            .connector_settings(settings)
            .proxy_config(ProxyConfig::from_env())
            .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
            .tls_context(self.tls.clone())
            .build()
    }

    /// The client for the SDK's calls. These are minutes apart, so it keeps no connections.
    pub fn http_client(&self) -> SharedHttpClient {
        let transport = self.clone();
        http_client_fn(move |settings, _| {
            SharedHttpConnector::new(transport.connector(settings.clone()))
        })
    }
}

/// Whether ECS is reached without TLS, at the block's endpoint or else at the environment's.
fn is_plain_http(config: &SdkConfig, endpoint: Option<&Url>) -> bool {
    match endpoint {
        Some(url) => url.scheme() == "http",
        None => setting(config, "AWS_ENDPOINT_URL", "endpoint_url")
            .is_some_and(|url| url.starts_with("http://")),
    }
}

/// The value of an environment variable, or else of a key in the profile.
fn setting(config: &SdkConfig, variable: &str, profile_key: &str) -> Option<String> {
    let key = ServiceConfigKey::builder().service_id("ECS").env(variable).profile(profile_key);
    config.service_config()?.load_config(key.build().expect("all three parts are set"))
}

/// Trusts the certificate authorities in a file instead of the system's, as AWS's command line does.
async fn read_bundle(path: &str) -> std::io::Result<TrustStore> {
    let file = tokio::fs::read(path).await?;

    // The connector panics at a certificate that it cannot parse, so it gets only the valid certificates.
    let mut valid = String::new();
    for certificate in pem::certificates(&file).map_err(std::io::Error::other)? {
        if RootCertStore::empty().add(certificate.clone()).is_ok() {
            valid += &pem::encode("CERTIFICATE", &certificate);
        }
    }
    if valid.is_empty() {
        return Err(std::io::Error::other("the file contains no valid certificate"));
    }

    Ok(TrustStore::empty().with_pem_certificate(valid))
}
