//! The settings for all HTTP requests and responses.

use crate::raw::Raw;
use anyhow::Context;
use http::header::{HeaderName, HeaderValue};
use integration::KeyError;

/// The block `http_config`, and other settings for all requests.
#[derive(Debug, Clone, PartialEq)]
pub struct HttpConfig {
    /// The unix sockets on which HTTP is served.
    pub sockets: Vec<std::path::PathBuf>,
    /// Who may use them.
    pub socket_access: SocketAccess,
    /// The most requests a second.
    pub rates: rutter_http::rates::RateLimits,
    /// The networks that may use methods that write; empty for all.
    pub allow_write_from: Vec<net::Network>,
    /// Paths with one of these prefixes are rejected.
    pub block_endpoints: Vec<String>,
    /// The most bytes of a request's head; `None` for the default.
    pub max_header_bytes: Option<usize>,
    /// Headers of all responses.
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether `?cached` has an effect.
    pub use_cache: bool,
    /// Whether paths with unprintable characters are rejected.
    pub printable_paths: bool,
    /// The path of the web UI, with a slash at each end; `None` if it is disabled.
    pub ui_path: Option<String>,
}

/// The block `unix_sockets`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SocketAccess {
    /// The name or number of the owner.
    pub user: Option<String>,
    /// The name or number of the group.
    pub group: Option<String>,
    /// The permissions.
    pub mode: Option<u32>,
}

/// The path of the web UI unless another is configured.
const UI_PATH: &str = "/ui/";

/// The configured path of the web UI; `None` if it cannot be one. Source: Consul, "ui_config.content_path".
fn ui_path(raw: &Raw) -> Option<String> {
    let given = raw.ui_config.content_path.as_deref().filter(|path| !path.is_empty());
    let parts: Vec<&str> =
        given.unwrap_or(UI_PATH).split('/').filter(|it| !it.is_empty()).collect();
    let is_plain =
        |part: &&str| part.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    let is_free = !matches!(parts.first(), Some(&"v1" | &"metrics"));
    (is_free && parts.iter().all(is_plain))
        .then(|| parts.iter().fold("/".to_owned(), |path, it| path + it + "/"))
}

/// The warning about a path that cannot be that of the web UI.
pub(super) fn warning(raw: &Raw) -> Option<String> {
    ui_path(raw).is_none().then(|| {
        format!(
            "ui_config.content_path must consist of letters, digits, `-`, `_` and `/`, and not be a path of the API; \
             {UI_PATH} is used"
        )
    })
}

pub(super) fn http_api(raw: &Raw, dev: bool) -> anyhow::Result<HttpConfig> {
    let typed = &raw.http_config;
    let networks = typed.allow_write_http_from.iter().flatten();
    let allow_write_from: Result<_, _> = networks.map(|text| text.parse()).collect();
    let mut response_headers = Vec::new();
    for (name, value) in typed.response_headers.iter().flatten() {
        let key = format!("http_config.response_headers.{name}");
        let header = HeaderName::try_from(name.as_str());
        let header = header.with_context(|| KeyError::at(&key))?;
        let value = HeaderValue::try_from(value.as_str());
        let value = value.with_context(|| KeyError::at(&key))?;
        response_headers.push((header, value));
    }
    // In Consul, 0 and negative numbers mean the default limit.
    let given = typed.max_header_bytes.and_then(|bytes| usize::try_from(bytes).ok());
    Ok(HttpConfig {
        sockets: crate::addresses::http_sockets(raw).map(Into::into).collect(),
        socket_access: SocketAccess::default(),
        rates: Default::default(),
        allow_write_from: allow_write_from
            .context(KeyError::at("http_config.allow_write_http_from"))?,
        block_endpoints: typed.block_endpoints.clone().unwrap_or_default(),
        max_header_bytes: given.filter(|bytes| *bytes > 0),
        response_headers,
        use_cache: typed.use_cache.unwrap_or(true),
        printable_paths: !raw.disable_http_unprintable_char_filter.unwrap_or(false),
        ui_path: raw
            .ui_config
            .enabled
            .unwrap_or(dev)
            .then(|| ui_path(raw).unwrap_or(UI_PATH.to_owned())),
    })
}
