//! Creates the request of an HTTP check, and the next one after a redirect.
//!
//! Source: Go's net/http, whose client Consul's checks use: at most ten redirects; 301, 302 and 303
//! turn into a GET without a body, 307 and 308 repeat; secrets do not go to another host.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{
    ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, HeaderMap,
    HeaderName, HeaderValue, TRAILER, TRANSFER_ENCODING, USER_AGENT, WWW_AUTHENTICATE,
};
use http::{Method, StatusCode, response};
use model::CheckDefinition;
use net::redirect;
use net::secret::{HIDDEN, UrlText, header_value};
use reconcile::doctor::outputs::{NO_HOST, PARSE_ERROR_PREFIX, UNSUPPORTED_SCHEME};
use url::Url;

/// Headers that a definition cannot set.
const RESERVED: [HeaderName; 4] = [HOST, CONTENT_LENGTH, TRANSFER_ENCODING, TRAILER];
/// Headers whose values are no credentials, so the output may repeat them.
const PUBLIC: [HeaderName; 3] = [ACCEPT, CONTENT_TYPE, USER_AGENT];
/// Headers that are not sent to another host after a redirect.
const SECRET: [HeaderName; 3] = [AUTHORIZATION, COOKIE, WWW_AUTHENTICATE];

/// A request. It has no `Debug`, because its URL and body may contain credentials.
#[derive(Clone)]
pub struct Request {
    /// The method.
    pub method: Method,
    /// The URL.
    pub url: Url,
    /// The `Host` header, if the definition overrides it.
    pub host: Option<HeaderValue>,
    /// All other headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Request {
    /// The request for a definition. The error is the complete output of the check.
    pub fn first(definition: &CheckDefinition, method: &str) -> Result<Request, String> {
        let verb = Method::from_bytes(method.as_bytes())
            .map_err(|_| format!("net/http: invalid method {}", gocompat::quote(method)))?;
        let url = parse(&definition.http, operation(method))?;
        let failed =
            |why: String| format!("{} {}: {why}", operation(method), quoted_url(&definition.http));
        let mut request = Request {
            method: verb,
            url,
            host: None,
            headers: HeaderMap::new(),
            body: Bytes::copy_from_slice(definition.body.as_bytes()),
        };
        for (name, values) in &definition.header {
            let key = HeaderName::from_bytes(name.as_bytes()).map_err(|_| {
                // A whole line such as `Authorization: Bearer …` is a common mistake.
                let shown = match name.split_once(':') {
                    Some((name, _)) => format!("{name}: {HIDDEN}"),
                    None => name.to_string(),
                };
                failed(format!("net/http: invalid header field name {}", gocompat::quote(&shown)))
            })?;
            for value in values {
                let value = header_value(value).map_err(|_| {
                    failed(format!(
                        "net/http: invalid header field value for {}",
                        gocompat::quote(name)
                    ))
                })?;
                request.header(&key, value);
            }
        }
        request.set_default_headers();
        Ok(request)
    }

    fn header(&mut self, name: &HeaderName, mut value: HeaderValue) {
        if PUBLIC.contains(name) {
            value.set_sensitive(false);
        }

        if name == HOST {
            if self.host.is_none() && !value.is_empty() {
                self.host = Some(value);
            }
        } else if !RESERVED.contains(name) {
            self.headers.append(name, value);
        }
    }

    fn set_default_headers(&mut self) {
        let lacks = |headers: &HeaderMap, name| headers.get(name).is_none_or(|it| it.is_empty());
        if lacks(&self.headers, USER_AGENT) {
            self.headers.insert(USER_AGENT, HeaderValue::from_static("Consul Health Check"));
        }
        if lacks(&self.headers, ACCEPT) {
            self.headers.insert(ACCEPT, HeaderValue::from_static("text/plain, text/*, */*"));
        }
        self.headers.insert(CONNECTION, HeaderValue::from_static("close"));
        let user = self.url.username();
        let password = self.url.password();
        if (!user.is_empty() || password.is_some()) && lacks(&self.headers, AUTHORIZATION) {
            // The URL's parser escapes characters such as `=` itself.
            let pair = gocompat::url::unescape(&format!("{user}:{}", password.unwrap_or_default()));
            let basic = format!("Basic {}", STANDARD.encode(pair));
            self.headers.extend(header_value(&basic).map(|it| (AUTHORIZATION, it)));
        }
    }

    /// The location to follow after this response, if it is a redirect and redirects are enabled.
    pub fn redirect_location(
        &self,
        response: &response::Parts,
        definition: &CheckDefinition,
    ) -> Option<String> {
        if definition.disable_redirects {
            return None;
        }
        redirect::location(response.status, &response.headers).map(String::from)
    }

    /// The next request after a redirect to `location`.
    pub fn next(mut self, status: StatusCode, location: &str) -> Result<Request, String> {
        let to = self.url.join(location).map_err(|error| {
            format!("failed to parse Location header {}: {error}", quoted_url(location))
        })?;
        require_http(&to)?;
        if !redirect::repeats_request(status) && self.method != Method::HEAD {
            self.method = Method::GET;
            self.body = Bytes::new();
        }
        // A `Host` header from the definition is kept only for relative redirects.
        if Url::parse(location).is_ok() {
            self.host = None;
        }
        if !is_same_or_below(&to, &self.url) {
            SECRET.iter().for_each(|name| drop(self.headers.remove(name)));
        }
        self.url = to;
        self.set_default_headers();
        Ok(self)
    }
}

/// The method as in Go's error texts: `Get`.
pub fn operation(method: &str) -> String {
    let (first, rest) = method.split_at(method.chars().next().map_or(0, char::len_utf8));
    format!("{first}{}", rest.to_lowercase())
}

/// The URL as Go's error texts quote it, without its credentials.
pub fn quoted_url(url: &str) -> String {
    gocompat::quote(&UrlText(url).to_string())
}

fn parse(text: &str, operation: String) -> Result<Url, String> {
    let failed = |why: &str| format!("{operation} {}: {why}", quoted_url(text));
    let url = Url::parse(text).map_err(|error| match error {
        url::ParseError::RelativeUrlWithoutBase if text.starts_with(':') => {
            format!("{PARSE_ERROR_PREFIX}{}: missing protocol scheme", quoted_url(text))
        }
        url::ParseError::RelativeUrlWithoutBase => failed(&format!("{UNSUPPORTED_SCHEME} \"\"")),
        url::ParseError::EmptyHost => failed(&format!("http: {NO_HOST}")),
        error => format!("{PARSE_ERROR_PREFIX}{}: {error}", quoted_url(text)),
    })?;
    require_http(&url).map_err(|why| failed(&why))?;
    Ok(url)
}

fn require_http(url: &Url) -> Result<(), String> {
    match url.scheme() {
        "http" | "https" => Ok(()),
        other => Err(format!("{UNSUPPORTED_SCHEME} {}", gocompat::quote(other))),
    }
}

fn is_same_or_below(to: &Url, from: &Url) -> bool {
    let (Some(to), Some(from)) = (to.host_str(), from.host_str()) else { return false };
    redirect::is_same_host_or_subdomain(to, from)
}
