//! The block of the sink.

use crate::message::Template;
use gocompat::settings::{Key, Reach, Settings};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use model::Folded;
use net::secret::{SecretUrl, header_value};
use std::collections::BTreeSet;
use std::time::Duration;
use url::Url;

const URL: Key = Key::text("url", "where the POST requests go").with_reach(Reach::Url);
const BODY: Key = Key::text_or(
    "body",
    "`json`, `slack`, `alertmanager`, or a JSON document with placeholders",
    "json",
);
const AUTHORIZATION_HEADER: Key =
    Key::text_or("authorization", "the value of the header `Authorization`", "");
const SERVICES: Key = Key::texts_or("services", "the services; without any, all", &[]);
const DELAY: Key = Key::duration(
    "delay",
    "how long a service must be down, or up again, before that is reported",
    Duration::from_secs(30),
    Duration::ZERO,
    Duration::from_secs(3600),
);

/// The keys of the block.
pub const KEYS: &[Key] =
    &[URL, BODY, AUTHORIZATION_HEADER, SERVICES, DELAY, sinks::permissions::TOKEN];

/// The settings of a sink.
pub struct Config {
    pub url: SecretUrl,
    pub headers: HeaderMap,
    pub body: Template,
    pub services: BTreeSet<Folded>,
    pub delay: Duration,
}

impl Config {
    /// An error quotes neither the URL nor the header, because both may be secrets.
    pub fn read(settings: &Settings) -> Result<Config, String> {
        let url = Url::parse(settings.text(&URL))
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or("url must be like https://HOST/PATH")?;
        if !url.username().is_empty() {
            return Err("url must not contain a user; use the key authorization".to_owned());
        }

        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));

        let authorization = settings.text(&AUTHORIZATION_HEADER).trim();
        if !authorization.is_empty() {
            headers.insert(
                AUTHORIZATION,
                header_value(authorization).map_err(|_| "authorization must be one line")?,
            );
        }

        Ok(Config {
            url: SecretUrl::with_secret_path(url),
            headers,
            body: Template::parse(settings.text(&BODY))?,
            services: settings.texts(&SERVICES).iter().map(|name| Folded::new(name)).collect(),
            delay: settings.duration(&DELAY),
        })
    }
}
