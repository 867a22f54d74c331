//! The settings for all HTTP requests and responses.

use super::raw::Raw;
use anyhow::Context;
use http::header::{HeaderName, HeaderValue};

/// The block `http_config`, and other settings for all requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpFace {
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
}

pub(super) fn http_face(raw: &Raw) -> anyhow::Result<HttpFace> {
    let typed = &raw.http_config;
    let networks = typed.allow_write_http_from.iter().flatten();
    let allow_write_from: Result<_, _> = networks.map(|text| text.parse()).collect();
    let mut response_headers = Vec::new();
    for (name, value) in typed.response_headers.iter().flatten() {
        let header = HeaderName::try_from(name.as_str());
        let header = header.with_context(|| format!("http_config.response_headers.{name}"))?;
        let value = HeaderValue::try_from(value.as_str());
        let value = value.with_context(|| format!("http_config.response_headers.{name}"))?;
        response_headers.push((header, value));
    }
    // In Consul, 0 and negative numbers mean the default limit.
    let given = typed.max_header_bytes.and_then(|bytes| usize::try_from(bytes).ok());
    Ok(HttpFace {
        allow_write_from: allow_write_from.context("http_config.allow_write_http_from")?,
        block_endpoints: typed.block_endpoints.clone().unwrap_or_default(),
        max_header_bytes: given.filter(|bytes| *bytes > 0),
        response_headers,
        use_cache: typed.use_cache.unwrap_or(true),
        printable_paths: !raw.disable_http_unprintable_char_filter.unwrap_or(false),
    })
}
